// Describes the peer of a connection: its address and its verified TLS identity.
#pragma once

#include <string>
#include <string_view>

#include "limits/client_id.h"

namespace holdfast::net {

struct PeerInfo {
  std::string address;  // "10.0.0.1:40312", "[::1]:40312"
  limits::ClientId id;
  bool tls = false;
  bool certificate_verified = false;  // the peer sent a certificate and its chain was verified
  std::string common_name;            // of that certificate; etcd's CN-based auth (AuthInfoFromTLS)
  std::string_view
      on_behalf_of;  // for the calls that a service makes in this process: the method that the client called
};

}  // namespace holdfast::net
