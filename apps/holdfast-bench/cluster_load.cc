#include "apps/holdfast-bench/cluster_load.h"

#include <algorithm>
#include <cstring>
#include <deque>
#include <future>
#include <memory>

#include "base/errors.h"
#include "client/async_client.h"
#include "client/client.h"
#include "client/encoding.h"
#include "client/watcher.h"
#include "client_grpc/network_transport.h"
#include "fmt/format.h"

namespace holdfast::bench {

namespace {

namespace pb = etcdserverpb;
using namespace std::chrono_literals;

constexpr size_t kApiServers = 3;
constexpr uint64_t kCreationsInFlight = 200;
// With this many calls in flight, the servers are far behind, and the run ends.
constexpr uint64_t kInFlightMax = 100'000;
constexpr int64_t kListedObjects = 500;
constexpr env::Duration kStepInterval = 1ms, kListInterval = env::Duration(1s) / kApiServers;

// The objects of one kind. They are written in turn, each once in `period`.
struct Resource {
  Resource(std::string_view name, uint64_t objects, size_t value_bytes, env::Duration period)
      : prefix(fmt::format("bench/cluster/{}/", name)), value(value_bytes, 'x'), period(period), revisions(objects) {}

  // Scatters consecutive writes over the key space.
  std::string key(size_t object) const { return fmt::format("{}{:016x}", prefix, object * 0x9e3779b97f4a7c15); }
  std::string end() const { return prefix.substr(0, prefix.size() - 1) + '0'; }
  env::Duration next_write() const {
    return std::chrono::duration_cast<env::Duration>(
        period * (static_cast<double>(writes) / static_cast<double>(revisions.size())));
  }

  const std::string prefix, value;
  const env::Duration period;
  std::vector<int64_t> revisions;
  size_t created = 0;
  uint64_t writes = 0, acknowledged = 0;
  std::string listed_to;  // where the next page begins
};

// One API server's watch of one resource. A value begins with the time at which its write was due.
struct ResourceWatch final : client::Watcher::Listener {
  ResourceWatch(const Resource& resource, const env::Clock& clock, LoadResult& result, Latencies& delays)
      : resource(resource), clock(clock), result(result), delays(delays) {}

  void on_response(pb::WatchResponse response) override {
    const env::Instant now = clock.now();
    for (const auto& event : response.events()) {
      ++events;
      if (std::exchange(revision, event.kv().mod_revision()) >= event.kv().mod_revision())
        result.add_failure("an event came twice or out of order");
      if (!event.has_prev_kv()) result.add_failure("an event lacks its previous value");
      env::Instant due;
      if (event.kv().value().size() < sizeof due.nanoseconds) continue;
      std::memcpy(&due.nanoseconds, event.kv().value().data(), sizeof due.nanoseconds);
      if (due != env::Instant()) delays.add(now - due);
    }
  }
  void on_end(const absl::Status& status) override {
    if (!absl::IsCancelled(status)) result.add_failure(fmt::format("watch: {}", message(status)));
  }
  bool is_behind() const { return events < resource.acknowledged; }

