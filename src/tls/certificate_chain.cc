#include "tls/certificate_chain.h"

#include <openssl/core_names.h>
#include <openssl/err.h>
#include <openssl/x509v3.h>

#include <algorithm>
#include <memory>
#include <span>
#include <string_view>
#include <vector>

#include "tls/name_constraints.h"

namespace holdfast::tls {
namespace {

using Chain = std::vector<X509*>;  // from the leaf to the trusted certificate

constexpr int kUnknownAuthority = X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY;
// The search tries at most this many issuers, as Go's does.
constexpr int kIssuersMax = 100;

template <class T>
using Owned = std::unique_ptr<T, void (*)(T*)>;

// Returns null if the certificate lacks the extension, or it can't be read.
template <class T>
Owned<T> extension(X509* certificate, int kind, void (*free)(T*)) {
  return {static_cast<T*>(X509_get_ext_d2i(certificate, kind, nullptr, nullptr)), free};
}

bool has_extension(X509* certificate, int kind) { return X509_get_ext_by_NID(certificate, kind, -1) >= 0; }

std::string_view raw_extension(X509* certificate, int kind) {
  if (!has_extension(certificate, kind)) return {};
  const ASN1_STRING* data =
      X509_EXTENSION_get_data(X509_get_ext(certificate, X509_get_ext_by_NID(certificate, kind, -1)));
  return {reinterpret_cast<const char*>(ASN1_STRING_get0_data(data)), static_cast<size_t>(ASN1_STRING_length(data))};
}

// Go compares names byte by byte.
std::string_view encoded(const X509_NAME* name) {
  const unsigned char* bytes = nullptr;
  size_t size = 0;
  X509_NAME_get0_der(name, &bytes, &size);
  return {reinterpret_cast<const char*>(bytes), size};
}

std::string_view subject(X509* certificate) { return encoded(X509_get_subject_name(certificate)); }

// True for two certificates of one entity, such as a renewed one. A chain has at most one of them.
bool is_same_entity(X509* a, X509* b) {
  return subject(a) == subject(b) && X509_PUBKEY_eq(X509_get_X509_PUBKEY(a), X509_get_X509_PUBKEY(b)) == 1 &&
         raw_extension(a, NID_subject_alt_name) == raw_extension(b, NID_subject_alt_name);
}

bool has_named_curve(const EVP_PKEY* key) {
  char name[64] = "";
  int was_explicit = 0;
  EVP_PKEY_get_group_name(key, name, sizeof name, nullptr);
  EVP_PKEY_get_int_param(key, OSSL_PKEY_PARAM_EC_DECODED_FROM_EXPLICIT_PARAMS, &was_explicit);
  const int curve = OBJ_sn2nid(name);
  return was_explicit == 0 &&
         (curve == NID_secp224r1 || curve == NID_X9_62_prime256v1 || curve == NID_secp384r1 || curve == NID_secp521r1);
}

bool has_usable_key(X509* certificate) {
  constexpr int kRsaBitsMin = 1024, kExponentBitsMax = 31;
  const EVP_PKEY* key = X509_get0_pubkey(certificate);
  if (key == nullptr) return false;
  const int kind = EVP_PKEY_get_base_id(key);
  if (kind == EVP_PKEY_EC) return has_named_curve(key);
  if (kind != EVP_PKEY_RSA) return kind == EVP_PKEY_ED25519;
  BIGNUM* exponent = nullptr;
  EVP_PKEY_get_bn_param(key, OSSL_PKEY_PARAM_RSA_E, &exponent);
  const Owned<BIGNUM> owned(exponent, BN_free);
  return exponent != nullptr && BN_num_bits(exponent) <= kExponentBitsMax && EVP_PKEY_get_bits(key) >= kRsaBitsMin;
}

bool may_sign_certificates(X509* issuer) {
  constexpr int kCertificateSignBit = 5, kUsageBits = 9;
  const auto constraints = extension(issuer, NID_basic_constraints, BASIC_CONSTRAINTS_free);
  if (constraints ? constraints->ca == 0 : X509_get_version(issuer) == X509_VERSION_3) return false;
  const auto usage = extension(issuer, NID_key_usage, ASN1_BIT_STRING_free);
  if (!usage) return !has_extension(issuer, NID_key_usage);
  bool has_any = false;
  for (int bit = 0; bit < kUsageBits; ++bit) has_any = has_any || ASN1_BIT_STRING_get_bit(usage.get(), bit) == 1;
  return !has_any || ASN1_BIT_STRING_get_bit(usage.get(), kCertificateSignBit) == 1;
}

// Key identifiers and serial numbers don't matter: only the signature does.
bool is_signed_by(X509* certificate, X509* issuer) {
  int digest = NID_undef, algorithm = NID_undef;
  if (X509_get_signature_info(certificate, &digest, &algorithm, nullptr, nullptr) != 1) return false;
  const bool is_strong =
      digest == NID_sha256 || digest == NID_sha384 || digest == NID_sha512 || algorithm == NID_ED25519;
  return is_strong && may_sign_certificates(issuer) && has_usable_key(issuer) &&
         X509_verify(certificate, X509_get0_pubkey(issuer)) == 1;
}

// Go can't parse a certificate if an extension that it knows is malformed. Here, it would look as if it were absent.
bool is_readable(X509_EXTENSION* each, int kind) {
  constexpr int kKinds[] = {NID_subject_alt_name,
                            NID_key_usage,
                            NID_ext_key_usage,
                            NID_basic_constraints,
                            NID_name_constraints,
                            NID_subject_key_identifier,
                            NID_authority_key_identifier,
                            NID_certificate_policies,
                            NID_crl_distribution_points,
                            NID_info_access};
  if (std::ranges::count(kKinds, kind) == 0) return true;
  void* value = X509V3_EXT_d2i(each);
  bool readable = value != nullptr;
  const auto* names = kind == NID_subject_alt_name ? static_cast<GENERAL_NAMES*>(value) : nullptr;
  for (int i = 0; i < sk_GENERAL_NAME_num(names); ++i) {
    const GENERAL_NAME& name = *sk_GENERAL_NAME_value(names, i);
    if (!is_known(name)) continue;
    const std::span bytes(ASN1_STRING_get0_data(name.d.ia5), static_cast<size_t>(ASN1_STRING_length(name.d.ia5)));
    readable =
        readable && (name.type == GEN_IPADD ? bytes.size() == 4 || bytes.size() == 16
                                            : std::ranges::all_of(bytes, [](unsigned char c) { return c < 0x80; }));
  }
  ASN1_item_free(static_cast<ASN1_VALUE*>(value), ASN1_ITEM_ptr(X509V3_EXT_get(each)->it));
  return readable;
}

bool is_understood(X509* certificate, int kind) {
  switch (kind) {
    case NID_name_constraints: {
      const auto constraints = extension(certificate, kind, NAME_CONSTRAINTS_free);
      return constraints && is_known(*constraints);
    }
    case NID_subject_alt_name: {
      const auto names = extension(certificate, kind, GENERAL_NAMES_free);
      for (int i = 0; i < sk_GENERAL_NAME_num(names.get()); ++i)
        if (is_known(*sk_GENERAL_NAME_value(names.get(), i))) return true;
      return false;
    }
    case NID_key_usage:
    case NID_ext_key_usage:
    case NID_basic_constraints:
    case NID_crl_distribution_points:
    case NID_certificate_policies:
    case NID_policy_constraints:
    case NID_policy_mappings:
    case NID_inhibit_any_policy:
      return true;
    default:
      return false;
  }
}

// Checks what doesn't depend on the certificate's place in a chain.
int check_alone(X509* certificate) {
  const long version = X509_get_version(certificate);
  if (version > X509_VERSION_3 || (version < X509_VERSION_3 && X509_get_ext_count(certificate) > 0))
    return X509_V_ERR_EXTENSIONS_REQUIRE_VERSION_3;
  for (int i = 0; i < X509_get_ext_count(certificate); ++i) {
    X509_EXTENSION* each = X509_get_ext(certificate, i);
    const ASN1_OBJECT* name = X509_EXTENSION_get_object(each);
    const bool comes_twice = X509_get_ext_by_OBJ(certificate, name, i) >= 0;
    if (comes_twice || !is_readable(each, OBJ_obj2nid(name))) return X509_V_ERR_INVALID_EXTENSION;
    if (X509_EXTENSION_get_critical(each) == 1 && !is_understood(certificate, OBJ_obj2nid(name)))
      return X509_V_ERR_UNHANDLED_CRITICAL_EXTENSION;
  }
  if (X509_cmp_current_time(X509_get0_notBefore(certificate)) >= 0) return X509_V_ERR_CERT_NOT_YET_VALID;
  if (X509_cmp_current_time(X509_get0_notAfter(certificate)) <= 0) return X509_V_ERR_CERT_HAS_EXPIRED;
  return X509_V_OK;
}

// Only the extended key usage counts; keyUsage and nsCertType don't.
bool allows(X509* certificate, CertificateUse use) {
  const auto usages = extension(certificate, NID_ext_key_usage, EXTENDED_KEY_USAGE_free);
  if (!usages) return !has_extension(certificate, NID_ext_key_usage);
  const int wanted = use == CertificateUse::server ? NID_server_auth : NID_client_auth;
  for (int i = 0; i < sk_ASN1_OBJECT_num(usages.get()); ++i) {
    const int usage = OBJ_obj2nid(sk_ASN1_OBJECT_value(usages.get(), i));
    if (usage == wanted || usage == NID_anyExtendedKeyUsage) return true;
  }
  return sk_ASN1_OBJECT_num(usages.get()) == 0;
}

// Checks what the issuer at `position` demands of the certificates below it.
int check_issuer(const Chain& chain, size_t position) {
  X509* issuer = chain[position];
  const auto basic = extension(issuer, NID_basic_constraints, BASIC_CONSTRAINTS_free);
  if (!basic && position + 1 != chain.size()) return X509_V_ERR_INVALID_CA;
  if (basic && basic->pathlen != nullptr && ASN1_INTEGER_get(basic->pathlen) < static_cast<long>(position) - 1)
    return X509_V_ERR_PATH_LENGTH_EXCEEDED;
  const auto names = extension(issuer, NID_name_constraints, NAME_CONSTRAINTS_free);
  if (!names) return has_extension(issuer, NID_name_constraints) ? X509_V_ERR_INVALID_EXTENSION : X509_V_OK;
  for (size_t i = 0; i < position; ++i)
    if (!satisfies(extension(chain[i], NID_subject_alt_name, GENERAL_NAMES_free).get(), *names))
      return X509_V_ERR_PERMITTED_VIOLATION;
  return X509_V_OK;
}

// Any policy will do, unless a CA demands that the whole chain has a common one (RFC 5280 6.1).
bool has_valid_policies(const Chain& chain) {
  if (std::ranges::none_of(chain, [](X509* each) { return has_extension(each, NID_policy_constraints); })) return true;
  const Owned<STACK_OF(X509)> stack(sk_X509_new_null(), [](STACK_OF(X509) * all) { sk_X509_free(all); });
  for (X509* each : chain) sk_X509_push(stack.get(), each);
  const Owned<STACK_OF(ASN1_OBJECT)> any(sk_ASN1_OBJECT_new_null(),
                                         [](STACK_OF(ASN1_OBJECT) * all) { sk_ASN1_OBJECT_free(all); });
  sk_ASN1_OBJECT_push(any.get(), OBJ_nid2obj(NID_any_policy));
  X509_POLICY_TREE* tree = nullptr;
  int is_explicit = 0;
  const int result = X509_policy_check(&tree, &is_explicit, stack.get(), any.get(), 0);
  X509_policy_tree_free(tree);
  return result == X509_PCY_TREE_VALID;
}

int check_chain(const Chain& chain, CertificateUse use) {
  // Start at the trust anchor, so that an unauthenticated peer can't make us compute with keys of its choice.
  for (size_t i = chain.size() - 1; i > 0; --i)
    if (!is_signed_by(chain[i - 1], chain[i])) return kUnknownAuthority;
  for (size_t i = 1; i < chain.size(); ++i) {
    if (const int code = check_alone(chain[i]); code != X509_V_OK) return code;
    if (const int code = check_issuer(chain, i); code != X509_V_OK) return code;
  }
  if (!std::ranges::all_of(chain, [use](X509* each) { return allows(each, use); })) return X509_V_ERR_INVALID_PURPOSE;
  return chain.size() == 1 || has_valid_policies(chain) ? X509_V_OK : X509_V_ERR_NO_EXPLICIT_POLICY;
}

// Tries all issuers of a name, because a bundle may have an old and a new CA.
class ChainSearch {
 public:
  ChainSearch(const STACK_OF(X509) * sent, X509_STORE_CTX* store, CertificateUse use)
      : sent_(sent), store_(store), use_(use) {}

