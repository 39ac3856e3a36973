#include "sim/lease_simulation.h"

#include <algorithm>
#include <memory>
#include <utility>
#include <vector>

#include "base/check.h"
#include "base/errors.h"
#include "fmt/format.h"
#include "mvcc/store.h"
#include "rpc.pb.h"
#include "sim/cluster_run.h"
#include "sim/lock_workload.h"

namespace holdfast::sim {

namespace {

namespace pb = etcdserverpb;

using std::chrono::milliseconds;

constexpr int64_t kTtlMax = 8;  // seconds
constexpr int kRenewalsMax = 8;

}  // namespace

LeaseWorkload::LeaseWorkload(SimScheduler& scheduler, std::vector<std::unique_ptr<Machine>>& machines,
                             const ClientKnobs& knobs)
    : scheduler_(scheduler), machines_(machines), knobs_(knobs), random_(scheduler.random().fork()) {
  for (int i = 0; i < knobs_.clients; ++i) clients_.push_back({.id = i});
  if (!knobs_.library) return;
  for (Client& client : clients_)
    client.library = std::make_unique<LibraryClient>(scheduler_, machines_, knobs_, random_.next(), "");
}

void LeaseWorkload::start() {
  for (Client& client : clients_) later(client, milliseconds(100), &LeaseWorkload::grant);
}

bool LeaseWorkload::idle() const {
  return std::none_of(clients_.begin(), clients_.end(), [](const Client& c) { return c.has_lease || c.busy; });
}

std::vector<LeaseHistory> LeaseWorkload::records() const {
  std::vector<LeaseHistory> all = finished_;
  for (const Client& client : clients_) {
    if (!client.has_lease) continue;
    all.push_back(client.lease);
    all.back().watched_until = scheduler_.now();
  }
  return all;
}

void LeaseWorkload::later(Client& client, env::Duration wait, void (LeaseWorkload::*step)(Client&)) {
  scheduler_.after(wait, [this, &client, step] { (this->*step)(client); });
}

void LeaseWorkload::grant(Client& client) {
  if (stopped_) return;
  const env::Instant asked = scheduler_.now();
  pb::LeaseGrantRequest request;
  request.set_ttl(random_.between(1, kTtlMax));
  send(client, encode(request), [this, &client, asked, ttl = request.ttl()](const Response& response) {
    // The lease may have been granted anyway; it then expires unobserved.
    if (!response.ok()) return later(client, milliseconds(200), &LeaseWorkload::grant);
    client.lease = {.id = decode<pb::LeaseGrantResponse>(*response).id()};
    // The member may have granted a longer TTL, but never a shorter one.
    client.lease.renewals.push_back({asked, scheduler_.now(), ttl});
    client.key = fmt::format("leased/{}/{}", client.id, client.lease.id);
    client.renewals_left = static_cast<int>(random_.below(kRenewalsMax + 1));
    hang_key(client);
  });
}

void LeaseWorkload::hang_key(Client& client) {
  pb::PutRequest put;
  put.set_key(client.key);
  put.set_lease(client.lease.id);
  send(client, encode(put), [this, &client](const Response& response) {
    // The key may or may not exist, and so may the lease: start again.
    if (!response.ok()) return later(client, milliseconds(200), &LeaseWorkload::grant);
    client.has_lease = true;
    next(client);
  });
}

void LeaseWorkload::next(Client& client) {
  const int64_t ttl = client.lease.renewals.front().ttl_seconds;
  const bool renews = !stopped_ && client.renewals_left > 0 && random_.chance(3, 4);
  // Sometimes after the lease has expired, on purpose.
  const int64_t wait = random_.between(10'000'000, renews ? ttl * 1'100'000'000 : 1'000'000'000);
  later(client, env::Duration(wait), renews ? &LeaseWorkload::keep_alive : &LeaseWorkload::look);
}

// Records the renewals of the library's LeaseKeeper, and stops it after the last one.
class LeaseWorkload::Renewals final : public client::LeaseKeeper::Listener {
 public:
  Renewals(LeaseWorkload& all, Client& client) : all_(all), client_(client), asked_(all.scheduler_.now()) {}

