#include "backend/lmdb/lmdb_env.h"

#include <sys/mman.h>
#include <sys/resource.h>

#include <algorithm>
#include <cerrno>
#include <charconv>
#include <vector>

#include "backend/backend.h"
#include "backend/bbolt/bbolt_format.h"
#include "backend/compression.h"
#include "backend/lmdb/lmdb_writer.h"
#include "base/coverage_probe.h"
#include "base/crc32c.h"
#include "base/errors.h"
#include "base/mutant.h"
#include "fmt/format.h"

namespace holdfast::backend {

namespace {

// See map_bytes_limit().
constexpr uint64_t kMaps = 3, kUnmappedBytesMin = uint64_t{1} << 30, kMapUnitBytes = 1 << 20;
// How much of the free list each commit checks. An entry counts as much as the time that it takes.
constexpr size_t kCheckedFreeBytesMax = 256 << 10, kFreeEntryBytes = 256;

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
    case MDB_CURSOR_FULL:
    case MDB_PAGE_FULL:
    case MDB_KEYEXIST:
    case MDB_MAP_RESIZED:
    case MDB_PANIC:
    case MDB_BAD_TXN:
      return absl::StatusCode::kDataLoss;
    case ENOENT:
      return absl::StatusCode::kNotFound;
    default:
      return absl::StatusCode::kUnknown;
  }
}

// LMDB would create its lock file sparse and write to it through a memory map, which on a full disk raises SIGBUS.
absl::Status reserve_lock_file(env::FileSystem& files, const std::string& path) {
  constexpr uint64_t kBytes = 4096 + (kReadersMax + 3) * 64;  // a header, and a cache line for each reader
  const auto file = files.open(path, env::OpenMode::create_or_open);
  return file.ok() ? (*file)->preallocate(kBytes) : file.status();
}

int compare_revision_keys(const MDB_val* a, const MDB_val* b) {
  std::string_view first = to_view(*a), second = to_view(*b);
  take_original_size(first), take_original_size(second);
  return first.compare(second);
}

// Returns the oldest transaction that an open reader sees. LMDB lists its readers as lines of text that end with that
// number, or with "-".
uint64_t oldest_reader(MDB_env* env) {
  uint64_t oldest = UINT64_MAX;
  const auto read_line = [](const char* text, void* to) {
    std::string_view line(text);
    while (line.ends_with('\n') || line.ends_with(' ')) line.remove_suffix(1);
    line.remove_prefix(line.rfind(' ') + 1);
    uint64_t transaction = 0;
    const auto parsed = std::from_chars(line.data(), line.data() + line.size(), transaction);
    if (parsed.ec == std::errc() && parsed.ptr == line.data() + line.size())
      *static_cast<uint64_t*>(to) = std::min(*static_cast<uint64_t*>(to), transaction);
    return 0;
  };
  return mdb_reader_list(env, read_line, &oldest) < 0 ? 0 : oldest;
}

}  // namespace

std::optional<uint64_t> map_bytes_limit() {
  rlimit limit{};
  if (getrlimit(RLIMIT_AS, &limit) != 0 || limit.rlim_cur == RLIM_INFINITY) return std::nullopt;
  const uint64_t other = std::min<uint64_t>(std::max<uint64_t>(limit.rlim_cur / 4, kUnmappedBytesMin), limit.rlim_cur);
  return std::max<uint64_t>((limit.rlim_cur - other) / kMaps / kMapUnitBytes, 1) * kMapUnitBytes;
}

uint64_t address_space_for(uint64_t map_bytes) {
  map_bytes = (map_bytes + kMapUnitBytes - 1) / kMapUnitBytes * kMapUnitBytes;
  return kMaps * map_bytes + std::max(map_bytes, kUnmappedBytesMin);
}

bool lacks_address_space(const absl::Status& status) {
  return absl::IsUnknown(status) && message(status).ends_with(mdb_strerror(ENOMEM));
}

absl::Status lmdb_status(int rc, std::string_view operation, std::string_view path) {
  if (rc == MDB_SUCCESS) return absl::OkStatus();
  absl::Status status = make_status(code_of(rc), fmt::format("backend: {} {}: {}", operation, path, mdb_strerror(rc)));
  // MDB_PANIC follows from a failed write or fsync, which a repair doesn't help.
  return absl::IsDataLoss(status) && rc != MDB_PANIC ? as_corruption(std::move(status)) : status;
}

