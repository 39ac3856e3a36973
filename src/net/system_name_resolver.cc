#include "net/system_name_resolver.h"

#include <arpa/nameser.h>
#include <resolv.h>

#include <algorithm>
#include <memory>

#include "fmt/format.h"
#include "net/resolver.h"

namespace holdfast::net {

namespace {

// The largest DNS message over TCP.
constexpr size_t kDnsBytesMax = 65535;

absl::Status not_found(std::string_view what, std::string_view why) {
  return absl::NotFoundError(fmt::format("lookup {}: {}", what, why));
}

}  // namespace

absl::StatusOr<std::vector<std::string>> SystemNameResolver::addresses(const std::string& host) {
  const absl::StatusOr<Addresses> found = wait_for_addresses(host);
  if (!found.ok()) return found.status();
  std::vector<std::string> texts;
  for (const auto& address : *found)
    texts.push_back(address.is_v4() ? address.to_string() : fmt::format("[{}]", address.to_string()));
  return texts;
}

absl::StatusOr<std::vector<env::NameResolver::Service>> SystemNameResolver::services(const std::string& name) {
  struct __res_state state{};
  if (res_ninit(&state) != 0) return not_found(name, "the resolver can't be set up");
  const std::unique_ptr<struct __res_state, void (*)(res_state)> owned(&state, [](res_state s) { res_nclose(s); });
  std::vector<unsigned char> answer(kDnsBytesMax);
  const int size = res_nquery(&state, name.c_str(), C_IN, T_SRV, answer.data(), static_cast<int>(answer.size()));
  if (size < 0) return not_found(name, "no such host");
  auto services = parse_srv_answer(answer.data(), static_cast<size_t>(size));
  if (!services.ok()) return services.status();
  if (services->empty()) return not_found(name, "no such host");
  return services;
}

absl::StatusOr<std::vector<env::NameResolver::Service>> parse_srv_answer(const unsigned char* answer, size_t size) {
  ns_msg message;
  if (ns_initparse(answer, static_cast<int>(size), &message) != 0)
    return absl::DataLossError("the DNS answer can't be read");
  constexpr size_t kFixedBytes = 6;  // priority, weight, port
  std::vector<env::NameResolver::Service> services;
  for (int i = 0; i < ns_msg_count(message, ns_s_an); ++i) {
    ns_rr record;
    if (ns_parserr(&message, ns_s_an, i, &record) != 0) return absl::DataLossError("the DNS answer can't be read");
    if (ns_rr_type(record) != ns_t_srv || ns_rr_rdlen(record) <= kFixedBytes) continue;
    const unsigned char* data = ns_rr_rdata(record);
    char target[NS_MAXDNAME];
    if (ns_name_uncompress(ns_msg_base(message), ns_msg_end(message), data + kFixedBytes, target, sizeof target) < 0)
      return absl::DataLossError("the DNS answer can't be read");
    services.push_back({.target = target,
                        .port = static_cast<uint16_t>(ns_get16(data + 4)),
                        .priority = static_cast<uint16_t>(ns_get16(data)),
                        .weight = static_cast<uint16_t>(ns_get16(data + 2))});
  }
  std::stable_sort(services.begin(), services.end(), [](const auto& a, const auto& b) {
    return a.priority != b.priority ? a.priority < b.priority : a.weight > b.weight;
  });
  return services;
}

}  // namespace holdfast::net
