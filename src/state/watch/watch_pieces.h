// An EventSelection names past events of one watcher, and read_events() reads them.
//
// LargeWatchResponse streams one watcher's events for a range of revisions without holding them in memory. A revision
// must arrive in one response, but it may have deleted a million keys, and the watcher may want all their previous
// values.
//
// The events are read twice: first to find the size of the response, then while the client receives it. Private to
// watch/. One thread at a time may use it.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "base/pieces.h"
#include "mvcc/change_plan.h"
#include "mvcc/pin.h"
#include "watch/watch_events.h"

namespace holdfast::watch {

struct EventSelection {
  std::shared_ptr<mvcc::Pin> pin;  // keeps the records and their previous pairs; shared with the store
  std::vector<mvcc::ChangeRun> runs;
  Revision previous_from;  // the events from this revision on have a prev_kv
};
struct EventPosition {
  size_t run = 0;
  uint32_t offset = 0;
};

// Returns all selected events, with their prev_kv. Errors: those of Pin::Reader.
enum class Blocking : uint8_t { forbidden, allowed };
absl::StatusOr<WatchEvents> read_events(const EventSelection& selection, Blocking blocking);

class LargeWatchResponse {
 public:
  // `head` is the encoded response header and watch id. The response is split into fragments smaller than
  // `fragment_bytes_max`, each with at least one event; SIZE_MAX disables splitting.
  LargeWatchResponse(EventSelection selection, std::string head, size_t fragment_bytes_max);

  // Reads events for a few milliseconds to compute the response's size. Call it until is_measured(). Errors: those
  // of Pin::Reader.
  absl::Status measure();
  bool is_measured() const { return position_.run == selection_->runs.size(); }
  // Passes the serialized WatchResponse to `send`, or its fragments. Requires is_measured().
  void send(absl::FunctionRef<void(std::unique_ptr<Pieces>)> send) const;
  size_t events() const { return events_; }

 private:
  struct Fragment {
    EventPosition first;  // of its events
    size_t bytes;
  };

  const std::shared_ptr<const EventSelection> selection_;  // shared with the fragments
  const std::string head_;
  const size_t fragment_bytes_max_;
  EventPosition position_;  // the first change that isn't measured
  std::vector<Fragment> fragments_;
  size_t events_ = 0;
};

}  // namespace holdfast::watch
