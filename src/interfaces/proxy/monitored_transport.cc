#include "proxy/monitored_transport.h"

#include <algorithm>
#include <chrono>
#include <string_view>
#include <utility>

#include "base/errors.h"
#include "base/url.h"
#include "env/backoff.h"

namespace holdfast::proxy {

namespace {

constexpr env::Duration kProbeInterval = std::chrono::seconds(1);
// An election or a short stall fails fewer probes in a row.
constexpr int kFailedProbesMax = 3;
constexpr std::string_view kServingResponse = "\x08\x01";  // grpc.health.v1.HealthCheckResponse{status: SERVING}

absl::Status watches_move() { return absl::UnavailableError("holdfast: another member is healthier"); }

}  // namespace

class MonitoredTransport::Endpoint final : public client::Channel {
 public:
  Endpoint(MonitoredTransport& transport, std::string name, std::unique_ptr<client::Channel> channel)
      : transport_(transport), name_(std::move(name)), channel_(std::move(channel)) {
    transport_.endpoints_.push_back(this);
  }
  ~Endpoint() override {
    if (probe_) probe_->cancel();
    std::erase(transport_.endpoints_, this);
  }

  void connect(UniqueFunction<void(const absl::Status&)> done) override {
    if (is_avoided()) return postponed_.push_back(std::move(done));
    channel_->connect([this, done = std::move(done)](const absl::Status& status) mutable {
      in_use_ = status.ok();
      done(status);
    });
  }
  bool connected() const override { return in_use_ && channel_->connected(); }
  std::shared_ptr<client::TransportCall> start(client::CallHead head,
                                               std::shared_ptr<client::CallEvents> events) override {
    if (head.path != "/etcdserverpb.Watch/Watch") return channel_->start(std::move(head), std::move(events));
    const auto watch = std::make_shared<WatchStream>(*this, std::move(events));
    watch->call = channel_->start(std::move(head), watch);
    watches_.push_back(watch);
    return watch;
  }

  bool is_healthy() const { return has_passed_ && channel_->connected(); }

  // Sends a probe, unless the last one is still unanswered.
  void probe() {
    const bool was_silent = !std::exchange(has_sent_events_, false);
    if (!channel_->connected()) {
      record_failure();
      reconnect();
    } else if (!probe_) {
      probe_ = channel_->start({.path = "/grpc.health.v1.Health/Check", .metadata = {{"hasleader", "true"}}},
                               std::make_shared<ProbeEvents>(*this));
      probe_->write("");
      probe_->half_close();
    } else if (was_silent) {  // otherwise the response may be behind the events
      record_failure();
    }
  }

  // Takes the endpoint out of use, or back into it.
  void update() {
    std::erase_if(watches_, [](const auto& watch) { return watch.expired(); });
    if (is_avoided()) {
      withdraw();
      for (const auto& each : std::exchange(watches_, {}))
        if (const auto watch = each.lock()) watch->interrupt();
    } else {
      for (auto& done : std::exchange(postponed_, {})) connect(std::move(done));
    }
  }

 private:
  class ProbeEvents final : public client::CallEvents {
   public:
    explicit ProbeEvents(Endpoint& endpoint) : endpoint_(endpoint) {}
    void on_message(std::string_view message) override { serving_ = message == kServingResponse; }
    void on_end(const absl::Status& status, Sent) override {
      endpoint_.probe_.reset();
      // A gRPC proxy has no health service.
      if (!serving_ && !absl::IsUnimplemented(status)) return endpoint_.record_failure();
      endpoint_.has_passed_ = true;
      endpoint_.failures_ = 0;
    }

   private:
    Endpoint& endpoint_;
    bool serving_ = false;
  };

  // Stands between a watch stream and its owner.
  class WatchStream final : public client::TransportCall, public client::CallEvents {
   public:
    WatchStream(Endpoint& endpoint, std::shared_ptr<client::CallEvents> events)
        : endpoint_(endpoint), events_(std::move(events)) {}

