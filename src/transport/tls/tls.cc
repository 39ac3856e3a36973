#include "tls/tls.h"

#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>

#include <algorithm>
#include <ctime>
#include <utility>

#include "base/check.h"
#include "base/errors.h"
#include "fmt/format.h"
#include "tls/certificate_chain.h"
#include "tls/tls_errors.h"

namespace holdfast::tls {
namespace {

// Chooses by the server's order of preference. gRPC clients request "h2".
int select_protocol(SSL*, const unsigned char** out, unsigned char* out_size, const unsigned char* offered,
                    unsigned int offered_size, void*) {
  static constexpr unsigned char kProtocols[] = "\x02h2\x08http/1.1";
  unsigned char* chosen = nullptr;
  if (SSL_select_next_proto(&chosen, out_size, kProtocols, sizeof kProtocols - 1, offered, offered_size) !=
      OPENSSL_NPN_NEGOTIATED)
    return SSL_TLSEXT_ERR_NOACK;
  *out = chosen;
  return SSL_TLSEXT_ERR_OK;
}

int version_number(TlsRestrictions::Version version) {
  return version == TlsRestrictions::Version::tls13 ? TLS1_3_VERSION : TLS1_2_VERSION;
}

using CertificateHandle = std::unique_ptr<X509, decltype(&X509_free)>;

bool are_der(const STACK_OF(X509) * sent, std::string_view message) {
  for (int i = 0; i < sk_X509_num(sent); ++i)
    if (!skip_encoding(sk_X509_value(sent, i), message)) return false;
  return true;
}

// A SPIFFE certificate must have exactly one URI.
std::optional<std::string> only_uri(X509* certificate) {
  const std::vector<std::string> uris = alternative_names(certificate).uris;
  return uris.size() == 1 ? std::optional(uris.front()) : std::nullopt;
}

// See TlsServerOptions::user_uri_prefix. A common name must not pose as a URI, because issuers constrain them separately.
std::string uri_identity(X509* certificate, std::string_view prefix) {
  const bool has_uris = !alternative_names(certificate).uris.empty();
  const std::string name = has_uris ? only_uri(certificate).value_or("") : common_name(certificate);
  return name.starts_with(prefix) == has_uris ? name : "";
}

// Returns the certificates after the leaf. The stack doesn't own them.
auto issuers_of(const Credentials::KeyPair& pair) {
  const auto free = [](STACK_OF(X509) * stack) { sk_X509_free(stack); };
  std::unique_ptr<STACK_OF(X509), decltype(free)> issuers(pair.chain.size() > 1 ? sk_X509_new_null() : nullptr, free);
  for (size_t i = 1; i < pair.chain.size(); ++i) sk_X509_push(issuers.get(), pair.chain[i].get());
  return issuers;
}

// What Go's crypto/tls offers and accepts by default, in its order of preference.
constexpr const char* kCipherSuites =
    "ECDHE-ECDSA-AES128-GCM-SHA256:ECDHE-RSA-AES128-GCM-SHA256:ECDHE-ECDSA-AES256-GCM-SHA384:"
    "ECDHE-RSA-AES256-GCM-SHA384:ECDHE-ECDSA-CHACHA20-POLY1305:ECDHE-RSA-CHACHA20-POLY1305:"
    "ECDHE-ECDSA-AES128-SHA:ECDHE-RSA-AES128-SHA:ECDHE-ECDSA-AES256-SHA:ECDHE-RSA-AES256-SHA";
constexpr const char* kTls13CipherSuites = "TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384:TLS_CHACHA20_POLY1305_SHA256";
// ML-KEM needs OpenSSL 3.5. A client sends key shares for the groups with a star, and a server prefers those before the slash
// even if that costs a round trip.
constexpr const char* kGroups = OPENSSL_VERSION_PREREQ(3, 5)
                                    ? "*X25519MLKEM768:SecP256r1MLKEM768:SecP384r1MLKEM1024/*X25519:P-256:P-384:P-521"
                                    : "X25519:P-256:P-384:P-521";
constexpr const char* kSignatures =
    "ECDSA+SHA256:ECDSA+SHA384:ECDSA+SHA512:ed25519:rsa_pss_rsae_sha256:rsa_pss_rsae_sha384:rsa_pss_rsae_sha512:"
    "RSA+SHA256:RSA+SHA384:RSA+SHA512";
// These lists and verify_chain() decide what is secure. A higher level would refuse to load certificates that etcd
// serves.
constexpr int kSecurityLevel = 0;

// Maximum number of records without application data in a row, as in Go: KeyUpdates, attempts to renegotiate.
constexpr int kUselessRecordsMax = 16;
// Maximum size of unsent responses to such records.
constexpr size_t kResponseBytesMax = 64 * 1024;

absl::Status set_common_options(SSL_CTX* context, const TlsRestrictions& restrictions) {
  SSL_CTX_set_security_level(context, kSecurityLevel);
  SSL_CTX_set_min_proto_version(context, version_number(restrictions.min_version));
  SSL_CTX_set_max_proto_version(context, version_number(restrictions.max_version));
  const std::string& ciphers = restrictions.cipher_list;
  if (SSL_CTX_set_cipher_list(context, ciphers.empty() ? kCipherSuites : ciphers.c_str()) != 1)
    return invalid_argument(fmt::format("tls: cannot use ciphers {}: {}", ciphers, take_tls_error()));
  CHECK(SSL_CTX_set_ciphersuites(context, kTls13CipherSuites) == 1);
  CHECK(SSL_CTX_set1_groups_list(context, kGroups) == 1);
  CHECK(SSL_CTX_set1_sigalgs_list(context, kSignatures) == 1);
  SSL_CTX_set_options(context, SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_COMPRESSION | SSL_OP_CIPHER_SERVER_PREFERENCE |
                                   SSL_OP_PRIORITIZE_CHACHA);
#ifdef SSL_OP_NO_RX_CERTIFICATE_COMPRESSION
  SSL_CTX_set_options(context, SSL_OP_NO_RX_CERTIFICATE_COMPRESSION);  // for are_der(); Go has no compression either
#endif
  SSL_CTX_set_mode(context,
                   SSL_MODE_RELEASE_BUFFERS | SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER);
  return absl::OkStatus();
}

SSL_CTX* new_context(const SSL_METHOD* method) {
  SSL_CTX* context = SSL_CTX_new(method);
  CHECK(context != nullptr, "out of memory for TLS");
  return context;
}

}  // namespace

CredentialFiles TlsServerOptions::files() const {
  if (client_certificate == ClientCertificate::ignored) return {certificate_file, key_file};
  return {certificate_file, key_file, trusted_ca_file, restrictions.revocation_file};
}

CredentialFiles TlsClientOptions::files() const {
  return {certificate_file, key_file, verify == Verify::peer ? std::optional(trusted_ca_file) : std::nullopt,
          restrictions.revocation_file};
}

absl::StatusOr<std::shared_ptr<TlsContext>> TlsContext::for_server(const TlsServerOptions& options, Logger& log) {
  ERR_clear_error();
  SSL_CTX* context = new_context(TLS_server_method());
  std::shared_ptr<TlsContext> result(new TlsContext(context, false, options.restrictions));
  RETURN_IF_ERROR(set_common_options(context, options.restrictions));
  result->server_ = options;
  if (options.certificate_file.empty()) return invalid_argument("tls: a listener needs a certificate");
  result->loader_ = options.loader ? options.loader : std::make_shared<CredentialLoader>(options.files(), &log);
  RETURN_IF_ERROR(result->loader_->load().status());
  SSL_CTX_set_cert_cb(context, &TlsContext::use_files, result.get());
  using Client = TlsServerOptions::ClientCertificate;
  if (options.client_certificate != Client::ignored) {
    int mode = SSL_VERIFY_PEER;
    if (options.client_certificate == Client::required) mode |= SSL_VERIFY_FAIL_IF_NO_PEER_CERT;
    SSL_CTX_set_verify(context, mode, nullptr);
    SSL_CTX_set_cert_verify_callback(context, &TlsContext::verify, nullptr);
    // A resumed session would skip the verification, even if the certificate has expired since.
    SSL_CTX_set_options(context, SSL_OP_NO_TICKET);
    SSL_CTX_set_num_tickets(context, 0);
    SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF);
  }
  static constexpr unsigned char kSessions[] = "holdfast";
  SSL_CTX_set_session_id_context(context, kSessions, sizeof kSessions - 1);
  SSL_CTX_set_alpn_select_cb(context, select_protocol, nullptr);
  return result;
}

