// Parses the input as a PEM bundle, as revocation lists, and as a chain: certificates in DER, from the leaf to the trusted
// one. The chain is verified as it is, and again after it has been linked and signed, so that mutations reach the checks
// that follow the signatures.
#include <openssl/err.h>

#include <cstdint>
#include <string_view>

#include "base/check.h"
#include "test/transport/tls/trust_store.h"
#include "tls/certificate_names.h"

namespace holdfast::tls {
namespace {

void verify(const Certificates& chain) {
  TrustStore store;
  store.add(chain.back().get());
  store.verify(chain, CertificateUse::client);
  CHECK(TrustStore().verify(chain, CertificateUse::client) != X509_V_OK);
}

void link_and_sign(const Certificates& chain) {
  static constexpr unsigned char kSecret[32] = {};
  static EVP_PKEY* const key = EVP_PKEY_new_raw_private_key(EVP_PKEY_ED25519, nullptr, kSecret, sizeof kSecret);
  for (size_t i = 0; i < chain.size(); ++i) {
    X509* const each = chain[i].get();
    if (i > 0) X509_set_pubkey(each, key);
    if (i + 1 < chain.size()) X509_set_issuer_name(each, X509_get_subject_name(chain[i + 1].get()));
    i2d_re_X509_tbs(each, nullptr);  // discards the received encoding
    X509_sign(each, key, nullptr);
  }
}

void fuzz_chain(const uint8_t* data, const uint8_t* end) {
  constexpr size_t kLengthMax = 6;  // longer chains are only slower
  Certificates chain;
  while (X509* next = chain.size() < kLengthMax ? d2i_X509(nullptr, &data, end - data) : nullptr)
    chain.emplace_back(next, X509_free);
  if (chain.empty()) return;
  verify(chain);
  link_and_sign(chain);
  verify(chain);
  X509* const leaf = chain.front().get();
  allow_signing(leaf);
  for (const char* name : {"a.test.", "10.0.0.1"})
    if (!carries_name(leaf, name)) hostname_error_text(leaf, name);
}

void fuzz_files(std::string_view bytes) {
  for (const auto& certificate : parse_certificates(bytes).value_or(Certificates())) {
    serial_number(certificate.get());
    validity_of(certificate.get());
    common_name(certificate.get());
  }
  parse_revocation_lists(bytes).IgnoreError();
}

}  // namespace
}  // namespace holdfast::tls

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  holdfast::tls::fuzz_files({reinterpret_cast<const char*>(data), size});
  holdfast::tls::fuzz_chain(data, data + size);
  ERR_clear_error();
  return 0;
}
