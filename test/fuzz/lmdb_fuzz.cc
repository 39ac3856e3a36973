// Writes arbitrary bytes over a valid LMDB file, and reads it as `holdfast check`, a repair or a member does. There must be
// no crash and no endless loop.
#include <cstdlib>

#include "backend/lmdb/lmdb_engine.h"
#include "backend/lmdb/lmdb_file.h"
#include "backend/lmdb/lmdb_state.h"
#include "base/crc32c.h"
#include "os/posix_file_system.h"
#include "sim/sim_disk.h"
#include "test/fuzz/fuzz_input.h"
#include "test/support/temporary_directory.h"
#include "test/throwing_process.h"

namespace {

using namespace holdfast;
using namespace holdfast::backend;

constexpr size_t kPageBytes = 4096;

// Has a branch page, a compressed value, a value on pages of its own, and free pages. The reserved space behind them is cut off.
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
              for (int i = 1; i < 20; ++i)
                writer.put(Bucket::key, RevisionKeyBytes(RevisionPair{i, 0}), std::string(i == 7 ? 5000 : 300, 'v'));
              writer.put(Bucket::key, RevisionKeyBytes(RevisionPair{20, 0}),
                         R"({"apiVersion":)" + std::string(300, 'v'));
              writer.put(Bucket::auth, "authEnabled", "1");
            })
            .ok());
  engine->reset();
  std::string bytes = *env::read_file(files, directory.file("db"), 1 << 30);
  CHECK(files.remove_all(directory.path()).ok());
  bytes.resize((bytes.find_last_not_of('\0') / kPageBytes + 1) * kPageBytes);
  return bytes;
}

void read_as_member(env::File& file, const std::string& map) {
  const auto found = lmdb::find_state(file, "/db", lmdb::Needed::small_parts);
  if (!found.ok()) return;
  lmdb::Pages pages = found->state.pages;
  pages.map = map.data();
  const lmdb::Tree& tree = found->state.trees[lmdb::kKeyTree];
  for (uint64_t id = 0; pages.page_bytes == kPageBytes && id < map.size() / kPageBytes; ++id)
    lmdb::visit_leaf_nodes(
        pages, std::string_view(map).substr(id * kPageBytes, kPageBytes), id, [](auto) { return true; },
        [](auto, auto stored) { crc32c(stored); });
  lmdb::TreeCursor walk(pages, tree);
  while (walk.next().value_or(false)) {
    crc32c(walk.value_in_map());  // reads each byte
    for (const std::string_view value : walk.values_at_similar_pages()) crc32c(value);
  }
  lmdb::LastLeaf last;
  for (const int revision : {1, 7, 14, 20}) {
    const RevisionKeyBytes key(RevisionPair{revision, 0});
    std::string buffer;
    if (std::string_view value; find_record(pages, tree, key, nullptr, value, &buffer, &last) == lmdb::Found::yes)
      lmdb::verify_record(lmdb::kKeyTree, key, value);
    lmdb::TreeCursor cursor(pages, tree);
    if (cursor.seek(key).ok()) cursor.check_for_write(key).IgnoreError();
  }
}

void read_as_donor(env::FileSystem& disk) {
  open_corrupt_lmdb_file(disk, "/db").IgnoreError();
  for (const CorruptValue& value : find_corrupt_values(disk, "/db")) value.is_original(std::string(300, 'v'));
  if (const auto file = open_donor_lmdb_file(disk, "/db"); file.ok())
    scan_readable(**file, {}, [](std::string_view, std::string_view) { return true; });
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  static const std::string sound = sound_file();
  const std::string corrupted = FuzzInput(data, size).patched(sound);
  sim::SimDisk disk(1);
  const auto written = disk.open("/db", env::OpenMode::create);
  CHECK(written.ok() && (*written)->write_at(0, corrupted).ok());
  auto file = open_lmdb_file(disk, "/db");
  const absl::Status status = file.ok() ? (*file)->check([](auto, auto, auto) { return true; }) : file.status();
  CHECK(status.ok() || corrupted != sound, "{}", status.ToString());
  if (file.ok()) (*file)->confirm((*file)->check_pages()).IgnoreError();
  size % 2 == 0 ? read_as_member(**written, corrupted) : read_as_donor(disk);
  return 0;
}