absl::StatusOr<std::shared_ptr<LmdbEnv>> LmdbEnv::open(const LmdbOptions& options, env::FileSystem& files,
                                                       Logger& log) {
  std::shared_ptr<LmdbEnv> self(
      new LmdbEnv(options, files, log));  // shared by the engine and the readers that began on it
  auto file = files.open(options.path, env::OpenMode::create_or_open);
  if (!file.ok()) return file.status();
  self->file_ = *std::move(file);
  self->file_->disable_copy_on_write();
  file = files.open(options.path, env::OpenMode::read_uncached);
  if (!file.ok()) return file.status();
  self->uncached_file_ = *std::move(file);
  RETURN_IF_ERROR(reserve_lock_file(files, options.path + std::string(kLockSuffix)));
  RETURN_IF_ERROR(self->open_with_lmdb());
  RETURN_IF_ERROR(self->open_trees());
  RETURN_IF_ERROR(self->find_map());
  RETURN_IF_ERROR(self->publish());
  self->pin_ = std::make_unique<PagePin>(*self);
  return self;
}

LmdbEnv::~LmdbEnv() {
  pin_.reset();
  if (env_ != nullptr) mdb_env_close(env_);
}

absl::Status LmdbEnv::open_with_lmdb() {
  const unsigned flags = MDB_NOSUBDIR | MDB_NOTLS | MDB_NORDAHEAD | (options_.sync == Sync::no ? MDB_NOSYNC : 0);
  constexpr uint64_t kMapBytesMin = uint64_t{1} << 30;
  const std::optional<uint64_t> share = map_bytes_limit();
  for (uint64_t map_bytes = std::min(options_.map_bytes, share.value_or(UINT64_MAX));; map_bytes /= 2) {
    if (int rc = mdb_env_create(&env_); rc != 0) return lmdb_status(rc, "mdb_env_create", options_.path);
    mdb_env_set_maxdbs(env_, lmdb::kTreeCount);
    mdb_env_set_maxreaders(env_, kReadersMax + 3);  // and the committer's own
    int rc = mdb_env_set_mapsize(env_, map_bytes);
    if (rc == 0) rc = mdb_env_open(env_, options_.path.c_str(), flags, 0600);
    if (rc == 0) break;
    mdb_env_close(std::exchange(env_, nullptr));
    const bool too_large = rc == ENOMEM || rc == EINVAL;  // EINVAL: under valgrind
    if (!too_large || share || map_bytes / 2 < kMapBytesMin) return lmdb_status(rc, "open", options_.path);
  }
  int dead = 0;
  mdb_reader_check(env_, &dead);
  return absl::OkStatus();
}

// Opens the trees. In a new file, creates them and the summary.
absl::Status LmdbEnv::open_trees() {
  MDB_stat main;
  mdb_env_stat(env_, &main);
  page_bytes_ = main.ms_psize;
  MDB_txn* txn = nullptr;
  if (int rc = mdb_txn_begin(env_, nullptr, 0, &txn); rc != 0) return lmdb_status(rc, "begin", options_.path);
  int rc = mdb_dbi_open(txn, nullptr, 0, &main_);
  std::string prefix(lmdb::kFormatPrefix);
  if (MDB_val old = to_val(lmdb::kSummaryKey), value; rc == 0 && mdb_get(txn, main_, &old, &value) == 0) prefix.clear();
  summary_key_ = prefix + std::string(lmdb::kSummaryKey);
  for (size_t i = 0; rc == 0 && i < lmdb::kTreeCount; ++i)
    rc = mdb_dbi_open(txn, (prefix + std::string(lmdb::tree_name(i))).c_str(), MDB_CREATE, &dbis_[i]);
  if (rc == 0) rc = mdb_set_compare(txn, dbis_[lmdb::kKeyTree], compare_revision_keys);
  if (rc == 0 && main.ms_entries == 0) {
    const std::string summary = lmdb::encode_summary(mdb_txn_id(txn), {});
    MDB_val key = to_val(summary_key_), value = to_val(summary);
    rc = mdb_put(txn, main_, &key, &value, 0);
  }
  if (rc == 0) return write_error(mdb_txn_commit(txn), "create buckets of");
  mdb_txn_abort(txn);
  return lmdb_status(rc, "open bucket of", options_.path);
}

