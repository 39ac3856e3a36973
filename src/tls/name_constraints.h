// satisfies() checks a certificate's alternative names against a CA's name constraints, as Go's crypto/x509 does
// (TLS-19). OpenSSL's own check also looks at the subject, and has other rules for wildcards and subdomains. Any
// thread.
#pragma once

#include <openssl/x509v3.h>

namespace holdfast::tls {

// True for the kinds of names that Go knows. It ignores the others.
bool is_known(const GENERAL_NAME& name);
// True if all subtrees are of such kinds.
bool is_known(const NAME_CONSTRAINTS& constraints);

// `names` may be null.
bool satisfies(const GENERAL_NAMES* names, const NAME_CONSTRAINTS& constraints);

}  // namespace holdfast::tls