  const Resource& resource;
  const env::Clock& clock;
  LoadResult& result;
  Latencies& delays;
  uint64_t events = 0;
  int64_t revision = 0;
};

client::Options options_of_client(const BenchOptions& options) {
  client::Options client{.endpoints = options.endpoints};
  if (const auto& tls = options.tls) client.tls = {tls->ca, tls->certificate, tls->key, "", !tls->skip_verification};
  return client;
}

// Belongs to one I/O thread.
class ClusterLoad {
 public:
  ClusterLoad(const BenchOptions& options, net::IoThread& thread, const std::atomic<bool>& interrupted)
      : options_(options),
        call_{.timeout = options.timeout},
        thread_(thread),
        interrupted_(interrupted),
        transport_(thread, options_of_client(options)),
        resources_{Resource("leases", options.nodes, 512, 10s), Resource("minions", options.nodes, 3'000, 300s),
                   Resource("pods", (options.nodes + 4) / 5, 10'000, 100s)} {}

  std::future<LoadResult> start() {
    std::future<LoadResult> result = done_.get_future();
    thread_.post([this] {
      client::Options options = options_of_client(options_);
      for (size_t i = 0; i < kApiServers; ++i) {
        clients_.emplace_back(transport_, options);
        std::ranges::rotate(options.endpoints, options.endpoints.begin() + 1);
      }
      for (const std::string& endpoint : options.endpoints) check_reachable(endpoint);
      create_objects();
    });
    return result;
  }

 private:
  // `done` runs only after a success.
  template <class Request, class Done>
  void call(std::string_view what, const Request& request, Done done) {
    ++in_flight_;
    clients_[calls_++ % kApiServers].call(request, call_,
                                          [this, what, done](const absl::Status& status, const auto& response) {
                                            --in_flight_;
                                            if (!status.ok())
                                              return result_.add_failure(fmt::format("{}: {}", what, message(status)));
                                            revision_ = std::max(revision_, response.header().revision());
                                            done(response);
                                          });
  }

  void check_reachable(const std::string& endpoint) {
    ++in_flight_;
    clients_[0].call(
        pb::StatusRequest(), {options_.timeout, endpoint}, [this, endpoint](const absl::Status& status, const auto&) {
          --in_flight_;
          if (!status.ok())
            result_.add_failure(fmt::format("{}: {} {}", endpoint, message(status), client::connection_error(status)));
        });
  }

  void create_objects() {
    if (interrupted_) result_.add_failure("interrupted before the load began");
    if (result_.failures > 0) return drain(thread_.now() + options_.timeout);
    for (Resource& resource : resources_)
      while (resource.created < resource.revisions.size() && in_flight_ < kCreationsInFlight) {
        pb::PutRequest put;
        put.set_key(resource.key(resource.created));
        put.set_value(resource.value);
        call("create", put, [revision = &resource.revisions[resource.created++]](const pb::PutResponse& response) {
          *revision = response.header().revision();
        });
      }
    if (in_flight_ == 0) return begin_load();
    thread_.post_after(kStepInterval, [this] { create_objects(); });
  }

  void begin_load() {
    for (client::AsyncClient& client : clients_)
      for (const Resource& resource : resources_) {
        pb::WatchCreateRequest request;
        request.set_key(resource.prefix);
        request.set_range_end(resource.end());
        request.set_start_revision(client::revision_after(revision_));
        request.set_prev_kv(true);
        watches_.push_back(std::make_shared<ResourceWatch>(resource, thread_.clock(), result_, event_delays_));
        watchers_.emplace_back(client, client::CallOptions()).add(request, watches_.back());
      }
    began_ = next_list_ = thread_.now();
    counted_from_ = began_ + options_.warm_up;
    next_compaction_ = began_ + options_.compaction_interval;
    compact_to_ = revision_;
    step();
  }

  void step() {
    const env::Instant now = thread_.now();
    result_.took = std::max(now - counted_from_, env::Duration());
    if (in_flight_ >= kInFlightMax) result_.add_failure("the servers can't keep up");
    if (result_.took >= options_.duration || interrupted_ || in_flight_ >= kInFlightMax)
      return drain(now + options_.timeout);
    for (Resource& resource : resources_)
      while (began_ + resource.next_write() <= now && in_flight_ < kInFlightMax) write_next(resource);
    if (now >= next_list_) list_page();
    if (now >= next_compaction_) compact();
    thread_.post_after(kStepInterval, [this] { step(); });
  }

  void write_next(Resource& resource) {
    const env::Instant due = began_ + resource.next_write();
    write(resource, resource.writes++ % resource.revisions.size(), due);
  }

  void write(Resource& resource, size_t object, env::Instant due) {
    txn_.Clear();
    auto& compare = *txn_.add_compare();
    compare.set_key(resource.key(object));
    compare.set_target(pb::Compare::MOD);
    compare.set_mod_revision(resource.revisions[object]);
    auto& put = *txn_.add_success()->mutable_request_put();
    put.set_key(compare.key());
    put.set_value(resource.value);
    const int64_t stamp = due >= counted_from_ ? due.nanoseconds : 0;
    std::memcpy(put.mutable_value()->data(), &stamp, sizeof stamp);
    txn_.add_failure()->mutable_request_range()->set_key(compare.key());
    call("write", txn_, [this, &resource, object, due](const pb::TxnResponse& response) {
      resource.revisions[object] = response.succeeded() ? response.header().revision() : 0;
      if (response.succeeded()) return count_write(resource, due);
      // An earlier write took effect without a response.
      for (const auto& reply : response.responses())
        for (const auto& current : reply.response_range().kvs()) resource.revisions[object] = current.mod_revision();
      write(resource, object, due);
    });
  }

  void count_write(Resource& resource, env::Instant due) {
    ++resource.acknowledged;
    if (due < counted_from_) return;
    const env::Duration latency = thread_.now() - due;
    ++result_.calls;
    result_.latencies.add(latency);
    result_.add_to_timeline(static_cast<size_t>((due - counted_from_) / Interval::kLength), {1, latency, latency});
  }

  void list_page() {
    Resource& resource = resources_[lists_++ % resources_.size()];
    pb::RangeRequest range;
    range.set_key(std::max(resource.prefix, resource.listed_to));
    range.set_range_end(resource.end());
    range.set_limit(kListedObjects);
    call("list", range, [this, &resource, due = next_list_](const pb::RangeResponse& page) {
      resource.listed_to = page.more() && !page.kvs().empty() ? page.kvs().rbegin()->key() + '\0' : "";
      if (due >= counted_from_) list_latencies_.add(thread_.now() - due);
    });
    next_list_ = next_list_ + kListInterval;
  }

  void compact() {
    next_compaction_ = next_compaction_ + options_.compaction_interval;
    if (revision_ == compact_to_) return;
    call("status", pb::StatusRequest(), [this](const pb::StatusResponse& status) {
      result_.figures["dbMegabytes"].push_back(static_cast<double>(status.dbsize()) / 1e6);
    });
    pb::CompactionRequest request;
    request.set_revision(std::exchange(compact_to_, revision_));
    call("compact", request, [](const pb::CompactionResponse&) {});
  }

  // Waits for the last responses, and until `deadline` for the last events.
  void drain(env::Instant deadline) {
    const bool lacks_events = std::ranges::any_of(watches_, &ResourceWatch::is_behind);
    if (in_flight_ > 0 || (lacks_events && thread_.now() < deadline)) {
      thread_.post_after(kStepInterval, [this, deadline] { drain(deadline); });
      return;
    }
    if (lacks_events) result_.add_failure("events are missing");
    result_.figures["eventP99Milliseconds"] = {1000 * env::in_seconds(event_delays_.quantile(0.99))};
    result_.figures["listP99Milliseconds"] = {1000 * env::in_seconds(list_latencies_.quantile(0.99))};
    watchers_.clear();
    clients_.clear();
    done_.set_value(result_);
  }

  const BenchOptions& options_;
  const client::CallOptions call_;
  net::IoThread& thread_;
  const std::atomic<bool>& interrupted_;
  client::NetworkTransport transport_;
  std::array<Resource, 3> resources_;
  std::deque<client::AsyncClient> clients_;
  std::deque<client::Watcher> watchers_;
  std::vector<std::shared_ptr<ResourceWatch>> watches_;  // shared with their watchers
  pb::TxnRequest txn_;                                   // keeps its memory between writes
  uint64_t calls_ = 0, in_flight_ = 0, lists_ = 0;
  int64_t revision_ = 0, compact_to_ = 0;
  env::Instant began_, counted_from_, next_list_, next_compaction_;
  Latencies event_delays_, list_latencies_;
  LoadResult result_;
  std::promise<LoadResult> done_;
};

}  // namespace

LoadResult run_cluster(const BenchOptions& options, const env::Clock& clock, const std::atomic<bool>& interrupted) {
  net::IoPool pool(clock, 1);
  ClusterLoad load(options, pool.at(0), interrupted);
  pool.start();
  LoadResult result = load.start().get();
  pool.stop();
  return result;
}

}  // namespace holdfast::bench
