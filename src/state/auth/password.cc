#include "auth/password.h"

#include <nettle/blowfish.h>
#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>

#include <algorithm>
#include <charconv>
#include <utility>

#include "base/check.h"
#include "base/errors.h"
#include "base/text.h"
#include "fmt/format.h"

namespace holdfast::auth {

namespace {

constexpr size_t kMaxPasswordBytes = 72;  // bcrypt uses no more
constexpr size_t kHashBytes = 60;
constexpr size_t kSettingBytes = 29;  // version, cost and salt

// Nettle changes the algorithm for "$2a$" in some cases, to make up for an old bug of crypt_blowfish. Its "$2b$" is
// what Go calls "$2a$".
constexpr size_t kVersionLetter = 2;

// Returns the bcrypt hash, or an empty string if the setting is malformed. Without a `salt`, the setting has the cost
// and the salt too.
std::string run_bcrypt(std::string_view password, const std::string& setting, int cost = -1,
                       const uint8_t* salt = nullptr) {
  std::string phrase(password.substr(0, kMaxPasswordBytes));  // Nettle also reads the terminating zero
  uint8_t hash[BLOWFISH_BCRYPT_HASH_SIZE];
  const bool done =
      blowfish_bcrypt_hash(hash, phrase.size(), reinterpret_cast<const uint8_t*>(phrase.c_str()), setting.size(),
                           reinterpret_cast<const uint8_t*>(setting.c_str()), cost, salt) != 0;
  OPENSSL_cleanse(phrase.data(), phrase.size());
  return done ? reinterpret_cast<const char*>(hash) : "";
}

void wipe(std::string& secret) {
  OPENSSL_cleanse(secret.data(), secret.size());
  secret.clear();
}

}  // namespace

absl::StatusOr<std::string> hash_password(std::string_view password, int cost, env::SecretRandom& random) {
  if (password.size() > kMaxPasswordBytes)
    return absl::UnknownError("bcrypt: password length exceeds 72 bytes");  // Go's text, as etcd returns it
  char salt[BLOWFISH_BCRYPT_BINSALT_SIZE];
  random.fill(salt, sizeof(salt));
  std::string hash = run_bcrypt(password, "2b", cost, reinterpret_cast<const uint8_t*>(salt));
  CHECK(hash.size() == kHashBytes, "bcrypt failed with cost {}", cost);
  hash[kVersionLetter] = 'a';
  return hash;
}

bool check_password(std::string_view password, std::string_view hash) {
  if (hash.size() != kHashBytes || !hash.starts_with("$2") || hash[3] != '$') return false;
  std::string setting(hash.substr(0, kSettingBytes));
  setting[kVersionLetter] = 'b';
  const std::string expected = run_bcrypt(password, setting);
  // Two spellings of the last salt character mean the same, so only the hash itself is compared.
  return expected.size() == kHashBytes &&
         CRYPTO_memcmp(expected.data() + kSettingBytes, hash.data() + kSettingBytes, kHashBytes - kSettingBytes) == 0;
}

// Either a new password, with `hashed`, or a check.
struct Passwords::Job {
  ~Job() { wipe(password); }

  void fail(EtcdError why) { hashed ? reply(std::move(hashed), error(why)) : reply(std::move(checked), error(why)); }
  void reply(auto done, auto result) {
    reply_on.post([done = std::move(done), result = std::move(result)]() mutable { done(std::move(result)); });
  }

