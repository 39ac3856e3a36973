#include "tls/certificate_chain.h"

#include <openssl/err.h>
#include <openssl/x509v3.h>

#include <algorithm>
#include <cstring>
#include <list>
#include <map>
#include <set>
#include <string_view>
#include <vector>

#include "tls/certificate_names.h"
#include "tls/credentials.h"
#include "tls/parsed_certificate.h"

namespace holdfast::tls {
namespace {

using Chain = std::vector<const ParsedCertificate*>;  // from the leaf to the trusted certificate

constexpr int kUnknownAuthority = X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY;
// Go has the same limits on the issuers that a search tries, and on the keys that a peer sends.
constexpr int kIssuersMax = 100;
constexpr size_t kSentRsaBitsMax = 8192;

bool is_signed_by(const ParsedCertificate& certificate, const ParsedCertificate& issuer) {
  // OpenSSL would accept an RSA-PSS signature without its leading zeros.
  if (issuer.rsa_bits != 0 && certificate.signature.size() != (issuer.rsa_bits + 7) / 8) return false;
  return (issuer.is_ca || !issuer.is_version_3) && issuer.may_sign_certificates && issuer.has_usable_key &&
         certificate.has_usable_signature && X509_verify(certificate.x509, X509_get0_pubkey(issuer.x509)) == 1;
}

// A peer is identified by the names that OpenSSL finds. It must not find more than we have checked, or none at all.
bool has_unambiguous_names(const ParsedCertificate& leaf) {
  const AlternativeNames found = alternative_names(leaf.x509);
  const size_t mailboxes = std::ranges::count(leaf.names, GeneralName::email, &GeneralName::kind);
  return found.addresses.size() + found.hosts.size() + found.uris.size() + mailboxes == leaf.names.size();
}

// Checks what doesn't depend on the certificate's place in a chain.
int check_alone(const ParsedCertificate& certificate) {
  if (certificate.has_unknown_critical_extension) return X509_V_ERR_UNHANDLED_CRITICAL_EXTENSION;
  int days = 0, seconds = 0;  // from now
  if (ASN1_TIME_diff(&days, &seconds, nullptr, X509_get0_notBefore(certificate.x509)) != 1 || days + seconds > 0)
    return X509_V_ERR_CERT_NOT_YET_VALID;
  if (ASN1_TIME_diff(&days, &seconds, nullptr, X509_get0_notAfter(certificate.x509)) != 1 || days + seconds <= 0)
    return X509_V_ERR_CERT_HAS_EXPIRED;
  return X509_V_OK;
}

// Checks what the issuer at `position` demands of the certificates below it.
int check_issuer(const Chain& chain, size_t position) {
  const ParsedCertificate& issuer = *chain[position];
  if (!issuer.is_ca && position + 1 != chain.size()) return X509_V_ERR_INVALID_CA;
  if (issuer.path_length_max < static_cast<int64_t>(position) - 1) return X509_V_ERR_PATH_LENGTH_EXCEEDED;
  for (size_t i = 0; i < position; ++i)
    if (!satisfies(chain[i]->names, issuer.permitted, issuer.excluded)) return X509_V_ERR_PERMITTED_VIOLATION;
  return X509_V_OK;
}

// A CA may demand that the whole chain has a common policy (RFC 5280 6.1). It doesn't matter to us which, so the lowest
// level of the RFC's policy tree is enough.
bool has_valid_policies(const Chain& chain) {
  constexpr std::string_view kAnyPolicy("\x55\x1d\x20\0", 4);
  std::set<std::string_view> expected = {kAnyPolicy};
  // How many more certificates may follow before each restriction applies.
  int64_t until_required = ParsedCertificate::kUnlimited, until_no_mapping = until_required,
          until_no_any = until_required;
  for (size_t i = chain.size() - 1; i-- > 0;) {
    const ParsedCertificate& each = *chain[i];
    const bool is_self_issued_ca = i > 0 && each.subject == each.issuer;
    std::set<std::string_view> valid;
    if (each.policies.contains(kAnyPolicy) && (until_no_any > 0 || is_self_issued_ca)) valid = expected;
    for (const std::string_view policy : each.policies)
      if (policy != kAnyPolicy && (expected.contains(policy) || expected.contains(kAnyPolicy))) valid.insert(policy);
    const int step = is_self_issued_ca ? 0 : 1;
    until_required = std::min(until_required - step, each.require_explicit_policy);
    if (i == 0) return until_required > 0 || !valid.empty();

    expected = valid;
    for (const auto& mapping : each.policy_mappings) expected.erase(mapping.first);
    for (const auto& [from, to] : each.policy_mappings) {
      if (from == kAnyPolicy || to == kAnyPolicy) return false;
      if (until_no_mapping > 0 && valid.contains(from)) expected.insert(to);
    }
    until_no_mapping = std::min(until_no_mapping - step, each.inhibit_policy_mapping);
    until_no_any = std::min(until_no_any - step, each.inhibit_any_policy);
  }
  return true;  // the leaf itself is trusted
}

int check_chain(const Chain& chain, CertificateUse use) {
  // Start at the trust anchor, so that an unauthenticated peer can't make us compute with keys of its choice.
  for (size_t i = chain.size() - 1; i > 0; --i)
    if (!is_signed_by(*chain[i - 1], *chain[i])) return kUnknownAuthority;
  for (size_t i = 1; i < chain.size(); ++i) {
    if (const int code = check_alone(*chain[i]); code != X509_V_OK) return code;
    if (const int code = check_issuer(chain, i); code != X509_V_OK) return code;
  }
  for (const ParsedCertificate* each : chain)
    if (!(use == CertificateUse::server ? each->may_be_server : each->may_be_client)) return X509_V_ERR_INVALID_PURPOSE;
  return has_valid_policies(chain) ? X509_V_OK : X509_V_ERR_NO_EXPLICIT_POLICY;
}

// Tries all issuers of a name, because a bundle may have an old and a new CA. Parses each certificate once.
class ChainSearch {
 public:
  ChainSearch(X509_STORE_CTX* store, CertificateUse use) : store_(store), use_(use) {}