// LMDB doesn't tell where its memory map begins. But it returns pointers into the main tree, which is a single page.
absl::Status LmdbEnv::find_map() {
  MDB_txn* txn = nullptr;
  if (int rc = mdb_txn_begin(env_, nullptr, MDB_RDONLY, &txn); rc != 0) return lmdb_status(rc, "begin", options_.path);
  const uint64_t slot = mdb_txn_id(txn) % lmdb::kMetaPages;
  MDB_val key = to_val(summary_key_), value;
  const int rc = mdb_get(txn, main_, &key, &value);
  mdb_txn_abort(txn);
  if (rc != 0) return lmdb_status(rc, "read", options_.path);
  char bytes[lmdb::MetaPage::kBytes] = {};
  RETURN_IF_ERROR(file_->read_at(slot * page_bytes_, bytes, sizeof bytes).status());
  const std::optional<lmdb::MetaPage> meta = lmdb::MetaPage::parse(bytes, slot);
  constexpr uintptr_t kAlignment = 4096;  // of the map and of its pages
  const char* page = static_cast<const char*>(value.mv_data) - reinterpret_cast<uintptr_t>(value.mv_data) % kAlignment;
  for (uint64_t back = 0; meta && back < page_bytes_; back += kAlignment) {
    if (lmdb::load<uint64_t>(page - back) != meta->main.root) continue;
    map_ = page - back - meta->main.root * page_bytes_;
    transaction_ = meta->transaction;
    return absl::OkStatus();
  }
  return lmdb::in_file(lmdb::corrupt_page(slot, "doesn't lead to the main page"), options_.path);
}

// Reads the state that LMDB has just opened or committed.
absl::Status LmdbEnv::publish() {
  const uint64_t transaction = transaction_.load(std::memory_order_relaxed) + (main_page_.empty() ? 0 : 1);
  for (uint64_t slot = 0; slot < lmdb::kMetaPages; ++slot)
    if (main_page_.empty() || slot == transaction % lmdb::kMetaPages)
      meta_pages_[slot].assign(map_ + slot * page_bytes_, lmdb::MetaPage::kBytes);
  const uint64_t slot = transaction % lmdb::kMetaPages;
  const std::optional<lmdb::MetaPage> meta = lmdb::MetaPage::parse(meta_pages_[slot].data(), slot);
  if (!meta || meta->transaction != transaction)
    return lmdb::in_file(lmdb::corrupt_page(slot, "isn't a valid meta page"), options_.path);
  const absl::StatusOr<uint64_t> size = file_->size();
  if (!size.ok()) return size.status();
  const auto state = lmdb::read_state({.map = map_, .page_bytes = page_bytes_, .count = *size / page_bytes_}, *meta);
  if (!state.ok()) return lmdb::in_file(state.status(), options_.path);
  main_page_.assign(map_ + meta->main.root * page_bytes_, page_bytes_);
  {
    const MutexLock lock(mutex_);
    state_ = *state;
    transaction_.store(transaction, std::memory_order_release);
  }
  const absl::StatusOr<uint32_t> checksum = free_list_checksum();
  free_list_checksum_ = checksum.value_or(0);
  return lmdb::in_file(checksum.ok() ? mark_free_pages() : checksum.status(), options_.path);
}

// LMDB aborts when it takes a page twice, which happens after it has freed a page that was free already.
absl::Status LmdbEnv::mark_free_pages() {
  free_pages_.assign(state().meta.last_page + 1, false);
  std::vector<uint64_t> used = {state().meta.main.root};
  bool is_sound = true;
  size_t bytes = 0;
  const auto mark_entry = [&](uint64_t, std::string_view pages) {
    for (size_t at = 0; is_sound && at < pages.size(); at += sizeof(uint64_t)) {
      const auto page = lmdb::load<uint64_t>(&pages[at]);
      is_sound = page < free_pages_.size() && !free_pages_[page];
      if (is_sound) free_pages_[page] = true;
    }
    return (bytes += kFreeEntryBytes + pages.size()) < kCheckedFreeBytesMax;
  };
  RETURN_IF_ERROR(
      lmdb::visit_free_pages(state(), mark_entry, [&](uint64_t first, uint64_t) { used.push_back(first); }));
  if (is_sound && std::ranges::none_of(used, [this](uint64_t page) { return free_pages_[page]; }))
    return absl::OkStatus();
  return corruption_error("its list of free pages has a page with two uses");
}

