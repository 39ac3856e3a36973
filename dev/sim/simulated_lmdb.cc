#include "sim/simulated_lmdb.h"

#include <fcntl.h>
#include <lmdb.h>
#include <sys/mman.h>
#include <sys/uio.h>
#include <sys/vfs.h>

#include <cerrno>
#include <map>
#include <memory>
#include <string>

#include "base/check.h"
#include "sim/sim_disk.h"

namespace holdfast::sim {

namespace {

struct Descriptor {
  SimDisk& disk;
  std::unique_ptr<env::File> file;
  bool syncs_each_write;
  off_t position = 0;
};

struct Process {
  std::map<int, Descriptor> descriptors;
  int next = 1 << 28;  // no real file descriptor is that high
  std::map<void*, std::shared_ptr<void>> mirrors;
  uint64_t reads = 0;
};
// Never destroyed: a killed member may leave a database open, whose disk is gone by then.
thread_local Process& process = *new Process;

int fail(const absl::Status& status) {
  errno = absl::IsResourceExhausted(status) ? ENOSPC : absl::IsNotFound(status) ? ENOENT : EIO;
  return -1;
}

// The disk's hook must not throw, because LMDB holds a mutex.
template <class Call>
ssize_t on_file(int number, Call call) {
  const absl::StatusOr<size_t> result = call(*process.descriptors.at(number).file);
  return result.ok() ? static_cast<ssize_t>(*result) : fail(result.status());
}

absl::StatusOr<size_t> if_ok(const absl::Status& status, size_t result = 0) {
  return status.ok() ? absl::StatusOr<size_t>(result) : status;
}

}  // namespace

uint64_t database_reads() { return process.reads; }

extern "C" {

int sim_open(const char* path, int flags, ...) {
  SimDisk& disk = *SimDisk::last_opened_on();
  auto file = disk.open(path, (flags & O_CREAT) != 0 ? env::OpenMode::create_or_open : env::OpenMode::read_write);
  if (!file.ok()) return fail(file.status());
  process.descriptors.emplace(process.next, Descriptor{disk, *std::move(file), (flags & O_DSYNC) != 0});
  return process.next++;
}

int sim_close(int number) { return process.descriptors.erase(number) == 1 ? 0 : -1; }
// LMDB's locks only concern other processes.
int sim_fcntl(int, int, ...) { return 0; }
int sim_fstatfs(int, struct statfs* space) { return *space = {}, 0; }

ssize_t sim_pread(int number, void* buffer, size_t size, off_t offset) {
  return on_file(number, [&](env::File& file) { return file.read_at(offset, static_cast<char*>(buffer), size); });
}

ssize_t sim_pwrite(int number, const void* bytes, size_t size, off_t offset) {
  return on_file(number, [&](env::File& file) {
    absl::Status status = file.write_at(offset, {static_cast<const char*>(bytes), size});
    if (status.ok() && process.descriptors.at(number).syncs_each_write) status = file.sync_data();
    return if_ok(status, size);
  });
}

ssize_t sim_pwritev(int number, const iovec* parts, int count, off_t offset) {
  std::string bytes;
  for (int i = 0; i < count; ++i) bytes.append(static_cast<const char*>(parts[i].iov_base), parts[i].iov_len);
  return sim_pwrite(number, bytes.data(), bytes.size(), offset);
}

// LMDB seeks before each call.
ssize_t sim_writev(int number, const iovec* parts, int count) {
  return sim_pwritev(number, parts, count, process.descriptors.at(number).position);
}

off_t sim_lseek(int number, off_t offset, int whence) {
  if (whence == SEEK_END) return on_file(number, [](env::File& file) -> absl::StatusOr<size_t> { return file.size(); });
  CHECK(whence == SEEK_SET);
  return process.descriptors.at(number).position = offset;
}

int sim_ftruncate(int number, off_t size) {
  return static_cast<int>(on_file(number, [&](env::File& file) { return if_ok(file.truncate(size)); }));
}

int sim_fdatasync(int number) {
  return static_cast<int>(on_file(number, [](env::File& file) { return if_ok(file.sync_data()); }));
}
int sim_fsync(int number) { return sim_fdatasync(number); }

// The disk keeps a read-only mapping in step with its file. The only other mapping is the lock file's, which LMDB
// reinitializes. The memory is shared, so that MADV_DONTNEED keeps its contents.
void* sim_mmap(void*, size_t size, int protection, int, int number, off_t) {
  void* const map = mmap(nullptr, size, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
  if (map == MAP_FAILED || (protection & PROT_WRITE) != 0) return map;
  const Descriptor& descriptor = process.descriptors.at(number);
  process.mirrors[map] = descriptor.disk.mirror(*descriptor.file, {static_cast<char*>(map), size});
  return map;
}

int sim_munmap(void* map, size_t size) {
  process.mirrors.erase(map);
  return munmap(map, size);
}

// Some builds of LMDB call these names.
[[gnu::alias("sim_open")]] int sim_open64(const char*, int, ...);
[[gnu::alias("sim_fcntl")]] int sim_fcntl64(int, int, ...);
[[gnu::alias("sim_fstatfs")]] int sim_fstatfs64(int, struct statfs*);
[[gnu::alias("sim_pread")]] ssize_t sim_pread64(int, void*, size_t, off_t);
[[gnu::alias("sim_pwrite")]] ssize_t sim_pwrite64(int, const void*, size_t, off_t);
[[gnu::alias("sim_pwritev")]] ssize_t sim_pwritev64(int, const iovec*, int, off_t);
[[gnu::alias("sim_lseek")]] off_t sim_lseek64(int, off_t, int);
[[gnu::alias("sim_ftruncate")]] int sim_ftruncate64(int, off_t);
[[gnu::alias("sim_mmap")]] void* sim_mmap64(void*, size_t, int, int, int, off_t);

// This one is renamed in the other direction: LMDB defines it.
int sim_mdb_txn_renew(MDB_txn* txn);
int mdb_txn_renew(MDB_txn* txn) {
  ++process.reads;
  return sim_mdb_txn_renew(txn);
}

}  // extern "C"

}  // namespace holdfast::sim
