#include "backend/free_pages.h"

#include <fcntl.h>

#include <algorithm>
#include <cerrno>
#include <charconv>
#include <cstring>
#include <limits>
#include <string_view>

namespace holdfast::backend {

namespace {

// The file may occupy this much more than the pages in use. Otherwise, pages of a busy database would be returned and
// allocated again all the time.
constexpr uint64_t kSparePart = 8;
constexpr uint64_t kSpareBytesMin = 4 << 20;
// Limits of one call. A file system that discards freed blocks at once delays the log's syncs meanwhile.
constexpr int kHolesPerCall = 32;
constexpr size_t kPagesPerHole = 64;

constexpr MDB_dbi kFreeList = 0;

// Returns the oldest transaction that an open reader sees. LMDB lists its readers as lines of text that end with that
// number, or with "-".
size_t oldest_reader(MDB_env* env) {
  size_t oldest = std::numeric_limits<size_t>::max();
  const auto read_line = [](const char* text, void* to) {
    std::string_view line(text);
    while (line.ends_with('\n') || line.ends_with(' ')) line.remove_suffix(1);
    line.remove_prefix(line.rfind(' ') + 1);
    size_t transaction = 0;
    const auto parsed = std::from_chars(line.data(), line.data() + line.size(), transaction);
    if (parsed.ec == std::errc() && parsed.ptr == line.data() + line.size())
      *static_cast<size_t*>(to) = std::min(*static_cast<size_t*>(to), transaction);
    return 0;
  };
  return mdb_reader_list(env, read_line, &oldest) < 0 ? 0 : oldest;
}

}  // namespace

Engine::Released FreePages::release(const LmdbEnv& env, Engine::FreeSpace which) {
  MDB_txn* txn = nullptr;
  if (!supported_ || mdb_txn_begin(env.env(), nullptr, MDB_RDONLY, &txn) != 0) return Engine::Released::unsupported;
  const auto in_use = static_cast<uint64_t>(env.sizes(txn).in_use_bytes);
  const bool excess = env.allocated_bytes() > in_use + std::max(in_use / kSparePart, kSpareBytesMin);
  const auto released = excess || which == Engine::FreeSpace::all ? release(env, txn) : Engine::Released::finished;
  mdb_txn_abort(txn);
  return released;
}

Engine::Released FreePages::release(const LmdbEnv& env, MDB_txn* txn) {
  mdb_filehandle_t file = 0;
  MDB_stat stat;
  MDB_cursor* cursor = nullptr;
  if (mdb_env_get_fd(env.env(), &file) != 0 || mdb_env_stat(env.env(), &stat) != 0 ||
      mdb_cursor_open(txn, kFreeList, &cursor) != 0)
    return Engine::Released::unsupported;
  // Readers of transaction n don't see the pages that n has freed. But after a power failure, LMDB may return to the
  // transaction before the last one, which does see those that the last one has freed.
  const size_t last = std::min(oldest_reader(env.env()), mdb_txn_id(txn) - 1);

  // Each entry has the pages that one transaction has freed: their number, then the pages in descending order.
  int holes = 0;
  size_t from = transaction_;
  MDB_val key{sizeof from, &from};
  MDB_val value;
  int rc = mdb_cursor_get(cursor, &key, &value, MDB_SET_RANGE);
  for (; rc == 0 && supported_ && holes < kHolesPerCall; rc = mdb_cursor_get(cursor, &key, &value, MDB_NEXT)) {
    size_t transaction = 0;
    std::memcpy(&transaction, key.mv_data, sizeof transaction);
    if (transaction > last) break;
    if (transaction != transaction_) pages_done_ = 0;
    transaction_ = transaction;
    const auto* pages = static_cast<const size_t*>(value.mv_data);
    const size_t count = *pages++;
    while (pages_done_ < count && holes < kHolesPerCall) {
      const size_t end = pages[pages_done_] + 1;
      size_t first = end - 1;
      for (++pages_done_; pages_done_ < count && pages[pages_done_] == first - 1 && end - first < kPagesPerHole;
           ++pages_done_)
        --first;
      const auto offset = static_cast<off_t>(first * stat.ms_psize);
      const auto bytes = static_cast<off_t>((end - first) * stat.ms_psize);
      // After another error, such as ENOSPC, these pages stay allocated until they are reused.
      if (supported_ && fallocate(file, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, offset, bytes) != 0)
        supported_ = errno != EOPNOTSUPP && errno != ENOSYS;
      ++holes;
    }
    if (pages_done_ < count) break;
  }
  mdb_cursor_close(cursor);
  if (!supported_) return Engine::Released::unsupported;
  return holes == kHolesPerCall ? Engine::Released::more : Engine::Released::finished;
}

}  // namespace holdfast::backend
