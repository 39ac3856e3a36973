#include "apps/holdfast-bench/load.h"

#include <algorithm>
#include <atomic>
#include <cstring>
#include <deque>
#include <future>
#include <memory>
#include <optional>
#include <vector>

#include "apps/holdfast-bench/kubernetes_load.h"
#include "base/check.h"
#include "base/errors.h"
#include "base/wire.h"
#include "fmt/format.h"
#include "grpc/grpc_client.h"
#include "net/io_thread.h"
#include "rpc.pb.h"

namespace holdfast::bench {

namespace {

// Upper limit for tags, lengths and a lease.
constexpr size_t kPutFramingBytes = 32;
constexpr uint64_t kListKeys = 500;  // a page of kubectl

// Returns a random value, so that compression can't help.
std::string value_of(size_t bytes, uint64_t seed) {
  Random random(seed);
  std::string value(bytes, '\0');
  for (char& c : value) c = static_cast<char>('!' + random.below('~' - '!'));
  return value;
}

}  // namespace

std::string_view method_of(Operation operation) {
  switch (operation) {
    case Operation::put:
      return "/etcdserverpb.KV/Put";
    case Operation::range:
    case Operation::list:
      return "/etcdserverpb.KV/Range";
    case Operation::txn_put:
      return "/etcdserverpb.KV/Txn";
    case Operation::health:
      return "/grpc.health.v1.Health/Check";
    case Operation::status:
      return "/etcdserverpb.Maintenance/Status";
    case Operation::watch:
    case Operation::cluster:
    case Operation::kubernetes:  // its other calls name their own methods
      return "/etcdserverpb.Watch/Watch";
    case Operation::lease_grant:
      return "/etcdserverpb.Lease/LeaseGrant";
    case Operation::lease_keep_alive:
      return "/etcdserverpb.Lease/LeaseKeepAlive";
    case Operation::sync:
      break;
  }
  CHECK(false, "no method");
  return "";
}

Requests::Requests(const BenchOptions& options, uint64_t seed)
    : options_(options),
      value_(value_of(std::max(options.value_bytes, options.value_bytes_max), seed)),
      random_(seed) {}

std::string Requests::key(uint64_t n) const {
  constexpr std::string_view kPrefix = "bench/";
  const std::string digits = std::to_string(n);
  std::string key(kPrefix);
  if (key.size() + digits.size() < options_.key_bytes) key.append(options_.key_bytes - key.size() - digits.size(), '0');
  return key + digits;
}

std::string_view Requests::value() {
  const size_t spread = value_.size() - options_.value_bytes;
  const size_t begin = spread == 0 ? 0 : random_.below(spread + 1);
  const size_t words = (value_.size() - begin) * options_.random_percent / 100 / sizeof(uint64_t);
  for (size_t i = 1; i <= words; ++i) {
    const uint64_t word = random_.next();
    std::memcpy(&value_[value_.size() - i * sizeof word], &word, sizeof word);
  }
  return std::string_view(value_).substr(begin);
}

std::string Requests::make(uint64_t n) {
  const uint64_t which =
      options_.order == KeyOrder::sequential ? n % options_.key_space : random_.below(options_.key_space);
  switch (options_.operation) {
    case Operation::put: {
      // Encodes etcdserverpb.PutRequest directly, because that is faster.
      std::string put;
      put.reserve(options_.key_bytes + value_.size() + kPutFramingBytes);
      wire::Writer writer(put);
      writer.put_bytes(1, key(which));
      writer.put_bytes(2, value());
      if (options_.attach) writer.put_int64(3, static_cast<int64_t>(which) + 1);
      return put;
    }
    case Operation::txn_put: {
      etcdserverpb::TxnRequest txn;
      auto* put = txn.add_success()->mutable_request_put();
      put->set_key(key(which));
      put->set_value(std::string(value()));
      return txn.SerializeAsString();
    }
    case Operation::range:
    case Operation::list: {
      etcdserverpb::RangeRequest range;
      range.set_key(key(which));
      if (options_.operation == Operation::list) range.set_range_end(key(which + kListKeys));
      range.set_serializable(options_.consistency == Consistency::serializable);
      return range.SerializeAsString();
    }
    case Operation::lease_grant: {
      etcdserverpb::LeaseGrantRequest grant;
      grant.set_ttl(options_.ttl_seconds);
      if (options_.order == KeyOrder::sequential) grant.set_id(static_cast<int64_t>(n) + 1);
      return grant.SerializeAsString();
    }
    case Operation::lease_keep_alive: {
      etcdserverpb::LeaseKeepAliveRequest keep;
      keep.set_id(static_cast<int64_t>(which) + 1);
      return keep.SerializeAsString();
    }
    case Operation::health:
    case Operation::status:
    case Operation::watch:
    case Operation::cluster:
    case Operation::kubernetes:
    case Operation::sync:
      break;
  }
  return {};
}

namespace {

// Pause after a failed call, so that a server that rejects everything isn't flooded.
constexpr env::Duration kPauseAfterFailure = std::chrono::milliseconds(10);
// After this many failures without a success, the benchmark ends.
constexpr uint64_t kHopelessFailures = 100;

// Shared by the threads of a load.
struct LoadState {
  const BenchOptions& options;
  const env::Clock& clock;
  const std::atomic<bool>& interrupted;
  env::Instant began, counted_from, until;
  std::atomic<uint64_t> taken{0};
  std::atomic<bool> hopeless{false};
  std::atomic<uint64_t> resources{0};  // Operation::kubernetes

