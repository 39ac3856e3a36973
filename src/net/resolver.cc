#include "net/resolver.h"

#include <ares.h>
#include <arpa/nameser.h>
#include <netdb.h>
#include <unistd.h>

#include <algorithm>
#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/posix/stream_descriptor.hpp>
#include <boost/asio/post.hpp>
#include <boost/asio/steady_timer.hpp>
#include <cstring>
#include <deque>
#include <fstream>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <utility>

#include "base/text.h"
#include "fmt/format.h"
#include "fmt/ranges.h"
#include "net/resolver_files.h"

namespace holdfast::net {
namespace {

namespace asio = boost::asio;
using boost::system::error_code;

// Shorter than the timeouts for connecting, so that the second name server is queried in time. Each round doubles it.
constexpr int kFirstTimeoutMs = 700;
constexpr int kRounds = 4;
// Some networks drop the queries for one family of addresses. After this time, the other family's response is enough.
constexpr auto kBothFamiliesWait = std::chrono::milliseconds(400);

// Runs one query of c-ares in an io_context. Its timer and its waits for sockets keep it alive.
class Query : public std::enable_shared_from_this<Query> {
 public:
  // Skips the name servers before `first_server`.
  Query(asio::io_context& io, const ResolverSettings& settings, size_t first_server = 0)
      : io_(io),
        timer_(io),
        deadline_(began_ + std::chrono::seconds(settings.timeout_seconds * settings.attempts) *
                               std::max<int>(1, static_cast<int>(settings.servers.size()))) {
    ares_options options{};
    options.flags = ARES_FLAG_USEVC;
    options.timeout = kFirstTimeoutMs;
    options.tries = kRounds;
    char only_dns[] = "b";
    options.lookups = only_dns;
    options.sock_state_cb_data = this;
    options.sock_state_cb = [](void* self, ares_socket_t socket, int reads, int writes) {
      static_cast<Query*>(self)->on_socket_state(socket, reads != 0, writes != 0);
    };
    status_ = ares_init_options(&channel_, &options,
                                ARES_OPT_TIMEOUTMS | ARES_OPT_TRIES | ARES_OPT_LOOKUPS | ARES_OPT_SOCK_STATE_CB |
                                    (settings.only_tcp ? ARES_OPT_FLAGS : 0));
    if (status_ == ARES_SUCCESS && first_server > 0) {
      const std::span rest = std::span(settings.servers).subspan(first_server);
      status_ = ares_set_servers_csv(channel_, fmt::format("{}", fmt::join(rest, ",")).c_str());
    }
    finished_ = status_ != ARES_SUCCESS;
  }
  Query(const Query&) = delete;
  ~Query() {
    if (channel_ != nullptr) ares_destroy(channel_);
  }

