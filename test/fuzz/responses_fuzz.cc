// Gives the gRPC proxy and the client library odd responses from their cluster: well-formed messages with any content,
// raw bytes, and errors, in any order. There must be no crash and no endless loop.
#include <algorithm>
#include <deque>

#include "client/candidate.h"
#include "proxy/forwarder.h"
#include "proxy/keep_alive_proxy.h"
#include "proxy/watch_proxy.h"
#include "test/client/client/fake_transport.h"
#include "test/fuzz/fuzz_call.h"
#include "test/fuzz/fuzz_input.h"
#include "test/fuzz/fuzz_steps.h"

namespace {

using namespace holdfast;

// An encoded message, for FakeCall::respond().
struct Encoded {
  std::string SerializeAsString() const { return bytes; }  // NOLINT(readability-identifier-naming)
  std::string bytes;
};

class ProxyRun {
 public:
  explicit ProxyRun(FuzzInput input) : input_(input), settings_(input_.byte()) {
    if ((settings_ & 8) != 0) leasing_.emplace(client_, client::LeasingOptions{.prefix = "l/"});
    forwarder_.emplace(upstream_, proxy::Forwarder::Options{leasing_ ? &*leasing_ : nullptr, (settings_ & 2) != 0});
    forwarder_->register_on(server_);
    run_steps(thread_, [this] { return step(); });
  }

 private:
  client::Options options() const {
    client::Options options{.endpoints = {"one"}};
    options.monotonic_reads = (settings_ & 2) != 0;
    if ((settings_ & 1) != 0) options.user = options.password = "ann";
    return options;
  }

  bool step() {
    constexpr int kLastRounds = 6;
    transport_.run();
    if (!input_.empty()) {
      if (++round_ % 3 == 0) act();
      return true;
    }
    if (++last_rounds_ == kLastRounds / 2) calls_.clear();
    return last_rounds_ < kLastRounds;
  }

  void act() {
    const size_t action = input_.below(16);
    if (action == 0) {
      const std::chrono::milliseconds time(20 * input_.byte());
      pass_time(thread_, clock_, time);
      return transport_.pass(time);
    }
    if (action == 1) return use_library();
    if (action < 5) return start_call(action == 2 ? "token" : "");
    if (action < 7 && !calls_.empty()) return calls_[input_.below(calls_.size())]->proceed(input_);
    // The method comes first, so that an inserted call doesn't redirect the responses that follow.
    const std::string path = choose_path(input_);
    auto waiting = transport_.servers["one"].calls;
    std::erase_if(waiting, [](const auto& call) { return !call->open(); });
    const auto is_other = [&](const auto& call) { return call->head.path != path; };
    if (!std::ranges::all_of(waiting, is_other)) std::erase_if(waiting, is_other);
    if (waiting.empty()) return;
    client::FakeCall& call = *waiting[waiting.size() - 1 - input_.below(waiting.size())];
    const auto& method = method_at(call.head.path);
    using enum EtcdError;
    constexpr EtcdError kErrors[] = {no_leader, invalid_auth_token, user_empty,       compacted, lease_not_found,
                                     timeout,   auth_not_enabled,   permission_denied};
    if (action == 7) return call.end(error(kErrors[input_.below(std::size(kErrors))]));
    if (action == 8) return call.end(absl::OkStatus());
    call.respond(Encoded{action == 9 ? input_.bytes(input_.below(32)) : input_.message(*method.output_type())});
    if (!method.server_streaming()) call.end(absl::OkStatus());
  }

  void start_call(const std::string& token) {
    const std::string path = choose_path(input_);
    FuzzCall& call = *calls_.emplace_back(std::make_unique<FuzzCall>(server_, thread_, path, token));
    call.call->send(input_.message(*call.method.input_type()));
  }

  // Starts what the proxy doesn't use.
  void use_library() {
    const size_t choice = input_.below(5);
    if (choice == 0) return client_.sync({}, [](const absl::Status&) {});
    if (choice == 1) return observe(observers_.emplace_back(client_, watcher_, "a"));
    candidates_.emplace_back(client_, watcher_,
                             client::Candidate::Request{static_cast<client::Candidate::Goal>(choice - 2), "a", 1},
                             client::CallOptions(), [](const absl::Status&) {});
  }

  void observe(client::AsyncObserver& observer) {
    observer.next(leader_, std::chrono::seconds(4), [this, &observer](const absl::Status& status) {
      if (status.ok()) transport_.tasks.post([this, &observer] { observe(observer); });
    });
  }

  FuzzInput input_;
  const uint8_t settings_;
  const bool logs_messages_ = settings_ >= 240;  // rarely, because it is slow
  env::NullMetrics metrics_;
  NullLogger log_;
  ManualClock clock_;
  net::IoThread thread_{clock_, "fuzz"};
  grpc::GrpcServer server_{{}};
  client::FakeTransport transport_;
  client::AsyncClient client_{transport_, options()};
  proxy::Logins logins_;
  const proxy::Upstream upstream_{client_, metrics_, log_, logins_, (settings_ & 4) != 0 ? "a" : "", logs_messages_};
  std::optional<client::Leasing> leasing_;
  std::optional<proxy::Forwarder> forwarder_;
  proxy::WatchProxy watches_{upstream_, server_};
  proxy::KeepAliveProxy keep_alives_{upstream_, server_};
  client::Watcher watcher_{client_, {}};
  etcdserverpb::RangeResponse leader_;
  std::deque<client::AsyncObserver> observers_;
  std::deque<client::Candidate> candidates_;
  std::deque<std::unique_ptr<FuzzCall>> calls_;
  int round_ = 0, last_rounds_ = 0;
};

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  const ProxyRun run({data, size});
  return 0;
}