absl::StatusOr<std::shared_ptr<TlsContext>> TlsContext::for_client(const TlsClientOptions& options) {
  ERR_clear_error();
  SSL_CTX* context = new_context(TLS_client_method());
  std::shared_ptr<TlsContext> result(new TlsContext(context, true, options.restrictions));
  RETURN_IF_ERROR(set_common_options(context, options.restrictions));
  result->loader_ = options.loader ? options.loader : std::make_shared<CredentialLoader>(options.files());
  const absl::StatusOr<Credentials> loaded = result->loader_->load();
  RETURN_IF_ERROR(loaded.status());
  if (const auto& pair = loaded->pair;
      pair &&
      SSL_CTX_use_cert_and_key(context, pair->chain.front().get(), pair->key.get(), issuers_of(*pair).get(), 1) != 1)
    return invalid_argument(
        fmt::format("tls: cannot use certificate {}: {}", options.certificate_file, take_tls_error()));
  if (options.verify == TlsClientOptions::Verify::peer) {
    SSL_CTX_set_verify(context, SSL_VERIFY_PEER, nullptr);
    SSL_CTX_set_cert_verify_callback(context, &TlsContext::verify, nullptr);
    SSL_CTX_set1_cert_store(context, loaded->authorities->store.get());
  }
  if (options.protocols == TlsClientOptions::Protocols::http2) {
    SSL_CTX_set_alpn_protos(context, reinterpret_cast<const unsigned char*>("\x02h2"), 3);
  } else {
    SSL_CTX_set_alpn_protos(context, reinterpret_cast<const unsigned char*>("\x08http/1.1"), 9);
  }
  result->server_name_ = options.server_name;
  result->check_name_ = options.verify == TlsClientOptions::Verify::peer && !options.server_name.empty() &&
                        options.restrictions.allowed_uris.empty();
  return result;
}

