#include "client/client.h"

#include <algorithm>
#include <chrono>
#include <cstdio>
#include <future>

#include "base/check.h"
#include "base/errors.h"
#include "client/client_core.h"
#include "client/response_queue.h"
#include "client/snapshot_hash.h"
#include "client/txn.h"
#include "client/watcher.h"

namespace holdfast::client {
namespace {

// Responses that a stream holds for a slow reader. A watch is cancelled on the server then, and continues later.
constexpr size_t kMostBytesOfWatch = 16 * 1024 * 1024;
constexpr size_t kMostBytesOfStream = 4 * 1024 * 1024;
constexpr size_t kMostRenewals = 16;  // CLI-16

absl::Status with_connection_error(absl::Status status, const absl::Status& failure) {
  failure.ForEachPayload([&](auto name, const absl::Cord& value) { status.SetPayload(name, value); });
  return status;
}

// Waits until the server has created a watch, with the same timeouts as a unary call.
absl::Status wait_for_creation(Client::Core& core, const std::future<void>& created, const CallOptions& options) {
  const bool checks_connection = !options.timeout && core.connect_timeout.count() > 0;
  env::Duration left = options.timeout.value_or(core.default_timeout.value_or(kTimeoutMax));
  while (true) {
    const env::Duration step = checks_connection ? std::min(left, core.connect_timeout) : left;
    if (created.wait_for(step) == std::future_status::ready) return absl::OkStatus();
    absl::Status failure;
    core.run([&] { failure = core.async->connection_failure(options.endpoint); });
    left -= step;
    if (left.count() <= 0) return with_connection_error(error(EtcdError::deadline_exceeded), failure);
    RETURN_IF_ERROR(failure);
  }
}

// True for the unary calls that take longer as the database grows.
bool scans_database(std::string_view path, std::string_view message) {
  if (path == path_of<pb::CompactionRequest>) {
    pb::CompactionRequest compaction;
    return parse_message(message, compaction) && compaction.physical();
  }
  return path == path_of<pb::DefragmentRequest> || path == path_of<pb::HashRequest> ||
         path == path_of<pb::HashKVRequest>;
}

// Checks the responses of a stream as a whole.
template <class Response>
struct StreamCheck {
  void add(const Response&) {}
  absl::Status verify() { return absl::OkStatus(); }
};
template <>
struct StreamCheck<pb::SnapshotResponse> : SnapshotHash {
  void add(const pb::SnapshotResponse& response) { SnapshotHash::add(response.blob()); }
};

}  // namespace

// Moves the responses of a call with a single request to a queue, and pauses the call while the queue is full.
template <class Response>
class CallReader final : public CallEvents {
 public:
  explicit CallReader(std::string key_prefix) : key_prefix_(std::move(key_prefix)) {}

  void on_message(std::string_view message) override {
    Response response;
    if (!response.ParseFromArray(message.data(), static_cast<int>(message.size()))) {
      call->cancel();
      return queue->end(absl::InternalError("the response can't be parsed"));
    }
    remove_prefix(key_prefix_, response);
    check_.add(response);
    if (!queue->push(std::move(response))) call->pause();
  }
  void on_end(const absl::Status& status, Sent) override { queue->end(status.ok() ? check_.verify() : status); }

  std::shared_ptr<ResponseQueue<Response>> queue;  // shared with the stream
  std::shared_ptr<TransportCall> call;             // shared with the client

 private:
  const std::string key_prefix_;
  StreamCheck<Response> check_;
};

// Moves the responses of a watch to a queue. While the queue is full, the watch is paused.
class WatchReader final : public Watcher::Listener {
 public:
  explicit WatchReader(std::string key_prefix) : key_prefix_(std::move(key_prefix)) {}

