// Counts gRPC calls, messages and bytes: grpc_server_* and etcd_network_client_grpc_* (MET-34, MET-14). prepare()
// creates all series, so a call only needs an index to find them. StreamFailures counts and logs streams that failed
// while receiving.
#pragma once

#include <array>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "base/log.h"
#include "env/metrics.h"
#include "grpc/grpc_server.h"
#include "monitor/traffic.h"

namespace holdfast::rpc {

// Counts and logs streams that failed while receiving (MET-14; etcd v3rpc/metrics.go streamFailures). etcd also counts
// failures of "send", but here a session's write can't fail. Thread-safe. As in etcd, a series appears with its first
// failure.
class StreamFailures {
 public:
  StreamFailures(env::Metrics& metrics, Logger& log) : metrics_(metrics), log_(log) {}

  // Records that receiving on a stream failed with `reason`. `api` is "watch" or "lease-keepalive"; `request` is the
  // name of its messages in the server log. Ignores streams that were cancelled, passed their deadline or lost their
  // connection.
  void on_receive(std::string_view api, std::string_view request, const absl::Status& reason) const;

 private:
  env::Metrics& metrics_;
  Logger& log_;
};

enum class Histograms : uint8_t { off, on };  // --metrics basic | extensive

class GrpcMetrics : public grpc::GrpcObserver {
 public:
  GrpcMetrics(env::Metrics& metrics, Histograms histograms);

  // Creates the metric series for each method of `server`. Must be called after all methods are registered and before
  // the first call.
  void prepare(const grpc::GrpcServer& server);
  // Makes this object also count requests by key prefix and by client, in `traffic`. `user_of` returns the name of a
  // call's user. Must be called before prepare().
  void count_traffic(monitor::Traffic& traffic, std::function<std::string(const grpc::Call&)> user_of);
  // Counts one request message of a stream in the Traffic given to count_traffic(), if any. Unary calls are counted by
  // call_handled().
  void count_message(const grpc::Call& call, monitor::RequestKind kind, std::string_view key, size_t bytes) const;

  void call_started(const grpc::MethodInfo& method) override;
  void message_received(const grpc::MethodInfo& method, size_t bytes) override;
  void message_sent(const grpc::MethodInfo& method, size_t bytes) override;
  void call_handled(const grpc::Call& call, const grpc::CallSummary& summary) override;

 private:
  static constexpr size_t kCodes = 17;
  // How Traffic counts the calls of a method.
  struct Counting {
    enum class Key : uint8_t { none, first_field, txn };
    bool counted = false;
    bool timed = false;
    monitor::RequestKind kind = monitor::RequestKind::other;
    Key key = Key::none;
  };
  static Counting counting_of(const grpc::MethodInfo& method);
  void name_user(const grpc::Call& call) const;

  struct Method {
    env::Counter* started;
    env::Counter* received;
    env::Counter* sent;
    std::array<env::Counter*, kCodes> handled;
    env::Histogram* seconds = nullptr;
    Counting counting;
  };

  env::Metrics& metrics_;
  const Histograms histograms_;
  env::Counter& received_bytes_;
  env::Counter& sent_bytes_;
  monitor::Traffic* traffic_ = nullptr;
  std::function<std::string(const grpc::Call&)> user_of_;
  std::vector<Method> methods_;  // by MethodInfo::index; constant after prepare()
};

}  // namespace holdfast::rpc
