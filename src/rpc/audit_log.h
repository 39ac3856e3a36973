// AuditLog writes one JSON line for each gRPC call that changes users, roles, members, alarms or the cluster's
// settings, and for each call that is refused because of the caller's rights or password (--audit-log):
//   {"ts":"2026-01-02T15:04:05.000000Z","user":"root","remote":"10.0.0.1:40312","method":"/etcdserverpb.Auth/UserAdd",
//    "code":"OK","request":{"name":"ann"}}
// `request` is left out for refused calls that change no settings. Passwords and tokens are never written. Requests of
// the JSON gateway are gRPC calls, too. Each refused watcher has a line, although its stream continues.
//
// Thread-safe. Lines are written on an executor. If it falls behind by 4 MiB, lines are dropped and counted.
#pragma once

#include <functional>
#include <optional>
#include <string>

#include "absl/container/flat_hash_map.h"
#include "base/mutex.h"
#include "env/clock.h"
#include "env/executor.h"
#include "grpc/grpc_server.h"

namespace holdfast::rpc {

// Observes all calls, and passes them on to another observer.
class AuditLog final : public grpc::GrpcObserver {
 public:
  // `write` appends whole lines to the file. It is called on `writer`, and by the destructor.
  using Write = std::function<void(std::string_view lines)>;
  AuditLog(env::Executor& writer, Write write) : writer_(writer), write_(std::move(write)) {}
  ~AuditLog() override;  // `writer` must have been stopped

  // Returns true if the method changes users, roles, members, alarms or settings.
  static bool is_change(const grpc::MethodInfo& method);
  // Must be called when such a call is accepted: afterwards, the call may have made its own token invalid.
  void accepted(const grpc::Call& call, const std::string& user);
  // Logs a request that was refused inside a stream.
  void refused(const grpc::Call& call, absl::StatusCode code) { record(call, user_of_(call).value_or(""), code, ""); }

  // Must be called once, before the first call. `user_of` returns the user of a refused call: empty if it has
  // none, and nothing while auth is off.
  using UserOf = std::function<std::optional<std::string>(const grpc::Call&)>;
  void begin(grpc::GrpcObserver& next, UserOf user_of) {
    next_ = &next;
    user_of_ = std::move(user_of);
  }
  void call_started(const grpc::MethodInfo& method) override { next_->call_started(method); }
  void message_received(const grpc::MethodInfo& method, size_t bytes) override {
    next_->message_received(method, bytes);
  }
  void message_sent(const grpc::MethodInfo& method, size_t bytes) override { next_->message_sent(method, bytes); }
  void call_handled(const grpc::Call& call, const grpc::CallSummary& summary) override;

 private:
  void record(const grpc::Call& call, const std::string& user, absl::StatusCode code, const std::string& request);
  void append(std::string line);
  void flush();

  env::Executor& writer_;
  const Write write_;
  grpc::GrpcObserver* next_ = nullptr;
  UserOf user_of_;

  Mutex mutex_;
  absl::flat_hash_map<const grpc::Call*, std::string> users_
      ABSL_GUARDED_BY(mutex_);  // of accepted calls that change something
  std::string pending_ ABSL_GUARDED_BY(mutex_);
  size_t dropped_ ABSL_GUARDED_BY(mutex_) = 0;  // lines, not yet reported
  bool scheduled_ ABSL_GUARDED_BY(mutex_) = false;
};

}  // namespace holdfast::rpc
