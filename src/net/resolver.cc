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

// Shorter than the timeouts for connecting, so that the second name server is queried in time.
constexpr env::Duration kNextServerDelay = std::chrono::milliseconds(700);
// Some networks drop the queries for one family of addresses. After this time, the other family's response is enough.
constexpr env::Duration kBothFamiliesWait = std::chrono::milliseconds(400);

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
  const auto is_v6 = [](const std::string& address) { return address.find(':') != std::string::npos; };
  if (std::ranges::none_of(example, is_v6)) return Question::ipv4;
  return std::ranges::all_of(example, is_v6) ? Question::ipv6 : Question::both_families;
}

// Carries out the cache's plan for `host`, one question at a time, and reports the outcome to the cache. SRV records
// bypass the cache. Its timer keeps it alive.
class Lookup : public std::enable_shared_from_this<Lookup> {
 public:
  // `kind` is both_families, services or names.
  Lookup(asio::io_context& io, std::string host, Question kind)
      : io_(io), timer_(io), host_(std::move(host)), kind_(kind), plan_{.names = names_to_try(host_, settings_)} {
    if (is_cached()) plan_ = name_cache().plan(host_, std::move(plan_.names), now());
  }
  Lookup(const Lookup&) = delete;
  ~Lookup() {
    if (is_cached() && !is_finished_) name_cache().abandon(host_);
  }

  void ask_next_name() {
    is_follow_up_ = false;
    ask(kind_ == Question::both_families ? question_like(plan_.example) : kind_, timeout());
  }
  const absl::Status& status() const { return outcome_.records.status(); }
  const std::vector<env::NameResolver::Service>& services() const { return services_; }

 private:
  bool is_cached() const { return kind_ != Question::services; }
  size_t server_count() const { return std::max<size_t>(1, settings_.servers.size()); }
  env::Duration timeout() const {
    return std::chrono::seconds(settings_.timeout_seconds) * settings_.attempts * static_cast<int>(server_count());
  }
  // A search first asks for IPv4 only, because NXDOMAIN holds for both families (RFC 8020).
  bool may_follow_up() const { return kind_ == Question::both_families && !plan_.is_probe && !is_follow_up_; }

  void ask(Question question, env::Duration limit) {
    question_ = question;
    asked_at_ = now();
    deadline_ = asked_at_ + limit;
    servers_.clear();
    for (size_t server = 0; server < server_count(); ++server) servers_.push_back(server);
    transmit();
  }

  // Sends the question to the next server. A late response to an earlier transmission still counts.
  void transmit() {
    if (now() >= deadline_) return conclude(ARES_ETIMEOUT);
    const NameCache::Demand demand = is_cached() ? name_cache().demand(host_, now()) : NameCache::Demand();
    if (!demand.is_wanted) return outcome_.records.ok() ? conclude(ARES_ETIMEOUT) : cancel_question();
    if (demand.is_failing || queries_.size() < server_count()) {
      const size_t server = servers_.front();
      std::ranges::rotate(servers_, servers_.begin() + 1);
      ++outcome_.queries;
      queries_.push_back(std::make_shared<Query>(io_, settings_, server));
      queries_.back()->start(plan_.names[name_], question_, [weak = weak_from_this(), server](const Query& query) {
        if (const auto self = weak.lock()) self->on_response(server, query);
      });
    }
    const env::Duration delay = queries_.size() < server_count() ? kNextServerDelay : demand.retry_interval;
    timer_.expires_after(std::min(delay, deadline_ - now()));
    timer_.async_wait([self = shared_from_this(), wait = ++waits_](const error_code&) {
      if (wait == self->waits_) self->transmit();
    });
  }

  void on_response(size_t server, const Query& query) {
    const int status = query.status();
    if (!query.records().empty() || !query.services().empty()) {
      outcome_.records = query.records();
      outcome_.source = plan_.names[name_];
      services_ = query.services();
      return conclude(status);
    }
    if (status == ARES_ETIMEOUT) return;
    // An empty response isn't final, because c-ares doesn't say whether it comes from a server that doesn't recurse.
    std::erase(servers_, server);
    if (servers_.empty() || status == ARES_ENOTFOUND || (is_unknown(status) && may_follow_up()))
      return conclude(status);
    if (queries_.size() < server_count()) transmit();
  }

