// TokenProvider creates and verifies the tokens that identify users (etcd auth.TokenProvider). --auth-token selects the
// implementation: SimpleTokens, JsonWebTokens (json_web_tokens.h), or NoTokens. parse_token_settings() parses that
// flag.
//
// A login takes three steps. The member that received the request adds new_prefix() to the Authenticate entry in the
// Raft log. Every member calls assign() when it applies the entry. Then the first member calls complete() and returns
// its result.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/container/btree_map.h"
#include "absl/container/flat_hash_map.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "auth/permissions.h"
#include "base/errors.h"
#include "base/mutex.h"
#include "env/clock.h"
#include "env/metrics.h"
#include "env/process.h"

namespace holdfast::auth {

// Thread-safe.
class TokenProvider {
 public:
  virtual ~TokenProvider() = default;

  // Returns the unpredictable part of a new token, for the field simple_token of InternalAuthenticateRequest.
  virtual std::string new_prefix() { return {}; }
  // Gives a user the token that begins with `prefix`, and returns it. `entry` is the index of the Authenticate entry.
  virtual std::string assign(const std::string& user, std::string_view prefix, uint64_t entry) { return {}; }
  // Returns the token for the client. `assigned` is the result of assign(), and `caller` has the auth revision at which
  // the password was checked. May take a millisecond. Errors: auth_failed, verify_only_key.
  virtual absl::StatusOr<std::string> complete(std::string assigned, const Caller& caller) const = 0;

  // Returns the Raft log index that this member must have applied before identify() can know the token, or 0 if there
  // is nothing to wait for.
  virtual uint64_t entry_of(std::string_view token) const { return 0; }
  // Returns the user of a valid token. `revision` is the current auth revision.
  virtual std::optional<Caller> identify(std::string_view token, uint64_t revision) = 0;

  // Make the tokens of one user, or all tokens, invalid. They have no effect on JSON web tokens, as in etcd.
  virtual void remove_user(const std::string& user) {}
  virtual void clear() {}

  // save() serializes the tokens that are valid now, and restore() loads them after a restart. The string contains
  // secrets. It is empty if there is nothing to save.
  virtual std::string save() const { return {}; }
  virtual void restore(std::string_view saved) {}

  // Frees the memory of some expired tokens. Call it every second.
  virtual void remove_expired() {}
};

// Every login fails (AUT-08).
class NoTokens final : public TokenProvider {
 public:
  absl::StatusOr<std::string> complete(std::string, const Caller&) const override {
    return error(EtcdError::auth_failed);
  }
  std::optional<Caller> identify(std::string_view, uint64_t) override { return std::nullopt; }
};

// The value of --auth-token: a type, followed by options as ",name=value".
struct TokenSettings {
  std::string type;  // "simple", "jwt" or empty
  std::map<std::string, std::string> options;
};
// Errors: InvalidArgument with the reason, for an unknown type and malformed or repeated options.
absl::StatusOr<TokenSettings> parse_token_settings(std::string_view text);

// SimpleTokens keeps etcd's simple tokens in memory (AUT-06). A token is 16 random letters, a dot, and a number: the
// index of its Authenticate entry minus one. (etcd 3.4 doesn't subtract one. Its tokens are accepted, too.) A token
// expires when it hasn't been used for the TTL on this member.
//
// The tokens are in a B-tree, sorted by their number, with 32 bytes for each. Expired tokens are rejected when they are
// used, and remove_expired() deletes them in small steps, so there is no periodic walk over all tokens. Removing the
// tokens of a user takes constant time.
//
// Thread-safe.
class SimpleTokens final : public TokenProvider {
 public:
  // `ttl` is rounded down to seconds. As in etcd, 0 means 300 s.
  SimpleTokens(const env::Clock& clock, env::SecretRandom& random, env::Duration ttl, env::Metrics& metrics);

  std::string new_prefix() override;
  std::string assign(const std::string& user, std::string_view prefix, uint64_t entry) override;
  absl::StatusOr<std::string> complete(std::string assigned, const Caller&) const override { return assigned; }
  uint64_t entry_of(std::string_view token) const override;
  // Restarts the token's TTL.
  std::optional<Caller> identify(std::string_view token, uint64_t revision) override;
  void remove_user(const std::string& user) override;
  void clear() override;

  std::string save() const override;
  // Tokens that have expired since they were saved are left out, and so is everything after malformed data.
  void restore(std::string_view saved) override;

  // Continues the search for expired tokens, so that each token is visited once in 30 seconds.
  void remove_expired() override;

  // Number of tokens, without those of removed users.
  size_t size() const;

 private:
  static constexpr size_t kPrefixLetters = 16;
  using Prefix = std::array<uint32_t, 3>;  // 6 bits for each letter
  struct Token {
    Prefix prefix;
    uint32_t user;       // index in users_
    uint32_t last_used;  // seconds since start_
  };
  struct User {
    std::string name;     // empty: removed
    uint32_t tokens = 0;  // in tokens_
  };
  struct ParsedToken {
    Prefix prefix;
    uint64_t number;
  };
  // A token that was valid in this second, and whose TTL was restarted then.
  struct Recent {
    std::string text;
    uint32_t second = 0;
    uint32_t user = 0;
  };
  using Tokens = absl::btree_map<uint64_t, Token>;

  static std::optional<Prefix> pack(std::string_view prefix);
  static std::optional<ParsedToken> parse(std::string_view token);
  uint32_t now() const;

  void add(uint64_t number, const Prefix& prefix, const std::string& user, uint32_t last_used)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  uint32_t user_index(const std::string& name) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  bool is_valid(const Token& token, uint32_t now) const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  Tokens::iterator erase(Tokens::iterator token) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void visit(size_t count) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void forget_recent() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void report_size() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  const env::Clock& clock_;
  env::SecretRandom& random_;
  const env::Instant start_;
  const uint32_t ttl_;  // seconds
  env::Gauge& count_metric_;

  mutable Mutex mutex_;
  Tokens tokens_ ABSL_GUARDED_BY(mutex_);
  // By the first two letters. It saves most searches in tokens_.
  std::vector<Recent> recent_ ABSL_GUARDED_BY(mutex_){1024};
  uint64_t visited_ ABSL_GUARDED_BY(mutex_) = 0;  // remove_expired() continues after this number
  size_t size_ ABSL_GUARDED_BY(mutex_) = 0;
  std::vector<User> users_ ABSL_GUARDED_BY(mutex_);
  std::vector<uint32_t> free_users_ ABSL_GUARDED_BY(mutex_);
  absl::flat_hash_map<std::string, uint32_t> user_indices_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace holdfast::auth
