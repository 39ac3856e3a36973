#include "backend/lmdb_sweeps.h"

#include <algorithm>

#include "backend/lmdb_writer.h"
#include "base/coverage_probe.h"
#include "base/errors.h"
#include "base/mutant.h"

namespace holdfast::backend {

absl::StatusOr<bool> SweepPosition::advance(
    const lmdb::FileState& state, size_t& bytes,
    absl::FunctionRef<absl::Status(lmdb::TreeCursor&, std::string_view stored)> visit) {
  constexpr size_t kRecordBytes = 16;  // so that tiny records count
  lmdb::TreeCursor cursor(state.pages, state.trees[tree]);
  absl::StatusOr<bool> more = cursor.seek(key + '\0');
  for (; more.value_or(false); more = cursor.next()) {
    if (bytes == 0) return false;
    const absl::StatusOr<std::string_view> stored = cursor.value();
    if (!stored.ok()) return stored.status();
    RETURN_IF_ERROR(visit(cursor, *stored));
    key.assign(cursor.key());
    bytes -= std::min(bytes, kRecordBytes + key.size() + stored->size());
  }
  if (!more.ok()) return more;
  return true;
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
    RETURN_IF_ERROR(lmdb::compare_digests(tree, found_, state.digests[tree]));
    found_ = {};
  }
  RETURN_IF_ERROR(lmdb::check_page_count(state));
  return true;
}

void PackedCopy::on_change(size_t tree, std::string_view key, const lmdb::Digest& change) {
  if (!position_.has_passed(tree, key)) {
    if (change.records == 1) added_bytes_ += change.bytes;
  } else if (!mutant("backend.copy_misses_changes")) {
    changed_.emplace(tree, key);
  }
}

absl::Status PackedCopy::copy(const lmdb::FileState& state, size_t bytes, LmdbWriter& writer) {
  const auto put = [&](size_t tree, const lmdb::TreeCursor& cursor, std::string_view stored) {
    if (stored.size() < lmdb::kChecksumBytes) return lmdb::corrupt_record(tree, cursor.key(), cursor.page());
    const size_t size = stored.size() - lmdb::kChecksumBytes;
    writer.put_in_tree(tree, cursor.key(), stored.substr(0, size), lmdb::load<uint32_t>(stored.data() + size));
    return absl::OkStatus();
  };
  std::array<std::optional<lmdb::TreeCursor>, lmdb::kTreeCount> cursors;
  for (const auto& [tree, key] : std::exchange(changed_, {})) {
    coverage_probe<"backend.change_during_defragmentation">();
    std::optional<lmdb::TreeCursor>& kept = cursors[tree];
    lmdb::TreeCursor& cursor = kept ? *kept : kept.emplace(state.pages, state.trees[tree]);
    const absl::StatusOr<bool> found = cursor.seek(key);
    if (!found.ok()) return found.status();
    if (!*found || cursor.key() != key) {
      writer.erase_in_tree(tree, key);
      continue;
    }
    const absl::StatusOr<std::string_view> stored = cursor.value();
    RETURN_IF_ERROR(stored.ok() ? put(tree, cursor, *stored) : stored.status());
  }
  for (; position_.tree < lmdb::kTreeCount; position_ = {position_.tree + 1}) {
    const absl::StatusOr<bool> done = position_.advance(
        state, bytes, [&](auto& cursor, std::string_view stored) { return put(position_.tree, cursor, stored); });
    if (!done.value_or(false)) return done.status();
  }
  return absl::OkStatus();
}

absl::StatusOr<bool> PackedCopy::step(const lmdb::FileState& state, size_t bytes) {
  bytes += 2 * std::exchange(added_bytes_, 0);  // so that it overtakes the writes
  absl::Status read;
  RETURN_IF_ERROR(target_->commit([&](LmdbWriter& writer) { read = copy(state, bytes, writer); }));
  RETURN_IF_ERROR(read);
  if (position_.tree < lmdb::kTreeCount) return false;
  const lmdb::FileState& copied = target_->state();
  for (size_t tree = 0; tree < lmdb::kTreeCount && !mutant("backend.copy_misses_changes"); ++tree)
    RETURN_IF_ERROR(lmdb::compare_digests(tree, copied.digests[tree], state.digests[tree]));
  return true;
}

}  // namespace holdfast::backend
