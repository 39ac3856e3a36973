// Transport for a blocking Client, whose server is a function of the test.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <utility>

#include "net/io_thread.h"
#include "os/system.h"
#include "test/client/client/fake_transport.h"

namespace holdfast::client {

class ScriptedTransport final : public Transport {
 public:
  // `script` runs on the client's thread, once for each call, after the call's first message.
  using Script = std::function<void(FakeCall&)>;
  explicit ScriptedTransport(Script script) : script_(std::move(script)) { pool_.start(); }
  env::Executor& executor() override { return pool_.at(0); }
  absl::StatusOr<std::unique_ptr<Channel>> open(const std::string&) override {
    return std::make_unique<ScriptedChannel>(*this);
  }

 private:
  struct ScriptedChannel final : Channel {
    explicit ScriptedChannel(ScriptedTransport& owner) : transport(owner) {}
    void connect(UniqueFunction<void(const absl::Status&)> done) override {
      transport.executor().post([done = std::move(done)]() mutable { done(absl::OkStatus()); });
    }
    bool connected() const override { return true; }
    std::shared_ptr<TransportCall> start(CallHead head, std::shared_ptr<CallEvents> events) override {
      const auto call = std::make_shared<FakeCall>(transport.executor(), std::move(head), std::move(events));
      transport.executor().post([&script = transport.script_, call] { script(*call); });
      return call;
    }
    ScriptedTransport& transport;
  };
  const Script script_;
  os::SystemClock clock_;
  net::IoPool pool_{clock_, 1, "test"};
};

template <class Response>
void finish_with(FakeCall& call, const Response& response) {
  call.respond(response);
  call.end(absl::OkStatus());
}

}  // namespace holdfast::client
