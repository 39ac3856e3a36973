// Verifies an arbitrary certificate in DER form, as an unauthenticated client may send it. It is also trusted itself,
// and its names are compared with its own constraints, because no mutation has a valid signature.
#include <openssl/err.h>
#include <openssl/x509v3.h>

#include <cstdint>
#include <memory>

#include "tls/certificate_chain.h"
#include "tls/certificate_names.h"
#include "tls/name_constraints.h"

namespace {

template <class T>
std::unique_ptr<T, void (*)(T*)> owned(void* object, void (*free)(T*)) {
  return {static_cast<T*>(object), free};
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  using namespace holdfast::tls;
  ERR_clear_error();
  const auto certificate = owned(d2i_X509(nullptr, &data, static_cast<long>(size)), X509_free);
  if (!certificate) return 0;
  const auto store = owned(X509_STORE_new(), X509_STORE_free);
  const auto context = owned(X509_STORE_CTX_new(), X509_STORE_CTX_free);
  allow_signing(certificate.get());
  X509_STORE_add_cert(store.get(), certificate.get());
  X509_STORE_CTX_init(context.get(), store.get(), certificate.get(), nullptr);
  verify_chain(certificate.get(), nullptr, context.get(), CertificateUse::client);
  for (const char* name : {"a.example.com.", "10.0.0.1"})
    if (!carries_name(certificate.get(), name)) hostname_error_text(certificate.get(), name);
  const auto names =
      owned(X509_get_ext_d2i(certificate.get(), NID_subject_alt_name, nullptr, nullptr), GENERAL_NAMES_free);
  const auto constraints =
      owned(X509_get_ext_d2i(certificate.get(), NID_name_constraints, nullptr, nullptr), NAME_CONSTRAINTS_free);
  if (constraints) satisfies(names.get(), *constraints);
  return 0;
}
