// ParsedCertificate validates the DER of a certificate at least as strictly as Go's crypto/x509, and holds the fields
// that verify_chain() needs (TLS-19). OpenSSL's parser accepts BER and many malformed fields. Parsing n bytes takes
// O(n log n) time, without recursion. Any thread.
#pragma once

#include <cstdint>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "tls/name_constraints.h"

typedef struct x509_st X509;

namespace holdfast::tls {

struct ParsedCertificate {
  static constexpr int64_t kUnlimited = INT64_MAX;

  // `certificate` must outlive this object.
  explicit ParsedCertificate(X509* certificate);
  ParsedCertificate(const ParsedCertificate&) = delete;

  X509* const x509;
  std::string der;            // all views point into it
  bool is_malformed = false;  // if so, the fields below are meaningless

  std::string_view issuer, subject, key_info, signature;
  std::string_view authority_key_id, subject_key_id;
  bool has_usable_signature = false, has_usable_key = false;  // Go supports the algorithm and its parameters
  size_t rsa_bits = 0;                                        // 0 for other keys

  bool is_version_3 = false;  // earlier versions have no extensions
  bool has_unknown_critical_extension = false;
  bool is_ca = false;
  int64_t path_length_max = kUnlimited;
  bool may_sign_certificates = true;                // by its key usage
  bool may_be_server = true, may_be_client = true;  // by its extended key usage

  std::string_view encoded_names;  // the alternative names, including those of unknown kinds
  GeneralNames names, permitted, excluded;

  std::set<std::string_view> policies;                                         // encoded object identifiers
  std::vector<std::pair<std::string_view, std::string_view>> policy_mappings;  // the issuer's, then the subject's
  int64_t require_explicit_policy = kUnlimited, inhibit_policy_mapping = kUnlimited, inhibit_any_policy = kUnlimited;
};

}  // namespace holdfast::tls
