#include "net/resolver.h"

#include <ares.h>
#include <netdb.h>
#include <unistd.h>

#include <algorithm>
#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/posix/stream_descriptor.hpp>
#include <boost/asio/post.hpp>
#include <boost/asio/steady_timer.hpp>
#include <charconv>
#include <cstring>
#include <deque>
#include <fstream>
#include <map>
#include <memory>
#include <sstream>
#include <utility>

#include "base/text.h"
#include "fmt/format.h"

namespace holdfast::net {
namespace {

namespace asio = boost::asio;
using boost::system::error_code;

// Shorter than the timeouts for connecting, so that the second name server is asked in time. Each round doubles it.
constexpr int kFirstTimeoutMs = 700;
constexpr int kRounds = 4;

// Runs one query of c-ares in an io_context. Its timer and its waits for sockets keep it alive.
class Query : public std::enable_shared_from_this<Query> {
 public:
  explicit Query(asio::io_context& io) : io_(io), timer_(io) {
    ares_options options{};
    options.timeout = kFirstTimeoutMs;
    options.tries = kRounds;
    char only_dns[] = "b";
    options.lookups = only_dns;
    options.sock_state_cb_data = this;
    options.sock_state_cb = [](void* self, ares_socket_t socket, int reads, int writes) {
      static_cast<Query*>(self)->on_socket_state(socket, reads != 0, writes != 0);
    };
    status_ = ares_init_options(&channel_, &options,
                                ARES_OPT_TIMEOUTMS | ARES_OPT_TRIES | ARES_OPT_LOOKUPS | ARES_OPT_SOCK_STATE_CB);
    finished_ = status_ != ARES_SUCCESS;
  }
  Query(const Query&) = delete;
  ~Query() {
    if (channel_ != nullptr) ares_destroy(channel_);
  }

  void find_addresses(const std::string& host) {
    const ares_addrinfo_hints hints{.ai_family = AF_UNSPEC, .ai_socktype = SOCK_STREAM};
    if (!finished_) ares_getaddrinfo(channel_, host.c_str(), nullptr, &hints, on_addresses, this);
  }
  void find_names(const asio::ip::address& address) {
    if (finished_) return;
    if (address.is_v4())
      return ares_gethostbyaddr(channel_, address.to_v4().to_bytes().data(), 4, AF_INET, on_names, this);
    ares_gethostbyaddr(channel_, address.to_v6().to_bytes().data(), 16, AF_INET6, on_names, this);
  }
  // Posts `done` when the query has finished.
  void wait(std::function<void(const Query&)> done) {
    done_ = std::move(done);
    go_on();
  }

  int status() const { return status_; }
  const Addresses& addresses() const { return addresses_; }
  const std::vector<std::string>& names() const { return names_; }

 private:
  struct Interest {
    bool wanted = false;
    bool awaited = false;
  };
  // c-ares owns the descriptor.
  struct Socket {
    explicit Socket(asio::io_context& io) : descriptor(io) {}
    ~Socket() { descriptor.release(); }
    asio::posix::stream_descriptor descriptor;
    Interest read, write;
  };

  static Query& finish(void* self, int status) {
    Query& query = *static_cast<Query*>(self);
    query.status_ = status;
    query.finished_ = true;
    return query;
  }
  static void on_addresses(void* self, int status, int, ares_addrinfo* found) {
    Query& query = finish(self, status);
    for (const ares_addrinfo_node* node = found != nullptr ? found->nodes : nullptr; node != nullptr;
         node = node->ai_next) {
      asio::ip::tcp::endpoint endpoint;
      if (node->ai_addrlen > endpoint.capacity()) continue;
      std::memcpy(endpoint.data(), node->ai_addr, node->ai_addrlen);
      query.addresses_.push_back(endpoint.address());
    }
    if (found != nullptr) ares_freeaddrinfo(found);
  }
  static void on_names(void* self, int status, int, hostent* found) {
    Query& query = finish(self, status);
    if (found == nullptr) return;
    query.names_.emplace_back(found->h_name);
    for (char** alias = found->h_aliases; alias != nullptr && *alias != nullptr; ++alias)
      query.names_.emplace_back(*alias);
  }

