// These helpers simulate slow clients. read_slowly() reads one large response piece by piece, with pauses, and
// SlowWatchStream does the same for each response of a watch stream, in order. Use them on machine.rpc().
#pragma once

#include <deque>
#include <functional>
#include <memory>
#include <string>

#include "base/pieces.h"
#include "sim/machine.h"
#include "watch/watch_hub.h"

namespace holdfast::sim {

// Gets the encoded response, or an error.
using Responded = UniqueFunction<void(absl::StatusOr<std::string>)>;

// Returns how long a client takes for one large response: Machine::read_time_max at most.
env::Duration draw_read_time(Machine& machine);

// Reads all pieces, with a pause before each. Calls `done` in a later task, or never if the process exits first. An
// error other than a revoked pin is a failed CHECK.
void read_slowly(Machine& machine, std::unique_ptr<Pieces> pieces, Responded done);

// The member's end of a watch stream, in the machine's hub. Must be owned by a shared_ptr, because its tasks keep weak
// references. May be destroyed at any time outside its own callbacks, even after the process has exited.
class SlowWatchStream final : public watch::WatchSink, public std::enable_shared_from_this<SlowWatchStream> {
 public:
  struct Client {
    // Gets each response, or the error that ends the stream. Must not call the hub.
    std::function<void(absl::StatusOr<std::string>)> receive;
    // Returns true if the client takes no more for now. It must call on_drained() when that changes.
    std::function<bool()> is_full;
  };
  SlowWatchStream(Machine& machine, Client client);
  ~SlowWatchStream() override;

  watch::WatchHub& hub() { return *hub_.lock(); }
  watch::WatchHub::Stream& stream() { return *stream_; }
  void on_drained() { hub().on_drained(*stream_); }

 private:
  void send(std::string head, SharedBytes tail) override;
  void send_pieces(std::unique_ptr<Pieces> response) override;
  size_t waiting_bytes() const override;
  void read_first();

  Machine& machine_;
  const Client client_;
  const std::weak_ptr<watch::WatchHub> hub_;
  watch::WatchHub::Stream* const stream_;
  std::deque<std::unique_ptr<Pieces>> queue_;  // the first is being read, and so is null; it stays after an error
  size_t queued_bytes_ = 0;
  bool in_fragments_ = false;  // the last message has announced another fragment
};

}  // namespace holdfast::sim
