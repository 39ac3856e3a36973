#include "tls/certificate_issuer.h"

#include <arpa/inet.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>

#include <algorithm>
#include <memory>

#include "base/check.h"
#include "base/errors.h"
#include "tls/certificate_names.h"

namespace holdfast::tls {

namespace {

constexpr int kSerialBits = 128;
constexpr int64_t kSecondsPerYear = int64_t{365} * 24 * 3600;

using Key = std::unique_ptr<EVP_PKEY, decltype(&EVP_PKEY_free)>;
using Certificate = std::unique_ptr<X509, decltype(&X509_free)>;
using Memory = std::unique_ptr<BIO, decltype(&BIO_free)>;

Memory memory() { return {BIO_new(BIO_s_mem()), BIO_free}; }

std::string text_of_bio(BIO* bio) {
  char* data = nullptr;
  const long size = BIO_get_mem_data(bio, &data);
  return {data, static_cast<size_t>(size)};
}

void set_serial(X509* certificate) {
  std::unique_ptr<BIGNUM, decltype(&BN_free)> number(BN_new(), BN_free);
  CHECK(BN_rand(number.get(), kSerialBits, BN_RAND_TOP_ANY, BN_RAND_BOTTOM_ANY) == 1);
  CHECK(BN_to_ASN1_INTEGER(number.get(), X509_get_serialNumber(certificate)) != nullptr);
}

void add_extension(X509* certificate, int kind, const char* value, X509* issuer = nullptr) {
  X509V3_CTX context{};
  X509V3_set_ctx(&context, issuer, certificate, nullptr, nullptr, 0);
  X509_EXTENSION* extension = X509V3_EXT_conf_nid(nullptr, &context, kind, value);
  CHECK(extension != nullptr && X509_add_ext(certificate, extension, -1) == 1);
  X509_EXTENSION_free(extension);
}

void add_hosts(X509* certificate, const std::vector<std::string>& hosts) {
  GENERAL_NAMES* names = GENERAL_NAMES_new();
  for (const std::string& host : hosts) {
    if (host.empty()) continue;
    GENERAL_NAME* name = GENERAL_NAME_new();
    unsigned char ip[sizeof(in6_addr)];
    const bool v4 = inet_pton(AF_INET, host.c_str(), ip) == 1;
    const bool v6 = !v4 && inet_pton(AF_INET6, host.c_str(), ip) == 1;
    if (v4 || v6) {
      ASN1_OCTET_STRING* bytes = ASN1_OCTET_STRING_new();
      ASN1_OCTET_STRING_set(bytes, ip, v4 ? sizeof(in_addr) : sizeof(in6_addr));
      GENERAL_NAME_set0_value(name, GEN_IPADD, bytes);
    } else {
      ASN1_IA5STRING* text = ASN1_IA5STRING_new();
      ASN1_STRING_set(text, host.data(), static_cast<int>(host.size()));
      GENERAL_NAME_set0_value(name, GEN_DNS, text);
    }
    sk_GENERAL_NAME_push(names, name);
  }
  if (sk_GENERAL_NAME_num(names) > 0) CHECK(X509_add1_ext_i2d(certificate, NID_subject_alt_name, names, 0, 0) == 1);
  GENERAL_NAMES_free(names);
}

bool add_name(X509* certificate, int kind, const std::string& text) {
  return X509_NAME_add_entry_by_NID(X509_get_subject_name(certificate), kind, MBSTRING_UTF8,
                                    reinterpret_cast<const unsigned char*>(text.c_str()), -1, -1, 0) == 1;
}

// Returns a certificate without issuer and usages, or null if the common name isn't valid.
Certificate begin_certificate(const std::string& organisation, const CertificateContent& content, EVP_PKEY* key) {
  CHECK(key != nullptr);
  Certificate certificate(X509_new(), X509_free);
  X509_set_version(certificate.get(), X509_VERSION_3);
  set_serial(certificate.get());
  ASN1_TIME_set(X509_getm_notBefore(certificate.get()), content.not_before);
  ASN1_TIME_set(X509_getm_notAfter(certificate.get()), content.not_after);
  X509_set_pubkey(certificate.get(), key);
  add_hosts(certificate.get(), content.hosts);
  add_name(certificate.get(), NID_organizationName, organisation);
  if (!content.common_name.empty() && !add_name(certificate.get(), NID_commonName, content.common_name))
    certificate.reset();
  return certificate;
}

PemPair sign(X509* certificate, EVP_PKEY* key, X509* issuer, EVP_PKEY* issuer_key, const EVP_MD* digest) {
  X509_set_issuer_name(certificate, X509_get_subject_name(issuer));
  CHECK(X509_sign(certificate, issuer_key, digest) > 0);
  const Memory certificate_text = memory(), key_text = memory();
  CHECK(PEM_write_bio_X509(certificate_text.get(), certificate) == 1);
  // PKCS #8, because Java can't read the traditional format.
  CHECK(PEM_write_bio_PrivateKey(key_text.get(), key, nullptr, nullptr, 0, nullptr, nullptr) == 1);
  return {text_of_bio(certificate_text.get()), text_of_bio(key_text.get())};
}

Memory reader_of(const std::string& pem) {
  return {BIO_new_mem_buf(pem.data(), static_cast<int>(pem.size())), BIO_free};
}

// Both return null if the text has no such block. An empty password keeps OpenSSL from prompting for one.
Certificate parse_certificate(const std::string& pem) {
  return {PEM_read_bio_X509(reader_of(pem).get(), nullptr, nullptr, const_cast<char*>("")), X509_free};
}
Key parse_key(const std::string& pem) {
  return {PEM_read_bio_PrivateKey(reader_of(pem).get(), nullptr, nullptr, const_cast<char*>("")), EVP_PKEY_free};
}

absl::Status bad_common_name(const std::string& name) {
  return invalid_argument("a certificate's name must be UTF-8 of at most 64 characters: " + name);
}

}  // namespace

PemPair make_self_signed(const std::vector<std::string>& hosts, SelfSignedUse use, int64_t unix_seconds,
                         int64_t years) {
  const Key key(EVP_EC_gen("P-521"), EVP_PKEY_free);
  const Certificate certificate =
      begin_certificate("etcd", {"", hosts, unix_seconds, unix_seconds + years * kSecondsPerYear}, key.get());
  add_extension(certificate.get(), NID_key_usage, "critical,keyEncipherment,digitalSignature,cRLSign");
  add_extension(certificate.get(), NID_ext_key_usage,
                use == SelfSignedUse::peers ? "serverAuth,clientAuth" : "serverAuth");
  add_extension(certificate.get(), NID_basic_constraints, "critical,CA:TRUE");
  return sign(certificate.get(), key.get(), certificate.get(), key.get(), EVP_sha512());
}

absl::StatusOr<PemPair> make_authority(const CertificateContent& content) {
  const Key key(EVP_EC_gen("P-256"), EVP_PKEY_free);
  const Certificate certificate = begin_certificate("Holdfast CA", content, key.get());
  if (!certificate) return bad_common_name(content.common_name);
  add_extension(certificate.get(), NID_key_usage, "critical,keyCertSign,cRLSign");
  add_extension(certificate.get(), NID_basic_constraints, "critical,CA:TRUE,pathlen:0");
  add_extension(certificate.get(), NID_subject_key_identifier, "hash");
  return sign(certificate.get(), key.get(), certificate.get(), key.get(), EVP_sha256());
}

absl::StatusOr<PemPair> issue_certificate(CertificateContent content, const PemPair& authority) {
  if (!is_issued_by(authority, authority.certificate))
    return invalid_argument("the CA's certificate or key is corrupt");
  const Certificate issuer = parse_certificate(authority.certificate);
  content.not_after = std::min(content.not_after, validity_of(issuer.get()).not_after);
  const Key key(EVP_EC_gen("P-256"), EVP_PKEY_free);
  const Certificate certificate = begin_certificate("Holdfast", content, key.get());
  if (!certificate) return bad_common_name(content.common_name);
  add_extension(certificate.get(), NID_key_usage, "critical,digitalSignature");
  add_extension(certificate.get(), NID_ext_key_usage, content.hosts.empty() ? "clientAuth" : "serverAuth,clientAuth");
  add_extension(certificate.get(), NID_basic_constraints, "critical,CA:FALSE");
  add_extension(certificate.get(), NID_authority_key_identifier, "keyid", issuer.get());
  return sign(certificate.get(), key.get(), issuer.get(), parse_key(authority.key).get(), EVP_sha256());
}

absl::StatusOr<CertificateContent> read_certificate(const std::string& pem) {
  const Certificate certificate = parse_certificate(pem);
  ERR_clear_error();
  if (!certificate) return invalid_argument("it contains no certificate");
  AlternativeNames names = alternative_names(certificate.get());
  names.hosts.insert(names.hosts.end(), names.addresses.begin(), names.addresses.end());
  return CertificateContent{common_name(certificate.get()), std::move(names.hosts),
                            validity_of(certificate.get()).not_before, validity_of(certificate.get()).not_after};
}

bool is_issued_by(const PemPair& pair, const std::string& authority_pem) {
  const Certificate certificate = parse_certificate(pair.certificate), issuer = parse_certificate(authority_pem);
  const Key key = parse_key(pair.key);
  const bool is_issued = certificate && issuer && key && X509_check_private_key(certificate.get(), key.get()) == 1 &&
                         X509_verify(certificate.get(), X509_get0_pubkey(issuer.get())) == 1;
  ERR_clear_error();
  return is_issued;
}

std::string issue_revocation_list(const Certificates& revoked, const PemPair& authority, int64_t unix_seconds) {
  const Certificate issuer = parse_certificate(authority.certificate);
  CHECK(issuer != nullptr);
  const std::unique_ptr<X509_CRL, decltype(&X509_CRL_free)> list(X509_CRL_new(), X509_CRL_free);
  const std::unique_ptr<ASN1_TIME, decltype(&ASN1_TIME_free)> now(ASN1_TIME_set(nullptr, unix_seconds), ASN1_TIME_free);
  X509_CRL_set_version(list.get(), X509_CRL_VERSION_2);
  X509_CRL_set_issuer_name(list.get(), X509_get_subject_name(issuer.get()));
  X509_CRL_set1_lastUpdate(list.get(), now.get());
  X509_CRL_set1_nextUpdate(list.get(), X509_get0_notAfter(issuer.get()));
  for (const auto& certificate : revoked) {
    X509_REVOKED* const entry = X509_REVOKED_new();
    X509_REVOKED_set_serialNumber(entry, X509_get_serialNumber(certificate.get()));
    X509_REVOKED_set_revocationDate(entry, now.get());
    CHECK(X509_CRL_add0_revoked(list.get(), entry) == 1);
  }
  const Memory der = memory();
  CHECK(X509_CRL_sign(list.get(), parse_key(authority.key).get(), EVP_sha256()) > 0 &&
        i2d_X509_CRL_bio(der.get(), list.get()) == 1);
  return text_of_bio(der.get());
}

bool is_any_trusted_by(const Certificates& authorities, const Certificates& trusted) {
  const bool is_trusted = std::ranges::any_of(authorities, [&](const auto& authority) {
    const EVP_PKEY* key = X509_get0_pubkey(authority.get());
    return key != nullptr && std::ranges::any_of(trusted, [&](const auto& root) {
             EVP_PKEY* root_key = X509_get0_pubkey(root.get());
             return root_key != nullptr &&
                    (EVP_PKEY_eq(key, root_key) == 1 || (X509_check_issued(root.get(), authority.get()) == X509_V_OK &&
                                                         X509_verify(authority.get(), root_key) == 1));
           });
  });
  ERR_clear_error();
  return is_trusted;
}

}  // namespace holdfast::tls
