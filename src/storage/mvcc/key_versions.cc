#include "mvcc/key_versions.h"

#include <algorithm>
#include <cstddef>
#include <new>

#include "base/check.h"
#include "base/mutant.h"

namespace holdfast::mvcc {

KeyVersions::Pointer KeyVersions::create(std::string_view key) {
  CHECK(key.size() < (size_t{1} << 31));
  const size_t bytes = std::max(offsetof(KeyVersions, key_) + key.size(), sizeof(KeyVersions));
  auto* entry = new (::operator new(bytes)) KeyVersions(key.size());
  key.copy(entry->key_, key.size());  // data() of an empty key may be null
  return Pointer(entry);
}

void KeyVersions::destroy(KeyVersions* entry) {
  entry->~KeyVersions();
  ::operator delete(entry);
}

bool KeyVersions::get(int64_t at, State& state) const {
  if (at >= mod_main_) {
    if (ended_) return false;
    state = {{mod_main_, mod_sub_}, created_, version_, has_lease_ != 0};
    return true;
  }
  if (!older_) return false;
  const auto& revisions = older_->revisions;
  auto after = std::upper_bound(revisions.begin(), revisions.end(), at,
                                [](int64_t main, const Past& old) { return main < old.main; });
  if (after == revisions.begin()) return false;
  const Past& found = *(after - 1);
  if (found.tombstone) return false;
  const size_t position = static_cast<size_t>(after - 1 - revisions.begin());
  state.modified = {found.main, found.sub};
  state.has_lease = found.has_lease != 0;
  auto end = std::lower_bound(older_->ended.begin(), older_->ended.end(), position,
                              [](const Ended& e, size_t p) { return e.tombstone < p; });
  if (end != older_->ended.end()) {
    state.created = end->created;
    state.version = end->version - static_cast<int64_t>(end->tombstone - 1 - position);
  } else {
    // It belongs to the generation of the newest revision. The last put of that generation is the newest revision, or
    // the last old one if the newest is a tombstone.
    const size_t last_put = revisions.size() - (ended_ ? 1 : 0);
    state.created = created_;
    state.version = version_ - static_cast<int64_t>(last_put - position);
  }
  return true;
}

void KeyVersions::push_newest_to_older() {
  if (!older_) older_ = std::make_unique<Older>();
  if (ended_) older_->ended.push_back({older_->revisions.size(), created_, version_});
  older_->revisions.push_back({mod_main_, mod_sub_, has_lease_, ended_, value_bytes_});
  older_->bytes += revision_bytes(key_bytes_, value_bytes_);
}

void KeyVersions::put(RevisionPair revision, size_t value_bytes, bool has_lease) {
  CHECK(newest() < revision, "put at {}.{}, but the key already has {}.{}", revision.main, revision.sub, mod_main_,
        newest().sub);
  CHECK(revision.sub <= INT32_MAX);
  const bool begins = mod_main_ == 0 || ended_;
  if (mod_main_ != 0) push_newest_to_older();
  if (begins) {
    created_ = revision.main;
    version_ = 0;
    ended_ = 0;
  }
  ++version_;
  value_bytes_ = static_cast<uint32_t>(value_bytes);
  has_lease_ = has_lease;
  mod_main_ = revision.main;
  mod_sub_ = static_cast<uint32_t>(revision.sub);
}

bool KeyVersions::tombstone(RevisionPair revision) {
  if (ended_) return false;
  CHECK(newest() < revision && revision.sub <= INT32_MAX);
  push_newest_to_older();
  value_bytes_ = 0;
  ended_ = 1;
  mod_main_ = revision.main;
  mod_sub_ = static_cast<uint32_t>(revision.sub);
  return true;
}

void KeyVersions::restore(RevisionPair modified, int64_t created, int64_t version, size_t value_bytes, bool has_lease) {
  CHECK(mod_main_ == 0 && modified.sub <= INT32_MAX);
  mod_main_ = modified.main;
  mod_sub_ = static_cast<uint32_t>(modified.sub);
  created_ = created;
  version_ = version;
  value_bytes_ = static_cast<uint32_t>(value_bytes);
  has_lease_ = has_lease;
}

void KeyVersions::restore_tombstone(RevisionPair modified) {
  restore(modified, 0, 0);
  ended_ = 1;
}

// Returns the position of the newest revision <= `at`.
std::optional<size_t> KeyVersions::newest_at(int64_t at) const {
  if (mod_main_ <= at) return revision_count() - 1;
  if (!older_) return std::nullopt;
  const auto& revisions = older_->revisions;
  auto after = std::upper_bound(revisions.begin(), revisions.end(), at,
                                [](int64_t main, const Past& old) { return main < old.main; });
  if (after == revisions.begin()) return std::nullopt;
  return static_cast<size_t>(after - 1 - revisions.begin());
}

void KeyVersions::visit_changes(int64_t from, absl::FunctionRef<bool(const Change&)> visit) const {
  if (mod_main_ < from) return;
  const std::optional<size_t> before = newest_at(from - 1);
  Past last = before ? at_position(*before) : Past{.tombstone = 1};
  int64_t previous_bytes = 0;
  for (size_t i = before ? *before + 1 : 0; i < revision_count(); ++i) {
    const Past change = at_position(i);
    if (change.main != last.main) previous_bytes = last.tombstone ? 0 : revision_bytes(key_bytes_, last.value_bytes);
    if (!visit({{{change.main, change.sub}, change.tombstone != 0},
                revision_bytes(key_bytes_, change.value_bytes),
                previous_bytes}))
      return;
    last = change;
  }
}

KeyVersions::Left KeyVersions::compact(int64_t at, std::vector<RevisionPair>& removed) {
  const std::optional<size_t> newest = newest_at(at);
  if (!newest) return Left::something;
  const Past old = at_position(*newest);
  size_t first_kept = *newest + (old.tombstone ? 1 : 0);
  // Watchers may start at `at`, so even the changes stay that this revision has overwritten itself.
  while (first_kept > 0 && at_position(first_kept - 1).main == at &&
         (first_kept > *newest || !mutant("mvcc.compaction_drops_overwritten_change")))
    --first_kept;
  for (size_t i = 0; i < first_kept; ++i) removed.push_back({at_position(i).main, at_position(i).sub});
  const Left left = first_kept == revision_count() ? Left::nothing : Left::something;
  drop_before(first_kept);
  return left;
}

std::optional<RevisionPair> KeyVersions::keep(int64_t at) const {
  const std::optional<size_t> newest = newest_at(at);
  if (!newest) return std::nullopt;
  const Past old = at_position(*newest);
  if (old.tombstone) return std::nullopt;
  for (size_t i = *newest; i > 0 && at_position(i - 1).main == at; --i)
    if (at_position(i - 1).tombstone) return std::nullopt;
  return RevisionPair{old.main, old.sub};
}

void KeyVersions::drop_before(size_t position) {
  if (!older_ || position == 0) return;
  auto& revisions = older_->revisions;
  if (position >= revisions.size()) {
    older_.reset();
    return;
  }
  for (size_t i = 0; i < position; ++i) older_->bytes -= revision_bytes(key_bytes_, revisions[i].value_bytes);
  revisions.erase(revisions.begin(), revisions.begin() + static_cast<ptrdiff_t>(position));
  if (revisions.capacity() > 4 * revisions.size()) revisions.shrink_to_fit();
  std::erase_if(older_->ended, [&](const Ended& ended) { return ended.tombstone < position; });
  if (older_->ended.capacity() > 4 * older_->ended.size()) older_->ended.shrink_to_fit();
  for (Ended& ended : older_->ended) ended.tombstone -= position;
}

}  // namespace holdfast::mvcc
