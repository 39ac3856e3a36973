#include "mvcc/key_index.h"

#include "base/check.h"
#include "base/mark.h"

namespace holdfast::mvcc {

bool KeyIndex::get(std::string_view key, int64_t at, KeyVersions::State& state) const {
  ReadLock lock(mutex_);
  return find(key, at, state);
}

bool KeyIndex::find(std::string_view key, int64_t at, KeyVersions::State& state) const {
  const auto deferred = deferred_.empty() ? deferred_.end() : deferred_.find(absl::string_view(key.data(), key.size()));
  if (deferred != deferred_.end())
    for (auto change = deferred->second.rbegin(); change != deferred->second.rend(); ++change)
      if (change->modified.main <= at) {
        state = *change;
        return state.version != 0;
      }
  const KeyVersions* entry = tree_.find(key);
  return entry != nullptr && entry->get(at, state);
}

void KeyIndex::prefetch(const std::string_view* keys, size_t count) const {
  ReadLock lock(mutex_);
  if (tree_.size() >= prefetch_keys_) tree_.prefetch(keys, count);
}

KeyIndex::Before KeyIndex::put(std::string_view key, RevisionPair revision) {
  WriteLock lock(mutex_);
  Before before;
  KeyVersions::State state;  // the newest one, which may be from the same transaction
  if (const TryWriteLock no_scan(scan_mutex_); no_scan) {
    merge_deferred();
    KeyVersions& entry = *tree_.find_or_insert(key);
    if (entry.newest().main != 0 && entry.get(INT64_MAX, state)) before = {true, state.created, state.version};
    entry.put(revision);
  } else {
    if (find(key, INT64_MAX, state)) before = {true, state.created, state.version};
    defer(key, {revision, before.existed ? before.created : revision.main, before.version + 1});
  }
  if (!before.existed) alive_.fetch_add(1, std::memory_order_relaxed);
  return before;
}

bool KeyIndex::tombstone(std::string_view key, RevisionPair revision) {
  WriteLock lock(mutex_);
  if (const TryWriteLock no_scan(scan_mutex_); no_scan) {
    merge_deferred();
    KeyVersions* entry = tree_.find(key);
    if (entry == nullptr || !entry->tombstone(revision)) return false;
  } else {
    if (KeyVersions::State state; !find(key, INT64_MAX, state)) return false;
    defer(key, {revision});
  }
  alive_.fetch_sub(1, std::memory_order_relaxed);
  return true;
}

void KeyIndex::defer(std::string_view key, const KeyVersions::State& state) {
  if (deferred_.empty()) complete_to_ = state.modified.main - 1;
  deferred_[std::string(key)].push_back(state);
  // Overlapping scans of old revisions could keep the tree for ever.
  if (++deferred_changes_ >= step_keys_) complete_to_ = INT64_MIN;
}

void KeyIndex::merge_deferred() const {
  if (deferred_.empty()) return;
  for (const auto& [key, changes] : deferred_) {
    KeyVersions& entry = *tree_.find_or_insert(key);
    for (const KeyVersions::State& change : changes)
      change.version == 0 ? void(entry.tombstone(change.modified)) : entry.put(change.modified);
  }
  deferred_.clear();
  deferred_changes_ = 0;
  complete_to_ = INT64_MAX;
}

void KeyIndex::prepare_scan(int64_t at) const {
  if (at <= complete_to_) return;
  WriteLock no_scan(scan_mutex_);
  WriteLock lock(mutex_);
  merge_deferred();
}

namespace {

// Sets `from` to the smallest string above `key`, so that the next step starts after it.
void continue_behind(std::string& from, std::string_view key) {
  from.assign(key);
  from.push_back('\0');
}

}  // namespace

KeyIndex::Step KeyIndex::visit(std::string& from, std::string_view end, int64_t at, Found found) const {
  Step step = Step::end;
  size_t visited = 0;
  prepare_scan(at);
  ReadLock lock(scan_mutex_);
  tree_.visit(from, [&](KeyVersions& entry) {
    if (!before_end(entry.key(), end)) return false;
    KeyVersions::State state;
    if (entry.get(at, state) && !found(entry, state)) return false;
    if (++visited < step_keys_) return true;
    continue_behind(from, entry.key());
    step = Step::more;
    return false;
  });
  return step;
}

KeyIndex::Step KeyIndex::count(std::string& from, std::string_view end, uint64_t& count) const {
  const uint64_t last = count + step_keys_;
  prepare_scan(INT64_MAX);
  ReadLock lock(scan_mutex_);
  tree_.visit(from, [&](KeyVersions& entry) {
    if (!before_end(entry.key(), end)) return false;
    if (++count < last) return true;
    continue_behind(from, entry.key());
    return false;
  });
  return count == last ? Step::more : Step::end;
}

KeyIndex::Step KeyIndex::compact(std::string& from, int64_t at, std::vector<RevisionPair>& kept) {
  Step step = Step::end;
  size_t visited = 0;
  std::vector<std::string> dead;
  WriteLock no_scan(scan_mutex_);
  WriteLock lock(mutex_);
  merge_deferred();
  tree_.visit(from, [&](KeyVersions& entry) {
    std::optional<RevisionPair> stays;
    if (entry.compact(at, stays) == KeyVersions::Left::nothing) dead.emplace_back(entry.key());
    if (stays) kept.push_back(*stays);
    if (++visited < step_keys_) return true;
    continue_behind(from, entry.key());
    step = Step::more;
    return false;
  });
  for (const std::string& key : dead) tree_.erase(key);
  return step;
}

KeyIndex::Step KeyIndex::keep(std::string& from, int64_t at, std::vector<RevisionPair>& kept) const {
  Step step = Step::end;
  size_t visited = 0;
  prepare_scan(at);
  ReadLock lock(scan_mutex_);
  tree_.visit(from, [&](KeyVersions& entry) {
    if (auto stays = entry.keep(at)) kept.push_back(*stays);
    if (++visited < step_keys_) return true;
    continue_behind(from, entry.key());
    step = Step::more;
    return false;
  });
  return step;
}

void KeyIndex::restore(const std::string_view* keys, const Record* records, size_t count,
                       absl::FunctionRef<void(const Record&)> ignored) {
  WriteLock no_scan(scan_mutex_);
  WriteLock lock(mutex_);
  tree_.prefetch(keys, count);
  for (size_t i = 0; i < count; ++i)
    if (!restore_one(keys[i], records[i])) ignored(records[i]);
}

bool KeyIndex::restore_one(std::string_view key, const Record& record) {
  KeyVersions& entry = *tree_.find_or_insert(key, KeyTree::Expected::absent);
  const bool first = entry.newest().main == 0;
  if (record.tombstone) {
    if (first) {
      mark<"mvcc.key_restored_from_tombstone">();
      entry.restore_tombstone(record.revision);
      return true;
    }
    if (!entry.tombstone(record.revision)) return false;
    alive_.fetch_sub(1, std::memory_order_relaxed);
    return true;
  }
  if (first || !entry.alive()) alive_.fetch_add(1, std::memory_order_relaxed);
  if (first) {
    entry.restore(record.revision, record.created, record.version);
  } else {
    entry.put(record.revision);
  }
  return true;
}

size_t KeyIndex::size() const {
  prepare_scan(INT64_MAX);
  ReadLock lock(mutex_);
  return tree_.size();
}

void KeyIndex::check() const {
  ReadLock lock(mutex_);
  tree_.check();
}

void KeyIndex::visit_entries(absl::FunctionRef<bool(KeyVersions&)> visit) const {
  prepare_scan(INT64_MAX);
  ReadLock lock(mutex_);
  tree_.visit({}, visit);
}

}  // namespace holdfast::mvcc