// Covers the entries that LMDB takes first. With a wrong number there, it would overwrite a page that is in use.
absl::StatusOr<uint32_t> LmdbEnv::free_list_checksum() const {
  uint32_t checksum = 0;
  size_t bytes = 0;
  const auto add_entry = [&](uint64_t transaction, std::string_view pages) {
    checksum = crc32c_extend(checksum ^ static_cast<uint32_t>(transaction), pages);
    return (bytes += kFreeEntryBytes + pages.size()) < kCheckedFreeBytesMax;
  };
  // LMDB frees the pages of an entry that it has taken.
  const auto add_own_pages = [&](uint64_t, uint64_t count) { checksum += static_cast<uint32_t>(count); };
  RETURN_IF_ERROR(lmdb::visit_free_pages(state(), add_entry, add_own_pages));
  // Each transaction adds an entry at the end.
  RETURN_IF_ERROR(
      lmdb::TreeCursor(state().pages, state().meta.free, lmdb::TreeCursor::Keys::numbers).previous().status());
  return checksum;
}

absl::Status LmdbEnv::restore(uint64_t page, std::string_view bytes, Compared compared) {
  std::string_view found(map_ + page * page_bytes_, bytes.size());
  std::string on_disk;
  if (compared == Compared::disk) {
    on_disk.resize(bytes.size());
    on_disk.resize(uncached_file_->read_at(page * page_bytes_, on_disk.data(), on_disk.size()).value_or(0));
    found = on_disk;
  }
  if (found == bytes) return absl::OkStatus();
  coverage_probe<"backend.root_page_restored">();
  log_.warn("repairing a corrupt page of the database from its copy in memory",
            {{"path", options_.path}, {"page", page}});
  RETURN_IF_ERROR(file_->write_at(page * page_bytes_, bytes));
  if (options_.page_repairs != nullptr) options_.page_repairs->increment();
  return file_->sync_data();
}

absl::Status LmdbEnv::restore_roots(Compared compared) {
  if (mutant("backend.writer_trusts_its_pages")) return absl::OkStatus();
  for (uint64_t slot = 0; slot < lmdb::kMetaPages; ++slot) RETURN_IF_ERROR(restore(slot, meta_pages_[slot], compared));
  RETURN_IF_ERROR(restore(state().meta.main.root, main_page_, compared));
  const absl::StatusOr<uint32_t> checksum = free_list_checksum();
  if (checksum.ok() && *checksum == free_list_checksum_) return absl::OkStatus();
  return lmdb::in_file(checksum.ok() ? corruption_error("its list of free pages has changed") : checksum.status(),
                       options_.path);
}

lmdb::FileState LmdbEnv::state_in_file() const {
  lmdb::FileState in_file = state();
  in_file.pages.map = nullptr;
  in_file.pages.file = file_.get();
  return in_file;
}

lmdb::FileState LmdbEnv::state_on_disk() const {
  lmdb::FileState on_disk = state_in_file();
  on_disk.pages.file = uncached_file_.get();
  return on_disk;
}

// LMDB returns EIO for an incomplete write, as for a failed fsync. Space is the reason only if there is none.
absl::Status LmdbEnv::write_error(int rc, std::string_view operation) {
  constexpr uint64_t kSpaceBytesMin = 1 << 20;
  if (rc == EIO && errno != EIO) {
    const absl::StatusOr<env::DiskSpace> space = files_.disk_space(env::parent_of(options_.path));
    if (space.ok() && space->available_bytes < kSpaceBytesMin) rc = ENOSPC;
  }
  return lmdb_status(rc, operation, options_.path);
}

absl::Status LmdbEnv::commit(absl::FunctionRef<void(LmdbWriter&)> fill, const OnChange& on_change) {
  if (!is_published_) return lmdb::in_file(corruption_error("its last commit is unreadable"), options_.path);
  RETURN_IF_ERROR(restore_roots());
  pin_->update();
  MDB_txn* begun = nullptr;
  if (int rc = mdb_txn_begin(env_, nullptr, 0, &begun); rc != 0)
    return lmdb_status(rc, "begin write of", options_.path);
  std::unique_ptr<MDB_txn, decltype(&mdb_txn_abort)> txn(begun, mdb_txn_abort);
  LmdbWriter writer(*this, begun, on_change);
  fill(writer);
  RETURN_IF_ERROR(lmdb::in_file(writer.corruption(), options_.path));
  const std::string summary = lmdb::encode_summary(mdb_txn_id(begun), writer.digests());
  MDB_val key = to_val(summary_key_), value = to_val(summary);
  const int rc = writer.error() != 0 ? writer.error() : mdb_put(begun, main_, &key, &value, 0);
  if (rc != 0) return write_error(rc, "write");
  errno = 0;
  RETURN_IF_ERROR(write_error(mdb_txn_commit(txn.release()), "commit"));
  is_settled_ = false;
  // The transaction can no longer be retried, so no error may look retryable.
  const absl::Status published = publish();
  is_published_ = published.ok();
  return published.ok() || is_corruption(published) ? published
                                                    : make_status(absl::StatusCode::kInternal, message(published));
}

