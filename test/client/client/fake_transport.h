// Fake transport that simulates servers without a network. Each test decides how they respond and when they are down.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/errors.h"
#include "client/transport.h"
#include "test/manual_executor.h"

namespace holdfast::client {

// A call as the server sees it.
class FakeCall final : public TransportCall, public std::enable_shared_from_this<FakeCall> {
 public:
  FakeCall(env::Executor& executor, CallHead request_head, std::shared_ptr<CallEvents> events)
      : head(std::move(request_head)), executor_(executor), events_(std::move(events)) {}

  void write(std::string message) override { messages.push_back(std::move(message)); }
  void half_close() override { half_closed = true; }
  void cancel() override { events_.reset(); }
  void pause() override {}
  void resume() override {}

  template <class Message>
  void respond(const Message& message) {
    executor_.post([self = shared_from_this(), bytes = message.SerializeAsString()] {
      if (const auto events = self->events_) events->on_message(bytes);
    });
  }
  void end(const absl::Status& status, CallEvents::Sent sent = CallEvents::Sent::maybe) {
    executor_.post([self = shared_from_this(), status, sent] {
      if (const auto events = std::exchange(self->events_, nullptr)) events->on_end(status, sent);
    });
  }
  template <class Message>
  Message request(size_t i = 0) const {
    Message message;
    if (i < messages.size()) message.ParseFromString(messages[i]);
    return message;
  }
  std::string metadata(std::string_view name) const {
    for (const auto& [key, value] : head.metadata)
      if (key == name) return value;
    return "";
  }
  bool open() const { return events_ != nullptr; }

  const CallHead head;
  std::vector<std::string> messages;
  bool half_closed = false;

 private:
  env::Executor& executor_;
  std::shared_ptr<CallEvents> events_;
};

struct FakeServer {
  bool up = true;
  int connections = 0;
  std::vector<std::shared_ptr<FakeCall>> calls;  // all that have arrived

  // Breaks the connections.
  void stop() {
    up = false;
    ++epoch;
    for (const auto& call : calls) call->end(make_status(absl::StatusCode::kUnavailable, "EOF"));
  }
  FakeCall& last() { return *calls.back(); }
  int epoch = 0;
};

class FakeTransport final : public Transport {
 public:
  env::Executor& executor() override { return tasks; }
  absl::StatusOr<std::unique_ptr<Channel>> open(const std::string& endpoint) override {
    if (endpoint == "bad") return invalid_argument("bad endpoint");
    return std::make_unique<FakeChannel>(tasks, servers[endpoint]);
  }

  void run() { tasks.run(); }
  void pass(env::Duration time) {
    const int64_t end = clock.now().nanoseconds + time.count();
    run();
    while (tasks.next_timer() <= end) {
      clock.set(std::max(tasks.next_timer(), clock.now().nanoseconds));
      run();
    }
    clock.set(end);
  }

  ManualClock clock;
  ManualExecutor tasks{clock};
  std::map<std::string, FakeServer> servers;

 private:
  class FakeChannel final : public Channel {
   public:
    FakeChannel(ManualExecutor& tasks, FakeServer& server) : tasks_(tasks), server_(server) {}
    void connect(UniqueFunction<void(const absl::Status&)> done) override {
      tasks_.post([this, alive = std::weak_ptr(alive_), done = std::move(done)]() mutable {
        if (alive.expired()) return;
        epoch_ = server_.up ? server_.epoch : -1;
        if (server_.up) ++server_.connections;
        done(server_.up ? absl::OkStatus() : make_status(absl::StatusCode::kUnavailable, "connection refused"));
      });
    }
    bool connected() const override { return server_.up && epoch_ == server_.epoch; }
    std::shared_ptr<TransportCall> start(CallHead head, std::shared_ptr<CallEvents> events) override {
      server_.calls.push_back(std::make_shared<FakeCall>(tasks_, std::move(head), std::move(events)));
      return server_.calls.back();
    }

   private:
    ManualExecutor& tasks_;
    FakeServer& server_;
    int epoch_ = -1;
    const std::shared_ptr<int> alive_ = std::make_shared<int>();
  };
};

}  // namespace holdfast::client
