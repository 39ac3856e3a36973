#include "backend/lmdb_engine.h"

#include <fcntl.h>
#include <lmdb.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <cerrno>
#include <charconv>
#include <cstring>

#include "backend/free_pages.h"
#include "backend/lmdb_env.h"
#include "backend/lmdb_file.h"
#include "base/check.h"
#include "base/errors.h"
#include "base/mutex.h"
#include "base/text.h"
#include "fmt/format.h"

namespace holdfast::backend {
namespace {

constexpr std::string_view kGuardSuffix = ".guard";
constexpr std::string_view kDefragmentSuffix = ".defrag";
constexpr std::string_view kSuccessorSuffix = ".successor";

std::string parent_of(const std::string& path) {
  const size_t slash = path.rfind('/');
  if (slash == std::string::npos) return ".";
  return slash == 0 ? "/" : path.substr(0, slash);
}

// LMDB returns EIO for an incomplete write. If the disk is nearly full, this returns ENOSPC instead.
int reason_for(int rc, const std::string& path) {
  constexpr uint64_t kRoomBytesMin = 1 << 20;
  struct statvfs space{};
  if (rc != EIO || statvfs(path.c_str(), &space) != 0) return rc;
  return space.f_bavail * space.f_frsize < kRoomBytesMin ? ENOSPC : rc;
}

void load_pages(uintptr_t begin, size_t bytes) {
  const uintptr_t offset = begin % static_cast<uintptr_t>(getpagesize());
  madvise(reinterpret_cast<void*>(begin - offset), bytes + offset, MADV_WILLNEED);
}

// Loads the pages ahead of a scan while its values follow each other in the file. The kernel's read-ahead is off,
// because most reads are random. Without this, a compaction or a backup of a large database would wait for each page.
class ReadAhead {
 public:
  void on_value(std::string_view value) {
    const auto begin = reinterpret_cast<uintptr_t>(value.data());
    // Small values are stored in the leaf, which lies before the pages of the large ones.
    if (begin + kWindowBytes < read_to_ || begin > read_to_ + kWindowBytes) {
      read_to_ = loaded_to_ = begin;
      run_bytes_ = 0;
    }
    read_to_ = std::max(read_to_, begin + value.size());
    loaded_to_ = std::max(loaded_to_, begin);
    run_bytes_ = std::min(run_bytes_ + value.size(), kWindowBytes);
    // Stays as far ahead as the run is long, so that short runs load little that isn't needed.
    for (; loaded_to_ + kStepBytes <= read_to_ + run_bytes_; loaded_to_ += kStepBytes)
      load_pages(loaded_to_, kStepBytes);
  }

 private:
  static constexpr size_t kWindowBytes = 4 << 20;
  static constexpr size_t kStepBytes = 128 << 10;  // the kernel may shorten larger requests
  uintptr_t read_to_ = 0, loaded_to_ = 0;
  size_t run_bytes_ = 0;
};

class LmdbEngine;

class LmdbReader : public Engine::Reader {
 public:
  explicit LmdbReader(LmdbEngine& engine) : engine_(engine) {}
  ~LmdbReader() override { leave_env(); }

  void begin() override;
  void end() override;
  bool get(Bucket bucket, std::string_view key, std::string_view& value) override;
  void scan(Bucket bucket, std::string_view from, std::string_view to, Visitor visit) override;
  void scan_back(Bucket bucket, std::string_view before, Visitor visit) override;
  void prefetch(std::string_view value) override {
    load_pages(reinterpret_cast<uintptr_t>(value.data()), value.size());
  }
  bool is_in_memory(std::string_view value) override;

 private:
  void leave_env() {
    if (txn_ != nullptr) mdb_txn_abort(std::exchange(txn_, nullptr));
    env_.reset();
  }
  void require(int rc, std::string_view operation);

  LmdbEngine& engine_;
  std::shared_ptr<LmdbEnv> env_;  // shared with the engine until a defragmentation replaces it there
  MDB_txn* txn_ = nullptr;
  ReadAhead read_ahead_;
};

class LmdbWriter : public Engine::Writer {
 public:
  LmdbWriter(const LmdbEnv& env, MDB_txn* txn, std::string& last_key) : env_(env), txn_(txn), last_key_(last_key) {}
  ~LmdbWriter() override { close(); }