TlsContext::~TlsContext() { SSL_CTX_free(context_); }

int TlsContext::use_files(SSL* ssl, void* context) {
  const TlsContext& self = *static_cast<const TlsContext*>(context);
  const Credentials loaded = self.loader_->load().value();  // it succeeded at startup
  if (loaded.authorities != nullptr) {
    SSL_set1_verify_cert_store(ssl, loaded.authorities->store.get());
    SSL_set_client_CA_list(ssl, sk_X509_NAME_new_null());
    if (!self.server_.trusted_ca_file.empty())
      for (const auto& authority : loaded.authorities->all) SSL_add_client_CA(ssl, authority.get());
  }
  const Credentials::KeyPair& pair = *loaded.pair;
  return SSL_use_cert_and_key(ssl, pair.chain.front().get(), pair.key.get(), issuers_of(pair).get(), 1);
}

int TlsContext::verify(X509_STORE_CTX* chain, void*) {
  auto* ssl = static_cast<SSL*>(X509_STORE_CTX_get_ex_data(chain, SSL_get_ex_data_X509_STORE_CTX_idx()));
  TlsFilter& filter = *static_cast<TlsFilter*>(SSL_get_app_data(ssl));
  const TlsContext& self = *filter.context_;
  X509* certificate = X509_STORE_CTX_get0_cert(chain);
  if (self.client_) allow_signing(certificate);
  const STACK_OF(X509)* const sent = X509_STORE_CTX_get0_untrusted(chain);
  const int code =
      !are_der(sent, std::exchange(filter.certificate_message_, {}))
          ? kMalformedCertificate
          : verify_chain(certificate, sent, chain, self.client_ ? CertificateUse::server : CertificateUse::client,
                         filter.expiry_.emplace(INT64_MAX));
  const bool is_out_of_time = code == X509_V_ERR_CERT_HAS_EXPIRED || code == X509_V_ERR_CERT_NOT_YET_VALID;
  const bool misnamed = self.check_name_ && !is_out_of_time && !carries_name(certificate, self.server_name_);
  if (code != X509_V_OK || misnamed) {
    filter.refusal_ =
        fmt::format("tls: failed to verify certificate: {}",
                    misnamed ? hostname_error_text(certificate, self.server_name_) : verification_error(code));
    X509_STORE_CTX_set_error(chain, alert_code(code, self.client_ ? TlsSide::client : TlsSide::server));
    return 0;
  }
  if (self.allows_names_of(certificate)) return 1;
  filter.refusal_ = self.client_ ? "the server's certificate has none of the allowed names"
                                 : "client certificate authentication failed";
  filter.refused_names_ = alternative_names(certificate);
  X509_STORE_CTX_set_error(chain, X509_V_ERR_CERT_REJECTED);
  return 0;
}

