#include "apps/holdfast/discovery_client.h"

#include <future>
#include <optional>
#include <utility>

#include "base/errors.h"
#include "client/async_client.h"
#include "client/key_prefix.h"
#include "client/watcher.h"
#include "client_grpc/network_transport.h"
#include "rpc.pb.h"
#include "settings/member_settings.h"

namespace holdfast::app {

namespace {

namespace pb = etcdserverpb;

startup::DiscoveryStore::Pair pair_of(const mvccpb::KeyValue& kv) {
  return {kv.key(), kv.value(), kv.create_revision()};
}

absl::StatusOr<startup::DiscoveryStore::Response> to_response(const absl::Status& status,
                                                              const pb::RangeResponse& response) {
  if (!status.ok()) return status;
  startup::DiscoveryStore::Response reply;
  reply.revision = response.header().revision();
  for (const mvccpb::KeyValue& kv : response.kvs()) reply.pairs.push_back(pair_of(kv));
  return reply;
}

}  // namespace

struct DiscoveryClient::Core {
  Core(net::IoThread& thread, const client::Options& options)
      : transport(thread, options), calls(transport, options), watcher(std::in_place, calls, client::CallOptions()) {}

  client::NetworkTransport transport;
  client::AsyncClient calls;
  std::optional<client::Watcher> watcher;
};

// Passes a watch's events to the executor.
class DiscoveryClient::Listener final : public client::Watcher::Listener {
 public:
  struct Callbacks {
    UniqueFunction<void(std::vector<Pair>)> on_pairs;
    Finished ended;
  };
  Listener(env::Executor& executor, std::shared_ptr<bool> listening, Callbacks callbacks)
      : executor_(executor),
        listening_(std::move(listening)),
        callbacks_(std::make_shared<Callbacks>(std::move(callbacks))) {}

  void on_response(pb::WatchResponse response) override {
    std::vector<Pair> pairs;
    for (const mvccpb::Event& event : response.events()) pairs.push_back(pair_of(event.kv()));
    if (pairs.empty()) return;
    executor_.post([listening = listening_, callbacks = callbacks_, pairs = std::move(pairs)]() mutable {
      if (*listening) callbacks->on_pairs(std::move(pairs));
    });
  }
  void on_end(const absl::Status& status) override {
    if (status.code() == absl::StatusCode::kCancelled) return;  // by us
    executor_.post([listening = listening_, callbacks = callbacks_, status] {
      if (std::exchange(*listening, false)) callbacks->ended(status);
    });
  }

 private:
  env::Executor& executor_;
  const std::shared_ptr<bool> listening_;       // shared with the client
  const std::shared_ptr<Callbacks> callbacks_;  // shared with the tasks
};

DiscoveryClient::DiscoveryClient(net::IoThread& thread, DiscoveryClientOptions options)
    : thread_(thread), options_(std::move(options)) {}

DiscoveryClient::~DiscoveryClient() {
  std::promise<void> destroyed;
  auto done = destroyed.get_future();
  thread_.post([this, destroyed = std::move(destroyed)]() mutable {
    core_.reset();
    thread_.post([destroyed = std::move(destroyed)]() mutable { destroyed.set_value(); });
  });
  done.wait();
}

// Sends a request. `on_response` runs on the executor.
template <class Request, class Work>
void DiscoveryClient::send_request(Request request, Work on_response) {
  thread_.post([this, request = std::move(request), on_response = std::move(on_response)]() mutable {
    core_->calls.call(
        request, client::CallOptions{.timeout = options_.request_timeout},
        [executor = executor_, on_response = std::move(on_response)](absl::Status status,
                                                                     client::ResponseTo<Request> response) mutable {
          if (status.code() == absl::StatusCode::kCancelled) return;  // the client is being destroyed
          executor->post([on_response = std::move(on_response), status = std::move(status),
                          response = std::move(response)]() mutable { on_response(std::move(status), response); });
        });
  });
}

void DiscoveryClient::open(env::Executor& executor, Finished done) {
  executor_ = &executor;
  thread_.post([this, done = std::move(done)]() mutable {
    core_ = std::make_unique<Core>(thread_, options_.connection);
    executor_->post([this, unusable = core_->calls.status(), done = std::move(done)]() mutable {
      if (!unusable.ok() || options_.connection.user.empty()) return done(std::move(unusable));
      // Any call logs in. A wrong password must abort startup.
      pb::RangeRequest request;
      request.set_key("/_etcd/registry");
      send_request(std::move(request), [done = std::move(done)](absl::Status status, const pb::RangeResponse&) mutable {
        done(is(status, EtcdError::permission_denied) ? absl::OkStatus() : std::move(status));
      });
    });
  });
}

void DiscoveryClient::get(const std::string& key, Done<Response> done) {
  pb::RangeRequest request;
  request.set_key(key);
  send_request(std::move(request),
               [done = std::move(done)](const absl::Status& status, const pb::RangeResponse& response) mutable {
                 done(to_response(status, response));
               });
}

void DiscoveryClient::get_prefix(const std::string& prefix, Done<Response> done) {
  pb::RangeRequest request;
  request.set_key(prefix);
  request.set_range_end(client::prefix_end(prefix));
  send_request(std::move(request),
               [done = std::move(done)](const absl::Status& status, const pb::RangeResponse& response) mutable {
                 done(to_response(status, response));
               });
}

void DiscoveryClient::put(const std::string& key, const std::string& value, Finished done) {
  pb::PutRequest request;
  request.set_key(key);
  request.set_value(value);
  send_request(std::move(request), [done = std::move(done)](absl::Status status, const pb::PutResponse&) mutable {
    done(std::move(status));
  });
}

void DiscoveryClient::watch(const std::string& prefix, int64_t revision,
                            UniqueFunction<void(std::vector<Pair>)> on_pairs, Finished ended) {
  stop_watching();
  listening_ = std::make_shared<bool>(true);
  auto listener =
      std::make_shared<Listener>(*executor_, listening_, Listener::Callbacks{std::move(on_pairs), std::move(ended)});
  pb::WatchCreateRequest request;
  request.set_key(prefix);
  request.set_range_end(client::prefix_end(prefix));
  request.set_start_revision(revision);
  thread_.post([this, request = std::move(request), listener = std::move(listener)]() mutable {
    core_->watcher->add(std::move(request), std::move(listener));
  });
}

void DiscoveryClient::stop_watching() {
  if (!listening_) return;
  *listening_ = false;
  thread_.post([this] { core_->watcher.emplace(core_->calls, client::CallOptions()); });
}

DiscoverySession::DiscoverySession(const config::DiscoveryConfig& discovery, const env::Clock& clock, Logger& log)
    : io_(clock, 1, "discovery"),
      client_(io_.at(0), {settings::discovery_connection(discovery), discovery.request_timeout}),
      discovery_(client_, log, discovery.token, discovery.endpoints) {
  io_.start();
}

}  // namespace holdfast::app
