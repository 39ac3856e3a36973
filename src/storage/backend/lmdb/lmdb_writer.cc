#include "backend/lmdb/lmdb_writer.h"

#include <algorithm>
#include <bit>
#include <cstring>

#include "base/coverage_probe.h"
#include "base/errors.h"
#include "base/mutant.h"
#include "base/wire.h"

namespace holdfast::backend {

namespace {

uint64_t fnv1a(std::string_view bytes) {
  uint64_t hash = 0xcbf29ce484222325u;
  for (unsigned char c : bytes) hash = (hash ^ c) * 0x100000001b3u;
  return hash;
}

// The key in lmdb::kLongKeysTree of the entry with this number among those with the same hash.
std::string long_place(Bucket bucket, std::string_view key, uint32_t number) {
  std::string place(1, static_cast<char>(bucket));
  wire::append_be64(place, fnv1a(key));
  number = std::byteswap(number);
  return place.append(reinterpret_cast<const char*>(&number), sizeof number);
}

// True if `raw` is the intact value of the cursor's record.
bool is_intact(const lmdb::TreeCursor& cursor, size_t tree, std::string_view raw) {
  std::string buffer;
  std::string_view stored = decompress_record(raw, cursor.original_size(), buffer);
  return lmdb::verify_record(tree, cursor.key(), stored);
}

// A flipped bit may make a record point to the pages of another large value. That looks like a corrupt value, but LMDB
// would free those pages, and later use them twice. The record's own value is then found nearby.
absl::Status check_pages_are_own(const lmdb::TreeCursor& cursor, size_t tree, std::string_view key) {
  const auto is_sound = [&](std::string_view raw) { return is_intact(cursor, tree, raw); };
  if (!cursor.has_own_pages() || cursor.key() != key || is_sound(cursor.value_in_map()) ||
      std::ranges::none_of(cursor.values_at_similar_pages(), is_sound))
    return absl::OkStatus();
  return lmdb::corrupt_page(cursor.page(), "points to the pages of another value");
}

// No checksum covers a large value's count of pages, and LMDB would free that many. A count is legitimately too high if
// one transaction has replaced a value by a shorter one, and the tree's total then shows that. Revisions are written
// once.
absl::Status check_count_of_pages(const lmdb::TreeCursor& cursor, const lmdb::FileState& state, size_t tree,
                                  std::string_view key) {
  if (!cursor.has_spare_pages() || cursor.key() != key) return absl::OkStatus();
  // If the value is corrupt, it is its size that is wrong, and not the count.
  if (!is_intact(cursor, tree, cursor.value_in_map())) return absl::OkStatus();
  uint64_t pages = 0;
  lmdb::TreeCursor all(state.pages, state.trees[tree]);
  all.on_pages = [&](uint64_t, uint64_t count) { pages += count; };
  while (tree != lmdb::kKeyTree && all.next().value_or(false)) RETURN_IF_ERROR(all.value().status());
  if (pages == state.trees[tree].pages) return absl::OkStatus();
  return lmdb::corrupt_page(cursor.page(), "has a value that counts too many pages");
}

}  // namespace

LmdbWriter::OpenTree* LmdbWriter::open(size_t tree) {
  std::optional<OpenTree>& slot = trees_[tree];
  if (!failed() && !slot) {
    OpenTree& opened = slot.emplace(OpenTree{.committed = {env_.state().pages, env_.state().trees[tree]}});
    opened.committed.free_pages = &env_.free_pages();
    const absl::StatusOr<bool> has_last = opened.committed.previous();
    corruption_ = has_last.status();
    if (has_last.value_or(false)) opened.last_key = opened.committed.key();
    error_ = mdb_cursor_open(txn_, env_.dbi(tree), &opened.cursor);
  }
  return failed() || !slot ? nullptr : &*slot;
}

// Moves the tree's cursor to `key`, and returns what is stored there.
std::optional<std::string_view> LmdbWriter::find(size_t tree, std::string_view key) {
  OpenTree* const opened = open(tree);
  if (opened == nullptr) return std::nullopt;
  if (!mutant("backend.writer_trusts_its_pages")) corruption_ = opened->committed.check_for_write(key);
  if (!failed()) corruption_ = check_pages_are_own(opened->committed, tree, key);
  if (!failed()) corruption_ = check_count_of_pages(opened->committed, env_.state(), tree, key);
  if (failed()) return std::nullopt;
  MDB_val at = to_val(key), stored;
  const int rc = mdb_cursor_get(opened->cursor, &at, &stored, MDB_SET_KEY);
  if (std::string_view found = to_view(at); rc == 0)
    return decompress_record(to_view(stored), tree == lmdb::kKeyTree ? take_original_size(found) : 0, decompressed_);
  if (rc != MDB_NOTFOUND) error_ = rc;
  return std::nullopt;
}

void LmdbWriter::count(size_t tree, std::string_view key, const lmdb::Digest& change) {
  digests_[tree] += change;
  if (on_change_) on_change_(tree, key, change);
}

void LmdbWriter::put_in_tree(size_t tree, std::string_view key, std::string_view value,
                             std::optional<uint32_t> checksum, std::string_view compressed) {
  OpenTree* const opened = open(tree);
  if (opened == nullptr) return;
  const bool appends = key > opened->last_key;
  lmdb::Digest change;
  // Only the first append touches pages that this transaction hasn't written.
  if (!appends || !opened->has_appended) {
    if (appends) opened->has_appended = true;
    const std::optional<std::string_view> old = find(tree, key);
    if (old) change -= lmdb::Digest::of(tree, key, *old);
    if (old && tree == lmdb::kKeyTree) error_ = mdb_cursor_del(opened->cursor, 0);  // a put would keep the stored key
    if (failed()) return;
  }
  const uint32_t sum = checksum ? *checksum : lmdb::record_checksum(tree, key, value);
  const unsigned flags = appends ? MDB_APPEND : 0;
  if (env_.state().trees[tree].has_compression &&
      (!compressed.empty() || compress_record(key, value, sum, compressed_))) {
    const std::string stored_key = with_original_size(key, value.size() + lmdb::kChecksumBytes);
    MDB_val at = to_val(stored_key), stored = to_val(compressed.empty() ? compressed_ : compressed);
    error_ = mdb_cursor_put(opened->cursor, &at, &stored, flags);
  } else {
    MDB_val at = to_val(key), space{value.size() + lmdb::kChecksumBytes, nullptr};
    error_ = mdb_cursor_put(opened->cursor, &at, &space, MDB_RESERVE | flags);
    if (error_ == 0) std::memcpy(std::ranges::copy(value, static_cast<char*>(space.mv_data)).out, &sum, sizeof sum);
  }
  if (error_ != 0) return;
  if (appends) opened->last_key.assign(key);
  count(tree, key, change += lmdb::Digest::of(tree, key, value.size() + lmdb::kChecksumBytes, sum));
}

void LmdbWriter::erase_in_tree(size_t tree, std::string_view key) {
  const std::optional<std::string_view> old = find(tree, key);
  if (!old) return;
  lmdb::Digest change;
  count(tree, key, change -= lmdb::Digest::of(tree, key, *old));
  error_ = mdb_cursor_del(open(tree)->cursor, 0);
}

std::optional<std::string> LmdbWriter::find_long(const std::string& place) {
  std::optional<std::string_view> entry = find(lmdb::kLongKeysTree, place);
  if (!entry) return std::nullopt;
  std::string_view key, value;
  if (lmdb::verify_record(lmdb::kLongKeysTree, place, *entry) && lmdb::split_long_entry(*entry, key, value))
    return std::string(*entry);
  corruption_ = lmdb::corrupt_record(lmdb::kLongKeysTree, place, open(lmdb::kLongKeysTree)->committed.page());
  return std::nullopt;
}

// Returns the number under which `key` is stored, or else the first free one.
uint32_t LmdbWriter::place_of_long(Bucket bucket, std::string_view key, bool& found) {
  for (uint32_t number = 0;; ++number) {
    const std::optional<std::string> entry = find_long(long_place(bucket, key, number));
    std::string_view stored_key, value;
    found = entry && lmdb::split_long_entry(*entry, stored_key, value) && stored_key == key;
    if (found || !entry) return number;
  }
}

void LmdbWriter::put(Bucket bucket, std::string_view key, std::string_view value) {
  if (key.size() <= lmdb::kKeyBytesMax) return put_in_tree(static_cast<size_t>(bucket), key, value);
  const auto length = static_cast<uint32_t>(key.size());
  std::string entry(reinterpret_cast<const char*>(&length), sizeof length);
  bool found = false;
  put_in_tree(lmdb::kLongKeysTree, long_place(bucket, key, place_of_long(bucket, key, found)),
              entry.append(key).append(value));
}

void LmdbWriter::erase(Bucket bucket, std::string_view key) {
  if (key.size() <= lmdb::kKeyBytesMax) return erase_in_tree(static_cast<size_t>(bucket), key);
  bool found = false;
  uint32_t number = place_of_long(bucket, key, found);
  if (!found) return;
  // Later entries with the same hash move up, because a search ends at the first gap.
  for (; const auto next = find_long(long_place(bucket, key, number + 1)); ++number)
    put_in_tree(lmdb::kLongKeysTree, long_place(bucket, key, number), *next);
  erase_in_tree(lmdb::kLongKeysTree, long_place(bucket, key, number));
}

void LmdbWriter::repair(Bucket bucket, std::string_view key, std::string_view value) {
  const auto tree = static_cast<size_t>(bucket);
  std::optional<std::string_view> stored = find(tree, key);
  if (!stored || lmdb::verify_record(tree, key, *stored)) return;
  if (stored->size() != value.size()) {  // the digest would then be wrong forever
    corruption_ = lmdb::corrupt_page(open(tree)->committed.page(), "has a record with a wrong size");
    return;
  }
  coverage_probe<"backend.record_repaired">();
  put_in_tree(tree, key, value);
}

}  // namespace holdfast::backend
