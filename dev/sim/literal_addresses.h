// LiteralAddresses is the simulator's name resolver. The simulation has no host names, so it resolves addresses to themselves.
#pragma once

#include <string>
#include <vector>

#include "env/process.h"

namespace holdfast::sim {

class LiteralAddresses final : public env::NameResolver {
 public:
  absl::StatusOr<std::vector<std::string>> addresses(const std::string& host) override {
    return std::vector<std::string>{host};
  }
  absl::StatusOr<std::vector<Service>> services(const std::string& /*name*/) override {
    return absl::NotFoundError("no DNS");
  }
};

}  // namespace holdfast::sim
