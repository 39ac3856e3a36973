#include "mvcc/pin.h"

#include <algorithm>
#include <chrono>
#include <utility>

#include "base/coverage_probe.h"
#include "base/errors.h"
#include "base/pieces.h"
#include "mvcc/store_core.h"

namespace holdfast::mvcc {

namespace {

// Not `compacted`: the response may be that of a write, which has been executed.
absl::Status revoked() {
  coverage_probe<"mvcc.revoked_pin_read">();
  return make_status(absl::StatusCode::kUnavailable,
                     "the rest of the response was compacted or replaced by a snapshot before the client read it");
}

}  // namespace

// Guards a response, which its reader and the compactor use from different threads.
class Pin::PinnedResponse {
 public:
  explicit PinnedResponse(std::unique_ptr<PinnedPieces> source) : source_(std::move(source)) {}

  absl::Status read(std::string& out) {
    const MutexLock lock(mutex_);
    return source_ != nullptr ? source_->read(out) : revoked();
  }
  bool save(Revision at, limits::MemoryBudget& memory) {
    const MutexLock lock(mutex_);
    return source_ != nullptr && source_->size() != 0 && source_->save(at, memory);
  }
  // Releases the memory of saved pieces that are no longer useful.
  void discard() {
    const MutexLock lock(mutex_);
    source_ = nullptr;
  }

 private:
  Mutex mutex_;
  std::unique_ptr<PinnedPieces> source_ ABSL_GUARDED_BY(mutex_);
};

class Pin::ProtectedPieces final : public Pieces {
 public:
  explicit ProtectedPieces(std::unique_ptr<PinnedPieces> source)
      : left_(source->size()),
        memory_bytes_(sizeof *this + sizeof(PinnedResponse) + source->memory_bytes()),
        response_(std::make_shared<PinnedResponse>(std::move(source))) {}

  size_t size() const override { return left_; }
  size_t memory_bytes() const override { return memory_bytes_; }  // saved pieces have their own reservation
  std::weak_ptr<PinnedResponse> response() const { return response_; }

 private:
  absl::Status produce(std::string& out) override {
    const size_t before = out.size();
    RETURN_IF_ERROR(response_->read(out));
    left_ -= out.size() - before;
    return absl::OkStatus();
  }

