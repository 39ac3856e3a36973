// A WatchSink receives the serialized responses of one watch stream from a WatchHub. WatchOptions describes one
// watcher, and all hubs share WatchMetrics.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <string_view>

#include "base/pieces.h"
#include "base/shared_bytes.h"
#include "base/task.h"
#include "base/thresholds.h"
#include "base/types.h"
#include "env/clock.h"
#include "env/metrics.h"
#include "limits/requester.h"

namespace holdfast::watch {

// The metrics of watches (MET-27, MET-31), shared by all hubs.
struct WatchMetrics {
  explicit WatchMetrics(env::Metrics& metrics);

  env::Gauge& streams;
  env::Gauge& watchers;
  env::Gauge& slow_watchers;
  env::Counter& events;
  // Time to send a batch of new events to all its watchers in a hub. etcd measures each response.
  env::Histogram& events_seconds;
  env::Histogram& seconds_per_event;
  env::Histogram& control_seconds;
  env::Histogram& progress_seconds;
};

// Receives the responses of one stream. `head` and `tail` together are one serialized WatchResponse; the tail is shared
// with other streams.
class WatchSink {
 public:
  virtual ~WatchSink() = default;
  // Must not call the hub.
  virtual void send(std::string head, SharedBytes tail) = 0;
  // Takes a large response, which is encoded piece by piece as the sink reads it. If reading a piece fails, the sink must
  // end the stream.
  virtual void send_pieces(std::unique_ptr<Pieces> response) = 0;
  // Bytes that were sent but not yet accepted by the client's connection. When this has dropped enough, the owner must
  // call WatchHub::on_drained.
  virtual size_t waiting_bytes() const = 0;
  // A stream is normally full when waiting_bytes() reaches Thresholds::watch_outbox_bytes. While this returns true, it
  // is full as soon as any bytes wait. The owner must call WatchHub::on_drained() later.
  virtual bool is_short_of_memory() const { return false; }
  // True if the sink accepts new events even when full, so that a paused client doesn't lose them to a compaction.
  virtual bool has_spare_space() const { return false; }
  // For statistics, and for sharing the reader threads fairly.
  virtual const limits::Requester& client() const { return limits::kOwnRequest; }
};

struct WatchOptions {
  std::string_view key;  // not empty
  std::string_view end;  // end of the range, as in RangeOptions; "\0": no end
  int64_t id = 0;        // 0: the hub chooses one
  Revision start;        // 0: only new changes
  bool prev_kv = false;
  bool fragment = false;
  bool progress_notify = false;
  bool no_put = false;
  bool no_delete = false;
};

using PostToReader = std::function<void(limits::ReadLength, limits::ClientId, Task)>;

struct WatchHubOptions {
  // Appends the response header (field 1) with this revision.
  std::function<void(std::string&, Revision)> append_header;
  // Responses of at least this size are split if the client requested fragments (WAT-15).
  size_t fragment_bytes_max = 0;
  env::Duration progress_interval = std::chrono::minutes(10);
  Thresholds thresholds = {};
  // Runs a task that may take long or wait for the disk on another thread. If empty, the hub's executor runs it.
  PostToReader post_to_reader = {};
};

}  // namespace holdfast::watch
