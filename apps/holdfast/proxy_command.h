// `holdfast grpc-proxy`: serves the gRPC API in front of a cluster, with etcd's flags (PRX-03, PRX-04).
#pragma once

#include <csignal>
#include <string>
#include <vector>

namespace holdfast::app {

// `arguments` begin with "grpc-proxy". Runs until one of the blocked `signals` arrives. Returns the exit code.
int run_grpc_proxy(const std::vector<std::string>& arguments, const sigset_t& signals);

}  // namespace holdfast::app
