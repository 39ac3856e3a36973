#include "backend/lmdb/lmdb_reader.h"

#include <algorithm>
#include <utility>

#include "backend/compression.h"
#include "base/check.h"
#include "base/errors.h"
#include "fmt/format.h"

namespace holdfast::backend {

void BucketCursor::ReadAhead::on_value(std::string_view value) {
  constexpr ptrdiff_t kWindowBytes = 4 << 20;
  constexpr ptrdiff_t kStepBytes = 128 << 10;  // the kernel may shorten larger requests
  if (value.empty()) return;
  // The processor's own prefetching stops at the end of each page.
  constexpr size_t kCacheLineBytes = 64, kPrefetchBytesMax = 8 << 10;
  for (size_t at = 0; at < std::min(value.size(), kPrefetchBytesMax); at += kCacheLineBytes)
    __builtin_prefetch(&value[at], 0, 2);
  // The next large value usually follows. Touching the beginning of its pages makes the processor load the rest.
  constexpr size_t kPageBytes = 4096, kHeadBytes = 512;
  const char* const end = value.data() + value.size();
  const char* const next_page = end + -reinterpret_cast<uintptr_t>(end) % kPageBytes;
  for (size_t at = 0; value.size() > kPageBytes / 2 && at < kHeadBytes; at += kCacheLineBytes)
    for (const char* page : {next_page, next_page + kPageBytes}) __builtin_prefetch(page + at, 0, 2);
  // Small values are stored in the leaf, which lies before the pages of the large ones.
  if (read_to_ == nullptr || std::abs(value.data() - read_to_) > kWindowBytes) {
    read_to_ = loaded_to_ = value.data();
    run_bytes_ = 0;
  }
  read_to_ = std::max(read_to_, value.data() + value.size());
  loaded_to_ = std::max(loaded_to_, value.data());
  run_bytes_ = std::min<size_t>(run_bytes_ + value.size(), kWindowBytes);
  // Stays as far ahead as the run is long, so that short runs load little that isn't needed.
  for (; loaded_to_ + kStepBytes <= read_to_ + run_bytes_; loaded_to_ += kStepBytes)
    lmdb::Residency::load_pages({loaded_to_, kStepBytes});
}

BucketCursor::BucketCursor(const lmdb::FileState& state, Bucket bucket, std::string_view from, const std::string& path,
                           CorruptionReport* report, uint64_t generation, Engine::Reader::Values values)
    : state_(state),
      tree_(static_cast<size_t>(bucket)),
      from_(from),
      path_(path),
      report_(report),
      generation_(generation),
      verifies_(values == Engine::Reader::Values::verified || bucket != Bucket::key),
      cursor_(state.pages, state.trees[tree_]) {}

absl::Status BucketCursor::report(const absl::Status& corruption) const {
  absl::Status named = lmdb::in_file(corruption, path_);
  if (report_ == nullptr || !is_corruption(corruption)) return named;
  if (!is_at_corrupt_value_)
    report_->add_to_structure(named, generation_);
  else if (tree_ == lmdb::kKeyTree)
    report_->add_record(key_);
  return named;
}

absl::Status BucketCursor::corrupted(std::string_view what) const {
  return lmdb::in_file(lmdb::corrupt_page(cursor_.page(), fmt::format("({})", what)), path_);
}

absl::Status BucketCursor::read_long_entries() {
  if (lmdb::has_repairable_values(tree_)) return absl::OkStatus();  // their keys are revisions
  lmdb::TreeCursor cursor(state_.pages, state_.trees[lmdb::kLongKeysTree]);
  lmdb::Digest found;
  absl::StatusOr<bool> more;
  while ((more = cursor.next()).value_or(false)) {
    absl::StatusOr<std::string_view> entry = cursor.value();
    if (!entry.ok()) return entry.status();
    found += lmdb::Digest::of(lmdb::kLongKeysTree, cursor.key(), *entry);
    std::string_view key, value;
    if (!lmdb::verify_record(lmdb::kLongKeysTree, cursor.key(), *entry) ||
        !lmdb::split_long_entry(*entry, key, value) || found.bytes > state_.pages.count * state_.pages.page_bytes)
      return lmdb::corrupt_record(lmdb::kLongKeysTree, cursor.key(), cursor.page());
    if (static_cast<uint8_t>(cursor.key().front()) != tree_ || key < from_) continue;
    if (state_.pages.map == nullptr) lmdb::split_long_entry(long_bytes_.emplace_back(*entry), key, value);
    long_entries_.emplace(key, value);
  }
  if (!more.ok()) return more.status();
  return lmdb::compare_digests(lmdb::kLongKeysTree, found, state_.digests[lmdb::kLongKeysTree]);
}

absl::StatusOr<bool> BucketCursor::next_in_tree() {
  const bool is_first = !std::exchange(started_, true);
  if (is_first) RETURN_IF_ERROR(read_long_entries());
  absl::StatusOr<bool> more = is_first && !from_.empty() ? cursor_.seek(from_) : cursor_.next();
  if (!more.ok()) return more;
  if (!*more) {
    if (std::exchange(compares_, false)) RETURN_IF_ERROR(lmdb::compare_digests(tree_, found_, state_.digests[tree_]));
    return false;
  }
  if (state_.pages.map != nullptr && tree_ == lmdb::kKeyTree && (verifies_ || !cursor_.has_own_pages()))
    read_ahead_.on_value(cursor_.value_in_map());
  if (verifies_) {
    const absl::StatusOr<std::string_view> stored = cursor_.value();
    if (!stored.ok()) return stored.status();
    tree_value_ = *stored;
  } else if (cursor_.original_size() != 0) {
    static const std::string zeros(UINT16_MAX, '\0');
    tree_value_ = std::string_view(zeros).substr(0, cursor_.original_size());
  } else {
    tree_value_ = cursor_.value_in_map();
  }
  if (compares_) found_ += lmdb::Digest::of(tree_, cursor_.key(), tree_value_);
  if (compares_) raw_bytes_ += std::min<uint64_t>(cursor_.value_bytes(), tree_value_.size());
  if (raw_bytes_ > state_.pages.count * state_.pages.page_bytes)
    return lmdb::corrupt_page(cursor_.page(), "leads to more data than the file has");
  if (!verifies_) tree_value_.remove_suffix(std::min(tree_value_.size(), lmdb::kChecksumBytes));
  if (!verifies_ || lmdb::verify_record(tree_, cursor_.key(), tree_value_)) return true;
  // The key itself may be corrupt, which can't be repaired in place.
  RevisionKey id;
  is_at_corrupt_value_ = lmdb::has_repairable_values(tree_) && parse_revision_key(cursor_.key(), id);
  key_ = cursor_.key();
  value_ = {};
  return lmdb::corrupt_record(tree_, key_, cursor_.page());
}

absl::StatusOr<bool> BucketCursor::next() {
  is_at_corrupt_value_ = false;
  if (!tree_waits_) {
    const absl::StatusOr<bool> more = next_in_tree();
    if (!more.ok()) return report(more.status());
    tree_has_more_ = *more;
  }
  tree_waits_ = !long_entries_.empty() && (!tree_has_more_ || long_entries_.begin()->first < cursor_.key());
  if (!tree_waits_) {
    key_ = cursor_.key();
    value_ = tree_value_;
    return tree_has_more_;
  }
  std::tie(key_, value_) = *long_entries_.begin();
  long_entries_.erase(long_entries_.begin());
  return true;
}

void LmdbReader::leave_env() {
  if (txn_ != nullptr) mdb_txn_abort(std::exchange(txn_, nullptr));
  env_.reset();
  state_.pages.map = nullptr;
}

void LmdbReader::begin() {
  if (has_error()) error_ = absl::OkStatus();
  generation = engine_.corruption().generation();  // first, because it changes after the file
  int rc = 0;
  if (txn_ != nullptr && source_.is_current(env_.get())) {
    rc = mdb_txn_renew(txn_);
  } else {
    leave_env();
    env_ = source_.current();
    rc = mdb_txn_begin(env_->env(), nullptr, MDB_RDONLY, &txn_);
  }
  if (rc != 0) {
    const absl::Status status = lmdb_status(rc, "begin read of", source_.path());
    is_corruption(status) ? engine_.stop_for_repair(status) : process_.die(status.ToString());
  }
  env_->update(state_);
  last_leaf_ = {};
}

void LmdbReader::end() {
  if (source_.is_current(env_.get()) && txn_ != nullptr) {
    mdb_txn_reset(txn_);
  } else {
    leave_env();  // so that the replaced file can be closed
  }
}

void LmdbReader::fail(Bucket bucket, const absl::Status& corruption) {
  if (!lmdb::has_repairable_values(static_cast<size_t>(bucket))) engine_.stop_for_repair(corruption);
  error_.Update(corruption);
}

bool LmdbReader::get(Bucket bucket, std::string_view key, std::string_view& value) {
  if (bucket != Bucket::key) return get_by_scan(bucket, key, value);
  turn_ ^= 1;
  const lmdb::Found found =
      lmdb::find_record(state_.pages, state_.trees[lmdb::kKeyTree], key, may_block ? nullptr : &env_->residency(),
                        value, &decompressed_[turn_], &last_leaf_);
  if (found == lmdb::Found::yes && lmdb::verify_record(lmdb::kKeyTree, key, value)) return true;
  // The slow path checks more, and describes the corruption.
  if (found != lmdb::Found::not_in_memory) return get_by_scan(bucket, key, value);
  error_.Update(would_block_error());
  return false;
}

bool LmdbReader::get_by_scan(Bucket bucket, std::string_view key, std::string_view& value) {
  if (key.empty()) return false;
  BucketCursor cursor(state_, bucket, key, source_.path(), &engine_.corruption(), generation);
  const absl::StatusOr<bool> more = cursor.next();
  if (!more.ok() && (!cursor.is_at_corrupt_value() || cursor.key() == key)) fail(bucket, more.status());
  value = cursor.value();
  if (bucket == Bucket::key && is_compressible(value)) value = decompressed_[turn_].assign(value);
  if (more.value_or(false) && cursor.key() == key) return true;
  // Corruption may have made the key sort earlier. The cursor has already verified the following record.
  if (!lmdb::has_repairable_values(static_cast<size_t>(bucket))) verify_before(bucket, key);
  return false;
}

void LmdbReader::verify_before(Bucket bucket, std::string_view key) {
  const lmdb::Tree& tree = state_.trees[static_cast<size_t>(bucket)];
  std::optional<lmdb::TreeCursor> cursor(std::in_place, state_.pages, tree);
  if (!cursor->seek(key).value_or(false)) cursor.emplace(state_.pages, tree);
  if (cursor->previous().value_or(false)) scan(bucket, cursor->key(), {}, [](auto, auto) { return false; });
}

void LmdbReader::scan(Bucket bucket, std::string_view from, std::string_view to, Visitor visit) {
  BucketCursor cursor(state_, bucket, from, source_.path(), &engine_.corruption(), generation);
  for (;;) {
    const absl::StatusOr<bool> more = cursor.next();
    // The key of a corrupt record may be wrong, so it can't end the scan.
    if (!more.ok() && !(cursor.is_at_corrupt_value() && (skips_corrupt_values || bucket == Bucket::index)))
      return fail(bucket, more.status());
    if (!more.ok()) ++skipped_values;
    if (!more.value_or(true) || (!to.empty() && cursor.key() >= to) || !visit(cursor.key(), cursor.value())) return;
  }
}

void LmdbReader::scan_back(Bucket bucket, std::string_view before, Visitor visit) {
  CHECK(bucket == Bucket::key || before.empty());
  const lmdb::Tree& tree = state_.trees[static_cast<size_t>(bucket)];
  std::optional<lmdb::TreeCursor> cursor(std::in_place, state_.pages, tree);
  absl::StatusOr<bool> more = before.empty() ? false : cursor->seek(before);
  if (more.ok() && !*more) cursor.emplace(state_.pages, tree);
  while (more.ok()) {
    more = cursor->previous();
    if (!more.value_or(false)) break;
    bool going = false;
    scan(bucket, cursor->key(), {}, [&](std::string_view key, std::string_view value) {
      going = visit(key, value);
      return false;
    });
    if (!going) return;
  }
  if (more.ok()) return;
  const absl::Status corruption = lmdb::in_file(more.status(), source_.path());
  engine_.corruption().add_to_structure(corruption, generation);
  fail(bucket, corruption);
}

std::unique_ptr<RecordCursor> LmdbReader::cursor(Bucket bucket, Values values) {
  return std::make_unique<BucketCursor>(state_, bucket, std::string_view(), source_.path(), &engine_.corruption(),
                                        generation, values);
}

bool LmdbReader::prefetch(Bucket bucket, std::string_view key) {
  std::string_view value;
  const lmdb::Tree& tree = state_.trees[static_cast<size_t>(bucket)];
  const lmdb::Found found = lmdb::find_record(state_.pages, tree, key, may_block ? nullptr : &env_->residency(), value);
  if (found != lmdb::Found::yes || value.empty()) return found != lmdb::Found::not_in_memory;
  return env_->residency().check(state_.pages.map, value);
}

void LmdbReader::prefetch(Bucket bucket) {
  lmdb::TreeCursor cursor(state_.pages, state_.trees[static_cast<size_t>(bucket)]);
  while (cursor.next().value_or(false))
    if (const std::string_view value = cursor.value_in_map(); !value.empty()) lmdb::Residency::load_pages(value);
}

}  // namespace holdfast::backend
