// Non-blocking service registration and discovery (CNC-11); Naming is the blocking counterpart. Used on the transport's
// executor. The client must outlive these objects, and their callbacks mustn't destroy them.
//
// Registration keeps one endpoint of a service registered, and Resolver tracks all its registered endpoints. Free
// functions encode and decode stored endpoints.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"
#include "client/async_client.h"
#include "client/async_session.h"
#include "client/naming.h"
#include "client/steps.h"

namespace holdfast::client {

// Returns INVALID_ARGUMENT if the metadata aren't JSON.
absl::StatusOr<std::string> encode_endpoint(const ServiceEndpoint& endpoint);
std::optional<ServiceEndpoint> decode_endpoint(std::string_view value);
// Leaves out values that aren't endpoints.
ServiceEndpoints decode_endpoints(const pb::RangeResponse& response);

// Puts an endpoint at the key "TARGET/ADDRESS" with a lease, and again whenever that lease is lost.
class Registration {
 public:
  // `report` gets OK after each registration, and the reason for each failure or loss.
  Registration(AsyncClient& client, const std::string& target, const ServiceEndpoint& endpoint, int64_t ttl_seconds,
               Steps::Done report);
  // Removes the endpoint, which would otherwise remain for the TTL. `done` runs in a later task, within two seconds.
  void close(Task done);

 private:
  void put();
  void on_loss(const absl::Status& reason);

  const std::string key_;
  const absl::StatusOr<std::string> value_;
  Steps::Done report_;
  Steps steps_;
  AsyncSession session_;
};

// Tracks the endpoints that are registered for a service. `target` is the service's name, the prefix of its keys.
class Resolver {
 public:
  // `report` gets OK after the first read and after each change. After an error, the resolver keeps the last endpoints
  // and tries again.
  Resolver(AsyncClient& client, const std::string& target, Steps::Done report);
  const ServiceEndpoints& endpoints() const { return endpoints_; }

 private:
  void on_load(const pb::RangeResponse& response);
  void on_change(const pb::WatchResponse& response);

  Steps::Done report_;
  ServiceEndpoints endpoints_;
  PrefixFollower follower_;
};

}  // namespace holdfast::client