  int from(X509* leaf) {
    chain_ = {leaf};
    const auto twins = trusted(X509_get_subject_name(leaf));
    for (int i = 0; i < sk_X509_num(twins.get()); ++i)
      if (X509_cmp(leaf, sk_X509_value(twins.get(), i)) == 0) return check_chain(chain_, use_);
    return extend() ? X509_V_OK : error_;
  }

 private:
  Owned<STACK_OF(X509)> trusted(const X509_NAME* name) const {
    return {X509_STORE_CTX_get1_certs(store_, name), [](STACK_OF(X509) * all) { sk_X509_pop_free(all, X509_free); }};
  }
  bool extend() {
    const auto roots = trusted(X509_get_issuer_name(chain_.back()));
    return try_each(roots.get(), &ChainSearch::complete) || try_each(sent_, &ChainSearch::extend);
  }
  bool complete() {
    const int code = check_chain(chain_, use_);
    if (code != kUnknownAuthority) error_ = code;
    return code == X509_V_OK;
  }
  // Appends each possible issuer to the chain in turn, until `next` succeeds.
  bool try_each(const STACK_OF(X509) * candidates, bool (ChainSearch::*next)()) {
    const std::string_view wanted = encoded(X509_get_issuer_name(chain_.back()));
    for (int i = 0; i < sk_X509_num(candidates) && issuers_ < kIssuersMax; ++i) {
      X509* issuer = sk_X509_value(candidates, i);
      if (subject(issuer) != wanted) continue;
      ++issuers_;
      if (std::ranges::any_of(chain_, [issuer](X509* each) { return is_same_entity(each, issuer); })) continue;
      chain_.push_back(issuer);
      if ((this->*next)()) return true;
      chain_.pop_back();
    }
    return false;
  }

