#include "tls/parsed_certificate.h"

#include <openssl/x509.h>

#include <algorithm>
#include <bit>
#include <initializer_list>

#include "absl/strings/ascii.h"
#include "base/text.h"

namespace holdfast::tls {
namespace {

constexpr int kDerSequence = 0x30, kDerSet = 0x31;
constexpr int kPrimitiveField = 0x80, kConstructedField = 0xa0;  // plus the number of the field
constexpr std::string_view kDerNull("\5\0", 2);

// Reads a series of DER elements. An error sets a flag that all readers of a certificate share, and from then on they
// are all at their end. As in Go, what follows the last known field of a structure is usually ignored.
class DerReader {
 public:
  DerReader(std::string_view bytes, bool& failed) : rest_(bytes), failed_(failed) {}

  void require(bool condition) { failed_ = failed_ || !condition; }
  bool more() const { return !failed_ && !rest_.empty(); }
  int next_tag() const { return more() ? static_cast<uint8_t>(rest_[0]) : -1; }
  std::string_view rest() const { return rest_; }
  DerReader over(std::string_view bytes) const { return {bytes, failed_}; }

  // Returns the contents of the next element, which must have this tag and the shortest form of its length.
  std::string_view read(int tag) {
    require(byte() == tag && (tag & 0x1f) != 0x1f);
    size_t size = byte();
    if (size >= 0x80) {
      const size_t digits = std::exchange(size, 0) - 0x80;
      for (size_t i = 0; i < digits; ++i) size = size << 8 | byte();
      require(size >= 0x80 && digits <= 4 && size >> (8 * (digits - 1)) != 0);
    }
    return take(size);
  }
  DerReader enter(int tag = kDerSequence) { return over(read(tag)); }
  std::string_view optional(int tag) { return next_tag() == tag ? read(tag) : ""; }

  bool optional_boolean() {
    if (next_tag() != V_ASN1_BOOLEAN) return false;
    const std::string_view value = read(V_ASN1_BOOLEAN);
    require(value.size() == 1 && (value[0] == '\0' || value[0] == '\xff'));
    return value == "\xff";
  }
  // Returns the bytes of an integer that must not be negative, without a leading zero.
  std::string_view natural(int tag = V_ASN1_INTEGER) {
    DerReader digits = enter(tag);
    const std::string_view all = digits.rest();
    const uint8_t first = digits.byte();
    require(first < 0x80 && (first != 0 || !digits.more() || digits.next_tag() >= 0x80));
    return first == 0 ? digits.rest() : all;
  }
  int64_t number(int tag = V_ASN1_INTEGER) {
    const std::string_view digits = natural(tag);
    uint64_t value = 0;
    for (const uint8_t digit : digits) value = value << 8 | digit;
    require(digits.size() <= 8 && value <= INT64_MAX);
    return static_cast<int64_t>(value);
  }
  std::string_view bits(int unused_max = 7) {
    DerReader value = enter(V_ASN1_BIT_STRING);
    const int unused = value.byte();
    const int zeros = value.more() ? std::countr_zero(static_cast<uint8_t>(value.rest().back())) : 0;
    require(unused <= std::min(zeros, unused_max));
    return value.rest();
  }
  // Go limits each number of an object identifier to 31 bits, except in policies.
  std::string_view identifier(bool is_policy = false) {
    const std::string_view bytes = read(V_ASN1_OBJECT);
    uint64_t arc = 0;
    for (const uint8_t digit : bytes) {
      require(arc != 0 || digit != 0x80);
      arc = std::min<uint64_t>(arc << 7 | (digit & 0x7f), UINT32_MAX);
      require(is_policy || arc <= INT32_MAX);
      if (digit < 0x80) arc = 0;
    }
    require(!bytes.empty() && arc == 0);
    return bytes;
  }

 private:
  std::string_view take(size_t size) {
    require(size <= rest_.size());
    const std::string_view taken = rest_.substr(0, failed_ ? 0 : size);
    rest_.remove_prefix(taken.size());
    return taken;
  }
  uint8_t byte() {
    const std::string_view taken = take(1);
    return taken.empty() ? 0 : taken[0];
  }

