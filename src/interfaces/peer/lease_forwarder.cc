#include "peer/lease_forwarder.h"

#include <algorithm>
#include <utility>

#include "base/errors.h"
#include "base/wire.h"
#include "fmt/format.h"
#include "peer/dialer.h"
#include "peer/headers.h"

namespace holdfast::peer {

namespace {

// Calls `visit(field)` for each field. Returns false if the bytes aren't a valid message.
template <class Visit>
bool read_fields(std::string_view bytes, Visit visit) {
  wire::Reader reader(bytes);
  wire::Field field;
  while (reader.next(field)) visit(field);
  return reader.ok();
}

bool is_number(const wire::Field& field, uint32_t number) {
  return field.number == number && field.type == wire::Type::varint;
}
bool is_bytes(const wire::Field& field, uint32_t number) {
  return field.number == number && field.type == wire::Type::bytes;
}

// Look-ups are wrapped in an outer message (etcd leasepb.LeaseInternalRequest, LeaseInternalResponse).
std::optional<std::string_view> unwrap(std::string_view bytes) {
  std::optional<std::string_view> inner;
  if (!read_fields(bytes, [&](const wire::Field& f) {
        if (is_bytes(f, 1)) inner = f.bytes;
      }))
    return std::nullopt;
  return inner;
}

}  // namespace

std::string encode_renew_request(LeaseId id) {
  std::string out;
  wire::Writer(out).put_nonzero_int64(1, id.value);
  return out;
}

std::optional<LeaseId> decode_renew_request(std::string_view bytes) {
  LeaseId id;
  if (!read_fields(bytes, [&](const wire::Field& f) {
        if (is_number(f, 1)) id = LeaseId(f.as_int64());
      }))
    return std::nullopt;
  return id;
}

std::string encode_renew_response(LeaseId id, int64_t ttl) {
  std::string out;
  wire::Writer writer(out);
  writer.put_nonzero_int64(2, id.value);
  writer.put_nonzero_int64(3, ttl);
  return out;
}

std::optional<RenewResponse> decode_renew_response(std::string_view bytes) {
  RenewResponse reply;
  if (!read_fields(bytes, [&](const wire::Field& f) {
        if (is_number(f, 2)) reply.id = LeaseId(f.as_int64());
        if (is_number(f, 3)) reply.ttl = f.as_int64();
      }))
    return std::nullopt;
  return reply;
}

std::string encode_lookup_request(const LookupRequest& request) {
  std::string inner, out;
  wire::Writer writer(inner);
  writer.put_nonzero_int64(1, request.id.value);
  if (request.keys == server::LeaseKeys::included) writer.put_bool(2, true);
  wire::Writer(out).put_bytes(1, inner);
  return out;
}

std::optional<LookupRequest> decode_lookup_request(std::string_view bytes) {
  const auto inner = unwrap(bytes);
  if (!inner) return std::nullopt;
  LookupRequest request;
  if (!read_fields(*inner, [&](const wire::Field& f) {
        if (is_number(f, 1)) request.id = LeaseId(f.as_int64());
        if (is_number(f, 2)) request.keys = f.as_bool() ? server::LeaseKeys::included : server::LeaseKeys::left_out;
      }))
    return std::nullopt;
  return request;
}

std::string encode_lookup_response(LeaseId id, const server::LeaseInfo& info) {
  std::string inner, out;
  wire::Writer writer(inner);
  writer.put_bytes(1, {});  // an empty header
  writer.put_nonzero_int64(2, id.value);
  writer.put_nonzero_int64(3, info.ttl);
  writer.put_nonzero_int64(4, info.granted_ttl);
  for (const std::string& key : info.keys) writer.put_bytes(5, key);
  wire::Writer(out).put_bytes(1, inner);
  return out;
}

std::optional<LookupResponse> decode_lookup_response(std::string_view bytes) {
  const auto inner = unwrap(bytes);
  if (!inner) return std::nullopt;
  LookupResponse reply;
  if (!read_fields(*inner, [&](const wire::Field& f) {
        if (is_number(f, 2)) reply.id = LeaseId(f.as_int64());
        if (is_number(f, 3)) reply.info.ttl = f.as_int64();
        if (is_number(f, 4)) reply.info.granted_ttl = f.as_int64();
        if (is_bytes(f, 5)) reply.info.keys.emplace_back(f.bytes);
      }))
    return std::nullopt;
  return reply;
}

namespace {

// This many connections are opened as soon as they are needed. With a round trip of 1 ms, they carry 16,000 renewals a
// second. More are opened if a request would wait longer than kWaitMax.
constexpr size_t kFirstConnections = 16;
constexpr env::Duration kWaitMax = std::chrono::milliseconds(20);
constexpr size_t kLookUpBytesMax = 100 << 20;  // a response with a lease's keys; as in etcd
constexpr std::string_view kLeaseNotFound = "lease not found";
constexpr env::Duration kIdleMax = std::chrono::seconds(30);

absl::Status unreachable(std::string_view why) { return make_status(absl::StatusCode::kUnavailable, why); }

absl::StatusOr<std::string> read_response(const absl::Status& status, http::HttpResponse response) {
  if (!status.ok()) return status;
  if (response.status == 200) return std::move(response.body);
  // A reverse proxy in front of the leader has its own 404.
  if (response.status == 404 && response.body.starts_with(kLeaseNotFound)) return error(EtcdError::lease_not_found);
  return unreachable(fmt::format("lease: unknown error({})", response.body));
}

}  // namespace

LeaseForwarder::LeaseForwarder(net::IoThread& thread, TransportSettings settings, limits::Limit connections,
                               limits::ClientQuota& descriptors)
    : thread_(thread), settings_(std::move(settings)), connections_max_(connections), descriptors_(descriptors) {}

LeaseForwarder::~LeaseForwarder() = default;

void LeaseForwarder::stop() {
  stopped_ = true;
  thread_.cancel(std::exchange(close_timer_, 0));
  for (auto& [url, leader] : std::exchange(leaders_, {})) {
    for (Request& request : leader.waiting) request.on_response(error(EtcdError::stopped));
    for (Connection& connection : leader.idle) dispose(thread_, std::move(connection.client));
    for (auto& [client, connection] : leader.busy) dispose(thread_, std::move(connection.client));
  }
}

void LeaseForwarder::send_request(Question question, const char* path, std::string body, ResponseCallback on_response) {
  Request request{
      path, std::move(body), thread_.now() + question.call_timeout,
      [reply_on = question.reply_on, on_response = std::move(on_response)](absl::StatusOr<std::string> reply) mutable {
        reply_on->post([on_response = std::move(on_response), reply = std::move(reply)]() mutable {
          on_response(std::move(reply));
        });
      }};
  thread_.post([this, url = std::move(question.url), request = std::move(request)]() mutable {
    if (stopped_) return request.on_response(error(EtcdError::stopped));
    if (!parse_address(url)) return request.on_response(unreachable("no such URL can be dialled"));
    leaders_[url].waiting.push_back(std::move(request));
    send_waiting(url);
    if (close_timer_ == 0) close_timer_ = thread_.post_after(kIdleMax, [this] { close_unused(); });
  });
}

void LeaseForwarder::send_waiting(const std::string& url) {
  const auto found = leaders_.find(url);
  if (found == leaders_.end()) return;
  Leader& leader = found->second;
  while (!leader.waiting.empty()) {
    const bool late = leader.waiting.front().deadline <= thread_.now();
    if (!late && leader.idle.empty() && !connect(leader, url)) return;
    Request request = std::move(leader.waiting.front());
    leader.waiting.pop_front();
    if (late) {
      request.on_response(make_status(absl::StatusCode::kDeadlineExceeded, "i/o timeout"));
    } else {
      send(url, leader, std::move(request));
    }
  }
}

bool LeaseForwarder::connect(Leader& leader, const std::string& url) {
  const size_t open = leader.busy.size();
  const bool is_extra = open >= std::min<size_t>(kFirstConnections, connections_max_.value);
  if (is_extra && leader.round_trip * std::ssize(leader.waiting) <= kWaitMax * std::ssize(leader.busy)) return false;
  limits::ClientQuota::Loan descriptor = is_extra && open < connections_max_.value ? descriptors_.lend() : nullptr;
  if (is_extra && descriptor == nullptr) {
    connections_max_.count_action();
    return false;
  }
  const auto address = parse_address(url);
  CHECK(address.has_value());  // see send_request()
  leader.idle.push_back({make_client(thread_, settings_, *address, kLookUpBytesMax), std::move(descriptor), {}});
  return true;
}

void LeaseForwarder::send(const std::string& url, Leader& leader, Request request) {
  http::HttpClient* const client = leader.idle.back().client.get();
  leader.busy.emplace(client, std::move(leader.idle.back()));
  leader.idle.pop_back();
  const env::Instant sent = thread_.now();
  client->send({.method = "POST",
                .target = request.path,
                .fields = {{"Content-Type", "application/protobuf"}},
                .body = std::move(request.body),
                .timeout = std::max<env::Duration>(request.deadline - sent, std::chrono::milliseconds(1))},
               [this, url, client, sent, on_response = std::move(request.on_response)](
                   const absl::Status& status, http::HttpResponse response) mutable {
                 on_response(read_response(status, std::move(response)));
                 if (stopped_) return;
                 Leader& asked = leaders_.at(url);
                 asked.idle.push_back(std::move(asked.busy.extract(client).mapped()));
                 asked.idle.back().idle_since = thread_.now();
                 if (status.ok()) asked.round_trip = thread_.now() - sent;
                 if (!asked.waiting.empty()) thread_.post([this, url] { send_waiting(url); });
               });
}

void LeaseForwarder::close_unused() {
  const env::Instant now = thread_.now();
  for (auto& [url, leader] : leaders_)
    for (; !leader.idle.empty() && now - leader.idle.front().idle_since >= kIdleMax; leader.idle.pop_front())
      dispose(thread_, std::move(leader.idle.front().client));
  std::erase_if(leaders_, [](const auto& entry) {
    return entry.second.waiting.empty() && entry.second.idle.empty() && entry.second.busy.empty();
  });
  close_timer_ = leaders_.empty() ? 0 : thread_.post_after(kIdleMax, [this] { close_unused(); });
}

void LeaseForwarder::renew(Question question, UniqueFunction<void(absl::StatusOr<int64_t>)> done) {
  const LeaseId id = question.id;
  send_request(std::move(question), kLeasesPath, encode_renew_request(id),
               [id, done = std::move(done)](absl::StatusOr<std::string> body) mutable {
                 if (!body.ok()) return done(body.status());
                 const auto reply = decode_renew_response(*body);
                 if (!reply || reply->id != id) return done(unreachable("lease: renew id mismatch"));
                 done(reply->ttl);
               });
}

void LeaseForwarder::time_to_live(Question question, server::LeaseKeys keys,
                                  UniqueFunction<void(absl::StatusOr<server::LeaseInfo>)> done) {
  const LeaseId id = question.id;
  send_request(std::move(question), kLeasesInternalPath, encode_lookup_request({id, keys}),
               [id, done = std::move(done)](absl::StatusOr<std::string> body) mutable {
                 if (!body.ok()) return done(body.status());
                 auto reply = decode_lookup_response(*body);
                 if (!reply || reply->id != id) return done(unreachable("lease: TTL id mismatch"));
                 done(std::move(reply->info));
               });
}

namespace {

void reply(http::HttpExchange& exchange, std::string body) {
  exchange.respond(200, {{"Content-Type", "application/protobuf"}}, std::move(body));
}

bool is_acceptable(http::HttpExchange& exchange) {
  if (exchange.request().method != "POST") {
    reply_plain_error(exchange, 405, "Method Not Allowed");
    return false;
  }
  if (exchange.request().body.size() > kLeaseRequestBytesMax) {
    reply_plain_error(exchange, 413, "request body too large");
    return false;
  }
  return true;
}

// The status matters to the sender: it retries after most errors, but 404 is final.
void respond_with_error(http::HttpExchange& exchange, const absl::Status& status, int otherwise) {
  if (is(status, EtcdError::lease_not_found)) return reply_plain_error(exchange, 404, kLeaseNotFound);
  reply_plain_error(exchange, otherwise, message(status));
}

void renew(server::LeaseRequests& leases, const http::HttpExchangeRef& exchange) {
  if (!is_acceptable(*exchange)) return;
  const auto id = decode_renew_request(exchange->request().body);
  if (!id) return reply_plain_error(*exchange, 400, "error unmarshalling request");
  leases.renew_for_peer(exchange->executor(), *id, [exchange, id = *id](const absl::StatusOr<int64_t>& ttl) {
    if (!ttl.ok()) return respond_with_error(*exchange, ttl.status(), 400);
    reply(*exchange, encode_renew_response(id, *ttl));
  });
}

void look_up(server::LeaseRequests& leases, const http::HttpExchangeRef& exchange) {
  if (!is_acceptable(*exchange)) return;
  const auto request = decode_lookup_request(exchange->request().body);
  if (!request) return reply_plain_error(*exchange, 400, "error unmarshalling request");
  leases.time_to_live_for_peer(exchange->executor(), request->id, request->keys,
                               [exchange, id = request->id](const absl::StatusOr<server::LeaseInfo>& info) {
                                 if (!info.ok()) return respond_with_error(*exchange, info.status(), 500);
                                 reply(*exchange, encode_lookup_response(id, *info));
                               });
}

}  // namespace

void add_lease_endpoints(PeerEndpoints& endpoints, server::LeaseRequests& leases) {
  endpoints.add(kLeasesPath, [&leases](const http::HttpExchangeRef& e) { renew(leases, e); });
  endpoints.add(kLeasesInternalPath, [&leases](const http::HttpExchangeRef& e) { look_up(leases, e); });
}

}  // namespace holdfast::peer
