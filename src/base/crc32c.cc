#include "base/crc32c.h"

#include <array>
#include <cstring>

#if defined(__x86_64__)
#include <nmmintrin.h>
#elif defined(__aarch64__) && !defined(__clang__)  // clang 14 declares these functions only with -march=...+crc
#include <arm_acle.h>
#include <sys/auxv.h>
#endif

namespace holdfast {
namespace {

constexpr std::array<uint32_t, 256> make_crc_table() {
  std::array<uint32_t, 256> table{};
  for (uint32_t i = 0; i < 256; ++i) {
    uint32_t c = i;
    for (int k = 0; k < 8; ++k) c = (c & 1) ? 0x82F63B78u ^ (c >> 1) : c >> 1;
    table[i] = c;
  }
  return table;
}
constexpr auto kCrcTable = make_crc_table();

// The build targets the oldest processor of each architecture, so only extend_with_instructions() may contain CRC
// instructions, and it is called only after this check.
#if defined(__x86_64__)
#define HOLDFAST_CRC_TARGET __attribute__((target("sse4.2")))
HOLDFAST_CRC_TARGET inline uint64_t add_word(uint64_t state, uint64_t word) { return _mm_crc32_u64(state, word); }
HOLDFAST_CRC_TARGET inline uint32_t add_byte(uint32_t state, uint8_t byte) { return _mm_crc32_u8(state, byte); }
const bool kHasCrcInstructions = __builtin_cpu_supports("sse4.2");
#elif defined(__aarch64__) && !defined(__clang__)
#define HOLDFAST_CRC_TARGET __attribute__((target("+crc")))
HOLDFAST_CRC_TARGET inline uint64_t add_word(uint64_t state, uint64_t word) { return __crc32cd(state, word); }
HOLDFAST_CRC_TARGET inline uint32_t add_byte(uint32_t state, uint8_t byte) { return __crc32cb(state, byte); }
const bool kHasCrcInstructions = (getauxval(AT_HWCAP) & HWCAP_CRC32) != 0;
#endif

#if defined(HOLDFAST_CRC_TARGET)
HOLDFAST_CRC_TARGET uint32_t extend_with_instructions(uint32_t crc, std::string_view data) {
  uint64_t state = ~crc;  // as wide as the x86 instruction's result, which saves a conversion a word
  const char* p = data.data();
  size_t n = data.size();
  const auto word_at = [](const char* at) {
    uint64_t word;
    std::memcpy(&word, at, 8);
    return word;
  };
  for (; n >= 64; n -= 64, p += 64) {
#pragma GCC unroll 8
    for (size_t i = 0; i < 64; i += 8) state = add_word(state, word_at(p + i));
  }
  for (; n >= 8; n -= 8, p += 8) state = add_word(state, word_at(p));
  uint32_t tail = static_cast<uint32_t>(state);
  for (; n > 0; --n, ++p) tail = add_byte(tail, static_cast<uint8_t>(*p));
  return ~tail;
}
#undef HOLDFAST_CRC_TARGET
#else
constexpr bool kHasCrcInstructions = false;
uint32_t extend_with_instructions(uint32_t crc, std::string_view data) { return crc32c_extend_portable(crc, data); }
#endif

}  // namespace

uint32_t crc32c_extend_portable(uint32_t crc, std::string_view data) {
  uint32_t state = ~crc;
  for (char byte : data) state = kCrcTable[(state ^ static_cast<uint8_t>(byte)) & 0xff] ^ (state >> 8);
  return ~state;
}

uint32_t crc32c_extend(uint32_t crc, std::string_view data) {
  // False until this file's constants are initialized, which only makes an earlier call slower.
  return kHasCrcInstructions ? extend_with_instructions(crc, data) : crc32c_extend_portable(crc, data);
}

}  // namespace holdfast