  void put(Bucket bucket, std::string_view key, std::string_view value) override;
  void erase(Bucket bucket, std::string_view key) override;
  void close() {
    if (cursor_ != nullptr) mdb_cursor_close(std::exchange(cursor_, nullptr));
  }
  int error() const { return error_; }

 private:
  void append(std::string_view key, std::string_view value);

  const LmdbEnv& env_;
  MDB_txn* txn_;
  std::string& last_key_;  // the greatest key in Bucket::key
  MDB_cursor* cursor_ = nullptr;
  int error_ = 0;
};

class LmdbEngine : public Engine {
 public:
  LmdbEngine(LmdbOptions options, env::FileSystem& files, env::Process& process, Logger& log,
             std::shared_ptr<env::File> guard, std::shared_ptr<LmdbEnv> env)
      : options_(std::move(options)),
        files_(files),
        process_(process),
        log_(log),
        guard_(std::move(guard)),
        env_(std::move(env)) {
    current_ = env_.get();
    own_reader_ = std::make_unique<LmdbReader>(*this);
    read_last_key();
    find_map();
  }

  std::unique_ptr<Reader> make_reader() override { return std::make_unique<LmdbReader>(*this); }
  absl::Status commit(absl::FunctionRef<void(Writer&)> fill) override;
  EngineSizes sizes() override;
  Released release_space(FreeSpace which) override;
  absl::Status defragment() override;
  void release_pages() override;
  absl::StatusOr<std::unique_ptr<Engine>> make_successor() override;
  absl::Status sync() override;
  absl::Status take_place_of(Engine& predecessor) override;

  bool is_current(const LmdbEnv* env) const { return current_.load(std::memory_order_acquire) == env; }
  std::shared_ptr<LmdbEnv> current() {
    MutexLock lock(mutex_);
    return env_;
  }
  void die(const absl::Status& status) { process_.die(status.ToString()); }
  const std::string& path() const { return options_.path; }

 private:
  // For the writer's thread, which needs no lock, because only it replaces env_.
  LmdbEnv& own_env() const ABSL_NO_THREAD_SAFETY_ANALYSIS { return *env_; }
  void read_last_key();
  bool reserve_space();
  void commit_without_changes();
  void find_map() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  absl::StatusOr<std::shared_ptr<LmdbEnv>> make_compact_copy(const std::string& copy_path);

  LmdbOptions options_;  // a successor's path and sync change once, when it replaces its predecessor
  env::FileSystem& files_;
  env::Process& process_;
  Logger& log_;
  std::shared_ptr<env::File> guard_;  // shared with the predecessor, until that is destroyed
  std::atomic<const LmdbEnv*> current_;
  std::string last_key_;
  FreePages free_pages_;
  bool releases_all_ = false;
  uint64_t reserved_to_ = 0;  // offset in the file up to which it has disk space
  std::unique_ptr<LmdbReader> own_reader_;

