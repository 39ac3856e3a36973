#include "tls/tls.h"

#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>

#include <algorithm>
#include <utility>

#include "base/check.h"
#include "base/errors.h"
#include "fmt/format.h"
#include "tls/certificate_chain.h"
#include "tls/tls_files.h"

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
using RevocationList = std::unique_ptr<X509_CRL, decltype(&X509_CRL_free)>;

RevocationList read_revocation_list(const std::string& file) {
  std::unique_ptr<BIO, decltype(&BIO_free)> bio(BIO_new_file(file.c_str(), "rb"), BIO_free);
  return {bio ? d2i_X509_CRL_bio(bio.get(), nullptr) : nullptr, X509_CRL_free};
}

bool is_revoked(X509_CRL* list, X509* certificate) {
  X509_REVOKED* entry = nullptr;
  return X509_CRL_get0_by_serial(list, &entry, X509_get0_serialNumber(certificate)) != 0;
}

std::string serial_of(X509* certificate) {
  std::unique_ptr<BIGNUM, decltype(&BN_free)> number(ASN1_INTEGER_to_BN(X509_get0_serialNumber(certificate), nullptr),
                                                     BN_free);
  std::string bytes(static_cast<size_t>(BN_num_bytes(number.get())), '\0');
  BN_bn2bin(number.get(), reinterpret_cast<unsigned char*>(bytes.data()));
  std::string hex;
  for (const char byte : bytes) hex += fmt::format("{:02x}", static_cast<unsigned char>(byte));
  return hex;
}

// What Go's crypto/tls offers and accepts by default, in its order of preference. OpenSSL 3.0 lacks the hybrid groups
// with ML-KEM.
constexpr const char* kCipherSuites =
    "ECDHE-ECDSA-AES128-GCM-SHA256:ECDHE-RSA-AES128-GCM-SHA256:ECDHE-ECDSA-AES256-GCM-SHA384:"
    "ECDHE-RSA-AES256-GCM-SHA384:ECDHE-ECDSA-CHACHA20-POLY1305:ECDHE-RSA-CHACHA20-POLY1305:"
    "ECDHE-ECDSA-AES128-SHA:ECDHE-RSA-AES128-SHA:ECDHE-ECDSA-AES256-SHA:ECDHE-RSA-AES256-SHA";
constexpr const char* kTls13CipherSuites = "TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384:TLS_CHACHA20_POLY1305_SHA256";
constexpr const char* kGroups = "X25519:P-256:P-384:P-521";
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
    return unusable("cannot use ciphers", ciphers);
  CHECK(SSL_CTX_set_ciphersuites(context, kTls13CipherSuites) == 1);
  CHECK(SSL_CTX_set1_groups_list(context, kGroups) == 1);
  CHECK(SSL_CTX_set1_sigalgs_list(context, kSignatures) == 1);
  SSL_CTX_set_options(context, SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_COMPRESSION | SSL_OP_CIPHER_SERVER_PREFERENCE |
                                   SSL_OP_PRIORITIZE_CHACHA);
  SSL_CTX_set_mode(context,
                   SSL_MODE_RELEASE_BUFFERS | SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER);
  return absl::OkStatus();
}

SSL_CTX* new_context(const SSL_METHOD* method) {
  SSL_CTX* context = SSL_CTX_new(method);
  CHECK(context != nullptr, "out of memory for TLS");
  return context;
}

// Returns a context that `fill` has set up, or null and its error.
TlsFileCache::Made make_context(const SSL_METHOD* method, absl::FunctionRef<absl::Status(SSL_CTX*)> fill) {
  SSL_CTX* context = new_context(method);
  absl::Status filled = fill(context);
  if (filled.ok()) return {std::move(filled), context};
  SSL_CTX_free(context);
  return {std::move(filled), nullptr};
}

}  // namespace