  void on_response(pb::WatchResponse response) override {
    if (response.created()) announce();
    if (response.created() && !response.canceled()) return;
    remove_prefix(key_prefix_, response);
    if (!queue->push(std::move(response))) watcher->pause(number);
  }
  void on_end(const absl::Status& status) override {
    queue->end(status);
    announce();
  }

  std::shared_ptr<ResponseQueue<pb::WatchResponse>> queue;  // shared with the stream
  std::promise<void> created;                               // or ended
  Watcher* watcher = nullptr;
  uint64_t number = 0;

 private:
  void announce() {
    if (!std::exchange(announced_, true)) created.set_value();
  }

  const std::string key_prefix_;
  bool announced_ = false;
};

class RenewalReader final : public LeaseKeeper::Listener {
 public:
  void on_renewed(const pb::LeaseKeepAliveResponse& response) override { queue->push_latest(response, kMostRenewals); }
  void on_end(const absl::Status& status) override { queue->end(status); }

  std::shared_ptr<ResponseQueue<pb::LeaseKeepAliveResponse>> queue;  // shared with the stream
  LeaseKeeper* keeper = nullptr;
  uint64_t number = 0;
};

Client::Core::Core(std::unique_ptr<Transport> connections, Options options)
    : key_prefix(options.key_prefix),
      first_renewal_timeout(std::max(options.dial_timeout, Options().dial_timeout) + std::chrono::seconds(1)),
      connect_timeout(options.connect_timeout),
      default_timeout(default_timeout_of(options)),
      transport(std::move(connections)),
      tasks(std::make_shared<ClientTasks>(transport->executor())) {
  run([&] {
    async.emplace(*transport, options);
    if (options.leasing_prefix.empty()) return;
    leasing.emplace(*async, LeasingOptions{options.leasing_prefix, key_prefix, options.leasing_ttl_seconds});
  });
}

Client::Core::~Core() {
  CHECK(!transport->executor().running_here(), "a callback or a coroutine has destroyed its own client");
  const auto give_up_claims = [this](Steps::Done done) {
    leasing->close([done = std::move(done)]() mutable { done(absl::OkStatus()); });
  };
  if (leasing) await(give_up_claims).IgnoreError();
  run([&] {
    while (!to_destroy.empty()) std::exchange(to_destroy, {});
    is_closing = true;
    leasing.reset();
    watchers.clear();
    leases.reset();
    async.reset();
  });
  tasks->close();
  run([] {});  // waits for tasks that the first one has posted
}

void Client::Core::check_may_block() const {
  CHECK(!transport->executor().running_here(), "a callback or a coroutine waits for a server; see coroutine.h");
}

void Client::Core::destroy(std::shared_ptr<void> object) {
  const bool is_callback = transport->executor().running_here();
  run([&] {
    if (!is_callback) return object.reset();
    to_destroy.push_back(std::move(object));
    tasks->post([this] { std::exchange(to_destroy, {}); });
  });
}

void Client::Core::run(Task work) {
  if (transport->executor().running_here()) {
    CHECK(!is_closing, "a callback or a coroutine uses a client that is being destroyed");
    return work();
  }
  await([&work](Steps::Done done) {
    work();
    done(absl::OkStatus());
  }).IgnoreError();
}

absl::Status Client::Core::await(UniqueFunction<void(Steps::Done)> start) {
  check_may_block();
  std::promise<absl::Status> promise;
  auto result = promise.get_future();
  transport->executor().post([start = std::move(start), promise = std::move(promise)]() mutable {
    start([promise = std::move(promise)](const absl::Status& status) mutable { promise.set_value(status); });
  });
  return result.get();
}

template <class Response>
Stream<Response> Client::Core::open(const char* path, const google::protobuf::MessageLite& request,
                                    const CallOptions& options) {
  using Reader = CallReader<Response>;
  const auto reader = std::make_shared<Reader>(key_prefix);
  const auto queue = std::make_shared<ResponseQueue<Response>>(
      kMostBytesOfStream,
      typename ResponseQueue<Response>::Hooks{.cancel = later(reader,
                                                              [](Reader& r) {
                                                                if (r.call) r.call->cancel();
                                                              }),
                                              .resume = later(reader, [](Reader& r) { r.call->resume(); })});
  reader->queue = queue;
  const auto message = serialize(request);
  if (message.ok())
    run([&] {
      reader->call =
          async->start({.path = path, .retry = Retry::always, .message = *message, .connect_timeout = connect_timeout},
                       options, reader);
    });
  else
    queue->end(message.status());
  return Stream<Response>(queue);
}

Client::Client(std::unique_ptr<Transport> transport, Options options)
    : core_(std::make_unique<Core>(std::move(transport), std::move(options))) {}
Client::~Client() = default;
Client::Client(Client&&) noexcept = default;
Client& Client::operator=(Client&&) noexcept = default;

absl::Status Client::status() const {
  absl::Status status;
  core_->run([&] { status = core_->async->status(); });
  return status;
}

std::vector<std::string> Client::endpoints() const {
  std::vector<std::string> endpoints;
  core_->run([&] { endpoints = core_->async->endpoints(); });
  return endpoints;
}

void Client::set_endpoints(std::vector<std::string> endpoints) {
  core_->run([&] { core_->async->set_endpoints(std::move(endpoints)); });
}

std::chrono::nanoseconds Client::now() const {
  return std::chrono::nanoseconds(core_->transport->executor().now().nanoseconds);
}

// ---- Unary calls

// Returns the request's bytes, with the key prefix.
absl::StatusOr<std::string> Client::Core::encode(const google::protobuf::MessageLite& request) const {
  if (key_prefix.empty()) return serialize(request);
  const std::unique_ptr<google::protobuf::MessageLite> prefixed(request.New());
  prefixed->CheckTypeAndMergeFrom(request);
  const absl::Status status = add_prefix(key_prefix, *prefixed);
  if (!status.ok()) return status;
  return serialize(*prefixed);
}

absl::Status Client::Core::decode(std::string_view bytes, google::protobuf::MessageLite& response) const {
  RETURN_IF_ERROR(parse_response(bytes, response));
  remove_prefix(key_prefix, response);
  return absl::OkStatus();
}

void Client::Core::start(const char* path, Retry retry, std::string message, const CallOptions& options,
                         AsyncClient::Done done) {
  transport->executor().post(
      [this, path, retry, message = std::move(message), options = options, done = std::move(done)]() mutable {
        // Callbacks may start calls while the client is being destroyed.
        if (!async) return done(make_status(absl::StatusCode::kCancelled, "context canceled"), "");
        AsyncClient::Request request{
            .path = path, .retry = retry, .message = std::move(message), .connect_timeout = connect_timeout};
        if (!scans_database(path, request.message)) request.default_timeout = default_timeout;
        if (leasing) {
          if (!options.timeout) options.timeout = request.default_timeout;  // for all of its calls together
          leasing->unary(std::move(request), options, std::move(done));
        } else {
          async->unary(std::move(request), options, std::move(done));
        }
      });
}

absl::Status Client::call(const char* path, Retry retry, const google::protobuf::MessageLite& request,
                          google::protobuf::MessageLite& response, const CallOptions& options) {
  core_->check_may_block();
  auto message = core_->encode(request);
  if (!message.ok()) return message.status();
  using Result = std::pair<absl::Status, std::string>;
  std::promise<Result> promise;
  auto result = promise.get_future();
  core_->start(path, retry, *std::move(message), options,
               [promise = std::move(promise)](const absl::Status& status, std::string_view bytes) mutable {
                 promise.set_value(Result(status, bytes));
               });
  const auto [status, bytes] = result.get();
  return status.ok() ? core_->decode(bytes, response) : status;
}

void Client::start(const char* path, Retry retry, const google::protobuf::MessageLite& request,
                   std::unique_ptr<google::protobuf::MessageLite> response, const CallOptions& options,
                   std::function<void(const absl::Status&, google::protobuf::MessageLite&)> done) {
  auto message = core_->encode(request);
  if (!message.ok()) {
    core_->transport->executor().post([refused = message.status(), response = std::move(response),
                                       done = std::move(done)] { done(refused, *response); });
    return;
  }
  core_->start(path, retry, *std::move(message), options,
               [core = core_.get(), response = std::move(response), done = std::move(done)](absl::Status status,
                                                                                            std::string_view bytes) {
                 if (status.ok()) status = core->decode(bytes, *response);
                 done(status, *response);
               });
}

absl::StatusOr<pb::PutResponse> Client::put(const std::string& key, const std::string& value,
                                            const CallOptions& options) {
  return call(put_request(key, value), options);
}

absl::StatusOr<pb::RangeResponse> Client::get(const std::string& key, const CallOptions& options) {
  return call(get_request(key), options);
}

absl::StatusOr<pb::RangeResponse> Client::get_prefix(const std::string& prefix, const CallOptions& options) {
  return call(get_prefix_request(prefix), options);
}

absl::StatusOr<pb::RangeResponse> Client::get_range(const std::string& first, const std::string& end,
                                                    const CallOptions& options) {
  return call(get_range_request(first, end), options);
}

absl::StatusOr<pb::DeleteRangeResponse> Client::erase(const std::string& key, const CallOptions& options) {
  return call(erase_request(key), options);
}

absl::StatusOr<pb::DeleteRangeResponse> Client::erase_prefix(const std::string& prefix, const CallOptions& options) {
  return erase_prefix(prefix, EraseParameters(), options);
}

absl::Status Client::empty_prefix_error() {
  return invalid_argument(
      "etcdclient: an empty prefix would delete all keys; if you mean that, use call(erase_prefix_request(\"\"))");
}

absl::StatusOr<pb::TxnResponse> Client::commit(const Txn& txn, const CallOptions& options) {
  return call(txn.request(), options);
}

absl::Status Client::compact(int64_t revision, const CallOptions& options) {
  pb::CompactionRequest request;
  request.set_revision(revision);
  return call(request, options).status();
}

absl::StatusOr<int64_t> Client::grant(BoundedDuration ttl, const CallOptions& options) {
  pb::LeaseGrantRequest request;
  request.set_ttl(std::chrono::ceil<std::chrono::seconds>(ttl).count());
  ASSIGN_OR_RETURN(const auto granted, call(request, options));
  return granted.id();
}

absl::Status Client::revoke(int64_t lease, const CallOptions& options) {
  pb::LeaseRevokeRequest request;
  request.set_id(lease);
  return call(request, options).status();
}

absl::StatusOr<std::chrono::seconds> Client::time_to_live(int64_t lease, const CallOptions& options) {
  pb::LeaseTimeToLiveRequest request;
  request.set_id(lease);
  ASSIGN_OR_RETURN(const auto response, call(request, options));
  if (response.ttl() < 0) return error(EtcdError::lease_not_found);
  return std::chrono::seconds(response.ttl());
}

absl::StatusOr<pb::LeaseKeepAliveResponse> Client::keep_alive_once(int64_t lease, const CallOptions& options) {
  pb::LeaseKeepAliveRequest request;
  request.set_id(lease);
  pb::LeaseKeepAliveResponse response;
  const absl::Status status = call("/etcdserverpb.Lease/LeaseKeepAlive", Retry::always, request, response, options);
  if (!status.ok()) return status;
  if (response.ttl() <= 0) return error(EtcdError::lease_not_found);
  return response;
}

absl::Status Client::sync(const CallOptions& options) {
  return core_->await([&](Steps::Done done) { core_->async->sync(options, std::move(done)); });
}

absl::StatusOr<Version> Client::oldest_version(const CallOptions& options) {
  absl::StatusOr<Version> oldest = invalid_argument("etcdclient: no available endpoints");
  for (const std::string& endpoint : endpoints()) {
    CallOptions there = options;
    there.endpoint = endpoint;
    const auto status = call(pb::StatusRequest(), there);
    if (!status.ok()) return status.status();
    Version version{};
    if (std::sscanf(status->version().c_str(), "%5d.%5d.%5d", &version[0], &version[1], &version[2]) != 3)
      return absl::InternalError(endpoint + " has the unknown version " + status->version());
    if (!oldest.ok() || version < *oldest) oldest = version;
  }
  return oldest;
}

// ---- Streams

Stream<pb::SnapshotResponse> Client::snapshot(const CallOptions& options) {
  return core_->open<pb::SnapshotResponse>("/etcdserverpb.Maintenance/Snapshot", pb::SnapshotRequest(), options);
}

Stream<pb::RangeStreamResponse> Client::range_stream(const pb::RangeRequest& request, const CallOptions& options) {
  pb::RangeRequest prefixed = request;
  // A key that is empty without the prefix is refused by the server.
  if (!request.key().empty()) add_prefix(core_->key_prefix, prefixed).IgnoreError();
  return core_->open<pb::RangeStreamResponse>("/etcdserverpb.KV/RangeStream", prefixed, options);
}

Stream<pb::WatchResponse> Client::watch(const pb::WatchCreateRequest& request, const CallOptions& options) {
  core_->check_may_block();
  using Queue = ResponseQueue<pb::WatchResponse>;
  const auto reader = std::make_shared<WatchReader>(core_->key_prefix);
  const auto queue = std::make_shared<Queue>(
      kMostBytesOfWatch,
      Queue::Hooks{.cancel = core_->later(reader, [](WatchReader& r) { r.watcher->remove(r.number); }),
                   .resume = core_->later(reader, [](WatchReader& r) { r.watcher->resume(r.number); })});
  reader->queue = queue;
  const auto created = reader->created.get_future();
  core_->run([&] {
    pb::WatchCreateRequest prefixed = request;
    add_prefix(core_->key_prefix, prefixed).IgnoreError();
    reader->watcher = &core_->watcher(options);
    reader->number = reader->watcher->add(std::move(prefixed), reader);
  });
  const absl::Status failure = wait_for_creation(*core_, created, options);
  if (!failure.ok()) {
    queue->end(failure);
    queue->cancel();
  }
  return Stream<pb::WatchResponse>(queue);
}

Stream<pb::WatchResponse> Client::watch(const std::string& key, const CallOptions& options) {
  return watch(watch_request(key), options);
}

Stream<pb::WatchResponse> Client::watch_prefix(const std::string& prefix, const CallOptions& options) {
  return watch(watch_prefix_request(prefix), options);
}

absl::Status Client::request_progress() {
  bool asked = false;
  core_->run([&] {
    for (auto& [options, watcher] : core_->watchers) {
      asked |= !watcher.empty();
      watcher.request_progress();
    }
  });
  return asked ? absl::OkStatus() : failed_precondition("etcdclient: there is no watch");
}

Stream<pb::LeaseKeepAliveResponse> Client::keep_alive(int64_t lease) {
  using Queue = ResponseQueue<pb::LeaseKeepAliveResponse>;
  const auto reader = std::make_shared<RenewalReader>();
  const auto queue = std::make_shared<Queue>(
      0, Queue::Hooks{.cancel = core_->later(reader, [](RenewalReader& r) { r.keeper->remove(r.number); }),
                      .resume = [] {}});
  reader->queue = queue;
  core_->run([&] {
    if (!core_->leases) core_->leases.emplace(*core_->async, core_->first_renewal_timeout);
    reader->keeper = &*core_->leases;
    reader->number = reader->keeper->add(lease, reader);
  });
  return Stream<pb::LeaseKeepAliveResponse>(queue);
}

}  // namespace holdfast::client
