// WatchService serves etcdserverpb.Watch, with one watch::WatchHub for each I/O thread. A hub delivers events to the
// watchers of its thread. WatchRequests validates the requests of one stream, checks their permissions and passes them
// to the hub. It cancels the watchers that lose their permission.
#pragma once

#include <functional>
#include <map>
#include <memory>

#include "absl/status/statusor.h"
#include "api/services.h"
#include "base/log.h"
#include "base/mutex.h"
#include "base/random.h"
#include "env/clock.h"
#include "env/metrics.h"
#include "rpc/rpc.h"
#include "watch/watch_hub.h"

namespace etcdserverpb {
class WatchCreateRequest;
class WatchRequest;
}  // namespace etcdserverpb

namespace holdfast::rpc {

// Handles the requests of one watch stream: validates them, checks permissions and passes them to the watch hub
// (WAT-01..06; etcd v3rpc/watch.go recvLoop). Must be used and destroyed on the hub's executor.
class WatchRequests {
 public:
  // Returns the caller's identity. Called for each new watcher, because the token may expire during the stream.
  using Identify = std::function<absl::StatusOr<auth::Caller>()>;
  struct Parts {
    const api::Watch& permissions;
    std::shared_ptr<watch::WatchHub> hub;  // shared by the streams of a thread
    Logger& log;
    Identify identify;
    // The stream's user if it has a certificate and no token. Unlike `identify`, it is known while auth is off.
    std::string certificate_user = {};
    // Ends the stream, in a later task.
    std::function<void(const absl::Status&)> end = {};
  };
  // `sink` receives the stream's responses, and must outlive this object. `progress_jitter` is added to the interval of
  // progress notifications, so that streams don't all send them at the same time.
  WatchRequests(Parts parts, watch::WatchSink& sink, env::Duration progress_jitter);
  ~WatchRequests();
  WatchRequests(const WatchRequests&) = delete;
  WatchRequests& operator=(const WatchRequests&) = delete;

  // Handles a request. Returns an error if it has refused a watcher because of the caller's token or permissions.
  absl::Status handle(const etcdserverpb::WatchRequest& request);
  // Must be called when the sink has capacity again.
  void on_drained();
  // Removes all watchers. Nothing is sent afterwards.
  void close();
  size_t memory_bytes() const { return stream_ != nullptr ? stream_->memory_bytes() : 0; }

 private:
  absl::Status create(const etcdserverpb::WatchCreateRequest& request);
  absl::Status check_permission(std::string_view key, std::string_view end);
  void on_auth_change(const watch::AuthChange& change);

  const Parts parts_;
  std::string user_;                 // of the watchers, even after their token has expired; empty: none
  watch::WatchHub::Stream* stream_;  // null: closed
};

class WatchService {
 public:
  struct Options {
    uint64_t max_request_bytes = 1'572'864;  // --max-request-bytes
    env::Duration progress_interval{};       // --watch-progress-notify-interval; 0: 10 minutes
    uint64_t random_seed = 0;
    // thresholds.watch_outbox_bytes, the unsent bytes at which a stream pauses, must be above the low water marks of
    // the gRPC and HTTP transports. A stream that paused below them would get no on_drained() call to resume it.
    Thresholds thresholds = {};
    watch::PostToReader post_to_reader = {};  // see watch::WatchHubOptions
  };
  // `feed` supplies the store's changes to the hubs. `rpc`, `metrics` and `log` must outlive the service and its
  // streams.
  WatchService(const Rpc& rpc, std::shared_ptr<watch::WatchFeed> feed, env::Metrics& metrics, Logger& log,
               Options options);
  ~WatchService();

  void register_on(grpc::GrpcServer& server);

  // Returns the hub of an I/O thread, for watchers inside the server. Thread-safe.
  std::shared_ptr<watch::WatchHub> hub(env::Executor& executor);

 private:
  std::unique_ptr<grpc::StreamSession> open_stream(grpc::StreamCallRef call);
  env::Duration jitter();

  const Rpc& rpc_;
  const std::shared_ptr<watch::WatchFeed> feed_;  // shared with the member
  Logger& log_;
  const Options options_;
  watch::WatchMetrics metrics_;

  Mutex mutex_;
  Random random_ ABSL_GUARDED_BY(mutex_);
  std::map<env::Executor*, std::shared_ptr<watch::WatchHub>> hubs_ ABSL_GUARDED_BY(mutex_);  // shared by their streams
};

}  // namespace holdfast::rpc
