#include "peer/peer_endpoints.h"

#include <algorithm>
#include <array>
#include <charconv>
#include <memory>
#include <utility>
#include <vector>

#include "api/routes.h"
#include "base/errors.h"
#include "fmt/format.h"
#include "http/http1_session.h"
#include "http/http_replies.h"
#include "json/reader.h"
#include "membership/cluster.h"
#include "membership/version.h"
#include "mvcc/store.h"
#include "peer/headers.h"

namespace holdfast::peer {

namespace {

// Appends `,"name":value`. Go leaves out zero values.
void append_nonzero(std::string& out, std::string_view name, int64_t value) {
  if (value == 0) return;
  if (!out.empty() && out.back() != '{') out += ',';
  out += fmt::format("\"{}\":{}", name, value);
}

}  // namespace

std::string hash_request_json(Revision revision) {
  std::string json = "{";
  append_nonzero(json, "revision", revision.value);
  return json + '}';
}

std::string hash_response_json(const mvcc::HashResult& hash) {
  std::string json = "{\"header\":{";
  append_nonzero(json, "revision", hash.current_revision.value);
  json += '}';
  append_nonzero(json, "hash", hash.hash);
  append_nonzero(json, "compact_revision", hash.compact_revision.value);
  append_nonzero(json, "hash_revision", hash.hash_revision.value);
  return json + '}';
}

std::optional<Revision> parse_hash_request(std::string_view json) {
  Revision revision;
  json::JsonReader reader(json);
  const bool ok = reader.object([&](std::string_view name, json::JsonReader& value) {
    return json::same_name(name, "revision") ? value.number(revision.value) : value.skip();
  });
  return ok && reader.at_end() ? std::optional(revision) : std::nullopt;
}

std::optional<mvcc::HashResult> parse_hash_response(std::string_view json) {
  mvcc::HashResult hash;
  uint64_t crc = 0;
  json::JsonReader reader(json);
  const auto header = [&](std::string_view name, json::JsonReader& value) {
    return json::same_name(name, "revision") ? value.number(hash.current_revision.value) : value.skip();
  };
  const bool ok = reader.object([&](std::string_view name, json::JsonReader& value) {
    if (json::same_name(name, "header")) return value.object(header);
    if (json::same_name(name, "hash")) return value.unsigned_number(crc);
    if (json::same_name(name, "compact_revision")) return value.number(hash.compact_revision.value);
    if (json::same_name(name, "hash_revision")) return value.number(hash.hash_revision.value);
    return value.skip();
  });
  if (!ok || !reader.at_end() || crc > UINT32_MAX) return std::nullopt;
  hash.hash = static_cast<uint32_t>(crc);
  return hash;
}

namespace {
constexpr std::string_view kJson = "application/json";
// Timeout of GET /downgrade/enabled. A joining member sends this request and treats a missing response as "no". It may
// be the very member that this one needs for its quorum: with etcd's 7 s the leader would have stepped down before it
// joins. A read index round is repeated after the same time.
constexpr env::Duration kDowngradeResponseMax = std::chrono::milliseconds(500);
}  // namespace

PeerEndpoints::PeerEndpoints(RaftTransport& transport, Logger& log, size_t posted_bytes_max, MemberGate* gate)
    : transport_(transport), log_(log), gate_(gate), raft_(transport, posted_bytes_max, gate) {
  // These ask the gate themselves, after the checks that tell a removed member or another cluster what it is.
  for (const std::string_view path :
       std::array<std::string_view, 4>{"/raft", "/raft/probing", "/raft/snapshot", kStreamPrefix})
    handlers_[std::string(path)] = [this](http::HttpExchangeRef exchange) { raft_.handle(std::move(exchange)); };
  if (gate != nullptr) add(kProofsPath, [gate](const http::HttpExchangeRef& e) { gate->serve_proofs(e); });
  add("/members", [this](const http::HttpExchangeRef& e) { serve_members(e); });
  add("/version", [this](const http::HttpExchangeRef& e) { serve_version(e); });
  add("/downgrade/enabled", [this](http::HttpExchangeRef e) { serve_downgrade_enabled(std::move(e)); });
  add(kHashKvPath, [this](http::HttpExchangeRef e) { serve_hash_kv(std::move(e)); });
}

void PeerEndpoints::use(const Parts& parts) { parts_.emplace(parts); }

void PeerEndpoints::add(std::string path, Handler handler) {
  const api::Route* const route = api::find_route(api::kPeerPort, path);
  CHECK(route != nullptr, "{} has no row in api/routes.h", path);
  if (gate_ != nullptr && route->allowed == api::Allowed::member)
    handler = [this, guarded = std::move(handler)](const http::HttpExchangeRef& exchange) {
      gate_->admit(exchange, [&guarded, exchange] { guarded(exchange); });
    };
  handlers_[std::move(path)] = std::move(handler);
}

void PeerEndpoints::handle(http::HttpExchangeRef exchange) {
  const http::HttpRequest& request = exchange->request();
  if (const auto clean = http::clean_target(request)) return http::redirect({std::move(exchange), {}}, *clean);
  const std::string_view path = request.path();
  if (const auto exact = handlers_.find(path); exact != handlers_.end()) return exact->second(std::move(exchange));
  // The path names a subtree, but lacks its final slash: redirect.
  if (std::string target = fmt::format("{}/", path); handlers_.contains(target)) {
    if (!request.query().empty()) target.append("?").append(request.query());
    return http::redirect({std::move(exchange), {}}, target);
  }
  // Like Go's ServeMux, use the longest path prefix that has a handler.
  for (size_t slash = path.rfind('/'); slash != std::string_view::npos && slash > 0; slash = path.rfind('/', slash - 1))
    if (const auto path_prefix = handlers_.find(path.substr(0, slash + 1)); path_prefix != handlers_.end())
      return path_prefix->second(std::move(exchange));
  http::HttpReply(std::move(exchange), {}).not_found();
}

std::unique_ptr<http::HttpBodySink> PeerEndpoints::receive(const http::HttpExchangeRef& exchange) {
  return handlers_.contains(exchange->request().path()) ? raft_.receive(exchange) : nullptr;
}

void PeerEndpoints::serve_members(const http::HttpExchangeRef& exchange) {
  if (!http::HttpReply(exchange, {}).require_method("GET")) return;
  std::vector<membership::MemberRecord> members;
  const auto cluster = parts_->member.cluster();
  for (const auto& [id, member] : cluster->members()) members.push_back(member);
  // The same order as etcd's MembersByPeerURLs.
  std::stable_sort(members.begin(), members.end(), [](const auto& a, const auto& b) {
    return !a.peer_urls.empty() && !b.peer_urls.empty() && a.peer_urls.front() < b.peer_urls.front();
  });
  std::string body = "[";
  for (const membership::MemberRecord& member : members) {
    if (body.size() > 1) body += ',';
    body += membership::to_json(member);
  }
  body += "]\n";
  exchange->respond(200, {{"Content-Type", std::string(kJson)}, cluster_field(self())}, std::move(body));
}

void PeerEndpoints::serve_version(const http::HttpExchangeRef& exchange) {
  if (!http::HttpReply(exchange, {}).require_method("GET")) return;
  CHECK(parts_.has_value());
  const auto version = parts_->member.cluster()->version();
  const std::string storage = parts_->member.storage_version();
  exchange->respond(200, {{"Content-Type", std::string(kJson)}, {std::string(kHoldfastField), "true"}},
                    fmt::format(R"({{"etcdserver":"{}","etcdcluster":"{}","storage":"{}"}})",
                                membership::limited_server_version(parts_->max_cluster_version, version),
                                version ? version->to_string() : "not_decided", storage.empty() ? "unknown" : storage));
}

void PeerEndpoints::serve_downgrade_enabled(http::HttpExchangeRef exchange) {
  if (!http::HttpReply(exchange, {}).require_method("GET")) return;
  env::Executor& thread = exchange->executor();
  if (!exchange->peer().may_start_request(exchange->request_bytes()))
    return reply_error(*exchange, self(), 429, text(EtcdError::too_many_requests));
  const consensus::CallContext context{
      .reply_on = &thread, .deadline = thread.now() + kDowngradeResponseMax, .client = exchange.get()};
  // NOLINTNEXTLINE(bugprone-unchecked-optional-access): requests are routed here only once the member is attached
  parts_->reader.wait_read(context, [this, exchange](const absl::Status& status) {
    const std::string_view why = is(status, EtcdError::timeout) ? "context deadline exceeded" : message(status);
    if (!status.ok()) return reply_error(*exchange, self(), 500, fmt::format("failed linearized read: {}", why));
    const bool enabled = parts_->member.cluster()->downgrade().enabled;
    exchange->respond(200, {{"Content-Type", "text/plain"}, cluster_field(self())}, enabled ? "true" : "false");
  });
}

void PeerEndpoints::serve_hash_kv(http::HttpExchangeRef exchange) {
  if (!http::HttpReply(exchange, {}).require_method("GET")) return;
  const auto cluster = exchange->request().field("X-Etcd-Cluster-Id");
  if (cluster && !cluster->empty() && *cluster != hex_id(self().cluster.value))
    return reply_plain_error(*exchange, 412, kClusterIdMismatch);
  constexpr size_t kBodyBytesMax = 4096;  // it stays in memory until the run begins, even if the peer leaves
  const std::string& body = exchange->request().body;
  const auto revision = body.size() <= kBodyBytesMax ? parse_hash_request(body) : std::nullopt;
  if (!revision) return reply_plain_error(*exchange, 400, "error unmarshalling request");
  hashes_.join(revision->value, {.reply_on = &exchange->executor()}, *exchange,
               [this, exchange, revision](const absl::StatusOr<mvcc::HashResult>& hash) {
                 if (exchange->cancelled()) return;
                 if (!hash.ok()) {
                   log_.warn("failed to get hashKV",
                             {{"requested-revision", *revision}, {"error", message(hash.status())}});
                   return reply_plain_error(*exchange, 400, message(hash.status()));
                 }
                 exchange->respond(200, {{"Content-Type", std::string(kJson)}, cluster_field(self())},
                                   hash_response_json(*hash));
               });
}

namespace {

constexpr std::string_view kBearer = "Bearer ";

// etcd uses other error texts between members than in its RPCs.
void refuse(http::HttpExchange& exchange, const Identity& self, const absl::Status& status) {
  if (is(status, EtcdError::member_not_found)) return reply_error(exchange, self, 404, "membership: ID not found");
  if (is(status, EtcdError::member_not_learner))
    return reply_error(exchange, self, 412, "membership: can only promote a learner member");
  if (is(status, EtcdError::learner_not_ready))
    return reply_error(exchange, self, 412, text(EtcdError::learner_not_ready));
  exchange.respond(500, {{"Content-Type", "application/json"}, cluster_field(self)},
                   "{\"message\":\"Internal Server Error\"}");
}

}  // namespace

PeerEndpoints::Handler promote_endpoint(const Identity& self, server::MembershipChanges& membership,
                                        IdentifyToken identify, Logger& log) {
  return [&self, &membership, identify = std::move(identify), &log](http::HttpExchangeRef exchange) {
    if (!http::HttpReply(exchange, {}).require_method("POST")) return;
    const std::string_view path = exchange->request().path();
    const std::string_view digits = path.substr(std::string_view(kPromotePath).size());
    uint64_t id = 0;
    const auto [end, error] = std::from_chars(digits.data(), digits.data() + digits.size(), id);
    if (error != std::errc() || end != digits.data() + digits.size())
      return reply_error(*exchange, self, 404, fmt::format("member {} not found in cluster", digits));
    std::string token(exchange->request().field("Authorization").value_or(""));
    if (token.starts_with(kBearer)) token.erase(0, kBearer.size());  // from etcd members
    const absl::StatusOr<auth::Caller> caller = identify(token, exchange->peer().certificate_verified);
    if (!caller.ok()) return refuse(*exchange, self, caller.status());
    membership.promote({.reply_on = &exchange->executor(), .caller = *caller, .client = exchange.get()}, MemberId(id),
                       std::move(token),
                       [&self, &log, exchange, id](const absl::StatusOr<server::MembershipChanges::Members>& members) {
                         if (members.ok())
                           return exchange->respond(200, {{"Content-Type", "application/json"}, cluster_field(self)},
                                                    membership::to_json(*members));
                         log.warn("failed to promote a member",
                                  {{"member-id", MemberId(id)}, {"error", message(members.status())}});
                         refuse(*exchange, self, members.status());
                       });
  };
}

PeerEndpoints::Handler status_endpoint(std::function<cluster::MemberStatus()> status) {
  return [status = std::move(status)](const http::HttpExchangeRef& exchange) {
    if (!http::HttpReply(exchange, {}).require_method("GET")) return;
    exchange->respond(200, {{"Content-Type", std::string(kJson)}}, cluster::to_json(status()) + "\n");
  };
}

namespace {
void audit_repair(api::Auditor& auditor, const http::HttpExchange& exchange, const absl::Status& status) {
  const auto request = cluster::decode_repair_request(exchange.request().body);
  if (!request || request->kind == cluster::RepairRequest::Kind::summary) return;
  const api::Auditor::Event event{.method = kRepairPath,
                                  .client = &exchange,
                                  .status = status,
                                  .member = request->member,
                                  .detail = name(request->kind)};
  status.ok() ? auditor.on_allowed(event) : auditor.on_refused(event);
}

void serve_repair(auto& source, api::Auditor* auditor, const http::HttpExchangeRef& exchange) {
  if (!http::HttpReply(exchange, {}).require_method("POST")) return;
  const std::string_view request = exchange->request().body;
  source.respond(request, [auditor, exchange = exchange](absl::StatusOr<std::string> response) mutable {
    if (auditor != nullptr) audit_repair(*auditor, *exchange, response.status());
    env::Executor& thread = exchange->executor();
    thread.post([exchange = std::move(exchange), response = std::move(response)]() mutable {
      if (!response.ok()) return reply_plain_error(*exchange, 503, message(response.status()));
      exchange->respond(200, {{"Content-Type", "application/octet-stream"}}, *std::move(response));
    });
  });
}
}  // namespace

net::ChooseProtocol WaitingEndpoints::choose_protocol() {
  return [this](net::Connection& connection, std::string_view begin) -> std::optional<std::unique_ptr<net::Protocol>> {
    const bool is_for_waiting = begin.starts_with(fmt::format("GET {} ", kStatusPath)) ||
                                begin.starts_with(fmt::format("POST {} ", kRepairPath)) ||
                                begin.starts_with(fmt::format("GET {}", kStreamPrefix));
    if (is_for_waiting ? finder_ == nullptr && repair_ == nullptr
                       : !begin.starts_with(fmt::format("POST {} ", kProofsPath)))
      return std::nullopt;
    return std::make_unique<http::Http1Session>(connection, *this, options_);
  };
}

void WaitingEndpoints::handle(http::HttpExchangeRef exchange) {
  if (exchange->request().path() == kProofsPath) return gate_.serve_proofs(exchange);
  if (startup::DataRepair* repair = repair_; repair != nullptr && exchange->request().path() == kRepairPath)
    return gate_.admit(exchange, [this, repair, exchange] { serve_repair(*repair, auditor_, exchange); });
  startup::AutoFinder* const finder = finder_;
  if (const auto urls = membership::parse_urls(peer_urls_of(exchange->request())); urls.ok() && finder != nullptr)
    finder->on_call_from(*urls);
  const cluster::MemberStatus status = finder != nullptr ? finder->status() : cluster::MemberStatus();
  if (exchange->request().path() != kStatusPath || !status.id)
    return reply_plain_error(*exchange, 503, "the member hasn't started yet");
  exchange->respond(200, {{"Content-Type", std::string(kJson)}}, cluster::to_json(status) + "\n");
}

PeerEndpoints::Handler repair_endpoint(consensus::RepairSource& source, api::Auditor* auditor) {
  return [&source, auditor](const http::HttpExchangeRef& exchange) { serve_repair(source, auditor, exchange); };
}

}  // namespace holdfast::peer
