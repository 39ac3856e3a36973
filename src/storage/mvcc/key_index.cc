#include "mvcc/key_index.h"

#include <algorithm>
#include <utility>

#include "base/check.h"
#include "base/coverage_probe.h"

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
        state = static_cast<const KeyVersions::State&>(*change);
        return state.version != 0;
      }
  const KeyVersions* entry = tree_.find(key);
  return entry != nullptr && entry->get(at, state);
}

void KeyIndex::prefetch(const std::string_view* keys, size_t count) const {
  ReadLock lock(mutex_);
  if (tree_.size() >= prefetch_keys_) tree_.prefetch(keys, count);
}

KeyIndex::Before KeyIndex::put(std::string_view key, RevisionPair revision, size_t value_bytes, bool has_lease) {
  WriteLock lock(mutex_);
  Before before;
  KeyVersions::State state;  // the newest one, which may be from the same transaction
  if (const TryWriteLock no_scan(scan_mutex_); no_scan) {
    merge_deferred();
    tree_.update(key, [&](KeyVersions& entry) {
      if (entry.newest().main != 0 && entry.get(INT64_MAX, state)) before = {true, state.created, state.version};
      entry.put(revision, value_bytes, has_lease);
    });
  } else {
    if (find(key, INT64_MAX, state)) before = {true, state.created, state.version};
    defer(key,
          {{revision, before.existed ? before.created : revision.main, before.version + 1, has_lease}, value_bytes});
  }
  if (!before.existed) alive_.fetch_add(1, std::memory_order_relaxed);
  written_bytes_.store(written_bytes() + revision_bytes(key.size(), value_bytes), std::memory_order_release);
  return before;
}

bool KeyIndex::tombstone(std::string_view key, RevisionPair revision) {
  WriteLock lock(mutex_);
  if (KeyVersions::State state; !find(key, INT64_MAX, state)) return false;
  if (const TryWriteLock no_scan(scan_mutex_); no_scan) {
    merge_deferred();
    tree_.update(key, [&](KeyVersions& entry) { entry.tombstone(revision); });
  } else {
    defer(key, {{revision}});
  }
  written_bytes_.store(written_bytes() + revision_bytes(key.size(), 0), std::memory_order_release);
  alive_.fetch_sub(1, std::memory_order_relaxed);
  return true;
}

void KeyIndex::defer(std::string_view key, const DeferredChange& change) {
  if (deferred_.empty()) complete_to_ = change.modified.main - 1;
  deferred_[std::string(key)].push_back(change);
  // Overlapping scans of old revisions could keep the tree forever.
  if (++deferred_changes_ >= step_keys_) complete_to_ = INT64_MIN;
}

