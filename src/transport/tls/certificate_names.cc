#include "tls/certificate_names.h"

#include <arpa/inet.h>
#include <openssl/x509v3.h>

#include <algorithm>
#include <array>
#include <memory>
#include <utility>

#include "base/text.h"
#include "fmt/format.h"

namespace holdfast::tls {

AlternativeNames alternative_names(X509* certificate) {
  AlternativeNames names;
  std::unique_ptr<GENERAL_NAMES, decltype(&GENERAL_NAMES_free)> all(
      static_cast<GENERAL_NAMES*>(X509_get_ext_d2i(certificate, NID_subject_alt_name, nullptr, nullptr)),
      GENERAL_NAMES_free);
  for (int i = 0; all && i < sk_GENERAL_NAME_num(all.get()); ++i) {
    const GENERAL_NAME* name = sk_GENERAL_NAME_value(all.get(), i);
    if (name->type == GEN_IPADD) {
      char text[INET6_ADDRSTRLEN];
      const int size = ASN1_STRING_length(name->d.iPAddress);
      if ((size == 4 || size == 16) &&
          inet_ntop(size == 4 ? AF_INET : AF_INET6, ASN1_STRING_get0_data(name->d.iPAddress), text, sizeof text))
        names.addresses.emplace_back(text);
    }
    if (name->type == GEN_DNS || name->type == GEN_URI)
      (name->type == GEN_DNS ? names.hosts : names.uris)
          .emplace_back(reinterpret_cast<const char*>(ASN1_STRING_get0_data(name->d.ia5)),
                        static_cast<size_t>(ASN1_STRING_length(name->d.ia5)));
  }
  return names;
}

std::string common_name(X509* certificate) {
  X509_NAME* subject = X509_get_subject_name(certificate);
  int last = -1;
  for (int at = -1; (at = X509_NAME_get_index_by_NID(subject, NID_commonName, at)) >= 0;) last = at;
  if (last < 0) return {};
  unsigned char* text = nullptr;
  const int size = ASN1_STRING_to_UTF8(&text, X509_NAME_ENTRY_get_data(X509_NAME_get_entry(subject, last)));
  std::string name;
  if (size >= 0) name.assign(reinterpret_cast<char*>(text), static_cast<size_t>(size));
  OPENSSL_free(text);
  return name;
}

namespace {

// Ignores a zone. An IPv4 address equals its mapped form.
std::optional<std::array<uint8_t, 16>> parse_address(const std::string& text) {
  const std::string plain = text.substr(0, text.find('%'));
  const std::string as_v6 = plain.contains(':') ? plain : "::ffff:" + plain;
  std::array<uint8_t, 16> bytes{};
  const bool is_valid =
      plain.find_first_of(".:") != std::string::npos && inet_pton(AF_INET6, as_v6.c_str(), bytes.data()) == 1;
  return is_valid ? std::optional(bytes) : std::nullopt;
}

// A wildcard stands for exactly one whole label, the first. Both are in lower case.
bool matches_host(const std::string& pattern, std::string host) {
  if (pattern == host) return !host.empty() && host != ".";
  if (host.ends_with('.')) host.pop_back();
  // What isn't a valid host name matches only itself.
  const std::string labels = '.' + host + '.';
  if (labels.contains("..") || labels.contains(".-") ||
      labels.find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789-_.") != labels.npos)
    return false;
  if (!pattern.starts_with("*.")) return pattern == host;
  const size_t dot = host.find('.');
  return dot != std::string::npos && pattern.substr(1) == host.substr(dot);
}

}  // namespace

bool is_ip_address(const std::string& name) { return parse_address(name).has_value(); }

bool carries_name(X509* certificate, const std::string& name) {
  const AlternativeNames names = alternative_names(certificate);
  if (const auto address = parse_address(name))
    return std::ranges::any_of(names.addresses, [&](const std::string& own) { return parse_address(own) == address; });
  return std::ranges::any_of(names.hosts,
                             [&](const std::string& own) { return matches_host(ascii_lower(own), ascii_lower(name)); });
}

std::string hostname_error_text(X509* certificate, const std::string& wanted) {
  if (X509_get_ext_by_NID(certificate, NID_subject_alt_name, -1) < 0 && !is_ip_address(wanted) &&
      matches_host(ascii_lower(common_name(certificate)), ascii_lower(wanted)))
    return "x509: certificate relies on legacy Common Name field, use SANs instead";
  return hostname_error_text(alternative_names(certificate), wanted);
}

std::string hostname_error_text(const AlternativeNames& names, const std::string& wanted) {
  const bool by_address = is_ip_address(wanted);
  if (by_address && names.addresses.empty())
    return fmt::format("x509: cannot validate certificate for {} because it doesn't contain any IP SANs", wanted);
  const auto& valid = by_address ? names.addresses : names.hosts;
  if (valid.empty()) return fmt::format("x509: certificate is not valid for any names, but wanted to match {}", wanted);
  return fmt::format("x509: certificate is valid for {}, not {}", fmt::join(valid, ", "), wanted);
}

namespace {

bool is_wildcard(std::string_view host) { return host.starts_with("*."); }

}  // namespace

std::optional<bool> matches_without_dns(const CertificateNames& names) {
  if (!names.has_addresses && names.hosts.empty()) return true;
  if (names.has_this_address) return true;
  if (names.hosts.empty()) return false;
  return std::nullopt;
}

bool fits_name(std::string_view name, const std::vector<std::string>& hosts) {
  if (name.ends_with('.')) name.remove_suffix(1);
  return std::any_of(hosts.begin(), hosts.end(), [&](const std::string& host) {
    return is_wildcard(host) ? name.ends_with(std::string_view(host).substr(1)) : name == host;
  });
}

}  // namespace holdfast::tls
