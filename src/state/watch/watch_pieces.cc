#include "watch/watch_pieces.h"

#include <algorithm>
#include <list>
#include <optional>
#include <utility>

#include "base/coverage_probe.h"
#include "base/errors.h"

namespace holdfast::watch {
namespace {

// Adds the event at `position` to `events`, and advances `position`. After a failure, see the reader's status.
void read_event(const EventSelection& selection, mvcc::Pin::Reader& reader, EventPosition& position,
                WatchEvents& events) {
  const mvcc::ChangeRun& run = selection.runs[position.run];
  const auto [revision, deleted] = run.record(position.offset++);
  if (position.offset == run.count) position = {position.run + 1};
  const mvcc::Change change{reader.get(revision, deleted), revision, deleted};
  if (!reader.status().ok()) return;
  const bool has_previous =
      revision.main >= selection.previous_from.value && change.pair.create_revision.value < revision.main;
  const auto previous = has_previous ? reader.find(change.pair.key, Revision(revision.main - 1)) : std::nullopt;
  // A third get() could overwrite `change`.
  events.add(change, previous ? reader.get(*previous).encoded : std::string_view());
}

// Passes one piece of encoded events to `visit`, until that returns false, and advances `position`. Returns true at
// the end of the selection.
absl::StatusOr<bool> read_piece(const EventSelection& selection, EventPosition& position,
                                absl::FunctionRef<bool(EventPosition, std::string_view event)> visit) {
  mvcc::Pin::Reader reader(*selection.pin);
  RETURN_IF_ERROR(reader.status());
  const Thresholds& thresholds = reader.thresholds();
  WatchEvents one;
  for (size_t records = 1, bytes = 0; position.run < selection.runs.size(); ++records) {
    const EventPosition before = position;
    one.clear();
    read_event(selection, reader, position, one);
    RETURN_IF_ERROR(reader.status());
    bytes += one.framed(0, 0).size();
    if (!visit(before, one.framed(0, 0)) || records == thresholds.piece_records || bytes >= thresholds.piece_bytes)
      return false;
  }
  return true;
}

// Saves whole pieces, because the index of a compacted store can't tell which events there were.
class EventPieces final : public mvcc::PinnedPieces {
 public:
  EventPieces(std::shared_ptr<const EventSelection> selection, EventPosition first, size_t bytes)
      : selection_(std::move(selection)), position_(first), left_(bytes), in_store_(bytes) {}

  size_t size() const override { return left_; }
  size_t memory_bytes() const override {
    return sizeof *this + (selection_ != nullptr ? selection_->runs.size() * sizeof(mvcc::ChangeRun) : 0);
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
    const auto ended = read_piece(*selection_, position_, [&](EventPosition, std::string_view event) {
      out.append(event);
      in_store_ -= std::min(event.size(), in_store_);
      return in_store_ != 0;
    });
    return ended.value_or(false) ? response_has_changed() : ended.status();
  }

  std::shared_ptr<const EventSelection> selection_;  // shared with the other fragments; null once all is saved
  EventPosition position_;
  size_t left_;
  size_t in_store_;  // the part of left_ that isn't saved
  std::list<std::string> saved_;
  std::optional<limits::MemoryBudget::Reservation> reserved_;
  absl::Status failure_;  // follows the saved pieces
};

// One WatchResponse: `head`, followed by `bytes` of events from `first` on.
class ResponsePieces final : public JoinedPieces {
 public:
  ResponsePieces(const std::shared_ptr<const EventSelection>& selection, std::string head, EventPosition first,
                 size_t bytes)
      : selection_(selection), head_(std::move(head)), first_(first), bytes_(bytes) {
    append(head_);
    append(selection->pin->protect(std::make_unique<EventPieces>(selection, first, bytes)));
  }
  std::unique_ptr<Pieces> duplicate() const override {
    const auto selection = selection_.lock();
    return selection != nullptr ? std::make_unique<ResponsePieces>(selection, head_, first_, bytes_) : nullptr;
  }

 private:
  const std::weak_ptr<const EventSelection> selection_;  // weak, so that saving the events releases the pin
  const std::string head_;
  const EventPosition first_;
  const size_t bytes_;
};

}  // namespace

absl::StatusOr<WatchEvents> read_events(const EventSelection& selection, Blocking blocking) {
  mvcc::Pin::Reader reader(*selection.pin);
  RETURN_IF_ERROR(reader.status());
  if (blocking == Blocking::forbidden) reader.forbid_blocking();
  reader.prefetch(selection.runs.size(), [&](size_t i) { return selection.runs[i].record(0).revision; });
  WatchEvents events;
  for (EventPosition position; position.run < selection.runs.size();) {
    read_event(selection, reader, position, events);
    RETURN_IF_ERROR(reader.status());
  }
  return events;
}

LargeWatchResponse::LargeWatchResponse(EventSelection selection, std::string head, size_t fragment_bytes_max)
    : selection_(std::make_shared<EventSelection>(std::move(selection))),
      head_(std::move(head)),
      fragment_bytes_max_(fragment_bytes_max) {}

absl::Status LargeWatchResponse::measure() {
  constexpr int kPieces = 8;
  const auto count = [this](EventPosition event, std::string_view encoded) {
    const size_t bytes = encoded.size(), overhead = head_.size() + kMoreFragments.size();
    if (fragments_.empty() || overhead + fragments_.back().bytes + bytes >= fragment_bytes_max_)
      fragments_.push_back({event, 0});
    fragments_.back().bytes += bytes;
    ++events_;
    return true;
  };
  for (int i = 0; i < kPieces && !is_measured(); ++i)
    RETURN_IF_ERROR(read_piece(*selection_, position_, count).status());
  if (!is_measured()) coverage_probe<"watch.large_response_measured_in_turns">();
  return absl::OkStatus();
}

void LargeWatchResponse::send(absl::FunctionRef<void(std::unique_ptr<Pieces>)> send) const {
  if (fragments_.size() > 1) coverage_probe<"watch.large_response_in_fragments">();
  for (const Fragment& fragment : fragments_) {
    std::string head = &fragment == &fragments_.back() ? head_ : head_ + std::string(kMoreFragments);
    send(std::make_unique<ResponsePieces>(selection_, std::move(head), fragment.first, fragment.bytes));
  }
}

}  // namespace holdfast::watch
