// verify_chain() verifies a peer's certificate by the rules of Go's crypto/x509, so that the certificates that work
// with etcd work here, and no others (TLS-18 to TLS-20, docs/decisions/0088). OpenSSL parses them and checks the
// signatures. Any thread.
#pragma once

#include <openssl/x509.h>

#include <cstdint>

namespace holdfast::tls {

enum class CertificateUse : uint8_t { server, client };

// Searches for a valid chain from `leaf`, through the certificates that the peer has `sent`, to a trusted one of
// `store`. Returns X509_V_OK, or the X509_V_ERR_ code that comes closest to Go's error. Doesn't check the leaf's host
// names.
int verify_chain(X509* leaf, const STACK_OF(X509) * sent, X509_STORE_CTX* store, CertificateUse use);

// With TLS 1.2, OpenSSL itself refuses a server's ECDSA certificate whose key usage lacks digitalSignature. To accept
// such a leaf, this enables all key usages in the parsed `certificate`; its signed encoding stays unchanged. It must be
// called before OpenSSL has looked at the extensions.
void allow_signing(X509* certificate);

}  // namespace holdfast::tls
