#include "base/crc32c.h"

#include <array>

#if defined(__x86_64__)
#include <nmmintrin.h>
#include <wmmintrin.h>
#elif defined(__aarch64__)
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

// Multiplies two polynomials modulo that of the CRC. As in a CRC, the highest bit is the coefficient of x^0.
constexpr uint32_t multiply_portably(uint32_t a, uint32_t b) {
  // Each factor has only every fourth bit, so that the carries of an integer product fall into the bits between.
  constexpr uint64_t kBits = 0x1111111111111111;
  uint64_t product = 0;
#pragma GCC unroll 16
  for (int i = 0; i < 16; ++i) product ^= ((a & kBits << i / 4) * (b & kBits << i % 4)) & kBits << (i / 4 + i) % 4;
  auto overflow = static_cast<uint32_t>(product << 1);
  for (int i = 0; i < 4; ++i) overflow = kCrcTable[overflow & 0xff] ^ overflow >> 8;
  return overflow ^ static_cast<uint32_t>(product >> 31);
}

// The build targets the oldest processor of each architecture, so functions with HOLDFAST_CRC_TARGET are called only if
// kHasCrcInstructions is true.
#if defined(__x86_64__)
#define HOLDFAST_CRC_TARGET __attribute__((target("sse4.2,pclmul")))
[[gnu::always_inline]] HOLDFAST_CRC_TARGET inline uint64_t add_word(uint64_t state, uint64_t word) {
  return _mm_crc32_u64(state, word);
}
HOLDFAST_CRC_TARGET inline uint32_t add_byte(uint32_t state, uint8_t byte) { return _mm_crc32_u8(state, byte); }
HOLDFAST_CRC_TARGET inline uint32_t multiply_with_instructions(uint32_t a, uint32_t b) {
  const auto product =
      static_cast<uint64_t>(_mm_cvtsi128_si64(_mm_clmulepi64_si128(_mm_cvtsi64_si128(a), _mm_cvtsi64_si128(b), 0)));
  return _mm_crc32_u32(0, static_cast<uint32_t>(product << 1)) ^ static_cast<uint32_t>(product >> 31);
}
const bool kHasCrcInstructions = __builtin_cpu_supports("sse4.2");
const bool kHasMultiplyInstruction = kHasCrcInstructions && __builtin_cpu_supports("pclmul");
#elif defined(__aarch64__)
#define HOLDFAST_CRC_TARGET __attribute__((target("+crc")))
[[gnu::always_inline]] HOLDFAST_CRC_TARGET inline uint64_t add_word(uint64_t state, uint64_t word) {
  return __crc32cd(state, word);
}
HOLDFAST_CRC_TARGET inline uint32_t add_byte(uint32_t state, uint8_t byte) { return __crc32cb(state, byte); }
const bool kHasCrcInstructions = (getauxval(AT_HWCAP) & HWCAP_CRC32) != 0;
constexpr bool kHasMultiplyInstruction = false;
#endif

uint32_t multiply(uint32_t a, uint32_t b) {
#if defined(__x86_64__)
  if (kHasMultiplyInstruction) return multiply_with_instructions(a, b);
#endif
  return multiply_portably(a, b);
}

// Returns the state of the CRC register after so many zero bytes.
uint32_t append_zeros(uint32_t state, uint64_t bytes) {
  constexpr size_t kDigitBits = 8, kDigits = 64 / kDigitBits, kBase = size_t{1} << kDigitBits;
  // [i][n] is x^(8 * n * kBase^i).
  static const auto powers = [] {
    std::array<std::array<uint32_t, kBase>, kDigits> table{};
    uint32_t unit = 1u << 23;
    for (auto& row : table) {
      row[0] = 1u << 31;
      for (size_t n = 1; n < kBase; ++n) row[n] = multiply(row[n - 1], unit);
      unit = multiply(row.back(), unit);
    }
    return table;
  }();
  for (size_t i = 0; bytes != 0; ++i, bytes /= kBase)
    if (bytes % kBase != 0) state = multiply(state, powers[i][bytes % kBase]);
  return state;
}

#if defined(HOLDFAST_CRC_TARGET)
// Not memcpy, which sanitizers intercept in unoptimized builds.
[[gnu::always_inline]] inline uint64_t word_at(const char* at) {
  struct [[gnu::packed, gnu::may_alias]] Unaligned {
    uint64_t word;
  };
  return reinterpret_cast<const Unaligned*>(at)->word;
}

HOLDFAST_CRC_TARGET uint32_t extend_with_instructions(uint32_t crc, std::string_view data) {
  uint64_t state = ~crc;  // as wide as the x86 instruction's result, which saves a conversion a word
  const char* p = data.data();
  size_t n = data.size();
  // The instruction takes three cycles, but one can start in each. So three parts take no longer than one.
  // Combining them takes fewer multiplications if their size is a multiple of 256.
  if (const size_t lane = kHasMultiplyInstruction ? n / 3 / 32 * 32 : n / 3 / 256 * 256; lane >= 192) {
    uint64_t second = 0, third = 0;
#pragma GCC unroll 4
    for (size_t i = 0; i < lane; i += 8) {
      state = add_word(state, word_at(p + i));
      second = add_word(second, word_at(p + lane + i));
      third = add_word(third, word_at(p + 2 * lane + i));
    }
    state = append_zeros(static_cast<uint32_t>(state), 2 * lane) ^ append_zeros(static_cast<uint32_t>(second), lane) ^
            third;
    p += 3 * lane;
    n -= 3 * lane;
  }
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

uint32_t crc32c_concat(uint32_t first, uint32_t second, uint64_t second_bytes) {
  return append_zeros(first, second_bytes) ^ second;
}

uint32_t crc32c_extend(uint32_t crc, std::string_view data) {
  // False until this file's constants are initialized, which only makes an earlier call slower.
  return kHasCrcInstructions ? extend_with_instructions(crc, data) : crc32c_extend_portable(crc, data);
}

}  // namespace holdfast
