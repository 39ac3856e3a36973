#include "client/async_client.h"

#include <algorithm>
#include <chrono>
#include <utility>

#include "base/errors.h"
#include "client/client.h"
#include "client/encoding.h"
#include "client/txn.h"
#include "env/backoff.h"
#include "fmt/format.h"

namespace holdfast::client {
namespace {

// CLI-03: about 25 ms after jitter. It doesn't grow, because the number of attempts is limited.
constexpr env::Duration kPauseBetweenRounds = std::chrono::milliseconds(28);
constexpr env::Duration kSyncTimeout = std::chrono::seconds(5);
// All calls wait for one login, so a member that never responds must not keep it. The timeout doubles after each
// attempt that expires, because checking a password can be slow.
constexpr env::Duration kLoginTimeoutMin = std::chrono::seconds(5), kLoginTimeoutMax = std::chrono::minutes(1);

// The time for a response, after the time for connecting. It includes 30 s to detect a dead connection, and a retry.
constexpr env::Duration kDefaultResponseTime = std::chrono::seconds(50);

constexpr const char* kApiVersion = "3.7";
constexpr const char* kConnectionError = "holdfast.client/connection";  // the payload that connection_error() returns

// True if an intermediary, such as etcd's proxy, says that it couldn't send the request.
bool is_unsent(const absl::Status& status) {
  return message(status) == "there is no address available" || message(status) == "there is no connection available";
}

bool reads_or_writes_keys(std::string_view path) {
  return path == "/etcdserverpb.KV/Range" || path == "/etcdserverpb.KV/Put" || path == "/etcdserverpb.KV/DeleteRange" ||
         path == "/etcdserverpb.KV/Txn";
}

bool only_reads(const AsyncClient::Request& request) {
  const std::string_view path = request.path;
  if (path != path_of<pb::TxnRequest>) return path == path_of<pb::RangeRequest>;
  pb::RequestOp txn;
  return parse_message(request.message, *txn.mutable_request_txn()) && written_ranges(txn).empty();
}

}  // namespace

std::optional<BoundedDuration> default_timeout_of(const Options& options) {
  if (options.request_timeout) return options.request_timeout->count() > 0 ? options.request_timeout : std::nullopt;
  if (options.connect_timeout.count() <= 0 || !options.leasing_prefix.empty()) return std::nullopt;
  return options.connect_timeout + kDefaultResponseTime;
}

// A call with all its attempts. It is the transport's listener for each of them.
class AsyncClient::RepeatedCall final : public TransportCall,
                                        public CallEvents,
                                        public std::enable_shared_from_this<RepeatedCall> {
 public:
  enum class Login : uint8_t { needed, none };
  RepeatedCall(AsyncClient& client, Request request, const CallOptions& options, Login login,
               std::shared_ptr<CallEvents> events)
      : client_(&client),
        request_(std::move(request)),
        options_(options),
        login_(login),
        ordered_(client.options_.monotonic_reads && reads_or_writes_keys(request_.path)),
        newest_revision_(client.newest_revision_),
        balancer_(client.balancer_for(options.endpoint)),
        events_(std::move(events)) {}

  void begin(absl::Status refused) {
    index = client_->calls_.size();
    client_->calls_.push_back(shared_from_this());
    if (refused.ok()) refused = client_->status_;
    if (refused.ok()) refused = balancer_->status();
    if (!refused.ok()) {
      timer_ = executor().post_after({}, [this, refused = std::move(refused)] {
        timer_ = 0;
        end(refused);
      });
      return;
    }
    const bool checks_connection = !options_.timeout && request_.connect_timeout.count() > 0;
    if (!options_.timeout) options_.timeout = request_.default_timeout;
    if (options_.timeout) {
      deadline_ = executor().now() + *options_.timeout;
      deadline_timer_ = executor().post_at(deadline_, [this] { on_deadline(); });
    }
    proceed();
    if (checks_connection) check_connection_later();
  }

  bool waits_for_login() const { return waits_for_login_; }

  // Called after each login.
  void on_login(const absl::Status& status) {
    if (!client_ || !waits_for_login_) return;
    waits_for_login_ = false;
    if (status.ok())
      proceed();
    else
      end(status);
  }

  void on_new_endpoints() {
    if (!client_ || ticket_ == 0) return;
    balancer_->forget(std::exchange(ticket_, 0));
    proceed();
  }

  void write(std::string message) override {
    if (call_)
      call_->write(std::move(message));
    else if (client_)
      unwritten_.push_back(std::move(message));
  }
  void half_close() override {
    half_closed_ = true;
    if (call_) call_->half_close();
  }
  void cancel() override {
    const auto keep = shared_from_this();
    if (client_) leave();
  }
  void pause() override {
    paused_ = true;
    if (call_) call_->pause();
  }
  void resume() override {
    paused_ = false;
    if (call_) call_->resume();
  }

  void end(const absl::Status& status) {
    if (!client_) return;
    const auto keep = shared_from_this();
    const auto events = leave();
    events->on_end(status, Sent::maybe);
  }

  size_t index = 0;  // in the client's list

 private:
  env::Executor& executor() { return client_->executor(); }

  void proceed() {
    if (login_ == Login::needed && !client_->has_token_) {
      waits_for_login_ = true;
      client_->log_in();
      return;
    }
    if (options_.endpoint.empty() && balancer_ != client_->balancer_ && client_->balancer_->status().ok())
      client_->release(std::exchange(balancer_, client_->balancer_));
    ticket_ = balancer_->wait([this](Channel& channel) { run(channel); });
  }

  void run(Channel& channel) {
    ticket_ = 0;
    CallHead head{.path = request_.path, .metadata = {{"client-api-version", kApiVersion}}, .timeout = {}};
    if (login_ == Login::needed) token_ = client_->token_;
    if (!token_.empty()) head.metadata.emplace_back("token", token_);
    if (options_.require_leader) head.metadata.emplace_back("hasleader", "true");
    head.metadata.insert(head.metadata.end(), options_.metadata.begin(), options_.metadata.end());
    // The login's timeout stays local. A server with a faster clock would end it first, and so fail all waiting calls.
    if (options_.timeout && login_ == Login::needed)
      head.timeout = std::max(deadline_ - executor().now(), env::Duration(1));
    call_ = channel.start(std::move(head), shared_from_this());
    was_sent_ = true;
    call_->write(request_.message);
    for (std::string& message : std::exchange(unwritten_, {})) call_->write(std::move(message));
    if (request_.body == Request::Body::complete || half_closed_) call_->half_close();
    if (paused_) call_->pause();
  }

  void on_message(std::string_view message) override {
    if (!client_) return;
    if (ordered_) {
      const int64_t revision = revision_of(message);
      // A write has an older revision if the cluster was restored. It mustn't be executed twice.
      outdated_ = revision < newest_revision_ && only_reads(request_);
      if (outdated_) return;
      client_->newest_revision_ = std::max(client_->newest_revision_, revision);
    }
    received_ = true;
    const auto events = events_;
    events->on_message(message);
  }

  void on_end(const absl::Status& status, Sent sent) override {
    if (!client_) return;
    call_.reset();
    // The server's reaction to the deadline can arrive before the timer has run.
    const bool is_late = options_.timeout && executor().now() >= deadline_;
    if (is_late && (absl::IsCancelled(status) || absl::IsUnavailable(status) || absl::IsUnknown(status)))
      return end(error(EtcdError::deadline_exceeded));
    if (std::exchange(outdated_, false)) {
      const absl::Status behind = failed_precondition(
          "etcdclient: no cluster members have a revision higher than the previously received revision");
      // With high probability, all endpoints have been tried by then (etcd client/v3/ordering).
      return attempts_ <= 5 * balancer_->size() ? repeat(behind) : end(behind);
    }
    if (status.ok() || received_ || request_.body == Request::Body::open) return end(status);
    if (sent == Sent::no || may_repeat(status) || (login_ == Login::needed && client_->renew_token(status, token_)))
      return repeat(status);
    end(status);
  }

  bool may_repeat(const absl::Status& status) const {
    // Learners refuse most calls. Another endpoint may be a voting member's.
    if (is(status, EtcdError::not_supported_for_learner)) return balancer_->size() > 1;
    return status.code() == absl::StatusCode::kUnavailable && (request_.retry == Retry::always || is_unsent(status));
  }

  void repeat(const absl::Status& status) {
    if (++attempts_ >= client_->options_.max_attempts) return end(status);
    timer_ = executor().post_after(client_->pause_after(attempts_, balancer_->size()), [this] {
      timer_ = 0;
      proceed();
    });
  }

  void check_connection_later() {
    connection_timer_ = executor().post_after(request_.connect_timeout, [this] {
      connection_timer_ = 0;
      const absl::Status failure = client_->connection_failure(waits_for_login_ ? "" : options_.endpoint);
      const bool was_sent = std::exchange(was_sent_, call_ != nullptr);
      failure.ok() || was_sent ? check_connection_later() : end(failure);
    });
  }

  void on_deadline() {
    deadline_timer_ = 0;
    absl::Status status = error(EtcdError::deadline_exceeded);
    if (const absl::Status& reason = balancer_->connection_error(); !call_ && !reason.ok())
      status.SetPayload(kConnectionError, absl::Cord(reason.message()));
    end(status);
  }

  // Cancels everything that could call this object. Returns the owner's events.
  std::shared_ptr<CallEvents> leave() {
    AsyncClient& client = *std::exchange(client_, nullptr);
    client.executor().cancel(timer_);
    client.executor().cancel(deadline_timer_);
    client.executor().cancel(connection_timer_);
    balancer_->forget(ticket_);
    if (call_) std::exchange(call_, nullptr)->cancel();
    client.release(std::move(balancer_));
    std::swap(client.calls_[index], client.calls_.back());
    client.calls_[index]->index = index;
    client.calls_.pop_back();
    return std::move(events_);
  }

  AsyncClient* client_;  // null after the end
  const Request request_;
  CallOptions options_;
  const Login login_;
  const bool ordered_;                   // see Options::monotonic_reads
  const int64_t newest_revision_;        // when the call began
  std::shared_ptr<Balancer> balancer_;   // shared with the client
  std::shared_ptr<CallEvents> events_;   // shared with the caller
  std::shared_ptr<TransportCall> call_;  // the current attempt; shared with the transport
  std::vector<std::string> unwritten_;
  std::string token_;
  env::Instant deadline_{};
  env::TimerId deadline_timer_ = 0;
  env::TimerId connection_timer_ = 0;
  env::TimerId timer_ = 0;
  uint64_t ticket_ = 0;
  size_t attempts_ = 0;
  bool waits_for_login_ = false;
  bool was_sent_ = false;  // since the last check of the connection, or still then
  bool received_ = false;
  bool outdated_ = false;  // the response was ignored
  bool half_closed_ = false;
  bool paused_ = false;
};

AsyncClient::AsyncClient(Transport& transport, Options options)
    : transport_(transport),
      options_(std::move(options)),
      balancer_(std::make_shared<Balancer>(transport, options_.endpoints, options_.health_check_interval)),
      login_timeout_(kLoginTimeoutMin),
      token_(options_.token),
      has_token_(!has_password()) {
  if (!options_.token.empty() && !(options_.user.empty() && options_.password.empty()))
    status_ = invalid_argument("Username/Password and Token configurations are mutually exclusive");
  if (options_.auto_sync_interval.count() > 0) sync_later();
}

AsyncClient::~AsyncClient() {
  closing_ = true;
  executor().cancel(sync_timer_);
  executor().cancel(retire_timer_);
  while (!calls_.empty()) {
    const auto call = calls_.back();
    call->end(make_status(absl::StatusCode::kCancelled, "context canceled"));
  }
}

std::shared_ptr<Balancer> AsyncClient::balancer_for(const std::string& endpoint) {
  if (endpoint.empty()) return balancer_;
  std::shared_ptr<Balancer>& dedicated = dedicated_[endpoint];  // shared as in the class
  if (!dedicated) dedicated = std::make_shared<Balancer>(transport_, std::vector{endpoint});
  return dedicated;
}

absl::Status AsyncClient::connection_failure(const std::string& endpoint) const {
  const auto dedicated = dedicated_.find(endpoint);
  const Balancer& balancer = *(dedicated == dedicated_.end() ? balancer_ : dedicated->second);
  const absl::Status& reason = balancer.connection_error();
  if (reason.ok() || balancer.is_connected()) return absl::OkStatus();
  absl::Status failure = absl::UnavailableError(fmt::format("etcdclient: can't connect: {}", message(reason)));
  failure.SetPayload(kConnectionError, absl::Cord(reason.message()));
  return failure;
}

void AsyncClient::set_endpoints(std::vector<std::string> endpoints) {
  options_.endpoints = std::move(endpoints);
  release(std::exchange(balancer_,
                        std::make_shared<Balancer>(transport_, options_.endpoints, options_.health_check_interval)));
  for (const auto& call : std::vector(calls_)) call->on_new_endpoints();
}

// The last reference is dropped in a task of its own, because one of the balancer's channels may be the caller.
void AsyncClient::release(std::shared_ptr<Balancer> balancer) {
  if (balancer.use_count() != 1) return;
  retired_.push_back(std::move(balancer));
  if (retire_timer_ != 0 || closing_) return;
  retire_timer_ = executor().post_after({}, [this] {
    retire_timer_ = 0;
    retired_.clear();
  });
}

void AsyncClient::sync(const CallOptions& options, UniqueFunction<void(const absl::Status&)> done) {
  pb::MemberListRequest request;
  request.set_linearizable(true);
  unary({.path = path_of<pb::MemberListRequest>,
         .retry = method_of(&request).retry,
         .message = serialize_small(request),
         .connect_timeout = options_.connect_timeout,
         .default_timeout = default_timeout_of(options_)},
        options, [this, done = std::move(done)](absl::Status status, std::string_view bytes) mutable {
          pb::MemberListResponse list;
          if (status.ok()) status = parse_response(bytes, list);
          if (!status.ok()) return done(status);
          std::vector<std::string> endpoints;
          for (const pb::Member& member : list.members())
            if (!member.name().empty() && !member.islearner())
              endpoints.insert(endpoints.end(), member.clienturls().begin(), member.clienturls().end());
          // One unusable endpoint would make all calls fail, including the next sync.
          std::erase_if(endpoints, [this](const std::string& endpoint) { return !transport_.open(endpoint).ok(); });
          if (endpoints.empty()) return done(failed_precondition("the members have no client URLs"));
          if (endpoints != options_.endpoints) set_endpoints(std::move(endpoints));
          done(status);
        });
}

void AsyncClient::sync_later() {
  if (closing_) return;
  sync_timer_ = executor().post_after(options_.auto_sync_interval, [this] {
    sync_timer_ = 0;
    sync({.timeout = kSyncTimeout}, [this](const absl::Status&) { sync_later(); });
  });
}

std::shared_ptr<TransportCall> AsyncClient::start(Request request, const CallOptions& options,
                                                  std::shared_ptr<CallEvents> events) {
  absl::Status refused;
  if (request.message.size() > options_.max_request_bytes)
    refused = request_too_large(request.message.size(), options_.max_request_bytes);
  if (closing_) refused = make_status(absl::StatusCode::kCancelled, "context canceled");
  auto call = std::make_shared<RepeatedCall>(*this, std::move(request), options, RepeatedCall::Login::needed,
                                             std::move(events));
  call->begin(std::move(refused));
  return call;
}

namespace {

class UnaryEvents final : public CallEvents {
 public:
  explicit UnaryEvents(AsyncClient::Done done) : done_(std::move(done)) {}
  void on_message(std::string_view message) override {
    if (++responses_ == 1) response_ = message;
  }
  // An empty response would be mistaken for a key that doesn't exist.
  void on_end(const absl::Status& status, Sent) override {
    if (!status.ok()) return done_(status, {});
    if (responses_ == 1) return done_(status, response_);
    done_(absl::InternalError(fmt::format("cardinality violation: a unary call got {} responses", responses_)), {});
  }

