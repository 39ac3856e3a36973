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
#include <fstream>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <utility>

#include "base/text.h"
#include "fmt/format.h"
#include "net/name_cache.h"
#include "net/resolver_files.h"
#include "tls/certificate_names.h"

namespace holdfast::net {
namespace {

namespace asio = boost::asio;
using boost::system::error_code;
using Purpose = NameCache::Purpose;

// Shorter than the timeouts for connecting, so that the second name server is queried in time.
constexpr env::Duration kNextServerDelay = std::chrono::milliseconds(700);
// Some networks drop the queries for one family of addresses. After this time, the other family's response is enough.
constexpr env::Duration kBothFamiliesWait = std::chrono::milliseconds(400);
constexpr env::Duration kPollInterval = std::chrono::milliseconds(50);

env::Instant now() { return {env::Duration(asio::steady_timer::clock_type::now().time_since_epoch()).count()}; }

// Never destroyed, because I/O threads may still run when the process exits.
NameCache& name_cache() {
  static NameCache* const cache = new NameCache;
  return *cache;
}

enum class Question : uint8_t { ipv4, ipv6, both_families, services, names };

// Sends one question to one name server with c-ares, without retries. Its timer and its waits for sockets keep it alive.
class Query : public std::enable_shared_from_this<Query> {
 public:
  Query(asio::io_context& io, const ResolverSettings& settings, size_t server) : io_(io), timer_(io) {
    ares_options options{};
    options.flags = ARES_FLAG_USEVC;
    options.timeout = 1000 * settings.timeout_seconds;
    options.tries = 1;
    char only_dns[] = "b";
    options.lookups = only_dns;
    options.sock_state_cb_data = this;
    options.sock_state_cb = [](void* self, ares_socket_t socket, int reads, int writes) {
      static_cast<Query*>(self)->on_socket_state(socket, reads != 0, writes != 0);
    };
    status_ = ares_init_options(&channel_, &options,
                                ARES_OPT_TIMEOUTMS | ARES_OPT_TRIES | ARES_OPT_LOOKUPS | ARES_OPT_SOCK_STATE_CB |
                                    (settings.only_tcp ? ARES_OPT_FLAGS : 0));
    if (status_ == ARES_SUCCESS && settings.servers.size() > 1)
      status_ = ares_set_servers_csv(channel_, settings.servers[server].c_str());
    finished_ = status_ != ARES_SUCCESS;
  }
  Query(const Query&) = delete;
  ~Query() {
    if (channel_ != nullptr) ares_destroy(channel_);
  }

  // Posts `done` when the query has finished.
  void start(const std::string& name, Question question, std::function<void(const Query&)> done) {
    done_ = std::move(done);
    if (!finished_) ask(name.c_str(), question);
    go_on();
  }
  // `done` won't run.
  void cancel() {
    done_ = nullptr;
    finished_ = true;
    go_on();
  }

  int status() const { return status_; }
  const DnsRecords& records() const { return records_; }
  const std::vector<env::NameResolver::Service>& services() const { return services_; }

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