bool TlsContext::allows_names_of(X509* certificate) const {
  const auto& cns = restrictions_.allowed_common_names;
  const auto& hosts = restrictions_.allowed_hostnames;
  const auto is_carried = [&](const std::string& host) { return carries_name(certificate, host); };
  const auto& uris = restrictions_.allowed_uris;
  return (uris.empty() || std::ranges::count(uris, only_uri(certificate)) > 0) &&
         (cns.empty() || std::ranges::count(cns, common_name(certificate)) > 0) &&
         (hosts.empty() || std::ranges::any_of(hosts, is_carried));
}

absl::Status TlsContext::check_revocation(SSL* ssl) const {
  if (loader_->files().revocations.empty()) return absl::OkStatus();
  const CertificateHandle certificate(SSL_get1_peer_certificate(ssl), X509_free);
  if (certificate == nullptr) return absl::OkStatus();
  const Credentials loaded = loader_->load().value();
  if (loaded.revoked == nullptr) return loaded.revocation_error;
  const auto check = [&](X509* one) {
    if (!loaded.revoked->contains(serial_number(one))) return absl::OkStatus();
    return make_status(absl::StatusCode::kUnauthenticated,
                       fmt::format("transport: certificate serial {} revoked", serial_number(one)));
  };
  RETURN_IF_ERROR(check(certificate.get()));
  const STACK_OF(X509)* chain = SSL_get_peer_cert_chain(ssl);
  for (int i = 0; chain != nullptr && i < sk_X509_num(chain); ++i) RETURN_IF_ERROR(check(sk_X509_value(chain, i)));
  return loaded.revocation_error;
}

namespace {
// SSL_get_error() needs an empty queue. Peeking costs much less than clearing.
void forget_errors() {
  if (ERR_peek_error() != 0) ERR_clear_error();
}
}  // namespace

