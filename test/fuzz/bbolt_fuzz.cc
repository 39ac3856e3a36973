// Reads arbitrary bytes as a bbolt file. There must be no crash, no read beyond the input and no endless loop. The
// input is also written over a valid file, page by page, because mutations would almost never produce a valid checksum.
#include <cstdint>
#include <string>

#include "backend/engine.h"
#include "test/backend/bbolt_fixture.h"

namespace {

using namespace holdfast::backend;

void try_file(std::string_view bytes) {
  auto file = open_bbolt(bytes);
  if (file.ok()) (*file)->check([](auto, auto, auto) { return true; }).IgnoreError();
}

std::string sound_file() {
  Contents contents;
  for (int i = 0; i < 300; ++i)
    contents[{"key", std::string(RevisionKeyBytes(RevisionPair{i, 0}))}] = std::string(40, 'v');
  contents[{"auth", "authEnabled"}] = "1";
  return write_bbolt(contents);
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  static const std::string sound = sound_file();
  const std::string_view bytes(reinterpret_cast<const char*>(data), size);
  try_file(bytes);
  if (size < 3) return 0;
  // Two bytes say where the rest goes, behind the meta pages.
  std::string corrupted = sound;
  const size_t capacity = corrupted.size() - 2 * bbolt::kPageBytes;
  const size_t at = 2 * bbolt::kPageBytes + (data[0] << 8 | data[1]) * 7u % capacity;
  const std::string_view patch = bytes.substr(2, corrupted.size() - at);
  corrupted.replace(at, patch.size(), patch);
  try_file(corrupted);
  return 0;
}