  size_t left_;
  const size_t memory_bytes_;
  const std::shared_ptr<PinnedResponse> response_;  // shared with the compactor
};

Pin::Pin(StoreCore& core, Revision revision)
    : revision_(revision), last_read_(core.environment.background.now()), core_(&core) {}

std::unique_ptr<Pieces> Pin::protect(std::unique_ptr<PinnedPieces> response) {
  auto pieces = std::make_unique<ProtectedPieces>(std::move(response));
  const MutexLock lock(mutex_);
  responses_.push_back(pieces->response());
  return pieces;
}

std::vector<std::shared_ptr<Pin::PinnedResponse>> Pin::responses() {
  std::vector<std::shared_ptr<PinnedResponse>> alive;  // shared with their readers
  const MutexLock lock(mutex_);
  for (const std::weak_ptr<PinnedResponse>& weak : responses_)
    if (auto response = weak.lock()) alive.push_back(std::move(response));
  return alive;
}

void Pin::revoke() {
  const MutexLock lock(mutex_);
  core_ = nullptr;
}

bool Pin::is_revoked() {
  const MutexLock lock(mutex_);
  return core_ == nullptr;
}

Pin::Reader::Reader(Pin& pin, For purpose) : lock_(pin.mutex_), core_(pin.core_) {
  if (core_ != nullptr && purpose == For::client) pin.last_read_.store(core_->environment.background.now());
}

absl::Status Pin::Reader::status() const {
  if (core_ == nullptr) return revoked();
  return failure_;
}

const Thresholds& Pin::Reader::thresholds() const { return core_->options.thresholds; }

backend::ReadView& Pin::Reader::view() { return view_ ? *view_ : view_.emplace(core_->backend.view()); }

KeyValueView Pin::Reader::get(RevisionPair record, bool tombstone) {
  KeyValueView found;
  if (StoreCore::read(view(), {record, tombstone}, found)) return found;
  failure_.Update(view().status());
  return {};
}

std::optional<RevisionPair> Pin::Reader::find(std::string_view key, Revision at) const {
  KeyVersions::State state;
  if (!core_->index.get(key, at.value, state)) return std::nullopt;
  return state.modified;
}

bool Pin::Reader::scan_keys(std::string& from, std::string_view end, Revision at, KeyVisitor visit,
                            Revision modified_from) {
  if (end.empty()) {
    KeyVersions::State state;
    return core_->index.get(from, at.value, state) && !visit(indexed_pair(from, state), state.modified);
  }
  // The keys are copied, because `visit` must not run under the index's lock.
  std::vector<std::pair<KeyVersions::State, size_t>> found;
  std::string keys;
  const auto take = [&](const KeyVersions& entry, const auto& state) {
    found.emplace_back(state, entry.key().size());
    keys.append(entry.key());
    return keys.size() < thresholds().piece_bytes;
  };
  const auto step = core_->index.visit(from, end, at.value, take, modified_from.value);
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
  coverage_probe<"mvcc.index_step_limited_by_key_bytes">();
  from.assign(key).push_back('\0');
  return true;
}

int64_t Pin::Reader::count_keys(std::string_view from, std::string_view end, Revision at,
                                limits::StopToken* stop) const {
  if (end.empty()) return find(from, at) ? 1 : 0;
  return core_->counter.count(from, end, at.value, core_->current.load(), stop).value_or(0);
}

std::string Pin::Reader::start_of_last(std::string_view from, std::string_view end, Revision at, int64_t count,
                                       limits::StopToken* stop) const {
  return end.empty() ? std::string(from) : core_->start_of_last(from, std::string(end), at.value, count, stop);
}

std::shared_ptr<Pin> Pins::add(StoreCore& core, Revision revision) {
  auto pin = std::make_shared<Pin>(core, revision);  // shared by the parts of a response
  const MutexLock lock(mutex_);
  if (pins_.size() >= prune_at_) {
    std::erase_if(pins_, [](const std::weak_ptr<Pin>& weak) { return weak.expired(); });
    prune_at_ = 2 * pins_.size();
  }
  pins_.push_back(pin);
  return pin;
}

std::vector<std::shared_ptr<Pin>> Pins::below(Revision revision) {
  std::vector<std::shared_ptr<Pin>> found;  // shared with their responses
  {
    const MutexLock lock(mutex_);
    for (const std::weak_ptr<Pin>& weak : pins_)
      if (auto pin = weak.lock(); pin != nullptr && pin->revision() < revision) found.push_back(std::move(pin));
  }
  std::erase_if(found, [](const auto& pin) { return pin->is_revoked(); });  // may wait for a read from the disk
  return found;
}

Pins::CompactionClearance Pins::clear_below(Revision at, env::Duration waited, env::Instant now,
                                            CompactionDelay::Allowance allowance, const StoreOptions& options) {
  constexpr int kPiecesPerCall = 16;
  auto pins = below(at);
  const bool in_grace = waited < std::chrono::milliseconds(options.thresholds.compaction_grace_ms);
  if (!in_grace && options.response_memory != nullptr) {
    int saved = 0;
    for (auto pin = pins.begin(); pin != pins.end() && saved < kPiecesPerCall; ++pin)
      for (const auto& response : (*pin)->responses())
        for (; saved < kPiecesPerCall && response->save(at, *options.response_memory); ++saved)
          (*pin)->partly_saved_ = true;
    if (saved != 0) {
      coverage_probe<"mvcc.compaction_saves_answer">();
      return CompactionClearance::saving;
    }
  }
  // What these have saved may leave memory for the others.
  std::ranges::stable_partition(pins, [](const auto& pin) { return pin->partly_saved_; });
  CompactionClearance clearance = CompactionClearance::clear;
  for (const auto& pin : pins) {
    if (in_grace || (waited < allowance.total && std::min(waited, now - pin->last_read_.load()) < allowance.idle)) {
      coverage_probe<"mvcc.compaction_waits_for_pin">();
      clearance = CompactionClearance::waiting;
    } else {
      coverage_probe<"mvcc.pin_revoked_by_compaction">();
      options.compaction_delay_ms.count_action();
      pin->revoke();
      for (const auto& response : pin->responses()) response->discard();
      if (pin->partly_saved_ && waited < std::chrono::milliseconds(options.compaction_delay_ms.value))
        return CompactionClearance::saving;
    }
  }
  return clearance;
}

void Pins::retain(std::weak_ptr<const std::atomic<Revision>> oldest) {
  const MutexLock lock(mutex_);
  std::erase_if(retained_, [](const auto& weak) { return weak.expired(); });
  retained_.push_back(std::move(oldest));
}

bool Pins::retains_below(Revision revision) {
  const MutexLock lock(mutex_);
  return std::ranges::any_of(retained_, [&](const auto& weak) {
    const auto oldest = weak.lock();
    return oldest != nullptr && oldest->load() < revision;
  });
}

bool Pins::any() {
  const MutexLock lock(mutex_);
  return !std::ranges::all_of(pins_, &std::weak_ptr<Pin>::expired);
}

void Pins::revoke_all() {
  const MutexLock lock(mutex_);
  for (const std::weak_ptr<Pin>& weak : pins_)
    if (const auto pin = weak.lock()) pin->revoke();
}

}  // namespace holdfast::mvcc
