#include "consensus/read_index.h"

#include <algorithm>
#include <iterator>

#include "base/errors.h"
#include "base/mark.h"
#include "base/mutant.h"
#include "base/wire.h"
#include "consensus/wait_table.h"

namespace holdfast::consensus {

ReadIndex::ReadIndex(env::Executor& executor, RequestIdGenerator& ids, const PublishedRaftState& raft_state,
                     ReadIndexRequester& raft, Logger& log, env::Metrics& metrics, Options options)
    : executor_(executor),
      ids_(ids),
      raft_state_(raft_state),
      raft_(raft),
      log_(log),
      slow_(metrics.counter("etcd_server_slow_read_indexes_total",
                            "Pending read indexes not in sync with leader's or timed out.")),
      failed_(metrics.counter("etcd_server_read_indexes_failed_total", "Failed read indexes.")),
      options_(options) {}

ReadIndex::~ReadIndex() { executor_.cancel(retry_timer_); }

void ReadIndex::add(Reader reader) {
  bool first = false;
  {
    MutexLock lock(mutex_);
    first = arrived_.empty();
    arrived_.push_back(std::move(reader));
  }
  // One task for all readers that arrive before it runs.
  if (first) executor_.post([this] { take_arrived(); });
}

void ReadIndex::take_arrived() {
  {
    MutexLock lock(mutex_);
    if (next_.empty()) {
      next_.swap(arrived_);
    } else {
      std::move(arrived_.begin(), arrived_.end(), std::back_inserter(next_));
      arrived_.clear();
    }
  }
  if (!closed_.ok()) return answer(next_, closed_);
  begin_round();
}

void ReadIndex::begin_round() {
  if (in_round_ || next_.empty() || !closed_.ok()) return;
  in_round_ = true;
  round_.readers.swap(next_);
  round_.ids.clear();
  round_.deadline = executor_.now() + options_.request_timeout;
  request();
}

void ReadIndex::request() {
  // Every request gets a new id. Otherwise, an answer to a request from before a pause of this process could be taken
  // for the answer to one sent after it (RD-03).
  const uint64_t id = mutant("server.read_index_id_reused") ? 1 : ids_.next();
  round_.ids.insert(id);
  executor_.cancel(retry_timer_);
  retry_timer_ = executor_.post_after(options_.retry, [this] { on_retry_timer(); });
  raft_.request_read_index(id);
}

void ReadIndex::on_retry_timer() {
  retry_timer_ = 0;
  if (!in_round_) return;
  if (executor_.now() >= round_.deadline) {
    mark<"consensus.read_index_timed_out">();
    log_.warn("timed out waiting for read index response (local node might have slow network)");
    slow_.increment();
    failed_.increment();
    finish_round(error(EtcdError::timeout));
    return;
  }
  log_.warn("waiting for ReadIndex response took too long, retrying");
  request();
}

void ReadIndex::on_read_states(const std::vector<raft::ReadState>& states) {
  for (const raft::ReadState& state : states) {
    const std::string_view context = state.request_context;
    const uint64_t id = context.size() == 8 ? wire::read_be64(context.data()) : 0;
    if (!in_round_ || !round_.ids.contains(id)) {
      // A late answer to a round that is over.
      slow_.increment();
      continue;
    }
    confirm(state.index);
  }
}

void ReadIndex::confirm(Index index) {
  if (raft_state_.applied() >= index) {
    finish_round(absl::OkStatus());
    return;
  }
  if (!confirmed_.empty() && confirmed_.back().index > index) index = confirmed_.back().index;
  confirmed_.push_back({index, std::move(round_.readers)});
  round_.readers.clear();
  finish_round(absl::OkStatus());
}

void ReadIndex::on_applied() {
  const Index applied = raft_state_.applied();
  while (!confirmed_.empty() && confirmed_.front().index <= applied) {
    answer(confirmed_.front().readers, absl::OkStatus());
    confirmed_.pop_front();
  }
}

void ReadIndex::on_leader_change() {
  // RD-04: the round fails even if its answer is already on the way, because that answer may come from the old leader.
  if (in_round_) {
    mark<"consensus.read_fails_at_leader_change">();
    failed_.increment();
    finish_round(error(EtcdError::leader_changed));
  }
}

void ReadIndex::on_first_commit_in_term() {
  if (in_round_) request();
}

void ReadIndex::finish_round(absl::Status status) {
  in_round_ = false;
  executor_.cancel(std::exchange(retry_timer_, 0));
  answer(round_.readers, status);
  begin_round();
}

void ReadIndex::answer(std::vector<Reader>& readers, const absl::Status& status) {
  Deliveries<ReadDone> deliveries(readers.size());
  for (Reader& reader : readers) deliveries.add(*reader.reply_on, std::move(reader.done));
  readers.clear();
  deliveries.post([status](ReadDone& done) { done(status); });
}

void ReadIndex::close(const absl::Status& status) {
  closed_ = status;
  executor_.cancel(std::exchange(retry_timer_, 0));
  in_round_ = false;
  answer(round_.readers, status);
  answer(next_, status);
  for (Confirmed& confirmed : confirmed_) answer(confirmed.readers, status);
  confirmed_.clear();
}

namespace {
constexpr env::Duration kTimeout = std::chrono::seconds(1);
}  // namespace

AppliedWaits::~AppliedWaits() { apply_.cancel(timer_); }

void AppliedWaits::wait(env::Executor& reply_on, Done done) {
  Waiter waiter{raft_state_.committed(), apply_.now() + kTimeout, &reply_on, std::move(done)};
  apply_.post([this, waiter = std::move(waiter)]() mutable { add(std::move(waiter)); });
}

void AppliedWaits::add(Waiter waiter) {
  if (stopped_) return answer(std::move(waiter), error(EtcdError::stopped));
  if (waiter.index <= raft_state_.applied()) return answer(std::move(waiter), absl::OkStatus());
  // Waits can arrive out of order, because several threads call wait(). Raising the new wait's index and deadline keeps
  // the queue sorted.
  if (!waiters_.empty()) {
    waiter.index = std::max(waiter.index, waiters_.back().index);
    waiter.deadline = std::max(waiter.deadline, waiters_.back().deadline);
  }
  waiters_.push_back(std::move(waiter));
  if (timer_ == 0) timer_ = apply_.post_at(waiters_.front().deadline, [this] { expire(); });
}

void AppliedWaits::on_applied(Index index, Term) {
  while (!waiters_.empty() && waiters_.front().index <= index) {
    answer(std::move(waiters_.front()), absl::OkStatus());
    waiters_.pop_front();
  }
}

void AppliedWaits::expire() {
  timer_ = 0;
  while (!waiters_.empty() && waiters_.front().deadline <= apply_.now()) {
    answer(std::move(waiters_.front()), error(EtcdError::timeout_wait_applied_index));
    waiters_.pop_front();
  }
  if (!waiters_.empty()) timer_ = apply_.post_at(waiters_.front().deadline, [this] { expire(); });
}

void AppliedWaits::stop() {
  stopped_ = true;
  apply_.cancel(std::exchange(timer_, 0));
  for (Waiter& waiter : waiters_) answer(std::move(waiter), error(EtcdError::stopped));
  waiters_.clear();
}

void AppliedWaits::answer(Waiter waiter, absl::Status status) {
  env::Executor* executor = waiter.reply_on;
  executor->post([done = std::move(waiter.done), status = std::move(status)]() mutable { done(std::move(status)); });
}

}  // namespace holdfast::consensus
