// CallGate checks each gRPC call before its method runs, and creates the context in which the method runs (etcd
// v3rpc/interceptor.go). There is no capability check (GEN-07), because every cluster version that a member can join
// supports the v3 API. ClientVersions counts the requests by client API version. Free functions return a call's token
// and validate UTF-8.
#pragma once

#include <array>
#include <atomic>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "api/call.h"
#include "base/mutex.h"
#include "consensus/member_info.h"
#include "consensus/request_path.h"
#include "env/metrics.h"
#include "grpc/grpc_call.h"
#include "grpc/grpc_server.h"
#include "rpc/replies.h"
#include "server/authenticator.h"

namespace holdfast::rpc {

// The clients of a cluster use few versions. Further ones are counted as "other".
inline constexpr size_t kClientVersionsMax = 100;
// Longer versions are counted as "other", too.
inline constexpr size_t kClientVersionBytesMax = 64;

// Counts requests by client version: etcd_server_client_requests_total{type, client_api_version} (GEN-10, MET-12).
// Clients choose the version text, so the number of series is limited. Counting compares with each known version.
// Thread-safe.
class ClientVersions {
 public:
  // `type` is "unary" or "stream".
  ClientVersions(env::Metrics& metrics, std::string type);
  ~ClientVersions();

  void count(std::string_view version);

 private:
  struct Series {
    std::string version;
    env::Counter* counter;
  };
  Series* find(std::string_view version) const;
  Series* add(std::string_view version);

  env::Metrics& metrics_;
  const std::string type_;
  // Filled from the front. A slot never changes once it is set.
  std::array<std::atomic<Series*>, kClientVersionsMax> series_{};
  Mutex mutex_;  // locked to add a series
};

// Same result as Go's utf8.ValidString.
bool is_valid_utf8(std::string_view text);

// Whether a learner may serve the call (GEN-08).
enum class OnLearner : uint8_t { refused, served };

// Whether a queue without its own limit may hold the call after its client has abandoned it. Only such calls are
// refused while the client's host has too many abandoned requests (docs/decisions/0114).
enum class MayQueue : uint8_t { no, yes };

// Returns the metadata "token", or else "authorization", each without "Bearer "; nothing if there is neither (GEN-11).
std::optional<std::string_view> token_of(const grpc::Call& call);

// Whether the common name of a verified client certificate identifies the user: --client-cert-auth (AUT-09).
enum class CommonName : uint8_t { ignored, is_user };

// Thread-safe.
class CallGate {
 public:
  // Without an authenticator, calls have no user: auth is off.
  CallGate(const consensus::MemberInfo& member, env::Metrics& metrics, const server::Authenticator* authenticator,
           CommonName common_name);

  // Returns an error if the call must be rejected: on a learner that doesn't serve it, with an invalid client version,
  // for keys on a fenced member, without a leader if the client requires one, or while its host has too many cancelled
  // requests that are still queued. Also counts the client's version.
  absl::Status admit(const grpc::UnaryCall& call, OnLearner on_learner, MayQueue may_queue = MayQueue::yes) {
    return admit(call, on_learner, may_queue, unary_);
  }
  absl::Status admit(const grpc::StreamCall& call, OnLearner on_learner, MayQueue may_queue = MayQueue::yes) {
    return admit(call, on_learner, may_queue, stream_);
  }
  // Returns the context for the method, or invalid_auth_token.
  absl::StatusOr<api::CallContext> context(const grpc::Call& call) const;
  // Returns a context without a user, for a method that needs none. Ignores the call's credentials.
  api::CallContext anonymous_context(const grpc::Call& call) const;
  // Returns the user that the call's certificate names, if any. A token takes precedence.
  std::optional<std::string_view> certificate_name(const grpc::Call& call) const;
  // For a call that is already running: returns permission_denied unless its caller still has `role` or the root role.
  // The token may have expired.
  absl::Status check_role_again(const auth::Caller& caller, std::string_view role) const;

  // Rejects a call with `status`, the error of context(). But if the call's token may come from a login that this member
  // hasn't applied yet, first catches up with the cluster, and retries the method if the token is valid then.
  void refuse_or_retry(const grpc::GrpcServer& server, const Replies& replies, grpc::UnaryCallRef call,
                       const absl::Status& status) const;

  // Wraps the stream handler `open`. If the caller's token may come from a login that this member hasn't applied yet,
  // the wrapper first catches up with the cluster, or ends the stream if it can't. `open` must still check the token.
  grpc::StreamHandler after_login(grpc::StreamHandler open) const;

  // True if the client requires that the cluster has a leader (GEN-09).
  static bool requires_leader(const grpc::Call& call);

 private:
  class WaitingSession;
  // Call it after context() has failed. Returns true if the token may only be too new for this member.
  bool awaits_login(const grpc::Call& call) const;
  absl::Status admit(const grpc::Call& call, OnLearner on_learner, MayQueue may_queue, ClientVersions& versions);

  const consensus::MemberInfo& member_;
  const server::Authenticator* const authenticator_;
  const CommonName common_name_;
  ClientVersions unary_;
  ClientVersions stream_;
};

}  // namespace holdfast::rpc