absl::Status LmdbEnv::settle() {
  if (is_settled_) return absl::OkStatus();
  RETURN_IF_ERROR(commit([](LmdbWriter&) {}));
  is_settled_ = true;
  return absl::OkStatus();
}

absl::Status LmdbEnv::sync() { return file_->sync_data(); }

absl::Status LmdbEnv::evict_from_cache() {
  release_pages();
  return file_->settle();
}

absl::Status LmdbEnv::become(const LmdbOptions& options) {
  options_ = options;
  return lmdb_status(mdb_env_set_flags(env_, MDB_NOSYNC, options.sync == Sync::no), "set flags of", options_.path);
}

void LmdbEnv::release_pages() const {
  constexpr uint64_t kStepBytes = 8 << 20;  // other threads can't map memory during a step
  lmdb::FileState now;
  update(now);
  const uint64_t bytes = now.pages.count * page_bytes_;
  for (uint64_t at = 0; at < bytes; at += kStepBytes)
    madvise(const_cast<char*>(map_) + at, std::min(kStepBytes, bytes - at), MADV_DONTNEED);
}

// LMDB copies each page before it changes it, and appends when it has no free page. Returns false if the disk is full
// and half of the reserve is used.
bool LmdbEnv::reserve_space() {
  constexpr uint64_t kPart = 32;  // of the database
  const uint64_t used = counted_bytes(), length = file_->size().value_or(used);
  const bool is_small = used < options_.reserve_bytes / 16 &&
                        files_.disk_space(env::parent_of(options_.path)).value_or(env::DiskSpace()).has_ample_space();
  const uint64_t reserve = is_small ? options_.reserve_bytes * 3 / 8
                                    : std::clamp(used / kPart, options_.reserve_bytes, 8 * options_.reserve_bytes);
  if (mutant("backend.no_reserve")) return true;
  if (used + reserve / 2 > length && !extend_reserve(length, used + reserve / 4, used + reserve)) return false;
  reserve_for_tombstones(used + reserve / 2, length);
  return true;
}

// Extends the file at least to `needed`, and towards `wanted` as long as some disk space stays free. If none did,
// BackendMaintenance would assume that another process is filling the disk, and keep the free pages.
bool LmdbEnv::extend_reserve(uint64_t length, uint64_t needed, uint64_t wanted) {
  uint64_t bytes = wanted - length;
  const absl::StatusOr<env::DiskSpace> space = files_.disk_space(env::parent_of(options_.path));
  if (space.ok() && space->available_bytes >= bytes) {
    const uint64_t spare = space->available_bytes - std::min(space->available_bytes, space->low_bytes() / 2);
    bytes = std::clamp(spare, needed - std::min(needed, length), bytes);
  }
  bytes = bytes / page_bytes_ * page_bytes_;
  return bytes == 0 || !absl::IsResourceExhausted(file_->allocate(length, bytes));
}

// One request can delete all keys, and their tombstones must fit before a compaction can free anything.
void LmdbEnv::reserve_for_tombstones(uint64_t from, uint64_t length) {
  constexpr uint64_t kTombstoneBytes = 160;  // with a key of 100 bytes, and its part of the index snapshot
  constexpr uint64_t kDiskPart = 4, kLogSegmentBytes = 64 << 20;
  const lmdb::Tree& keys = state().trees[lmdb::kKeyTree];
  uint64_t wanted = std::min(keys.entries * kTombstoneBytes,
                             std::max(keys.pages * page_bytes_, state().digests[lmdb::kKeyTree].bytes));
  const bool is_first = !std::exchange(has_reserved_, true);
  unreserved_bytes_ = std::min(unreserved_bytes_, wanted);
  if (from + wanted <= length) return;
  const absl::StatusOr<env::DiskSpace> space = files_.disk_space(env::parent_of(options_.path));
  if (!space.ok()) return;
  length = file_->size().value_or(length);
  wanted = std::min(wanted, space->total_bytes / kDiskPart);
  // Tombstone space is reserved for new records. Reserving it for pre-existing records must not fill the disk.
  if (is_first) unreserved_bytes_ = from + wanted - std::min(from + wanted, length);
  const uint64_t margin = options_.reserve_bytes + 2 * space->low_bytes() + kLogSegmentBytes;
  unreserved_bytes_ -= std::min(unreserved_bytes_, std::max(space->available_bytes, margin) - margin);
  const uint64_t end = from + wanted - std::min(wanted, unreserved_bytes_);
  if (end <= length || space->available_bytes < space->low_bytes()) return;
  const uint64_t bytes =
      std::min(end - length + options_.reserve_bytes / 2, space->available_bytes - space->low_bytes() / 2);
  if (bytes >= page_bytes_) file_->allocate(length, bytes / page_bytes_ * page_bytes_).IgnoreError();
}

