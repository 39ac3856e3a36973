#include "consensus/rollback_guard.h"

#include <algorithm>
#include <utility>

#include "base/coverage_probe.h"
#include "base/mutant.h"

namespace holdfast::consensus {

namespace {

constexpr std::string_view kEntriesLost =
    "this member lacks entries that it has acknowledged. If its data directory was deleted or replaced by an older "
    "copy, remove the member from the cluster and add it again with an empty one";
constexpr std::string_view kAbstains =
    "this member doesn't vote until a leader has sent its lost entries again. If no leader can be elected without it, "
    "see `holdfastutl recover`";
constexpr std::string_view kOtherHistory =
    "this member is the only voter by its own log, so the sender has a different history under the same cluster ID";
constexpr std::string_view kLeaderLacksEntries =
    "this member has committed entries that the leader lacks, so it stops serving. The disks of one side were rolled "
    "back. Copy the data directories of both before you choose one (docs/volumes.md)";

constexpr size_t kStrangersMax = 8;
// In election timeouts. In this time, any candidate repeats its request.
constexpr int kEvidenceTimeouts = 3;
// This member may still respond for one election timeout, and a leader without a quorum steps down within two.
constexpr int kQuorumTimeouts = 6;

bool is_election(const raft::Message& m) {
  using enum raft::MessageType;
  return is_vote_request(m) || m.type == vote_resp || m.type == pre_vote_resp || m.type == timeout_now;
}

}  // namespace

RollbackGuard::RollbackGuard(const raft::Raft& raft, const raft::Config& config, bool lacks_entries,
                             AppliedLineage applied)
    : raft_(raft),
      applied_lineage_(std::move(applied)),
      logger_(*config.logger),
      election_ticks_(config.election_tick),
      log_state_(lacks_entries ? LogState::recovering : LogState::unknown) {}

void RollbackGuard::tick() {
  ++ticks_;
  if (claim_.ticks_left > 0) --claim_.ticks_left;
  const int64_t evidence_ticks = kEvidenceTimeouts * election_ticks_;
  ++contradictor_.silent_ticks;
  if (contradictor_.silent_ticks > evidence_ticks) contradictor_ = {};
  ++foreign_.silent_ticks;
  if (foreign_.silent_ticks > evidence_ticks && foreign_.leader_ticks < evidence_ticks) foreign_ = {};
  std::erase_if(acknowledged_,
                [this](const auto& each) { return raft_.tracker().progress.find(each.first) == nullptr; });
  if (raft_.state() != raft::StateType::leader) return;
  for (const auto& [id, progress] : raft_.tracker().progress)
    remember(id, std::min(progress.match, raft_.log().committed()), raft_.term());  // later entries may be truncated
}

void RollbackGuard::remember(MemberId member, Index acknowledged, Term term) {
  if (raft_.tracker().progress.find(member) == nullptr) return;
  Index& known = acknowledged_[member];
  // A log with an entry of this term has all that earlier terms have committed, so a higher index was wrong.
  const raft::EntryId last = raft_.log().last_id();
  known = last.term == term && known > last.index ? acknowledged : std::max(known, acknowledged);
}

Index RollbackGuard::acknowledged_by(MemberId member) const {
  const auto found = acknowledged_.find(member);
  return found == acknowledged_.end() ? Index(0) : found->second;
}

Fence RollbackGuard::fence() const {
  if (contradictor_.id || foreign_.is_confirmed) return Fence::other_history;
  const bool is_lost = log_state_ == LogState::incomplete || (is_short_of_claim() && raft_.lead() == raft::kNone);
  return is_lost ? Fence::lost_entries : Fence::none;
}

bool RollbackGuard::needs_replacement() const { return impossible_.ticks >= kQuorumTimeouts * election_ticks_; }

bool RollbackGuard::is_in_every_quorum() const {
  const raft::JointConfig& voters = raft_.tracker().config.voters;
  if (voters.joint() || voters.incoming.size() != 2) return false;
  const auto pending = raft_.log().entries(raft_.log().applied() + 1, UINT64_MAX);
  return pending.ok() && std::all_of(pending->begin(), pending->end(),
                                     [](const raft::Entry& entry) { return entry.type == raft::EntryType::normal; });
}

// It ends earlier while a snapshot is being installed.
membership::Lineage RollbackGuard::lineage_up_to(Index index) const {
  if (!applied_lineage_ || mutant("server.ignores_lineage")) return {};
  membership::Lineage lineage = applied_lineage_();
  if (lineage.end().index >= index) return lineage;
  if (const auto entries = raft_.log().slice(lineage.end().index + 1, index + 1, raft::kNoLimit); entries.ok())
    for (const raft::Entry& entry : *entries) lineage.add({entry.term, entry.index}, entry.data.view());
  return lineage;
}

void RollbackGuard::annotate(raft::Message& message) const {
  // A leader probes each follower before it relies on their logs being equal.
  if (message.type == raft::MessageType::app || message.type == raft::MessageType::snap) {
    const raft::Progress* const follower = raft_.tracker().progress.find(message.to);
    if (follower == nullptr || follower->state == raft::ProgressState::replicate || message.term != raft_.term())
      return;
    const membership::Lineage lineage = lineage_up_to(raft_.log().last_index());
    if (lineage.end() == raft_.log().last_id()) message.context = SharedBytes(lineage.encode());
    return;
  }
  if (is_vote_request(message) && message.context.empty()) message.context = SharedBytes(committed_lineage().encode());
  const bool is_periodic_heartbeat = message.type == raft::MessageType::heartbeat && message.context.empty();
  if (!is_periodic_heartbeat && !is_election(message)) return;
  message.reject_hint = acknowledged_by(message.to);
  if (is_vote_request(message) && is_in_every_quorum()) message.vote = message.to;
  if (is_periodic_heartbeat && !acknowledged_.empty())
    std::tie(message.vote, message.index) =
        *std::next(acknowledged_.begin(), static_cast<ptrdiff_t>(ticks_ % acknowledged_.size()));
}

// Raft ignores a response of the first term.
raft::Message RollbackGuard::loss_notice(MemberId peer) const {
  return {.type = raft::MessageType::pre_vote_resp,
          .reject = true,
          .to = peer,
          .from = raft_.id(),
          .term = Term(1),
          .index = raft_.log().last_index(),
          .vote = raft_.id()};
}

std::string_view RollbackGuard::reject_as_sole_voter(const raft::Message& m) {
  if (m.type == raft::MessageType::heartbeat && foreign_.last_heartbeat != ticks_) {
    foreign_.last_heartbeat = ticks_;
    ++foreign_.leader_ticks;
  }
  on_stranger(m.from, is_vote_request(m) ? "campaigns" : "leads");
  return kOtherHistory;
}

// One stray message costs nothing. A real member opens two streams at once.
void RollbackGuard::on_stranger(MemberId id, std::string_view action) {
  foreign_.silent_ticks = 0;
  if (foreign_.senders.size() >= kStrangersMax) foreign_.senders.clear();
  if (foreign_.is_confirmed || foreign_.senders.insert(id).second) return;
  foreign_.is_confirmed = true;
  logger_.error(
      "{:x} stops serving, because {:x} {} under the same cluster ID, although it isn't a voter here. If this member's "
      "disk was rolled back, replace the member. If you have restored it on purpose, stop the former members, and "
      "restart this one",
      raft_.id().value, id.value, action);
}

bool RollbackGuard::contradicts_lineage(const raft::Message& m) const {
  const membership::Lineage sender = membership::Lineage::decode(m.context.view());
  return !sender.empty() &&
         (sender.diverges_from(committed_lineage()) || sender.reuses_term_of(lineage_up_to(raft_.log().last_index())));
}

// For leaders without a lineage. A leader has all committed entries (Raft paper 5.4), and the terms in a log never decrease.
bool RollbackGuard::contradicts_log(raft::EntryId entry) const {
  const auto& log = raft_.log();
  const Term committed_term = log.term_or_zero(log.committed());
  if (!entry.term || !committed_term) return false;
  if (entry.index > log.committed()) return entry.term < committed_term;
  const Term own = log.term_or_zero(entry.index);
  return own ? own != entry.term : entry.term > committed_term;
}

std::string_view RollbackGuard::check_history(const raft::Message& m) {
  const auto& log = raft_.log();
  const bool is_append = m.type == raft::MessageType::app, is_snapshot = m.type == raft::MessageType::snap;
  if ((is_append || is_snapshot) && m.term >= raft_.term() && m.term > contradictor_.term) {
    raft::EntryId entry{m.log_term, m.index};
    if (is_snapshot) entry = {m.snapshot->metadata.term, m.snapshot->metadata.index};
    for (auto next = m.entries.begin();
         next != m.entries.end() && entry.index < log.committed() && !contradicts_log(entry); ++next)
      entry = {next->term, next->index};
    if (contradicts_log(entry) || contradicts_lineage(m))
      contradictor_ = {m.from, m.term};
    else if (contradictor_.id && entry.index >= log.committed() && log.term_or_zero(entry.index) == entry.term)
      contradictor_ = {};
  }
  if (m.from == contradictor_.id && m.term >= contradictor_.term) contradictor_.silent_ticks = 0;
  // A later leader may probe the log.
  const bool is_probe = m.term > contradictor_.term && (is_append || m.type == raft::MessageType::heartbeat);
  return contradictor_.id && !is_probe ? kLeaderLacksEntries : "";
}

std::string_view RollbackGuard::check_heartbeat(const raft::Message& heartbeat) {
  if (heartbeat.commit > raft_.log().last_index()) {
    coverage_probe<"consensus.acknowledged_entries_lost">();
    has_missed_entries_ = true;
    if (impossible_.term != heartbeat.term) impossible_ = {.term = heartbeat.term};
    if (impossible_.last_tick != ticks_) ++impossible_.ticks;
    impossible_.last_tick = ticks_;
    // A running member loses entries only if its memory is rolled back too. More likely, the heartbeat is wrong.
    if (log_state_ == LogState::confirmed && impossible_.ticks < election_ticks_) return kEntriesLost;
    // If a snapshot is restored on one machine after another, this leader is about to be replaced too.
    if (is_just_restored())
      claim_ = {heartbeat.commit, kEvidenceTimeouts * election_ticks_};
    else
      log_state_ = LogState::incomplete;
    return kEntriesLost;
  }
  impossible_ = {};
  remember(heartbeat.vote, heartbeat.index, heartbeat.term);
  // A log with an entry of the leader's term has all that was committed in earlier terms (Raft paper 5.4).
  if (log_state_ == LogState::unknown || raft_.log().term_or_zero(heartbeat.commit) == heartbeat.term)
    log_state_ = LogState::confirmed;
  else if (log_state_ == LogState::incomplete)
    log_state_ = LogState::recovering;
  return "";
}

std::string_view RollbackGuard::check(const raft::Message& m) {
  if (m.type == raft::MessageType::pre_vote_resp && m.vote == m.from)
    return "its sender lacks entries that it has acknowledged, as after a rollback of its disk, and doesn't vote";
  if (const std::string_view reason = check_history(m); !reason.empty()) return reason;
  if (is_vote_request(m) && contradicts_lineage(m))
    return "its sender has another history than this member, as after a rollback of disks (docs/volumes.md)";
  const bool is_heartbeat = m.type == raft::MessageType::heartbeat && m.term >= raft_.term();
  if (raft_.state() == raft::StateType::leader) {
    log_state_ = LogState::confirmed;
    impossible_ = {};
  } else if ((is_heartbeat || is_election(m)) && m.reject_hint > raft_.log().last_index()) {
    coverage_probe<"consensus.peer_remembers_longer_log">();
    if (claim_.ticks_left == 0 || m.reject_hint >= claim_.index)
      claim_ = {m.reject_hint, kEvidenceTimeouts * election_ticks_};
  }
  if (is_heartbeat) return check_heartbeat(m);
  if (is_vote_request(m) && m.vote == m.to && (!is_short_of_claim() || m.index >= claim_.index)) return "";
  if (log_state_ == LogState::incomplete) return kEntriesLost;
  return is_election(m) && abstains() ? kAbstains : "";
}

}  // namespace holdfast::consensus