 private:
  AsyncClient::Done done_;
  std::string response_;
  size_t responses_ = 0;
};

}  // namespace

std::shared_ptr<TransportCall> AsyncClient::unary(Request request, const CallOptions& options, Done done) {
  return start(std::move(request), options, std::make_shared<UnaryEvents>(std::move(done)));
}

env::Duration AsyncClient::pause_after(size_t attempt, size_t endpoints) {
  const size_t quorum = endpoints / 2 + 1;
  if (attempt % quorum != 0) return {};
  return env::jittered(kPauseBetweenRounds, executor().now());
}

bool AsyncClient::renew_token(const absl::Status& error, const std::string& token) {
  const bool old_revision = is(error, EtcdError::auth_old_revision);
  if (!old_revision && !is(error, EtcdError::invalid_auth_token) && !is(error, EtcdError::user_empty)) return false;
  // A client authenticated by its certificate only has to retry the call.
  if (!has_password()) return old_revision && options_.token.empty();
  if (token == token_) has_token_ = false;
  return true;
}

void AsyncClient::log_in() {
  if (std::exchange(logging_in_, true)) return;
  pb::AuthenticateRequest request;
  request.set_name(options_.user);
  request.set_password(options_.password);
  const env::Instant deadline = executor().now() + login_timeout_;
  auto done = [this, deadline](const absl::Status& status, std::string_view bytes) {
    if (absl::IsDeadlineExceeded(status) && executor().now() >= deadline) return on_login_timeout();
    pb::AuthenticateResponse response;
    if (status.ok()) response.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()));
    on_login(status, response.token());
  };
  auto call =
      std::make_shared<RepeatedCall>(*this, Request{method_of(&request).path, Retry::always, serialize_small(request)},
                                     CallOptions{.timeout = login_timeout_}, RepeatedCall::Login::none,
                                     std::make_shared<UnaryEvents>(std::move(done)));
  call->begin(absl::OkStatus());
}

void AsyncClient::on_login_timeout() {
  logging_in_ = false;
  login_timeout_ = std::min(2 * login_timeout_, kLoginTimeoutMax);
  if (std::ranges::any_of(calls_, &RepeatedCall::waits_for_login)) log_in();
}

void AsyncClient::on_login(absl::Status status, const std::string& token) {
  logging_in_ = false;
  login_timeout_ = kLoginTimeoutMin;
  if (closing_) return;
  if (is(status, EtcdError::auth_not_enabled)) status = absl::OkStatus();
  if (status.ok()) {
    token_ = token;
    has_token_ = true;
    // That member accepts its own token. Two endpoints in turn would give all logins to one and all calls to the other,
    // which may be a learner, or have a clock by which the tokens have expired.
    balancer_->repeat_endpoint();
  }
  for (const auto& call : std::vector(calls_)) call->on_login(status);
}

std::string connection_error(const absl::Status& status) {
  const auto reason = status.GetPayload(kConnectionError);
  return reason ? std::string(*reason) : std::string();
}

}  // namespace holdfast::client