void KeyIndex::merge_deferred() const {
  if (deferred_.empty()) return;
  for (const auto& [key, changes] : deferred_) {
    for (const DeferredChange& change : changes)
      tree_.update(key, [&](KeyVersions& entry) {
        change.version == 0 ? void(entry.tombstone(change.modified))
                            : entry.put(change.modified, change.value_bytes, change.has_lease);
      });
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

// Returns an empty string if the key is in no sub-prefix.
std::string_view key_prefix_of(std::string_view key, size_t prefix_bytes, size_t depth) {
  size_t end = std::max<size_t>(prefix_bytes, 1);
  for (; depth > 0 && end != 0; --depth) end = key.find('/', end) + 1;
  return key.substr(0, end);
}

std::string_view tree_end(std::string_view end) { return end == kNoEnd ? "" : end; }

bool may_have_keys_at(const KeyTree::Summary& subtree, int64_t at) {
  return subtree.usage.keys > 0 || subtree.newest > at;
}

}  // namespace

KeyIndex::Step KeyIndex::scan(std::string& from, std::string_view end, int64_t at, KeyTree::Filter enters,
                              KeyTree::Visitor visit) const {
  const KeyVersions* last = nullptr;
  size_t visited = 0;
  prepare_scan(at);
  ReadLock lock(scan_mutex_);
  tree_.visit(from, tree_end(end), enters, [&](const KeyVersions& entry) {
    last = &entry;
    return visit(entry) && ++visited < step_keys_;
  });
  if (last == nullptr || visited < step_keys_) return Step::end;
  continue_behind(from, last->key());
  return Step::more;
}

KeyIndex::Step KeyIndex::visit(std::string& from, std::string_view end, int64_t at, Found found,
                               int64_t modified_from) const {
  const auto enters = [&](const KeyTree::Summary& subtree, bool) {
    return may_have_keys_at(subtree, at) && subtree.newest >= modified_from;
  };
  return scan(from, end, at, enters, [&](const KeyVersions& entry) {
    KeyVersions::State state;
    return !entry.get(at, state) || found(entry, state);
  });
}

KeyIndex::Step KeyIndex::visit_back(std::string_view from, std::string& end, int64_t at, Found found) const {
  std::string_view last;
  size_t visited = 0;
  const auto enters = [&](const KeyTree::Summary& subtree, bool) { return may_have_keys_at(subtree, at); };
  const auto visit = [&](const KeyVersions& entry) {
    last = entry.key();
    KeyVersions::State state;
    return (!entry.get(at, state) || found(entry, state)) && ++visited < step_keys_;
  };
  prepare_scan(at);
  ReadLock lock(scan_mutex_);
  tree_.visit(from, tree_end(end), enters, visit, KeyTree::Order::descending);
  if (visited < step_keys_ || last <= kNoEnd) return Step::end;  // clients can't name a smaller key
  end.assign(last);
  return Step::more;
}

KeyIndex::Step KeyIndex::count_alive(std::string& from, std::string_view end, int64_t at, int64_t& count) const {
  const auto enters = [&](const KeyTree::Summary& subtree, bool is_inside) {
    if (!is_inside || subtree.newest > at) return true;
    count += subtree.usage.keys;
    return false;
  };
  return scan(from, end, at, enters, [&](const KeyVersions& entry) {
    if (KeyVersions::State state; entry.get(at, state)) ++count;
    return true;
  });
}

KeyIndex::Step KeyIndex::count(std::string& from, std::string_view end, uint64_t& count) const {
  return scan(from, end, INT64_MAX, KeyTree::everything, [&](const KeyVersions&) { return ++count != 0; });
}

KeyIndex::Step KeyIndex::visit_changed(std::string& from, std::string_view end, int64_t first, int64_t last,
                                       KeyTree::Visitor found) const {
  const auto enters = [&](const KeyTree::Summary& subtree, bool) { return subtree.newest >= first; };
  return scan(from, end.empty() ? from + '\0' : end, last, enters,
              [&](const KeyVersions& entry) { return (entry.newest().main < first || found(entry)) && !end.empty(); });
}

Usage KeyIndex::usage(std::string_view from, std::string_view end) const {
  ReadLock lock(mutex_);
  Usage sum = tree_.usage(from, tree_end(end));
  for (const auto& [key, changes] : deferred_) {
    if (key < from || !before_end(key, end)) continue;
    if (const KeyVersions* entry = tree_.find(key))
      sum += {.keys = -entry->usage().keys, .live_bytes = -entry->usage().live_bytes};
    for (const DeferredChange& change : changes)
      sum += {.revisions = 1, .bytes = revision_bytes(key.size(), change.value_bytes)};
    if (changes.back().version != 0)
      sum += {.keys = 1, .live_bytes = revision_bytes(key.size(), changes.back().value_bytes)};
  }
  return sum;
}

KeyIndex::Step KeyIndex::visit_prefixes(std::string& from, std::string_view prefix, size_t depth,
                                        FoundUsage found) const {
  // From this size on, using the tree's sums is faster than visiting a sub-prefix's keys.
  constexpr size_t kLargePrefixKeys = 200;
  Step step = Step::end;
  size_t visited = 0, in_prefix = 0;
  std::string_view key_prefix;
  Usage sum;
  prepare_scan(INT64_MAX);
  ReadLock lock(scan_mutex_);
  tree_.visit(from, {}, KeyTree::everything, [&](const KeyVersions& entry) {
    const std::string_view key = entry.key();
    if (key_prefix.empty() || !key.starts_with(key_prefix)) {
      if (!key.starts_with(prefix)) return false;
      if (!key_prefix.empty()) found(key_prefix, std::exchange(sum, {}));
      key_prefix = key_prefix_of(key, prefix.size(), depth);
      in_prefix = 0;
    }
    key_prefix.empty() ? found(key, entry.usage()) : void(sum += entry.usage());
    ++visited;
    if (visited < step_keys_) {
      ++in_prefix;
      if (in_prefix < kLargePrefixKeys) return true;
    }
    if (key_prefix.empty()) {
      continue_behind(from, key);
    } else {
      from = prefix_end(key_prefix);
      sum = tree_.usage(key_prefix, from);
    }
    step = Step::more;
    return false;
  });
  if (!key_prefix.empty()) found(key_prefix, sum);
  return step;
}

KeyIndex::Step KeyIndex::visit_revised(std::string& from, std::string_view end, int64_t revisions,
                                       FoundUsage found) const {
  const auto enters = [&](const KeyTree::Summary& subtree, bool) { return subtree.revisions_max > revisions; };
  return scan(from, end, INT64_MAX, enters, [&](const KeyVersions& entry) {
    if (const Usage usage = entry.usage(); usage.revisions > revisions) found(entry.key(), usage);
    return true;
  });
}

KeyIndex::Step KeyIndex::compact(std::string& from, int64_t at, std::vector<RevisionPair>& removed) {
  Step step = Step::end;
  size_t visited = 0;
  std::vector<std::string> dead;
  WriteLock no_scan(scan_mutex_);
  WriteLock lock(mutex_);
  merge_deferred();
  const auto has_history = [](const KeyTree::Summary& subtree, bool) {
    return subtree.usage.revisions > subtree.usage.keys;
  };
  tree_.update_from(from, has_history, [&](KeyVersions& entry) {
    if (entry.compact(at, removed) == KeyVersions::Left::nothing) dead.emplace_back(entry.key());
    if (++visited < step_keys_) return true;
    continue_behind(from, entry.key());
    step = Step::more;
    return false;
  });
  for (const std::string& key : dead) tree_.erase(key);
  return step;
}

KeyIndex::Step KeyIndex::keep(std::string& from, int64_t at, std::vector<RevisionPair>& kept) const {
  return scan(from, kNoEnd, at, KeyTree::everything, [&](const KeyVersions& entry) {
    if (const auto stays = entry.keep(at)) kept.push_back(*stays);
    return true;
  });
}

void KeyIndex::restore(const std::string_view* keys, const Record* records, size_t count,
                       absl::FunctionRef<void(const Record&)> ignored) {
  WriteLock no_scan(scan_mutex_);
  WriteLock lock(mutex_);
  tree_.prefetch(keys, count);
  for (size_t i = 0; i < count; ++i)
    tree_.update(
        keys[i],
        [&](KeyVersions& entry) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) {
          if (!restore_one(entry, records[i])) ignored(records[i]);
        },
        KeyTree::Expected::absent);
}

bool KeyIndex::restore_one(KeyVersions& entry, const Record& record) {
  const bool first = entry.newest().main == 0;
  if (record.tombstone) {
    if (first) {
      coverage_probe<"mvcc.key_restored_from_tombstone">();
      entry.restore_tombstone(record.revision);
      return true;
    }
    if (!entry.tombstone(record.revision)) return false;
    alive_.fetch_sub(1, std::memory_order_relaxed);
    return true;
  }
  if (first || !entry.alive()) alive_.fetch_add(1, std::memory_order_relaxed);
  if (first) {
    entry.restore(record.revision, record.created, record.version, record.value_bytes, record.has_lease);
  } else {
    entry.put(record.revision, record.value_bytes, record.has_lease);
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

void KeyIndex::visit_entries(KeyTree::Visitor visit) const {
  prepare_scan(INT64_MAX);
  ReadLock lock(mutex_);
  tree_.visit({}, {}, KeyTree::everything, visit);
}

}  // namespace holdfast::mvcc
