// JsonWebTokens signs and verifies JSON web tokens, as etcd does with --auth-token=jwt (AUT-07; RFC 7519). A token has
// the claims username, revision (of the auth store) and exp. parse_jwt() parses a token without verifying it.
//
// The signature method comes from the settings alone: a token with another "alg" is rejected, and each method takes
// only keys of its own type. Verified tokens are cached, because a client sends the same token with each request.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>

#include "absl/container/flat_hash_map.h"
#include "absl/status/statusor.h"
#include "auth/tokens.h"
#include "base/mutex.h"
#include "env/clock.h"

namespace holdfast::auth {

struct JwtOptions {
  // RS256, RS384, RS512, PS256, PS384, PS512, ES256, ES384, ES512, HS256, HS384, HS512 or EdDSA.
  std::string sign_method;
  // Contents of the key files: PEM, or any bytes as the private key of HS*. With a public key alone, tokens can be
  // verified but not signed.
  std::string public_key;
  std::string private_key;
  env::Duration ttl = std::chrono::minutes(5);
};

// A token's claims. Times are Unix seconds; a missing one doesn't limit the token.
struct JwtClaims {
  std::string username;
  uint64_t revision = 0;
  double expires = 0;     // 0: missing
  double not_before = 0;  // 0: missing
  bool valid_at(double unix_seconds) const {
    return (expires == 0 || unix_seconds < expires) && unix_seconds >= not_before;
  }
};

// The parts of a token. `signed_part` points into the token.
struct ParsedJwt {
  std::string algorithm;
  std::string_view signed_part;
  std::string signature;
  JwtClaims claims;
};
// Parses a token without verifying it. Returns nothing if it is malformed, or has critical extensions.
std::optional<ParsedJwt> parse_jwt(std::string_view token);

// Thread-safe.
class JsonWebTokens final : public TokenProvider {
 public:
  // Errors: InvalidArgument with the reason, for an unknown method and for keys that are missing, invalid or not a
  // matching pair.
  static absl::StatusOr<std::unique_ptr<JsonWebTokens>> create(const JwtOptions& options, const env::Clock& clock);
  ~JsonWebTokens() override;

  // Returns a newly signed token for `caller`. Ignores `assigned`.
  absl::StatusOr<std::string> complete(std::string assigned, const Caller& caller) const override;
  // Verifies the token and returns its user. The Caller has the auth revision stored in the token, not `revision`.
  std::optional<Caller> identify(std::string_view token, uint64_t revision) override;

 private:
  class Key;
  using Claims = absl::flat_hash_map<std::string, JwtClaims>;
  static constexpr size_t kCached = 10'000;  // tokens in each of the two maps, about 500 bytes each

  JsonWebTokens(std::unique_ptr<Key> key, env::Duration ttl, const env::Clock& clock);
  double unix_seconds() const;

  const std::unique_ptr<Key> key_;
  const env::Duration ttl_;
  const env::Clock& clock_;

  Mutex mutex_;
  // Verified tokens. When `recent_` is full, it replaces `older_`.
  Claims recent_ ABSL_GUARDED_BY(mutex_);
  Claims older_ ABSL_GUARDED_BY(mutex_);
  std::string last_forged_ ABSL_GUARDED_BY(mutex_);  // a refused call is identified several times
};

}  // namespace holdfast::auth