  void ask(const char* name, Question question) {
    if (question == Question::services) return ares_query(channel_, name, ns_c_in, ns_t_srv, on_services, this);
    if (question == Question::names) return ares_query(channel_, name, ns_c_in, ns_t_ptr, on_names, this);
    const int family = question == Question::ipv4 ? AF_INET : question == Question::ipv6 ? AF_INET6 : AF_UNSPEC;
    const ares_addrinfo_hints hints{.ai_family = family, .ai_socktype = SOCK_STREAM};
    ares_getaddrinfo(channel_, name, nullptr, &hints, on_addresses, this);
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
      const std::string address = endpoint.address().to_string();
      if (std::ranges::count(query.records_, address) == 0) query.records_.push_back(address);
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
  static void on_names(void* self, int status, int, unsigned char* response, int size) {
    hostent* found = nullptr;
    const in_addr unused{};  // c-ares only copies it into the result
    if (status == ARES_SUCCESS) status = ares_parse_ptr_reply(response, size, &unused, sizeof unused, AF_INET, &found);
    Query& query = finish(self, status);
    if (found == nullptr) return;
    query.records_.emplace_back(found->h_name);
    for (char** alias = found->h_aliases; alias != nullptr && *alias != nullptr; ++alias)
      query.records_.emplace_back(*alias);
    ares_free_hostent(found);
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
      asio::post(io_, [self = shared_from_this()] {
        if (self->done_) std::exchange(self->done_, nullptr)(*self);
      });
      return;
    }
    for (const auto& [number, socket] : sockets_) {
      await(socket, &Socket::read, number, ARES_SOCKET_BAD);
      await(socket, &Socket::write, ARES_SOCKET_BAD, number);
    }
    timeval longest{.tv_sec = 1}, space{};
    const timeval* next = ares_timeout(channel_, &longest, &space);
    timer_.expires_after(std::chrono::seconds(next->tv_sec) + std::chrono::microseconds(next->tv_usec));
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
  ares_channel channel_ = nullptr;
  std::map<ares_socket_t, std::shared_ptr<Socket>> sockets_;  // waits refer to them weakly
  std::function<void(const Query&)> done_;
  int status_ = ARES_SUCCESS;
  bool finished_ = false;
  DnsRecords records_;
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

ResolverSettings read_settings() { return parse_resolv_conf(std::ifstream("/etc/resolv.conf")); }

// Returns the absolute names that the search list makes of `host`, in Go's order. c-ares would give up at the first
// domain whose server is broken.
std::vector<std::string> names_to_try(const std::string& host, const ResolverSettings& settings) {
  if (host.ends_with('.')) return {host};
  std::vector<std::string> names;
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

// Returns the question that asks for the address families in `example`.
Question question_like(const DnsRecords& example) {
  const auto is_v6 = [](const std::string& address) { return address.contains(':'); };
  if (std::ranges::none_of(example, is_v6)) return Question::ipv4;
  return std::ranges::all_of(example, is_v6) ? Question::ipv6 : Question::both_families;
}

// Looks up one absolute name, one question at a time, and reports the outcome to the cache. SRV records bypass the cache.
// Its timer keeps it alive.
class Lookup : public std::enable_shared_from_this<Lookup> {
 public:
  // `kind` is both_families, services or names.
  Lookup(asio::io_context& io, NameCache::Task task, Question kind)
      : io_(io), timer_(io), task_(std::move(task)), kind_(kind) {}
  Lookup(const Lookup&) = delete;
  ~Lookup() {
    if (is_cached() && !is_finished_) name_cache().abandon(task_);
  }

  void start() {
    ask(kind_ == Question::both_families ? question_like(task_.example) : kind_, timeout());
    tick_later();
  }
  const NameCache::Outcome& outcome() const { return outcome_; }
  const std::vector<env::NameResolver::Service>& services() const { return services_; }

 private:
  using Step = NameCache::Step;

  bool is_cached() const { return kind_ != Question::services; }
  int server_count() const { return std::max(1, static_cast<int>(settings_.servers.size())); }
  int question_cost() const { return question_ == Question::both_families ? 2 : 1; }
  env::Duration timeout() const { return std::chrono::seconds(settings_.timeout_seconds) * settings_.attempts; }
  // The first question is usually for one family, because NXDOMAIN holds for both (RFC 8020).
  bool may_follow_up() const { return kind_ == Question::both_families && question_ != kind_ && !is_follow_up_; }

  void ask(Question question, env::Duration limit_per_server) {
    question_ = question;
    asked_at_ = now();
    limit_per_server_ = limit_per_server;
    failed_servers_.clear();
    transmit(0);
  }

  // A late response to an earlier transmission still counts.
  void transmit(int server) {
    server_ = server;
    sent_at_ = now();
    if (std::ssize(queries_) < server_count()) outcome_.cost += question_cost();
    queries_.push_back(std::make_shared<Query>(io_, settings_, static_cast<size_t>(server)));
    queries_.back()->start(task_.candidate, question_, [weak = weak_from_this(), server](const Query& query) {
      if (const auto self = weak.lock()) self->on_response(server, query);
    });
  }

  void tick_later() {
    timer_.expires_after(kPollInterval);
    timer_.async_wait([self = shared_from_this()](const error_code&) {
      if (!self->queries_.empty()) self->tick();
      if (!self->queries_.empty()) self->tick_later();
    });
  }
  void tick() {
    if (now() - asked_at_ >= limit_per_server_ * (server_count() - std::ssize(failed_servers_)))
      return conclude(ARES_ETIMEOUT);
    if (server_ + 1 < server_count()) {
      if (now() - sent_at_ >= kNextServerDelay) transmit(server_ + 1);
      return;
    }
    Step step = now() - sent_at_ >= NameCache::kRetryInterval ? Step::retransmit : Step::wait;
    if (is_cached()) step = name_cache().next_step(task_, server_count() * question_cost(), now());
    if (step == Step::retransmit) transmit(0);  // even if it has failed: it may be the only live server
    if (step == Step::cancel) outcome_.records.ok() ? conclude(ARES_ETIMEOUT) : cancel_question();
  }

  void on_response(int server, const Query& query) {
    const int status = query.status();
    if (!query.records().empty() || !query.services().empty()) {
      outcome_.records = query.records();
      services_ = query.services();
      return conclude(status);
    }
    if (status == ARES_ETIMEOUT) return;
    // An empty response isn't final, because c-ares doesn't say whether it comes from a server that doesn't recurse.
    failed_servers_.insert(server);
    if (std::ssize(failed_servers_) == server_count() || status == ARES_ENOTFOUND ||
        (is_unknown(status) && may_follow_up()))
      return conclude(status);
    if (server == server_ && server + 1 < server_count()) transmit(server + 1);
  }

  void cancel_question() {
    for (const auto& query : std::exchange(queries_, {})) query->cancel();
  }

  void conclude(int status) {
    cancel_question();
    if (is_unknown(status_)) status_ = status;
    const bool is_empty = !outcome_.records.ok() && is_unknown(status);
    if (may_follow_up() && status != ARES_ENOTFOUND && (is_empty || task_.example.empty())) {
      is_follow_up_ = true;
      if (is_empty) return ask(Question::both_families, timeout());
      const env::Duration limit = status == ARES_ETIMEOUT ? kNextServerDelay : now() - asked_at_ + kBothFamiliesWait;
      // Asking for both makes c-ares sort them by RFC 6724.
      return outcome_.records.ok() ? ask(Question::both_families, limit / server_count()) : ask(Question::ipv6, limit);
    }
    if (!outcome_.records.ok()) {
      outcome_.is_absent = is_unknown(status_);
      outcome_.records = absl::NotFoundError(fmt::format("lookup {}: {}", task_.name, reason(status_)));
    }
    is_finished_ = true;
    timer_.cancel();
    if (is_cached()) name_cache().finish(task_, outcome_, now());
  }

  asio::io_context& io_;
  asio::steady_timer timer_;
  const NameCache::Task task_;
  const Question kind_;
  const ResolverSettings settings_ = read_settings();
  NameCache::Outcome outcome_{.records = absl::NotFoundError(""), .cost = 0};
  std::vector<env::NameResolver::Service> services_;
  int status_ = ARES_SUCCESS;  // the most informative error so far
  bool is_finished_ = false;

  // The current question:
  Question question_ = Question::ipv4;
  bool is_follow_up_ = false;
  env::Instant asked_at_, sent_at_;
  env::Duration limit_per_server_{};
  int server_ = 0;  // of the last transmission
  std::set<int> failed_servers_;
  std::vector<std::shared_ptr<Query>> queries_;  // shared with their own waits; empty once the look-up has ended
};

// Polls the cache, and starts the look-ups that it asks for.
NameCache::Advice poll_cache(asio::io_context& io, const NameCache::Request& request) {
  NameCache::Advice advice = name_cache().poll(request, now());
  const Question kind = request.purpose == Purpose::certificate_address ? Question::names : Question::both_families;
  for (const NameCache::Task& task : advice.tasks) std::make_shared<Lookup>(io, task, kind)->start();
  return advice;
}

// Calls `attempt` until it returns true or `owner` is destroyed. Callers poll, so that no thread has to post to an
// io_context that another thread may be destroying.
void repeat(asio::io_context& io, std::weak_ptr<void> owner, std::function<bool()> attempt, env::Duration delay = {}) {
  const auto timer = std::make_shared<asio::steady_timer>(io, delay);
  timer->async_wait([&io, timer, delay, owner = std::move(owner),
                     attempt = std::move(attempt)](const error_code&) mutable {
    if (const auto alive = owner.lock(); alive && !attempt())
      repeat(io, std::move(owner), std::move(attempt), std::min(delay + std::chrono::milliseconds(1), kPollInterval));
  });
}

absl::StatusOr<Addresses> to_addresses(const absl::StatusOr<DnsRecords>& records) {
  if (!records.ok()) return records.status();
  Addresses addresses;
  error_code is_name;  // if the host is the name of a PTR record
  for (const std::string& record : *records)
    if (const auto address = asio::ip::make_address(record, is_name); !is_name) addresses.push_back(address);
  if (addresses.empty()) return absl::NotFoundError("lookup: no such host");
  return addresses;
}

// Returns the absolute name that has the PTR records of `address`.
std::string reverse_name(const asio::ip::address& address) {
  std::string name = address.is_v4() ? "in-addr.arpa." : "ip6.arpa.";
  if (address.is_v4())
    for (const int byte : address.to_v4().to_bytes()) name = fmt::format("{}.{}", byte, name);
  else
    for (const int byte : address.to_v6().to_bytes()) name = fmt::format("{:x}.{:x}.{}", byte % 16, byte / 16, name);
  return name;
}

// One call of match_address(). It watches all names until one matches, or all have failed to match in new look-ups.
struct AddressMatch {
  bool fits(Purpose purpose, const DnsRecords& records) const {
    return std::ranges::any_of(records, [&](const std::string& record) {
      return purpose == Purpose::certificate_address ? tls::fits_name(record, hosts) : record == address;
    });
  }
  std::optional<bool> poll(asio::io_context& io) const {
    for (const NameCache::Request& request : requests)
      if (fits(request.purpose, name_cache().peek(request.name, now()))) return true;
    bool is_final = true;
    for (const NameCache::Request& request : requests) {
      const NameCache::Advice advice = poll_cache(io, request);
      if (advice.result && advice.result->ok() && fits(request.purpose, **advice.result)) return true;
      is_final &= advice.result && advice.is_fresh;
    }
    return is_final ? std::optional(false) : std::nullopt;
  }

  std::string address;
  std::vector<std::string> hosts;
  std::vector<NameCache::Request> requests = {};
};

}  // namespace

void look_up_addresses(asio::io_context& io, const std::string& host, bool accepts_stale, std::weak_ptr<void> owner,
                       std::function<void(const absl::StatusOr<Addresses>&)> done) {
  if (Addresses addresses = local_addresses(host); !addresses.empty())
    return asio::post(io, [addresses = std::move(addresses), owner = std::move(owner), done = std::move(done)] {
      if (const auto alive = owner.lock()) done(addresses);
    });
  NameCache::Request request{host, names_to_try(host, read_settings()), now(),
                             accepts_stale ? Purpose::peer : Purpose::client, accepts_stale};
  repeat(io, std::move(owner), [&io, request = std::move(request), done = std::move(done)] {
    const auto result = poll_cache(io, request).result;
    if (result) done(to_addresses(*result));
    return result.has_value();
  });
}

absl::StatusOr<std::vector<env::NameResolver::Service>> wait_for_services(const std::string& name) {
  NameCache::Outcome failure{.records = absl::NotFoundError(""), .is_absent = true};
  for (const std::string& candidate : names_to_try(name, read_settings())) {
    asio::io_context io;
    const auto lookup = std::make_shared<Lookup>(io, NameCache::Task{name, candidate}, Question::services);
    lookup->start();
    io.run();
    std::vector<env::NameResolver::Service> services = lookup->services();
    std::ranges::stable_sort(services, {}, [](const auto& each) { return std::pair(each.priority, -each.weight); });
    if (!services.empty()) return services;
    if (failure.is_absent) failure = lookup->outcome();
  }
  return failure.records.status();
}

absl::StatusOr<Addresses> wait_for_addresses(const std::string& host) {
  error_code error;
  if (const auto literal = asio::ip::make_address(host, error); !error) return Addresses{literal};
  asio::io_context io;
  absl::StatusOr<Addresses> result;
  const auto owner = std::make_shared<bool>();
  look_up_addresses(io, host, /*accepts_stale=*/false, owner, [&](const absl::StatusOr<Addresses>& found) {
    result = found;
    io.stop();  // other candidates' look-ups may still be in flight
  });
  io.run();
  return result;
}

void match_address(asio::io_context& io, const asio::ip::address& address, std::vector<std::string> hosts,
                   std::weak_ptr<void> owner, std::function<void(bool)> done) {
  AddressMatch match{.address = address.to_string(), .hosts = std::move(hosts)};
  const auto add = [&match, settings = read_settings()](const std::string& name, Purpose purpose) {
    match.requests.push_back({name, names_to_try(name, settings), now(), purpose});
  };
  DnsRecords local_names;
  for (auto& [listed, name] : parse_hosts(std::ifstream("/etc/hosts")))
    if (listed == address) local_names.push_back(std::move(name));
  if (local_names.empty()) add(reverse_name(address), Purpose::certificate_address);
  bool is_local_match = match.fits(Purpose::certificate_address, local_names);
  for (const std::string& host : match.hosts) {
    if (host.starts_with("*.")) continue;
    const Addresses local = local_addresses(host);
    if (local.empty()) add(host, Purpose::certificate_name);
    is_local_match = is_local_match || std::ranges::count(local, address) != 0;
  }
  repeat(io, std::move(owner), [&io, is_local_match, match = std::move(match), done = std::move(done)] {
    const std::optional<bool> result = is_local_match ? true : match.poll(io);
    if (result) done(*result);
    return result.has_value();
  });
}

void mark_peer_name(const std::string& host) { name_cache().mark_peer(host, now()); }

void distrust_addresses(const std::string& host) { name_cache().distrust(host); }

void confirm_addresses(const std::string& host) { name_cache().confirm(host, now()); }

}  // namespace holdfast::net