  void on_renewed(const pb::LeaseKeepAliveResponse& response) override {
    const env::Instant now = all_.scheduler_.now();
    ++all_.counts_.kept_alive;
    client_.lease.renewals.push_back({asked_, now, response.ttl()});
    asked_ = now;
    --client_.renewals_left;
    if (client_.renewals_left <= 0 || all_.stopped_) on_end(absl::OkStatus());
  }
  void on_end(const absl::Status&) override {
    if (std::exchange(ended_, true)) return;
    client_.library->library().executor().post([&all = all_, &client = client_] {
      client.keeper = nullptr;
      all.look(client);
    });
  }

 private:
  LeaseWorkload& all_;
  Client& client_;
  env::Instant asked_;  // the next renewal isn't requested before
  bool ended_ = false;
};

void LeaseWorkload::start_keeper(Client& client) {
  client.library->library().executor().post([this, &client] {
    client.keeper = std::make_unique<client::LeaseKeeper>(client.library->library(), knobs_.timeout_max);
    client.keeper->add(client.lease.id, std::make_shared<Renewals>(*this, client));
  });
}

void LeaseWorkload::keep_alive(Client& client) {
  if (client.library != nullptr && random_.chance(1, 3)) return start_keeper(client);
  --client.renewals_left;
  const env::Instant asked = scheduler_.now();
  pb::LeaseKeepAliveRequest request;
  request.set_id(client.lease.id);
  send(client, {kKeepAlivePath, client::Retry::always, client::serialize_small(request)},
       [this, &client, asked](const Response& response) {
         if (!response.ok()) return next(client);
         const int64_t ttl = decode<pb::LeaseKeepAliveResponse>(*response).ttl();
         if (ttl == 0) return lease_is_gone(client);
         ++counts_.kept_alive;
         client.lease.renewals.push_back({asked, scheduler_.now(), ttl});
         next(client);
       });
}

void LeaseWorkload::ask_time_to_live(Client& client) {
  pb::LeaseTimeToLiveRequest request;
  request.set_id(client.lease.id);
  send(client, encode(request), [this, &client, asked = scheduler_.now()](const Response& response) {
    if (!response.ok()) return next(client);
    const auto info = decode<pb::LeaseTimeToLiveResponse>(*response);
    if (info.grantedttl() == 0) return lease_is_gone(client);
    // The remaining time is a promise too, except for a new leader's extension.
    if (info.ttl() > 0)
      client.lease.renewals.push_back({asked, scheduler_.now(), std::min(info.ttl(), info.grantedttl())});
    next(client);
  });
}

void LeaseWorkload::look(Client& client) {
  if (random_.chance(1, 3)) return ask_time_to_live(client);
  pb::RangeRequest range;
  range.set_key(client.key);
  range.set_count_only(true);
  send(client, encode(range), [this, &client](const Response& response) {
    if (response.ok() && decode<pb::RangeResponse>(*response).count() == 0) return lease_is_gone(client);
    next(client);
  });
}

void LeaseWorkload::lease_is_gone(Client& client) {
  ++counts_.ended;
  client.lease.seen_gone = client.lease.watched_until = scheduler_.now();
  scheduler_.note(static_cast<uint64_t>(client.lease.id));
  finished_.push_back(std::move(client.lease));
  client.has_lease = false;
  later(client, milliseconds(100), &LeaseWorkload::grant);
}

void LeaseWorkload::send(Client& client, EncodedRequest request, Responded done) {
  CHECK(!client.busy);
  client.busy = true;
  ++counts_.operations;
  if (random_.chance(1, 3)) client.machine = random_.below(machines_.size());
  auto call = std::make_shared<Call>(Call{client.id, ++client.call, std::move(done)});
  const env::Duration call_timeout(random_.between(knobs_.timeout_min.count(), knobs_.timeout_max.count()));
  if (client.library != nullptr)
    return client.library->call(std::move(request), {.timeout = call_timeout},
                                [this, call](const Response& response) { finish(*call, response); });
  scheduler_.after(call_timeout, [this, call] { finish(*call, error(EtcdError::deadline_exceeded)); });
  if (strikes(knobs_.lost_request_ppm)) return;
  scheduler_.after(travel(),
                   [this, &machine = *machines_[client.machine], call, request = std::move(request)]() mutable {
                     if (!machine.serving()) return;
                     machine.rpc().post([this, &machine, call, request = std::move(request)]() mutable {
                       serve_call(machine, machine.root_context(), request.path, std::move(request.message),
                                  [this, &machine, call](const Response& response) {
                                    if (strikes(knobs_.lost_response_ppm)) return;
                                    scheduler_.at(machine.process()->effect_time(), [this, call, response] {
                                      scheduler_.after(travel(), [this, call, response] { finish(*call, response); });
                                    });
                                  });
                     });
                   });
}

void LeaseWorkload::finish(Call& call, const Response& response) {
  Client& client = clients_[static_cast<size_t>(call.client)];
  if (client.call != call.number || !client.busy) return;  // too late
  client.busy = false;
  if (response.ok()) {
    ++counts_.acknowledged;
  } else {
    client.machine = random_.below(machines_.size());
  }
  auto done = std::move(call.done);
  done(response);
}

namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

// Limit for all leases to expire after healing: several times the sum of an election, the clients' timeouts, and the
// longest TTL with its extension.
constexpr env::Duration kQuietMax = seconds(180);

class LeaseSimulation final : public ClusterRun {
 public:
  explicit LeaseSimulation(const SimOptions& options);

