#include "consensus/request_proposer.h"

#include "api/go_protobuf.h"
#include "api/raft_request.h"
#include "base/coverage_probe.h"
#include "base/errors.h"

namespace holdfast::consensus {

namespace {

// A client's request times out by itself at its deadline. Its waiter stays, so that an entry in Raft's log stays
// charged.
env::Instant waiter_deadline(const CallContext& context, env::Instant timeout) {
  return context.client == &limits::kOwnRequest ? std::min(context.deadline, timeout) : timeout;
}

// The member's own requests have nowhere else to go.
env::Instant waiter_refusal(const CallContext& context, env::Instant timeout) {
  return std::min(context.refuse_at, context.client == &limits::kOwnRequest ? kNoDeadline : timeout);
}

}  // namespace

RequestProposer::RequestProposer(RaftOwner& raft, ReadIndex& reads, WaitTable& waits, RequestIdGenerator& ids,
                                 const PublishedRaftState& raft_state, const env::Clock& clock, RequestMetrics& metrics,
                                 Options options)
    : raft_(raft),
      reads_(reads),
      waits_(waits),
      ids_(ids),
      raft_state_(raft_state),
      clock_(clock),
      metrics_(metrics),
      options_(options) {}

// With the PriorityRequest feature gate, lease revokes have twice the limit (PUT-03).
bool RequestProposer::too_far_behind(api::Command command, env::Instant now) {
  const Index applied = raft_state_.applied();
  const Index committed = raft_state_.committed();
  const bool priority = options_.priority_requests && command == api::Command::lease_revoke;
  return lag_.is_overload(committed, applied, (priority ? 2 : 1) * options_.apply_gap_max, now);
}

WaitTable::Waiter RequestProposer::make_waiter(const CallContext& context, api::Command command, env::Instant now,
                                               ProposalDone& done) const {
  const env::Instant timeout = now + options_.request_timeout;
  return {.reply_on = context.reply_on,
          .started = now,
          .deadline = waiter_deadline(context, timeout),
          .command = command,
          .done = std::move(done),
          .client = context.client,
          .refuse_at = waiter_refusal(context, timeout)};
}

// Inlined, so that a proposal without tracing needs no further call.
template <class Announce>
[[gnu::always_inline]] inline void RequestProposer::submit_canonical(const CallContext& context, api::Command command,
                                                                     std::string_view request, ProposalDone& done,
                                                                     Announce announce) {
  const env::Instant now = clock_.now();
  WaitTable::Waiter waiter = make_waiter(context, command, now, done);
  if (too_far_behind(command, now)) {
    coverage_probe<"consensus.apply_too_far_behind">();
    WaitTable::respond(std::move(waiter), error(EtcdError::too_many_requests));
    return;
  }
  const uint64_t id = ids_.next();
  SharedBytes data = api::internal_raft_request(id, context.caller, command, request);
  if (data.size() > options_.max_request_bytes) {
    WaitTable::respond(std::move(waiter), error(EtcdError::request_too_large));
    return;
  }
  metrics_.on_proposed();
  if (options_.auditor != nullptr && api::is_audited_change(command)) options_.auditor->on_proposed(id, context);
  if (options_.auditor != nullptr && command == api::Command::lease_revoke)
    options_.auditor->on_revocation_proposed(id, context);
  waits_.add(id, std::move(waiter));
  announce(id);
  raft_.post_proposal(id, std::move(data), context.only_as_leader, context.reply_on);
}

template <class Announce>
void RequestProposer::submit(const CallContext& context, api::Command command, std::string_view request,
                             ProposalDone& done, Announce announce) {
  const auto& type = api::message_type(command);
  if (api::is_canonical(request, type)) return submit_canonical(context, command, request, done, announce);
  submit_canonical(context, command, api::canonical(request, type), done, announce);
}

void RequestProposer::propose_put(const CallContext& context, const api::PutView& request, ProposalDone done) {
  if (is_canonical(request)) return submit_canonical(context, api::Command::put, request.bytes, done, [](uint64_t) {});
  propose(context, api::Command::put, request.bytes, std::move(done));
}

void RequestProposer::propose(const CallContext& context, api::Command command, std::string_view request,
                              ProposalDone done) {
  submit(context, command, request, done, [](uint64_t) {});
}

void TimedProposer::propose(const CallContext& context, api::Command command, std::string_view request,
                            ProposalDone done) {
  proposer_.submit(context, command, request, done, [&](uint64_t id) { timer_.on_proposed(*context.reply_on, id); });
}

void RequestProposer::wait_read(const CallContext& context, ReadDone done) {
  reads_.add({context.reply_on, std::move(done), context.deadline, context.client, context.refuse_at});
}

void RequestProposer::wait_for_quorum(const CallContext& context, ReadDone done) {
  reads_.add({context.reply_on, std::move(done), context.deadline, context.client, context.refuse_at,
              /*waits_for_apply=*/false});
}

bool RequestProposer::can_read_now() const { return raft_state_.has_applied_all_acknowledged(); }

void RequestProposer::propose_conf_change(const CallContext& context, raft::ConfChange change, ProposalDone done) {
  const env::Instant now = clock_.now();
  change.id = ids_.next();
  metrics_.on_proposed();
  if (options_.auditor != nullptr) options_.auditor->on_proposed(change.id, context);
  waits_.add(change.id, make_waiter(context, api::Command::conf_change, now, done));
  raft_.post_conf_change(change, context.only_as_leader);
}

namespace {
// How late a timeout may be detected. This is short compared with any sensible deadline.
constexpr env::Duration kCheckInterval = std::chrono::milliseconds(50);
// The same after a check that found no waiter. A client's call has a timer of its own.
constexpr env::Duration kIdleCheckInterval = std::chrono::milliseconds(500);
}  // namespace

RequestTimeouts::RequestTimeouts(RaftOwner& raft, ReadIndex& reads, WaitTable& waits, PublishedRaftState& raft_state,
                                 const Peers& peers, Options options)
    : raft_(raft), reads_(reads), waits_(waits), raft_state_(raft_state), peers_(peers), options_(std::move(options)) {}

RequestTimeouts::~RequestTimeouts() { raft_.executor().cancel(timer_); }

void RequestTimeouts::start() {
  const bool is_idle = waits_.size() == 0 && reads_.is_idle() && !raft_state_.is_cut_off();
  timer_ = raft_.executor().post_periodic(is_idle ? kIdleCheckInterval : kCheckInterval, [this] { check(); });
}

void RequestTimeouts::stop() {
  stopped_ = true;
  raft_.executor().cancel(std::exchange(timer_, 0));
}

void RequestTimeouts::check() {
  if (stopped_) return;
  const env::Instant now = raft_.executor().now();
  raft_state_.set_cut_off(is_cut_off(now));
  if (raft_state_.is_cut_off()) {
    raft_.refuse_queued_proposals(now);
    reads_.refuse_due_readers();
  }
  for (WaitTable::Waiter& waiter : waits_.take_due(now)) {
    const env::Instant started = waiter.started;
    waits_.give_up(std::move(waiter), classify(started));
  }
  reads_.drop_abandoned();
  start();
}

// During an ordinary election, no other member could serve the requests either.
bool RequestTimeouts::is_cut_off(env::Instant now) {
  if (raft_state_.fence() != Fence::none) return true;
  if (raft_.hears_leader()) {
    silent_since_.reset();
    return false;
  }
  if (!silent_since_) silent_since_ = now;
  return now - *silent_since_ >= 2 * options_.election_timeout;
}

absl::Status RequestTimeouts::classify(env::Instant started) const {
  const env::Instant elected = raft_.leader_elected_at();
  if (started > elected - 2 * options_.election_timeout && started < elected)
    return error(EtcdError::timeout_due_to_leader_fail);
  const MemberId lead = raft_state_.lead();
  if (lead == options_.self) {
    if (!connected_to_quorum_since(started)) return error(EtcdError::timeout_due_to_connection_lost);
  } else if (lead != raft::kNone) {
    const env::Instant active = peers_.active_since(lead);
    if (active == env::Instant{} || active > started) return error(EtcdError::timeout_due_to_connection_lost);
  }
  return error(EtcdError::timeout);
}

bool RequestTimeouts::connected_to_quorum_since(env::Instant since) const {
  const std::vector<MemberId> voters = options_.voters();
  size_t connected = 0;
  for (MemberId voter : voters) {
    const env::Instant active = peers_.active_since(voter);
    if (voter == options_.self || (active != env::Instant{} && active <= since)) ++connected;
  }
  return connected > voters.size() / 2;
}

}  // namespace holdfast::consensus
