// `holdfast gateway` forwards TCP connections to the members of a cluster, with the flags of `etcd gateway` (PRX-01).
#pragma once

#include <string>
#include <vector>

#include "base/log.h"
#include "proxy/tcp_proxy.h"

namespace holdfast::app {

struct SrvDiscovery {
  std::string domain;  // empty: nothing is found
  std::string service;
  bool insecure = false;  // skip the certificate check, and accept plaintext endpoints too
  std::string trusted_ca_file;
};
struct SrvEndpoint {
  proxy::ProxyEndpoint endpoint;
  bool secure;
};
// Finds the client endpoints of a domain in its SRV records. Blocks. Throws cli::Exit if DNS fails.
std::vector<SrvEndpoint> discover_endpoints(const SrvDiscovery& discovery, Logger& log);

// Runs the command. `arguments` begins with "gateway". Returns the exit code if the command can't start; otherwise it
// serves until a signal terminates the process.
int run_gateway(const std::vector<std::string>& arguments);

}  // namespace holdfast::app