    void write(std::string message) override { call->write(std::move(message)); }
    void half_close() override { call->half_close(); }
    void pause() override { call->pause(); }
    void resume() override { call->resume(); }
    void cancel() override {
      events_.reset();
      call->cancel();
    }

    void on_message(std::string_view message) override {
      endpoint_.has_sent_events_ = true;
      if (const auto events = events_) events->on_message(message);
    }
    // A client that requires a leader learns of its loss only if no other member has one.
    void on_end(const absl::Status& status, Sent sent) override {
      const bool moves = is(status, EtcdError::no_leader) && endpoint_.has_lost_leader();
      if (const auto events = std::exchange(events_, nullptr)) events->on_end(moves ? watches_move() : status, sent);
    }
    void interrupt() {
      call->cancel();
      on_end(watches_move(), Sent::maybe);
    }

    std::shared_ptr<client::TransportCall> call;  // shared with the channel

   private:
    Endpoint& endpoint_;
    std::shared_ptr<client::CallEvents> events_;  // shared with the owner; null after the end
  };

  bool is_avoided() const { return failures_ == kFailedProbesMax && transport_.has_healthy_endpoint(); }

  void record_failure() {
    has_passed_ = false;
    failures_ = std::min(failures_ + 1, kFailedProbesMax);
  }

  // Returns true if another endpoint takes over.
  bool has_lost_leader() {
    has_passed_ = false;
    failures_ = kFailedProbesMax;
    if (!is_avoided()) return false;
    withdraw();
    return true;
  }

  void withdraw() {
    if (std::exchange(in_use_, false))
      transport_.log_.warn("avoiding an endpoint that has no leader or doesn't respond", {{"endpoint", name_}});
  }

  // The balancer connects only when it has calls, but watches need a healthy endpoint to move to.
  void reconnect() {
    if (is_connecting_ || transport_.executor().now() < retry_at_) return;
    is_connecting_ = true;
    in_use_ = false;
    channel_->connect([this](const absl::Status& status) {
      is_connecting_ = false;
      const env::Instant now = transport_.executor().now();
      if (status.ok()) return backoff_.reset();
      retry_at_ = now + backoff_.next(now);
    });
  }

  MonitoredTransport& transport_;
  const std::string name_;
  std::vector<UniqueFunction<void(const absl::Status&)>> postponed_;  // calls of connect() while it is avoided
  std::vector<std::weak_ptr<WatchStream>> watches_;
  std::shared_ptr<client::TransportCall> probe_;  // shared with the channel; null unless a response is awaited
  env::Backoff backoff_{kProbeInterval, 5 * kProbeInterval};
  env::Instant retry_at_{};
  int failures_ = 0;              // probes in a row, up to kFailedProbesMax
  bool has_passed_ = false;       // the last probe
  bool has_sent_events_ = false;  // since the last call of probe()
  bool is_connecting_ = false;
  // Only connect() sets it, because the balancer wouldn't otherwise pass its waiting calls to this endpoint.
  bool in_use_ = false;
  const std::unique_ptr<client::Channel> channel_;
};

MonitoredTransport::MonitoredTransport(client::Transport& inner, Logger& log) : inner_(inner), log_(log) {
  probe_later();
}

MonitoredTransport::~MonitoredTransport() { inner_.executor().cancel(timer_); }

absl::StatusOr<std::unique_ptr<client::Channel>> MonitoredTransport::open(const std::string& endpoint) {
  ASSIGN_OR_RETURN(std::unique_ptr<client::Channel> channel, inner_.open(endpoint));
  return std::make_unique<Endpoint>(*this, without_url_secrets(endpoint), std::move(channel));
}

void MonitoredTransport::probe_later() {
  timer_ = inner_.executor().post_after(kProbeInterval, [this] {
    if (endpoints_.size() > 1)
      for (Endpoint* endpoint : endpoints_) endpoint->probe();
    for (Endpoint* endpoint : endpoints_) endpoint->update();
    probe_later();
  });
}

bool MonitoredTransport::has_healthy_endpoint() const { return std::ranges::any_of(endpoints_, &Endpoint::is_healthy); }

}  // namespace holdfast::proxy