TlsFilter::TlsFilter(std::shared_ptr<TlsContext> context, uint64_t bytes_per_key)
    : context_(std::move(context)), ssl_(SSL_new(context_->context_)), bytes_per_key_(bytes_per_key) {
  CHECK(ssl_ != nullptr, "out of memory for TLS");
  SSL_set_app_data(ssl_, this);
  SSL_set_msg_callback(ssl_, &TlsFilter::on_record);
  SSL_set_msg_callback_arg(ssl_, this);
  SSL_set_bio(ssl_, BIO_new(BIO_s_mem()), BIO_new(BIO_s_mem()));
  if (!context_->client_) {
    SSL_set_accept_state(ssl_);
    return;
  }
  SSL_set_connect_state(ssl_);
  const std::string& name = context_->server_name_;
  const std::string without_dot = name.substr(0, name.find_last_not_of('.') + 1);
  if (!without_dot.empty() && !is_ip_address(name)) SSL_set_tlsext_host_name(ssl_, without_dot.c_str());
  SSL_do_handshake(ssl_);
  ERR_clear_error();
}

TlsFilter::~TlsFilter() { SSL_free(ssl_); }

TlsFilter::Outcome TlsFilter::fail(int result) {
  int reason = SSL_get_error(ssl_, result);
  if (reason == SSL_ERROR_WANT_READ || reason == SSL_ERROR_WANT_WRITE) return Outcome::open;
  if (reason == SSL_ERROR_ZERO_RETURN) return Outcome::closed;
  error_ = take_tls_error();
  if (!established_ && !refusal_.empty()) error_ = refusal_;
  return Outcome::failed;
}

// Counts records without application data. OpenSSL would process any number of them in one SSL_read().
void TlsFilter::on_record(int sent, int, int kind, const void* type, size_t size, SSL* ssl, void* filter) {
  TlsFilter& self = *static_cast<TlsFilter*>(filter);
  if (sent == 0 && kind == SSL3_RT_HANDSHAKE && size > 0 && *static_cast<const uint8_t*>(type) == SSL3_MT_CERTIFICATE &&
      SSL_get_verify_mode(ssl) != SSL_VERIFY_NONE)
    self.certificate_message_.assign(static_cast<const char*>(type), size);
  // TLS 1.3 encrypts the type, and shows all records as application data.
  const int kind_with_type = SSL_version(ssl) == TLS1_3_VERSION ? SSL3_RT_INNER_CONTENT_TYPE : SSL3_RT_HEADER;
  if (sent != 0 || !self.established_ || kind != kind_with_type) return;
  if (*static_cast<const uint8_t*>(type) == SSL3_RT_APPLICATION_DATA) return;
  if (++self.useless_records_ > kUselessRecordsMax) BIO_reset(SSL_get_rbio(ssl));  // ends SSL_read()
}

// By the clock that OpenSSL uses in the handshake.
bool TlsFilter::has_expired() {
  if (!expiry_ || std::time(nullptr) < *expiry_) return false;
  error_ = fmt::format("tls: failed to verify certificate: {}", verification_error(X509_V_ERR_CERT_HAS_EXPIRED));
  return true;
}

// Also ends an open connection whose certificate appears in a reloaded list. An unusable list refuses only new ones.
bool TlsFilter::is_revoked() {
  const uint64_t generation = context_->loader_->generation();
  if (established_ && generation == checked_generation_) return false;
  const absl::Status status = context_->check_revocation(ssl_);
  if (status.ok() || (established_ && !absl::IsUnauthenticated(status))) {
    checked_generation_ = generation;
    return false;
  }
  error_ = message(status);
  return true;
}

bool TlsFilter::flooded() const {
  return useless_records_ > kUselessRecordsMax || BIO_ctrl_pending(SSL_get_wbio(ssl_)) > kResponseBytesMax;
}