EngineSizes LmdbEnv::sizes() {
  EngineSizes sizes{.in_use_bytes = static_cast<int64_t>(state().used_pages() * page_bytes_),
                    .disk_full = !reserve_space()};
  // Neither the reserve nor holes are part of the database.
  const uint64_t counted = counted_bytes(), length = std::max(counted, file_->size().value_or(0));
  const uint64_t holes = length - std::min(length, file_->allocated_bytes().value_or(length));
  sizes.file_bytes = std::max(sizes.in_use_bytes, static_cast<int64_t>(counted - std::min(counted, holes)));
  // bbolt has a page for each meta page, its free list and its list of buckets, and a header for each record.
  uint64_t in_etcd = 4 * bbolt::kPageBytes;
  for (size_t tree = 0; tree < lmdb::kTreeCount; ++tree)
    if (tree != lmdb::kIndexTree)
      in_etcd += state().digests[tree].bytes + state().digests[tree].records * bbolt::kElementHeaderBytes;
  sizes.padding_bytes = sizes.in_use_bytes - static_cast<int64_t>(in_etcd);
  return sizes;
}

absl::Status LmdbEnv::punch_free_pages(uint64_t first, uint64_t end) {
  RETURN_IF_ERROR(restore_roots());
  if (first <= lmdb::kMetaPages) RETURN_IF_ERROR(lmdb::in_file(lmdb::check_page_count(state()), options_.path));
  if (pin_->update()) pin_->give_up();  // the space is more important
  // The pages that the last transaction has freed belong to the state of the other meta page.
  const uint64_t needed = std::min(oldest_reader(env_), state().meta.transaction);
  std::vector<uint64_t> free;
  RETURN_IF_ERROR(lmdb::visit_free_pages(state(), [&](uint64_t transaction, std::string_view pages) {
    if (transaction >= needed && !mutant("backend.punches_needed_pages")) return false;
    for (size_t at = 0; at < pages.size(); at += sizeof(uint64_t))
      if (const auto page = lmdb::load<uint64_t>(&pages[at]); page >= first && page < end) free.push_back(page);
    return true;
  }));
  std::ranges::sort(free);
  for (size_t begin = 0, behind = 1; begin < free.size(); begin = behind++) {
    while (behind < free.size() && free[behind] == free[behind - 1] + 1) ++behind;
    RETURN_IF_ERROR(file_->punch_hole(free[begin] * page_bytes_, (behind - begin) * page_bytes_));
  }
  return absl::OkStatus();
}

// LMDB fills its holes before it appends, so it never reaches the reserve. The reserve is then returned to the file
// system in slices, and so are the pages that have become free since.
bool LmdbEnv::make_space() {
  const uint64_t length = file_->size().value_or(0), allocated = file_->allocated_bytes().value_or(length);
  if (allocated >= length || mutant("backend.holes_defeat_the_reserve")) return false;
  coverage_probe<"backend.room_made_for_holes">();
  punch_free_pages(lmdb::kMetaPages, lmdb::kNoPage).IgnoreError();
  // A failed commit takes space too. Giving that back is no progress.
  if (std::exchange(space_made_for_, state().meta.transaction) != state().meta.transaction)
    least_allocated_ = allocated;
  const auto has_shrunk = [&] {
    const uint64_t now = std::min(least_allocated_, file_->allocated_bytes().value_or(allocated));
    return std::exchange(least_allocated_, now) != now;
  };
  const uint64_t slice = std::max(page_bytes_, options_.reserve_bytes / 8 / page_bytes_ * page_bytes_);
  for (uint64_t end = length; !has_shrunk(); end -= slice)
    if (end < counted_bytes() + slice || !file_->truncate(end - slice).ok()) return false;
  return true;
}

}  // namespace holdfast::backend
