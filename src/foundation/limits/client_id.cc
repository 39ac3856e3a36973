#include "limits/client_id.h"

#include <arpa/inet.h>

namespace holdfast::limits {
namespace {

// IPv4 hosts are numbered within 0:ffff::/32, which is reserved.
constexpr uint64_t kIpv4 = uint64_t{0xffff} << 32;

uint64_t big_endian(const uint8_t* bytes, int count) {
  uint64_t number = 0;
  for (int i = 0; i < count; ++i) number = number << 8 | bytes[i];
  return number;
}

}  // namespace

HostId::HostId(const std::string& address) {
  in6_addr parsed{};
  if (inet_pton(AF_INET, address.c_str(), parsed.s6_addr) == 1) {
    number_ = kIpv4 | big_endian(parsed.s6_addr, 4);
  } else if (inet_pton(AF_INET6, address.substr(0, address.find('%')).c_str(), &parsed) == 1) {
    number_ =
        IN6_IS_ADDR_V4MAPPED(&parsed) ? kIpv4 | big_endian(parsed.s6_addr + 12, 4) : big_endian(parsed.s6_addr, 8);
  }
}

}  // namespace holdfast::limits