  void on_socket_state(ares_socket_t socket, bool reads, bool writes) {
    if (!reads && !writes) return static_cast<void>(sockets_.erase(socket));
    std::shared_ptr<Socket>& entry = sockets_[socket];
    if (!entry) {
      entry = std::make_shared<Socket>(io_);
      error_code ignored;  // the waits then fail, and the query times out
      entry->descriptor.assign(socket, ignored);
    }
    entry->read.wanted = reads;
    entry->write.wanted = writes;
  }

  void go_on() {
    if (finished_) {
      sockets_.clear();
      timer_.cancel();
      if (done_) asio::post(io_, [self = shared_from_this(), done = std::exchange(done_, nullptr)] { done(*self); });
      return;
    }
    for (const auto& [number, socket] : sockets_) {
      await(socket, &Socket::read, number, ARES_SOCKET_BAD);
      await(socket, &Socket::write, ARES_SOCKET_BAD, number);
    }
    timeval longest{.tv_sec = 1}, room{};
    const timeval* next = ares_timeout(channel_, &longest, &room);
    timer_.expires_after(std::chrono::seconds(next->tv_sec) + std::chrono::microseconds(next->tv_usec));
    timer_.async_wait([self = shared_from_this()](const error_code& error) {
      if (!error) self->process(ARES_SOCKET_BAD, ARES_SOCKET_BAD);
    });
  }
  void await(const std::shared_ptr<Socket>& socket, Interest Socket::* which, ares_socket_t readable,
             ares_socket_t writable) {
    Interest& interest = *socket.*which;
    if (!interest.wanted || std::exchange(interest.awaited, true)) return;
    const auto event = which == &Socket::read ? socket->descriptor.wait_read : socket->descriptor.wait_write;
    socket->descriptor.async_wait(
        event, [=, self = shared_from_this(), weak = std::weak_ptr(socket)](const error_code& error) {
          if (error || weak.expired()) return;
          (*weak.lock().*which).awaited = false;
          self->process(readable, writable);
        });
  }
  void process(ares_socket_t readable, ares_socket_t writable) {
    if (finished_) return;
    ares_process_fd(channel_, readable, writable);
    go_on();
  }

