// These functions translate OpenSSL's errors into the texts of Go's crypto/tls and crypto/x509, which people and etcd's
// tests look for in etcd's server log. Errors that Go doesn't have keep OpenSSL's text.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

namespace holdfast::tls {

// Empties OpenSSL's error queue and returns its error, for example "remote error: tls: bad certificate".
std::string take_tls_error();

// Translate the X509_V_ERR_ code of a failed chain verification: verification_error() returns Go's text, alert_code()
// the code that makes OpenSSL send the same alert as Go. A server distinguishes unknown and expired clients; a client
// always sends "bad certificate".
enum class TlsSide : uint8_t { server, client };
std::string_view verification_error(int code);
int alert_code(int code, TlsSide verifier);

}  // namespace holdfast::tls
