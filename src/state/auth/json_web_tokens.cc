#include "auth/json_web_tokens.h"

#include <openssl/bio.h>
#include <openssl/crypto.h>
#include <openssl/decoder.h>
#include <openssl/ec.h>
#include <openssl/ecdsa.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <openssl/pem.h>
#include <openssl/rsa.h>
#include <openssl/x509.h>

#include <array>
#include <cmath>
#include <utility>

#include "absl/strings/escaping.h"
#include "base/permanent_error.h"
#include "json/reader.h"

namespace holdfast::auth {

// Types of the private class Key, which can't be in an anonymous namespace.
namespace jwt {

template <auto function>
struct Free {
  template <class T>
  void operator()(T* object) const {
    function(object);
  }
};
using PkeyPtr = std::unique_ptr<EVP_PKEY, Free<EVP_PKEY_free>>;

enum class Family : uint8_t { rsa, rsa_pss, ecdsa, eddsa, hmac };

struct Method {
  std::string_view name;
  Family family;
  const EVP_MD* (*digest)();  // null: part of the method
  int key_bits = 0;           // of ECDSA
};

}  // namespace jwt

namespace {

using jwt::Family;
using jwt::Free;
using jwt::Method;
using jwt::PkeyPtr;
using BioPtr = std::unique_ptr<BIO, Free<BIO_free>>;
using DigestContextPtr = std::unique_ptr<EVP_MD_CTX, Free<EVP_MD_CTX_free>>;
using EcdsaSignaturePtr = std::unique_ptr<ECDSA_SIG, Free<ECDSA_SIG_free>>;

constexpr size_t kMaxTokenBytes = 16 * 1024;

constexpr std::array kMethods = {
    Method{"RS256", Family::rsa, EVP_sha256},        Method{"RS384", Family::rsa, EVP_sha384},
    Method{"RS512", Family::rsa, EVP_sha512},        Method{"PS256", Family::rsa_pss, EVP_sha256},
    Method{"PS384", Family::rsa_pss, EVP_sha384},    Method{"PS512", Family::rsa_pss, EVP_sha512},
    Method{"ES256", Family::ecdsa, EVP_sha256, 256}, Method{"ES384", Family::ecdsa, EVP_sha384, 384},
    Method{"ES512", Family::ecdsa, EVP_sha512, 521}, Method{"HS256", Family::hmac, EVP_sha256},
    Method{"HS384", Family::hmac, EVP_sha384},       Method{"HS512", Family::hmac, EVP_sha512},
    Method{"EdDSA", Family::eddsa, nullptr}};

constexpr std::string_view kBase64Url = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

std::string encode_base64url(std::string_view bytes) { return absl::WebSafeBase64Escape({bytes.data(), bytes.size()}); }

// Accepts no padding and no other characters.
std::optional<std::string> decode_base64url(std::string_view text) {
  if (text.find_first_not_of(kBase64Url) != std::string_view::npos) return std::nullopt;
  std::string bytes;
  if (!absl::WebSafeBase64Unescape({text.data(), text.size()}, &bytes)) return std::nullopt;
  return bytes;
}

bool parse_header(std::string_view json, std::string& algorithm) {
  json::JsonReader reader(json);
  return reader.object([&](std::string_view name, json::JsonReader& value) {
    if (name == "crit") return false;  // extensions that we must understand (RFC 7515, 4.1.11)
    return name == "alg" ? value.string(algorithm) : value.skip();
  }) && reader.at_end() &&
         !algorithm.empty();
}

// JsonReader takes null for a missing value, which wouldn't limit the token.
bool read_number(json::JsonReader& value, double& to) {
  to = std::nan("");
  return value.real(to) && std::isfinite(to);
}

bool parse_claims(std::string_view json, JwtClaims& claims) {
  json::JsonReader reader(json);
  double revision = -1;
  return reader.object([&](std::string_view name, json::JsonReader& value) {
    if (name == "username") return value.string(claims.username);
    if (name == "revision") return read_number(value, revision);
    if (name == "exp") return read_number(value, claims.expires);
    if (name == "nbf") return read_number(value, claims.not_before);
    return value.skip();
  }) && reader.at_end() &&
         !claims.username.empty() && revision >= 0 && revision < 0x1p63 &&
         (claims.revision = static_cast<uint64_t>(revision), true);
}

// Never prompts for a password on the terminal: encrypted keys are rejected.
int no_password(char*, int, int, void*) { return -1; }

PkeyPtr read_private_key(const std::string& pem) {
  const BioPtr file(BIO_new_mem_buf(pem.data(), static_cast<int>(pem.size())));
  return PkeyPtr(PEM_read_bio_PrivateKey(file.get(), nullptr, no_password, nullptr));
}

// Reads a certificate or any form of a public key.
PkeyPtr read_public_key(const std::string& pem) {
  BioPtr file(BIO_new_mem_buf(pem.data(), static_cast<int>(pem.size())));
  if (const std::unique_ptr<X509, Free<X509_free>> certificate(
          PEM_read_bio_X509(file.get(), nullptr, no_password, nullptr));
      certificate != nullptr)
    return PkeyPtr(X509_get_pubkey(certificate.get()));
  file.reset(BIO_new_mem_buf(pem.data(), static_cast<int>(pem.size())));
  EVP_PKEY* key = nullptr;
  const std::unique_ptr<OSSL_DECODER_CTX, Free<OSSL_DECODER_CTX_free>> decoder(
      OSSL_DECODER_CTX_new_for_pkey(&key, "PEM", nullptr, nullptr, EVP_PKEY_PUBLIC_KEY, nullptr, nullptr));
  if (decoder == nullptr || OSSL_DECODER_from_bio(decoder.get(), file.get()) != 1) return nullptr;
  return PkeyPtr(key);
}

bool fits(const Method& method, const EVP_PKEY* key) {
  switch (method.family) {
    case Family::rsa:
    case Family::rsa_pss:
      return EVP_PKEY_get_base_id(key) == EVP_PKEY_RSA;
    case Family::ecdsa:
      return EVP_PKEY_get_base_id(key) == EVP_PKEY_EC && EVP_PKEY_get_bits(key) == method.key_bits;
    case Family::eddsa:
      return EVP_PKEY_get_base_id(key) == EVP_PKEY_ED25519;
    case Family::hmac:
      return false;
  }
  return false;
}

}  // namespace

// A signature method with its key.
class JsonWebTokens::Key {
 public:
  static absl::StatusOr<std::unique_ptr<Key>> create(const JwtOptions& options) {
    const Method* method = nullptr;
    for (const Method& known : kMethods)
      if (known.name == options.sign_method) method = &known;
    if (method == nullptr)
      return make_permanent(invalid_argument("unknown sign-method \"" + options.sign_method + "\""));
    auto key = std::make_unique<Key>(*method);
    if (method->family == Family::hmac) {
      if (options.private_key.empty()) return invalid_argument("priv-key is missing or empty");
      key->secret_ = options.private_key;
      return key;
    }
    if (options.private_key.empty() && options.public_key.empty())
      return invalid_argument("neither priv-key nor pub-key is given");
    PkeyPtr public_key;
    if (!options.public_key.empty()) {
      public_key = read_public_key(options.public_key);
      if (public_key == nullptr || !fits(*method, public_key.get()))
        return invalid_argument("pub-key isn't a PEM file with a key for " + options.sign_method);
    }
    if (!options.private_key.empty()) {
      key->pkey_ = read_private_key(options.private_key);
      if (key->pkey_ == nullptr || !fits(*method, key->pkey_.get()))
        return invalid_argument("priv-key isn't a PEM file with a key for " + options.sign_method);
      if (public_key != nullptr && EVP_PKEY_eq(public_key.get(), key->pkey_.get()) != 1)
        return invalid_argument("pub-key and priv-key don't match");
      key->can_sign_ = true;
    } else {
      key->pkey_ = std::move(public_key);
    }
    return key;
  }