  const STACK_OF(X509) * const sent_;
  X509_STORE_CTX* const store_;
  const CertificateUse use_;
  Chain chain_;
  int issuers_ = 0;
  int error_ = kUnknownAuthority;
};

}  // namespace

void allow_signing(X509* certificate) {
  if (!extension(certificate, NID_key_usage, ASN1_BIT_STRING_free)) return;
  // The encoded certificate, which is sent and whose signature is checked, stays as it is.
  static constexpr unsigned char kAllUsages[] = {0x03, 0x02, 0x00, 0xff};
  ASN1_OCTET_STRING_set(
      X509_EXTENSION_get_data(X509_get_ext(certificate, X509_get_ext_by_NID(certificate, NID_key_usage, -1))),
      kAllUsages, sizeof kAllUsages);
}

int verify_chain(X509* leaf, const STACK_OF(X509) * sent, X509_STORE_CTX* store, CertificateUse use) {
  // A chain that is rejected must leave no error behind if a later one is valid.
  ERR_set_mark();
  int code = has_usable_key(leaf) ? ChainSearch(sent, store, use).from(leaf) : X509_V_ERR_EE_KEY_TOO_SMALL;
  // Go reports the leaf's own errors first. Finding them takes time that is quadratic in the number of extensions.
  constexpr int kUntrustedExtensionsMax = 100;
  if (code == X509_V_OK || X509_get_ext_count(leaf) <= kUntrustedExtensionsMax)
    if (const int own = check_alone(leaf); own != X509_V_OK) code = own;
  ERR_pop_to_mark();
  return code;
}

}  // namespace holdfast::tls
