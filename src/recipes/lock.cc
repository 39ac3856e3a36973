// Implements lock.h and election.h: they wait for the classes of candidate.h.
#include "recipes/lock.h"

#include <set>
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

// The names of the locks that a Mutex of this session holds or waits for.
struct Session::Claims {
  holdfast::Mutex mutex;
  std::set<std::string> names ABSL_GUARDED_BY(mutex);
};

Session::Session(client::Client& client, int64_t lease)
    : client_(&client),
      lease_(lease),
      renewals_(std::make_unique<client::Stream<pb::LeaseKeepAliveResponse>>(client.keep_alive(lease))),
      claims_(std::make_shared<Claims>()) {}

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

// ---- Mutex

absl::Status Mutex::acquire(const client::CallOptions& options) { return take(true, options); }

absl::Status Mutex::try_acquire(const client::CallOptions& options) { return take(false, options); }

// Two mutexes of one session would have the same key, and so both would get the lock.
absl::Status Mutex::take(bool waits, const client::CallOptions& options) {
  if (!has_claim_) {
    const MutexLock lock(session_.claims_->mutex);
    has_claim_ = session_.claims_->names.insert(name_).second;
  }
  if (!has_claim_) return failed_precondition("mutex: another mutex of this session has the lock, or waits for it");
  using enum client::Candidate::Goal;
  absl::Status status = compete(session_, name_, {.goal = waits ? lock : try_lock}, options, key_, revision_);
  has_lock_ = status.ok();
  if (revision_ == 0) give_up_claim();
  return status;
}

void Mutex::give_up_claim() {
  if (!std::exchange(has_claim_, false)) return;
  const MutexLock lock(session_.claims_->mutex);
  session_.claims_->names.erase(name_);
}

absl::Status Mutex::release(const client::CallOptions& options) {
  if (revision_ == 0) return failed_precondition("mutex: lock has already been released");
  if (absl::Status status = session_.client().erase(key_, options).status(); !status.ok()) return status;
  revision_ = 0;
  has_lock_ = false;
  give_up_claim();
  return absl::OkStatus();
}

// A key that doesn't exist has the create revision 0.
pb::Compare Mutex::is_owner() const { return client::create_revision_of(key_) == (has_lock_ ? revision_ : -1); }

// ---- Election

absl::Status Election::campaign(const std::string& value, const client::CallOptions& options) {
  return compete(session_, name_, {.goal = client::Candidate::Goal::lead, .value = value}, options, key_, revision_);
}

absl::Status Election::proclaim(const std::string& value, const client::CallOptions& options) {
  if (revision_ == 0) return error(EtcdError::election_not_leader);
  const auto response = session_.client().call(client::proclamation(key_, revision_, session_.lease(), value), options);
  if (!response.ok() || response->succeeded()) return response.status();
  revision_ = 0;
  return error(EtcdError::election_not_leader);
}

absl::Status Election::resign(const client::CallOptions& options) {
  if (revision_ == 0) return absl::OkStatus();
  absl::Status status = session_.client().call(client::resignation(key_, revision_), options).status();
  if (status.ok()) revision_ = 0;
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