  explicit Key(const Method& method) : method_(method) {}
  ~Key() { OPENSSL_cleanse(secret_.data(), secret_.size()); }

  const Method& method() const { return method_; }
  bool can_sign() const { return can_sign_ || method_.family == Family::hmac; }

  // Returns an empty string if signing fails.
  std::string sign(std::string_view text) const {
    if (method_.family == Family::hmac) return authenticate(text);
    const auto context = start(EVP_DigestSignInit);
    const auto* bytes = reinterpret_cast<const uint8_t*>(text.data());
    size_t size = 0;
    if (context == nullptr || EVP_DigestSign(context.get(), nullptr, &size, bytes, text.size()) != 1) return {};
    std::string signature(size, '\0');
    if (EVP_DigestSign(context.get(), reinterpret_cast<uint8_t*>(signature.data()), &size, bytes, text.size()) != 1)
      return {};
    signature.resize(size);
    return method_.family == Family::ecdsa ? from_der(signature) : signature;
  }

  bool verify(std::string_view text, std::string signature) const {
    if (method_.family == Family::hmac) {
      const std::string expected = authenticate(text);
      return !expected.empty() && expected.size() == signature.size() &&
             CRYPTO_memcmp(expected.data(), signature.data(), expected.size()) == 0;
    }
    if (method_.family == Family::ecdsa) signature = to_der(signature);
    const auto context = start(EVP_DigestVerifyInit);
    const bool correct =
        context != nullptr && !signature.empty() &&
        EVP_DigestVerify(context.get(), reinterpret_cast<const uint8_t*>(signature.data()), signature.size(),
                         reinterpret_cast<const uint8_t*>(text.data()), text.size()) == 1;
    ERR_clear_error();  // TLS on this thread must not find it
    return correct;
  }

