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

namespace holdfast::auth {

namespace {

constexpr size_t kMaxPasswordBytes = 72;  // bcrypt uses no more
constexpr size_t kHashBytes = 60;
constexpr size_t kSettingBytes = 29;  // version, cost and salt

// Nettle changes the algorithm for "$2a$" in some cases, to make up for an old bug of crypt_blowfish. Its "$2b$" is what
// Go calls "$2a$".
constexpr size_t kVersionLetter = 2;

// Returns the bcrypt hash, or an empty string if the setting is malformed. Without a `salt`, the setting has the cost and
// the salt too.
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

Passwords::Passwords(std::vector<env::Executor*> workers, env::SecretRandom& random, int bcrypt_cost, Limits limits)
    : workers_(std::move(workers)), random_(random), cost_(bcrypt_cost), limits_(limits) {
  CHECK(!workers_.empty(), "no workers for passwords");
  random_.fill(key_.data(), key_.size());
  for (size_t i = 0; i < workers_.size(); ++i) idle_.push_back(i);
}

Passwords::~Passwords() {
  while (!jobs_.empty()) {
    Job job = jobs_.pop();
    wipe(job.password);
  }
  OPENSSL_cleanse(key_.data(), key_.size());
}

bool Passwords::is_too_costly(std::string_view hash) const {
  constexpr size_t kCostAt = 4;  // "$2a$10$"
  int cost = 0;
  if (hash.size() == kHashBytes) std::from_chars(&hash[kCostAt], &hash[kCostAt + 2], cost);
  return cost > cost_ && !limits_.hashed_cost.allows(static_cast<uint64_t>(cost));
}

void Passwords::hash(std::string password, env::Executor& reply_on, Hashed done) {
  MutexLock lock(mutex_);
  if (!limits_.waiting.allows(waiting_ + 1)) {
    wipe(password);
    reply_on.post([done = std::move(done)]() mutable { done(error(EtcdError::too_many_requests)); });
    return;
  }
  add({}, {.password = std::move(password),
           .user = {},
           .hash = {},
           .digest = {},
           .reply_on = &reply_on,
           .hashed = std::move(done)});
}

void Passwords::check(std::string user, std::string hash, std::string password, const limits::Requester& client,
                      env::Executor& reply_on, Checked done) {
  const Digest wanted = digest(hash, password);
  MutexLock lock(mutex_);
  if (const bool correct = remembered(user, wanted); correct || !has_room_for(client.client_id().host)) {
    wipe(password);
    reply_on.post([done = std::move(done), correct]() mutable {
      correct ? done(true) : done(error(EtcdError::too_many_requests));
    });
    return;
  }
  const auto [check, is_first] = checks_.try_emplace(wanted);
  check->second.push_back({&client, &reply_on, std::move(done)});
  ++waiting_by_host_[client.client_id().host];
  if (is_first) {
    add(client.client_id(), {.password = std::move(password),
                             .user = std::move(user),
                             .hash = std::move(hash),
                             .digest = wanted,
                             .reply_on = nullptr,
                             .hashed = {}});
  } else {
    ++waiting_;
    wipe(password);
  }
}

bool Passwords::remembers(const std::string& user, std::string_view hash, std::string_view password) const {
  const Digest wanted = digest(hash, password);
  MutexLock lock(mutex_);
  return remembered(user, wanted);
}

void Passwords::forget(const std::string& user) {
  MutexLock lock(mutex_);
  remembered_.erase(user);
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

bool Passwords::remembered(const std::string& user, const Digest& digest) const {
  const auto found = remembered_.find(user);
  return found != remembered_.end() && CRYPTO_memcmp(found->second.data(), digest.data(), digest.size()) == 0;
}

bool Passwords::has_room_for(limits::HostId host) const {
  const uint64_t quarter = limits_.waiting.value / 4;
  const auto of_host = waiting_by_host_.find(host);
  const bool has_many = of_host != waiting_by_host_.end() && of_host->second >= quarter;
  return limits_.waiting.allows(waiting_ + 1 + (has_many ? quarter : 0));
}

void Passwords::add(limits::ClientId client, Job job) {
  jobs_.push(client, std::move(job));
  ++waiting_;
  if (idle_.empty()) return;
  const size_t worker = idle_.back();
  idle_.pop_back();
  workers_[worker]->post([this, worker] { work(worker); });
}

// Returns the next client's oldest job. Cancels checks that nobody waits for.
std::optional<Passwords::Job> Passwords::take_job() {
  const auto is_gone = [](const CheckWaiter& waiter) { return waiter.client->gone(); };
  while (!jobs_.empty()) {
    Job job = jobs_.pop();
    if (job.hashed || !std::ranges::all_of(checks_.at(job.digest), is_gone)) return job;
    wipe(job.password);
    finish_check(job, error(EtcdError::canceled));
  }
  return std::nullopt;
}

// Does one job. The next one is a task of its own, so that the worker can be stopped between them.
void Passwords::work(size_t worker) {
  MutexLock lock(mutex_);
  std::optional<Job> job = take_job();
  if (!job) return idle_.push_back(worker);
  lock.unlock();
  if (job->hashed) {
    auto hash = hash_password(job->password, cost_, random_);
    job->reply_on->post([done = std::move(job->hashed), hash = std::move(hash)]() mutable { done(std::move(hash)); });
    lock.lock();
    --waiting_;
  } else {
    const bool correct = check_password(job->password, job->hash);
    lock.lock();
    finish_check(*job, correct);
  }
  wipe(job->password);
  if (jobs_.empty())
    idle_.push_back(worker);
  else
    workers_[worker]->post([this, worker] { work(worker); });
}

void Passwords::finish_check(const Job& job, const absl::StatusOr<bool>& correct) {
  std::vector<CheckWaiter> waiters = std::move(checks_.extract(job.digest).mapped());
  waiting_ -= waiters.size();
  if (correct.value_or(false)) {
    if (remembered_.size() >= limits_.remembered) remembered_.erase(remembered_.begin());  // any will do
    remembered_[job.user] = job.digest;
  }
  for (CheckWaiter& waiter : waiters) {
    const limits::HostId host = waiter.client->client_id().host;
    if (--waiting_by_host_.at(host) == 0) waiting_by_host_.erase(host);
    waiter.reply_on->post([done = std::move(waiter.done), correct]() mutable { done(correct); });
  }
}

namespace {

constexpr int kFreeFailures = 3;
constexpr env::Duration kFirstDelay = std::chrono::milliseconds(100);
constexpr env::Duration kLongestDelay = std::chrono::seconds(3);
constexpr env::Duration kLongestWait = std::chrono::seconds(10);
constexpr env::Duration kMemory = std::chrono::minutes(1);

env::Duration delay_after(int failures) {
  if (failures <= kFreeFailures) return env::Duration::zero();
  return std::min(kLongestDelay, kFirstDelay * (1 << std::min(failures - kFreeFailures - 1, 10)));
}

}  // namespace

std::optional<env::Duration> LoginDelays::next(limits::HostId host, env::Instant now) {
  MutexLock lock(mutex_);
  const auto found = clients_.find(host);
  if (found == clients_.end()) return env::Duration::zero();
  Client& client = found->second;
  if (now - client.last_failure > kMemory) {
    clients_.erase(found);
    return env::Duration::zero();
  }
  const env::Instant start = std::max(now, client.next_login);
  if (start - now > kLongestWait) return std::nullopt;
  client.next_login = start + delay_after(client.failures);
  return start - now;
}

void LoginDelays::on_failure(limits::HostId host, env::Instant now) {
  if (host.is_local()) return;
  MutexLock lock(mutex_);
  // Which address is forgotten doesn't matter: an attacker with so many addresses isn't slowed down by this anyway.
  if (clients_.size() >= addresses_max_ && !clients_.contains(host)) clients_.erase(clients_.begin());
  Client& client = clients_[host];
  if (now - client.last_failure > kMemory) client = {};
  ++client.failures;
  client.last_failure = now;
  client.next_login = std::max(client.next_login, now + delay_after(client.failures));
}

}  // namespace holdfast::auth
