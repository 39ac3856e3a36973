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
    // Keeps the store readable from revision `from` - 1, or from `from` if that is the compact revision. Shared with
    // the store.
    std::shared_ptr<mvcc::Pin> pin;
    Revision from, to;     // both included
    std::string key, end;  // as in WatchOptions
    bool no_put = false;
    bool no_delete = false;
    PreviousPairs previous = PreviousPairs::no;
  };
  // `head` is the encoded response header and watch id. The response is split into fragments smaller than
  // `fragment_bytes_max`, each with at least one event; SIZE_MAX disables splitting.
  LargeWatchResponse(Selection selection, std::string head, size_t fragment_bytes_max);

  // Reads events for about a millisecond to compute the response's size. Call it until it returns true. Errors: those
  // of Pin::Reader.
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
