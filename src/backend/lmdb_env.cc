#include "backend/lmdb_env.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>

#include "backend/backend.h"
#include "base/errors.h"
#include "base/wire.h"
#include "fmt/format.h"

namespace holdfast::backend {

namespace {

absl::StatusCode code_of(int rc) {
  switch (rc) {
    case ENOSPC:
    case EDQUOT:
    case MDB_MAP_FULL:
    case MDB_TXN_FULL:
      return absl::StatusCode::kResourceExhausted;
    case EACCES:
    case EPERM:
    case EROFS:
      return absl::StatusCode::kPermissionDenied;
    case MDB_INVALID:
    case MDB_VERSION_MISMATCH:
    case MDB_INCOMPATIBLE:
      return absl::StatusCode::kFailedPrecondition;
    case MDB_CORRUPTED:
    case MDB_PAGE_NOTFOUND:
    case MDB_PANIC:
    case MDB_BAD_TXN:
    case EIO:
      return absl::StatusCode::kDataLoss;
    case ENOENT:
      return absl::StatusCode::kNotFound;
    default:
      return absl::StatusCode::kUnknown;
  }
}

// LMDB would create its lock file sparse and write to it through a memory map, which on a full disk raises SIGBUS.
// Returns an errno if there is no space. LMDB reports other errors itself.
int reserve_lock_file(const std::string& path) {
  constexpr off_t kBytes = 4096 + (kReadersMax + 3) * 64;  // a header, and a cache line for each reader
  const int file = ::open(path.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0600);
  const int rc = file < 0 ? errno : posix_fallocate(file, 0, kBytes);
  if (file >= 0) ::close(file);
  return rc == ENOSPC || rc == EDQUOT ? rc : 0;
}

}  // namespace

absl::Status lmdb_status(int rc, std::string_view operation, std::string_view path) {
  if (rc == MDB_SUCCESS) return absl::OkStatus();
  return make_status(code_of(rc), fmt::format("backend: {} {}: {}", operation, path, mdb_strerror(rc)));
}

absl::StatusOr<std::shared_ptr<LmdbEnv>> LmdbEnv::open(const LmdbOptions& options) {
  std::shared_ptr<LmdbEnv> self(new LmdbEnv);  // shared by the engine and the readers that began on it
  self->path_ = options.path;
  const std::string lock_path = options.path + std::string(kLockSuffix);
  if (int rc = reserve_lock_file(lock_path); rc != 0) return lmdb_status(rc, "allocate", lock_path);
  constexpr unsigned kFlags = MDB_NOSUBDIR | MDB_NOTLS | MDB_NORDAHEAD;
  constexpr uint64_t kMapBytesMin = uint64_t{1} << 30;
  for (uint64_t map_bytes = options.map_bytes;; map_bytes /= 2) {
    if (int rc = mdb_env_create(&self->env_); rc != 0) return lmdb_status(rc, "mdb_env_create", options.path);
    mdb_env_set_maxdbs(self->env_, kBucketCount + 1);
    mdb_env_set_maxreaders(self->env_, kReadersMax + 3);  // and the committer's own
    int rc = mdb_env_set_mapsize(self->env_, map_bytes);
    if (rc == 0)
      rc = mdb_env_open(self->env_, options.path.c_str(), kFlags | (options.sync == Sync::no ? MDB_NOSYNC : 0), 0600);
    if (rc == 0) break;
    mdb_env_close(self->env_);
    self->env_ = nullptr;
    const bool too_large = rc == ENOMEM || rc == EINVAL;  // EINVAL: under valgrind
    if (!too_large || map_bytes / 2 < kMapBytesMin) return lmdb_status(rc, "open", options.path);
  }
  int dead = 0;
  mdb_reader_check(self->env_, &dead);
  RETURN_IF_ERROR(self->open_buckets());
  self->pin_ = std::make_unique<PagePin>(*self);
  return self;
}

LmdbEnv::~LmdbEnv() {
  pin_.reset();
  if (env_ != nullptr) mdb_env_close(env_);
}

absl::Status LmdbEnv::open_buckets() {
  MDB_txn* txn = nullptr;
  if (int rc = mdb_txn_begin(env_, nullptr, 0, &txn); rc != 0) return lmdb_status(rc, "begin", path_);
  auto fail = [&](int rc, std::string_view operation) {
    mdb_txn_abort(txn);
    return lmdb_status(rc, operation, path_);
  };
  MDB_stat stat;
  mdb_env_stat(env_, &stat);
  if (int rc = mdb_dbi_open(txn, nullptr, 0, &main_); rc != 0) return fail(rc, "open main database of");
  const int missing = mdb_dbi_open(txn, "key", 0, &dbis_[0]);
  if (missing == MDB_NOTFOUND && stat.ms_entries > 0) {
    mdb_txn_abort(txn);
    return make_status(absl::StatusCode::kFailedPrecondition,
                       fmt::format("backend: {} is an LMDB file of another program", path_));
  }
  for (size_t i = 0; i < kBucketCount; ++i) {
    const std::string bucket_name(name(static_cast<Bucket>(i)));
    if (int rc = mdb_dbi_open(txn, bucket_name.c_str(), MDB_CREATE, &dbis_[i]); rc != 0)
      return fail(rc, "open bucket of");
  }
  if (int rc = mdb_dbi_open(txn, kLongKeysName, MDB_CREATE, &long_keys_); rc != 0) return fail(rc, "open bucket of");
  return lmdb_status(mdb_txn_commit(txn), "create buckets of", path_);
}

uint64_t LmdbEnv::counted_bytes() const {
  MDB_envinfo info;
  MDB_stat stat;
  mdb_env_info(env_, &info);
  mdb_env_stat(env_, &stat);
  return (info.me_last_pgno + 1) * stat.ms_psize;
}

uint64_t LmdbEnv::allocated_bytes() const {
  constexpr uint64_t kBlockBytes = 512;  // of st_blocks
  mdb_filehandle_t file = 0;
  struct stat status{};
  if (mdb_env_get_fd(env_, &file) != 0 || fstat(file, &status) != 0) return counted_bytes();
  return static_cast<uint64_t>(status.st_blocks) * kBlockBytes;
}

EngineSizes LmdbEnv::sizes(MDB_txn* txn) const {
  constexpr MDB_dbi kFreeList = 0;
  constexpr size_t kMetaPages = 2;
  size_t pages = kMetaPages;
  size_t page_bytes = 0;
  auto add = [&](MDB_dbi dbi) {
    MDB_stat stat;
    if (mdb_stat(txn, dbi, &stat) != 0) return;
    page_bytes = stat.ms_psize;
    pages += stat.ms_branch_pages + stat.ms_leaf_pages + stat.ms_overflow_pages;
  };
  add(kFreeList);
  add(main_);
  for (MDB_dbi dbi : dbis_) add(dbi);
  add(long_keys_);
  return {static_cast<int64_t>(counted_bytes()), static_cast<int64_t>(pages * page_bytes)};
}

absl::StatusOr<const char*> LmdbEnv::mapped_address() const {
  MDB_txn* txn = nullptr;
  if (int rc = mdb_txn_begin(env_, nullptr, MDB_RDONLY, &txn); rc != 0) return lmdb_status(rc, "begin", path_);
  MDB_val key = to_val("key");
  MDB_val value;
  const int rc = mdb_get(txn, main_, &key, &value);
  mdb_txn_abort(txn);
  if (rc != 0) return lmdb_status(rc, "read", path_);
  return static_cast<const char*>(value.mv_data);
}

namespace {

constexpr size_t kLengthBytes = 4;

uint64_t fnv1a(std::string_view bytes) {
  uint64_t hash = 0xcbf29ce484222325u;
  for (unsigned char c : bytes) hash = (hash ^ c) * 0x100000001b3u;
  return hash;
}

std::string prefix_of(Bucket bucket, std::string_view key) {
  std::string prefix(1, static_cast<char>(bucket));
  wire::append_be64(prefix, fnv1a(key));
  return prefix;
}

std::string number(uint32_t n) {
  n = __builtin_bswap32(n);
  return std::string(reinterpret_cast<const char*>(&n), sizeof n);
}

// Finds the database key under which `key` is stored. If it isn't there, returns MDB_NOTFOUND and sets `place` to the
// first free one.
int find(MDB_txn* txn, MDB_dbi dbi, Bucket bucket, std::string_view key, std::string& place, std::string_view& value) {
  const std::string prefix = prefix_of(bucket, key);
  std::string free_place;
  for (uint32_t n = 0;; ++n) {
    place = prefix + number(n);
    MDB_val at = to_val(place);
    MDB_val stored;
    const int rc = mdb_get(txn, dbi, &at, &stored);
    if (rc == MDB_NOTFOUND) return rc;
    if (rc != 0) return rc;
    std::string_view found;
    if (!split_long_entry(to_view(stored), found, value)) return MDB_CORRUPTED;
    if (found == key) return 0;
  }
}

}  // namespace

bool split_long_entry(std::string_view stored, std::string_view& key, std::string_view& value) {
  uint32_t length = 0;
  if (stored.size() < kLengthBytes) return false;
  std::memcpy(&length, stored.data(), kLengthBytes);
  if (stored.size() - kLengthBytes < length) return false;
  key = stored.substr(kLengthBytes, length);
  value = stored.substr(kLengthBytes + length);
  return true;
}

int long_get(MDB_txn* txn, MDB_dbi dbi, Bucket bucket, std::string_view key, std::string_view& value) {
  std::string place;
  return find(txn, dbi, bucket, key, place, value);
}

int long_put(MDB_txn* txn, MDB_dbi dbi, Bucket bucket, std::string_view key, std::string_view value) {
  std::string place;
  std::string_view old;
  const int rc = find(txn, dbi, bucket, key, place, old);
  if (rc != 0 && rc != MDB_NOTFOUND) return rc;
  const uint32_t length = static_cast<uint32_t>(key.size());
  std::string stored(reinterpret_cast<const char*>(&length), kLengthBytes);
  stored.append(key).append(value);
  MDB_val at = to_val(place);
  MDB_val bytes = to_val(stored);
  return mdb_put(txn, dbi, &at, &bytes, 0);
}

int long_erase(MDB_txn* txn, MDB_dbi dbi, Bucket bucket, std::string_view key) {
  std::string place;
  std::string_view old;
  int rc = find(txn, dbi, bucket, key, place, old);
  if (rc == MDB_NOTFOUND) return 0;
  if (rc != 0) return rc;
  // Move the last entry with the same hash into the gap. Otherwise find() would stop at the gap and miss the entries
  // after it.
  const std::string prefix = prefix_of(bucket, key);
  std::string last = place;
  uint32_t n = 0;
  std::memcpy(&n, place.data() + prefix.size(), sizeof n);
  std::string moved;
  for (n = __builtin_bswap32(n) + 1;; ++n) {
    std::string next = prefix + number(n);
    MDB_val at = to_val(next);
    MDB_val stored;
    rc = mdb_get(txn, dbi, &at, &stored);
    if (rc == MDB_NOTFOUND) break;
    if (rc != 0) return rc;
    moved.assign(to_view(stored));
    last = std::move(next);
  }
  if (last != place) {
    MDB_val at = to_val(place);
    MDB_val bytes = to_val(moved);
    if ((rc = mdb_put(txn, dbi, &at, &bytes, 0)) != 0) return rc;
  }
  MDB_val at = to_val(last);
  return mdb_del(txn, dbi, &at, nullptr);
}

int long_all(MDB_txn* txn, MDB_dbi dbi, Bucket bucket, std::map<std::string_view, std::string_view>& entries) {
  MDB_stat stat;
  if (int rc = mdb_stat(txn, dbi, &stat); rc != 0 || stat.ms_entries == 0) return rc;
  MDB_cursor* cursor = nullptr;
  if (int rc = mdb_cursor_open(txn, dbi, &cursor); rc != 0) return rc;
  const std::string prefix(1, static_cast<char>(bucket));
  MDB_val at = to_val(prefix);
  MDB_val stored;
  int rc = mdb_cursor_get(cursor, &at, &stored, MDB_SET_RANGE);
  for (; rc == 0 && to_view(at).substr(0, 1) == prefix; rc = mdb_cursor_get(cursor, &at, &stored, MDB_NEXT)) {
    std::string_view key, value;
    if (!split_long_entry(to_view(stored), key, value)) {
      rc = MDB_CORRUPTED;
      break;
    }
    entries.emplace(key, value);
  }
  mdb_cursor_close(cursor);
  return rc == MDB_NOTFOUND ? 0 : rc;
}

}  // namespace holdfast::backend
