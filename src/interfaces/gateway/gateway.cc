#include "gateway/gateway.h"

#include <utility>

#include "absl/strings/str_split.h"
#include "api/routes.h"
#include "base/check.h"
#include "base/errors.h"
#include "fmt/format.h"
#include "gateway/gateway_calls.h"
#include "gateway/gateway_metadata.h"
#include "google/protobuf/descriptor.h"
#include "http/websocket.h"
#include "monitor.pb.h"
#include "rpc.pb.h"
#include "v3election.pb.h"
#include "v3lock.pb.h"

namespace holdfast::gateway {

namespace {

absl::Status routing_error(int status) {
  if (status == 405) return make_status(absl::StatusCode::kUnimplemented, "Method Not Allowed");
  return make_status(absl::StatusCode::kNotFound, "Not Found");
}

bool wants_websocket(const http::HttpRequest& request) {
  return request.version == 11 && http::has_token(request.field("connection").value_or(""), "upgrade") &&
         http::has_token(request.field("upgrade").value_or(""), "websocket");
}

}  // namespace

Gateway::Gateway(const grpc::GrpcServer& server, Logger& log, Options options)
    : server_(server), log_(log), options_(options), streams_(std::make_unique<OpenStreams>()) {
  // A descriptor can only be found by name after its file was linked in and loaded.
  (void)etcdserverpb::PutRequest::descriptor();
  (void)holdfastpb::TopRequest::descriptor();
  (void)v3lockpb::LockRequest::descriptor();
  (void)v3electionpb::LeaderRequest::descriptor();
  for (const api::Route& route : api::kRoutes) {
    if (route.json_paths.empty()) continue;
    const size_t slash = route.path.rfind('/');
    for (const std::string& path : std::vector<std::string>(absl::StrSplit(std::string(route.json_paths), ' ')))
      add(fmt::format("/v3/{}", path), route.path.substr(1, slash - 1), route.path.substr(slash + 1));
  }
}

Gateway::~Gateway() = default;

void Gateway::end_streams(Streams which) {
  streams_->end(which, make_status(absl::StatusCode::kUnavailable, "error reading from server: EOF"));
}

void Gateway::add(std::string path, std::string_view service, std::string_view method) {
  const auto* descriptor =
      google::protobuf::DescriptorPool::generated_pool()->FindMethodByName(fmt::format("{}.{}", service, method));
  CHECK(descriptor != nullptr, "no such method: {}.{}", service, method);
  const grpc::MethodKind kind = !descriptor->server_streaming()  ? grpc::MethodKind::unary
                                : descriptor->client_streaming() ? grpc::MethodKind::bidi_stream
                                                                 : grpc::MethodKind::server_stream;
  routes_.emplace(std::move(path), Route{fmt::format("/{}/{}", service, method), descriptor, kind});
}

const Gateway::Route* Gateway::find(std::string_view path) const {
  constexpr std::string_view kBeta = "/v3beta/";
  const auto it =
      path.starts_with(kBeta) ? routes_.find(fmt::format("/v3/{}", path.substr(kBeta.size()))) : routes_.find(path);
  return it == routes_.end() ? nullptr : &it->second;
}

void Gateway::handle(const std::string& path, http::HttpExchangeRef exchange, http::HttpFields common) const {
  const Route* route = find(path);
  const http::HttpRequest& request = exchange->request();
  if (wants_websocket(request))
    return open_websocket({server_, route, options_.max_json_bytes, *streams_, options_.readers}, std::move(exchange),
                          std::move(common), log_);
  const int refused = route == nullptr ? 404 : request.method != "POST" ? 405 : 0;
  if (refused != 0) {
    auto out = make_http_out(exchange, std::move(common));
    return out->fail(routing_error(refused));
  }
  const GatewayTarget target{server_, route, options_.max_json_bytes, *streams_, options_.readers};
  if (route->kind == grpc::MethodKind::unary) return call_unary(target, std::move(exchange), std::move(common));
  auto call = open_stream(target, exchange->executor(), exchange->request(), exchange->peer(), {},
                          make_http_out(exchange, std::move(common)));
  call->feed(exchange->request().body);
  call->end_of_input();
}

std::unique_ptr<http::HttpBodySink> Gateway::receive(const std::string& path, const http::HttpExchangeRef& exchange,
                                                     http::HttpFields common) const {
  const Route* route = find(path);
  if (route == nullptr || route->kind != grpc::MethodKind::bidi_stream || exchange->request().method != "POST")
    return nullptr;
  return receive_stream({server_, route, options_.max_json_bytes, *streams_, options_.readers}, exchange,
                        std::move(common));
}

}  // namespace holdfast::gateway
