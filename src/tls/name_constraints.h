// satisfies() checks a certificate's alternative names against a CA's name constraints, as Go's crypto/x509 does
// (TLS-19). OpenSSL's own check also looks at the subject, and has other rules for wildcards and subdomains. Any
// thread.
#pragma once

#include <openssl/x509v3.h>

namespace holdfast::tls {

// True for the kinds of names that Go checks: DNS name, IP address, email address and URI.
bool is_known(const GENERAL_NAME& name);
// True if all permitted and excluded subtrees of `constraints` are of those four kinds.
bool is_known(const NAME_CONSTRAINTS& constraints);

// True if each of `names` is well-formed, in no excluded subtree, and in a permitted subtree if there is any of its
// kind. Names of unknown kinds are ignored. Null `names` (no alternative names) gives true.
bool satisfies(const GENERAL_NAMES* names, const NAME_CONSTRAINTS& constraints);

}  // namespace holdfast::tls
