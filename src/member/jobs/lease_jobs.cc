#include "jobs/lease_jobs.h"

#include <utility>

#include "base/coverage_probe.h"
#include "base/errors.h"
#include "base/mutant.h"
#include "base/wire.h"
#include "jobs/awaitables.h"

namespace holdfast::jobs {

namespace {
constexpr env::Duration kCheckpointInterval = std::chrono::milliseconds(500);
// The maximum in one log entry. Further checkpoints follow at the next check after that entry is applied.
constexpr size_t kCheckpointsPerEntry = 1000;
}  // namespace

LeaseCheckpointer::LeaseCheckpointer(Parts parts)
    : PeriodicJob(parts.executor, kCheckpointInterval, FirstRun::at_start), parts_(parts) {}

void LeaseCheckpointer::run() {
  if (is_busy() || !parts_.leadership.is_established()) return;
  const auto due = parts_.leases.with(
      [this](lease::Lessor& lessor) { return lessor.checkpoints_due(parts_.executor.now(), kCheckpointsPerEntry); });
  if (!due.empty()) spawn(save(due));
}

env::Async<> LeaseCheckpointer::save(std::vector<lease::Checkpoint> checkpoints) {
  std::string request, one;  // LeaseCheckpointRequest{checkpoints = 1: {ID = 1, remaining_TTL = 2}}
  for (const lease::Checkpoint& checkpoint : checkpoints) {
    one.clear();
    wire::Writer(one).put_nonzero_int64(1, checkpoint.id.value);
    wire::Writer(one).put_nonzero_int64(2, checkpoint.remaining_ttl);
    wire::Writer(request).put_bytes(1, one);
  }
  const absl::Status status = co_await propose(parts_.proposer, {.reply_on = &parts_.executor, .only_as_leader = true},
                                               api::Command::lease_checkpoint, request);
  if (!status.ok()) parts_.log.warn("failed to checkpoint leases", {{"error", message(status)}});
}

namespace {
constexpr env::Duration kExpiryInterval = std::chrono::milliseconds(500);
}  // namespace

LeaseExpirer::LeaseExpirer(env::Executor& executor, apply::GuardedLessor& leases, const auth::AuthStore& auth,
                           const consensus::Leadership& leadership, consensus::Proposer& proposer, Logger& log,
                           env::Metrics& metrics, env::Duration election_timeout, const Thresholds& thresholds)
    : PeriodicJob(executor, kExpiryInterval, FirstRun::at_start),
      executor_(executor),
      leases_(leases),
      auth_(auth),
      leadership_(leadership),
      proposer_(proposer),
      log_(log),
      expired_(metrics.counter("etcd_debugging_server_lease_expired_total", "Expired leases.")),
      election_timeout_(election_timeout),
      due_max_(thresholds.expired_leases),
      under_way_max_(thresholds.lease_revokes) {}

void LeaseExpirer::resume() {
  executor_.post([this] {
    if (!is_suspended_) return;
    is_suspended_ = false;
    if (is_leading_) leases_.promote(election_timeout_, executor_.now());
  });
}

void LeaseExpirer::on_first_commit_in_term(bool leading) {
  is_leading_ = leading;
  if (leading && !is_suspended_) leases_.promote(election_timeout_, executor_.now());
}

void LeaseExpirer::on_leadership(MemberId, raft::StateType state) {
  if (state != raft::StateType::leader) executor_.post([this] { demote(); });
}

void LeaseExpirer::demote() {
  is_leading_ = false;
  due_.clear();
  leases_.demote();
}

void LeaseExpirer::run() {
  if (!due_.empty()) return;
  const std::vector<LeaseId> expired = leases_.with([this](lease::Lessor& lessor) {
    return lessor.is_primary() ? lessor.expired(executor_.now(), due_max_) : std::vector<LeaseId>();
  });
  if (expired.empty()) return;
  due_.assign(expired.begin(), expired.end());
  if (mutant("server.deposed_leader_revokes_leases")) return revoke_next();
  leadership_.confirm({.reply_on = &executor_}, [this](const absl::Status& leads) {
    // The lessor returns these leases again later.
    if (!leads.ok()) due_.clear();
    revoke_next();
  });
}

void LeaseExpirer::revoke_next() {
  while (!due_.empty() && under_way_ < under_way_max_) {
    const LeaseId id = due_.front();
    due_.pop_front();
    revoke(id);
  }
  if (!due_.empty()) coverage_probe<"jobs.lease_revokes_wait">();
}

void LeaseExpirer::revoke(LeaseId id) {
  ++under_way_;
  std::string request;  // etcdserverpb.LeaseRevokeRequest{ID = 1}
  wire::Writer(request).put_int64(1, id.value);
  proposer_.propose({.reply_on = &executor_, .caller = auth_.root(), .only_as_leader = true},
                    api::Command::lease_revoke, request, [this, id](std::unique_ptr<apply::Result> result) {
                      --under_way_;
                      if (result->status.ok()) {
                        expired_.increment();
                      } else if (!is(result->status, EtcdError::lease_not_found)) {
                        log_.warn("failed to revoke lease", {{"lease-id", hex_id(static_cast<uint64_t>(id.value))},
                                                             {"error", message(result->status)}});
                      }
                      revoke_next();
                    });
}

}  // namespace holdfast::jobs
