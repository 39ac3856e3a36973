// These functions create and read certificates in PEM form: for --auto-tls, and for `holdfastutl certs`. They do no
// I/O. Any thread.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "tls/credentials.h"

namespace holdfast::tls {

struct PemPair {
  std::string certificate;
  std::string key;
};

// Creates an ECDSA P-521 key and a certificate of the organisation "etcd" for `hosts` (names or IP addresses). It is
// valid from `unix_seconds` for `years` of 365 days, for servers; with SelfSignedUse::peers for clients too (TLS-06;
// etcd client/pkg/transport/listener.go SelfCert).
enum class SelfSignedUse : uint8_t { server, peers };
PemPair make_self_signed(const std::vector<std::string>& hosts, SelfSignedUse use, int64_t unix_seconds, int64_t years);

// The names and validity period of a certificate. Times are Unix seconds.
struct CertificateContent {
  std::string common_name;         // UTF-8, at most 64 characters; may be empty
  std::vector<std::string> hosts;  // names and IP addresses; none: the certificate is for a client only
  int64_t not_before = 0, not_after = 0;
};

// Both create an ECDSA P-256 key and its certificate: make_authority() for a new CA, issue_certificate() signed by the
// CA `authority`. A CA can sign no further CAs, and a certificate expires no later than its CA. Errors: InvalidArgument
// if the common name is invalid, or if `authority` can't be used.
absl::StatusOr<PemPair> make_authority(const CertificateContent& content);
absl::StatusOr<PemPair> issue_certificate(CertificateContent content, const PemPair& authority);

// Returns a CRL in DER, the only format that etcd reads. It is valid as long as `authority`, which must be usable.
std::string issue_revocation_list(const Certificates& revoked, const PemPair& authority, int64_t unix_seconds);

// Reads the first certificate in `pem`. Errors: InvalidArgument if there is none.
absl::StatusOr<CertificateContent> read_certificate(const std::string& pem);
// True if the key belongs to the certificate, and the CA has signed the certificate.
bool is_issued_by(const PemPair& pair, const std::string& authority_pem);
// True if a certificate in `authorities` has the key of one in `trusted`, or is signed by one. Whoever
// trusts `trusted` then accepts what that CA issues.
bool is_any_trusted_by(const Certificates& authorities, const Certificates& trusted);

}  // namespace holdfast::tls
