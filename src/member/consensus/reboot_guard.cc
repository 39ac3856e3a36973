#include "consensus/reboot_guard.h"

#include <algorithm>

#include "base/coverage_probe.h"
#include "consensus/rollback_guard.h"

namespace holdfast::consensus {

namespace {

// In election timeouts. A running voter without a leader campaigns within two.
constexpr int kWaitTimeouts = 10;

}  // namespace

RebootGuard::RebootGuard(const raft::Raft& raft, const raft::Config& config, bool has_unconfirmed_end)
    : raft_(raft),
      logger_(*config.logger),
      wait_ticks_(int64_t{kWaitTimeouts} * config.election_tick),
      is_active_(has_unconfirmed_end) {}

void RebootGuard::tick() {
  if (raft_.state() == raft::StateType::leader) is_active_ = false;
  if (ticks_left_ > 0) --ticks_left_;
}

bool RebootGuard::may_elect(raft::EntryId candidate_last) const {
  const auto has_campaigned = [this](MemberId voter) {
    return voter == raft_.id() || (senders_.contains(voter) && senders_.at(voter).has_value());
  };
  return std::ranges::all_of(raft_.tracker().config.voters.ids().ids(), has_campaigned) &&
         std::ranges::none_of(senders_, [&](const auto& sender) { return sender.second > candidate_last; });
}

bool RebootGuard::allows(const raft::Message& m) {
  using enum raft::MessageType;
  if (!is_active_) return true;
  const raft::EntryId own_last = raft_.log().last_id();
  // A log with an entry of the leader's term has all that earlier terms have committed. RollbackGuard has checked that
  // it also has what this leader counts on.
  if (m.type == heartbeat && m.term >= raft_.term() && m.term == own_last.term) is_active_ = false;
  const bool is_response = m.type == vote_resp || m.type == pre_vote_resp;
  if (!is_vote_request(m) && !is_response) return true;

  if (senders_.empty())
    logger_.info("{:x} may have lost writes in a reboot, so it waits up to {} election timeouts for all voters",
                 raft_.id().value, kWaitTimeouts);
  const bool is_voter = raft_.tracker().config.voters.contains(m.from);
  const auto [sender, is_new] = senders_.try_emplace(is_voter ? m.from : MemberId());
  if (is_new) ticks_left_ = wait_ticks_;
  const raft::EntryId candidate_last = is_response ? own_last : raft::EntryId{m.log_term, m.index};
  if (!is_response) sender->second = candidate_last;
  // Raft must see a rejection, and a request that it will reject, because it learns the current term from them.
  if (ticks_left_ == 0 || m.reject || candidate_last < own_last || may_elect(candidate_last)) return true;
  coverage_probe<"consensus.vote_delayed_after_reboot">();
  return false;
}

}  // namespace holdfast::consensus
