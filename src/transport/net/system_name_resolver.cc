#include "net/system_name_resolver.h"

#include "fmt/format.h"
#include "net/resolver.h"

namespace holdfast::net {

absl::StatusOr<std::vector<std::string>> SystemNameResolver::addresses(const std::string& host) {
  const absl::StatusOr<Addresses> found = wait_for_addresses(host);
  if (!found.ok()) return found.status();
  std::vector<std::string> texts;
  for (const auto& address : *found)
    texts.push_back(address.is_v4() ? address.to_string() : fmt::format("[{}]", address.to_string()));
  return texts;
}

absl::StatusOr<std::vector<env::NameResolver::Service>> SystemNameResolver::services(const std::string& name) {
  return wait_for_services(name);
}

}  // namespace holdfast::net
