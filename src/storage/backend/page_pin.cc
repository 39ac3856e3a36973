#include "backend/page_pin.h"

#include <fcntl.h>
#include <sys/statvfs.h>

#include <algorithm>
#include <utility>

#include "backend/lmdb/lmdb_env.h"
#include "env/file_system.h"

namespace holdfast::backend {

namespace {

constexpr uint64_t kPinnedGrowthBytesMin = 256 << 20;

// `bytes` 0: to the end.
struct flock byte_range(int16_t type, uint64_t offset, off_t bytes) {
  return {.l_type = type, .l_whence = SEEK_SET, .l_start = static_cast<off_t>(offset), .l_len = bytes};
}

}  // namespace

PagePin::PagePin(const LmdbEnv& env) : env_(env) {
  mdb_env_get_fd(env_.env(), &file_);
  promise_from_now();
}

bool PagePin::update() {
  struct flock request = byte_range(F_WRLCK, kPinRequestOffset, 1);
  const bool is_known = fcntl(file_, F_OFD_GETLK, &request) == 0;
  if (is_known && request.l_type == F_UNLCK) {
    release();
    if (std::exchange(gave_up_, false)) promise_from_now();
    return false;
  }
  if (is_known && !gave_up_ && !is_disk_nearly_full()) {
    if (txn_ == nullptr && mdb_txn_begin(env_.env(), nullptr, MDB_RDONLY, &txn_) == 0)
      bytes_max_ = env_.counted_bytes() + std::max(env_.counted_bytes(), kPinnedGrowthBytesMin);
    if (txn_ != nullptr && env_.counted_bytes() <= bytes_max_) return true;
  }
  give_up();
  return false;
}

void PagePin::give_up() {
  release();
  gave_up_ = true;
  struct flock promise = byte_range(F_UNLCK, kPinPromiseOffset, 0);
  fcntl(file_, F_OFD_SETLK, &promise);
}

// This comes well before the NOSPACE alarm.
bool PagePin::is_disk_nearly_full() const {
  struct statvfs disk{};
  if (fstatvfs(file_, &disk) != 0) return false;
  const env::DiskSpace space{disk.f_blocks * disk.f_frsize, disk.f_bavail * disk.f_frsize};
  return space.available_bytes < 3 * space.low_bytes();
}

void PagePin::release() {
  if (txn_ != nullptr) mdb_txn_abort(std::exchange(txn_, nullptr));
}

// Without the lock, readers accept only a file that doesn't change.
void PagePin::promise_from_now() {
  struct flock promise = byte_range(F_WRLCK, kPinPromiseOffset + env_.state().meta.transaction, 1);
  fcntl(file_, F_OFD_SETLK, &promise);
}

}  // namespace holdfast::backend
