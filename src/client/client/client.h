// Client is the blocking client for an etcd or Holdfast cluster. It retries calls on other endpoints when that is safe,
// reauthenticates when its token has expired, and resumes watches after a lost connection.
//
//   holdfast::client::Client client({.endpoints = {"10.0.0.1:2379", "10.0.0.2:2379"}});
//   auto put = client.put("greeting", "hello");           // absl::StatusOr<etcdserverpb::PutResponse>
//   if (!put.ok()) std::cerr << put.status() << "\n";
//
// A Client and its streams may be used by any number of threads. Requests and responses are etcd's protobuf messages,
// and errors have the server's gRPC code and text. connection_error() explains why a call could reach no endpoint.
#pragma once

#include <array>
#include <chrono>
#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "client/key_prefix.h"
#include "client/methods.h"
#include "client/options.h"
#include "client/requests.h"
#include "client/stream.h"
#include "rpc.pb.h"

namespace holdfast::client {

class Transport;
class Txn;

using Version = std::array<int, 3>;  // major, minor, patch

class Client {
 public:
  // Connects over the network when the first call is made. If the options can't be used, each call returns the reason.
  // Defined in the library client_grpc.
  explicit Client(Options options);
  Client(std::unique_ptr<Transport> transport, Options options);
  // Ends all streams with CANCELLED. No thread may be in a method of the client. Must not run in its own callback.
  ~Client();
  Client(Client&&) noexcept;
  Client& operator=(Client&&) noexcept;

  // INVALID_ARGUMENT if the options can't be used, for example because of an unreadable certificate.
  [[nodiscard]] absl::Status status() const;

  // Makes a unary call. There is one for each request message of etcd's API:
  //   client.call(StatusRequest(), {.endpoint = "10.0.0.1:2379"})  // absl::StatusOr<StatusResponse>
  template <class Request>
  [[nodiscard]] absl::StatusOr<ResponseTo<Request>> call(const Request& request, const CallOptions& options = {}) {
    constexpr auto method = method_of(static_cast<const Request*>(nullptr));
    ResponseTo<Request> response;
    absl::Status status = call(method.path, method.retry, request, response, options);
    if (!status.ok()) return status;
    return response;
  }

  // Starts a unary call. `done` runs on the client's thread, which it mustn't block. See coroutine.h, too.
  template <class Request>
  void start(const Request& request, const CallOptions& options,
             std::function<void(absl::StatusOr<ResponseTo<Request>>)> done) {
    constexpr auto method = method_of(static_cast<const Request*>(nullptr));
    start(method.path, method.retry, request, std::make_unique<ResponseTo<Request>>(), options,
          [done = std::move(done)](const absl::Status& status, google::protobuf::MessageLite& response) {
            if (!status.ok()) return done(status);
            done(std::move(static_cast<ResponseTo<Request>&>(response)));
          });
  }

  // Each method for keys has a second form, with the parameters of requests.h before the call's options:
  //   client.get_prefix("jobs/", {.limit = 10}, {.timeout = std::chrono::seconds(1)});
  // That form is a template only so that `{}`, which fits both, isn't ambiguous.
  [[nodiscard]] absl::StatusOr<pb::PutResponse> put(const std::string& key, const std::string& value,
                                                    const CallOptions& options = {});
  template <class = void>
  [[nodiscard]] absl::StatusOr<pb::PutResponse> put(const std::string& key, const std::string& value,
                                                    const PutParameters& how, const CallOptions& options = {}) {
    return call(put_request(key, value, how), options);
  }

  // A key that doesn't exist isn't an error: the response has no kvs().
  [[nodiscard]] absl::StatusOr<pb::RangeResponse> get(const std::string& key, const CallOptions& options = {});
  template <class = void>
  [[nodiscard]] absl::StatusOr<pb::RangeResponse> get(const std::string& key, const GetParameters& how,
                                                      const CallOptions& options = {}) {
    return call(get_request(key, how), options);
  }
  // An empty prefix means all keys.
  [[nodiscard]] absl::StatusOr<pb::RangeResponse> get_prefix(const std::string& prefix,
                                                             const CallOptions& options = {});
  template <class = void>
  [[nodiscard]] absl::StatusOr<pb::RangeResponse> get_prefix(const std::string& prefix, const GetParameters& how,
                                                             const CallOptions& options = {}) {
    return call(get_prefix_request(prefix, how), options);
  }
  // Reads the keys from `first` up to, but not including, `end`. An empty bound is open.
  [[nodiscard]] absl::StatusOr<pb::RangeResponse> get_range(const std::string& first, const std::string& end,
                                                            const CallOptions& options = {});
  template <class = void>
  [[nodiscard]] absl::StatusOr<pb::RangeResponse> get_range(const std::string& first, const std::string& end,
                                                            const GetParameters& how, const CallOptions& options = {}) {
    return call(get_range_request(first, end, how), options);
  }