  // Returns when call number `n` should begin.
  env::Instant due(uint64_t n) const {
    if (options.rate == 0) return clock.now();
    return began +
           env::Duration(static_cast<int64_t>(1e9 * static_cast<double>(n) / static_cast<double>(options.rate)));
  }

  // Returns the number of the next call, or nullopt when the benchmark is over.
  std::optional<uint64_t> take() {
    if (hopeless || interrupted) return std::nullopt;
    const uint64_t n = taken.fetch_add(1, std::memory_order_relaxed);
    if (options.requests && n >= *options.requests) return std::nullopt;
    if (options.duration && due(n) >= until) return std::nullopt;
    return n;
  }
};

std::string text_of(const absl::Status& status) {
  return fmt::format("{}: {}", absl::StatusCodeToString(status.code()), message(status));
}

void count_error(LoadResult& outcome, const std::string& text, uint64_t times) {
  if (outcome.errors.contains(text) || outcome.errors.size() < LoadResult::kErrorsKept) outcome.errors[text] += times;
}

// The share of the benchmark that runs on one thread. All its methods run there.
class Worker {
 public:
  Worker(LoadState& shared, net::IoThread& thread, uint64_t seed)
      : shared_(shared), thread_(thread), requests_(shared.options, seed) {
    const BenchOptions& options = shared.options;
    path_ = std::string(method_of(options.operation));
    call_options_.timeout = options.timeout;
    client_options_ = client_options(options);
  }

  void start(uint32_t connections, Task done) {
    done_ = std::move(done);
    for (uint32_t i = 0; i < connections; ++i)
      clients_.push_back(std::make_unique<grpc::GrpcClient>(thread_, client_options_));
    open_ = static_cast<size_t>(connections) * shared_.options.streams;
    // Distributes the first calls over all connections, so that each gets one early.
    const bool streaming = shared_.options.operation == Operation::lease_keep_alive;
    for (uint32_t stream = 0; stream < shared_.options.streams; ++stream)
      for (auto& client : clients_) streaming ? Stream::open(*this, *client) : next(add_caller(*client));
  }
  void drop_clients() {
    clients_.clear();
    callers_.clear();
  }
  const LoadResult& outcome() const { return outcome_; }
  env::Instant last_response() const { return last_response_; }

 private:
  // A stream with one pending request at a time.
  class Stream : public grpc::ClientCallEvents {
   public:
    explicit Stream(Worker& worker) : worker_(worker) {}
    static void open(Worker& worker, grpc::GrpcClient& client) {
      auto stream = std::make_unique<Stream>(worker);
      Stream& opened = *stream;
      grpc::GrpcCallOptions options = worker.call_options_;
      options.timeout.reset();
      opened.call_ = client.start(worker.path_, options, std::move(stream));
      opened.next();
    }
    void on_message(std::string_view message) override {
      etcdserverpb::LeaseKeepAliveResponse response;
      const bool alive =
          response.ParseFromArray(message.data(), static_cast<int>(message.size())) && response.ttl() > 0;
      worker_.count(began_, alive ? absl::OkStatus() : absl::NotFoundError("no such lease"));
      next();
    }
    void on_finished(const absl::Status& status) override {
      if (std::exchange(ended_, true)) return;
      worker_.count(began_, status.ok() ? absl::UnavailableError("the stream ended") : status);
      worker_.end_one();
    }

