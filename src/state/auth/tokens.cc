#include "auth/tokens.h"

#include <algorithm>
#include <charconv>
#include <utility>

#include "base/wire.h"

namespace holdfast::auth {

absl::StatusOr<TokenSettings> parse_token_settings(std::string_view text) {
  TokenSettings settings;
  size_t comma = text.find(',');
  settings.type = text.substr(0, comma);
  if (settings.type != "simple" && settings.type != "jwt" && !settings.type.empty())
    return invalid_argument("unknown token type \"" + settings.type + "\": must be simple, jwt or empty");
  while (comma != std::string_view::npos) {
    text.remove_prefix(comma + 1);
    comma = text.find(',');
    const std::string_view option = text.substr(0, comma);
    const size_t equals = option.find('=');
    if (equals == std::string_view::npos || option.find('=', equals + 1) != std::string_view::npos)
      return invalid_argument("an option must have the form name=value");
    const std::string name(option.substr(0, equals));
    if (!settings.options.emplace(name, option.substr(equals + 1)).second)
      return invalid_argument("the option " + name + " is given twice");
  }
  return settings;
}

namespace {

constexpr std::string_view kLetters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";
constexpr uint32_t kDefaultTtlSeconds = 300;
constexpr size_t kVisitsPerLock = 500;  // requests wait for the mutex meanwhile, about 10 us
constexpr size_t kRoundSeconds = 30;

// The letters' numbers from 1 on; 0 for other characters.
constexpr std::array<uint8_t, 256> kCodes = [] {
  std::array<uint8_t, 256> codes{};
  for (size_t i = 0; i < kLetters.size(); ++i) codes[static_cast<uint8_t>(kLetters[i])] = static_cast<uint8_t>(i + 1);
  return codes;
}();

}  // namespace

SimpleTokens::SimpleTokens(const env::Clock& clock, env::SecretRandom& random, env::Duration ttl, env::Metrics& metrics)
    : clock_(clock),
      random_(random),
      start_(clock.now()),
      ttl_(ttl.count() <= 0 ? kDefaultTtlSeconds
                            : static_cast<uint32_t>(std::min<int64_t>(ttl / std::chrono::seconds(1), UINT32_MAX / 2))),
      count_metric_(metrics.gauge("holdfast_auth_simple_tokens", "Number of simple auth tokens in memory.")) {}

std::string SimpleTokens::new_prefix() {
  std::string prefix;
  while (prefix.size() < kPrefixLetters) {
    uint8_t bytes[2 * kPrefixLetters];
    random_.fill(bytes, sizeof(bytes));
    // Of the 64 values, 12 are dropped, so that all letters are equally probable.
    for (const uint8_t byte : bytes)
      if ((byte & 63) < kLetters.size() && prefix.size() < kPrefixLetters) prefix += kLetters[byte & 63];
  }
  return prefix;
}

std::string SimpleTokens::assign(const std::string& user, std::string_view prefix, uint64_t entry) {
  // etcd uses its consistent index, which is still that of the previous entry.
  const uint64_t number = entry - 1;
  std::string token(prefix);
  token.append(".").append(std::to_string(number));
  // A member with another --auth-token sends no prefix. A token that consists of a number would be guessed.
  const auto packed = pack(prefix);
  if (!packed) return token;

  MutexLock lock(mutex_);
  add(number, *packed, user, now());
  report_size();
  return token;
}

void SimpleTokens::add(uint64_t number, const Prefix& prefix, const std::string& user, uint32_t last_used) {
  const auto [place, is_new] = tokens_.try_emplace(number);
  if (!is_new) return;  // the entry is applied again after a restart
  const uint32_t index = user_index(user);
  place->second = {prefix, index, last_used};
  ++users_[index].tokens;
  ++size_;
}

uint64_t SimpleTokens::entry_of(std::string_view token) const {
  const auto parsed = parse(token);
  return parsed ? parsed->number + 1 : 0;
}

std::optional<Caller> SimpleTokens::identify(std::string_view token, uint64_t revision) {
  if (token.size() < kPrefixLetters) return std::nullopt;
  MutexLock lock(mutex_);
  const uint32_t time = now();
  Recent& recent = recent_[static_cast<size_t>((token[0] & 31) << 5 | (token[1] & 31))];
  if (recent.second == time && recent.text == token) return Caller{users_[recent.user].name, revision};
  const auto parsed = parse(token);
  if (!parsed) return std::nullopt;
  const auto has_prefix = [&, end = tokens_.end()](Tokens::iterator token) {
    return token != end && token->second.prefix == parsed->prefix;
  };
  auto found = tokens_.find(parsed->number);
  if (!has_prefix(found)) found = tokens_.find(parsed->number - 1);  // a token of etcd 3.4
  if (!has_prefix(found)) return std::nullopt;
  if (!is_valid(found->second, time)) {
    erase(found);
    return std::nullopt;
  }
  found->second.last_used = recent.second = time;
  recent.text = token;
  recent.user = found->second.user;
  return Caller{users_[found->second.user].name, revision};
}

void SimpleTokens::remove_user(const std::string& user) {
  MutexLock lock(mutex_);
  const auto found = user_indices_.find(user);
  if (found == user_indices_.end()) return;
  User& removed = users_[found->second];
  removed.name.clear();  // identify() and remove_expired() erase the tokens
  forget_recent();
  size_ -= removed.tokens;
  user_indices_.erase(found);
  report_size();
}

void SimpleTokens::clear() {
  MutexLock lock(mutex_);
  tokens_.clear();
  forget_recent();
  users_.clear();
  free_users_.clear();
  user_indices_.clear();
  size_ = 0;
  report_size();
}

void SimpleTokens::remove_expired() {
  size_t left;
  {
    MutexLock lock(mutex_);
    left = tokens_.size() / kRoundSeconds + 1;
  }
  while (left > 0) {
    const size_t count = std::min(left, kVisitsPerLock);
    MutexLock lock(mutex_);
    visit(count);
    left -= count;
  }
}

// The time, and then for each token: number, prefix, user and seconds without use.
std::string SimpleTokens::save() const {
  std::string saved;
  MutexLock lock(mutex_);
  const uint32_t time = now();
  for (const auto& [number, token] : tokens_) {
    if (!is_valid(token, time)) continue;
    wire::Writer out(saved);
    if (saved.empty()) out.varint(static_cast<uint64_t>(clock_.unix_nanoseconds() / 1'000'000'000));
    out.varint(number);
    for (const uint32_t part : token.prefix) out.varint(part);
    const std::string& user = users_[token.user].name;
    out.varint(user.size());
    saved += user;
    out.varint(time - token.last_used);
  }
  return saved;
}

void SimpleTokens::restore(std::string_view saved) {
  const auto next = [&saved](uint64_t& value) { return wire::consume_varint(saved, value); };
  const auto wall_time = static_cast<uint64_t>(clock_.unix_nanoseconds() / 1'000'000'000);
  uint64_t saved_at = 0;
  if (!next(saved_at) || saved_at > wall_time || wall_time - saved_at > ttl_) return;
  MutexLock lock(mutex_);
  uint64_t number = 0, parts[3] = {}, user_size = 0, unused = 0;
  while (next(number) && next(parts[0]) && next(parts[1]) && next(parts[2]) && next(user_size) && user_size > 0 &&
         user_size <= saved.size()) {
    const std::string user(saved.substr(0, user_size));
    saved.remove_prefix(user_size);
    if (!next(unused) || unused > ttl_) break;
    unused += wall_time - saved_at;
    // The time of the last use may be before start_. Unsigned arithmetic still gives the right difference.
    if (unused <= ttl_)
      add(number, {static_cast<uint32_t>(parts[0]), static_cast<uint32_t>(parts[1]), static_cast<uint32_t>(parts[2])},
          user, now() - static_cast<uint32_t>(unused));
  }
  report_size();
}

size_t SimpleTokens::size() const {
  MutexLock lock(mutex_);
  return size_;
}

std::optional<SimpleTokens::Prefix> SimpleTokens::pack(std::string_view prefix) {
  if (prefix.size() != kPrefixLetters) return std::nullopt;
  // Each number has five letters. The 16th letter is in their upper bits.
  const uint32_t last = kCodes[static_cast<uint8_t>(prefix[15])];
  bool valid = last != 0;
  Prefix packed;
  for (size_t part = 0; part < 3; ++part) {
    uint32_t bits = last >> 2 * part & 3;
    for (size_t i = 5 * part; i < 5 * part + 5; ++i) {
      const uint32_t code = kCodes[static_cast<uint8_t>(prefix[i])];
      valid &= code != 0;
      bits = bits << 6 | code;
    }
    packed[part] = bits;
  }
  if (!valid) return std::nullopt;
  return packed;
}

std::optional<SimpleTokens::ParsedToken> SimpleTokens::parse(std::string_view token) {
  if (token.size() < kPrefixLetters + 2 || token[kPrefixLetters] != '.') return std::nullopt;
  const std::string_view digits = token.substr(kPrefixLetters + 1);
  if (digits.size() > 1 && digits[0] == '0') return std::nullopt;
  uint64_t number = 0;
  const auto [end, error] = std::from_chars(digits.data(), digits.data() + digits.size(), number);
  if (error != std::errc() || end != digits.data() + digits.size() || number == UINT64_MAX) return std::nullopt;
  const auto prefix = pack(token.substr(0, kPrefixLetters));
  if (!prefix) return std::nullopt;
  return ParsedToken{*prefix, number};
}

uint32_t SimpleTokens::now() const { return static_cast<uint32_t>((clock_.now() - start_) / std::chrono::seconds(1)); }

uint32_t SimpleTokens::user_index(const std::string& name) {
  const auto [place, is_new] = user_indices_.try_emplace(name, 0);
  if (!is_new) return place->second;
  if (free_users_.empty()) {
    free_users_.push_back(static_cast<uint32_t>(users_.size()));
    users_.emplace_back();
  }
  place->second = free_users_.back();
  free_users_.pop_back();
  users_[place->second] = {name, 0};
  return place->second;
}

bool SimpleTokens::is_valid(const Token& token, uint32_t now) const {
  return !users_[token.user].name.empty() && now - token.last_used <= ttl_;
}

SimpleTokens::Tokens::iterator SimpleTokens::erase(Tokens::iterator token) {
  const uint32_t index = token->second.user;
  User& user = users_[index];
  --user.tokens;
  if (!user.name.empty()) --size_;
  if (user.tokens == 0) {
    if (!user.name.empty()) user_indices_.erase(user.name);
    user = {};
    free_users_.push_back(index);
  }
  report_size();
  return tokens_.erase(token);
}

void SimpleTokens::visit(size_t count) {
  const uint32_t time = now();
  auto token = tokens_.upper_bound(visited_);
  for (; count > 0 && token != tokens_.end(); --count) {
    visited_ = token->first;
    token = is_valid(token->second, time) ? std::next(token) : erase(token);
  }
  if (token == tokens_.end()) visited_ = 0;
}

void SimpleTokens::forget_recent() {
  for (Recent& recent : recent_) recent.text.clear();
}

void SimpleTokens::report_size() { count_metric_.set(static_cast<double>(size_)); }

}  // namespace holdfast::auth
