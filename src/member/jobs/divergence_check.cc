#include "jobs/divergence_check.h"

#include <algorithm>

#include "backend/corruption.h"
#include "base/coverage_probe.h"
#include "base/errors.h"
#include "fmt/format.h"
#include "jobs/awaitables.h"
#include "membership/cluster.h"

namespace holdfast::jobs {

namespace {
constexpr env::Duration kComparisonPauseMin = std::chrono::seconds(15);
// A member hashes its keys once for each member's comparison. All that may take this part of the time.
constexpr int64_t kHashingTimePart = 200;
}  // namespace

DivergenceCheck::DivergenceCheck(Parts parts)
    : PeriodicJob(parts.cluster.executor, std::chrono::seconds(1), FirstRun::after_interval),
      parts_(std::move(parts)) {}

void DivergenceCheck::run() {
  const consensus::MemberInfo& self = parts_.cluster.member;
  if (is_busy() || parts_.cluster.executor.now() < next_comparison_ || !self.leader() ||
      confirmed_ == self.store()->current_revision())
    return;
  const auto cluster = self.cluster();
  const auto known = parts_.peers.peers();
  std::vector<membership::MemberRecord> peers = cluster->members_except(self.member_id());
  std::erase_if(peers, [&](const auto& peer) {
    return peer.is_learner || !known.contains(peer.id) || !known.at(peer.id).compares_hashes;
  });
  if (!peers.empty()) spawn(compare(std::move(peers)));
}

env::Async<> DivergenceCheck::compare(std::vector<membership::MemberRecord> peers) {
  const CorruptionMonitor::Parts& cluster = parts_.cluster;
  env::Executor& executor = cluster.executor;
  next_comparison_ = executor.now() + kComparisonPauseMin;
  // A member with another history may have the only copy of some writes. It is fenced, so it can't read.
  const consensus::CallContext context{.reply_on = &executor, .deadline = executor.now() + parts_.timeout};
  if (const absl::Status read = co_await wait_read(cluster.reader, context); !read.ok()) co_return;
  const env::Instant began = executor.now();
  absl::StatusOr<mvcc::HashResult> own = co_await hash_own_keys(cluster, Revision(0));
  const env::Duration took = executor.now() - began;
  const size_t members = cluster.member.cluster()->members().size();
  const env::Duration pause = kHashingTimePart * static_cast<int64_t>(members) * took;
  next_comparison_ = executor.now() + std::max(kComparisonPauseMin, pause);
  if (!own.ok()) co_return;
  const env::Duration timeout = parts_.timeout + static_cast<int64_t>(members) * took;
  std::vector<PeerHash> others = co_await query_hashes(cluster, peers, own->hash_revision, timeout);
  // If this member has a revision too many, the others never reach its latest one.
  if (std::ranges::all_of(others,
                          [](const PeerHash& other) { return is(other.hash.status(), EtcdError::future_rev); })) {
    Revision reached = own->hash_revision;
    others = co_await query_hashes(cluster, peers, Revision(0), timeout);
    for (const PeerHash& other : others)
      if (other.hash.ok()) reached = std::min(reached, other.hash->hash_revision);
    own = co_await hash_own_keys(cluster, reached);
    if (!own.ok()) co_return;
    others = co_await query_hashes(cluster, peers, reached, timeout);
  }
  const size_t asked = others.size();
  // Learners have no say, because a diverged leader may have given them its database.
  std::vector<MemberId> voters = cluster.member.cluster()->voters();
  std::erase(voters, cluster.member.member_id());
  others.resize(std::max(asked, voters.size()), {MemberId(), absl::UnavailableError("not asked")});
  const MemberId self = cluster.member.member_id();
  const CompactionVerdict verdict = judge(self, {own->hash, own->compact_revision, own->hash_revision}, others);
  if (verdict.kind != CompactionVerdict::Kind::different) {
    if (verdict.compared == asked) confirmed_ = own->hash_revision;
    coverage_probe<"jobs.hashes_compared">();
    co_return;
  }
  const std::string what =
      fmt::format("the keys differ from those of other members at revision {}", own->hash_revision.value);
  if (std::ranges::contains(verdict.corrupt, self) && cluster.member.fence() == consensus::Fence::none)
    co_return parts_.replace_database(backend::corruption_error(what + ", which are a majority"));
  cluster.log.error(what + "; run `holdfastctl doctor`");
}

}  // namespace holdfast::jobs
