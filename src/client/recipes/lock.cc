// Implements lock.h and election.h: blocking wrappers around the classes of candidate.h.
#include "recipes/lock.h"

#include <utility>

#include "base/errors.h"
#include "base/mutex.h"
#include "client/candidate.h"
#include "client/client_core.h"
#include "client/txn.h"
#include "recipes/deadline.h"
#include "recipes/election.h"

namespace holdfast::recipes {

// ---- Session

Session::Session(client::Client& client, int64_t lease)
    : client_(&client),
      lease_(lease),
      renewals_(std::make_unique<client::Stream<pb::LeaseKeepAliveResponse>>(client.keep_alive(lease))) {}

absl::StatusOr<Session> Session::open(client::Client& client, const SessionOptions& session,
                                      const client::CallOptions& options) {
  client.core().check_may_block();
  const Deadline deadline(client, options);
  int64_t lease = session.lease;
  if (lease == 0) {
    pb::LeaseGrantRequest request;
    request.set_ttl(session.ttl_seconds);
    const auto granted = client.call(request, options);
    if (!granted.ok()) return granted.status();
    lease = granted->id();
  }
  // Until a renewal is acknowledged, the client doesn't know when the lease expires, and couldn't report that in time.
  Session opened(client, lease);
  if (pb::LeaseKeepAliveResponse renewal; !opened.renewals_->next(renewal, deadline.left().timeout))
    return opened.renewals_->status();
  return opened;
}

absl::Status Session::check() { return renewals_ ? renewals_->status() : failed_precondition("the session was moved"); }

absl::Status Session::wait_for_loss() {
  client_->core().check_may_block();
  pb::LeaseKeepAliveResponse renewal;
  while (renewals_ && renewals_->next(renewal)) {
  }
  return check();
}

absl::Status Session::close(const client::CallOptions& options) {
  if (!renewals_) return check();
  renewals_->cancel();
  return client_->revoke(lease_, options);
}

// ---- Candidacy

bool Candidacy::take_claim() {
  std::string key = client::candidate_key(name_, session_.lease());
  const std::shared_ptr<client::Claims>& claims = session_.client().core().claims;  // shared with the client
  if (claims_ == claims && key_ == key) return true;
  forget();
  key_ = std::move(key);
  lease_ = session_.lease();
  const MutexLock lock(claims->mutex);
  if (claims->taken.insert(key_).second) claims_ = claims;
  return claims_ != nullptr;
}

void Candidacy::give_up_claim() {
  const auto claims = std::exchange(claims_, nullptr);
  if (claims == nullptr) return;
  const MutexLock lock(claims->mutex);
  claims->taken.erase(key_);
}

void Candidacy::forget() {
  revision_ = 0;
  give_up_claim();
}

void Candidacy::abandon() {
  set_in_doubt(true);
  forget();
}

bool Candidacy::is_in_doubt() const {
  const MutexLock lock(claims_->mutex);
  return claims_->in_doubt.contains(key_);
}

void Candidacy::set_in_doubt(bool in_doubt) {
  const MutexLock lock(claims_->mutex);
  if (in_doubt)
    claims_->in_doubt.insert(key_);
  else
    claims_->in_doubt.erase(key_);
}

absl::Status Candidacy::delete_key(const client::CallOptions& options) {
  client::Client& client = session_.client();
  const Deadline deadline(client, options);
  set_in_doubt(true);
  int64_t revision = std::exchange(revision_, 0);
  if (revision == 0) {
    const auto found = client.call(client::uncached_get(key_), deadline.left());
    if (!found.ok()) return found.status();
    if (!found->kvs().empty()) revision = found->kvs(0).create_revision();
  }
  if (revision != 0) RETURN_IF_ERROR(client.call(client::resignation(key_, revision), deadline.left()).status());
  set_in_doubt(false);
  return absl::OkStatus();
}

absl::Status Candidacy::run_candidate(Goal goal, const std::string& value, const client::CallOptions& options) {
  using Wanted = client::Candidate::Goal;
  client::Client::Core& core = session_.client().core();
  client::Candidate::Request request{goal == Goal::lead   ? Wanted::lead
                                     : goal == Goal::lock ? Wanted::lock
                                                          : Wanted::try_lock,
                                     core.key_prefix + name_, session_.lease(), value};
  std::optional<client::Candidate> candidate;
  absl::Status status = core.await([&](client::Steps::Done done) {
    candidate.emplace(*core.async, core.watcher(options), std::move(request), options, std::move(done));
  });
  core.run([&] {
    // The last response may have taken longer than the lease lives.
    if (status.ok() && !session_.check().ok()) status = candidate->lost_error();
    revision_ = candidate->revision();
    set_in_doubt(!status.ok() && !is(status, EtcdError::lease_not_found) && candidate->may_have_key());
    candidate.reset();
  });
  return status;
}

absl::Status Candidacy::compete(Goal goal, const std::string& value, const client::CallOptions& options) {
  if (!take_claim())
    return failed_precondition(goal == Goal::lead
                                   ? "election: another election of this session leads, or campaigns"
                                   : "mutex: another mutex of this session has the lock, or waits for it");
  client::CallOptions limited = options;
  if (goal == Goal::try_lock && !limited.timeout) limited.timeout = session_.client().core().default_timeout;
  const Deadline deadline(session_.client(), limited);
  absl::Status status = session_.check();
  if (status.ok() && is_in_doubt()) status = delete_key(deadline.left());
  if (status.ok()) status = run_candidate(goal, value, deadline.left());
  if (!status.ok()) forget();
  return status;
}

absl::StatusOr<bool> Candidacy::withdraw(const client::CallOptions& options) {
  const bool has_key = revision_ != 0 || (take_claim() && is_in_doubt());
  absl::Status status = has_key ? delete_key(options) : absl::OkStatus();
  forget();
  if (!status.ok()) return status;
  return has_key;
}

// ---- HeldLock

client::CallOptions HeldLock::within(client::BoundedDuration timeout) { return {.timeout = timeout}; }

HeldLock& HeldLock::operator=(HeldLock&& other) noexcept {
  HeldLock former(std::move(other));
  std::swap(client_, former.client_);
  std::swap(deletion_, former.deletion_);
  std::swap(release_, former.release_);
  return *this;
}

HeldLock::~HeldLock() {
  if (!release_) return;
  const client::CallOptions options = within(client::kWithdrawTimeout);
  finish(client_->core().transport->executor().running_here() ? nullptr : &options).IgnoreError();
}

absl::Status HeldLock::release(const client::CallOptions& options) {
  return release_ ? finish(&options) : absl::OkStatus();
}

absl::Status HeldLock::finish(const client::CallOptions* options) {
  absl::Status status = std::exchange(release_, nullptr)(options);
  if (status.ok()) return status;
  // Nobody is left to try again, and the key would block others for as long as its session lives.
  client::Client::Core& core = client_->core();
  if (auto message = core.encode(deletion_); message.ok())
    core.start(client::path_of<pb::TxnRequest>, client::Retry::always, *std::move(message), within(client::kTimeoutMax),
               [](const absl::Status&, std::string_view) {});
  return status;
}

// ---- Mutex

absl::StatusOr<HeldLock> Mutex::hold(const client::CallOptions& options) {
  return guard(Candidacy::Goal::lock, options);
}

absl::StatusOr<HeldLock> Mutex::try_hold(const client::CallOptions& options) {
  return guard(Candidacy::Goal::try_lock, options);
}

absl::StatusOr<HeldLock> Mutex::guard(Candidacy::Goal goal, const client::CallOptions& options) {
  // The inner of two scopes would release the lock of the outer one.
  if (revision() != 0) return failed_precondition("mutex: this mutex already has the lock");
  RETURN_IF_ERROR(candidacy_.compete(goal, "", options));
  return HeldLock(candidacy_.session().client(), client::resignation(key(), revision()),
                  [this, acquired_at = revision()](const client::CallOptions* release_options) {
                    if (revision() != acquired_at) return absl::OkStatus();
                    if (release_options != nullptr) return release(*release_options);
                    candidacy_.abandon();
                    return absl::CancelledError();
                  });
}

absl::Status Mutex::acquire(const client::CallOptions& options) {
  return candidacy_.compete(Candidacy::Goal::lock, "", options);
}

absl::Status Mutex::try_acquire(const client::CallOptions& options) {
  return candidacy_.compete(Candidacy::Goal::try_lock, "", options);
}

absl::Status Mutex::release(const client::CallOptions& options) {
  const absl::StatusOr<bool> had_key = candidacy_.withdraw(options);
  if (!had_key.ok()) return had_key.status();
  return *had_key ? absl::OkStatus() : failed_precondition("mutex: lock has already been released");
}

// A key that doesn't exist has the create revision 0.
pb::Compare Mutex::is_owner() const { return client::create_revision_of(key()) == (revision() != 0 ? revision() : -1); }

// ---- Election

absl::Status Election::campaign(const std::string& value, const client::CallOptions& options) {
  return candidacy_.compete(Candidacy::Goal::lead, value, options);
}

absl::Status Election::proclaim(const std::string& value, const client::CallOptions& options) {
  if (revision() == 0) return error(EtcdError::election_not_leader);
  const auto response =
      candidacy_.session().client().call(client::proclamation(key(), revision(), candidacy_.lease(), value), options);
  if (!response.ok() || response->succeeded()) return response.status();
  candidacy_.forget();
  return error(EtcdError::election_not_leader);
}

absl::Status Election::resign(const client::CallOptions& options) { return candidacy_.withdraw(options).status(); }

absl::StatusOr<pb::RangeResponse> Election::leader(const client::CallOptions& options) {
  auto response = candidacy_.session().client().call(client::first_created(candidacy_.name() + "/"), options);
  if (response.ok() && response->kvs_size() == 0) return error(EtcdError::election_no_leader);
  return response;
}

LeaderObserver::LeaderObserver(client::Client& client, const std::string& name) : client_(client) {
  client::Client::Core& core = client.core();
  core.run([&] {
    observer_ = std::make_unique<client::AsyncObserver>(*core.async, core.watcher({}), core.key_prefix + name);
  });
}

LeaderObserver::~LeaderObserver() { client_.core().destroy(std::move(observer_)); }

absl::StatusOr<pb::RangeResponse> LeaderObserver::next(const client::CallOptions& options) {
  pb::RangeResponse leader;
  const absl::Status status = client_.core().await(
      [&](client::Steps::Done done) { observer_->next(leader, options.timeout, std::move(done)); });
  if (!status.ok()) return status;
  client::remove_prefix(client_.core().key_prefix, leader);
  return leader;
}

}  // namespace holdfast::recipes
