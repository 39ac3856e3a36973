#include "sim/library_client.h"

#include <algorithm>
#include <deque>
#include <utility>

#include "api/failover.h"
#include "apply/serialize.h"
#include "base/check.h"
#include "base/errors.h"
#include "rpc.pb.h"

namespace holdfast::sim {

namespace pb = etcdserverpb;

namespace {

std::string_view method_name(std::string_view path) { return path.substr(path.rfind('/') + 1); }

template <class Message>
std::unique_ptr<Message> decode_owned(const std::string& bytes) {
  return std::make_unique<Message>(decode<Message>(bytes));
}

void serve_auth_call(api::Auth& auth, const api::CallContext& context, std::string_view method,
                     const std::string& bytes, api::Done done) {
  if (method == "Authenticate")
    return auth.authenticate(context, decode_owned<pb::AuthenticateRequest>(bytes), std::move(done));
  if (method == "UserAdd") return auth.user_add(context, decode_owned<pb::AuthUserAddRequest>(bytes), std::move(done));
  if (method == "UserChangePassword")
    return auth.user_change_password(context, decode_owned<pb::AuthUserChangePasswordRequest>(bytes), std::move(done));
  for (const api::CommandRow& row : api::commands())
    if (row.name.starts_with("Auth") && row.name.ends_with(method))
      return auth.execute(context, row.command, bytes, std::move(done));
  CHECK(false, "the simulator doesn't serve {}", method);
}

api::ResponseDone reading_slowly(Machine& machine, api::Done done) {
  return [&machine, done = std::move(done)](absl::StatusOr<api::EncodedResponse>&& response) mutable {
    if (!response.ok()) return done(response.status());
    if (response->pieces == nullptr) return done(std::move(response->bytes));
    read_slowly(machine, std::move(response->pieces), std::move(done));
  };
}

// Reads the remaining chunks, and joins them with those in `bytes` to one RangeResponse.
void read_chunks(Machine& machine, std::unique_ptr<api::ResponseStream> stream, std::string bytes, api::Done done) {
  api::ResponseStream& chunks = *stream;
  if (chunks.is_done()) return done(apply::serialize(decode<pb::RangeStreamResponse>(bytes).range_response()));
  chunks.next([&machine, stream = std::move(stream), bytes = std::move(bytes),
               done = std::move(done)](absl::StatusOr<std::string> chunk) mutable {
    if (!chunk.ok()) return done(chunk.status());
    machine.rpc().post_after(
        draw_read_time(machine) / 100,
        [&machine, stream = std::move(stream), bytes = std::move(bytes) + *chunk, done = std::move(done)]() mutable {
          read_chunks(machine, std::move(stream), std::move(bytes), std::move(done));
        });
  });
}

void serve_range(Machine& machine, const api::CallContext& context, const api::RangeView& range, api::Done done) {
  api::Kv& kv = machine.member().services().kv;
  if (!range.has_default_order() || machine.process()->scheduler().random().chance(7, 8))
    return kv.range(context, range, limits::kOwnRequest, reading_slowly(machine, std::move(done)));
  kv.range_stream(context, range, limits::kOwnRequest, [&machine, done = std::move(done)](auto stream) mutable {
    stream.ok() ? read_chunks(machine, *std::move(stream), {}, std::move(done)) : done(stream.status());
  });
}

}  // namespace

void serve_call(Machine& machine, const api::CallContext& context, std::string_view path, std::string request,
                Responded responded) {
  // Shared with the callback, because views refer to it until then.
  const auto kept = std::make_shared<const std::string>(std::move(request));
  const std::string& bytes = *kept;
  const std::string_view method = method_name(path);
  UniqueFunction<void(const absl::Status&)> on_status;
  if (machine.world().writes && method != "Range") on_status = machine.world().writes(machine, method, bytes);
  api::Done done = [kept, on_status = std::move(on_status),
                    responded = std::move(responded)](absl::StatusOr<std::string> response) mutable {
    if (on_status) on_status(response.status());
    responded(std::move(response));
  };
  const api::Services to = machine.member().services();
  if (method == "Put") {
    const auto request = api::parse_put(bytes);
    CHECK(request.has_value(), "the client library sent a malformed Put");
    return to.kv.put(context, *request, reading_slowly(machine, std::move(done)));
  }
  if (method == "Range") return serve_range(machine, context, *api::parse_range(bytes), std::move(done));
  if (method == "Txn")
    return to.kv.txn(context, decode_owned<pb::TxnRequest>(bytes), bytes, limits::kOwnRequest,
                     reading_slowly(machine, std::move(done)));
  if (method == "DeleteRange")
    return to.kv.delete_range(context, decode<pb::DeleteRangeRequest>(bytes), bytes,
                              reading_slowly(machine, std::move(done)));
  if (method == "Compact") return to.kv.compact(context, decode<pb::CompactionRequest>(bytes), bytes, std::move(done));
  if (method == "LeaseGrant")
    return to.lease.grant(context, decode<pb::LeaseGrantRequest>(bytes), bytes, std::move(done));
  if (method == "LeaseRevoke")
    return to.lease.revoke(context, decode<pb::LeaseRevokeRequest>(bytes), bytes, std::move(done));
  if (method == "LeaseKeepAlive")
    return to.lease.keep_alive(context, LeaseId(decode<pb::LeaseKeepAliveRequest>(bytes).id()), std::move(done));
  if (method == "LeaseTimeToLive")
    return to.lease.time_to_live(context, decode<pb::LeaseTimeToLiveRequest>(bytes), limits::kOwnRequest,
                                 std::move(done));
  if (method == "Defragment") return to.maintenance.defragment(context, limits::kOwnRequest, std::move(done));
  if (method == "Alarm") return to.maintenance.alarm(context, decode<pb::AlarmRequest>(bytes), bytes, std::move(done));
  serve_auth_call(to.auth, context, method, bytes, std::move(done));
}

namespace {

using Sent = client::CallEvents::Sent;

// How long a client may need to notice that a connection is dead, or that a machine doesn't respond to a dial.
constexpr env::Duration kNoticeMax = std::chrono::seconds(1);

// What the connections of one client share.
struct ClientHost {
  SimScheduler& scheduler;
  env::Executor& executor;
  const ClientKnobs knobs;
  Random random;

