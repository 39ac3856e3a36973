// Implements lock.h and election.h: they wait for the classes of candidate.h.
#include "recipes/lock.h"

#include <utility>

#include "base/errors.h"
#include "base/mutex.h"
#include "client/candidate.h"
#include "client/client_core.h"
#include "client/txn.h"
#include "recipes/election.h"

namespace holdfast::recipes {
namespace {

// Runs a Candidate to its end. Sets its key, and that key's create revision or 0.
absl::Status compete(Session& session, const std::string& name, client::Candidate::Request request,
                     const client::CallOptions& options, std::string& key, int64_t& revision) {
  client::Client::Core& core = session.client().core();
  request.name = core.key_prefix + name;
  request.lease = session.lease();
  std::optional<client::Candidate> candidate;
  absl::Status status = core.await([&](client::Steps::Done done) {
    candidate.emplace(*core.async, core.watcher(options), std::move(request), options, std::move(done));
  });
  core.run([&] {
    key = candidate->key().substr(core.key_prefix.size());
    revision = candidate->revision();
    candidate.reset();
  });
  return status;
}

}  // namespace

// ---- Session

Session::Session(client::Client& client, int64_t lease)
    : client_(&client),
      lease_(lease),
      renewals_(std::make_unique<client::Stream<pb::LeaseKeepAliveResponse>>(client.keep_alive(lease))) {}

absl::StatusOr<Session> Session::open(client::Client& client, const SessionOptions& session,
                                      const client::CallOptions& options) {
  if (session.lease != 0) return Session(client, session.lease);
  pb::LeaseGrantRequest request;
  request.set_ttl(session.ttl_seconds);
  const auto lease = client.call(request, options);
  if (!lease.ok()) return lease.status();
  return Session(client, lease->id());
}

absl::Status Session::check() {
  pb::LeaseKeepAliveResponse renewal;
  while (!renewals_->call_when_ready([] {}))
    if (!renewals_->next(renewal)) return renewals_->status();
  return absl::OkStatus();
}

absl::Status Session::wait_for_loss() {
  pb::LeaseKeepAliveResponse renewal;
  while (renewals_->next(renewal)) {
  }
  return renewals_->status();
}

absl::Status Session::close(const client::CallOptions& options) {
  renewals_->cancel();
  pb::LeaseRevokeRequest request;
  request.set_id(lease_);
  return client_->call(request, options).status();
}

// ---- Claim

bool Claim::take(const Session& session, const std::string& name) {
  const std::pair wanted(name, session.lease());
  const std::shared_ptr<client::Claims>& claims = session.client().core().claims;  // shared with the client
  if (claims_ == claims && name_and_lease_ == wanted) return true;
  give_up();
  const MutexLock lock(claims->mutex);
  if (!claims->taken.insert(wanted).second) return false;
  claims_ = claims;
  name_and_lease_ = wanted;
  return true;
}

void Claim::give_up() {
  const auto claims = std::exchange(claims_, nullptr);
  if (claims == nullptr) return;
  const MutexLock lock(claims->mutex);
  claims->taken.erase(name_and_lease_);
}

// ---- Mutex

absl::Status Mutex::acquire(const client::CallOptions& options) { return take(true, options); }

absl::Status Mutex::try_acquire(const client::CallOptions& options) { return take(false, options); }

absl::Status Mutex::take(bool waits, const client::CallOptions& options) {
  if (!claim_.take(session_, name_))
    return failed_precondition("mutex: another mutex of this session has the lock, or waits for it");
  using enum client::Candidate::Goal;
  absl::Status status = compete(session_, name_, {.goal = waits ? lock : try_lock}, options, key_, revision_);
  has_lock_ = status.ok();
  if (revision_ == 0) claim_.give_up();
  return status;
}

absl::Status Mutex::release(const client::CallOptions& options) {
  if (revision_ == 0) return failed_precondition("mutex: lock has already been released");
  if (absl::Status status = session_.client().erase(key_, options).status(); !status.ok()) return status;
  revision_ = 0;
  has_lock_ = false;
  claim_.give_up();
  return absl::OkStatus();
}

// A key that doesn't exist has the create revision 0.
pb::Compare Mutex::is_owner() const { return client::create_revision_of(key_) == (has_lock_ ? revision_ : -1); }

// ---- Election

absl::Status Election::campaign(const std::string& value, const client::CallOptions& options) {
  if (!claim_.take(session_, name_))
    return failed_precondition("election: another election of this session leads, or campaigns");
  absl::Status status =
      compete(session_, name_, {.goal = client::Candidate::Goal::lead, .value = value}, options, key_, revision_);
  if (revision_ == 0) claim_.give_up();
  return status;
}

absl::Status Election::proclaim(const std::string& value, const client::CallOptions& options) {
  if (revision_ == 0) return error(EtcdError::election_not_leader);
  const auto response = session_.client().call(client::proclamation(key_, revision_, session_.lease(), value), options);
  if (!response.ok() || response->succeeded()) return response.status();
  revision_ = 0;
  claim_.give_up();
  return error(EtcdError::election_not_leader);
}

absl::Status Election::resign(const client::CallOptions& options) {
  if (revision_ == 0) return absl::OkStatus();
  absl::Status status = session_.client().call(client::resignation(key_, revision_), options).status();
  if (!status.ok()) return status;
  revision_ = 0;
  claim_.give_up();
  return status;
}

absl::StatusOr<pb::RangeResponse> Election::leader(const client::CallOptions& options) {
  auto response = session_.client().call(client::first_created(name_ + "/"), options);
  if (response.ok() && response->kvs_size() == 0) return error(EtcdError::election_no_leader);
  return response;
}

LeaderObserver::LeaderObserver(client::Client& client, const std::string& name) : client_(client) {
  client::Client::Core& core = client.core();
  core.run([&] {
    observer_ = std::make_unique<client::AsyncObserver>(*core.async, core.watcher({}), core.key_prefix + name);
  });
}

LeaderObserver::~LeaderObserver() {
  client_.core().run([this] { observer_.reset(); });
}

absl::StatusOr<pb::RangeResponse> LeaderObserver::next(const client::CallOptions& options) {
  pb::RangeResponse leader;
  const absl::Status status = client_.core().await(
      [&](client::Steps::Done done) { observer_->next(leader, options.timeout, std::move(done)); });
  if (!status.ok()) return status;
  client::remove_prefix(client_.core().key_prefix, leader);
  return leader;
}

}  // namespace holdfast::recipes
