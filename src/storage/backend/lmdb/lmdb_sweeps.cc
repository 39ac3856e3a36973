#include "backend/lmdb/lmdb_sweeps.h"

#include <algorithm>

#include "backend/lmdb/lmdb_writer.h"
#include "base/coverage_probe.h"
#include "base/errors.h"
#include "base/mutant.h"
#include "fmt/format.h"

namespace holdfast::backend {

absl::StatusOr<bool> SweepPosition::advance(
    const lmdb::FileState& state, size_t& bytes,
    absl::FunctionRef<absl::Status(lmdb::TreeCursor&, std::string_view stored)> visit) {
  lmdb::TreeCursor cursor(state.pages, state.trees[tree]);
  absl::StatusOr<bool> more = cursor.seek(key + '\0');
  for (; more.value_or(false); more = cursor.next()) {
    if (bytes == 0) return false;
    const absl::StatusOr<std::string_view> stored = cursor.value();
    if (!stored.ok()) return stored.status();
    RETURN_IF_ERROR(visit(cursor, *stored));
    pass(cursor.key(), stored->size(), bytes);
  }
  if (!more.ok()) return more;
  return true;
}

void SweepPosition::pass(std::string_view visited, size_t value_bytes, size_t& bytes) {
  constexpr size_t kRecordBytes = 16;  // so that tiny records count
  key.assign(visited);
  bytes -= std::min(bytes, kRecordBytes + key.size() + value_bytes);
}

std::string Scrub::position() const {
  return position_.tree == 0 && position_.key.empty() ? "" : static_cast<char>(position_.tree) + position_.key;
}

void Scrub::resume(std::string_view position) {
  *this = {};
  if (position.empty() || static_cast<uint8_t>(position.front()) >= lmdb::kTreeCount) return;
  position_ = {static_cast<uint8_t>(position.front()), std::string(position.substr(1))};
  is_resumed_ = !position_.key.empty();
}

void Scrub::on_change(size_t tree, std::string_view key, const lmdb::Digest& change) {
  if (tree == position_.tree && position_.has_passed(tree, key)) pending_ += change;
}

void Scrub::end_transaction(bool committed) {
  if (committed) found_ += pending_;
  pending_ = {};
}

absl::StatusOr<bool> Scrub::step(const lmdb::FileState& state, size_t bytes, Findings& findings) {
  absl::StatusOr<bool> done = check(state, bytes, findings);
  if (done.value_or(true)) *this = {};
  return done;
}

absl::StatusOr<bool> Scrub::check(const lmdb::FileState& state, size_t bytes, Findings& findings) {
  for (; position_.tree < lmdb::kTreeCount; position_ = {position_.tree + 1}) {
    const size_t tree = position_.tree;
    absl::StatusOr<bool> done = position_.advance(state, bytes, [&](auto& cursor, std::string_view stored) {
      found_ += lmdb::Digest::of(tree, cursor.key(), stored);
      if (lmdb::verify_record(tree, cursor.key(), stored)) return absl::OkStatus();
      if (RevisionKey id; !lmdb::has_repairable_values(tree) || !parse_revision_key(cursor.key(), id))
        return lmdb::corrupt_record(tree, cursor.key(), cursor.page());
      (tree == lmdb::kKeyTree ? findings.records : findings.chunks).emplace_back(cursor.key());
      return absl::OkStatus();
    });
    if (!done.value_or(false)) return done;
    if (!is_resumed_) RETURN_IF_ERROR(lmdb::compare_digests(tree, found_, state.digests[tree]));
    is_resumed_ = false;
    found_ = {};
  }
  RETURN_IF_ERROR(lmdb::check_page_count(state));
  return true;
}

void PackedCopy::on_change(size_t tree, std::string_view key, const lmdb::Digest& change) {
  if (change.records == 1) added_bytes_ += change.bytes;
  if (position_.has_passed(tree, key) && !mutant("backend.copy_misses_changes")) changed_.emplace(tree, key);
}

absl::Status PackedCopy::put(size_t tree, lmdb::TreeCursor& cursor, std::string_view stored, LmdbWriter& writer) {
  std::string_view value = stored;
  if (!lmdb::verify_record(tree, cursor.key(), value)) {
    if (stored.size() < lmdb::kChecksumBytes || !lmdb::has_repairable_values(tree))
      return lmdb::corrupt_record(tree, cursor.key(), cursor.page());
    if (tree == lmdb::kKeyTree) corrupt_values_.emplace(cursor.key(), value.size());
  }
  // A block is copied as it is. If it is corrupt, CorruptValue::is_original() needs its intact bytes.
  const absl::StatusOr<std::string_view> block = cursor.original_size() != 0 ? cursor.raw_value() : std::string_view();
  RETURN_IF_ERROR(block.status());
  writer.put_in_tree(tree, cursor.key(), value, lmdb::load<uint32_t>(stored.data() + value.size()), *block);
  return absl::OkStatus();
}

absl::Status PackedCopy::copy_changed(size_t tree, const std::string& key, lmdb::TreeCursor& cursor,
                                      LmdbWriter& writer) {
  coverage_probe<"backend.change_during_defragmentation">();
  if (tree == lmdb::kKeyTree) corrupt_values_.erase(key);
  const absl::StatusOr<bool> found = cursor.seek(key);
  RETURN_IF_ERROR(found.status());
  if (!*found || cursor.key() != key) {
    writer.erase_in_tree(tree, key);
    return absl::OkStatus();
  }
  const absl::StatusOr<std::string_view> stored = cursor.value();
  return stored.ok() ? put(tree, cursor, *stored, writer) : stored.status();
}

absl::StatusOr<bool> PackedCopy::copy_tree(const lmdb::FileState& state, size_t& bytes, LmdbWriter& writer) {
  return position_.advance(
      state, bytes, [&](auto& cursor, std::string_view stored) { return put(position_.tree, cursor, stored, writer); });
}

absl::Status PackedCopy::copy(const lmdb::FileState& state, size_t bytes, LmdbWriter& writer) {
  std::array<std::optional<lmdb::TreeCursor>, lmdb::kTreeCount> cursors;
  for (const auto& [tree, key] : std::exchange(changed_, {})) {
    std::optional<lmdb::TreeCursor>& kept = cursors[tree];
    RETURN_IF_ERROR(copy_changed(tree, key, kept ? *kept : kept.emplace(state.pages, state.trees[tree]), writer));
  }
  for (; position_.tree < lmdb::kTreeCount; position_ = {position_.tree + 1})
    if (const absl::StatusOr<bool> done = copy_tree(state, bytes, writer); !done.value_or(false)) return done.status();
  return absl::OkStatus();
}

absl::StatusOr<bool> PackedCopy::complete(const lmdb::FileState& state, size_t) {
  for (size_t tree = 0; tree < lmdb::kTreeCount && !mutant("backend.copy_misses_changes"); ++tree)
    RETURN_IF_ERROR(lmdb::compare_digests(tree, target_->state().digests[tree], state.digests[tree]));
  return true;
}

namespace {
// Corruption of the copy must not be taken for corruption of the original.
absl::Status in_copy(const absl::Status& status) {
  return is_corruption(status) ? absl::DataLossError(fmt::format(
                                     "backend: the disk has corrupted a copy of the database: {}", message(status)))
                               : status;
}
}  // namespace

absl::Status PackedCopy::write(absl::FunctionRef<void(LmdbWriter&)> fill) {
  const absl::Status status =
      target_->commit(fill, [this](size_t tree, std::string_view key, const lmdb::Digest& change) {
        is_dirty_ = true;
        if (read_back_) read_back_->on_change(tree, key, change);
      });
  if (read_back_) read_back_->end_transaction(status.ok());
  return in_copy(status);
}

absl::StatusOr<bool> PackedCopy::read_back(size_t bytes, Sync sync) {
  if (!read_back_ && sync == Sync::yes) RETURN_IF_ERROR(target_->evict_from_cache());
  Scrub& scrub = read_back_ ? *read_back_ : read_back_.emplace();
  Scrub::Findings findings;
  absl::StatusOr<bool> done = scrub.step(target_->state_in_file(), bytes, findings);
  if (!std::ranges::all_of(findings.records, [this](const std::string& key) { return corrupt_values_.contains(key); }))
    done = corruption_error("a record fails its checksum");
  return done.ok() ? done : in_copy(done.status());
}

absl::StatusOr<bool> PackedCopy::step(const lmdb::FileState& state, size_t bytes, Sync sync) {
  bytes += 2 * std::exchange(added_bytes_, 0);  // so that it overtakes the writes
  absl::Status read;
  if (!changed_.empty() || position_.tree < lmdb::kTreeCount)
    RETURN_IF_ERROR(write([&](LmdbWriter& writer) { read = copy(state, bytes, writer); }));
  RETURN_IF_ERROR(read);
  absl::StatusOr<bool> done = position_.tree < lmdb::kTreeCount ? false : complete(state, bytes);
  if (done.value_or(false)) done = read_back(bytes, sync);
  // A single fsync at the end would occupy the disk for seconds, and delay WAL fsyncs.
  if (!done.value_or(true) && is_dirty_ && sync == Sync::yes) RETURN_IF_ERROR(target_->sync());
  is_dirty_ = false;
  return done;
}

}  // namespace holdfast::backend