  void find_addresses(const std::string& host) {
    unsplit_host_ = host;
    ask(host, AF_UNSPEC, on_addresses);
  }
  void find_services(const std::string& name) {
    if (!finished_) ares_query(channel_, name.c_str(), ns_c_in, ns_t_srv, on_services, this);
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
  const std::vector<env::NameResolver::Service>& services() const { return services_; }

 private:
  using Clock = asio::steady_timer::clock_type;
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

  void ask(const std::string& host, int family, ares_addrinfo_callback on_response) {
    const ares_addrinfo_hints hints{.ai_family = family, .ai_socktype = SOCK_STREAM};
    if (!finished_) ares_getaddrinfo(channel_, host.c_str(), nullptr, &hints, on_response, this);
  }
  static void on_one_family(void* self, int status, int timeouts, ares_addrinfo* found) {
    if (found != nullptr && found->nodes != nullptr) return on_addresses(self, status, timeouts, found);
    if (found != nullptr) ares_freeaddrinfo(found);
  }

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
      if (std::ranges::count(query.addresses_, endpoint.address()) == 0) query.addresses_.push_back(endpoint.address());
    }
    if (found != nullptr) ares_freeaddrinfo(found);
  }
  static void on_services(void* self, int status, int, unsigned char* response, int size) {
    ares_srv_reply* found = nullptr;
    Query& query = finish(self, status == ARES_SUCCESS ? ares_parse_srv_reply(response, size, &found) : status);
    for (const ares_srv_reply* each = found; each != nullptr; each = each->next)
      query.services_.push_back(
          {.target = each->host, .port = each->port, .priority = each->priority, .weight = each->weight});
    ares_free_data(found);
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
    const Clock::time_point now = Clock::now();
    if (!unsplit_host_.empty() && now >= began_ + kBothFamiliesWait) {
      for (const int family : {AF_INET, AF_INET6}) ask(unsplit_host_, family, on_one_family);
      unsplit_host_.clear();
    }
    if (!finished_ && now >= deadline_) finish(this, ARES_ETIMEOUT);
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
    timeval longest{.tv_sec = 1}, space{};
    const timeval* next = ares_timeout(channel_, &longest, &space);
    const Clock::time_point retry = now + std::chrono::seconds(next->tv_sec) + std::chrono::microseconds(next->tv_usec);
    timer_.expires_at(std::min(retry, unsplit_host_.empty() ? deadline_ : began_ + kBothFamiliesWait));
    timer_.async_wait([self = shared_from_this()](const error_code& error) {
      if (!error) self->process(ARES_SOCKET_BAD, ARES_SOCKET_BAD);
    });
  }
  void await(const std::shared_ptr<Socket>& socket, Interest Socket::* which, ares_socket_t readable,
             ares_socket_t writable) {
    Interest& interest = *socket.*which;
    if (!interest.wanted || interest.awaited) return;
    interest.awaited = true;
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
  const Clock::time_point began_ = Clock::now(), deadline_;
  std::string unsplit_host_;  // until each family has a query of its own
  ares_channel channel_ = nullptr;
  std::map<ares_socket_t, std::shared_ptr<Socket>> sockets_;  // waits refer to them weakly
  std::function<void(const Query&)> done_;
  int status_ = ARES_SUCCESS;
  bool finished_ = false;
  Addresses addresses_;
  std::vector<std::string> names_;
  std::vector<env::NameResolver::Service> services_;
};

Addresses local_addresses(const std::string& host) {
  const auto plain = [](const std::string& name) {
    return ascii_lower(name.substr(0, name.find_last_not_of('.') + 1));
  };
  const std::string wanted = plain(host);
  Addresses addresses;
  for (const auto& [address, name] : parse_hosts(std::ifstream("/etc/hosts")))
    if (plain(name) == wanted) addresses.push_back(address);
  if (addresses.empty() && (wanted == "localhost" || wanted.ends_with(".localhost")))
    addresses = {asio::ip::address_v4::loopback(), asio::ip::address_v6::loopback()};
  return addresses;
}

// Returns the absolute names that the search list makes of `host`, in Go's order. c-ares would give up at the first
// domain whose server is broken.
std::deque<std::string> names_to_try(const std::string& host, const ResolverSettings& settings) {
  if (host.ends_with('.')) return {host};
  std::deque<std::string> names;
  const auto add_domain = [&](std::string_view domain) {
    if (domain != ".") names.push_back(fmt::format("{}.{}{}", host, domain, domain.ends_with('.') ? "" : "."));
  };
  if (settings.domains) std::ranges::for_each(*settings.domains, add_domain);
  // Without a list, the domain of this machine's name is searched.
  std::array<char, 256> own{};
  if (!settings.domains && gethostname(own.data(), own.size() - 1) == 0)
    if (const char* dot = std::strchr(own.data(), '.'); dot != nullptr && dot[1] != '\0') add_domain(dot + 1);
  names.insert(std::ranges::count(host, '.') >= settings.dots_min ? names.begin() : names.end(), host + '.');
  return names;
}

bool is_unknown(int status) { return status == ARES_SUCCESS || status == ARES_ENOTFOUND || status == ARES_ENODATA; }

// Returns Go's text, where it has one.
std::string_view reason(int status) {
  if (is_unknown(status)) return "no such host";
  return status == ARES_ETIMEOUT ? "i/o timeout" : ares_strerror(status);
}

// The state of a look-up between its queries.
struct Search {
  std::string host;
  ResolverSettings settings;
  std::deque<std::string> names;
  size_t first_server = 0;
  int status = ARES_SUCCESS;  // the most informative error so far
  void (Query::*find)(const std::string& name);
  std::function<void(const absl::Status&, const Query& last)> done;
};

void try_next_name(asio::io_context& io, Search search) {
  const auto query = std::make_shared<Query>(io, search.settings, search.first_server);
  (*query.*search.find)(search.names.front());
  query->wait([&io, search = std::move(search)](const Query& found) mutable {
    if (!found.addresses().empty() || !found.services().empty()) return search.done(absl::OkStatus(), found);
    if (is_unknown(search.status)) search.status = found.status();
    // A server that doesn't recurse gives empty responses, and c-ares doesn't distinguish these from real ones.
    const bool is_empty = found.status() == ARES_SUCCESS || found.status() == ARES_ENODATA;
    if (is_empty) ++search.first_server;
    if (!is_empty || search.first_server >= search.settings.servers.size()) {
      search.first_server = 0;
      search.names.pop_front();
    }
    if (!search.names.empty()) return try_next_name(io, std::move(search));
    search.done(absl::NotFoundError(fmt::format("lookup {}: {}", search.host, reason(search.status))), found);
  });
}

// Runs `find` for the names that the search list makes of `host`, until one has records.
void search_dns(asio::io_context& io, const std::string& host, decltype(Search::find) find,
                decltype(Search::done) done) {
  const ResolverSettings settings = parse_resolv_conf(std::ifstream("/etc/resolv.conf"));
  try_next_name(io, {.host = host,
                     .settings = settings,
                     .names = names_to_try(host, settings),
                     .find = find,
                     .done = std::move(done)});
}

}  // namespace

void look_up_addresses(asio::io_context& io, const std::string& host,
                       std::function<void(const absl::StatusOr<Addresses>&)> done) {
  if (Addresses addresses = local_addresses(host); !addresses.empty())
    return asio::post(io, [addresses = std::move(addresses), done = std::move(done)] { done(addresses); });
  search_dns(io, host, &Query::find_addresses,
             [done = std::move(done)](const absl::Status& status, const Query& found) {
               status.ok() ? done(found.addresses()) : done(status);
             });
}

absl::StatusOr<std::vector<env::NameResolver::Service>> wait_for_services(const std::string& name) {
  asio::io_context io;
  absl::Status status;
  std::vector<env::NameResolver::Service> services;
  search_dns(io, name, &Query::find_services, [&](const absl::Status& outcome, const Query& found) {
    status = outcome;
    services = found.services();
  });
  io.run();
  if (!status.ok()) return status;
  std::ranges::stable_sort(services, {}, [](const auto& each) { return std::pair(each.priority, -each.weight); });
  return services;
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
  for (auto& [listed, name] : parse_hosts(std::ifstream("/etc/hosts")))
    if (listed == address) names.push_back(std::move(name));
  if (!names.empty()) return asio::post(io, [names = std::move(names), done = std::move(done)] { done(names); });
  const auto query = std::make_shared<Query>(io, parse_resolv_conf(std::ifstream("/etc/resolv.conf")));
  query->find_names(address);
  query->wait([done = std::move(done)](const Query& found) { done(found.names()); });
}

}  // namespace holdfast::net
