// These functions validate a certificate's alternative names and a CA's name constraints, and check the names against
// the constraints, as Go's crypto/x509 does (TLS-19). OpenSSL's own check also looks at the subject, and has other rules
// for wildcards and subdomains. Any thread.
#pragma once

#include <cstdint>
#include <string_view>
#include <vector>

namespace holdfast::tls {

struct GeneralName {
  // The kinds that Go checks, with their DER tags.
  enum Kind : uint8_t { email = 0x81, dns = 0x82, uri = 0x86, address = 0x87 };
  Kind kind;
  std::string_view bytes;  // in a constraint, an address is followed by its mask
};
using GeneralNames = std::vector<GeneralName>;

// If one of these is false, the whole certificate is malformed.
bool is_valid_name(const GeneralName& name);
bool is_valid_subtree(const GeneralName& subtree);

// True if each of `names` is in no excluded subtree, and in a permitted subtree if there is any of its kind. All three
// lists must be valid.
bool satisfies(const GeneralNames& names, const GeneralNames& permitted, const GeneralNames& excluded);

}  // namespace holdfast::tls
