// Naming provides service registration and discovery, in the format of clientv3's naming package. Go programs
// can dial a service as "etcd:///TARGET".
//
//   Naming billing(client, "services/billing");
//   const auto added = billing.add("services/billing/host-1", {.address = "10.0.0.1:8080"}, session.lease());
//   const auto endpoints = billing.next();          // now, and then after each change
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <string>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "client/options.h"

namespace holdfast::client {

class Client;

struct ServiceEndpoint {
  std::string address;
  std::string metadata = "null";  // any JSON value
  bool operator==(const ServiceEndpoint&) const = default;
};
using ServiceEndpoints = std::map<std::string, ServiceEndpoint>;  // by key

// Thread-safe, but only one thread may call next().
class Naming {
 public:
  // `target` is the service's name, the prefix of its keys. `client` must outlive this object.
  Naming(Client& client, std::string target);
  ~Naming();

  // Return INVALID_ARGUMENT unless the key begins with the target and "/", and the metadata are JSON.
  [[nodiscard]] absl::Status add(const std::string& key, const ServiceEndpoint& endpoint, int64_t lease = 0,
                                 const CallOptions& options = {});
  [[nodiscard]] absl::Status remove(const std::string& key, const CallOptions& options = {});
  // Returns the service's registered endpoints. Skips keys whose value isn't an encoded endpoint.
  [[nodiscard]] absl::StatusOr<ServiceEndpoints> list(const CallOptions& options = {});
  // Returns all endpoints: immediately on the first call, and after waiting for a change on later calls. It can be
  // called again after an error.
  [[nodiscard]] absl::StatusOr<ServiceEndpoints> next(const CallOptions& options = {});

 private:
  struct Changes;
  [[nodiscard]] absl::Status check(const std::string& key) const;

  Client& client_;
  const std::string target_;
  std::unique_ptr<Changes> changes_;
};

}  // namespace holdfast::client