TlsFilter::Outcome TlsFilter::feed(std::string_view cipher, char* buffer, size_t buffer_size,
                                   const std::function<void(std::string_view)>& plain) {
  forget_errors();
  if (!cipher.empty()) {
    int written = BIO_write(SSL_get_rbio(ssl_), cipher.data(), static_cast<int>(cipher.size()));
    CHECK(written == static_cast<int>(cipher.size()), "out of memory for TLS");
  }
  if (!established_) {
    int result = SSL_do_handshake(ssl_);
    if (result != 1) return fail(result);
  }
  if (has_expired() || is_revoked()) return Outcome::failed;
  established_ = true;
  for (;;) {
    int size = SSL_read(ssl_, buffer, static_cast<int>(buffer_size));
    if (flooded()) {
      error_ = "tls: too many non-advancing records";
      return Outcome::failed;
    }
    if (size <= 0) return fail(size);
    useless_records_ = 0;
    plain(std::string_view(buffer, static_cast<size_t>(size)));
    if (SSL_has_pending(ssl_) == 0 && BIO_ctrl_pending(SSL_get_rbio(ssl_)) == 0) return Outcome::open;
  }
}

TlsFilter::Outcome TlsFilter::encrypt(std::string_view plain, std::string& cipher) {
  if (!plain.empty() && (has_expired() || is_revoked())) return Outcome::failed;
  if (!plain.empty()) forget_errors();
  if (!plain.empty() && bytes_with_key_ >= bytes_per_key_ && SSL_version(ssl_) == TLS1_3_VERSION) {
    SSL_key_update(ssl_, SSL_KEY_UPDATE_NOT_REQUESTED);  // sent by SSL_write()
    bytes_with_key_ = 0;
  }
  while (!plain.empty()) {
    int size = SSL_write(ssl_, plain.data(), static_cast<int>(plain.size()));
    if (size <= 0) {
      fail(size);
      return Outcome::failed;
    }
    plain.remove_prefix(static_cast<size_t>(size));
  }
  BIO* out = SSL_get_wbio(ssl_);
  if (size_t waiting = BIO_ctrl_pending(out); waiting > 0) {
    size_t at = cipher.size();
    cipher.resize(at + waiting);
    BIO_read(out, cipher.data() + at, static_cast<int>(waiting));
    bytes_with_key_ += waiting;
  }
  return Outcome::open;
}

size_t TlsFilter::unread_output() const { return BIO_ctrl_pending(SSL_get_wbio(ssl_)); }

void TlsFilter::close() {
  if (established_) SSL_shutdown(ssl_);
  ERR_clear_error();
}

std::optional<CertificateNames> TlsFilter::names_to_check(const std::string& address) const {
  if (context_->client_ || context_->server_.client_address == TlsServerOptions::ClientAddress::any)
    return std::nullopt;
  const CertificateHandle certificate(SSL_get1_peer_certificate(ssl_), X509_free);
  if (certificate == nullptr) return std::nullopt;
  AlternativeNames all = alternative_names(certificate.get());
  return CertificateNames{.has_addresses = !all.addresses.empty(),
                          .has_this_address = carries_name(certificate.get(), address),
                          .hosts = std::move(all.hosts)};
}

std::string TlsFilter::server_name() const {
  const char* name = SSL_get_servername(ssl_, TLSEXT_NAMETYPE_host_name);
  return name != nullptr ? name : "";
}

std::optional<AlternativeNames> TlsFilter::peer_names() const {
  if (refused_names_) return refused_names_;
  const CertificateHandle certificate(SSL_get1_peer_certificate(ssl_), X509_free);
  if (certificate == nullptr) return std::nullopt;
  return alternative_names(certificate.get());
}

void TlsFilter::describe_peer(PeerInfo& peer) const {
  peer.tls = true;
  const CertificateHandle certificate(SSL_get1_peer_certificate(ssl_), X509_free);
  if (certificate == nullptr) return;
  peer.certificate_verified = SSL_get_verify_mode(ssl_) != SSL_VERIFY_NONE && SSL_get_verify_result(ssl_) == X509_V_OK;
  const std::string& prefix = context_->server_.user_uri_prefix;
  const bool uses_uris = !prefix.empty() || !context_->restrictions_.allowed_uris.empty();
  peer.identity = uses_uris ? uri_identity(certificate.get(), prefix) : common_name(certificate.get());
}

}  // namespace holdfast::tls
