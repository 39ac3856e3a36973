#include "peer/remote_calls.h"

#include <memory>
#include <utility>

#include "base/errors.h"
#include "fmt/format.h"
#include "json/reader.h"
#include "peer/dialer.h"
#include "peer/headers.h"
#include "peer/peer_endpoints.h"

namespace holdfast::peer {

namespace {

absl::Status unavailable(std::string_view text) { return make_status(absl::StatusCode::kUnavailable, text); }

http::HttpClientRequest get(std::string target) {
  http::HttpClientRequest request;
  request.target = std::move(target);
  return request;
}

absl::Status check_ok(const absl::StatusOr<http::HttpResponse>& response) {
  constexpr size_t kErrorBytesMax = 1000;
  if (!response.ok()) return response.status();
  if (response->status != 200)
    return unavailable(
        fmt::format("unexpected http status {}: {}", response->status, response->body.substr(0, kErrorBytesMax)));
  return absl::OkStatus();
}

}  // namespace

void RemoteCalls::send_request(const Request& request, http::HttpClientRequest http, ResponseCallback respond,
                               size_t bytes_max) {
  struct Call {
    std::unique_ptr<http::HttpClient> client;
    ResponseCallback respond;
    env::Executor* reply_on;
    void finish(absl::StatusOr<http::HttpResponse> result) {
      reply_on->post(
          [respond = std::move(respond), result = std::move(result)]() mutable { respond(std::move(result)); });
    }
  };
  auto call = std::make_shared<Call>(Call{nullptr, std::move(respond), request.reply_on});  // shared by the two tasks
  const auto address = parse_address(request.url);
  if (!address) return call->finish(unavailable(fmt::format("cannot dial {}", request.url)));
  http.timeout = request.timeout;
  thread_.post([this, call, bytes_max, address = *address, http = std::move(http)]() mutable {
    call->client = make_client(thread_, settings_, address, bytes_max);
    call->client->send(std::move(http), [this, call](const absl::Status& status, http::HttpResponse response) {
      dispose(thread_, std::move(call->client));
      if (status.ok()) return call->finish(std::move(response));
      call->finish(unavailable(message(status)));
    });
  });
}

void RemoteCalls::get_members(const Request& request, Done<Membership> done) {
  send_request(request, get("/members"), [done = std::move(done)](absl::StatusOr<http::HttpResponse> response) mutable {
    if (absl::Status s = check_ok(response); !s.ok()) return done(std::move(s));
    auto members = membership::parse_members(response->body);
    if (!members) return done(unavailable("failed to unmarshal cluster response"));
    const auto cluster = parse_hex_id(response->field("X-Etcd-Cluster-Id").value_or(""));
    if (!cluster) return done(unavailable("failed to parse cluster ID"));
    done(Membership{ClusterId(*cluster), *std::move(members)});
  });
}

void RemoteCalls::get_versions(const Request& request, Done<Versions> done) {
  send_request(request, get("/version"), [done = std::move(done)](absl::StatusOr<http::HttpResponse> response) mutable {
    if (absl::Status s = check_ok(response); !s.ok()) return done(std::move(s));
    auto versions = parse_versions(response->body);
    if (!versions) return done(unavailable("failed to unmarshal version response"));
    versions->is_holdfast = response->field(kHoldfastField).has_value();
    done(*std::move(versions));
  });
}

void RemoteCalls::get_status(const Request& request, const std::vector<std::string>& own_urls,
                             Done<cluster::MemberStatus> done) {
  http::HttpClientRequest http = get(kStatusPath);
  if (!own_urls.empty()) http.fields.emplace_back("X-Peerurls", fmt::format("{}", fmt::join(own_urls, ",")));
  send_request(request, std::move(http), [done = std::move(done)](absl::StatusOr<http::HttpResponse> response) mutable {
    if (response.ok() && response->status == 404) return done(absl::UnimplementedError("it doesn't run Holdfast"));
    if (absl::Status s = check_ok(response); !s.ok()) return done(std::move(s));
    auto status = cluster::parse_member_status(response->body);
    if (!status) return done(unavailable("its status is malformed"));
    done(*std::move(status));
  });
}

void RemoteCalls::is_downgrading(const Request& request, Done<bool> done) {
  send_request(request, get("/downgrade/enabled"),
               [done = std::move(done)](absl::StatusOr<http::HttpResponse> response) mutable {
                 if (absl::Status s = check_ok(response); !s.ok()) return done(std::move(s));
                 std::string_view body = response->body;
                 while (body.ends_with('\n')) body.remove_suffix(1);
                 if (body != "true" && body != "false")
                   return done(unavailable(fmt::format("unexpected response {}", response->body)));
                 done(body == "true");
               });
}

void RemoteCalls::get_hash(const Request& request, ClusterId cluster, Revision revision, Done<mvcc::HashResult> done) {
  http::HttpClientRequest http = get(kHashKvPath);
  http.fields.emplace_back("Content-Type", "application/json");
  http.fields.emplace_back("X-Etcd-Cluster-Id", hex_id(cluster.value));
  http.body = hash_request_json(revision);
  send_request(request, std::move(http), [done = std::move(done)](absl::StatusOr<http::HttpResponse> response) mutable {
    if (!response.ok()) return done(response.status());
    const auto says = [&](std::string_view words) { return response->body.contains(words); };
    if (response->status == 400 && says(text(EtcdError::compacted))) return done(error(EtcdError::compacted));
    if (response->status == 400 && says(text(EtcdError::future_rev))) return done(error(EtcdError::future_rev));
    if (response->status == 412 && says(kClusterIdMismatch)) return done(error(EtcdError::cluster_id_mismatch));
    if (absl::Status s = check_ok(response); !s.ok()) return done(std::move(s));
    const auto hash = parse_hash_response(response->body);
    if (!hash) return done(unavailable("failed to unmarshal hashKV response"));
    done(*hash);
  });
}

void RemoteCalls::request_repair(const Request& request, std::string body, Done<std::string> done) {
  constexpr size_t kRepairBytesMax = 128 << 20;  // for a record, with a very large --max-request-bytes
  send_request(
      request, {.method = "POST", .target = kRepairPath, .body = std::move(body)},
      [done = std::move(done)](absl::StatusOr<http::HttpResponse> response) mutable {
        if (absl::Status s = check_ok(response); !s.ok()) return done(std::move(s));
        done(std::move(response->body));
      },
      kRepairBytesMax);
}

void RemoteCalls::promote(const Request& request, MemberId id, const std::string& token,
                          Done<std::vector<membership::MemberRecord>> done) {
  http::HttpClientRequest http;
  http.method = "POST";
  http.target = fmt::format("/members/promote/{}", id.value);
  if (!token.empty()) http.fields.emplace_back("Authorization", token);
  send_request(request, std::move(http), [done = std::move(done)](absl::StatusOr<http::HttpResponse> response) mutable {
    if (!response.ok()) return done(response.status());
    const std::string& body = response->body;
    const auto unknown = [&] {
      return make_status(absl::StatusCode::kUnknown, fmt::format("member promote: unknown error({})", body));
    };
    const auto says = [&](EtcdError which) {
      std::string_view words = text(which);
      if (words.starts_with("etcdserver: ")) words.remove_prefix(12);
      return body.contains(words);
    };
    switch (response->status) {
      case 200: {
        auto members = membership::parse_members(body);
        if (!members) return done(unknown());
        return done(*std::move(members));
      }
      case 408:
        return done(error(EtcdError::timeout));
      case 404:  // a reverse proxy has its own
        return done(body.contains("ID not found") || body.contains("not found in cluster")
                        ? error(EtcdError::member_not_found)
                        : unknown());
      case 412:
        if (says(EtcdError::learner_not_ready)) return done(error(EtcdError::learner_not_ready));
        if (says(EtcdError::member_not_learner)) return done(error(EtcdError::member_not_learner));
        return done(unknown());
      default:
        return done(unknown());
    }
  });
}

std::optional<cluster::RemoteCluster::Versions> parse_versions(std::string_view json) {
  cluster::RemoteCluster::Versions versions;
  json::JsonReader reader(json);
  const bool ok = reader.object([&](std::string_view name, json::JsonReader& value) {
    if (json::same_name(name, "etcdserver")) return value.string(versions.server);
    if (json::same_name(name, "etcdcluster")) return value.string(versions.cluster);
    return value.skip();
  });
  return ok && reader.at_end() ? std::optional(std::move(versions)) : std::nullopt;
}

}  // namespace holdfast::peer
