#include "mvcc/pin.h"

#include <algorithm>
#include <chrono>

#include "base/errors.h"
#include "base/mark.h"
#include "base/pieces.h"
#include "mvcc/store_core.h"

namespace holdfast::mvcc {

Pin::Pin(StoreCore& core, Revision revision)
    : revision_(revision), last_read_(core.environment.background.now()), core_(&core) {}

void Pin::revoke() {
  const MutexLock lock(mutex_);
  core_ = nullptr;
}

Pin::Reader::Reader(Pin& pin) : lock_(pin.mutex_), core_(pin.core_) {
  if (core_ != nullptr) pin.last_read_.store(core_->environment.background.now());
}

// Not `compacted`: the answer may be that of a write, which has been executed.
absl::Status Pin::Reader::status() const {
  if (core_ != nullptr) return missed_ ? answer_has_changed() : absl::OkStatus();
  mark<"mvcc.revoked_pin_read">();
  return make_status(absl::StatusCode::kUnavailable,
                     "the rest of the answer was compacted or replaced by a snapshot before the client read it");
}

const Thresholds& Pin::Reader::thresholds() const { return core_->options.thresholds; }

backend::ReadView& Pin::Reader::view() { return view_ ? *view_ : view_.emplace(core_->backend.view()); }

KeyValueView Pin::Reader::get(RevisionPair record) {
  KeyValueView found;
  const std::optional<std::string_view> bytes = view().get(record);
  if (bytes && decode(*bytes, found)) return found;
  missed_ = true;
  return {};
}

std::optional<RevisionPair> Pin::Reader::find(std::string_view key, Revision at) const {
  KeyVersions::State state;
  if (!core_->index.get(key, at.value, state)) return std::nullopt;
  return state.modified;
}

bool Pin::Reader::scan_keys(std::string& from, std::string_view end, Revision at, KeyVisitor visit) {
  if (end.empty()) {
    KeyVersions::State state;
    return core_->index.get(from, at.value, state) && !visit(indexed_pair(from, state), state.modified);
  }
  // The keys are copied, because `visit` must not run under the index's lock.
  std::vector<std::pair<KeyVersions::State, size_t>> found;
  std::string keys;
  const auto step = core_->index.visit(from, end, at.value, [&](const KeyVersions& entry, const auto& state) {
    found.emplace_back(state, entry.key().size());
    keys.append(entry.key());
    return keys.size() < thresholds().piece_bytes;
  });
  if (const int64_t count = std::min<int64_t>(expected_, std::ssize(found)); count > 0) {
    expected_ -= count;
    view().prefetch(static_cast<size_t>(count), [&](size_t i) { return found[i].first.modified; });
  }
  std::string_view rest = keys, key;
  for (const auto& [state, key_size] : found) {
    key = rest.substr(0, key_size);
    rest.remove_prefix(key_size);
    if (visit(indexed_pair(key, state), state.modified)) continue;
    from.assign(key);
    return true;
  }
  if (keys.size() < thresholds().piece_bytes) return step == KeyIndex::Step::more;
  mark<"mvcc.index_step_limited_by_key_bytes">();
  from.assign(key).push_back('\0');
  return true;
}

absl::Status Pin::Reader::scan_changes(RevisionPair from, Revision to,
                                       absl::FunctionRef<bool(const Change&)> visit) const {
  return core_->visit_changes(from, to.value, visit);
}

std::shared_ptr<Pin> Pins::add(StoreCore& core, Revision revision) {
  auto pin = std::make_shared<Pin>(core, revision);  // shared by the parts of an answer
  const MutexLock lock(mutex_);
  if (pins_.size() >= prune_at_) {
    std::erase_if(pins_, [](const std::weak_ptr<Pin>& weak) { return weak.expired(); });
    prune_at_ = 2 * pins_.size();
  }
  pins_.push_back(pin);
  return pin;
}

bool Pins::clear_below(Revision at, env::Instant requested, env::Instant now, const Thresholds& thresholds) {
  const std::chrono::milliseconds delay_max(thresholds.compaction_delay_ms), idle_max(thresholds.pin_idle_ms);
  const MutexLock lock(mutex_);
  bool clear = true;
  for (std::weak_ptr<Pin>& weak : pins_) {
    const auto pin = weak.lock();
    if (pin == nullptr || pin->revision() >= at) continue;
    if (now - requested < delay_max && now - pin->last_read_.load() < idle_max) {
      mark<"mvcc.compaction_waits_for_pin">();
      clear = false;
    } else {
      mark<"mvcc.pin_revoked_by_compaction">();
      pin->revoke();
      weak.reset();
    }
  }
  return clear;
}

void Pins::revoke_all() {
  const MutexLock lock(mutex_);
  for (const std::weak_ptr<Pin>& weak : pins_)
    if (const auto pin = weak.lock()) pin->revoke();
}

}  // namespace holdfast::mvcc
