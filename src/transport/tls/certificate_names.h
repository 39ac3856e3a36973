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
  std::vector<std::string> uris = {};
};

AlternativeNames alternative_names(X509* certificate);
// If there are several common names, the last one is returned, as in Go's pkix.Name.
std::string common_name(X509* certificate);
// True if the certificate is valid for `name`, a host name or an IP address. Like Go's Certificate.VerifyHostname, it
// ignores the common name, and a wildcard matches exactly one label.
bool carries_name(X509* certificate, const std::string& name);
bool is_ip_address(const std::string& name);

// Returns Go's error text for a certificate that isn't valid for the host name or IP address `wanted`, such as "x509:
// certificate is valid for a, b, not c".
std::string hostname_error_text(const AlternativeNames& names, const std::string& wanted);
std::string hostname_error_text(X509* certificate, const std::string& wanted);

// The rest of this file lets a server check that a client connects from an IP address that its certificate covers
// (TLS-05; etcd client/pkg/transport listener_tls.go checkCertSAN). Call matches_without_dns() first. If it can't
// decide, the caller must do the DNS look-ups, and can test the names from a reverse look-up with fits_name().

// What a client certificate's alternative names say about the client's IP address. From TlsFilter::names_to_check().
struct CertificateNames {
  bool has_addresses = false;      // the certificate lists at least one IP address
  bool has_this_address = false;   // it lists the address that the client connects from
  std::vector<std::string> hosts;  // may contain wildcards: "*.example.com"
};

// Returns true (accept) if the certificate lists the client's address, or has neither addresses nor host names.
// Otherwise returns false (reject) if it has no host names, or std::nullopt if its host names must be checked in DNS.
std::optional<bool> matches_without_dns(const CertificateNames& names);

// True if `name`, from a reverse DNS look-up of the client's address, matches one of the certificate's `hosts`. As in
// etcd, a wildcard matches any number of labels.
bool fits_name(std::string_view name, const std::vector<std::string>& hosts);

}  // namespace holdfast::tls
