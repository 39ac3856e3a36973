// Implements env::NameResolver with the system's resolver (nsswitch, /etc/hosts, DNS). Calls block. parse_srv_answer()
// parses DNS SRV records. find_default_host() finds the address at which other machines can most likely reach this one.
#pragma once

#include <string>

#include "absl/status/statusor.h"
#include "env/process.h"

namespace holdfast::os {

class SystemNameResolver final : public env::NameResolver {
 public:
  absl::StatusOr<std::vector<std::string>> addresses(const std::string& host) override;
  absl::StatusOr<std::vector<Service>> services(const std::string& name) override;
};

// Parses the SRV records of a DNS answer and sorts them by priority, then by descending weight. Exposed for tests,
// because the input is untrusted.
absl::StatusOr<std::vector<env::NameResolver::Service>> parse_srv_answer(const unsigned char* answer, size_t size);

// Finds the address at which other machines can most likely reach this one (FLG-07; etcd pkg/netutil).
absl::StatusOr<std::string> find_default_host();

}  // namespace holdfast::os
