// LibraryClient runs the client library (src/client/client) in a simulated process, over simulated connections to the
// machines. serve_call() stands in for the gRPC layer of a member, which needs real sockets.
// encode() and decode() convert the messages.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "api/call.h"
#include "base/check.h"
#include "client/async_client.h"
#include "sim/knobs.h"
#include "sim/machine.h"
#include "sim/slow_reading.h"

namespace holdfast::sim {

inline constexpr const char* kPassword = "password";  // of all users
inline constexpr const char* kKeepAlivePath = "/etcdserverpb.Lease/LeaseKeepAlive";

using EncodedRequest = client::AsyncClient::Request;

template <class Message>
EncodedRequest encode(const Message& message) {
  const auto method = client::method_of(&message);
  return {method.path, method.retry, client::serialize_small(message)};
}

// `bytes` must be valid.
template <class Message>
Message decode(const std::string& bytes) {
  Message message;
  CHECK(message.ParseFromString(bytes));
  return message;
}

// Executes a unary call, or one keep-alive. Must be called on machine.rpc(), and calls `done` there at most once:
// never, if the process exits first. A method that no simulated client uses is a failed CHECK. Large
// responses are read slowly, and some ranges are served as a RangeStream.
void serve_call(Machine& machine, const api::CallContext& context, std::string_view path, std::string request,
                Responded done);

// Its endpoints are the names of all machines. A connection keeps the order of its messages. After a message was lost
// (ClientKnobs) or the member has exited, it carries nothing, and the client notices that within a second.
//
// The scheduler must not run after the client's destruction.
class LibraryClient {
 public:
  // Without a user, the client doesn't log in.
  LibraryClient(SimScheduler& scheduler, std::vector<std::unique_ptr<Machine>>& machines, const ClientKnobs& knobs,
                uint64_t seed, const std::string& user);
  ~LibraryClient();

  // Makes a unary call on the client's executor. The destructor drops `done` without calling it.
  void call(EncodedRequest request, client::CallOptions options, Responded done);

  // Must be used on its executor.
  client::AsyncClient& library() { return *library_; }

 private:
  SimClock clock_;
  SimProcess process_;
  std::unique_ptr<client::Transport> transport_;
  std::unique_ptr<client::AsyncClient> library_;
};

}  // namespace holdfast::sim