  Mutex mutex_;
  std::shared_ptr<LmdbEnv> env_ ABSL_GUARDED_BY(mutex_);
  char* map_begin_ ABSL_GUARDED_BY(mutex_) = nullptr;
};

// --- reader ---

void LmdbReader::require(int rc, std::string_view operation) {
  if (rc != 0) engine_.die(lmdb_status(rc, operation, engine_.path()));
}

void LmdbReader::begin() {
  if (txn_ != nullptr) {
    if (engine_.is_current(env_.get())) return require(mdb_txn_renew(txn_), "renew read of");
    leave_env();
  }
  env_ = engine_.current();
  require(mdb_txn_begin(env_->env(), nullptr, MDB_RDONLY, &txn_), "begin read of");
}

void LmdbReader::end() {
  if (engine_.is_current(env_.get())) {
    mdb_txn_reset(txn_);
  } else {
    leave_env();  // so that the replaced file can be closed
  }
}

bool LmdbReader::get(Bucket bucket, std::string_view key, std::string_view& value) {
  int rc = 0;
  if (key.size() > kKeyBytesMax) {
    rc = long_get(txn_, env_->long_keys(), bucket, key, value);
  } else if (key.empty()) {
    rc = MDB_NOTFOUND;
  } else {
    MDB_val at = to_val(key);
    MDB_val found;
    rc = mdb_get(txn_, env_->dbi(bucket), &at, &found);
    if (rc == 0) value = to_view(found);
  }
  if (rc == MDB_NOTFOUND) return false;
  require(rc, "read");
  return true;
}

bool LmdbReader::is_in_memory(std::string_view value) {
  const auto page_bytes = static_cast<uintptr_t>(getpagesize());
  if (value.size() < page_bytes / 4) return true;  // it is in the leaf, which was read to find it
  const auto last = reinterpret_cast<uintptr_t>(&value.back());
  unsigned char state = 1;
  mincore(reinterpret_cast<void*>(last - last % page_bytes), 1, &state);
  return (state & 1) != 0;
}

void LmdbReader::scan(Bucket bucket, std::string_view from, std::string_view to, Visitor visit) {
  std::map<std::string_view, std::string_view> long_entries;
  if (bucket != Bucket::key) require(long_all(txn_, env_->long_keys(), bucket, long_entries), "scan");
  auto other = long_entries.lower_bound(from);
  auto other_end = to.empty() ? long_entries.end() : long_entries.lower_bound(to);

  MDB_cursor* cursor = nullptr;
  require(mdb_cursor_open(txn_, env_->dbi(bucket), &cursor), "scan");
  MDB_val key = to_val(from.substr(0, kKeyBytesMax));
  MDB_val value;
  int rc = mdb_cursor_get(cursor, &key, &value, from.empty() ? MDB_FIRST : MDB_SET_RANGE);
  bool going = true;
  for (; rc == 0; rc = mdb_cursor_get(cursor, &key, &value, MDB_NEXT)) {
    const std::string_view at = to_view(key);
    if (at < from) continue;  // `from` may have been truncated
    if (!to.empty() && at >= to) break;
    for (; going && other != other_end && other->first < at; ++other) going = visit(other->first, other->second);
    if (bucket == Bucket::key) read_ahead_.on_value(to_view(value));
    if (going) going = visit(at, to_view(value));
    if (!going) break;
  }
  mdb_cursor_close(cursor);
  if (rc != 0 && rc != MDB_NOTFOUND) require(rc, "scan");
  for (; going && other != other_end; ++other) going = visit(other->first, other->second);
}

void LmdbReader::scan_back(Bucket bucket, std::string_view before, Visitor visit) {
  CHECK(bucket == Bucket::key || before.empty());
  MDB_cursor* cursor = nullptr;
  require(mdb_cursor_open(txn_, env_->dbi(bucket), &cursor), "scan");
  MDB_val key = to_val(before);
  MDB_val value;
  int rc = MDB_NOTFOUND;
  if (!before.empty()) rc = mdb_cursor_get(cursor, &key, &value, MDB_SET_RANGE);
  rc = mdb_cursor_get(cursor, &key, &value, rc == 0 ? MDB_PREV : MDB_LAST);
  while (rc == 0 && visit(to_view(key), to_view(value))) rc = mdb_cursor_get(cursor, &key, &value, MDB_PREV);
  mdb_cursor_close(cursor);
  if (rc != 0 && rc != MDB_NOTFOUND) require(rc, "scan");
}

// --- writer ---

void LmdbWriter::append(std::string_view key, std::string_view value) {
  if (cursor_ == nullptr) error_ = mdb_cursor_open(txn_, env_.dbi(Bucket::key), &cursor_);
  if (error_ != 0) return;
  MDB_val at = to_val(key);
  MDB_val bytes = to_val(value);
  const bool greatest = key > last_key_;
  error_ = mdb_cursor_put(cursor_, &at, &bytes, greatest ? MDB_APPEND : 0);
  if (greatest) last_key_.assign(key);
}

void LmdbWriter::put(Bucket bucket, std::string_view key, std::string_view value) {
  if (error_ != 0) return;
  if (bucket == Bucket::key) return append(key, value);
  if (key.size() > kKeyBytesMax) {
    error_ = long_put(txn_, env_.long_keys(), bucket, key, value);
    return;
  }
  MDB_val at = to_val(key);
  MDB_val bytes = to_val(value);
  error_ = mdb_put(txn_, env_.dbi(bucket), &at, &bytes, 0);
}

void LmdbWriter::erase(Bucket bucket, std::string_view key) {
  if (error_ != 0) return;
  if (key.size() > kKeyBytesMax) {
    error_ = long_erase(txn_, env_.long_keys(), bucket, key);
    return;
  }
  close();  // the append cursor doesn't notice other changes to its pages
  MDB_val at = to_val(key);
  const int rc = mdb_del(txn_, env_.dbi(bucket), &at, nullptr);
  if (rc != MDB_NOTFOUND) error_ = rc;
}

// --- engine ---

absl::Status LmdbEngine::commit(absl::FunctionRef<void(Writer&)> fill) {
  own_env().pin().update();
  MDB_txn* txn = nullptr;
  if (int rc = mdb_txn_begin(own_env().env(), nullptr, 0, &txn); rc != 0)
    return lmdb_status(rc, "begin write of", options_.path);
  LmdbWriter writer(own_env(), txn, last_key_);
  fill(writer);
  writer.close();
  if (writer.error() != 0) {
    mdb_txn_abort(txn);
    return lmdb_status(writer.error(), "write", options_.path);
  }
  const int rc = mdb_txn_commit(txn);
  return lmdb_status(reason_for(rc, options_.path), "commit", options_.path);
}

// Reserves disk space behind the last page, so that deletes and compactions can be committed even if the disk is full.
// LMDB copies each page before it changes it. Returns false if the disk is full and half of the reserve is used.
bool LmdbEngine::reserve_space() {
  constexpr uint64_t kPart = 32;  // of the database
  constexpr uint64_t kBytesMin = 4 << 20, kBytesMax = 16 << 20;
  const uint64_t used = own_env().counted_bytes();
  const uint64_t reserve = std::clamp(used / kPart, kBytesMin, kBytesMax);
  if (used + reserve / 2 <= reserved_to_) return true;
  mdb_filehandle_t file = 0;
  if (mdb_env_get_fd(own_env().env(), &file) != 0) return true;
  if (fallocate(file, FALLOC_FL_KEEP_SIZE, static_cast<off_t>(used), static_cast<off_t>(reserve)) != 0)
    return errno != ENOSPC && errno != EDQUOT;  // some file systems can't reserve space
  reserved_to_ = used + reserve;
  return true;
}

EngineSizes LmdbEngine::sizes() {
  MDB_txn* txn = nullptr;
  if (mdb_txn_begin(own_env().env(), nullptr, MDB_RDONLY, &txn) != 0) return {};
  EngineSizes sizes = own_env().sizes(txn);
  mdb_txn_abort(txn);
  sizes.disk_full = !reserve_space();
  // Free pages may have been returned to the file system. The reserve behind the last page isn't part of the database.
  const uint64_t counted = own_env().counted_bytes();
  const uint64_t reserve = reserved_to_ > counted ? reserved_to_ - counted : 0;
  const uint64_t allocated = own_env().allocated_bytes();
  if (allocated > reserve)
    sizes.file_bytes =
        std::max(sizes.in_use_bytes, std::min(sizes.file_bytes, static_cast<int64_t>(allocated - reserve)));
  return sizes;
}

Engine::Released LmdbEngine::release_space(FreeSpace which) {
  PagePin& pin = own_env().pin();
  if (pin.update()) {
    if (which == FreeSpace::excess) return Released::finished;
    pin.give_up();  // the operator wants the space
  }
  if (which == FreeSpace::excess) return free_pages_.release(own_env(), which);
  // Those that the last transaction has freed can't be returned before the next one.
  if (!std::exchange(releases_all_, true)) commit_without_changes();
  const Released released = free_pages_.release(own_env(), which);
  releases_all_ = released == Released::more;
  return released;
}

void LmdbEngine::commit_without_changes() {
  MDB_txn* txn = nullptr;
  if (mdb_txn_begin(own_env().env(), nullptr, 0, &txn) != 0) return;
  MDB_val key = to_val("~");
  MDB_val value = key;
  if (mdb_put(txn, own_env().long_keys(), &key, &value, 0) == 0 &&
      mdb_del(txn, own_env().long_keys(), &key, nullptr) == 0) {
    (void)mdb_txn_commit(txn);
  } else {
    mdb_txn_abort(txn);
  }
}

void LmdbEngine::read_last_key() {
  own_reader_->begin();
  own_reader_->scan_back(Bucket::key, {}, [&](std::string_view key, std::string_view) {
    last_key_.assign(key);
    return false;
  });
  own_reader_->end();
}

// Finds the start of LMDB's memory map in /proc/self/maps. LMDB has no function for this.
void LmdbEngine::find_map() {
  map_begin_ = nullptr;
  auto inside = own_env().mapped_address();
  if (!inside.ok()) return;
  auto file = files_.open("/proc/self/maps", env::OpenMode::read);
  if (!file.ok()) return;
  std::string text;
  constexpr size_t kTextBytesMax = 16 << 20;
  constexpr size_t kChunkBytes = 64 << 10;
  while (text.size() < kTextBytesMax) {
    std::string chunk(kChunkBytes, '\0');
    auto got = (*file)->read_at(text.size(), chunk.data(), chunk.size());
    if (!got.ok() || *got == 0) break;
    text.append(chunk, 0, *got);
  }
  const auto address = reinterpret_cast<uintptr_t>(*inside);
  for (size_t line = 0; line < text.size();) {
    uintptr_t begin = 0, end = 0;
    const char* limit = text.data() + text.size();
    auto dash = std::from_chars(text.data() + line, limit, begin, 16);
    if (dash.ec == std::errc() && dash.ptr < limit) std::from_chars(dash.ptr + 1, limit, end, 16);
    if (begin <= address && address < end) {
      map_begin_ = reinterpret_cast<char*>(begin);
      return;
    }
    line = text.find('\n', line);
    if (line == std::string::npos) return;
    ++line;
  }
}

// Unmaps the pages from this process only. They stay in the page cache, and a reader simply maps them again.
void LmdbEngine::release_pages() {
  constexpr uint64_t kStepBytes = 8 << 20;  // other threads can't map memory during a step
  MutexLock lock(mutex_);
  const std::shared_ptr<LmdbEnv> env = env_;  // shared, because a defragmentation may replace it
  char* const begin = map_begin_;
  lock.unlock();
  const uint64_t bytes = begin == nullptr ? 0 : env->counted_bytes();
  for (uint64_t at = 0; at < bytes; at += kStepBytes)
    madvise(begin + at, std::min(kStepBytes, bytes - at), MADV_DONTNEED);
}

absl::StatusOr<std::shared_ptr<LmdbEnv>> LmdbEngine::make_compact_copy(const std::string& copy_path) {
  if (int rc = mdb_env_copy2(own_env().env(), copy_path.c_str(), MDB_CP_COMPACT); rc != 0)
    return lmdb_status(rc, "copy to", copy_path);
  // LMDB creates a copy with the mode 0666.
  if (chmod(copy_path.c_str(), S_IRUSR | S_IWUSR) != 0) return lmdb_status(errno, "chmod", copy_path);
  if (options_.sync == Sync::yes) {
    auto file = files_.open(copy_path, env::OpenMode::read_write);
    if (!file.ok()) return file.status();
    RETURN_IF_ERROR((*file)->sync());
  }
  LmdbOptions options = options_;
  options.path = copy_path;
  return LmdbEnv::open(options);
}

absl::Status LmdbEngine::defragment() {
  const std::string copy_path = options_.path + std::string(kDefragmentSuffix);
  const std::string lock_suffix(kLockSuffix);
  auto remove_copy = [&] {
    (void)files_.remove_all(copy_path);
    (void)files_.remove_all(copy_path + lock_suffix);
  };
  const EngineSizes before = sizes();
  log_.info("defragmenting", {{"path", options_.path},
                              {"current-db-size-bytes", before.file_bytes},
                              {"current-db-size", human_bytes(before.file_bytes)},
                              {"current-db-size-in-use-bytes", before.in_use_bytes},
                              {"current-db-size-in-use", human_bytes(before.in_use_bytes)}});
  remove_copy();
  auto copy = make_compact_copy(copy_path);
  if (!copy.ok()) {
    remove_copy();
    return copy.status();
  }
  if (absl::Status status = files_.rename(copy_path, options_.path); !status.ok()) {
    copy->reset();
    remove_copy();
    return status;
  }
  // The new file has replaced the old one. From here on, an error can't be undone.
  (void)files_.rename(copy_path + lock_suffix, options_.path + lock_suffix);
  if (options_.sync == Sync::yes) {
    if (absl::Status status = files_.sync_directory(parent_of(options_.path)); !status.ok()) die(status);
  }
  std::shared_ptr<LmdbEnv> old;  // closed by the last reader that began on it
  {
    MutexLock lock(mutex_);
    old = std::exchange(env_, *std::move(copy));
    reserved_to_ = 0;
    free_pages_ = {};
    current_.store(env_.get(), std::memory_order_release);
    find_map();
  }
  const EngineSizes after = sizes();
  log_.info("finished defragmenting directory", {{"path", options_.path},
                                                 {"current-db-size-bytes", after.file_bytes},
                                                 {"current-db-size-in-use-bytes", after.in_use_bytes}});
  return absl::OkStatus();
}

// --- successor ---

absl::Status remove_file(env::FileSystem& files, const std::string& path) {
  RETURN_IF_ERROR(files.remove_all(path));
  return files.remove_all(path + std::string(kLockSuffix));
}

absl::StatusOr<std::unique_ptr<Engine>> LmdbEngine::make_successor() {
  LmdbOptions options = options_;
  options.path += kSuccessorSuffix;
  options.sync = Sync::no;
  RETURN_IF_ERROR(remove_file(files_, options.path));
  auto env = LmdbEnv::open(options);
  if (!env.ok()) return env.status();
  // The successor needs no lock of its own: this engine's lock protects its file too.
  return std::make_unique<LmdbEngine>(options, files_, process_, log_, nullptr, *std::move(env));
}

absl::Status LmdbEngine::sync() {
  constexpr int kForce = 1;
  return lmdb_status(mdb_env_sync(own_env().env(), kForce), "sync", options_.path);
}

absl::Status LmdbEngine::take_place_of(Engine& predecessor) {
  auto& before = static_cast<LmdbEngine&>(predecessor);
  if (before.options_.sync == Sync::yes) {
    RETURN_IF_ERROR(sync());
    constexpr int kOff = 0;
    const int rc = mdb_env_set_flags(own_env().env(), MDB_NOSYNC, kOff);
    if (rc != 0) return lmdb_status(rc, "set flags of", options_.path);
  }
  const std::string& path = before.options_.path;
  RETURN_IF_ERROR(files_.rename(options_.path, path));
  // Our file has replaced the predecessor's. From here on, an error can't be undone.
  const std::string lock_suffix(kLockSuffix);
  (void)files_.rename(options_.path + lock_suffix, path + lock_suffix);
  if (before.options_.sync == Sync::yes) {
    if (absl::Status status = files_.sync_directory(parent_of(path)); !status.ok()) die(status);
  }
  guard_ = before.guard_;
  options_ = before.options_;
  return absl::OkStatus();
}

// --- opening ---

absl::Status look_at_file(const std::string& path, env::FileSystem& files) {
  auto exists = files.exists(path);
  if (!exists.ok()) return exists.status();
  if (!*exists) return absl::OkStatus();
  auto file = files.open(path, env::OpenMode::read);
  if (!file.ok()) return file.status();
  return check_lmdb_file(**file, path);
}

}  // namespace

absl::StatusOr<std::unique_ptr<Engine>> open_lmdb_engine(const LmdbOptions& options, env::FileSystem& files,
                                                         env::Process& process, Logger& log) {
  auto guard = files.open(options.path + std::string(kGuardSuffix), env::OpenMode::create_or_open);
  if (!guard.ok()) return guard.status();
  if (absl::Status status = (*guard)->try_lock(); !status.ok()) {
    if (status.code() != absl::StatusCode::kUnavailable) return status;
    return make_status(status.code(), fmt::format("backend: {} is in use by another process", options.path));
  }
  RETURN_IF_ERROR(look_at_file(options.path, files));
  for (const std::string_view suffix : {kDefragmentSuffix, kSuccessorSuffix})
    (void)remove_file(files, options.path + std::string(suffix));
  auto env = LmdbEnv::open(options);
  if (!env.ok()) return env.status();
  // Makes the directory entry of a new file durable.
  if (options.sync == Sync::yes) {
    RETURN_IF_ERROR(files.sync_directory(parent_of(options.path)));
  }
  return std::make_unique<LmdbEngine>(options, files, process, log, *std::move(guard), *std::move(env));
}

bool is_in_use(env::FileSystem& files, const std::string& path) {
  const auto guard = files.open(path + std::string(kGuardSuffix), env::OpenMode::read);
  return guard.ok() && (*guard)->find_lock().value_or(std::nullopt).has_value();
}

void remove_helper_files(env::FileSystem& files, const std::string& path) {
  for (const std::string_view suffix : {kDefragmentSuffix, kSuccessorSuffix})
    remove_file(files, path + std::string(suffix)).IgnoreError();
  for (const std::string_view suffix : {kLockSuffix, kGuardSuffix})
    files.remove_all(path + std::string(suffix)).IgnoreError();
}

}  // namespace holdfast::backend
