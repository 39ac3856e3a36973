// Logins remembers which user each auth token belongs to, for the logins that have passed through the proxy. Watchers of
// the same user can then share a watcher at the cluster, although their tokens differ. Not thread-safe.
#pragma once

#include <deque>
#include <map>
#include <string>

namespace holdfast::proxy {

class Logins {
 public:
  // Enough for 20,000 logins with simple tokens. Clients start their watches soon after they log in.
  static constexpr size_t kBytesMax = 4 << 20;

  // Forgets the oldest logins beyond kBytesMax.
  void add(std::string token, std::string user);
  // Returns equal texts only for tokens that have the same permissions, and lose them together.
  std::string principal_of(const std::string& token) const;

 private:
  using Users = std::map<std::string, std::string>;  // by token
  Users users_;
  std::deque<Users::iterator> oldest_first_;
  size_t bytes_ = 0;
};

}  // namespace holdfast::proxy
