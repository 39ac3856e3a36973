// Imports data in the two old formats. The first byte selects a database without checksums, or a backup without a manifest.
// Checksums and encryption are added here, because the fuzzer can't guess them.
#include "backend/lmdb/lmdb_file.h"
#include "backend/lmdb/unchecksummed_file.h"
#include "backend/memory_engine.h"
#include "backup/manifestless_import.h"
#include "os/posix_file_system.h"
#include "sim/memory_store.h"
#include "sim/sim_disk.h"
#include "test/fuzz/fuzz_input.h"
#include "test/manifestless_writer.h"
#include "test/manual_executor.h"
#include "test/support/temporary_directory.h"
#include "test/unchecksummed_writer.h"

namespace {

using namespace holdfast;
using namespace holdfast::backup;

std::string sound_file() {
  const TemporaryDirectory directory;
  os::PosixFileSystem files;
  backend::write_unchecksummed_file(directory.file("db"), backend::sample_records());
  return *env::read_file(files, directory.file("db"), 1 << 30);
}

void try_database(FuzzInput& input) {
  static const std::string sound = sound_file();
  const std::string bytes = input.patched(sound);
  sim::SimDisk disk(1);
  CHECK((*disk.open("/db", env::OpenMode::create))->write_at(0, bytes).ok());
  const auto file = backend::open_lmdb_file(disk, "/db");
  absl::Status status = file.ok() ? (*file)->verify().status() : file.status();
  if (status.ok())
    status = backend::import_unchecksummed_file(**file,
                                                *backend::make_memory_engine(std::make_shared<backend::MemoryImage>()));
  CHECK(status.ok() || bytes != sound, "{}", status.ToString());
}

// Small numbers let the objects follow each other.
void add_object(FuzzInput& input, const std::string& key, sim::MemoryStore::Objects& objects) {
  const auto point = [&] { return RestorePoint{int64_t{input.byte()} << 30, Revision(input.byte())}; };
  const auto position = [&] { return LogPosition{Index(input.byte()), input.byte()}; };
  const uint8_t form = input.byte();
  const auto kind = static_cast<ObjectKind>(form & 1);
  const uint64_t sequence = input.below(8);
  const manifestless::Header header{ClusterId(0xa + (form >> 1 & 1)), 0, point(), position(), position(), point(), 0};
  const std::string payload = input.bytes(input.below(64));
  std::string object = manifestless::encode_object(kind, sequence, header, key,
                                                   {(form & 4) != 0 ? payload : manifestless::compress_frame(payload)});
  if ((form & 8) != 0) object[input.below(object.size())] ^= 1;
  if ((form & 16) != 0) object.resize(input.below(object.size()));
  objects[manifestless::History{fmt::format("{:x}-1", header.cluster.value)}.object_name(kind, sequence)] = object;
}

void try_backup(FuzzInput& input, const UserKeys& keys) {
  sim::MemoryStore::Objects objects;
  sim::MemoryStore store(objects);
  for (int count = 0; count < 16 && !input.empty(); ++count)
    add_object(input, keys.empty() ? "" : keys.front(), objects);
  const sim::MemoryStore::Objects old = objects;
  SeededSecrets random;
  const auto imported = import_manifestless(
      {.source = store, .target = store, .keys = keys, .random = random, .on_unreadable = [](const absl::Status&) {}});
  CHECK(std::ranges::includes(objects, old));
  const auto repository = open_repository(store, keys);
  CHECK(repository.ok() == imported.ok() && absl::IsNotFound(repository.status()) == old.empty());
  if (!repository.ok()) return;
  for (const StoredTimeline& timeline : read_catalog(store, *repository))
    CHECK(!timeline.snapshots.empty() && verify({store, repository->keys}, timeline).ok());
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  FuzzInput input(data, size);
  const size_t choice = input.below(3);
  choice == 0 ? try_database(input) : try_backup(input, choice == 1 ? UserKeys() : UserKeys{"key"});
  return 0;
}
