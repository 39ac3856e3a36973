#include "client/balancer.h"

#include <algorithm>
#include <chrono>
#include <utility>

#include "base/errors.h"
#include "base/wire.h"

namespace holdfast::client {
namespace {

// If an endpoint hasn't responded after this time, the next one is tried as well.
constexpr env::Duration kNextAttemptAfter = std::chrono::milliseconds(250);

constexpr int64_t kServing = 1;  // grpc.health.v1.HealthCheckResponse.ServingStatus

}  // namespace

class Balancer::HealthEvents final : public CallEvents {
 public:
  explicit HealthEvents(Endpoint& endpoint) : endpoint_(endpoint) {}
  void on_message(std::string_view message) override {
    wire::Reader fields(message);
    for (wire::Field field; fields.next(field);)
      if (field.number == 1) serving_ = field.as_int64() == kServing;
  }
  void on_end(const absl::Status& status, Sent) override {
    // etcd's gRPC proxy has no health service.
    endpoint_.healthy = serving_ || status.code() == absl::StatusCode::kUnimplemented;
    endpoint_.health_check.reset();
  }

 private:
  Endpoint& endpoint_;
  bool serving_ = false;
};

Balancer::Balancer(Transport& transport, std::vector<std::string> endpoints, env::Duration health_check_interval)
    : transport_(transport), health_check_interval_(health_check_interval) {
  if (endpoints.empty()) status_ = invalid_argument("etcdclient: no available endpoints");
  endpoints_.resize(endpoints.size());
  for (size_t i = 0; i < endpoints.size(); ++i) {
    auto channel = transport_.open(endpoints[i]);
    if (channel.ok())
      endpoints_[i].channel = *std::move(channel);
    else
      status_ = channel.status();
  }
  if (status_.ok() && endpoints_.size() > 1 && health_check_interval_.count() > 0) check_health();
}

Balancer::~Balancer() {
  transport_.executor().cancel(timer_);
  transport_.executor().cancel(health_timer_);
  for (const Endpoint& endpoint : endpoints_)
    if (endpoint.health_check) endpoint.health_check->cancel();
}

void Balancer::check_health() {
  for (Endpoint& endpoint : endpoints_) {
    if (endpoint.health_check) {
      endpoint.healthy = false;  // until it responds
    } else if (endpoint.channel->connected()) {
      endpoint.health_check =
          endpoint.channel->start({.path = "/grpc.health.v1.Health/Check"}, std::make_shared<HealthEvents>(endpoint));
      endpoint.health_check->write("");
      endpoint.health_check->half_close();
    } else if (may_connect(endpoint)) {
      connect(endpoint);
    }
  }
  health_timer_ = transport_.executor().post_after(health_check_interval_, [this] { check_health(); });
}

uint64_t Balancer::wait(Ready ready) {
  if (Channel* channel = next_connected()) {
    // This call doesn't need another connection, but later ones will use it.
    const auto unused = std::find_if(endpoints_.begin(), endpoints_.end(),
                                     [this](const Endpoint& endpoint) { return may_connect(endpoint); });
    if (unused != endpoints_.end()) connect(*unused);
    ready(*channel);
    return 0;
  }
  const uint64_t ticket = ++last_ticket_;
  waiting_.emplace(ticket, std::move(ready));
  if (timer_ == 0) connect_next();
  return ticket;
}

Channel* Balancer::next_connected() {
  // The second round also accepts endpoints that aren't healthy.
  for (size_t i = 0; i < 2 * endpoints_.size(); ++i) {
    const size_t at = (next_ + i) % endpoints_.size();
    if (!endpoints_[at].channel->connected() || (!endpoints_[at].healthy && i < endpoints_.size())) continue;
    next_ = (at + 1) % endpoints_.size();
    return endpoints_[at].channel.get();
  }
  return nullptr;
}

bool Balancer::is_connected() const {
  return std::ranges::any_of(endpoints_,
                             [](const Endpoint& each) { return each.channel && each.channel->connected(); });
}

bool Balancer::may_connect(const Endpoint& endpoint) const {
  return !endpoint.connecting && !endpoint.channel->connected() && endpoint.retry_at <= transport_.executor().now();
}

void Balancer::connect(Endpoint& endpoint) {
  endpoint.connecting = true;
  endpoint.channel->connect([this, &endpoint](const absl::Status& status) { on_connected(endpoint, status); });
}

// Starts the next attempt, and sets the timer for the one after it.
void Balancer::connect_next() {
  timer_ = 0;
  if (waiting_.empty()) return;
  const env::Instant now = transport_.executor().now();
  const size_t first = next_;
  for (size_t i = 0; i < endpoints_.size(); ++i) {
    Endpoint& endpoint = endpoints_[(first + i) % endpoints_.size()];
    if (!may_connect(endpoint)) continue;
    next_ = (first + i + 1) % endpoints_.size();
    connect(endpoint);
    break;
  }
  env::Instant when = now + kNextAttemptAfter;
  for (const Endpoint& endpoint : endpoints_)
    if (!endpoint.connecting && endpoint.retry_at > now) when = std::min(when, endpoint.retry_at);
  timer_ = transport_.executor().post_at(when, [this] { connect_next(); });
}

void Balancer::on_connected(Endpoint& endpoint, const absl::Status& status) {
  endpoint.connecting = false;
  if (status.ok()) {
    endpoint.backoff.reset();
    connection_error_ = absl::OkStatus();
    serve_waiting();
    return;
  }
  connection_error_ = status;
  const env::Instant now = transport_.executor().now();
  endpoint.retry_at = now + endpoint.backoff.next(now);
  if (waiting_.empty()) return;
  transport_.executor().cancel(timer_);
  connect_next();
}

void Balancer::serve_waiting() {
  // Calls that must wait again get a new ticket.
  const uint64_t last = last_ticket_;
  while (!waiting_.empty() && waiting_.begin()->first <= last) {
    Channel* channel = next_connected();
    if (channel == nullptr) return;
    Ready ready = std::move(waiting_.begin()->second);
    waiting_.erase(waiting_.begin());
    ready(*channel);
  }
}

}  // namespace holdfast::client
