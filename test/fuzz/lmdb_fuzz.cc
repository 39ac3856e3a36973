// Writes arbitrary bytes over a valid LMDB file, and reads it as `holdfastutl` and `holdfast check` do. There must be
// no crash and no endless loop. Each patch is three bytes for its place, one for its size, and its content.
#include <cstdlib>

#include "backend/lmdb_engine.h"
#include "backend/lmdb_file.h"
#include "os/posix_file_system.h"
#include "sim/sim_disk.h"
#include "test/fuzz/fuzz_input.h"
#include "test/support/temporary_directory.h"
#include "test/throwing_process.h"

namespace {

using namespace holdfast;
using namespace holdfast::backend;

constexpr size_t kPageBytes = 4096;

// Has a branch page, a value on pages of its own, and free pages. The reserved space behind them is cut off.
std::string sound_file() {
  const TemporaryDirectory directory;
  os::PosixFileSystem files;
  ThrowingProcess process;
  NullLogger log;
  auto engine =
      open_lmdb_engine({.path = directory.file("db"), .sync = Sync::no, .map_bytes = 1 << 30}, files, process, log);
  CHECK(engine.ok());
  CHECK((*engine)
            ->commit([](Engine::Writer& writer) {
              for (int i = 1; i < 60; ++i)
                writer.put(Bucket::key, RevisionKeyBytes(RevisionPair{i, 0}), std::string(i == 7 ? 5000 : 100, 'v'));
              writer.put(Bucket::auth, "authEnabled", "1");
            })
            .ok());
  engine->reset();
  std::string bytes = *env::read_file(files, directory.file("db"), 1 << 30);
  CHECK(files.remove_all(directory.path()).ok());
  bytes.resize((bytes.find_last_not_of('\0') / kPageBytes + 1) * kPageBytes);
  return bytes;
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  static const std::string sound = sound_file();
  std::string corrupted = sound;
  for (FuzzInput input(data, size); !input.empty();) {
    const size_t page = input.below(corrupted.size() / kPageBytes), high = input.below(kPageBytes / 256);
    const size_t at = page * kPageBytes + high * 256 + input.byte();
    const std::string patch = input.bytes(input.below(16));
    corrupted.replace(at, patch.size(), patch);
  }
  sim::SimDisk disk(1);
  const auto written = disk.open("/db", env::OpenMode::create);
  CHECK(written.ok() && (*written)->write_at(0, corrupted).ok());
  auto file = open_lmdb_file(disk, "/db");
  const absl::Status status = file.ok() ? (*file)->check([](auto, auto, auto) { return true; }) : file.status();
  CHECK(status.ok() || corrupted != sound, "{}", status.ToString());
  return 0;
}
