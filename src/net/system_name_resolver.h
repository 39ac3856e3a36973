// Implements env::NameResolver with /etc/hosts and DNS, like resolver.h. Calls block.
#pragma once

#include <string>

#include "absl/status/statusor.h"
#include "env/process.h"

namespace holdfast::net {

class SystemNameResolver final : public env::NameResolver {
 public:
  absl::StatusOr<std::vector<std::string>> addresses(const std::string& host) override;
  absl::StatusOr<std::vector<Service>> services(const std::string& name) override;
};

// Parses the SRV records of a DNS answer and sorts them by priority, then by descending weight. Exposed for tests,
// because the input is untrusted.
absl::StatusOr<std::vector<env::NameResolver::Service>> parse_srv_answer(const unsigned char* answer, size_t size);

}  // namespace holdfast::net
