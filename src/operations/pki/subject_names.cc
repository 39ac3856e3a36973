#include "pki/subject_names.h"

#include <arpa/inet.h>

#include <algorithm>
#include <cctype>

#include "base/errors.h"
#include "base/text.h"
#include "base/url.h"
#include "fmt/format.h"

namespace holdfast::pki {

namespace {

// Takes a host, with or without the scheme and the port of a URL. Returns it as a certificate has it.
absl::StatusOr<std::string> host_of(const std::string& given) {
  const Url url = split_url(given);
  if (!url.user.empty() || (!url.path.empty() && url.scheme.empty()))
    return invalid_argument(fmt::format("{} isn't a host name or IP address", go_quote(without_url_secrets(given))));
  std::string host = ascii_lower(url.hostname());
  for (const int family : {AF_INET, AF_INET6}) {
    in6_addr address{};
    char text[INET6_ADDRSTRLEN];
    if (inet_pton(family, host.c_str(), &address) != 1) continue;
    if (IN6_IS_ADDR_UNSPECIFIED(&address))
      return invalid_argument(fmt::format("{} isn't an address at which other machines can reach a member", given));
    return inet_ntop(family, &address, text, sizeof text);
  }
  const std::string_view name = std::string_view(host).substr(host.starts_with("*.") ? 2 : 0);
  const auto is_plain = [](unsigned char c) { return std::isalnum(c) != 0 || c == '.' || c == '-' || c == '_'; };
  if (!std::ranges::all_of(name, is_plain) || name.find_first_not_of("0123456789.") == std::string_view::npos)
    return invalid_argument(fmt::format("{} isn't a host name or IP address", go_quote(without_url_secrets(given))));
  return host;
}

}  // namespace

absl::Status check_name(const std::string& name) {
  constexpr size_t kCommonNameBytesMax = 64;
  const auto is_plain = [](unsigned char c) { return c > ' ' && c < 0x7f && c != '/'; };
  if (name.empty() || name.size() > kCommonNameBytesMax || name[0] == '.' || !std::ranges::all_of(name, is_plain))
    return invalid_argument(fmt::format(
        "the name {} must have 1 to 64 ASCII characters, without spaces, slashes and a leading dot", go_quote(name)));
  return absl::OkStatus();
}

absl::StatusOr<CertificateDirectory::Members> parse_members(const std::vector<std::string>& pairs) {
  CertificateDirectory::Members members;
  for (const std::string& pair : pairs) {
    const size_t equals = pair.find('=');
    if (equals == std::string::npos)
      return invalid_argument(fmt::format("--members takes NAME=HOST, not {}", go_quote(without_url_secrets(pair))));
    RETURN_IF_ERROR(check_name(pair.substr(0, equals)));
    ASSIGN_OR_RETURN(std::string host, host_of(pair.substr(equals + 1)));
    std::vector<std::string>& hosts = members[pair.substr(0, equals)];
    if (!std::ranges::contains(hosts, host)) hosts.push_back(std::move(host));
  }
  return members;
}

}  // namespace holdfast::pki