  const limits::Requester& client;
  env::Executor& reply_on;
  std::string password;
  Hashed hashed;
  Checked checked;
  std::string user;  // empty if `hash` is
  std::string hash;
  Digest digest;
};

Passwords::Passwords(std::vector<env::Executor*> workers, env::SecretRandom& random, int bcrypt_cost, Limits limits)
    : random_(random), cost_(bcrypt_cost), limits_(limits), idle_(std::move(workers)) {
  CHECK(!idle_.empty(), "no workers for passwords");
  random_.fill(key_.data(), key_.size());
}

Passwords::~Passwords() { OPENSSL_cleanse(key_.data(), key_.size()); }

bool Passwords::is_too_costly(std::string_view hash) const {
  constexpr size_t kCostAt = 4;  // "$2a$10$"
  int cost = 0;
  if (hash.size() == kHashBytes) std::from_chars(&hash[kCostAt], &hash[kCostAt + 2], cost);
  return cost > cost_ && !limits_.hashed_cost.allows(static_cast<uint64_t>(cost));
}

void Passwords::hash(std::string password, const limits::Requester& client, env::Executor& reply_on, Hashed done) {
  std::unique_ptr<Job> job(new Job{client, reply_on, std::move(password), std::move(done)});
  MutexLock lock(mutex_);
  add(hashes_, std::move(job));
}

void Passwords::check(std::string_view user, std::string hash, std::string_view password,
                      const limits::Requester& client, env::Executor& reply_on, Checked done) {
  std::unique_ptr<Job> job(new Job{.client = client,
                                   .reply_on = reply_on,
                                   .password = std::string(password.substr(0, kMaxPasswordBytes)),
                                   .checked = std::move(done),
                                   .user = std::string(hash.empty() ? "" : user),
                                   .hash = std::move(hash)});
  job->digest = digest(job->hash, job->password);
  MutexLock lock(mutex_);
  add(checks_, std::move(job));
}

Passwords::Digest Passwords::digest(std::string_view hash, std::string_view password) const {
  // A stored hash has a fixed length, but a malformed one may not. Its length keeps the two parts apart.
  std::string text = std::to_string(hash.size());
  text.append(":").append(hash).append(password);
  Digest digest;
  unsigned size = 0;
  CHECK(HMAC(EVP_sha256(), key_.data(), static_cast<int>(key_.size()), reinterpret_cast<const uint8_t*>(text.data()),
             text.size(), digest.data(), &size) != nullptr,
        "HMAC-SHA256 failed");
  wipe(text);
  return digest;
}

bool Passwords::is_remembered(const Job& job) const {
  const auto found = remembered_.find(job.user);
  return job.checked && found != remembered_.end() &&
         CRYPTO_memcmp(found->second.data(), job.digest.data(), job.digest.size()) == 0;
}

void Passwords::add(Queue& queue, std::unique_ptr<Job> job) {
  const limits::ClientId client = job->client.client_id();
  const uint64_t group = std::hash<std::string>()(job->user);
  const size_t bytes = kJobBytes + 2 * job->client.request_bytes() + job->user.size();  // as sent, and parsed
  queue.push(client, std::move(job), group, bytes);
  dispatch();
  while (!limits_.waiting.allows(queue.bytes())) queue.take_back()->fail(EtcdError::too_many_requests);
}

// Gives each idle worker the next job that needs bcrypt, and completes those before it.
void Passwords::dispatch() {
  while (!idle_.empty() && !(checks_.empty() && hashes_.empty())) {
    Queue& queue = checks_.empty() || (is_turn_of_hashes_ && !hashes_.empty()) ? hashes_ : checks_;
    if (queue.next()->client.gone()) {
      queue.pop(limits::Turn::continues)->fail(EtcdError::canceled);
    } else if (is_remembered(*queue.next())) {
      const std::unique_ptr<Job> job = queue.pop(limits::Turn::continues);
      job->reply(std::move(job->checked), true);
    } else {
      is_turn_of_hashes_ = &queue == &checks_;
      env::Executor& worker = *idle_.back();
      idle_.pop_back();
      worker.post([this, &worker, job = queue.pop()] { work(worker, *job); });
    }
  }
}

void Passwords::work(env::Executor& worker, Job& job) {
  bool correct = false;
  if (job.hashed) {
    job.reply(std::exchange(job.hashed, nullptr), hash_password(job.password, cost_, random_));
  } else if (job.hash.empty()) {
    constexpr uint8_t kAnySalt[BLOWFISH_BCRYPT_BINSALT_SIZE] = {};
    run_bcrypt(job.password, "2b", cost_, kAnySalt);
  } else {
    correct = check_password(job.password, job.hash);
  }
  MutexLock lock(mutex_);
  if (correct) {
    if (remembered_.size() >= limits_.remembered) remembered_.erase(remembered_.begin());  // any will do
    remembered_[job.user] = job.digest;
  }
  if (job.checked) job.reply(std::move(job.checked), correct);
  idle_.push_back(&worker);
  dispatch();
}

}  // namespace holdfast::auth