   private:
    void next() {
      const std::optional<uint64_t> n = worker_.shared_.take();
      if (!n) {
        ended_ = true;
        call_->half_close();
        return worker_.end_one();
      }
      began_ = worker_.shared_.clock.now();
      call_->write(worker_.requests_.make(*n));
    }
    Worker& worker_;
    std::shared_ptr<grpc::ClientCall> call_;  // shared with the client until the call is finished
    env::Instant began_;
    bool ended_ = false;
  };

  void end_one() {
    if (--open_ == 0) thread_.post(std::move(done_));
  }

  // Makes one call at a time.
  struct Caller {
    grpc::GrpcClient& client;
    std::optional<KubernetesLoad> kubernetes;
    std::shared_ptr<grpc::ClientCall> watch;  // of `kubernetes`; shared with the client
  };

  struct KubernetesCall : grpc::ClientCallEvents {
    KubernetesCall(Worker& worker, Caller& caller, env::Instant began) : worker(worker), caller(caller), began(began) {}
    void on_message(std::string_view message) override { caller.kubernetes->on_response(message); }
    void on_finished(const absl::Status& status) override {
      worker.on_unary_response(caller, began, caller.kubernetes->on_finished(status));
    }
    Worker& worker;
    Caller& caller;
    const env::Instant began;
  };

  struct KubernetesWatch : grpc::ClientCallEvents {
    explicit KubernetesWatch(Worker& worker) : worker(worker) {}
    void on_message(std::string_view) override {}
    void on_finished(const absl::Status& status) override {
      worker.count({}, status.ok() ? absl::UnavailableError("the watch ended") : status);
    }
    Worker& worker;
  };

  Caller& add_caller(grpc::GrpcClient& client) {
    const BenchOptions& options = shared_.options;
    Caller& caller = callers_.emplace_back(Caller{client});
    if (options.operation != Operation::kubernetes) return caller;
    const uint64_t objects = std::max<uint64_t>(options.key_space / options.connections / options.streams, 1);
    caller.kubernetes.emplace(shared_.resources++, objects, options.seed);
    caller.watch = client.start(path_, {}, std::make_unique<KubernetesWatch>(*this));
    caller.watch->write(caller.kubernetes->watch_request());
    return caller;
  }

  void next(Caller& caller) {
    const std::optional<uint64_t> n = shared_.take();
    if (!n) return end_one();
    const env::Instant due = shared_.due(*n);
    if (shared_.options.rate == 0) return call(caller, *n, due);
    thread_.post_at(due, [this, &caller, n = *n, due] { call(caller, n, due); });
  }

  void call(Caller& caller, uint64_t n, env::Instant began) {
    if (!caller.kubernetes) {
      caller.client.unary(path_, requests_.make(n), call_options_,
                          [this, &caller, began](const absl::Status& status, std::string_view) {
                            on_unary_response(caller, began, status);
                          });
      return;
    }
    KubernetesLoad::Step step = caller.kubernetes->next(requests_.value());
    if (step.requests_progress) caller.watch->write(KubernetesLoad::progress_request());
    const auto started =
        caller.client.start(step.method, call_options_, std::make_unique<KubernetesCall>(*this, caller, began));
    started->write(std::move(step.request));
    started->half_close();
  }

  void on_unary_response(Caller& caller, env::Instant began, const absl::Status& status) {
    count(began, status);
    if (status.ok()) return next(caller);
    thread_.post_after(kPauseAfterFailure, [this, &caller] { next(caller); });
  }

  void count(env::Instant began, const absl::Status& status) {
    if (!status.ok()) {
      ++outcome_.failures;
      if (!responded_ && outcome_.failures >= kHopelessFailures) shared_.hopeless = true;
      count_error(outcome_, text_of(status), 1);
      return;
    }
    responded_ = true;
    if (began >= shared_.counted_from) {
      const env::Instant now = shared_.clock.now();
      ++outcome_.calls;
      outcome_.latencies.add(now - began);
      outcome_.add_to_timeline(static_cast<size_t>((began - shared_.counted_from) / Interval::kLength),
                               {1, now - began, now - began});
      last_response_ = now;
    }
  }

