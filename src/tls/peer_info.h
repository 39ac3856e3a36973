// Describes the peer of a connection: its address and its verified TLS identity.
#pragma once

#include <memory>
#include <string>
#include <string_view>

#include "limits/client_id.h"
#include "limits/memory_budget.h"

namespace holdfast::tls {

struct PeerInfo {
  std::string address;  // "10.0.0.1:40312", "[::1]:40312"
  limits::ClientId id;
  bool tls = false;
  bool certificate_verified = false;       // the peer sent a certificate and its chain was verified
  std::string common_name;                 // of that certificate; etcd's CN-based auth (AuthInfoFromTLS)
  std::string_view on_behalf_of;           // for in-process calls made by a service: the method that the client called
  limits::MemoryBudget* memory = nullptr;  // of the port; null: unlimited

  // See limits::MemoryBudget::admits().
  bool may_start_request(size_t bytes) const { return memory == nullptr || memory->admits(id.host, bytes); }
  // Returns null without a budget.
  std::unique_ptr<limits::AbandonedCharge> charge_abandoned_request(size_t bytes) const {
    return memory != nullptr ? std::make_unique<limits::AbandonedCharge>(*memory, id.host, bytes) : nullptr;
  }
};

}  // namespace holdfast::tls
