// TlsFilter encrypts and decrypts a connection's bytes with OpenSSL. It does no I/O: a Connection passes it the
// socket's bytes. TlsContext holds the certificates and verification rules that the connections of a listener or client
// share.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/status/statusor.h"
#include "base/log.h"
#include "tls/certificate_names.h"
#include "tls/credentials.h"
#include "tls/peer_info.h"

typedef struct ssl_ctx_st SSL_CTX;
typedef struct ssl_st SSL;
typedef struct x509_store_ctx_st X509_STORE_CTX;

namespace holdfast::tls {

// Requirements on the peer in addition to a valid chain, for both incoming and outgoing connections.
struct TlsRestrictions {
  // Its certificate must have one of these names (TLS-04); empty: any.
  std::vector<std::string> allowed_common_names;
  std::vector<std::string> allowed_hostnames;  // names or IP addresses
  std::vector<std::string> allowed_uris;       // as in SPIFFE, these replace the check of a server's host name
  std::string revocation_file;                 // certificates that it lists are rejected
  enum class Version : uint8_t { tls12, tls13 };
  Version min_version = Version::tls12;
  Version max_version = Version::tls13;
  std::string cipher_list;  // OpenSSL names, TLS 1.2; empty = Go's default
};

// TLS settings of a listener, with ALPN "h2" and "http/1.1". The files can be replaced while the server runs.
struct TlsServerOptions {
  std::string certificate_file;  // PEM, chain allowed
  std::string key_file;          // PEM
  std::string trusted_ca_file;   // PEM; for client certificates; empty: the system's
  enum class ClientCertificate : uint8_t { ignored, verified_if_given, required };
  ClientCertificate client_certificate = ClientCertificate::ignored;
  // With `named`, a client whose certificate has subject alternative names must connect from an IP address that matches
  // one of them, directly or through DNS (TLS-05).
  enum class ClientAddress : uint8_t { any, named };
  ClientAddress client_address = ClientAddress::any;
  TlsRestrictions restrictions;
  // If set, a client certificate that has URIs isn't identified by its common name. Its identity is its only URI, if that
  // has this prefix, and otherwise empty.
  std::string user_uri_prefix = {};
  std::shared_ptr<CredentialLoader> loader = {};  // for files(); shared with other listeners. Null: a new one.

  CredentialFiles files() const;
};

// How a client verifies its server, and which certificate it presents.
struct TlsClientOptions {
  std::string trusted_ca_file;   // PEM; empty: the system's
  std::string certificate_file;  // PEM; empty: none
  std::string key_file;
  std::string server_name;  // for SNI and verification; may be an IP address
  enum class Verify : uint8_t { peer, nothing };
  Verify verify = Verify::peer;
  enum class Protocols : uint8_t { http2, http1 };
  Protocols protocols = Protocols::http2;  // offered by ALPN
  // For files(); shared with other clients, so that a new connection parses nothing. Null: a new one.
  std::shared_ptr<CredentialLoader> loader;
  TlsRestrictions restrictions;

  CredentialFiles files() const;
};

// Certificates and verification rules that the connections of a listener or client share. Thread-safe.
class TlsContext {
 public:
  // Both return INVALID_ARGUMENT with the name of the file that can't be used. `log` must outlive the context.
  static absl::StatusOr<std::shared_ptr<TlsContext>> for_server(const TlsServerOptions& options, Logger& log);
  static absl::StatusOr<std::shared_ptr<TlsContext>> for_client(const TlsClientOptions& options);
  ~TlsContext();

 private:
  friend class TlsFilter;
  TlsContext(SSL_CTX* context, bool client, TlsRestrictions restrictions)
      : context_(context), client_(client), restrictions_(std::move(restrictions)) {}

  // Verifies chain and names during the handshake, so that a rejected peer gets an alert with the reason.
  static int verify(X509_STORE_CTX* chain, void*);
  bool allows_names_of(X509* certificate) const;
  // Checks after the handshake that the peer's certificate isn't revoked.
  absl::Status check_revocation(SSL* ssl) const;
  static int use_files(SSL* ssl, void* context);

  SSL_CTX* context_;
  bool client_;
  const TlsRestrictions restrictions_;
  TlsServerOptions server_;                   // servers only
  std::shared_ptr<CredentialLoader> loader_;  // shared with other contexts
  std::string server_name_;
  bool check_name_ = false;
};

// The TLS state of one connection.
class TlsFilter {
 public:
  // With TLS 1.3, the sending key is replaced after `bytes_per_key`. AES-GCM is safe for 2^24.5 records of 16 KiB (RFC
  // 8446 5.5), and OpenSSL doesn't count them.
  explicit TlsFilter(std::shared_ptr<TlsContext> context, uint64_t bytes_per_key = uint64_t{1} << 38);
  ~TlsFilter();

  enum class Outcome : uint8_t { open, closed, failed };
  // Decrypts bytes from the socket. Passes the plain text to `plain`, in pieces that are stored in `buffer`.
  Outcome feed(std::string_view cipher, char* buffer, size_t buffer_size,
               const std::function<void(std::string_view)>& plain);
  // Appends the bytes for the socket to `cipher`: encrypted `plain`, and pending handshake or alert records. `plain`
  // must be empty until established().
  Outcome encrypt(std::string_view plain, std::string& cipher);
  // Bytes that the next encrypt() outputs without new plain text: responses to key updates.
  size_t unread_output() const;
  // Queues close_notify, which the next encrypt() outputs.
  void close();
  bool established() const { return established_; }
  bool is_client() const { return context_->client_; }
  // When the peer's certificate or one of its issuers expires, in Unix seconds; nothing unless it was verified. From then
  // on, feed() and encrypt() fail.
  std::optional<int64_t> expiry() const { return expiry_; }
  // Why TLS failed, with Go's text.
  const std::string& error() const { return error_; }
  // The name that the client requested with SNI.
  std::string server_name() const;
  // The names in the peer's certificate, if its chain was verified.
  std::optional<AlternativeNames> peer_names() const;
  // Fills in the TLS fields of `peer`. Must be called after the handshake.
  void describe_peer(PeerInfo& peer) const;
  // The names in the client's certificate, if the server must check them against the client's `address`; otherwise
  // nothing.
  std::optional<CertificateNames> names_to_check(const std::string& address) const;

 private:
  friend class TlsContext;
  Outcome fail(int result);
  static void on_record(int sent, int version, int kind, const void* type, size_t size, SSL* ssl, void* filter);
  bool flooded() const;
  bool has_expired();
  bool is_revoked();

  std::shared_ptr<TlsContext> context_;  // shared with the other connections
  SSL* ssl_;
  const uint64_t bytes_per_key_;
  uint64_t bytes_with_key_ = 0;  // sent since the last key update
  bool established_ = false;
  std::optional<int64_t> expiry_;
  int useless_records_ = 0;          // in a row
  uint64_t checked_generation_ = 0;  // of the loader, at the last check for revocation
  std::string certificate_message_;  // from the peer, until it is verified
  std::string error_;
  std::string refusal_;  // why we rejected the peer's certificate
  std::optional<AlternativeNames> refused_names_;
};

}  // namespace holdfast::tls
