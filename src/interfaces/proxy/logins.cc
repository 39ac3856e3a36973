#include "proxy/logins.h"

#include <utility>

namespace holdfast::proxy {

void Logins::add(std::string token, std::string user) {
  const auto bytes_of = [](Users::iterator login) { return 160 + login->first.size() + login->second.size(); };
  const auto [login, is_new] = users_.emplace(std::move(token), std::move(user));
  if (!is_new) return;
  bytes_ += bytes_of(login);
  oldest_first_.push_back(login);
  for (; bytes_ > kBytesMax; oldest_first_.pop_front()) {
    bytes_ -= bytes_of(oldest_first_.front());
    users_.erase(oldest_first_.front());
  }
}

std::string Logins::principal_of(const std::string& token) const {
  const auto login = users_.find(token);
  return login != users_.end() ? "user " + login->second : "token " + token;
}

}  // namespace holdfast::proxy
