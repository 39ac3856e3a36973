#include "gateway/gateway.h"

#include <utility>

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

// Maps the JSON gateway's paths to gRPC methods, with the same paths as etcd (GW-02..05).
struct GatewayPath {
  const char* path;  // below /v3/
  const char* service;
  const char* method;
};

inline constexpr GatewayPath kGatewayPaths[] = {
    {"kv/range", "etcdserverpb.KV", "Range"},
    {"kv/put", "etcdserverpb.KV", "Put"},
    {"kv/deleterange", "etcdserverpb.KV", "DeleteRange"},
    {"kv/txn", "etcdserverpb.KV", "Txn"},
    {"kv/compaction", "etcdserverpb.KV", "Compact"},
    {"watch", "etcdserverpb.Watch", "Watch"},
    {"lease/grant", "etcdserverpb.Lease", "LeaseGrant"},
    {"lease/revoke", "etcdserverpb.Lease", "LeaseRevoke"},
    {"kv/lease/revoke", "etcdserverpb.Lease", "LeaseRevoke"},
    {"lease/keepalive", "etcdserverpb.Lease", "LeaseKeepAlive"},
    {"lease/timetolive", "etcdserverpb.Lease", "LeaseTimeToLive"},
    {"kv/lease/timetolive", "etcdserverpb.Lease", "LeaseTimeToLive"},
    {"lease/leases", "etcdserverpb.Lease", "LeaseLeases"},
    {"kv/lease/leases", "etcdserverpb.Lease", "LeaseLeases"},
    {"cluster/member/add", "etcdserverpb.Cluster", "MemberAdd"},
    {"cluster/member/remove", "etcdserverpb.Cluster", "MemberRemove"},
    {"cluster/member/update", "etcdserverpb.Cluster", "MemberUpdate"},
    {"cluster/member/list", "etcdserverpb.Cluster", "MemberList"},
    {"cluster/member/promote", "etcdserverpb.Cluster", "MemberPromote"},
    {"maintenance/alarm", "etcdserverpb.Maintenance", "Alarm"},
    {"maintenance/status", "etcdserverpb.Maintenance", "Status"},
    {"maintenance/defragment", "etcdserverpb.Maintenance", "Defragment"},
    {"maintenance/hash", "etcdserverpb.Maintenance", "Hash"},
    {"maintenance/hashkv", "etcdserverpb.Maintenance", "HashKV"},
    {"maintenance/snapshot", "etcdserverpb.Maintenance", "Snapshot"},
    {"maintenance/transfer-leadership", "etcdserverpb.Maintenance", "MoveLeader"},
    {"maintenance/downgrade", "etcdserverpb.Maintenance", "Downgrade"},
    {"auth/enable", "etcdserverpb.Auth", "AuthEnable"},
    {"auth/disable", "etcdserverpb.Auth", "AuthDisable"},
    {"auth/status", "etcdserverpb.Auth", "AuthStatus"},
    {"auth/authenticate", "etcdserverpb.Auth", "Authenticate"},
    {"auth/user/add", "etcdserverpb.Auth", "UserAdd"},
    {"auth/user/get", "etcdserverpb.Auth", "UserGet"},
    {"auth/user/list", "etcdserverpb.Auth", "UserList"},
    {"auth/user/delete", "etcdserverpb.Auth", "UserDelete"},
    {"auth/user/changepw", "etcdserverpb.Auth", "UserChangePassword"},
    {"auth/user/grant", "etcdserverpb.Auth", "UserGrantRole"},
    {"auth/user/revoke", "etcdserverpb.Auth", "UserRevokeRole"},
    {"auth/role/add", "etcdserverpb.Auth", "RoleAdd"},
    {"auth/role/get", "etcdserverpb.Auth", "RoleGet"},
    {"auth/role/list", "etcdserverpb.Auth", "RoleList"},
    {"auth/role/delete", "etcdserverpb.Auth", "RoleDelete"},
    {"auth/role/grant", "etcdserverpb.Auth", "RoleGrantPermission"},
    {"auth/role/revoke", "etcdserverpb.Auth", "RoleRevokePermission"},
    {"lock/lock", "v3lockpb.Lock", "Lock"},
    {"lock/unlock", "v3lockpb.Lock", "Unlock"},
    {"election/campaign", "v3electionpb.Election", "Campaign"},
    {"election/proclaim", "v3electionpb.Election", "Proclaim"},
    {"election/leader", "v3electionpb.Election", "Leader"},
    {"election/observe", "v3electionpb.Election", "Observe"},
    {"election/resign", "v3electionpb.Election", "Resign"},
    {"holdfast/overview", "holdfastpb.Monitor", "Overview"},
    {"holdfast/top", "holdfastpb.Monitor", "Top"},
    {"holdfast/usage", "holdfastpb.Monitor", "Usage"},
    {"holdfast/history", "holdfastpb.Monitor", "History"},
    {"holdfast/decode", "holdfastpb.Monitor", "Decode"},
};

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
  for (const GatewayPath& path : kGatewayPaths) add(fmt::format("/v3/{}", path.path), path.service, path.method);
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
