// TrustStore calls verify_chain() as a handshake does.
#pragma once

#include <memory>

#include "tls/certificate_chain.h"
#include "tls/credentials.h"

namespace holdfast::tls {

class TrustStore {
 public:
  void add(X509* certificate) { X509_STORE_add_cert(store_.get(), certificate); }

  // `sent` begins with the leaf.
  int verify(const Certificates& sent, CertificateUse use) const {
    X509* const leaf = sent.front().get();
    STACK_OF(X509)* const stack = sk_X509_new_null();
    for (const auto& each : sent) sk_X509_push(stack, each.get());
    X509_STORE_CTX* const context = X509_STORE_CTX_new();
    X509_STORE_CTX_init(context, store_.get(), leaf, stack);
    if (use == CertificateUse::server) allow_signing(leaf);
    int64_t expiry = 0;
    const int code = verify_chain(leaf, stack, context, use, expiry);
    X509_STORE_CTX_free(context);
    sk_X509_free(stack);
    return code;
  }

 private:
  std::unique_ptr<X509_STORE, decltype(&X509_STORE_free)> store_{X509_STORE_new(), X509_STORE_free};
};

}  // namespace holdfast::tls
