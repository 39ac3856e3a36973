// LargeWatchResponse streams one watcher's events for a range of revisions without holding them in memory. A revision
// must arrive in one response, but it may have deleted a million keys, and the watcher may want all their previous
// values.
//
// The events are read twice: first to find the size of the response, then while the client receives it. Private to
// watch/. Use it on one executor.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "base/pieces.h"
#include "mvcc/pin.h"
#include "watch/watch_events.h"

namespace holdfast::watch {

class LargeWatchResponse {
 public:
  // Which events the response has.
  struct Selection {
    std::shared_ptr<mvcc::Pin> pin;  // at `from`, or at the revision before it; shared with the store
    Revision from, to;               // both included
    std::string key, end;            // as in WatchOptions
    bool no_put = false;
    bool no_delete = false;
    PreviousPairs previous = PreviousPairs::no;
  };
  // `head` has the header and the watch id. Fragments are as in WatchResponses::fragments(); SIZE_MAX: none.
  LargeWatchResponse(Selection selection, std::string head, size_t fragment_bytes_max);

  // Measures for about a millisecond. Returns true when it is done. Errors: those of Pin::Reader.
  absl::StatusOr<bool> measure();
  // Passes the serialized WatchResponse to `send`, or its fragments. Only after measure() has returned true.
  void send(absl::FunctionRef<void(std::unique_ptr<Pieces>)> send) const;
  Revision last_revision() const { return selection_->to; }
  size_t events() const { return events_; }

 private:
  struct Fragment {
    mvcc::RevisionPair first;  // of its events
    size_t bytes;
  };

  const std::shared_ptr<const Selection> selection_;  // shared with the fragments
  const std::string head_;
  const size_t fragment_bytes_max_;
  mvcc::RevisionPair position_;  // the first change that isn't measured
  std::vector<Fragment> fragments_;
  size_t events_ = 0;
};

}  // namespace holdfast::watch