  void cancel_question() {
    ++waits_;
    timer_.cancel();
    for (const auto& query : std::exchange(queries_, {})) query->cancel();
  }

  void conclude(int status) {
    cancel_question();
    if (is_unknown(status_)) status_ = status;
    if (may_follow_up() && status != ARES_ENOTFOUND) {
      is_follow_up_ = true;
      // Asking for both makes c-ares sort them by RFC 6724.
      if (outcome_.records.ok()) return ask(Question::both_families, now() - asked_at_ + kBothFamiliesWait);
      if (is_unknown(status)) return ask(Question::both_families, timeout());
      return ask(Question::ipv6, status == ARES_ETIMEOUT ? kNextServerDelay : timeout());
    }
    if (!outcome_.records.ok()) {
      const bool has_ipv4_failed = is_follow_up_ && question_ == Question::ipv6;
      if (is_unknown(status) && !has_ipv4_failed) outcome_.absent.push_back(plan_.names[name_]);
      if (++name_ < plan_.names.size()) return ask_next_name();
      outcome_.records = absl::NotFoundError(fmt::format("lookup {}: {}", host_, reason(status_)));
    }
    is_finished_ = true;
    if (is_cached()) name_cache().finish(host_, outcome_, now());
  }

  asio::io_context& io_;
  asio::steady_timer timer_;
  uint64_t waits_ = 0;  // identifies the current wait, because an expired timer can't be cancelled
  const std::string host_;
  const Question kind_;
  const ResolverSettings settings_ = parse_resolv_conf(std::ifstream("/etc/resolv.conf"));
  NameCache::Plan plan_;
  NameCache::Outcome outcome_{.records = absl::NotFoundError(""), .queries = 0};
  std::vector<env::NameResolver::Service> services_;
  int status_ = ARES_SUCCESS;  // the most informative error so far
  bool is_finished_ = false;

  // The current question:
  size_t name_ = 0;  // index in the plan
  Question question_ = Question::ipv4;
  bool is_follow_up_ = false;
  env::Instant asked_at_, deadline_;
  std::vector<size_t> servers_;                  // those that haven't responded, the next one first
  std::vector<std::shared_ptr<Query>> queries_;  // shared with their own waits
};

// Waits until the cache has a result, and starts a look-up when the cache asks for one. It polls, so that no thread has
// to post to an io_context that another thread may be destroying.
struct Waiter {
  asio::io_context& io;
  std::string name;
  Question kind;
  NameCache::Caller caller;
  std::weak_ptr<void> owner;
  std::function<void(const absl::StatusOr<DnsRecords>&)> done;
  env::Backoff polls{std::chrono::milliseconds(1), std::chrono::milliseconds(50)};
};

void wait_for_cache(Waiter waiter, env::Duration delay = {}) {
  const auto timer = std::make_shared<asio::steady_timer>(waiter.io, delay);
  timer->async_wait([timer, waiter = std::move(waiter)](const error_code&) mutable {
    const auto owner = waiter.owner.lock();
    if (!owner) return;
    const NameCache::Advice advice = name_cache().poll(waiter.name, waiter.caller, now());
    if (advice.result) return waiter.done(*advice.result);
    if (advice.must_look_up) std::make_shared<Lookup>(waiter.io, waiter.name, waiter.kind)->ask_next_name();
    const env::Duration next = waiter.polls.next(now());
    wait_for_cache(std::move(waiter), next);
  });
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

// Collects the results of match_address()'s concurrent look-ups. The first match wins, and cancels the others.
struct AddressMatch {
  bool fits(Question kind, const DnsRecords& records) const {
    return std::ranges::any_of(records, [&](const std::string& record) {
      return kind == Question::names ? tls::fits_name(record, hosts) : record == address;
    });
  }
  void add(bool is_match) {
    if (!is_match && ++mismatches < questions.size()) return;
    if (!is_match)  // the client may have moved
      for (const auto& [name, kind] : questions) name_cache().distrust(name);
    owner.reset();
    done(is_match);
  }

  std::string address;
  std::vector<std::string> hosts;
  std::function<void(bool)> done;
  std::map<std::string, Question> questions = {};
  size_t mismatches = 0;
  std::shared_ptr<void> owner = std::make_shared<bool>();  // the owner of the waiters
};

}  // namespace