  std::string_view rest_;
  bool& failed_;
};

// Returns OpenSSL's number for an object identifier if it is one of `known`, and otherwise NID_undef.
int identify(std::string_view identifier, std::initializer_list<int> known) {
  for (const int kind : known) {
    const ASN1_OBJECT* object = OBJ_nid2obj(kind);
    if (identifier == std::string_view(reinterpret_cast<const char*>(OBJ_get0_data(object)), OBJ_length(object)))
      return kind;
  }
  return NID_undef;
}

bool is_valid_string(int tag, std::string_view text) {
  switch (tag) {
    case V_ASN1_UTF8STRING:
      while (!text.empty() && utf8_length(text) != 0) text.remove_prefix(utf8_length(text));
      return text.empty();
    case V_ASN1_PRINTABLESTRING:
      return std::ranges::all_of(text, absl::ascii_isprint) && text.find_first_of("!\"#$%;<>@[\\]^_`{|}~") == text.npos;
    case V_ASN1_NUMERICSTRING:
      return text.find_first_not_of("0123456789 ") == text.npos;
    case V_ASN1_IA5STRING:
      return std::ranges::all_of(text, absl::ascii_isascii);
    case V_ASN1_BMPSTRING:  // without surrogates and noncharacters
      for (; text.size() >= 2; text.remove_prefix(2)) {
        const int code = static_cast<uint8_t>(text[0]) << 8 | static_cast<uint8_t>(text[1]);
        if ((code >= 0xd800 && code < 0xe000) || (code >= 0xfdd0 && code < 0xfdf0) || code >= 0xfffe) return false;
      }
      return text.empty();
    default:
      return tag == V_ASN1_T61STRING;
  }
}

std::string_view read_distinguished_name(DerReader in) {
  const std::string_view encoded = in.rest();
  while (in.more()) {
    for (DerReader set = in.enter(kDerSet); set.more();) {
      DerReader attribute = set.enter();
      attribute.identifier();
      const int tag = attribute.next_tag();
      in.require(is_valid_string(tag, attribute.read(tag)));
    }
  }
  return encoded;
}

// Checks the format of a time. OpenSSL, which has `decoded` the same element, checks the calendar.
void read_time(DerReader& in, const ASN1_TIME* decoded) {
  const bool is_short = in.next_tag() == V_ASN1_UTCTIME;
  const std::string_view text = in.read(is_short ? V_ASN1_UTCTIME : V_ASN1_GENERALIZEDTIME);
  const size_t digits = std::min(text.find_first_not_of("0123456789"), text.size());
  const std::string_view zone = text.substr(digits);
  in.require(is_short ? digits == 10 || digits == 12 : digits == 14);
  in.require(zone == "Z" || (zone.size() == 5 && (zone[0] == '+' || zone[0] == '-') && !zone.ends_with("0000")));
  in.require(ASN1_TIME_check(decoded) == 1);
}

// Returns the algorithm like identify(), and leaves its parameters in `in`.
int read_algorithm(DerReader& in, std::initializer_list<int> known) {
  const int kind = identify(in.identifier(), known);
  if (in.more()) DerReader(in).read(in.next_tag());
  return kind;
}

// RSA-PSS must use one SHA-2 digest for the message and the mask, and a salt of the same size.
bool is_usual_pss(std::string_view parameters) {
  const auto read_digest_size = [](DerReader in) {
    const int kind = read_algorithm(in, {NID_sha256, NID_sha384, NID_sha512});
    in.require(kind != NID_undef && (!in.more() || in.rest() == kDerNull));
    return kind == NID_sha256 ? 32 : kind == NID_sha384 ? 48 : 64;
  };
  bool failed = false;
  DerReader in = DerReader(parameters, failed).enter();
  const int size = read_digest_size(in.enter(kConstructedField).enter());
  DerReader mask = in.enter(kConstructedField + 1).enter();
  in.require(read_algorithm(mask, {NID_mgf1}) == NID_mgf1 && read_digest_size(mask.enter()) == size);
  in.require(in.enter(kConstructedField + 2).number() == size);
  in.require(!in.more() || in.enter(kConstructedField + 3).number() == 1);
  return !failed;
}

bool is_usable_signature_algorithm(DerReader in) {
  const int kind = read_algorithm(
      in, {NID_sha256WithRSAEncryption, NID_sha384WithRSAEncryption, NID_sha512WithRSAEncryption, NID_ecdsa_with_SHA256,
           NID_ecdsa_with_SHA384, NID_ecdsa_with_SHA512, NID_rsassaPss, NID_ED25519});
  if (kind == NID_rsassaPss) return is_usual_pss(in.rest());
  return kind == NID_ED25519 ? !in.more() : kind != NID_undef;
}

void read_rsa_key(DerReader in, ParsedCertificate& out) {
  constexpr size_t kBitsMin = 1024;
  const std::string_view modulus = in.natural();
  const int64_t exponent = in.number();
  if (modulus.empty() || exponent == 0) return in.require(false);
  out.rsa_bits = 8 * modulus.size() - std::countl_zero(static_cast<uint8_t>(modulus[0]));
  const bool are_odd = (modulus.back() & exponent & 1) != 0;
  out.has_usable_key = out.rsa_bits >= kBitsMin && are_odd && exponent > 1 && exponent <= INT32_MAX;
}

// A key of an unknown algorithm is unusable, but not malformed.
void read_public_key(DerReader in, ParsedCertificate& out) {
  out.key_info = in.rest();
  DerReader parameters = in.enter();
  const int kind = read_algorithm(parameters, {NID_rsaEncryption, NID_X9_62_id_ecPublicKey, NID_ED25519, NID_dsa});
  DerReader key = in.over(in.bits(0));
  if (kind == NID_rsaEncryption) {
    in.require(parameters.rest() == kDerNull);
    read_rsa_key(key.enter(), out);
  } else if (kind == NID_X9_62_id_ecPublicKey) {
    const int curve =
        identify(parameters.identifier(), {NID_secp224r1, NID_X9_62_prime256v1, NID_secp384r1, NID_secp521r1});
    in.require(curve != NID_undef && key.rest().starts_with('\4'));  // an uncompressed point
    out.has_usable_key = true;
  } else if (kind == NID_ED25519) {
    in.require(!parameters.more() && key.rest().size() == 32);
    out.has_usable_key = true;
  } else if (kind == NID_dsa) {
    DerReader group = parameters.enter();
    for (DerReader* each : {&key, &group, &group, &group}) in.require(!each->natural().empty());
  }
  // OpenSSL has checked that a point is on its curve.
  in.require(!out.has_usable_key || X509_get0_pubkey(out.x509) != nullptr);
}

// Skips a name of an unknown kind, and then returns false.
bool read_general_name(DerReader& in, bool (*is_valid)(const GeneralName&), GeneralNames& out) {
  const int tag = in.next_tag();
  const std::string_view bytes = in.read(tag);
  if (tag != GeneralName::email && tag != GeneralName::dns && tag != GeneralName::uri && tag != GeneralName::address)
    return false;
  out.push_back({static_cast<GeneralName::Kind>(tag), bytes});
  in.require(is_valid(out.back()));
  return true;
}

// Returns whether all subtrees are of known kinds.
bool read_name_constraints(DerReader in, ParsedCertificate& out) {
  DerReader lists = in.enter();
  const std::string_view permitted = lists.optional(kConstructedField),
                         excluded = lists.optional(kConstructedField + 1);
  in.require(!in.more() && !lists.more() && !(permitted.empty() && excluded.empty()));
  bool are_known = true;
  for (const auto& [bytes, names] : {std::pair(permitted, &out.permitted), std::pair(excluded, &out.excluded)}) {
    for (DerReader list = in.over(bytes); list.more();) {
      DerReader subtree = list.enter();
      if (!read_general_name(subtree, is_valid_subtree, *names)) are_known = false;
    }
  }
  return are_known;
}

void read_key_usage(std::string_view bits, ParsedCertificate& out) {
  constexpr int kCertificateSign = 0x04, kNinthUsage = 0x80;
  const bool has_any = !bits.empty() && (bits[0] != 0 || (bits.size() > 1 && (bits[1] & kNinthUsage) != 0));
  out.may_sign_certificates = !has_any || (bits[0] & kCertificateSign) != 0;
}

void read_extended_key_usage(DerReader in, ParsedCertificate& out) {
  out.may_be_server = out.may_be_client = !in.more();
  while (in.more()) {
    const int usage = identify(in.identifier(), {NID_server_auth, NID_client_auth, NID_anyExtendedKeyUsage});
    if (usage == NID_server_auth || usage == NID_anyExtendedKeyUsage) out.may_be_server = true;
    if (usage == NID_client_auth || usage == NID_anyExtendedKeyUsage) out.may_be_client = true;
  }
}

void read_distribution_point(DerReader in) {
  if (in.next_tag() != kConstructedField) return;
  DerReader names = in.enter(kConstructedField).enter(kConstructedField);
  while (names.next_tag() == GeneralName::uri) names.read(GeneralName::uri);
}

// Returns false if the extension isn't understood.
bool read_extension(std::string_view identifier, bool is_critical, DerReader in, ParsedCertificate& out) {
  const auto is = [&](int kind) { return identify(identifier, {kind}) == kind; };
  in.require(!is_critical ||
             !(is(NID_subject_key_identifier) || is(NID_authority_key_identifier) || is(NID_info_access)));
  if (is(NID_name_constraints)) return read_name_constraints(in, out);
  if (is(NID_subject_alt_name)) {
    out.encoded_names = in.rest();
    for (DerReader list = in.enter(); list.more();) read_general_name(list, is_valid_name, out.names);
    return !out.names.empty();
  }
  if (is(NID_basic_constraints)) {
    DerReader fields = in.enter();
    out.is_ca = fields.optional_boolean();
    if (fields.next_tag() == V_ASN1_INTEGER) out.path_length_max = fields.number();
  } else if (is(NID_key_usage)) {
    read_key_usage(in.bits(), out);
  } else if (is(NID_ext_key_usage)) {
    read_extended_key_usage(in.enter(), out);
  } else if (is(NID_subject_key_identifier)) {
    out.subject_key_id = in.read(V_ASN1_OCTET_STRING);
  } else if (is(NID_authority_key_identifier)) {
    out.authority_key_id = in.enter().optional(kPrimitiveField);
  } else if (is(NID_certificate_policies)) {
    for (DerReader list = in.enter(); list.more();)
      in.require(out.policies.insert(list.enter().identifier(/*is_policy=*/true)).second);
  } else if (is(NID_policy_mappings)) {
    for (DerReader list = in.enter(); list.more();) {
      DerReader mapping = list.enter();
      const std::string_view from = mapping.read(V_ASN1_OBJECT);
      out.policy_mappings.emplace_back(from, mapping.read(V_ASN1_OBJECT));
    }
  } else if (is(NID_policy_constraints)) {
    DerReader fields = in.enter();
    if (fields.next_tag() == kPrimitiveField) out.require_explicit_policy = fields.number(kPrimitiveField);
    if (fields.next_tag() == kPrimitiveField + 1) out.inhibit_policy_mapping = fields.number(kPrimitiveField + 1);
  } else if (is(NID_inhibit_any_policy)) {
    out.inhibit_any_policy = in.number();
  } else if (is(NID_crl_distribution_points)) {
    for (DerReader list = in.enter(); list.more();) read_distribution_point(list.enter());
  } else if (is(NID_info_access)) {
    for (DerReader list = in.enter(); list.more();) {
      DerReader access = list.enter();
      access.identifier();
      access.optional(GeneralName::uri);
    }
  } else {
    return false;
  }
  return true;
}

void read_extensions(DerReader in, ParsedCertificate& out) {
  for (std::set<std::string_view> seen; in.more();) {
    DerReader extension = in.enter();
    const std::string_view identifier = extension.identifier();
    in.require(seen.insert(identifier).second);
    const bool is_critical = extension.optional_boolean();
    if (!read_extension(identifier, is_critical, extension.enter(V_ASN1_OCTET_STRING), out) && is_critical)
      out.has_unknown_critical_extension = true;
  }
}

}  // namespace

ParsedCertificate::ParsedCertificate(X509* certificate) : x509(certificate) {
  // OpenSSL returns the signed part as it was received, and encodes the envelope around it again.
  unsigned char* bytes = nullptr;
  if (const int size = i2d_X509(certificate, &bytes); size > 0) der.assign(reinterpret_cast<char*>(bytes), size);
  OPENSSL_free(bytes);
  DerReader envelope = DerReader(der, is_malformed).enter();
  DerReader in = envelope.enter();  // the fields of RFC 5280 4.1

  const int64_t version = in.next_tag() == kConstructedField ? in.enter(kConstructedField).number() : X509_VERSION_1;
  in.require(version <= X509_VERSION_3);
  is_version_3 = version == X509_VERSION_3;
  in.natural();  // the serial number
  const DerReader algorithm = in.enter();
  in.require(algorithm.rest() == envelope.read(kDerSequence));
  has_usable_signature = is_usable_signature_algorithm(algorithm);
  signature = envelope.bits();
  issuer = read_distinguished_name(in.enter());
  DerReader validity = in.enter();
  read_time(validity, X509_get0_notBefore(certificate));
  read_time(validity, X509_get0_notAfter(certificate));
  subject = read_distinguished_name(in.enter());
  read_public_key(in.enter(), *this);
  in.optional(kPrimitiveField + 1);  // the unique identifiers
  in.optional(kPrimitiveField + 2);
  if (is_version_3 && in.more()) read_extensions(in.enter(kConstructedField + 3).enter(), *this);
}

}  // namespace holdfast::tls
