// Reads arbitrary bytes as a bbolt file. There must be no crash, no read beyond the input and no endless loop. The
// input is also written over a valid file, page by page, because mutations would almost never produce a valid checksum.
#include <cstdint>
#include <string>

#include "backend/engine.h"
#include "test/fuzz/fuzz_input.h"
#include "test/storage/backend/bbolt_fixture.h"

namespace {

using namespace holdfast::backend;

void try_file(std::string_view bytes) {
  auto file = open_bbolt(bytes);
  if (!file.ok()) return;
  (*file)->confirm((*file)->verify().status()).IgnoreError();
  const std::string key(RevisionKeyBytes(RevisionPair{15, 0}));
  (*file)->cursor_near(Bucket::key, key)->next().IgnoreError();
}

// Only the second meta page is corrected, so that the first can have a wrong checksum (FNV-1a).
std::string with_meta_checksum(std::string file) {
  char* const meta = &file[bbolt::kPageBytes + bbolt::kPageHeaderBytes];
  uint64_t hash = 0xcbf29ce484222325;
  constexpr size_t kBytes = bbolt::kMetaBytes - sizeof hash;
  for (size_t i = 0; i < kBytes; ++i) hash = (hash ^ static_cast<uint8_t>(meta[i])) * 0x100000001b3;
  std::memcpy(meta + kBytes, &hash, sizeof hash);
  return file;
}

std::string sound_file() {
  Contents contents;
  for (int i = 0; i < 20; ++i)
    contents[{"key", std::string(RevisionKeyBytes(RevisionPair{i, 0}))}] = std::string(i == 7 ? 5000 : 300, 'v');
  contents[{"auth", "authEnabled"}] = "1";
  return write_bbolt(contents);
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  static const std::string sound = sound_file();
  const std::string_view bytes(reinterpret_cast<const char*>(data), size);
  try_file(bytes);
  try_file(with_meta_checksum(holdfast::FuzzInput(data, size).patched(sound)));
  return 0;
}
