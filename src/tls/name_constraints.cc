#include "tls/name_constraints.h"

#include <algorithm>
#include <string>
#include <string_view>

#include "base/text.h"
#include "base/url.h"
#include "tls/certificate_names.h"

namespace holdfast::tls {
namespace {

enum class List : uint8_t { permitted, excluded };

// All known kinds are strings.
std::string_view bytes_of(const GENERAL_NAME& name) {
  return {reinterpret_cast<const char*>(ASN1_STRING_get0_data(name.d.ia5)),
          static_cast<size_t>(ASN1_STRING_length(name.d.ia5))};
}

// Returns the domain of a DNS name, mailbox or URI in lower case; "" if it has no valid one.
std::string domain_of(const GENERAL_NAME& name) {
  std::string_view text = bytes_of(name);
  const Url url = name.type == GEN_URI ? split_url(text) : Url();
  if (name.type == GEN_URI && url.scheme.empty()) return "";
  if (name.type == GEN_URI) text = std::string_view(url.host).substr(0, url.host.find(':'));
  if (name.type == GEN_EMAIL && text.find('@') == std::string_view::npos) return "";
  if (name.type == GEN_EMAIL) text.remove_prefix(text.rfind('@') + 1);
  const std::string domain = ascii_lower(text);
  const bool is_address = name.type == GEN_URI && (domain.starts_with('[') || is_ip_address(domain));
  const bool is_valid = !domain.starts_with('.') && !domain.ends_with('.') && domain.find("..") == std::string::npos &&
                        std::ranges::all_of(domain, [](char c) { return c > ' ' && c <= '~'; });
  return is_valid && !is_address ? domain : "";
}

// `network` is an address followed by its mask.
bool is_in_subnet(std::string_view address, std::string_view network) {
  if (network.size() != 2 * address.size()) return false;
  for (size_t i = 0; i < address.size(); ++i)
    if (((address[i] ^ network[i]) & network[address.size() + i]) != 0) return false;
  return true;
}

bool matches(const GENERAL_NAME& name, const GENERAL_NAME& subtree, List list) {
  const std::string_view base = bytes_of(subtree);
  if (name.type == GEN_IPADD) return is_in_subnet(bytes_of(name), base);
  const std::string domain = domain_of(name), wanted = ascii_lower(base);
  if (const size_t at = base.rfind('@'); name.type == GEN_EMAIL && at != std::string_view::npos)
    return bytes_of(name).starts_with(base.substr(0, at + 1)) && domain == wanted.substr(at + 1);
  if (wanted.empty() || domain == wanted || domain.ends_with(wanted.starts_with('.') ? wanted : '.' + wanted))
    return true;
  // A wildcard must not cover an excluded host.
  const auto parent = [](const std::string& of) { return of.substr(std::min(of.find('.'), of.size())); };
  return list == List::excluded && domain.starts_with('*') && parent(domain) == parent(wanted);
}

bool satisfies(const GENERAL_NAME& name, const STACK_OF(GENERAL_SUBTREE) * subtrees, List list) {
  bool has_its_kind = false;
  for (int i = 0; i < sk_GENERAL_SUBTREE_num(subtrees); ++i) {
    const GENERAL_NAME& subtree = *sk_GENERAL_SUBTREE_value(subtrees, i)->base;
    if (subtree.type != name.type) continue;
    if (matches(name, subtree, list)) return list == List::permitted;
    has_its_kind = true;
  }
  return list == List::excluded || !has_its_kind;
}

}  // namespace

bool is_known(const GENERAL_NAME& name) {
  return name.type == GEN_DNS || name.type == GEN_IPADD || name.type == GEN_EMAIL || name.type == GEN_URI;
}

bool is_known(const NAME_CONSTRAINTS& constraints) {
  for (const STACK_OF(GENERAL_SUBTREE) * subtrees : {constraints.permittedSubtrees, constraints.excludedSubtrees})
    for (int i = 0; i < sk_GENERAL_SUBTREE_num(subtrees); ++i)
      if (!is_known(*sk_GENERAL_SUBTREE_value(subtrees, i)->base)) return false;
  return true;
}

bool satisfies(const GENERAL_NAMES* names, const NAME_CONSTRAINTS& constraints) {
  for (int i = 0; i < sk_GENERAL_NAME_num(names); ++i) {
    const GENERAL_NAME& name = *sk_GENERAL_NAME_value(names, i);
    if (!is_known(name)) continue;
    if (name.type != GEN_IPADD && domain_of(name).empty()) return false;
    if (!satisfies(name, constraints.permittedSubtrees, List::permitted) ||
        !satisfies(name, constraints.excludedSubtrees, List::excluded))
      return false;
  }
  return true;
}

}  // namespace holdfast::tls
