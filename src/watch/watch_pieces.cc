#include "watch/watch_pieces.h"

#include <algorithm>
#include <list>
#include <optional>
#include <utility>

#include "base/coverage_probe.h"
#include "base/errors.h"
#include "mvcc/key_index.h"

namespace holdfast::watch {
namespace {

using Selection = LargeWatchResponse::Selection;

bool selects(const Selection& selection, const mvcc::Change& change) {
  if (change.deleted ? selection.no_delete : selection.no_put) return false;
  const std::string_view key = change.pair.key;
  return selection.end.empty() ? key == selection.key : key >= selection.key && mvcc::before_end(key, selection.end);
}

// Returns an empty string if the previous pair isn't wanted, didn't exist or was compacted (WAT-13).
std::string_view previous_pair(const Selection& selection, mvcc::Pin::Reader& reader, const mvcc::Change& change) {
  const Revision before(change.revision.main - 1);
  if (selection.previous == PreviousPairs::no || before < selection.pin->revision()) return {};
  if (change.pair.create_revision > before) return {};
  const auto record = reader.find(change.pair.key, before);
  return record ? reader.get(*record).encoded : std::string_view();
}

// Appends one piece of events to `out` and advances `position`. Calls `appended` after each event, and stops if it
// returns false. Returns true if it has found the end of the selection.
absl::StatusOr<bool> read_events(const Selection& selection, mvcc::RevisionPair& position, std::string& out,
                                 absl::FunctionRef<bool(mvcc::RevisionPair event, size_t bytes)> appended) {
  mvcc::Pin::Reader reader(*selection.pin);
  RETURN_IF_ERROR(reader.status());
  const Thresholds& thresholds = reader.thresholds();
  const size_t full = out.size() + thresholds.piece_bytes;
  WatchEvents one;
  size_t records = 0;
  bool going = true;
  const absl::Status status = reader.scan_changes(position, selection.to, [&](const mvcc::Change& change) {
    position = {change.revision.main, change.revision.sub + 1};
    if (selects(selection, change)) {
      one.clear();
      one.add(change);
      const size_t before = out.size();
      one.append_to(out, 0, previous_pair(selection, reader, change));
      going = appended(change.revision, out.size() - before);
    }
    going = going && ++records < thresholds.piece_records && out.size() < full;
    return going;
  });
  if (!status.ok()) return status;
  if (!reader.status().ok()) return reader.status();
  return going;
}

// Saves whole pieces, because the index of a compacted store can't tell which events there were.
class EventPieces final : public mvcc::PinnedPieces {
 public:
  EventPieces(std::shared_ptr<const Selection> selection, mvcc::RevisionPair first, size_t bytes)
      : selection_(std::move(selection)), position_(first), left_(bytes), in_store_(bytes) {}

  size_t size() const override { return left_; }
  size_t memory_bytes() const override {
    return sizeof *this + (selection_ != nullptr ? selection_->key.size() + selection_->end.size() : 0);
  }
  bool save(Revision, limits::MemoryBudget& memory) override {
    if (selection_ == nullptr) return false;
    if (!reserved_ && !reserved_.emplace(memory).try_add(in_store_)) {
      reserved_.reset();
      return false;
    }
    std::string piece;
    failure_ = read_from_store(piece);
    if (!piece.empty()) saved_.emplace_back(std::move(piece)).shrink_to_fit();
    if (!failure_.ok() || in_store_ == 0) selection_ = nullptr;  // which releases the pin
    return true;
  }

 private:
  absl::Status produce(std::string& out) override {
    const size_t before = out.size();
    if (saved_.empty()) {
      RETURN_IF_ERROR(selection_ != nullptr ? read_from_store(out) : failure_);
    } else {
      out.append(saved_.front());
      saved_.pop_front();
    }
    const size_t bytes = std::min(left_, out.size() - before);  // read() notices if they have grown
    left_ -= bytes;
    if (reserved_) reserved_->release(bytes);
    return absl::OkStatus();
  }
  absl::Status read_from_store(std::string& out) {
    const auto ended = read_events(*selection_, position_, out, [this](mvcc::RevisionPair, size_t bytes) {
      in_store_ -= std::min(bytes, in_store_);
      return in_store_ != 0;
    });
    return ended.value_or(false) ? response_has_changed() : ended.status();
  }

  std::shared_ptr<const Selection> selection_;  // shared with the other fragments; null once all is saved
  mvcc::RevisionPair position_;
  size_t left_;
  size_t in_store_;  // the part of left_ that isn't saved
  std::list<std::string> saved_;
  std::optional<limits::MemoryBudget::Reservation> reserved_;
  absl::Status failure_;  // follows the saved pieces
};

}  // namespace

LargeWatchResponse::LargeWatchResponse(Selection selection, std::string head, size_t fragment_bytes_max)
    : selection_(std::make_shared<Selection>(std::move(selection))),
      head_(std::move(head)),
      fragment_bytes_max_(fragment_bytes_max),
      position_{selection_->from.value, 0} {}

absl::StatusOr<bool> LargeWatchResponse::measure() {
  std::string dropped;
  return read_events(*selection_, position_, dropped, [this](mvcc::RevisionPair event, size_t bytes) {
    const size_t overhead = head_.size() + kMoreFragments.size();
    if (fragments_.empty() || overhead + fragments_.back().bytes + bytes >= fragment_bytes_max_)
      fragments_.push_back({event, 0});
    fragments_.back().bytes += bytes;
    ++events_;
    return true;
  });
}

void LargeWatchResponse::send(absl::FunctionRef<void(std::unique_ptr<Pieces>)> send) const {
  if (fragments_.size() > 1) coverage_probe<"watch.large_response_in_fragments">();
  for (const Fragment& fragment : fragments_) {
    auto message = std::make_unique<JoinedPieces>();
    message->append(&fragment == &fragments_.back() ? head_ : head_ + std::string(kMoreFragments));
    message->append(
        selection_->pin->protect(std::make_unique<EventPieces>(selection_, fragment.first, fragment.bytes)));
    send(std::move(message));
  }
}

}  // namespace holdfast::watch
