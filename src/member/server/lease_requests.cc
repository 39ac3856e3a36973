#include "server/lease_requests.h"

#include <algorithm>
#include <utility>

#include "api/checks.h"
#include "base/coverage_probe.h"
#include "base/errors.h"
#include "base/wire.h"
#include "env/backoff.h"
#include "server/leader_call.h"
#include "server/long_reads.h"

namespace holdfast::server {

namespace {

using Outcome = lease::Lessor::RenewOutcome;

bool is_lease_not_found(const absl::Status& status) { return is(status, EtcdError::lease_not_found); }

}  // namespace

// --- permissions ---

absl::Status LeaseRequests::check_renew(const auth::Caller& who, LeaseId id) const {
  if (parts_.permissions.require_admin(who).ok()) return absl::OkStatus();  // including while auth is off
  const uint64_t revision = parts_.permissions.revision();
  RETURN_IF_ERROR(parts_.permissions.require_user(who));
  RETURN_IF_ERROR(api::check_lease_keys(parts_.permissions, parts_.lessor.key_finder(), who, id));
  return parts_.permissions.check_revision(revision);
}

absl::Status LeaseRequests::check_keys_readable(const auth::Caller& who, LeaseId id) const {
  return api::check_lease_keys(parts_.permissions, parts_.lessor.key_finder(), who, id, auth::Access::read);
}

// The keys are the leader's, and may be newer than this member's permissions.
LeaseRequests::InfoDone LeaseRequests::checking_keys(const consensus::CallContext& context, InfoDone done) const {
  return [this, context, done = std::move(done)](absl::StatusOr<LeaseInfo> info) mutable {
    if (!info.ok()) return done(std::move(info));
    consensus::ReadDone check = [this, caller = context.caller, info = *std::move(info),
                                 done = std::move(done)](absl::Status status) mutable {
      const auto first_key = [&keys = info.keys](LeaseId, std::string_view from) {
        if (from.empty() && !std::ranges::is_sorted(keys)) std::ranges::sort(keys);  // etcd's aren't
        const auto found = std::ranges::lower_bound(keys, from);
        return found == keys.end() ? std::nullopt : std::optional(*found);
      };
      if (status.ok()) status = api::check_lease_keys(parts_.permissions, first_key, caller, {}, auth::Access::read);
      status.ok() ? done(std::move(info)) : done(std::move(status));
    };
    parts_.reader.can_read_now() ? check(absl::OkStatus()) : parts_.reader.wait_read(context, std::move(check));
  };
}

consensus::CallContext LeaseRequests::with_timeout(consensus::CallContext context) const {
  context.deadline = std::min(context.reply_on->now() + options_.request_timeout, context.deadline);
  return context;
}

// --- keep-alive ---

std::optional<absl::StatusOr<int64_t>> LeaseRequests::renew_at_once(const consensus::CallContext& context, LeaseId id) {
  const env::Instant now = context.reply_on->now();
  if (!options_.fast_keep_alive || !parts_.leadership.is_confirmed(now)) return std::nullopt;
  if (!parts_.permissions.require_admin(context.caller).ok()) return std::nullopt;
  const auto renewal = parts_.lessor.renew(id, now);
  if (renewal.outcome != Outcome::renewed) return std::nullopt;
  return renewal.ttl;
}

void LeaseRequests::renew(const consensus::CallContext& context, LeaseId id, RenewDone done) {
  renew_as_leader(std::make_unique<Renewal>(Renewal{with_timeout(context), id, std::move(done)}));
}

void LeaseRequests::renew_for_peer(env::Executor& reply_on, LeaseId id, RenewDone done) {
  renew_as_leader(std::make_unique<Renewal>(
      Renewal{with_timeout({.reply_on = &reply_on}), id, std::move(done), Renewal::For::peer}));
}

void LeaseRequests::renew_as_leader(RenewalRef renewal) {
  if (!parts_.leadership.is_leader()) return not_primary(std::move(renewal));
  renewal->is_linearizable |= !options_.fast_keep_alive;
  const auto wait = renewal->is_linearizable ? &consensus::Leadership::catch_up : &consensus::Leadership::confirm;
  const consensus::CallContext context = renewal->context;
  (parts_.leadership.*wait)(context, [this, renewal = std::move(renewal)](absl::Status status) mutable {
    if (status.ok()) return renew_here(std::move(renewal));
    if (is(status, EtcdError::leader_changed)) return not_primary(std::move(renewal));
    renewal->done(std::move(status));
  });
}

void LeaseRequests::renew_here(RenewalRef renewal) {
  if (renewal->on_behalf == Renewal::For::client)
    if (absl::Status status = check_renew(renewal->context.caller, renewal->id); !status.ok())
      return renewal->done(std::move(status));
  const auto outcome = parts_.lessor.renew(renewal->id, renewal->context.reply_on->now());
  switch (outcome.outcome) {
    case Outcome::renewed:
      return renewal->done(outcome.ttl);
    case Outcome::not_found:
      // The grant may be committed without this member having applied it, or even under another leader.
      if (!std::exchange(renewal->is_linearizable, true)) return renew_as_leader(std::move(renewal));
      return renewal->done(error(EtcdError::lease_not_found));
    case Outcome::not_primary:
      return not_primary(std::move(renewal));
    case Outcome::expired:
      return renew_expired(std::move(renewal));
    case Outcome::checkpointed:
      return reset_checkpoint(std::move(renewal));
  }
}

// LEA-08, TRP-27: the lease's revocation may already be proposed. A renewal now would revive a lease that is about to
// be deleted, so this waits for the outcome.
void LeaseRequests::renew_expired(RenewalRef renewal) {
  coverage_probe<"server.expired_lease_renewed">();
  const LeaseId id = renewal->id;
  env::Executor& reply_on = *renewal->context.reply_on;
  parts_.lessor.wait_for_revocation(
      id, reply_on, [this, renewal = std::move(renewal)](apply::GuardedLessor::RevocationOutcome fate) mutable {
        if (fate == apply::GuardedLessor::RevocationOutcome::revoked)
          return renewal->done(error(EtcdError::lease_not_found));
        not_primary(std::move(renewal));
      });
}

void LeaseRequests::reset_checkpoint(RenewalRef renewal) {
  std::string checkpoint, request;  // LeaseCheckpointRequest{checkpoints = 1: {ID = 1, remaining_TTL = 2: 0}}
  wire::Writer(checkpoint).put_int64(1, renewal->id.value);
  wire::Writer(request).put_bytes(1, checkpoint);
  const consensus::CallContext context{.reply_on = renewal->context.reply_on, .deadline = renewal->context.deadline};
  parts_.proposer.propose(context, api::Command::lease_checkpoint, request,
                          [this, renewal = std::move(renewal)](std::unique_ptr<apply::Result> result) mutable {
                            if (!result->status.ok()) return renewal->done(std::move(result->status));
                            renew_as_leader(std::move(renewal));
                          });
}

// Forwards a client's renewal to the current leader. A renewal for another member fails, because that member finds the
// leader itself.
void LeaseRequests::not_primary(RenewalRef renewal) {
  if (renewal->on_behalf == Renewal::For::peer) return renewal->done(error(EtcdError::not_primary_lessor));
  forward(std::move(renewal));
}

// LEA-10.
void LeaseRequests::forward(RenewalRef renewal) {
  env::Executor& executor = *renewal->context.reply_on;
  const env::Instant deadline = renewal->context.deadline;
  RenewDone done = std::move(renewal->done);
  const std::shared_ptr<const Renewal> request = std::move(renewal);  // shared by the functions below
  LeaderCall<int64_t>{
      .member = parts_.member,
      .client = *request->context.client,
      .executor = executor,
      .deadline = deadline,
      .refuse_at = request->context.refuse_at,
      .election_timeout = options_.election_timeout,
      .check = [this, request] { return check_renew(request->context.caller, request->id); },
      .send_request =
          [this, request](const std::string& url, env::Duration timeout, RenewDone done) {
            parts_.leader.renew({url, request->id, request->context.reply_on, timeout}, std::move(done));
          },
      .is_final = is_lease_not_found,
      .serve_here =
          [this, request](RenewDone& done) {
            // The lessor of a new leader may still have to apply some entries.
            if (!parts_.leadership.is_established() ||
                !parts_.lessor.with([](const lease::Lessor& lessor) { return lessor.is_primary(); }))
              return false;
            renew_as_leader(std::make_unique<Renewal>(Renewal{request->context, request->id, std::move(done)}));
            return true;
          },
  }
      .run(std::move(done));
}

// --- time to live ---

absl::StatusOr<LeaseInfo> LeaseRequests::info(env::Instant now, LeaseId id, LeaseKeys keys) const {
  LeaseInfo info;
  bool primary = false;
  const auto status = parts_.lessor.with([&](const lease::Lessor& lessor) {
    primary = lessor.is_primary();
    if (keys == LeaseKeys::included) info.keys = lessor.keys_of(id);
    return lessor.status(id, now);
  });
  if (!status) return error(EtcdError::lease_not_found);
  // Only the primary lessor knows when a lease expires.
  if (!primary) return error(EtcdError::leader_changed);
  info.ttl = status->remaining_seconds();
  info.granted_ttl = status->granted_ttl;
  return info;
}

size_t LeaseRequests::keys_bytes(LeaseId id) const {
  return parts_.lessor.with([id](const lease::Lessor& lessor) { return lessor.keys_bytes(id); });
}

// The keys are copied before a connection is charged for them, so `done` holds a reservation until then.
bool LeaseRequests::reserve_memory(LeaseId id, LeaseKeys keys, InfoDone& done) const {
  constexpr size_t kUnreservedBytesMax = 64 << 10;
  if (keys == LeaseKeys::left_out || parts_.memory == nullptr) return true;
  const size_t bytes = keys_bytes(id);
  if (bytes <= kUnreservedBytesMax) return true;
  auto reservation = std::make_unique<limits::MemoryBudget::Reservation>(*parts_.memory);
  if (!reservation->try_add(bytes)) return false;
  done = [reservation = std::move(reservation), done = std::move(done)](absl::StatusOr<LeaseInfo> info) mutable {
    done(std::move(info));
    reservation.reset();
  };
  return true;
}

void LeaseRequests::retry_for_memory(Lookup lookup) {
  if (limits::StopToken stop(lookup.client); stop.step()) return lookup.done(stop.status());
  env::Executor& executor = *lookup.context.reply_on;
  const env::Instant now = executor.now();
  lookup.context = with_timeout(lookup.context);
  if (now >= lookup.context.deadline || keys_bytes(lookup.id) > parts_.memory->reservable_bytes())
    return lookup.done(error(EtcdError::too_many_requests));
  executor.post_after(env::jittered(std::chrono::milliseconds(50), now), [this, lookup = std::move(lookup)]() mutable {
    time_to_live(lookup.context, lookup.id, lookup.keys, lookup.client, std::move(lookup.done));
  });
}

void LeaseRequests::time_to_live(const consensus::CallContext& context, LeaseId id, LeaseKeys keys,
                                 const limits::Requester& client, InfoDone done) {
  if (absl::Status status = parts_.permissions.require_user(context.caller); !status.ok())
    return done(std::move(status));
  if (keys == LeaseKeys::included) {
    if (absl::Status status = check_keys_readable(context.caller, id); !status.ok()) return done(std::move(status));
    if (!reserve_memory(id, keys, done)) return retry_for_memory({context, id, keys, client, std::move(done)});
    done = checking_keys(with_timeout(context), std::move(done));
  }
  auto lookup = std::make_unique<Lookup>(Lookup{with_timeout(context), id, keys, client, std::move(done)});
  if (parts_.leadership.is_leader()) return look_up_here(std::move(lookup));
  forward(std::move(lookup));
}

void LeaseRequests::look_up_here(LookupRef lookup) {
  const consensus::CallContext context = lookup->context;
  parts_.leadership.catch_up(context, [this, lookup = std::move(lookup)](absl::Status status) mutable {
    if (!status.ok()) return lookup->done(std::move(status));
    env::Executor& executor = *lookup->context.reply_on;
    if (lookup->keys == LeaseKeys::left_out || parts_.readers == nullptr)
      return lookup->done(info(executor.now(), lookup->id, lookup->keys));
    const auto read = [this, &executor, deadline = lookup->context.deadline, id = lookup->id,
                       &client = lookup->client]() -> absl::StatusOr<LeaseInfo> {
      if (limits::StopToken stop(client); stop.step()) return stop.status();
      return executor.now() < deadline ? info(executor.now(), id, LeaseKeys::included) : error(EtcdError::timeout);
    };
    parts_.readers->run(lookup->client, read, executor, std::move(lookup->done));
  });
}

void LeaseRequests::time_to_live_for_peer(env::Executor& reply_on, LeaseId id, LeaseKeys keys, InfoDone done) {
  if (!reserve_memory(id, keys, done)) return done(error(EtcdError::too_many_requests));
  auto response = [done = std::move(done)](absl::StatusOr<LeaseInfo> info) mutable {
    if (is(info.status(), EtcdError::leader_changed)) return done(error(EtcdError::not_primary_lessor));
    done(std::move(info));
  };
  look_up_here(std::make_unique<Lookup>(
      Lookup{with_timeout({.reply_on = &reply_on}), id, keys, limits::kOwnRequest, std::move(response)}));
}

void LeaseRequests::forward(LookupRef lookup) {
  env::Executor& executor = *lookup->context.reply_on;
  const env::Instant deadline = lookup->context.deadline;
  InfoDone done = std::move(lookup->done);
  const std::shared_ptr<const Lookup> request = std::move(lookup);  // shared by the functions below
  LeaderCall<LeaseInfo>{
      .member = parts_.member,
      .client = *request->context.client,
      .executor = executor,
      .deadline = deadline,
      .refuse_at = request->context.refuse_at,
      .election_timeout = options_.election_timeout,
      .send_request =
          [this, request](const std::string& url, env::Duration timeout, InfoDone done) {
            parts_.leader.time_to_live({url, request->id, request->context.reply_on, timeout}, request->keys,
                                       std::move(done));
          },
      .is_final = is_lease_not_found,
      .serve_here =
          [this, request](InfoDone& done) {
            if (!parts_.leadership.is_leader()) return false;
            look_up_here(std::make_unique<Lookup>(
                Lookup{request->context, request->id, request->keys, request->client, std::move(done)}));
            return true;
          },
  }
      .run(std::move(done));
}

// --- list ---

absl::StatusOr<std::vector<LeaseId>> LeaseRequests::list(const consensus::CallContext& context) const {
  const auth::Caller& who = context.caller;
  if (parts_.permissions.require_admin(who).ok()) return parts_.lessor.list();
  const uint64_t revision = parts_.permissions.revision();
  RETURN_IF_ERROR(parts_.permissions.require_user(who));
  std::vector<LeaseId> ids = parts_.lessor.list();
  for (const LeaseId id : ids) RETURN_IF_ERROR(check_keys_readable(who, id));
  RETURN_IF_ERROR(parts_.permissions.check_revision(revision));
  return ids;
}

}  // namespace holdfast::server
