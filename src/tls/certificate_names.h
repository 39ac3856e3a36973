// Reads the names in a TLS certificate, and formats Go's error text if an expected name isn't among them (crypto/x509
// HostnameError). Also checks whether a client's address matches the names in its certificate (TLS-05). No I/O.
#pragma once

#include <optional>
#include <string>
#include <vector>

typedef struct x509_st X509;

namespace holdfast::tls {

// Subject alternative names.
struct AlternativeNames {
  std::vector<std::string> addresses;  // "10.0.0.1", "fd00::2"
  std::vector<std::string> hosts;      // may contain wildcards: "*.example.com"
};

AlternativeNames alternative_names(X509* certificate);
// If there are several common names, the last one is returned, as in Go's pkix.Name.
std::string common_name(X509* certificate);
// Checks the alternative names only, like Go's Certificate.VerifyHostname.
bool carries_name(X509* certificate, const std::string& name);
bool is_ip_address(const std::string& name);

// Returns Go's error text for a certificate that isn't valid for `wanted`.
std::string hostname_error_text(const AlternativeNames& names, const std::string& wanted);
std::string hostname_error_text(X509* certificate, const std::string& wanted);

// Checks whether a client's address matches the alternative names of its certificate (TLS-05; etcd client/pkg/transport
// listener_tls.go checkCertSAN).

// A certificate's alternative names, compared with a client's address.
struct CertificateNames {
  bool has_addresses = false;
  bool has_this_address = false;
  std::vector<std::string> hosts;  // may contain wildcards: "*.example.com"
};

// Returns the result if it doesn't need a DNS look-up; otherwise nothing.
std::optional<bool> matches_without_dns(const CertificateNames& names);

// Compares a reverse DNS name of the address with the certificate's `hosts`. As in etcd, a wildcard matches any number
// of labels.
bool fits_name(std::string_view name, const std::vector<std::string>& hosts);

}  // namespace holdfast::tls