 private:
  std::string authenticate(std::string_view text) const {
    std::string code(EVP_MAX_MD_SIZE, '\0');
    unsigned size = 0;
    if (HMAC(method_.digest(), secret_.data(), static_cast<int>(secret_.size()),
             reinterpret_cast<const uint8_t*>(text.data()), text.size(), reinterpret_cast<uint8_t*>(code.data()),
             &size) == nullptr)
      return {};
    code.resize(size);
    return code;
  }

  template <class Init>
  DigestContextPtr start(Init init) const {
    DigestContextPtr context(EVP_MD_CTX_new());
    EVP_PKEY_CTX* key_context = nullptr;
    const EVP_MD* digest = method_.digest == nullptr ? nullptr : method_.digest();
    if (init(context.get(), &key_context, digest, nullptr, pkey_.get()) != 1) return nullptr;
    if (method_.family == Family::rsa_pss) {
      // Go's library signs with a salt of the digest's size, and accepts any size.
      const int salt = init == EVP_DigestSignInit ? RSA_PSS_SALTLEN_DIGEST : RSA_PSS_SALTLEN_AUTO;
      if (EVP_PKEY_CTX_set_rsa_padding(key_context, RSA_PKCS1_PSS_PADDING) != 1 ||
          EVP_PKEY_CTX_set_rsa_pss_saltlen(key_context, salt) != 1)
        return nullptr;
    }
    return context;
  }

  // JSON web tokens have the two numbers of an ECDSA signature one after the other, and OpenSSL has them in DER.
  size_t number_bytes() const { return static_cast<size_t>(method_.key_bits + 7) / 8; }

  std::string from_der(const std::string& der) const {
    const auto* bytes = reinterpret_cast<const uint8_t*>(der.data());
    const EcdsaSignaturePtr signature(d2i_ECDSA_SIG(nullptr, &bytes, static_cast<long>(der.size())));
    if (signature == nullptr) return {};
    const int size = static_cast<int>(number_bytes());
    std::string raw(2 * number_bytes(), '\0');
    auto* out = reinterpret_cast<uint8_t*>(raw.data());
    if (BN_bn2binpad(ECDSA_SIG_get0_r(signature.get()), out, size) != size ||
        BN_bn2binpad(ECDSA_SIG_get0_s(signature.get()), out + size, size) != size)
      return {};
    return raw;
  }

  std::string to_der(const std::string& raw) const {
    if (raw.size() != 2 * number_bytes()) return {};
    const auto* bytes = reinterpret_cast<const uint8_t*>(raw.data());
    const int size = static_cast<int>(number_bytes());
    const EcdsaSignaturePtr signature(ECDSA_SIG_new());
    BIGNUM* r = BN_bin2bn(bytes, size, nullptr);
    BIGNUM* s = BN_bin2bn(bytes + size, size, nullptr);
    if (signature == nullptr || ECDSA_SIG_set0(signature.get(), r, s) != 1) {
      BN_free(r);
      BN_free(s);
      return {};
    }
    uint8_t* der = nullptr;
    const int length = i2d_ECDSA_SIG(signature.get(), &der);
    std::string result(reinterpret_cast<char*>(der), static_cast<size_t>(std::max(length, 0)));
    OPENSSL_free(der);
    return result;
  }

