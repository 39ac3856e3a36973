#include "backend/page_pin.h"

#include <fcntl.h>

#include <algorithm>
#include <utility>

namespace holdfast::backend {

namespace {

constexpr uint64_t kPinnedGrowthBytesMin = 256 << 20;

// `bytes` 0: to the end.
struct flock byte_range(int16_t type, uint64_t offset, off_t bytes) {
  return {.l_type = type, .l_whence = SEEK_SET, .l_start = static_cast<off_t>(offset), .l_len = bytes};
}

}  // namespace

PagePin::PagePin(MDB_env* env) : env_(env) {
  mdb_env_get_fd(env_, &file_);
  promise_from_now();
}

bool PagePin::update(bool disk_full) {
  struct flock request = byte_range(F_WRLCK, kPinRequestOffset, 1);
  const bool is_known = fcntl(file_, F_OFD_GETLK, &request) == 0;
  if (is_known && request.l_type == F_UNLCK) {
    release();
    return false;
  }
  if (is_known && !disk_full) {
    if (txn_ == nullptr && mdb_txn_begin(env_, nullptr, MDB_RDONLY, &txn_) == 0)
      bytes_max_ = file_bytes() + std::max(file_bytes(), kPinnedGrowthBytesMin);
    if (txn_ != nullptr && file_bytes() <= bytes_max_) return true;
  }
  release();
  promise_from_now();
  return false;
}

void PagePin::release() {
  if (txn_ != nullptr) mdb_txn_abort(std::exchange(txn_, nullptr));
}

// Without the lock, readers accept only a file that doesn't change.
void PagePin::promise_from_now() {
  MDB_envinfo info;
  mdb_env_info(env_, &info);
  struct flock old = byte_range(F_UNLCK, kPinPromiseOffset, 0);
  struct flock promise = byte_range(F_WRLCK, kPinPromiseOffset + info.me_last_txnid, 1);
  if (fcntl(file_, F_OFD_SETLK, &old) == 0) fcntl(file_, F_OFD_SETLK, &promise);
}

uint64_t PagePin::file_bytes() const {
  MDB_envinfo info;
  MDB_stat stat;
  mdb_env_info(env_, &info);
  mdb_env_stat(env_, &stat);
  return (info.me_last_pgno + 1) * stat.ms_psize;
}

}  // namespace holdfast::backend
