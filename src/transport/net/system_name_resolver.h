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

}  // namespace holdfast::net