  // Of the chain that verify() has accepted.
  int64_t expiry() const { return expiry_; }

  int verify(X509* certificate, const STACK_OF(X509) * sent) {
    const ParsedCertificate leaf(certificate);
    const auto is_refused = [](const ParsedCertificate& each) {
      return each.is_malformed || each.rsa_bits > kSentRsaBitsMax;
    };
    if (is_refused(leaf) || !has_unambiguous_names(leaf)) return kMalformedCertificate;
    for (int i = 0; i < sk_X509_num(sent); ++i)
      if (X509* each = sk_X509_value(sent, i); each != certificate && is_refused(sent_.emplace_back(each)))
        return kMalformedCertificate;
    if (const int code = check_alone(leaf); code != X509_V_OK) return code;
    if (!leaf.has_usable_key) return X509_V_ERR_EE_KEY_TOO_SMALL;
    chain_ = {&leaf};
    for (const ParsedCertificate& twin : trusted(X509_get_subject_name(certificate)))
      if (twin.der == leaf.der) return check();
    return extend() ? X509_V_OK : error_;
  }

 private:
  using Pool = std::list<ParsedCertificate>;

  const Pool& trusted(const X509_NAME* name) {
    STACK_OF(X509)* const found = X509_STORE_CTX_get1_certs(store_, name);
    // The store ignores case and spacing, so a peer could spell one name in many ways.
    Pool& pool = trusted_[sk_X509_num(found) > 0 ? sk_X509_value(found, 0) : nullptr];
    if (pool.empty())
      for (int i = 0; i < sk_X509_num(found); ++i) pool.emplace_back(sk_X509_value(found, i));
    sk_X509_pop_free(found, X509_free);  // the store keeps them alive
    return pool;
  }
  bool extend() {
    return try_each(trusted(X509_get_issuer_name(chain_.back()->x509)), &ChainSearch::complete) ||
           try_each(sent_, &ChainSearch::extend);
  }
  int check() {
    expiry_ = INT64_MAX;
    for (const ParsedCertificate* each : chain_) expiry_ = std::min(expiry_, validity_of(each->x509).not_after);
    return check_chain(chain_, use_);
  }
  bool complete() {
    const int code = check();
    if (code != kUnknownAuthority) error_ = code;
    return code == X509_V_OK;
  }
  // True if the chain already has a certificate with the same subject, key and names, such as a renewed one.
  bool closes_cycle(const ParsedCertificate& issuer) {
    bool is_hidden = false;
    for (const ParsedCertificate* each : chain_) {
      if (each->subject != issuer.subject || each->key_info != issuer.key_info) continue;
      if (each->encoded_names.empty() != issuer.encoded_names.empty()) is_hidden = true;
      if (each->encoded_names != issuer.encoded_names) continue;
      if (is_hidden) issuers_ = kIssuersMax;  // Go overlooks this cycle, and follows it until it gives up
      return true;
    }
    return false;
  }
  // Appends each possible issuer to the chain in turn, until `next` succeeds. Key identifiers decide only the order: equal
  // ones come first, and different ones last.
  bool try_each(const Pool& pool, bool (ChainSearch::*next)()) {
    const ParsedCertificate& last = *chain_.back();
    std::vector<const ParsedCertificate*> ranks[3];
    for (const ParsedCertificate& each : pool) {
      const std::string_view wanted = last.authority_key_id, own = each.subject_key_id;
      if (each.is_malformed) {
        error_ = kMalformedCertificate;
      } else if (each.subject == last.issuer) {
        ranks[own == wanted ? 0 : own.empty() || wanted.empty() ? 1 : 2].push_back(&each);
      }
    }
    for (const auto& rank : ranks) {
      for (const ParsedCertificate* issuer : rank) {
        if (++issuers_ > kIssuersMax) return false;
        if (closes_cycle(*issuer)) continue;
        chain_.push_back(issuer);
        if ((this->*next)()) return true;
        chain_.pop_back();
      }
    }
    return false;
  }