  env::Duration up_to(env::Duration most) { return env::Duration(random.between(20'000, most.count())); }
  env::Duration travel() { return up_to(std::chrono::milliseconds(1)); }
};

class SimCall;

// Carries tasks between a client and one process of a machine. Shared by its channel, its calls and its messages.
class SimConnection : public std::enable_shared_from_this<SimConnection> {
 public:
  SimConnection(ClientHost& host, Machine& machine) : host(host), machine(machine), start_(machine.starts()) {}

  bool is_open() const { return open_; }
  bool member_stops() const { return machine.starts() == start_ && machine.stopping(); }

  void add(std::shared_ptr<SimCall> call) {
    calls_.push_back(std::move(call));
    check_later();
  }
  void remove(const SimCall& call) {
    std::erase_if(calls_, [&](const auto& other) { return other.get() == &call; });
  }
  // Ends all calls: with UNAVAILABLE, or without an event.
  void fail();
  void close();

  // Runs `task` on the member's RPC executor, unless it is lost.
  void to_member(Task task) {
    if (loses(host.knobs.lost_request_ppm)) return;
    last_request_ = std::max(last_request_, host.scheduler.now()) + host.travel();
    host.scheduler.at(last_request_, [self = shared_from_this(), task = std::move(task)]() mutable {
      if (self->member_serves()) return self->machine.rpc().post(std::move(task));
      if (self->host.random.chance(1, 2)) self->host.executor.post([self] { self->fail(); });  // a reset
    });
  }
  // Runs `task` on the client's executor, unless it is lost. Must be called in a task of the member.
  void to_client(Task task) {
    if (loses(host.knobs.lost_response_ppm)) return;
    last_response_ = std::max(last_response_, machine.process()->effect_time()) + host.travel();
    host.scheduler.at(last_response_, [&executor = host.executor, task = std::move(task)]() mutable {
      executor.post(std::move(task));
    });
  }

  ClientHost& host;
  Machine& machine;

 private:
  bool member_serves() const { return machine.starts() == start_ && machine.serving(); }
  bool loses(uint32_t ppm) { return cut_ = cut_ || (machine.loses_messages && host.random.chance(ppm, 1'000'000)); }
  void check_later() {
    if (calls_.empty() || checking_) return;
    checking_ = true;
    host.executor.post_after(host.up_to(kNoticeMax), [self = shared_from_this()] {
      self->checking_ = false;
      self->cut_ || !self->member_serves() ? self->fail() : self->check_later();
    });
  }

  const uint64_t start_;
  std::vector<std::shared_ptr<SimCall>> calls_;  // in progress; shared with the library
  env::Instant last_request_{0};                 // times of arrival
  env::Instant last_response_{0};
  bool open_ = true;  // as far as the client knows
  bool cut_ = false;
  bool checking_ = false;
};

// Both ends of a call. Shared by the library, the connection and the call's messages.
class SimCall final : public client::TransportCall, public std::enable_shared_from_this<SimCall> {
 public:
  SimCall(std::shared_ptr<SimConnection> connection, client::CallHead head, std::shared_ptr<client::CallEvents> events)
      : connection_(std::move(connection)), head_(std::move(head)), events_(std::move(events)) {}

  // --- the client's end ---

  void write(std::string message) override {
    if (events_ == nullptr) return;
    const bool is_first_write = !written_;
    written_ = true;
    // A member that stops announces which calls it hasn't accepted (GOAWAY).
    if (is_first_write && connection_->member_stops()) {
      return connection_->host.executor.post([self = shared_from_this()] {
        self->end(absl::UnavailableError("the connection is draining"), Sent::no);
        self->connection_->fail();
      });
    }
    connection_->to_member([self = shared_from_this(), message = std::move(message)]() mutable {
      self->requests_.push_back(std::move(message));
      if (self->requests_.size() == 1) self->serve_next();
    });
  }
  // The library calls it before its only request has arrived, or never.
  void half_close() override { unary_ = true; }
  void cancel() override {
    const auto keep = shared_from_this();
    events_ = nullptr;
    connection_->remove(*this);
  }
  void pause() override { paused_ = true; }
  void resume() override {
    paused_ = false;
    report_drained();
  }
  void end(const absl::Status& status, Sent sent) {
    const auto events = events_;
    cancel();
    if (events != nullptr) events->on_end(status, sent);
  }

 private:
  void receive(const std::string& message) {
    if (const auto events = events_) events->on_message(message);
  }
  void report_drained() {
    if (watch_ != nullptr && events_ != nullptr)
      connection_->to_member([self = shared_from_this()] { self->watch_->on_drained(); });
  }

  // --- the member's end ---

  Machine& machine() const { return connection_->machine; }
  std::optional<std::string_view> metadata(std::string_view key) const {
    for (const auto& [name, value] : head_.metadata)
      if (name == key) return value;
    return std::nullopt;
  }

  // The checks of rpc::CallGate.
  absl::Status admit() const {
    const consensus::MemberInfo& member = machine().member().info();
    if (member.is_restricted_learner() &&
        !(method_name(head_.path) == "Range" && api::parse_range(requests_.front())->serializable))
      return error(EtcdError::not_supported_for_learner);
    return metadata("hasleader") && !member.leader() ? error(EtcdError::no_leader) : absl::OkStatus();
  }

  // Serves the first of `requests_`. It stays queued until its response is sent, or forever after an error.
  void serve_next() {
    if (const absl::Status status = admit(); !status.ok()) return respond(status);
    env::Executor& executor = machine().rpc();
    const server::Authenticator& authenticator = machine().member().authenticator();
    const auto token = metadata("token");
    const auto caller = authenticator.identify({.token = token, .certificate = {}});
    api::CallContext context{.reply_on = &executor};
    if (head_.timeout) {
      context.deadline = executor.now() + *head_.timeout;
      context.refuse_at = api::refusal_time(executor.now(), context.deadline);
    }
    if (!caller.ok() && token && authenticator.is_early(*token) && !has_awaited_logins_) {
      has_awaited_logins_ = true;
      return authenticator.await_logins(context, [self = shared_from_this()](const absl::Status& status) {
        status.ok() ? self->serve_next() : self->respond(status);
      });
    }
    if (method_name(head_.path) == "Watch") {
      serve_watch(decode<pb::WatchRequest>(requests_.front()), caller);
      return proceed();
    }
    if (!caller.ok()) return respond(caller.status());
    context.caller = *caller;
    serve_call(
        machine(), context, head_.path, std::move(requests_.front()),
        [self = shared_from_this()](absl::StatusOr<std::string> response) { self->respond(std::move(response)); });
  }
  void proceed() {
    requests_.pop_front();
    if (!requests_.empty()) serve_next();
  }
  void respond(absl::StatusOr<std::string> response) {
    const bool last = unary_ || !response.ok();
    connection_->to_client([self = shared_from_this(), response = std::move(response), last] {
      if (response.ok()) self->receive(*response);
      if (last) self->end(response.status(), Sent::maybe);
    });
    if (!last) proceed();
  }

  void serve_watch(const pb::WatchRequest& request, const absl::StatusOr<auth::Caller>& caller) {
    if (watch_ == nullptr) {
      watch_ = std::make_shared<SlowWatchStream>(
          machine(),
          SlowWatchStream::Client{[this](absl::StatusOr<std::string> response) { send(std::move(response)); },
                                  [this] { return paused_ || in_flight_ >= window_; }});
      window_ = connection_->host.random.chance(1, 2) ? 1 : SIZE_MAX;
    }
    watch::WatchHub& hub = watch_->hub();
    if (request.has_progress_request()) return hub.request_progress(watch_->stream());
    if (request.has_cancel_request()) return hub.cancel(watch_->stream(), request.cancel_request().watch_id());
    const pb::WatchCreateRequest& create = request.create_request();
    const absl::Status status =
        caller.ok() ? machine().member().services().watch.may_watch(*caller, create.key(), create.range_end())
                    : caller.status();
    if (!status.ok()) return hub.refuse(watch_->stream(), message(status));
    hub.create(watch_->stream(), {.key = create.key(),
                                  .end = create.range_end(),
                                  .start = Revision(create.start_revision()),
                                  .prev_kv = create.prev_kv(),
                                  .fragment = create.fragment(),
                                  .progress_notify = create.progress_notify()});
  }
  void send(absl::StatusOr<std::string> response) {
    if (events_ == nullptr) return;
    if (!response.ok()) return respond(response.status());
    ++in_flight_;
    connection_->to_client([self = shared_from_this(), message = *std::move(response)] {
      if (self->in_flight_-- == self->window_) self->report_drained();
      self->receive(message);
    });
  }

  const std::shared_ptr<SimConnection> connection_;
  const client::CallHead head_;
  std::shared_ptr<client::CallEvents> events_;  // shared with the library; null after the end
  bool written_ = false;
  bool unary_ = false;
  bool paused_ = false;

  std::deque<std::string> requests_;
  bool has_awaited_logins_ = false;
  std::shared_ptr<SlowWatchStream> watch_;  // null for other calls
  size_t in_flight_ = 0;                    // watch responses
  size_t window_ = SIZE_MAX;                // this many of them fill the outbox
};

void SimConnection::fail() {
  open_ = false;
  for (const auto& call : std::vector(calls_)) call->end(absl::UnavailableError("connection lost"), Sent::maybe);
}

void SimConnection::close() {
  open_ = false;
  for (const auto& call : std::vector(calls_)) call->cancel();
}

class SimChannel final : public client::Channel {
 public:
  SimChannel(ClientHost& host, Machine& machine) : host_(host), machine_(machine) {}
  ~SimChannel() override {
    host_.executor.cancel(dial_);
    if (connection_ != nullptr) connection_->close();
  }

  void connect(UniqueFunction<void(const absl::Status&)> done) override {
    waiting_.push_back(std::move(done));
    if (waiting_.size() > 1) return;
    const bool prompt = machine_.serving() || host_.random.chance(1, 2);
    dial_ = host_.executor.post_after(prompt ? host_.travel() : host_.up_to(kNoticeMax), [this] {
      if (!connected() && machine_.serving()) connection_ = std::make_shared<SimConnection>(host_, machine_);
      const absl::Status status = connected() ? absl::OkStatus() : absl::UnavailableError("connection refused");
      for (auto& tell : std::exchange(waiting_, {})) tell(status);
    });
  }
  bool connected() const override { return connection_ != nullptr && connection_->is_open(); }
  std::shared_ptr<client::TransportCall> start(client::CallHead head,
                                               std::shared_ptr<client::CallEvents> events) override {
    CHECK(connected());
    auto call = std::make_shared<SimCall>(connection_, std::move(head), std::move(events));
    connection_->add(call);
    return call;
  }

 private:
  ClientHost& host_;
  Machine& machine_;
  std::shared_ptr<SimConnection> connection_;  // shared with its calls
  std::vector<UniqueFunction<void(const absl::Status&)>> waiting_;
  env::TimerId dial_ = 0;
};

class SimTransport final : public client::Transport {
 public:
  SimTransport(SimProcess& process, std::vector<std::unique_ptr<Machine>>& machines, const ClientKnobs& knobs)
      : host_{process.scheduler(), process.add_executor("client"), knobs, Random(process.random().next())},
        machines_(machines) {}

  env::Executor& executor() override { return host_.executor; }
  absl::StatusOr<std::unique_ptr<client::Channel>> open(const std::string& endpoint) override {
    for (const auto& machine : machines_)
      if (machine->name() == endpoint) return std::make_unique<SimChannel>(host_, *machine);
    return invalid_argument("no machine has the name " + endpoint);
  }

 private:
  ClientHost host_;
  std::vector<std::unique_ptr<Machine>>& machines_;
};

}  // namespace

LibraryClient::LibraryClient(SimScheduler& scheduler, std::vector<std::unique_ptr<Machine>>& machines,
                             const ClientKnobs& knobs, uint64_t seed, const std::string& user)
    : clock_(scheduler),
      process_(scheduler, clock_, {.seed = seed}),
      transport_(std::make_unique<SimTransport>(process_, machines, knobs)) {
  // A failed CHECK in the library ends the run.
  process_.on_death([](const std::string& message) { throw ProcessDied{"a client died: " + message}; });
  client::Options options;
  options.endpoints.clear();
  for (size_t i = 0; i < machines.size(); ++i)
    options.endpoints.push_back(machines[(seed % machines.size() + i) % machines.size()]->name());
  options.user = user;
  if (!user.empty()) options.password = kPassword;
  library_ = std::make_unique<client::AsyncClient>(*transport_, std::move(options));
}

LibraryClient::~LibraryClient() { process_.kill(); }

void LibraryClient::call(EncodedRequest request, client::CallOptions options, Responded done) {
  auto ended = [this, done = std::move(done)](const absl::Status& status, std::string_view bytes) mutable {
    if (!process_.alive()) return;
    status.ok() ? done(std::string(bytes)) : done(status);
  };
  transport_->executor().post(
      [this, request = std::move(request), options = std::move(options), ended = std::move(ended)]() mutable {
        library_->unary(std::move(request), options, std::move(ended));
      });
}

}  // namespace holdfast::sim
