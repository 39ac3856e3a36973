#include "backend/lmdb/lmdb_rebuild.h"

#include <algorithm>
#include <span>

#include "backend/lmdb/lmdb_writer.h"
#include "base/check.h"
#include "base/coverage_probe.h"
#include "base/crc32c.h"
#include "base/errors.h"

namespace holdfast::backend {

namespace {

absl::Status unless_corruption(const absl::Status& status) { return is_corruption(status) ? absl::OkStatus() : status; }

// Returns the cursor's value without its checksum.
absl::StatusOr<std::string_view> verified_value(size_t tree, lmdb::TreeCursor& cursor) {
  absl::StatusOr<std::string_view> value = cursor.value();
  if (!value.ok() || lmdb::verify_record(tree, cursor.key(), *value)) return value;
  return lmdb::corrupt_record(tree, cursor.key(), cursor.page());
}

lmdb::Digest digest_of_record(size_t tree, std::string_view key, std::string_view value) {
  return lmdb::Digest::of(tree, key, value.size() + lmdb::kChecksumBytes, lmdb::record_checksum(tree, key, value));
}

struct Candidate {
  std::string_view key, value;
  lmdb::Digest digest;
  bool is_needed = true;
};

// Searches for candidates whose digests add up to `surplus`, and clears their is_needed. Gives up after `steps`.
bool exclude_surplus(std::span<Candidate> candidates, const lmdb::Digest& surplus, uint64_t& steps) {
  if (surplus.records == 0) return surplus == lmdb::Digest();
  for (; candidates.size() >= surplus.records && steps > 0; candidates = candidates.subspan(1)) {
    --steps;
    if (candidates.front().digest.bytes > surplus.bytes) continue;
    lmdb::Digest rest = surplus;
    rest -= candidates.front().digest;
    candidates.front().is_needed = !exclude_surplus(candidates.subspan(1), rest, steps);
    if (!candidates.front().is_needed) return true;
  }
  return false;
}

// Selects the candidates that turn `digest` into `expected`, or returns false. A donor that is ahead has further
// records at the end. One that is behind with a compaction has them anywhere, which takes a search.
bool select_needed(std::vector<Candidate>& candidates, lmdb::Digest digest, const lmdb::Digest& expected,
                   bool may_search) {
  constexpr uint64_t kSurplusMax = 64;  // bounds the recursion
  // Enough for any selection from 23 candidates, or for 4 surplus records among 100.
  uint64_t steps = 1 << 24;  // so a wrong selection has the expected hash with a probability of 2^-40
  size_t count = 0;
  while (count < candidates.size() && digest != expected) digest += candidates[count++].digest;
  candidates.resize(count);
  digest -= expected;
  return digest.records <= (may_search ? kSurplusMax : 0) && exclude_surplus(candidates, digest, steps);
}

}  // namespace

Rebuild::Rebuild(std::shared_ptr<LmdbEnv> target, const lmdb::FileState& state, const RecordFormat& format, Mode mode)
    : PackedCopy(std::move(target)), format_(format), drops_index_(!lmdb::check_index(state).ok()), mode_(mode) {}

// A lookup also reads neighbouring pages. If a record is really lost here, the digests will differ.
absl::Status Rebuild::copy_changed(size_t tree, const std::string& key, lmdb::TreeCursor& cursor, LmdbWriter& writer) {
  if (tree == lmdb::kIndexTree && drops_index_) return absl::OkStatus();
  const absl::Status status = PackedCopy::copy_changed(tree, key, cursor, writer);
  if (is_corruption(status)) writer.erase_in_tree(tree, key);
  return unless_corruption(status);
}

absl::StatusOr<bool> Rebuild::copy_tree(const lmdb::FileState& state, size_t& bytes, LmdbWriter& writer) {
  if (position_.tree == lmdb::kIndexTree) return drops_index_ ? true : PackedCopy::copy_tree(state, bytes, writer);
  if (position_.tree == lmdb::kKeyTree && !drops_index_) return copy_keys(state, bytes, writer);
  return copy_readable(state, {}, bytes, writer);
}

absl::StatusOr<bool> Rebuild::copy_keys(const lmdb::FileState& state, size_t& bytes, LmdbWriter& writer) {
  lmdb::TreeCursor chunks(state.pages, state.trees[lmdb::kIndexTree]),
      records(state.pages, state.trees[lmdb::kKeyTree]);
  absl::StatusOr<bool> more = chunks.seek(position_.key + '\0');
  for (; more.value_or(false); more = chunks.next()) {
    absl::Status status;
    const auto copy = [&](const RevisionKey& id, size_t value_bytes, uint32_t crc) {
      const RevisionKeyBytes key(id);
      if (bytes == 0 || key.view() <= position_.key) return;
      status.Update(copy_listed(records, key, value_bytes, writer));
      if (corrupt_values_.contains(key.view())) listed_crcs_.emplace(key.view(), crc);
      position_.pass(key, value_bytes, bytes);
    };
    if (!format_.list_records(verified_value(lmdb::kIndexTree, chunks).value_or(""), copy))
      status = copy_readable(state, chunks.key(), bytes, writer).status();
    RETURN_IF_ERROR(status);
    indexed_to_ = chunks.key();
    if (bytes == 0) return false;
    position_.key = chunks.key();
  }
  return more.ok() ? copy_readable(state, {}, bytes, writer) : more;
}

absl::Status Rebuild::copy_listed(lmdb::TreeCursor& cursor, std::string_view key, size_t value_bytes,
                                  LmdbWriter& writer) {
  const absl::StatusOr<bool> found = cursor.seek(key);
  RETURN_IF_ERROR(unless_corruption(found.status()));
  if (found.value_or(false) && cursor.key() == key) {
    const absl::StatusOr<std::string_view> value = verified_value(lmdb::kKeyTree, cursor);
    if (value.ok()) writer.put_in_tree(lmdb::kKeyTree, key, *value);
    if (!is_corruption(value.status())) return value.status();
  }
  coverage_probe<"backend.placeholder_written">();
  has_lost_records_ = true;
  const std::string zeros(value_bytes, '\0');
  writer.put_in_tree(lmdb::kKeyTree, key, zeros, ~lmdb::record_checksum(lmdb::kKeyTree, key, zeros));
  corrupt_values_.emplace(key, value_bytes);
  if (mode_ == Mode::salvage || corrupt_values_.size() < CorruptionReport::kRecordsMax) return absl::OkStatus();
  return corruption_error("too many records are lost");
}

// Copies the current tree's records up to `last` (empty: all), and notes the gaps. Returns true if it got there.
absl::StatusOr<bool> Rebuild::copy_readable(const lmdb::FileState& state, std::string_view last, size_t& bytes,
                                            LmdbWriter& writer) {
  const size_t tree = position_.tree;
  lmdb::TreeCursor cursor(state.pages, state.trees[tree]);
  bool is_in_gap = false;
  for (absl::StatusOr<bool> more = cursor.seek(position_.key + '\0'); more.value_or(true); more = cursor.next()) {
    const absl::StatusOr<std::string_view> value = more.ok() ? verified_value(tree, cursor) : more.status();
    if (!value.ok()) {
      RETURN_IF_ERROR(unless_corruption(value.status()));
      if (!is_in_gap) gaps_[tree].push_back({.bucket = static_cast<Bucket>(tree), .from = position_.key + '\0'});
      is_in_gap = has_lost_records_ = true;
      continue;
    }
    if (cursor.key() <= position_.key) continue;
    if (std::exchange(is_in_gap, false)) gaps_[tree].back().to = cursor.key();
    if (!last.empty() && cursor.key() > last) break;
    writer.put_in_tree(tree, cursor.key(), *value);
    position_.pass(cursor.key(), value->size(), bytes);
    if (bytes == 0) return false;
  }
  return true;
}

bool Rebuild::fill_placeholder(const std::string& key, std::string_view value, LmdbWriter& writer) {
  const auto placeholder = corrupt_values_.find(key);
  if (placeholder == corrupt_values_.end() || placeholder->second != value.size()) return false;
  if (listed_crcs_.contains(key) && listed_crcs_.at(key) != crc32c_extend(crc32c(key), value)) return false;
  writer.repair(Bucket::key, key, value);
  corrupt_values_.erase(placeholder);
  return true;
}

bool Rebuild::is_in_key_gap(std::string_view key) const {
  return std::ranges::any_of(gaps_[lmdb::kKeyTree], [key](const Gap& gap) { return gap.contains(key); });
}

void Rebuild::use_found(std::string_view key, std::string_view stored, LmdbWriter& writer) {
  if (!lmdb::verify_record(lmdb::kKeyTree, key, stored)) return;
  coverage_probe<"backend.record_scavenged">();
  if (fill_placeholder(std::string(key), stored, writer) || !is_in_key_gap(key)) return;
  if (!knows_free_pages_) {  // it may have been compacted, so the digest must confirm it
    offered_[lmdb::kKeyTree].emplace(key, stored);
    return;
  }
  writer.put_in_tree(lmdb::kKeyTree, key, stored);
  ++scavenged_records_;
}

// Looks for lost records in a page that is in use: in the rest of a corrupt leaf, or below a corrupt page.
void Rebuild::scavenge(const lmdb::Pages& pages, uint64_t page, LmdbWriter& writer) {
  std::string buffer, overflow, decompressed;
  const std::string_view bytes = pages.read(page, 0, buffer).value_or("");
  if (bytes.empty()) return;
  if (lmdb::load<uint64_t>(bytes) != page) return;  // the middle of a value, or a misdirected write
  const auto is_lost = [this](std::string_view key) { return corrupt_values_.contains(key) || is_in_key_gap(key); };
  lmdb::visit_leaf_nodes(pages, bytes, page, is_lost, [&](auto key, auto stored) { use_found(key, stored, writer); });
  const uint64_t run_pages = lmdb::overflow_pages(bytes);
  if (run_pages == 0 || page + run_pages > pages.count) return;
  next_page_ = page + run_pages;                    // a client's value could imitate pages
  constexpr size_t kHeadBytes = 1024;               // each compressed value with its own pages is larger
  for (const bool is_compressed : {false, true}) {  // the lost leaf said which
    const int64_t revision = format_.revision_of(
        decompress_record(bytes.substr(lmdb::kPageHeaderBytes), is_compressed ? kHeadBytes : 0, decompressed));
    const std::vector<std::pair<std::string, size_t>> candidates(
        corrupt_values_.lower_bound(RevisionKeyBytes(RevisionPair{revision, 0}).view()),
        corrupt_values_.lower_bound(RevisionKeyBytes(RevisionPair{revision, INT64_MAX}).view()));
    for (const auto& [key, value_bytes] : candidates) {
      const size_t size = value_bytes + lmdb::kChecksumBytes;
      const uint64_t raw_bytes = std::min(lmdb::kPageHeaderBytes + size, (pages.count - page) * pages.page_bytes);
      if (const auto run = pages.read(page, raw_bytes, overflow); run.ok())
        use_found(key,
                  decompress_record(run->substr(lmdb::kPageHeaderBytes, size), is_compressed ? size : 0, decompressed),
                  writer);
    }
  }
}

void Rebuild::offer(std::vector<StoredRecord> records) {
  // The other buckets change, so two members' records must not be mixed.
  for (size_t tree = 0; tree < lmdb::kTreeCount; ++tree)
    if (tree != lmdb::kKeyTree) offered_[tree].clear();
  for (StoredRecord& record : records)
    if (!record.key.empty() && record.key.size() <= lmdb::kKeyBytesMax)
      offered_[static_cast<size_t>(record.bucket)][std::move(record.key)] = std::move(record.value);
}

// Returns true if the tree has the expected digest, with offered records if necessary.
absl::StatusOr<bool> Rebuild::fill_gaps(size_t tree, const lmdb::Digest& expected) {
  const lmdb::FileState& copied = target()->state();
  std::vector<Candidate> candidates;
  for (const auto& [key, value] : offered_[tree]) {
    std::string_view present;
    if (lmdb::find_record(copied.pages, copied.trees[tree], key, nullptr, present) == lmdb::Found::absent)
      candidates.push_back({key, value, digest_of_record(tree, key, value)});
  }
  const bool has_enough = copied.digests[tree].records + candidates.size() >= expected.records;
  const bool is_complete = select_needed(candidates, copied.digests[tree], expected, mode_ == Mode::salvage);
  if (is_complete && !candidates.empty()) {
    coverage_probe<"backend.gap_filled">();
    RETURN_IF_ERROR(write([&](LmdbWriter& writer) {
      for (const Candidate& each : candidates)
        if (each.is_needed) writer.put_in_tree(tree, each.key, each.value);
    }));
  }
  if (has_enough) offered_[tree].clear();  // so that wrong records don't spoil the next member's offer
  return is_complete;
}

// Call it for a tree that doesn't have the expected digest. Fails if further records can't change that.
absl::Status Rebuild::list_gaps(size_t tree, const lmdb::Digest& expected) {
  has_lost_records_ = true;
  const lmdb::Digest& copied = target()->state().digests[tree];
  const bool can_be_filled = copied.records < expected.records && tree != lmdb::kLongKeysTree;
  if (tree == lmdb::kIndexTree || (!can_be_filled && mode_ != Mode::salvage))
    return lmdb::compare_digests(tree, copied, expected);
  if (tree == lmdb::kLongKeysTree) {  // only users and roles have long keys
    for (const Bucket bucket : {Bucket::auth_users, Bucket::auth_roles})
      open_gaps_.push_back({.bucket = bucket, .from = {}, .records_max = 0});
    return absl::OkStatus();
  }
  for (Gap gap : gaps_[tree]) {
    gap.records_max = can_be_filled ? expected.records - copied.records + scavenged_records_ : 0;
    open_gaps_.push_back(std::move(gap));
  }
  // A stale page looks intact, so the records may be missing anywhere.
  if (gaps_[tree].empty() || !can_be_filled)
    open_gaps_.push_back({.bucket = static_cast<Bucket>(tree), .from = tree == lmdb::kKeyTree ? indexed_to_ : ""});
  return absl::OkStatus();
}

absl::Status Rebuild::add_unverified(const std::vector<StoredRecord>& records) {
  CHECK(mode_ == Mode::salvage && !open_gaps_.empty());
  return write([&](LmdbWriter& writer) {
    for (const auto& [bucket, key, value] : records) writer.put_in_tree(static_cast<size_t>(bucket), key, value);
  });
}

absl::StatusOr<bool> Rebuild::complete(const lmdb::FileState& state, size_t bytes) {
  open_gaps_.clear();
  if (accepts_gaps_) return true;
  if (next_page_ < state.pages.count && (!corrupt_values_.empty() || !gaps_[lmdb::kKeyTree].empty())) {
    constexpr uint64_t kSpeedup = 4;  // it only reads, and sequentially
    const uint64_t end = std::min(state.pages.count, next_page_ + kSpeedup * bytes / state.pages.page_bytes + 1);
    // Free pages hold compacted records, and parts of clients' values.
    std::set<uint64_t> free;
    const absl::Status listed = lmdb::visit_free_pages(state, [&](uint64_t, std::string_view pages) {
      for (size_t at = 0; at < pages.size(); at += sizeof(uint64_t))
        if (const auto page = lmdb::load<uint64_t>(&pages[at]); page >= next_page_ && page < end) free.insert(page);
      return true;
    });
    knows_free_pages_ = listed.ok();
    RETURN_IF_ERROR(write([&](LmdbWriter& writer) {
      while (next_page_ < end)
        if (const uint64_t page = next_page_++; !free.contains(page) && (knows_free_pages_ || mode_ == Mode::salvage))
          scavenge(state.pages, page, writer);
    }));
    if (end < state.pages.count) return false;
  }
  next_page_ = lmdb::kNoPage;
  if (mode_ == Mode::repair_values && !offered_[lmdb::kKeyTree].empty())
    RETURN_IF_ERROR(write([&](LmdbWriter& writer) {
      std::erase_if(offered_[lmdb::kKeyTree],
                    [&](const auto& each) { return fill_placeholder(each.first, each.second, writer); });
    }));
  for (size_t tree = 0; tree < lmdb::kTreeCount; ++tree) {
    if (tree == lmdb::kIndexTree && drops_index_) continue;
    const lmdb::Digest& expected = state.digests[tree];
    const absl::StatusOr<bool> is_complete = fill_gaps(tree, expected);
    RETURN_IF_ERROR(is_complete.status());
    if (!*is_complete) RETURN_IF_ERROR(list_gaps(tree, expected));
  }
  if (mode_ == Mode::repair_values)
    for (const auto& [key, size] : corrupt_values_)
      if (open_gaps_.size() < Gap::kCountMax)
        open_gaps_.push_back({.bucket = Bucket::key, .from = key, .to = key + '\0', .records_max = 1});
  if (mode_ != Mode::salvage) open_gaps_.resize(std::min(open_gaps_.size(), Gap::kCountMax));
  return open_gaps_.empty();
}

}  // namespace holdfast::backend