 private:
  void start_clients() override {
    workload_->start();
    locks_->start();
  }
  void stop_clients() override {
    workload_->stop();
    locks_->stop();
  }
  std::string converge() override;
  void judge() override;
  void report_clients(SimReport& report) override;

  std::unique_ptr<LeaseWorkload> workload_;
  std::unique_ptr<LockWorkload> locks_;
};

Knobs lease_knobs(Random& random, const SimOptions& options) {
  Knobs knobs = draw_knobs(random, options.members, options.chaos);
  knobs.clients.library = !options.direct;
  knobs.clock_faults = false;
  knobs.config.fast_lease_keep_alive = random.chance(3, 4);
  return knobs;
}

LeaseSimulation::LeaseSimulation(const SimOptions& options) : ClusterRun(options, lease_knobs) {
  workload_ = std::make_unique<LeaseWorkload>(scheduler_, machines_, knobs_.clients);
  locks_ = std::make_unique<LockWorkload>(scheduler_, machines_, knobs_.clients,
                                          [this](std::string what) { violate(std::move(what)); });
  add_nemesis();
}

std::string LeaseSimulation::converge() {
  const env::Instant deadline = scheduler_.now() + kQuietMax;
  while (!scheduler_.stopped() && scheduler_.now() < deadline) {
    scheduler_.run_until(scheduler_.now() + milliseconds(500));
    const std::vector<size_t> members = part_of_cluster();
    const bool empty = std::all_of(members.begin(), members.end(), [this](size_t i) {
      if (!machines_[i]->serving()) return false;
      const auto all =
          machines_[i]->member().info().store()->read().range(std::string_view("\0", 1), std::string_view("\0", 1), {});
      return all.ok() && all->pairs.empty();
    });
    if (workload_->idle() && empty && administrator_->settled()) return "";
  }
  return fmt::format("{} s after everything healed, not all leases have ended", kQuietMax / seconds(1));
}

void LeaseSimulation::judge() {
  for (const LeaseHistory& lease : workload_->records()) {
    const Verdict verdict = check_lease(lease, {});
    if (!verdict.violated()) continue;
    for (const LeaseHistory::Renewal& r : lease.renewals)
      log_.info("renewal",
                {{"asked", r.asked.nanoseconds}, {"answered", r.responded.nanoseconds}, {"ttl", r.ttl_seconds}});
    return violate(verdict.what);
  }
}

void LeaseSimulation::report_clients(SimReport& report) {
  report.operations = workload_->counts().operations;
  report.acknowledged = workload_->counts().acknowledged;
  scheduler_.note(workload_->counts().kept_alive);
  scheduler_.note(workload_->counts().ended);
  scheduler_.note(locks_->acquisitions());
}

}  // namespace

SimReport simulate_leases(const SimOptions& options) { return LeaseSimulation(options).run(); }

}  // namespace holdfast::sim