  asio::io_context& io_;
  asio::steady_timer timer_;
  ares_channel channel_ = nullptr;
  std::map<ares_socket_t, std::shared_ptr<Socket>> sockets_;  // waits refer to them weakly
  std::function<void(const Query&)> done_;
  int status_ = ARES_SUCCESS;
  bool finished_ = false;
  Addresses addresses_;
  std::vector<std::string> names_;
};

// Returns each address of /etc/hosts with each of its names. c-ares would stop at the first line with an address, and
// some versions merge lines that share a name.
std::vector<std::pair<asio::ip::address, std::string>> read_hosts_file() {
  std::vector<std::pair<asio::ip::address, std::string>> hosts;
  std::ifstream file("/etc/hosts");
  for (std::string line; std::getline(file, line);) {
    std::istringstream words(line.substr(0, line.find('#')));
    std::string word;
    words >> word;
    error_code error;
    const asio::ip::address address = asio::ip::make_address(word, error);
    while (!error && words >> word) hosts.emplace_back(address, word);
  }
  return hosts;
}

Addresses local_addresses(const std::string& host) {
  const auto plain = [](const std::string& name) {
    return ascii_lower(name.substr(0, name.find_last_not_of('.') + 1));
  };
  const std::string wanted = plain(host);
  Addresses addresses;
  for (const auto& [address, name] : read_hosts_file())
    if (plain(name) == wanted) addresses.push_back(address);
  if (addresses.empty() && (wanted == "localhost" || wanted.ends_with(".localhost")))
    addresses = {asio::ip::address_v4::loopback(), asio::ip::address_v6::loopback()};
  return addresses;
}

// Returns the absolute names that the search list makes of `host`, in Go's order. c-ares would give up at the first
// domain whose server is broken.
std::deque<std::string> names_to_try(const std::string& host) {
  if (host.ends_with('.')) return {host};
  std::deque<std::string> names;
  const auto add_domain = [&](std::string_view domain) {
    if (domain != ".") names.push_back(fmt::format("{}.{}{}", host, domain, domain.ends_with('.') ? "" : "."));
  };
  bool has_list = false;
  int dots_min = 1;
  std::ifstream file("/etc/resolv.conf");
  for (std::string line; std::getline(file, line);) {
    std::istringstream words(line);
    std::string keyword;
    words >> keyword;
    const bool has_domains = keyword == "search" || keyword == "domain";
    if (has_domains) names.clear();
    has_list = has_list || has_domains;
    for (std::string word; words >> word;) {
      if (has_domains) add_domain(word);
      if (keyword == "options" && word.starts_with("ndots:"))
        std::from_chars(word.data() + 6, word.data() + word.size(), dots_min);
    }
  }
  // Without a list, the domain of this machine's name is searched.
  std::array<char, 256> own{};
  if (!has_list && gethostname(own.data(), own.size() - 1) == 0)
    if (const char* dot = std::strchr(own.data(), '.'); dot != nullptr && dot[1] != '\0') add_domain(dot + 1);
  names.insert(std::ranges::count(host, '.') >= dots_min ? names.begin() : names.end(), host + '.');
  return names;
}

bool is_unknown(int status) { return status == ARES_SUCCESS || status == ARES_ENOTFOUND || status == ARES_ENODATA; }

// Returns Go's text, where it has one.
std::string_view reason(int status) {
  if (is_unknown(status)) return "no such host";
  return status == ARES_ETIMEOUT ? "i/o timeout" : ares_strerror(status);
}

// `status` is the most telling error so far.
void try_names(asio::io_context& io, const std::string& host, std::deque<std::string> names, int status,
               std::function<void(const absl::StatusOr<Addresses>&)> done) {
  const auto query = std::make_shared<Query>(io);
  query->find_addresses(names.front());
  names.pop_front();
  query->wait([&io, host, names = std::move(names), status, done = std::move(done)](const Query& found) {
    if (!found.addresses().empty()) return done(found.addresses());
    const int worst = is_unknown(status) ? found.status() : status;
    if (!names.empty()) return try_names(io, host, names, worst, done);
    done(absl::NotFoundError(fmt::format("lookup {}: {}", host, reason(worst))));
  });
}

}  // namespace

void look_up_addresses(asio::io_context& io, const std::string& host,
                       std::function<void(const absl::StatusOr<Addresses>&)> done) {
  if (Addresses addresses = local_addresses(host); !addresses.empty())
    return asio::post(io, [addresses = std::move(addresses), done = std::move(done)] { done(addresses); });
  try_names(io, host, names_to_try(host), ARES_SUCCESS, std::move(done));
}

absl::StatusOr<Addresses> wait_for_addresses(const std::string& host) {
  error_code error;
  if (const auto literal = asio::ip::make_address(host, error); !error) return Addresses{literal};
  asio::io_context io;
  absl::StatusOr<Addresses> result;
  look_up_addresses(io, host, [&](const absl::StatusOr<Addresses>& found) { result = found; });
  io.run();
  return result;
}

void look_up_names(asio::io_context& io, const asio::ip::address& address,
                   std::function<void(const std::vector<std::string>&)> done) {
  std::vector<std::string> names;
  for (auto& [listed, name] : read_hosts_file())
    if (listed == address) names.push_back(std::move(name));
  if (!names.empty()) return asio::post(io, [names = std::move(names), done = std::move(done)] { done(names); });
  const auto query = std::make_shared<Query>(io);
  query->find_names(address);
  query->wait([done = std::move(done)](const Query& found) { done(found.names()); });
}

}  // namespace holdfast::net