  X509_STORE_CTX* const store_;
  const CertificateUse use_;
  Pool sent_;
  std::map<X509*, Pool> trusted_;  // the certificates of each name, by the first of them
  Chain chain_;
  int64_t expiry_ = 0;
  int issuers_ = 0;
  int error_ = kUnknownAuthority;
};

}  // namespace

bool skip_encoding(X509* certificate, std::string_view& received) {
  unsigned char* der = nullptr;
  const int size = i2d_X509(certificate, &der);
  const auto* found = size > 0 && !received.empty()
                          ? static_cast<const char*>(memmem(received.data(), received.size(), der, size))
                          : nullptr;
  OPENSSL_free(der);
  if (found != nullptr) received.remove_prefix(found - received.data() + size);
  return found != nullptr;
}

void allow_signing(X509* certificate) {
  const int position = X509_get_ext_by_NID(certificate, NID_key_usage, -1);
  if (position < 0) return;
  // The encoded certificate, which is sent and verified, stays as it is.
  static constexpr unsigned char kAllUsages[] = {0x03, 0x02, 0x00, 0xff};
  ASN1_OCTET_STRING_set(X509_EXTENSION_get_data(X509_get_ext(certificate, position)), kAllUsages, sizeof kAllUsages);
}

int verify_chain(X509* leaf, const STACK_OF(X509) * sent, X509_STORE_CTX* store, CertificateUse use, int64_t& expiry) {
  // A chain that is rejected must leave no error behind if a later one is valid.
  ERR_set_mark();
  ChainSearch search(store, use);
  const int code = search.verify(leaf, sent);
  if (code == X509_V_OK) expiry = search.expiry();
  ERR_pop_to_mark();
  return code;
}

}  // namespace holdfast::tls