  [[nodiscard]] absl::StatusOr<pb::DeleteRangeResponse> erase(const std::string& key, const CallOptions& options = {});
  template <class = void>
  [[nodiscard]] absl::StatusOr<pb::DeleteRangeResponse> erase(const std::string& key, const EraseParameters& how,
                                                              const CallOptions& options = {}) {
    return call(erase_request(key, how), options);
  }
  // Returns INVALID_ARGUMENT for an empty prefix, so that an unset variable can't delete all keys.
  [[nodiscard]] absl::StatusOr<pb::DeleteRangeResponse> erase_prefix(const std::string& prefix,
                                                                     const CallOptions& options = {});
  template <class = void>
  [[nodiscard]] absl::StatusOr<pb::DeleteRangeResponse> erase_prefix(const std::string& prefix,
                                                                     const EraseParameters& how,
                                                                     const CallOptions& options = {}) {
    if (prefix.empty()) return empty_prefix_error();
    return call(erase_prefix_request(prefix, how), options);
  }

  // Executes a transaction of txn.h. The response's succeeded() says whether its conditions held.
  [[nodiscard]] absl::StatusOr<pb::TxnResponse> commit(const Txn& txn, const CallOptions& options = {});
  // Discards the history of all keys before `revision`.
  [[nodiscard]] absl::Status compact(int64_t revision, const CallOptions& options = {});

  // Watches keys, and returns when the server has created the watch. The stream continues after lost connections,
  // without gaps or duplicates. It ends if the server cancels the watch: the last message then has `canceled` set, and
  // `compact_revision` if events were lost to a compaction. The timeout is for the creation alone.
  Stream<pb::WatchResponse> watch(const pb::WatchCreateRequest& request, const CallOptions& options = {});
  Stream<pb::WatchResponse> watch(const std::string& key, const CallOptions& options = {});
  template <class = void>
  Stream<pb::WatchResponse> watch(const std::string& key, const WatchParameters& how, const CallOptions& options = {}) {
    return watch(watch_request(key, how), options);
  }
  Stream<pb::WatchResponse> watch_prefix(const std::string& prefix, const CallOptions& options = {});
  template <class = void>
  Stream<pb::WatchResponse> watch_prefix(const std::string& prefix, const WatchParameters& how,
                                         const CallOptions& options = {}) {
    return watch(watch_prefix_request(prefix, how), options);
  }
  // Requests a progress notification, which all watches receive. Returns FAILED_PRECONDITION if there is no watch.
  [[nodiscard]] absl::Status request_progress();

  // Creates a lease and returns its ID. `ttl` is rounded up to seconds, and to the server's minimum (2 s by default).
  // The lease expires after that time unless it is renewed.
  [[nodiscard]] absl::StatusOr<int64_t> grant(BoundedDuration ttl, const CallOptions& options = {});
  // Ends a lease and deletes its keys. Returns NOT_FOUND if it doesn't exist.
  [[nodiscard]] absl::Status revoke(int64_t lease, const CallOptions& options = {});
  // Returns the time until a lease expires, or NOT_FOUND if it doesn't exist.
  [[nodiscard]] absl::StatusOr<std::chrono::seconds> time_to_live(int64_t lease, const CallOptions& options = {});
  // Renews a lease until the stream is destroyed. The messages needn't be read; the oldest ones are dropped. The stream
  // ends with NOT_FOUND if the lease has expired or was revoked.
  Stream<pb::LeaseKeepAliveResponse> keep_alive(int64_t lease);
  // Renews a lease once. Returns NOT_FOUND if it doesn't exist.
  [[nodiscard]] absl::StatusOr<pb::LeaseKeepAliveResponse> keep_alive_once(int64_t lease,
                                                                           const CallOptions& options = {});

  // Reads a member's database, followed by its SHA-256 hash. The stream ends with DATA_LOSS if that hash is missing or
  // wrong, so keep the bytes only if its status() is OK. A broken snapshot isn't resumed.
  Stream<pb::SnapshotResponse> snapshot(const CallOptions& options = {});
  Stream<pb::RangeStreamResponse> range_stream(const pb::RangeRequest& request, const CallOptions& options = {});

  std::vector<std::string> endpoints() const;
  void set_endpoints(std::vector<std::string> endpoints);
  // Monotonic time, for timeouts of operations with several calls.
  std::chrono::nanoseconds now() const;
  // Replaces the endpoints by the client URLs of all started voting members.
  [[nodiscard]] absl::Status sync(const CallOptions& options = {});
  // Queries all endpoints for their etcd version, so that a program can reject an old cluster. The timeout is
  // for each of them.
  [[nodiscard]] absl::StatusOr<Version> oldest_version(const CallOptions& options = {});

  // For the library's own classes.
  struct Core;
  Core& core() { return *core_; }

 private:
  [[nodiscard]] static absl::Status empty_prefix_error();
  [[nodiscard]] absl::Status call(const char* path, Retry retry, const google::protobuf::MessageLite& request,
                                  google::protobuf::MessageLite& response, const CallOptions& options);

  void start(const char* path, Retry retry, const google::protobuf::MessageLite& request,
             std::unique_ptr<google::protobuf::MessageLite> response, const CallOptions& options,
             std::function<void(const absl::Status&, google::protobuf::MessageLite&)> done);

  std::unique_ptr<Core> core_;
};

// Returns why no endpoint could be reached, if that made a call fail; otherwise "". A call without a connection ends
// with DEADLINE_EXCEEDED, which alone doesn't explain much.
[[nodiscard]] std::string connection_error(const absl::Status& status);

}  // namespace holdfast::client