  LoadState& shared_;
  net::IoThread& thread_;
  Requests requests_;
  std::string path_;
  grpc::GrpcCallOptions call_options_;
  grpc::GrpcClientOptions client_options_;
  std::vector<std::unique_ptr<grpc::GrpcClient>> clients_;
  std::deque<Caller> callers_;
  size_t open_ = 0;
  bool responded_ = false;
  Task done_;
  LoadResult outcome_;
  env::Instant last_response_;
};

}  // namespace

void LoadResult::add_failure(const std::string& error) {
  ++failures;
  count_error(*this, error, 1);
}

void LoadResult::add_to_timeline(size_t position, const Interval& more) {
  if (position >= timeline.size()) timeline.resize(position + 1);
  Interval& interval = timeline[position];
  interval = {interval.calls + more.calls, interval.sum + more.sum, std::max(interval.max, more.max)};
}

void LoadResult::add(const LoadResult& other) {
  calls += other.calls;
  failures += other.failures;
  latencies.add(other.latencies);
  for (size_t i = 0; i < other.timeline.size(); ++i) add_to_timeline(i, other.timeline[i]);
  for (const auto& [text, times] : other.errors) count_error(*this, text, times);
}

LoadResult run_load(const BenchOptions& options, const env::Clock& clock, const std::atomic<bool>& interrupted) {
  net::IoPool pool(clock, options.threads, "bench");
  pool.start();
  LoadState shared{options, clock, interrupted, clock.now(), {}, {}};
  shared.counted_from = shared.began + options.warm_up;
  shared.until = shared.counted_from + options.duration.value_or(env::Duration(0));

  std::vector<std::unique_ptr<Worker>> workers;
  std::vector<std::promise<void>> ends(options.threads);
  for (uint32_t i = 0; i < options.threads; ++i) {
    const uint32_t share = options.connections / options.threads + (i < options.connections % options.threads);
    workers.push_back(std::make_unique<Worker>(shared, pool.at(i), options.seed + i));
    pool.at(i).post(
        [worker = workers.back().get(), share, end = &ends[i]] { worker->start(share, [end] { end->set_value(); }); });
  }
  for (std::promise<void>& end : ends) end.get_future().wait();
  // Clients must be destroyed on their own threads, before these end.
  for (uint32_t i = 0; i < options.threads; ++i) {
    std::promise<void> dropped;
    pool.at(i).post([&, worker = workers[i].get()] {
      worker->drop_clients();
      dropped.set_value();
    });
    dropped.get_future().wait();
  }
  pool.stop();

  LoadResult outcome;
  env::Instant last = shared.counted_from;
  for (const auto& worker : workers) {
    outcome.add(worker->outcome());
    last = std::max(last, worker->last_response());
  }
  outcome.took = last - shared.counted_from;
  return outcome;
}

namespace {

// Size of an etcd WAL segment. Writing wraps around at the end.
constexpr uint64_t kFileBytes = 64 * 1024 * 1024;

}  // namespace

absl::StatusOr<LoadResult> run_syncs(const BenchOptions& options, env::FileSystem& files, const env::Clock& clock) {
  const std::string path = fmt::format("{}/holdfast-bench-{}.sync", options.directory, clock.unix_nanoseconds());
  auto opened = files.open(path, env::OpenMode::create);
  if (!opened.ok()) return opened.status();
  env::File& file = **opened;
  LoadResult outcome;
  const auto run = [&]() -> absl::Status {
    RETURN_IF_ERROR(file.preallocate(kFileBytes));
    RETURN_IF_ERROR(file.sync());
    const std::string bytes(std::max<size_t>(options.value_bytes, 1), 'x');
    const env::Instant counted_from = clock.now() + options.warm_up;
    const env::Instant until = counted_from + options.duration.value_or(env::Duration(0));
    uint64_t at = 0;
    env::Instant before = clock.now();
    for (uint64_t n = 0; !options.requests || n < *options.requests; ++n) {
      if (options.duration && before >= until) break;
      if (at + bytes.size() > kFileBytes) at = 0;
      RETURN_IF_ERROR(file.write_at(at, bytes));
      RETURN_IF_ERROR(file.sync_data());
      at += bytes.size();
      const env::Instant after = clock.now();
      if (before >= counted_from) {
        ++outcome.calls;
        outcome.latencies.add(after - before);
        outcome.took = after - counted_from;
      }
      before = after;
    }
    return absl::OkStatus();
  };
  const absl::Status status = run();
  files.remove(path).IgnoreError();
  if (!status.ok()) return status;
  return outcome;
}

grpc::GrpcClientOptions client_options(const BenchOptions& options) {
  using Verify = tls::TlsClientOptions::Verify;
  grpc::GrpcClientOptions client;
  client.address = options.address;
  client.port = options.port;
  if (const auto& files = options.tls)
    client.tls = tls::TlsClientOptions{.trusted_ca_file = files->ca,
                                       .certificate_file = files->certificate,
                                       .key_file = files->key,
                                       .server_name = options.address,
                                       .verify = files->skip_verification ? Verify::nothing : Verify::peer};
  return client;
}

}  // namespace holdfast::bench
