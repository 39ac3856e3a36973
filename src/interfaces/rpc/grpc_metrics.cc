#include "rpc/grpc_metrics.h"

#include "base/check.h"
#include "base/errors.h"
#include "fmt/format.h"

namespace holdfast::rpc {

void StreamFailures::on_receive(std::string_view api, std::string_view request, const absl::Status& reason) const {
  if (reason.code() == absl::StatusCode::kCancelled || reason.code() == absl::StatusCode::kDeadlineExceeded ||
      reason.code() == absl::StatusCode::kUnavailable)
    return;
  log_.warn(fmt::format("failed to receive {} request from gRPC stream", request), {{"error", message(reason)}});
  metrics_
      .counter("etcd_network_server_stream_failures_total",
               "The total number of stream failures from the local server.",
               {{"Type", "receive"}, {"API", std::string(api)}})
      .increment();
}

namespace {

// Go's names for codes.Code.
constexpr const char* kCodeNames[] = {
    "OK",       "Canceled",       "Unknown",          "InvalidArgument",   "DeadlineExceeded",
    "NotFound", "AlreadyExists",  "PermissionDenied", "ResourceExhausted", "FailedPrecondition",
    "Aborted",  "OutOfRange",     "Unimplemented",    "Internal",          "Unavailable",
    "DataLoss", "Unauthenticated"};

const char* type_name(grpc::MethodKind kind) {
  switch (kind) {
    case grpc::MethodKind::unary:
      return "unary";
    case grpc::MethodKind::server_stream:
      return "server_stream";
    case grpc::MethodKind::client_stream:
      return "client_stream";
    case grpc::MethodKind::bidi_stream:
      return "bidi_stream";
  }
  return "unary";
}

// prometheus.DefBuckets.
const std::vector<double> kDefaultBuckets = {.005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10};

}  // namespace

GrpcMetrics::GrpcMetrics(env::Metrics& metrics, Histograms histograms)
    : metrics_(metrics),
      histograms_(histograms),
      received_bytes_(metrics.counter("etcd_network_client_grpc_received_bytes_total",
                                      "The total number of bytes received from grpc clients.")),
      sent_bytes_(metrics.counter("etcd_network_client_grpc_sent_bytes_total",
                                  "The total number of bytes sent to grpc clients.")) {}

void GrpcMetrics::prepare(const grpc::GrpcServer& server) {
  methods_.resize(server.method_count());
  for (size_t i = 0; i < methods_.size(); ++i) {
    const grpc::MethodInfo& info = server.method_at(i);
    CHECK(info.index == i);
    const env::Labels labels = {
        {"grpc_type", type_name(info.kind)}, {"grpc_service", info.service}, {"grpc_method", info.name}};
    Method& method = methods_[i];
    if (traffic_ != nullptr) method.counting = counting_of(info);
    method.started =
        &metrics_.counter("grpc_server_started_total", "Total number of RPCs started on the server.", labels);
    method.received = &metrics_.counter("grpc_server_msg_received_total",
                                        "Total number of RPC stream messages received on the server.", labels);
    method.sent = &metrics_.counter("grpc_server_msg_sent_total",
                                    "Total number of gRPC stream messages sent by the server.", labels);
    env::Labels with_code = labels;
    with_code.emplace_back("grpc_code", "");
    for (size_t code = 0; code < kCodes; ++code) {
      with_code.back().second = kCodeNames[code];
      method.handled[code] = &metrics_.counter(
          "grpc_server_handled_total",
          "Total number of RPCs completed on the server, regardless of success or failure.", with_code);
    }
    if (histograms_ == Histograms::on)
      method.seconds = &metrics_.histogram("grpc_server_handling_seconds",
                                           "Histogram of response latency (seconds) of gRPC that "
                                           "had been application-level handled by "
                                           "the server.",
                                           kDefaultBuckets, labels);
  }
}

void GrpcMetrics::call_started(const grpc::MethodInfo& method) { methods_[method.index].started->increment(); }

void GrpcMetrics::message_received(const grpc::MethodInfo& method, size_t bytes) {
  methods_[method.index].received->increment();
  received_bytes_.add(static_cast<double>(bytes));
}

void GrpcMetrics::message_sent(const grpc::MethodInfo& method, size_t bytes) {
  methods_[method.index].sent->increment();
  sent_bytes_.add(static_cast<double>(bytes));
}

void GrpcMetrics::call_handled(const grpc::Call& call, const grpc::CallSummary& summary) {
  const Method& method = methods_[call.method().index];
  const auto code = static_cast<size_t>(summary.code);
  method.handled[code < kCodes ? code : 2]->increment();
  if (method.seconds) method.seconds->observe(env::in_seconds(summary.duration));

  const Counting counting = method.counting;
  if (!counting.counted) return;
  const std::string_view bytes = static_cast<const grpc::UnaryCall&>(call).request();
  monitor::Traffic::Request request{
      .kind = counting.kind,
      .failed = summary.code != absl::StatusCode::kOk,
      .address = call.peer().address,
      .key = counting.key == Counting::Key::first_field ? monitor::key_of_request(bytes) : std::string_view(),
      .bytes = summary.bytes_received + summary.bytes_sent,
      .latency = counting.timed ? summary.duration : monitor::Traffic::kNotTimed};
  if (counting.key == Counting::Key::txn) request.key = monitor::key_of_txn(bytes, request.kind);
  if (traffic_->count(call.executor(), request)) name_user(call);
}

void GrpcMetrics::count_traffic(monitor::Traffic& traffic, std::function<std::string(const grpc::Call&)> user_of) {
  traffic_ = &traffic;
  user_of_ = std::move(user_of);
}

void GrpcMetrics::count_message(const grpc::Call& call, monitor::RequestKind kind, std::string_view key,
                                size_t bytes) const {
  if (traffic_ != nullptr &&
      traffic_->count(call.executor(), {.kind = kind, .address = call.peer().address, .key = key, .bytes = bytes}))
    name_user(call);
}

void GrpcMetrics::name_user(const grpc::Call& call) const {
  traffic_->name_user(call.executor(), call.peer().address, user_of_(call));
}

GrpcMetrics::Counting GrpcMetrics::counting_of(const grpc::MethodInfo& method) {
  const std::string& name = method.name;
  // A lock or a defragmentation may take any time, which says nothing about the member's speed.
  Counting counting{
      .counted = method.kind == grpc::MethodKind::unary,
      .timed = (method.service == "etcdserverpb.KV" && name != "Compact") || method.service == "etcdserverpb.Lease"};
  if (name == "Range") counting.kind = monitor::RequestKind::read;
  if (name == "Put" || name == "DeleteRange") counting.kind = monitor::RequestKind::write;
  if (name == "LeaseGrant") counting.kind = monitor::RequestKind::lease_grant;
  for (const char* with_key : {"Range", "Put", "DeleteRange", "Lock", "Unlock", "Campaign", "Leader"})
    if (name == with_key) counting.key = Counting::Key::first_field;
  if (name == "Txn") counting.key = Counting::Key::txn;
  return counting;
}

}  // namespace holdfast::rpc
