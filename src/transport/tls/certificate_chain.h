// verify_chain() verifies a peer's certificate by the rules of Go's crypto/x509, so that the certificates that work
// with etcd work here, and no others (TLS-18 to TLS-20, docs/decisions/0088). ParsedCertificate validates each of them, and
// OpenSSL checks the signatures. Any thread.
#pragma once

#include <openssl/x509.h>

#include <cstdint>
#include <string_view>

namespace holdfast::tls {

enum class CertificateUse : uint8_t { server, client };

// The result of verify_chain() if a sent certificate is malformed, even an unused one, or if the trusted CA is.
inline constexpr int kMalformedCertificate = X509_V_ERR_CERT_REJECTED;

// Searches for a valid chain from `leaf`, through the certificates that the peer has `sent`, to a trusted one of
// `store`. Returns X509_V_OK, or the X509_V_ERR_ code that comes closest to Go's error. Doesn't check the leaf's host
// names. With X509_V_OK, it sets `expiry` to the time at which the first certificate of the chain expires, in Unix seconds.
int verify_chain(X509* leaf, const STACK_OF(X509) * sent, X509_STORE_CTX* store, CertificateUse use, int64_t& expiry);

// Advances `received` past the DER encoding of `certificate`, which was decoded from it. Returns false if it isn't there,
// because OpenSSL has accepted BER in the unsigned envelope. Go refuses that.
bool skip_encoding(X509* certificate, std::string_view& received);

// With TLS 1.2, OpenSSL itself refuses a server's ECDSA certificate whose key usage lacks digitalSignature. To accept
// such a leaf, this enables all key usages in the parsed `certificate`; its signed encoding stays unchanged. It must be
// called before OpenSSL has looked at the extensions.
void allow_signing(X509* certificate);

}  // namespace holdfast::tls