absl::StatusOr<std::shared_ptr<TlsContext>> TlsContext::for_server(const TlsServerOptions& options, Logger& log) {
  ERR_clear_error();
  SSL_CTX* context = new_context(TLS_server_method());
  std::shared_ptr<TlsContext> result(new TlsContext(context, false, options.restrictions));
  RETURN_IF_ERROR(set_common_options(context, options.restrictions));
  result->server_ = options;
  result->files_ = std::make_unique<TlsFileCache>(
      std::vector{options.certificate_file, options.key_file, options.trusted_ca_file}, &log);
  // Reports unusable files at startup. Each handshake checks whether the files have changed.
  const TlsFileCache::Made loaded = result->load_files();
  if (!loaded.status.ok()) return loaded.status;
  SSL_CTX_free(loaded.context);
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

absl::Status TlsContext::fill_client(SSL_CTX* context, const TlsClientOptions& options) {
  RETURN_IF_ERROR(set_common_options(context, options.restrictions));
  if (!options.certificate_file.empty()) {
    if (options.key_file.empty())
      return invalid_argument("the certificate " + options.certificate_file + " needs a key file");
    RETURN_IF_ERROR(load_pair(context, options.certificate_file, options.key_file));
  }
  if (options.verify == TlsClientOptions::Verify::peer) {
    SSL_CTX_set_verify(context, SSL_VERIFY_PEER, nullptr);
    SSL_CTX_set_cert_verify_callback(context, &TlsContext::verify, nullptr);
    RETURN_IF_ERROR(load_authorities(context, options.trusted_ca_file));
  }
  if (options.protocols == TlsClientOptions::Protocols::http2) {
    SSL_CTX_set_alpn_protos(context, reinterpret_cast<const unsigned char*>("\x02h2"), 3);
  } else {
    SSL_CTX_set_alpn_protos(context, reinterpret_cast<const unsigned char*>("\x08http/1.1"), 9);
  }
  return absl::OkStatus();
}

absl::StatusOr<std::shared_ptr<TlsContext>> TlsContext::for_client(const TlsClientOptions& options) {
  const auto make = [&] {
    ERR_clear_error();
    return make_context(TLS_client_method(), [&](SSL_CTX* context) { return fill_client(context, options); });
  };
  const TlsFileCache::Made made = options.cache ? options.cache->get(make) : make();
  if (!made.status.ok()) return made.status;
  std::shared_ptr<TlsContext> result(new TlsContext(made.context, true, options.restrictions));
  result->server_name_ = options.server_name;
  result->check_name_ = options.verify == TlsClientOptions::Verify::peer && !options.server_name.empty();
  return result;
}

TlsContext::~TlsContext() { SSL_CTX_free(context_); }

TlsFileCache::Made TlsContext::load_files() const {
  return files_->get([&] {
    return make_context(TLS_server_method(), [&](SSL_CTX* holder) {
      SSL_CTX_set_security_level(holder, kSecurityLevel);
      RETURN_IF_ERROR(load_pair(holder, server_.certificate_file, server_.key_file));
      RETURN_IF_ERROR(load_authorities(holder, server_.trusted_ca_file));
      if (!server_.trusted_ca_file.empty())
        SSL_CTX_set_client_CA_list(holder, SSL_load_client_CA_file(server_.trusted_ca_file.c_str()));
      return absl::OkStatus();
    });
  });
}

int TlsContext::use_files(SSL* ssl, void* context) {
  const TlsFileCache::Made files = static_cast<const TlsContext*>(context)->load_files();
  CHECK(files.status.ok());  // they were loaded at startup
  STACK_OF(X509)* chain = nullptr;
  SSL_CTX_get0_chain_certs(files.context, &chain);
  const int used = SSL_use_cert_and_key(ssl, SSL_CTX_get0_certificate(files.context),
                                        SSL_CTX_get0_privatekey(files.context), chain, 1);
  SSL_set1_verify_cert_store(ssl, SSL_CTX_get_cert_store(files.context));
  SSL_set_client_CA_list(ssl, SSL_dup_CA_list(SSL_CTX_get_client_CA_list(files.context)));
  SSL_CTX_free(files.context);
  return used;
}

int TlsContext::verify(X509_STORE_CTX* chain, void*) {
  auto* ssl = static_cast<SSL*>(X509_STORE_CTX_get_ex_data(chain, SSL_get_ex_data_X509_STORE_CTX_idx()));
  TlsFilter& filter = *static_cast<TlsFilter*>(SSL_get_app_data(ssl));
  const TlsContext& self = *filter.context_;
  X509* certificate = X509_STORE_CTX_get0_cert(chain);
  if (self.client_) allow_signing(certificate);
  const int code = verify_chain(certificate, X509_STORE_CTX_get0_untrusted(chain), chain,
                                self.client_ ? CertificateUse::server : CertificateUse::client);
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
  return (cns.empty() || std::ranges::count(cns, common_name(certificate)) > 0) &&
         (hosts.empty() || std::ranges::any_of(hosts, is_carried));
}

absl::Status check_revocation_file(const std::string& path) {
  return path.empty() || read_revocation_list(path) != nullptr ? absl::OkStatus()
                                                               : unusable("cannot use revocation list", path);
}

absl::Status TlsContext::check_revocation(SSL* ssl) const {
  if (restrictions_.revocation_file.empty()) return absl::OkStatus();
  const CertificateHandle certificate(SSL_get1_peer_certificate(ssl), X509_free);
  if (certificate == nullptr) return absl::OkStatus();
  const RevocationList list = read_revocation_list(restrictions_.revocation_file);
  if (list == nullptr) return unusable("cannot use revocation list", restrictions_.revocation_file);
  const auto check = [&](X509* one) {
    if (!is_revoked(list.get(), one)) return absl::OkStatus();
    return make_status(absl::StatusCode::kUnauthenticated,
                       fmt::format("transport: certificate serial {} revoked", serial_of(one)));
  };
  RETURN_IF_ERROR(check(certificate.get()));
  const STACK_OF(X509)* chain = SSL_get_peer_cert_chain(ssl);
  for (int i = 0; chain != nullptr && i < sk_X509_num(chain); ++i) RETURN_IF_ERROR(check(sk_X509_value(chain, i)));
  return absl::OkStatus();
}

namespace {
// SSL_get_error() needs an empty queue. Peeking costs much less than clearing.
void forget_errors() {
  if (ERR_peek_error() != 0) ERR_clear_error();
}
}  // namespace

TlsFilter::TlsFilter(std::shared_ptr<TlsContext> context)
    : context_(std::move(context)), ssl_(SSL_new(context_->context_)) {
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
void TlsFilter::on_record(int sent, int, int kind, const void* type, size_t, SSL* ssl, void* filter) {
  TlsFilter& self = *static_cast<TlsFilter*>(filter);
  // TLS 1.3 encrypts the type, and shows all records as application data.
  const int kind_with_type = SSL_version(ssl) == TLS1_3_VERSION ? SSL3_RT_INNER_CONTENT_TYPE : SSL3_RT_HEADER;
  if (sent != 0 || !self.established_ || kind != kind_with_type) return;
  if (*static_cast<const uint8_t*>(type) == SSL3_RT_APPLICATION_DATA) return;
  if (++self.useless_records_ > kUselessRecordsMax) BIO_reset(SSL_get_rbio(ssl));  // ends SSL_read()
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
    if (absl::Status refused = context_->check_revocation(ssl_); !refused.ok()) {
      error_ = message(refused);
      return Outcome::failed;
    }
    established_ = true;
  }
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
  if (!plain.empty()) forget_errors();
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
  peer.common_name = common_name(certificate.get());
}

}  // namespace holdfast::tls
