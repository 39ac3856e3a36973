// Describes the remote end of a connection, which may be a client or another member: its address and its verified TLS
// identity.
#pragma once

#include <memory>
#include <string>
#include <string_view>

#include "limits/client_id.h"
#include "limits/memory_budget.h"

namespace holdfast::tls {

struct PeerInfo {
  std::string address;  // "10.0.0.1:40312", "[::1]:40312"
  limits::ClientId id;  // identifies the remote host and the connection, for limits and fair queues
  bool tls = false;
  bool certificate_verified = false;  // the peer sent a certificate and its chain was verified
  std::string identity;               // its common name, or its URI (TlsServerOptions::user_uri_prefix)
  std::string_view on_behalf_of;      // for in-process calls made by a service: the method that the client called
  bool is_admitted = false;  // the client's whole request was admitted, so its in-process calls must be able to finish
  limits::MemoryBudget* memory = nullptr;  // of the port; null: unlimited

  // False if a new request of this size must be rejected, because abandoned requests (cancelled, but still queued in
  // the server) hold too much memory. limits::MemoryBudget::admits() decides this for each host.
  bool may_start_request(size_t bytes) const {
    return is_admitted || memory == nullptr || memory->admits(id.host, bytes);
  }
  // Charges a cancelled request of this size to the memory budget, until the returned object is destroyed. Returns null
  // if `memory` is null.
  std::unique_ptr<limits::AbandonedCharge> charge_abandoned_request(size_t bytes) const {
    return memory != nullptr ? std::make_unique<limits::AbandonedCharge>(*memory, id.host, bytes) : nullptr;
  }
};

}  // namespace holdfast::tls
