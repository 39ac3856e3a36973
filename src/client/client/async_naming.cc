#include "client/async_naming.h"

#include <chrono>
#include <utility>

#include "base/errors.h"
#include "client/txn.h"
#include "json/reader.h"

namespace holdfast::client {

absl::StatusOr<std::string> encode_endpoint(const ServiceEndpoint& endpoint) {
  if (json::JsonReader metadata(endpoint.metadata); !metadata.skip() || !metadata.at_end())
    return invalid_argument("endpoints: the metadata aren't JSON");
  std::string value = R"({"Op":0,"Addr":)";
  json::append_string(value, endpoint.address);
  return value + R"(,"Metadata":)" + endpoint.metadata + "}";
}

std::optional<ServiceEndpoint> decode_endpoint(std::string_view value) {
  ServiceEndpoint endpoint;
  json::JsonReader reader(value);
  const bool parsed = reader.object([&](std::string_view name, json::JsonReader& member) {
    if (json::same_name(name, "Addr")) return member.string(endpoint.address);
    return json::same_name(name, "Metadata") ? member.raw(endpoint.metadata) : member.skip();
  });
  if (!parsed || !reader.at_end()) return std::nullopt;
  return endpoint;
}

ServiceEndpoints decode_endpoints(const pb::RangeResponse& response) {
  ServiceEndpoints endpoints;
  for (const mvccpb::KeyValue& kv : response.kvs())
    if (auto endpoint = decode_endpoint(kv.value())) endpoints.emplace(kv.key(), *std::move(endpoint));
  return endpoints;
}

// ---- Registration

Registration::Registration(AsyncClient& client, const std::string& target, const ServiceEndpoint& endpoint,
                           int64_t ttl_seconds, Steps::Done report)
    : key_(target + "/" + endpoint.address),
      value_(encode_endpoint(endpoint)),
      report_(std::move(report)),
      steps_(client),
      session_(client, ttl_seconds,
               {.on_grant = [this](const pb::LeaseGrantResponse&) { put(); },
                .on_loss = [this](const absl::Status& reason) { on_loss(reason); }}) {}

void Registration::put() {
  if (!value_.ok()) return close([this] { report_(value_.status()); });
  // The lease may be renewed through another member, so its expiry wouldn't end a put that a stalled member holds.
  steps_.set_timeout(std::chrono::seconds(30));
  steps_.call(op::put(key_, *value_, session_.lease()).request_put(),
              [this](const absl::Status& status, pb::PutResponse&) {
                if (absl::IsDeadlineExceeded(status)) return steps_.pause(std::chrono::seconds(1), [this] { put(); });
                if (!status.ok()) return session_.replace(status);
                report_(status);
              });
}

void Registration::on_loss(const absl::Status& reason) {
  steps_.cancel();
  report_(reason);
}

void Registration::close(Task done) {
  steps_.cancel();
  session_.close(std::move(done));
}

// ---- Resolver

Resolver::Resolver(AsyncClient& client, const std::string& target, Steps::Done report)
    : report_(std::move(report)),
      follower_(client, target + "/",
                {.on_load = [this](pb::RangeResponse& response) { on_load(response); },
                 .on_change = [this](pb::WatchResponse& response) { on_change(response); },
                 .on_error = [this](const absl::Status& status) { report_(status); }}) {}

void Resolver::on_load(const pb::RangeResponse& response) {
  endpoints_ = decode_endpoints(response);
  report_(absl::OkStatus());
}

void Resolver::on_change(const pb::WatchResponse& response) {
  for (const mvccpb::Event& event : response.events()) {
    endpoints_.erase(event.kv().key());
    if (event.type() == mvccpb::Event::DELETE) continue;
    if (auto endpoint = decode_endpoint(event.kv().value())) endpoints_.emplace(event.kv().key(), *std::move(endpoint));
  }
  if (response.events_size() != 0) report_(absl::OkStatus());
}

}  // namespace holdfast::client