void look_up_addresses(asio::io_context& io, const std::string& host, bool accepts_stale, std::weak_ptr<void> owner,
                       std::function<void(const absl::StatusOr<Addresses>&)> done) {
  if (Addresses addresses = local_addresses(host); !addresses.empty())
    return asio::post(io, [addresses = std::move(addresses), owner = std::move(owner), done = std::move(done)] {
      if (const auto alive = owner.lock()) done(addresses);
    });
  wait_for_cache({.io = io,
                  .name = host,
                  .kind = Question::both_families,
                  .caller = {.since = now(), .accepts_stale = accepts_stale},
                  .owner = std::move(owner),
                  .done = [done = std::move(done)](const absl::StatusOr<DnsRecords>& records) {
                    if (!records.ok()) return done(records.status());
                    Addresses addresses;
                    error_code is_name;  // if `host` is the name of a PTR record
                    for (const std::string& record : *records)
                      if (const auto address = asio::ip::make_address(record, is_name); !is_name)
                        addresses.push_back(address);
                    if (addresses.empty()) return done(absl::NotFoundError("lookup: no such host"));
                    done(addresses);
                  }});
}

absl::StatusOr<std::vector<env::NameResolver::Service>> wait_for_services(const std::string& name) {
  asio::io_context io;
  const auto lookup = std::make_shared<Lookup>(io, name, Question::services);
  lookup->ask_next_name();
  io.run();
  if (!lookup->status().ok()) return lookup->status();
  std::vector<env::NameResolver::Service> services = lookup->services();
  std::ranges::stable_sort(services, {}, [](const auto& each) { return std::pair(each.priority, -each.weight); });
  return services;
}

absl::StatusOr<Addresses> wait_for_addresses(const std::string& host) {
  error_code error;
  if (const auto literal = asio::ip::make_address(host, error); !error) return Addresses{literal};
  asio::io_context io;
  absl::StatusOr<Addresses> result;
  const auto owner = std::make_shared<bool>();
  look_up_addresses(io, host, /*accepts_stale=*/false, owner,
                    [&](const absl::StatusOr<Addresses>& found) { result = found; });
  io.run();
  return result;
}

void match_address(asio::io_context& io, const asio::ip::address& address, std::vector<std::string> hosts,
                   std::function<void(bool)> done) {
  const auto match = std::make_shared<AddressMatch>(
      AddressMatch{.address = address.to_string(), .hosts = std::move(hosts), .done = std::move(done)});
  DnsRecords local_names;
  for (auto& [listed, name] : parse_hosts(std::ifstream("/etc/hosts")))
    if (listed == address) local_names.push_back(std::move(name));
  if (local_names.empty()) match->questions[reverse_name(address)] = Question::names;
  bool is_match = match->fits(Question::names, local_names);
  for (const std::string& host : match->hosts) {
    if (host.starts_with("*.")) continue;
    const Addresses local = local_addresses(host);
    if (local.empty()) match->questions.emplace(host, Question::both_families);
    is_match = is_match || std::ranges::count(local, address) != 0;
  }
  for (const auto& [name, kind] : match->questions)
    is_match = is_match || match->fits(kind, name_cache().peek(name, now()));
  if (is_match || match->questions.empty()) return asio::post(io, [match, is_match] { match->done(is_match); });
  for (const auto& [name, kind] : match->questions)
    wait_for_cache({.io = io,
                    .name = name,
                    .kind = kind,
                    .caller = {.since = now()},
                    .owner = match->owner,
                    .done = [match, kind = kind](const absl::StatusOr<DnsRecords>& records) {
                      match->add(records.ok() && match->fits(kind, *records));
                    }});
}

void distrust_addresses(const std::string& host) { name_cache().distrust(host); }

void confirm_addresses(const std::string& host) { name_cache().confirm(host, now()); }

}  // namespace holdfast::net
