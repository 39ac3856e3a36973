#include "tls/credentials.h"

#include <openssl/err.h>
#include <openssl/x509.h>
#include <sys/stat.h>

#include <cerrno>
#include <cstdio>
#include <ctime>
#include <filesystem>
#include <system_error>
#include <utility>

#include "absl/strings/escaping.h"
#include "absl/strings/str_replace.h"
#include "absl/strings/str_split.h"
#include "base/decode_text.h"
#include "base/errors.h"
#include "base/text.h"
#include "fmt/format.h"
#include "tls/certificate_chain.h"
#include "tls/certificate_names.h"
#include "tls/tls_errors.h"

namespace holdfast::tls {

namespace {

// Fails with Go's text, such as "open FILE: no such file or directory".
absl::StatusOr<std::string> read_whole_file(const std::string& path) {
  constexpr size_t kBytesMax = 64 << 20;  // enough for a million revoked certificates
  std::FILE* const file = std::fopen(path.c_str(), "rbe");
  int code = file == nullptr ? errno : 0;
  std::string bytes;
  for (char buffer[4096]; code == 0 && std::feof(file) == 0;) {
    bytes.append(buffer, std::fread(buffer, 1, sizeof buffer, file));
    code = std::ferror(file) != 0 ? errno : bytes.size() > kBytesMax ? EFBIG : 0;
  }
  if (file != nullptr) std::fclose(file);
  if (code == 0) return bytes;
  return invalid_argument(fmt::format("open {}: {}", path, ascii_lower(std::generic_category().message(code))));
}

template <class T>
absl::StatusOr<T> parse_file(std::string_view what, const std::string& path,
                             absl::StatusOr<T> (*parse)(std::string_view)) {
  const absl::StatusOr<std::string> bytes = read_whole_file(path);
  RETURN_IF_ERROR(bytes.status());
  absl::StatusOr<T> parsed = parse(*bytes);
  if (parsed.ok()) return parsed;
  return invalid_argument(fmt::format("tls: cannot use {} {}: {}", what, path, message(parsed.status())));
}

struct PemBlocks {
  std::vector<std::string> contents = {};
  size_t begun = 0;  // including malformed ones
  absl::Status encoding;
};

// Decodes the PEM blocks whose type ends with `suffix`. Unlike OpenSSL's decoder, and like Go's, it allows blank lines, and
// skips malformed blocks.
PemBlocks decode_pem(std::string_view bytes, std::string_view suffix) {
  constexpr std::string_view kBegin = "-----BEGIN ";
  const absl::StatusOr<std::string> decoded = decode_text(bytes);
  PemBlocks blocks{.encoding = decoded.status()};
  // Joined files may lack a line break.
  const std::string text = absl::StrReplaceAll(decoded.value_or(""), {{"----------BEGIN ", "-----\n-----BEGIN "}});
  std::string end, base64;  // `end` is empty outside a wanted block
  for (const absl::string_view piece : absl::StrSplit(text, '\n')) {
    const std::string line(piece);
    if (line.starts_with(kBegin)) {
      end = line.ends_with(fmt::format("{}-----", suffix)) ? "-----END " + line.substr(kBegin.size()) : "";
      blocks.begun += end.empty() ? 0 : 1;
      base64.clear();
    } else if (line != end && !end.empty()) {
      base64 += line;
    } else if (std::string der; !std::exchange(end, "").empty() && absl::Base64Unescape(base64, &der)) {
      blocks.contents.push_back(std::move(der));
    }
  }
  return blocks;
}

// Removes one object from the beginning of `der`. Returns null if it is malformed.
template <class T>
T* take_der(std::string_view& der, T* (*decode)(T**, const unsigned char**, long)) {
  const auto* const begin = reinterpret_cast<const unsigned char*>(der.data());
  const unsigned char* end = begin;
  T* const object = decode(nullptr, &end, static_cast<long>(der.size()));
  der.remove_prefix(static_cast<size_t>(end - begin));
  return object;
}

std::string hex_of(const ASN1_INTEGER* number) {
  return absl::BytesToHexString(
      {reinterpret_cast<const char*>(ASN1_STRING_get0_data(number)), static_cast<size_t>(ASN1_STRING_length(number))});
}

absl::StatusOr<std::shared_ptr<EVP_PKEY>> parse_private_key(std::string_view pem) {
  const PemBlocks blocks = decode_pem(pem, "PRIVATE KEY");
  RETURN_IF_ERROR(blocks.encoding);
  for (std::string_view der : blocks.contents)
    if (EVP_PKEY* key = take_der(der, d2i_AutoPrivateKey)) return std::shared_ptr<EVP_PKEY>(key, EVP_PKEY_free);
  return invalid_argument(pem.contains("ENCRYPTED") ? "it is an encrypted key"
                                                    : "it contains no private key in PEM format");
}

absl::StatusOr<std::shared_ptr<X509>> decode_certificate(std::string_view der) {
  std::string_view rest = der;
  std::shared_ptr<X509> certificate(take_der(rest, d2i_X509), X509_free);  // shared like Certificates
  if (certificate == nullptr) return invalid_argument(take_tls_error());
  if (!rest.empty())
    return invalid_argument("x509: trailing data; trust settings in a TRUSTED CERTIFICATE block aren't supported");
  if (!skip_encoding(certificate.get(), der)) return invalid_argument(verification_error(kMalformedCertificate));
  return certificate;
}

absl::StatusOr<Credentials::KeyPair> read_key_pair(const CredentialFiles& files) {
  if (files.key.empty()) return invalid_argument("the certificate " + files.certificate + " needs a key file");
  auto chain = parse_file("certificate", files.certificate, parse_certificates);
  RETURN_IF_ERROR(chain.status());
  auto key = parse_file("key", files.key, parse_private_key);
  RETURN_IF_ERROR(key.status());
  X509* const leaf = chain->front().get();
  allow_signing(leaf);
  if (X509_check_private_key(leaf, key->get()) != 1)
    return invalid_argument(fmt::format("tls: cannot use key {}: private key does not match public key in {}",
                                        files.key, files.certificate));
  if (const std::string name = common_name(leaf); files.forbids_common_name && !name.empty())
    return invalid_argument(
        fmt::format("cert has non empty Common Name ({}): {}; the cluster could give the rights of this user to every "
                    "client without a token",
                    name, files.certificate));
  return Credentials::KeyPair{*std::move(chain), *std::move(key)};
}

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
Certificates read_system_authorities() {
  std::set<std::string> blocks;
  for (const std::string& path : system_authority_files())
    for (std::string& der : decode_pem(read_whole_file(path).value_or(""), "BEGIN CERTIFICATE").contents)
      blocks.insert(std::move(der));
  Certificates all;
  for (const std::string& der : blocks)
    if (const auto certificate = decode_certificate(der); certificate.ok()) all.push_back(*certificate);
  return all;
}

absl::StatusOr<Credentials::Authorities> read_authorities(const std::string& path) {
  auto all = path.empty() ? read_system_authorities() : parse_file("trusted CA", path, parse_certificates);
  RETURN_IF_ERROR(all.status());
  Credentials::Authorities authorities{*std::move(all), {X509_STORE_new(), X509_STORE_free}};
  for (const auto& certificate : authorities.all) X509_STORE_add_cert(authorities.store.get(), certificate.get());
  return authorities;
}

}  // namespace

absl::StatusOr<Certificates> parse_certificates(std::string_view pem) {
  Certificates certificates;
  const PemBlocks blocks = decode_pem(pem, "CERTIFICATE");
  RETURN_IF_ERROR(blocks.encoding);
  for (const std::string& der : blocks.contents) {
    const auto certificate = decode_certificate(der);
    RETURN_IF_ERROR(certificate.status());
    certificates.push_back(*certificate);
  }
  if (certificates.empty()) return invalid_argument("it contains no certificate in PEM format");
  return certificates;
}

absl::StatusOr<SerialNumbers> parse_revocation_lists(std::string_view bytes) {
  constexpr char kSequence = 0x30;  // begins DER
  PemBlocks blocks = decode_pem(bytes, "X509 CRL");
  if (!bytes.starts_with(kSequence)) RETURN_IF_ERROR(blocks.encoding);
  if (blocks.contents.size() != blocks.begun) return invalid_argument("a PEM block is truncated or malformed");
  if (blocks.begun == 0) blocks.contents.emplace_back(bytes);
  SerialNumbers revoked;
  for (std::string_view der : blocks.contents) {
    // Like Go, this ignores padding after a list, such as a newline.
    do {
      const std::unique_ptr<X509_CRL, decltype(&X509_CRL_free)> list(take_der(der, d2i_X509_CRL), X509_CRL_free);
      if (list == nullptr) return invalid_argument(take_tls_error());
      const STACK_OF(X509_REVOKED)* entries = X509_CRL_get_REVOKED(list.get());
      for (int i = 0; i < sk_X509_REVOKED_num(entries); ++i)
        revoked.insert(hex_of(X509_REVOKED_get0_serialNumber(sk_X509_REVOKED_value(entries, i))));
    } while (der.starts_with(kSequence));
  }
  return revoked;
}

std::string serial_number(const X509* certificate) { return hex_of(X509_get0_serialNumber(certificate)); }

Validity validity_of(const X509* certificate) {
  const auto unix_seconds = [](const ASN1_TIME* time) -> int64_t {
    std::tm parts{};
    return ASN1_TIME_to_tm(time, &parts) == 1 ? timegm(&parts) : 0;
  };
  return {unix_seconds(X509_get0_notAfter(certificate)), unix_seconds(X509_get0_notBefore(certificate))};
}

std::vector<FileStamp> stamps_of(const std::vector<std::string>& files) {
  const auto nanoseconds = [](const timespec& t) { return t.tv_sec * 1'000'000'000 + t.tv_nsec; };
  std::vector<FileStamp> stamps;
  for (const std::string& file : files) {
    struct stat s{};
    if (file.empty() || ::stat(file.c_str(), &s) != 0 || S_ISFIFO(s.st_mode)) {
      stamps.emplace_back();
    } else {
      stamps.push_back({s.st_dev, s.st_ino, s.st_size, nanoseconds(s.st_mtim), nanoseconds(s.st_ctim)});
    }
  }
  return stamps;
}

template <class T, class Read>
void CredentialLoader::refresh(Part<T>& part, const std::vector<std::string>& paths, Read read) {
  // Taken before the files are read, so that a change in between is noticed next time.
  const std::vector<FileStamp> before = std::exchange(part.stamps, stamps_of(paths));
  // File descriptors may become available, and a refused renewal is accepted once the previous certificate expires.
  const bool may_be_transient = message(part.error).starts_with("open ") || absl::IsFailedPrecondition(part.error);
  if (before == part.stamps && !may_be_transient) return;
  absl::StatusOr<T> value = read();
  // Go skips a malformed block, so it doesn't prevent a start. In a changed file, it suggests an interrupted copy.
  if (value.ok() && part.value != nullptr)
    if (const PemBlocks pem = decode_pem(read_whole_file(paths.front()).value_or(""), "CERTIFICATE");
        pem.begun != pem.contents.size())
      value = invalid_argument(fmt::format("tls: cannot use {}: a PEM block is truncated or malformed", paths.front()));
  ERR_clear_error();
  part.error = value.status();
  if (value.ok()) part.value = std::make_shared<const T>(*std::move(value));
  if (part.error.ok()) ++generation_;
  if (!part.error.ok() && before == part.stamps) return;
  if (!part.error.ok()) ++failed_loads_;
  if (log_ == nullptr || before.empty()) return;
  if (part.error.ok()) return log_->audited(Audited::setting, LogLevel::info, "reloaded TLS files", {{"files", paths}});
  log_->audited(Audited::setting, LogLevel::warn,
                std::is_same_v<T, SerialNumbers> ? "cannot reload the revocation list; refusing all certificates"
                                                 : "cannot reload TLS files; the previous certificates stay in use",
                {{"error", message(part.error)}});
}

void CredentialLoader::add_renewal_check(LeafCheck check) {
  const MutexLock lock(mutex_);
  renewal_checks_.push_back(std::move(check));
}

absl::StatusOr<Credentials::KeyPair> CredentialLoader::read_renewal() const {
  absl::StatusOr<Credentials::KeyPair> renewed = read_key_pair(files_);
  if (!renewed.ok() || pair_.value == nullptr) return renewed;
  absl::Status defect;
  for (const LeafCheck& check : renewal_checks_) {
    if (!check(pair_.value->chain.front().get()).ok()) return renewed;
    defect.Update(check(renewed->chain.front().get()));
  }
  if (!defect.ok()) return failed_precondition(message(defect));
  return renewed;
}

absl::StatusOr<Credentials> CredentialLoader::load() {
  const MutexLock lock(mutex_);
  if (!files_.certificate.empty())
    refresh(pair_, {files_.certificate, files_.key},
            [this]() ABSL_NO_THREAD_SAFETY_ANALYSIS { return read_renewal(); });
  if (pair_.value == nullptr) RETURN_IF_ERROR(pair_.error);
  if (files_.authorities)
    refresh(authorities_, {*files_.authorities}, [&path = *files_.authorities] { return read_authorities(path); });
  if (authorities_.value == nullptr) RETURN_IF_ERROR(authorities_.error);
  if (const std::string& path = files_.revocations; !path.empty())
    refresh(revoked_, {path}, [&] { return parse_file("revocation list", path, parse_revocation_lists); });
  return Credentials{pair_.value,    authorities_.value,
                     revoked_.value, pair_.error.ok() ? authorities_.error : pair_.error,
                     revoked_.error, failed_loads_};
}

}  // namespace holdfast::tls
