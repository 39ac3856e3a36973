#include "tls/tls_files.h"

#include <arpa/inet.h>
#include <openssl/bn.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <openssl/x509_vfy.h>
#include <openssl/x509v3.h>
#include <sys/stat.h>

#include <array>
#include <filesystem>
#include <fstream>
#include <memory>
#include <set>
#include <sstream>
#include <system_error>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/str_split.h"
#include "base/check.h"
#include "base/errors.h"
#include "fmt/format.h"
#include "tls/certificate_chain.h"

namespace holdfast::tls {

namespace {

// Go's crypto/tls/alert.go.
constexpr std::pair<int, std::string_view> kAlerts[] = {
    {0, "close notify"},
    {10, "unexpected message"},
    {20, "bad record MAC"},
    {21, "decryption failed"},
    {22, "record overflow"},
    {30, "decompression failure"},
    {40, "handshake failure"},
    {42, "bad certificate"},
    {43, "unsupported certificate"},
    {44, "revoked certificate"},
    {45, "expired certificate"},
    {46, "unknown certificate"},
    {47, "illegal parameter"},
    {48, "unknown certificate authority"},
    {49, "access denied"},
    {50, "error decoding message"},
    {51, "error decrypting message"},
    {60, "export restriction"},
    {70, "protocol version not supported"},
    {71, "insufficient security level"},
    {80, "internal error"},
    {86, "inappropriate fallback"},
    {90, "user canceled"},
    {100, "no renegotiation"},
    {109, "missing extension"},
    {110, "unsupported extension"},
    {111, "certificate unobtainable"},
    {112, "unrecognized name"},
    {113, "bad certificate status response"},
    {114, "bad certificate hash value"},
    {115, "unknown PSK identity"},
    {116, "certificate required"},
    {120, "no application protocol"},
};

std::string alert_text(int alert) {
  for (const auto& [number, text] : kAlerts)
    if (number == alert) return fmt::format("remote error: tls: {}", text);
  return fmt::format("remote error: tls: alert({})", alert);
}

bool is_unknown_authority(int code) { return code == X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY; }

bool is_out_of_time(int code) { return code == X509_V_ERR_CERT_HAS_EXPIRED || code == X509_V_ERR_CERT_NOT_YET_VALID; }

}  // namespace

std::string take_tls_error() {
  const unsigned long code = ERR_get_error();
  ERR_clear_error();
  if (code == 0) return "unknown error";
  const int reason = ERR_GET_REASON(code);
  if (ERR_GET_LIB(code) == ERR_LIB_SSL) {
    if (reason > SSL_AD_REASON_OFFSET && reason <= SSL_AD_REASON_OFFSET + 255)
      return alert_text(reason - SSL_AD_REASON_OFFSET);
    switch (reason) {
      case SSL_R_PEER_DID_NOT_RETURN_A_CERTIFICATE:
        return "tls: client didn't provide a certificate";
      case SSL_R_HTTP_REQUEST:
      case SSL_R_HTTPS_PROXY_REQUEST:
      case SSL_R_WRONG_VERSION_NUMBER:
        return "tls: first record does not look like a TLS handshake";
      case SSL_R_UNSUPPORTED_PROTOCOL:
      case SSL_R_VERSION_TOO_LOW:
        return "tls: client offered only unsupported versions";
      case SSL_R_NO_SHARED_CIPHER:
        return "tls: no cipher suite supported by both client and server";
      default:
        break;
    }
  }
  const char* text = ERR_reason_error_string(code);
  return fmt::format("tls: {}", text != nullptr ? text : "unknown error");
}

std::string_view verification_error(int code) {
  if (is_unknown_authority(code)) return "x509: certificate signed by unknown authority";
  if (is_out_of_time(code)) return "x509: certificate has expired or is not yet valid";
  if (code == X509_V_ERR_INVALID_PURPOSE) return "x509: certificate specifies an incompatible key usage";
  if (code == X509_V_ERR_UNHANDLED_CRITICAL_EXTENSION) return "x509: unhandled critical extension";
  if (code == X509_V_ERR_INVALID_CA) return "x509: certificate is not authorized to sign other certificates";
  if (code == X509_V_ERR_PATH_LENGTH_EXCEEDED) return "x509: too many intermediates for path length constraint";
  if (code == X509_V_ERR_PERMITTED_VIOLATION)
    return "x509: a root or intermediate certificate is not authorized to sign for this name";
  return X509_verify_cert_error_string(code);
}

int alert_code(int code, TlsSide verifier) {
  if (verifier == TlsSide::server && is_unknown_authority(code)) return X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY;
  if (verifier == TlsSide::server && is_out_of_time(code)) return X509_V_ERR_CERT_HAS_EXPIRED;
  return X509_V_ERR_CERT_REJECTED;
}

absl::Status unusable(std::string_view what, const std::string& file) {
  if (const unsigned long first = ERR_peek_error(); ERR_SYSTEM_ERROR(first)) {
    ERR_clear_error();
    std::string reason = std::generic_category().message(ERR_GET_REASON(first));
    if (!reason.empty()) reason[0] = absl::ascii_tolower(static_cast<unsigned char>(reason[0]));
    return invalid_argument(fmt::format("open {}: {}", file, reason));
  }
  return invalid_argument(fmt::format("tls: {} {}: {}", what, file, take_tls_error()));
}

absl::Status load_pair(SSL_CTX* context, const std::string& certificate_file, const std::string& key_file) {
  if (SSL_CTX_use_certificate_chain_file(context, certificate_file.c_str()) != 1)
    return unusable("cannot use certificate", certificate_file);
  // A second copy replaces the leaf, because OpenSSL has already read the first one's key usage.
  const std::unique_ptr<BIO, decltype(&BIO_free)> file(BIO_new_file(certificate_file.c_str(), "r"), BIO_free);
  const std::unique_ptr<X509, decltype(&X509_free)> leaf(
      file ? PEM_read_bio_X509_AUX(file.get(), nullptr, nullptr, nullptr) : nullptr, X509_free);
  if (leaf) allow_signing(leaf.get());
  if (!leaf || SSL_CTX_use_certificate(context, leaf.get()) != 1)
    return unusable("cannot use certificate", certificate_file);
  // OpenSSL would prompt for the password on the terminal, and block this thread.
  bool is_encrypted = false;
  SSL_CTX_set_default_passwd_cb_userdata(context, &is_encrypted);
  SSL_CTX_set_default_passwd_cb(context, [](char*, int, int, void* flag) {
    if (flag != nullptr) *static_cast<bool*>(flag) = true;
    return -1;
  });
  const bool has_key = SSL_CTX_use_PrivateKey_file(context, key_file.c_str(), SSL_FILETYPE_PEM) == 1;
  SSL_CTX_set_default_passwd_cb_userdata(context, nullptr);
  if (!has_key) return unusable(is_encrypted ? "cannot use encrypted key" : "cannot use key", key_file);
  if (SSL_CTX_check_private_key(context) != 1) return unusable("key does not fit", certificate_file);
  return absl::OkStatus();
}

namespace {

// Returns the files in which Go looks for the system's CAs (TLS-21): the first of the usual bundles, and all files of
// the usual directories. OpenSSL knows only the paths of the distribution that built it, and only files with hashed
// names.
std::vector<std::string> system_authority_files() {
  const auto paths = [](const char* variable, std::vector<std::string> usual) -> std::vector<std::string> {
    const char* value = std::getenv(variable);
    if (value == nullptr || *value == '\0') return usual;
    return absl::StrSplit(value, ':');
  };
  std::vector<std::string> files;
  std::error_code ignored;
  for (const std::string& bundle :
       paths("SSL_CERT_FILE",
             {"/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem",
              "/etc/pki/tls/cacert.pem", "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem", "/etc/ssl/cert.pem"}))
    if (files.empty() && std::filesystem::is_regular_file(bundle, ignored)) files.push_back(bundle);
  for (const std::string& directory : paths("SSL_CERT_DIR", {"/etc/ssl/certs", "/etc/pki/tls/certs"}))
    for (std::filesystem::directory_iterator at(directory, ignored), end; at != end; at.increment(ignored))
      if (at->is_regular_file(ignored)) files.push_back(at->path());
  return files;
}

// Most certificates are there three times, and parsing is slow. So equal texts are parsed once.
void load_system_authorities(SSL_CTX* context) {
  constexpr std::string_view kBegin = "-----BEGIN CERTIFICATE-----", kEnd = "-----END CERTIFICATE-----";
  std::set<std::string> blocks;
  for (const std::string& path : system_authority_files()) {
    std::ostringstream content;
    content << std::ifstream(path).rdbuf();
    const std::string text = content.str();
    for (size_t end = text.find(kEnd); end != text.npos; end = text.find(kEnd, end + 1))
      if (const size_t at = text.rfind(kBegin, end); at != text.npos)  // skips a truncated block
        blocks.insert(text.substr(at, end + kEnd.size() - at));
  }
  for (const std::string& block : blocks) {
    const std::unique_ptr<BIO, decltype(&BIO_free)> pem(BIO_new_mem_buf(block.data(), static_cast<int>(block.size())),
                                                        BIO_free);
    const std::unique_ptr<X509, decltype(&X509_free)> certificate(
        PEM_read_bio_X509(pem.get(), nullptr, nullptr, nullptr), X509_free);
    if (certificate) X509_STORE_add_cert(SSL_CTX_get_cert_store(context), certificate.get());
  }
  ERR_clear_error();
}

}  // namespace

absl::Status load_authorities(SSL_CTX* context, const std::string& file) {
  if (file.empty()) {
    load_system_authorities(context);
    return absl::OkStatus();
  }
  if (SSL_CTX_load_verify_locations(context, file.c_str(), nullptr) != 1)
    return unusable("cannot use trusted CA", file);
  return absl::OkStatus();
}

TlsFileCache::TlsFileCache(std::vector<std::string> files, Logger* log) : files_(std::move(files)), log_(log) {}
TlsFileCache::~TlsFileCache() { SSL_CTX_free(context_); }

std::vector<FileStamp> stamps_of(const std::vector<std::string>& files) {
  const auto nanoseconds = [](const timespec& t) { return t.tv_sec * 1'000'000'000 + t.tv_nsec; };
  std::vector<FileStamp> stamps;
  for (const std::string& file : files) {
    struct stat s{};
    if (file.empty() || ::stat(file.c_str(), &s) != 0) {
      stamps.emplace_back();
    } else {
      stamps.push_back({s.st_dev, s.st_ino, s.st_size, nanoseconds(s.st_mtim), nanoseconds(s.st_ctim)});
    }
  }
  return stamps;
}

TlsFileCache::Made TlsFileCache::get(absl::FunctionRef<Made()> make) {
  MutexLock lock(mutex_);
  // Read before the files, so that a change while they are read is noticed next time.
  std::vector<FileStamp> now = stamps_of(files_);
  if (context_ == nullptr || now != seen_) {
    const Made made = make();
    if (made.status.ok()) {
      SSL_CTX_free(std::exchange(context_, made.context));
      seen_ = std::move(now);
      ++times_made_;
    } else if (context_ == nullptr) {
      return made;
    } else if (log_ != nullptr && now != reported_) {
      log_->warn("cannot reload TLS files; the previous certificates stay in use", {{"error", message(made.status)}});
      reported_ = std::move(now);
    }
  }
  SSL_CTX_up_ref(context_);
  return {absl::OkStatus(), context_};
}

uint64_t TlsFileCache::times_made() const {
  MutexLock lock(mutex_);
  return times_made_;
}

}  // namespace holdfast::tls
