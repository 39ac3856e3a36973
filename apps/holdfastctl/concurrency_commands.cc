#include <atomic>
#include <cstdlib>
#include <memory>
#include <optional>

#include "apps/holdfastctl/ctl_commands.h"
#include "apps/holdfastctl/terminal.h"
#include "base/errors.h"
#include "client/encoding.h"
#include "client/txn.h"
#include "fmt/format.h"
#include "recipes/election.h"
#include "recipes/lock.h"

namespace holdfast::ctl {

namespace {

// A session that ends when the user interrupts the program, so that others needn't wait for the end of its lease. Must
// be created before the client (see Interruption).
class InterruptibleSession {
 public:
  // The effect of an interrupt: the process exits with an error (waiting), exits successfully (holding), or ignores it
  // because a child process is running and receives the signal too.
  enum class Stage : uint8_t { waiting, holding, running_program };

  InterruptibleSession(CommandContext& session, int64_t ttl) : session_(session) {
    auto opened = recipes::Session::open(session.client(), {.ttl_seconds = ttl}, session.short_call());
    if (!opened.ok()) session.fail(opened.status());
    lease_ = opened->lease();
    opened_.emplace(*std::move(opened));
  }
  ~InterruptibleSession() {
    if (opened_) opened_->close(session_.short_call()).IgnoreError();  // otherwise the lease expires
  }
  InterruptibleSession(const InterruptibleSession&) = delete;

  recipes::Session& operator*() { return *opened_; }
  void enter(Stage stage) {
    interruption_.ignore_signals(stage == Stage::running_program);
    stage_ = stage;
  }

 private:
  void interrupt() {
    const Stage stage = stage_;
    if (stage == Stage::running_program) return;
    if (lease_ != 0) {
      pb::LeaseRevokeRequest revoke;
      revoke.set_id(lease_);
      session_.client().call(revoke, session_.short_call()).status().IgnoreError();
    }
    if (stage == Stage::waiting) fmt::print(stderr, "Error: context canceled\n");
    std::_Exit(stage == Stage::waiting ? cli::kExitError : cli::kExitSuccess);
  }

  CommandContext& session_;
  std::atomic<Stage> stage_{Stage::waiting};
  std::atomic<int64_t> lease_{0};
  Interruption interruption_{[this] { interrupt(); }};
  std::optional<recipes::Session> opened_;
};

// Notices that a session's key is deleted, or that its lease may have ended.
class KeyGuard {
 public:
  KeyGuard(recipes::Session& session, const pb::RangeResponse& own, const client::CallOptions& options)
      : session_(session),
        own_(own.kvs(0)),
        options_{.timeout = options.timeout, .require_leader = true},
        deletions_(session.client().watch(deletions_of(own), options_)) {}

  // Returns why the key is lost, or an empty string. Doesn't block.
  const std::string& loss() {
    pb::WatchResponse response;
    while (is_watching_ && !deletions_.call_when_ready([] {})) {
      is_watching_ = deletions_.next(response);
      if (is_watching_ && !response.events().empty()) *is_deleted_ = true;
    }
    if (!is_watching_) poll();
    if (*is_deleted_) loss_ = "its key was deleted, or its lease expired or was revoked";
    if (const absl::Status lease = session_.check(); loss_.empty() && !lease.ok()) loss_ = message(lease);
    return loss_;
  }
  // Makes loss() current, if a server responds.
  void refresh() {
    if (loss().empty() && !is_watching_ && lacks(session_.client().get(own_.key(), options_), own_))
      *is_deleted_ = true;
  }
  void wait_for_loss() {
    while (loss().empty()) wait_for(std::chrono::milliseconds(100));
  }

 private:
  static pb::WatchCreateRequest deletions_of(const pb::RangeResponse& own) {
    pb::WatchCreateRequest request;
    request.set_key(own.kvs(0).key());
    request.set_start_revision(client::revision_after(own.header().revision()));
    request.add_filters(pb::WatchCreateRequest::NOPUT);
    return request;
  }

  // A read doesn't wait for the one before it, which may hang at another member.
  void poll() {
    constexpr std::chrono::milliseconds kInterval{500};
    client::Client& client = session_.client();
    if (client.now() < next_poll_) return;
    next_poll_ = client.now() + kInterval;
    client.start(client::uncached_get(own_.key()), options_, [is_deleted = is_deleted_, own = own_](const auto& found) {
      if (lacks(found, own)) *is_deleted = true;
    });
  }
  static bool lacks(const absl::StatusOr<pb::RangeResponse>& found, const mvccpb::KeyValue& own) {
    return found.ok() && (found->kvs().empty() || found->kvs(0).create_revision() != own.create_revision());
  }

