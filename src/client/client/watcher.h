// Watcher multiplexes a client's watches on one stream, and recreates them after a lost connection (CLI-14, CLI-15).
// Each watch resumes after its last event. cancel_status() returns why the server ended a watch. Used on the
// transport's executor.
#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <string_view>

#include "absl/container/flat_hash_map.h"
#include "absl/status/status.h"
#include "client/async_client.h"
#include "client/options.h"
#include "env/backoff.h"
#include "rpc.pb.h"

namespace holdfast::client {

class Watcher {
 public:
  class Listener {
   public:
    virtual ~Listener() = default;
    // The first response has `created` set. Fragments have been joined.
    virtual void on_response(pb::WatchResponse response) = 0;
    // The watch was recreated after a disconnect or a pause. Its next events follow.
    virtual void on_resumed() {}
    // The last event. It follows a response with `canceled` if the server ended the watch.
    virtual void on_end(const absl::Status& status) = 0;
  };

  // All watches have these call options; the timeout is ignored. `client` must outlive the watcher.
  Watcher(AsyncClient& client, const CallOptions& options);
  // Ends the watches with CANCELLED.
  ~Watcher();
  Watcher(const Watcher&) = delete;
  Watcher& operator=(const Watcher&) = delete;

  // Starts a watch. The listener is shared with the caller until the watch ends. Returns a number for the methods
  // below.
  uint64_t add(pb::WatchCreateRequest request, std::shared_ptr<Listener> listener);
  // Ends a watch without further events.
  void remove(uint64_t number);
  // Between pause() and resume() the server sends nothing for this watch. A compaction in the meantime ends it.
  void pause(uint64_t number);
  void resume(uint64_t number);
  // Requests a progress notification, which all watches receive.
  void request_progress();

  bool empty() const { return watches_.empty(); }
  // True while a server is known to have this watch.
  bool is_created(uint64_t number) const {
    const auto found = watches_.find(number);
    return found != watches_.end() && found->second.server_id >= 0;
  }

 private:
  class StreamEvents;
  struct Watch {
    pb::WatchCreateRequest request;      // start_revision is where the watch resumes after a disconnect
    std::shared_ptr<Listener> listener;  // shared with the caller
    pb::WatchResponse fragments;         // joined so far
    int64_t server_id = -1;              // -1: not created on the current stream
    bool wants_progress = false;         // the listener gets periodic progress notifications
    bool announced = false;              // the listener has seen `created`
    bool paused = false;
  };

  void create_next();
  void open_stream(std::string first_message);
  void send_cancel(int64_t server_id);
  void on_message(std::string_view bytes);
  void on_created(pb::WatchResponse response);
  void on_response(uint64_t number, pb::WatchResponse response);
  void on_progress(const pb::WatchResponse& response);
  bool renew_token(const absl::Status& status);
  void on_stream_end(const absl::Status& status);
  void restart_stream();
  void end(uint64_t number, const absl::Status& status);
  void end_all(const absl::Status& status);

  AsyncClient& client_;
  const CallOptions options_;
  std::map<uint64_t, Watch> watches_;
  uint64_t last_number_ = 0;
  absl::flat_hash_map<int64_t, uint64_t> by_server_id_;
  std::deque<uint64_t> to_create_;
  uint64_t creating_ = 0;                  // the watch whose `created` response is awaited; 0: none
  std::shared_ptr<TransportCall> stream_;  // shared with the client
  env::Backoff backoff_{std::chrono::milliseconds(1), std::chrono::milliseconds(100)};
  int logins_ = 0;          // after refused tokens, since the last response
  env::TimerId timer_ = 0;  // of the next attempt
};

// Returns why the server ended a watch.
absl::Status cancel_status(const pb::WatchResponse& response);

}  // namespace holdfast::client