  const Method& method_;
  PkeyPtr pkey_;        // null for HS*
  std::string secret_;  // of HS*
  bool can_sign_ = false;
};

std::optional<ParsedJwt> parse_jwt(std::string_view token) {
  if (token.size() > kMaxTokenBytes) return std::nullopt;
  const size_t first = token.find('.');
  const size_t second = token.find('.', first + 1);
  if (first == std::string_view::npos || second == std::string_view::npos ||
      token.find('.', second + 1) != std::string_view::npos)
    return std::nullopt;
  const auto header = decode_base64url(token.substr(0, first));
  const auto claims = decode_base64url(token.substr(first + 1, second - first - 1));
  auto signature = decode_base64url(token.substr(second + 1));
  ParsedJwt parsed;
  if (!header || !claims || !signature || !parse_header(*header, parsed.algorithm) ||
      !parse_claims(*claims, parsed.claims))
    return std::nullopt;
  parsed.signed_part = token.substr(0, second);
  parsed.signature = *std::move(signature);
  return parsed;
}

absl::StatusOr<std::unique_ptr<JsonWebTokens>> JsonWebTokens::create(const JwtOptions& options,
                                                                     const env::Clock& clock) {
  auto key = Key::create(options);
  ERR_clear_error();
  if (!key.ok()) return key.status();
  return std::unique_ptr<JsonWebTokens>(new JsonWebTokens(*std::move(key), options.ttl, clock));
}

JsonWebTokens::JsonWebTokens(std::unique_ptr<Key> key, env::Duration ttl, const env::Clock& clock)
    : key_(std::move(key)), ttl_(ttl), clock_(clock) {}

JsonWebTokens::~JsonWebTokens() = default;

double JsonWebTokens::unix_seconds() const { return static_cast<double>(clock_.unix_nanoseconds()) / 1e9; }

absl::StatusOr<std::string> JsonWebTokens::complete(std::string, const Caller& caller) const {
  if (!key_->can_sign()) return error(EtcdError::verify_only_key);
  std::string claims = "{\"exp\":";
  claims += std::to_string((clock_.unix_nanoseconds() + ttl_.count()) / 1'000'000'000);
  claims.append(",\"revision\":").append(std::to_string(caller.revision)).append(",\"username\":");
  json::append_string(claims, caller.username);
  claims += '}';
  std::string token = encode_base64url("{\"alg\":\"" + std::string(key_->method().name) + "\",\"typ\":\"JWT\"}");
  token.append(".").append(encode_base64url(claims));
  const std::string signature = key_->sign(token);
  if (signature.empty()) {
    ERR_clear_error();
    return absl::InternalError("the token could not be signed");
  }
  token.append(".").append(encode_base64url(signature));
  return token;
}

std::optional<Caller> JsonWebTokens::identify(std::string_view token, uint64_t) {
  {
    MutexLock lock(mutex_);
    if (token == last_forged_) return std::nullopt;
    for (const Claims* cache : {&recent_, &older_})
      if (const auto found = cache->find(absl::string_view(token.data(), token.size())); found != cache->end()) {
        if (!found->second.valid_at(unix_seconds())) return std::nullopt;
        return Caller{found->second.username, found->second.revision};
      }
  }
  auto parsed = parse_jwt(token);
  if (!parsed || parsed->algorithm != key_->method().name || !parsed->claims.valid_at(unix_seconds()))
    return std::nullopt;
  const bool is_genuine = key_->verify(parsed->signed_part, std::move(parsed->signature));
  MutexLock lock(mutex_);
  if (!is_genuine) {
    last_forged_ = token;
    return std::nullopt;
  }
  Caller caller{parsed->claims.username, parsed->claims.revision};
  if (recent_.size() >= kCached) older_ = std::exchange(recent_, {});
  recent_.emplace(token, std::move(parsed->claims));
  return caller;
}

}  // namespace holdfast::auth