  recipes::Session& session_;
  const mvccpb::KeyValue own_;
  const client::CallOptions options_;  // requires a leader, because a member that is cut off would stay silent
  client::Stream<pb::WatchResponse> deletions_;
  bool is_watching_ = true;  // a compaction or an outage can end the watch; then the key is polled
  env::Duration next_poll_{};
  const std::shared_ptr<std::atomic<bool>> is_deleted_ =
      std::make_shared<std::atomic<bool>>();  // shared with the reads
  std::string loss_;
};

void print_pairs(CommandContext& session, const pb::RangeResponse& response) {
  session.print(response, [&] { return simple_text(response, session.options().hex); });
}

// Returns the key that the session has put.
pb::RangeResponse own_key(CommandContext& session, const std::string& key) {
  pb::RangeResponse own = session.value(session.client().get(key, session.short_call()));
  if (own.kvs().empty()) throw cli::Exit{cli::kExitError, "lock lost on init", ""};
  return own;
}

void lock(CommandContext& session, int64_t ttl, const cli::Arguments& arguments) {
  if (arguments.empty()) refuse_arguments("lock takes a lock name argument and an optional command to execute");
  require_format<pb::RangeResponse>(session.format());
  InterruptibleSession held(session, ttl);
  recipes::Mutex mutex(*held, arguments[0]);
  if (const absl::Status locked = mutex.acquire(); !locked.ok()) session.fail(locked);
  held.enter(arguments.size() > 1 ? InterruptibleSession::Stage::running_program
                                  : InterruptibleSession::Stage::holding);
  const pb::RangeResponse own = own_key(session, mutex.key());
  KeyGuard guard(*held, own, session.short_call());
  if (arguments.size() > 1) {
    const auto check = [&] {
      if (!guard.loss().empty())
        throw cli::Exit{cli::kExitError, fmt::format("the lock was lost: {}", guard.loss()), ""};
    };
    check();
    const Ended ended = run_program(
        {{arguments.begin() + 1, arguments.end()},
         {fmt::format("ETCD_LOCK_KEY={}", own.kvs(0).key()), fmt::format("ETCD_LOCK_REV={}", own.header().revision())},
         session.descriptors(),
         [&] { return guard.loss().empty(); }});
    guard.refresh();
    check();
    if (!ended.error.empty()) throw cli::Exit{ended.code, ended.error, ""};
    return;
  }
  print_pairs(session, own);
  guard.wait_for_loss();
  throw cli::Exit{cli::kExitError, "session expired", ""};
}

void campaign(CommandContext& session, const std::string& name, const std::string& proposal) {
  require_format<pb::RangeResponse>(session.format());
  InterruptibleSession held(session, recipes::SessionOptions().ttl_seconds);
  recipes::Election election(*held, name);
  if (const absl::Status elected = election.campaign(proposal); !elected.ok()) session.fail(elected);
  held.enter(InterruptibleSession::Stage::holding);
  const pb::RangeResponse own = own_key(session, election.key());
  print_pairs(session, own);
  KeyGuard(*held, own, session.short_call()).wait_for_loss();
  throw cli::Exit{cli::kExitError, "elect: session expired", ""};
}

void observe(CommandContext& session, const std::string& name) {
  require_format<pb::RangeResponse>(session.format());
  const Interruption interruption([] { std::_Exit(cli::kExitSuccess); });
  recipes::LeaderObserver observer(session.client(), name);
  while (true) print_pairs(session, session.value(observer.next()));
}

}  // namespace

cli::Command lock_command(CommandContext& session) {
  const auto ttl = std::make_shared<int64_t>(10);  // shared by the flag and the function
  cli::Command command;
  command.usage = "lock <lockname> [exec-command arg1 arg2 ...]";
  command.summary = "Acquire a distributed lock, and optionally run a command while holding it";
  command.description = R"(Acquire a lock, and hold it until you interrupt the command, or until exec-command exits.
exec-command receives the environment variables ETCD_LOCK_KEY and ETCD_LOCK_REV.

If the lock is lost, exec-command is terminated and this command fails. exec-command can keep running for up to
three seconds after the next holder has acquired the lock.)";
  command.group = kConcurrencyGroup;
  command.flags = {{"ttl", ttl.get(), "`SECONDS` until the lock is released if this process dies"}};
  command.run = [&session, ttl](const cli::Arguments& arguments) { lock(session, *ttl, arguments); };
  return command;
}

cli::Command elect_command(CommandContext& session) {
  const auto listen = std::make_shared<bool>(false);  // shared by the flag and the function
  cli::Command command;
  command.usage = "elect <election-name> [proposal]";
  command.summary = "Campaign in a leader election, or observe one";
  command.group = kConcurrencyGroup;
  command.flags = {{"listen", listen.get(), "observe the election, and print each leader's proposal", 'l'}};
  command.run = [&session, listen](const cli::Arguments& arguments) {
    if (arguments.empty() || arguments.size() > 2)
      refuse_arguments("elect takes one election name argument and an optional proposal argument");
    if (arguments.size() == 2 && *listen) refuse_arguments("proposal given but -l is set");
    if (arguments.size() == 1 && !*listen) refuse_arguments("no proposal argument but -l not set");
    if (*listen) return observe(session, arguments[0]);
    campaign(session, arguments[0], arguments[1]);
  };
  return command;
}

}  // namespace holdfast::ctl
