#include "consensus/read_index.h"

#include <algorithm>
#include <iterator>

#include "api/failover.h"
#include "base/check.h"
#include "base/coverage_probe.h"
#include "base/errors.h"
#include "base/mutant.h"
#include "base/wire.h"
#include "consensus/wait_table.h"

namespace holdfast::consensus {

namespace {
// Shorter rounds don't overlap: their messages would cost more than the readers gain.
constexpr env::Duration kOverlapFrom = std::chrono::microseconds(800);
// Longer ones begin at this fraction of their duration, but not more often than kRoundSpacingMin allows.
constexpr int kRoundsPerRoundTime = 16;
constexpr env::Duration kRoundSpacingMin = std::chrono::microseconds(200);
constexpr size_t kRoundsMax = 2 * kRoundsPerRoundTime;
}  // namespace

ReadIndex::ReadIndex(env::Executor& executor, RequestIdGenerator& ids, PublishedRaftState& raft_state,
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

ReadIndex::~ReadIndex() { cancel_timers(); }

void ReadIndex::cancel_timers() {
  executor_.cancel(std::exchange(retry_timer_, 0));
  executor_.cancel(std::exchange(round_timer_, 0));
}

void ReadIndex::add(Reader reader) {
  env::Executor& caller = *reader.reply_on;
  bool first = false;
  {
    MutexLock lock(mutex_);
    first = arrived_.empty() || arrived_.back().reply_on != &caller;
    arrived_.push_back(std::move(reader));
  }
  // One task for all readers that arrive before it runs. Those of other threads mustn't wait for this thread's current
  // work to finish.
  if (first) caller.relay(executor_, [this] { take_arrived(); });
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
  if (!closed_.ok()) return respond(next_, closed_);
  begin_round();
}

void ReadIndex::begin_round() {
  if (next_.empty() || !closed_.ok()) return;
  const env::Instant now = executor_.now();
  if (!rounds_.empty()) {
    const env::Duration round_time = round_time_.value().value_or(env::Duration());
    if (round_time < kOverlapFrom || rounds_.size() >= kRoundsMax || round_timer_ != 0) return;
    const env::Instant due = rounds_.back().began + std::max(round_time / kRoundsPerRoundTime, kRoundSpacingMin);
    if (now < due) {
      round_timer_ = executor_.post_at(due, [this] {
        round_timer_ = 0;
        begin_round();
      });
      return;
    }
    coverage_probe<"consensus.read_rounds_overlap">();
  }
  if (round_timer_ != 0) executor_.cancel(std::exchange(round_timer_, 0));
  rounds_.push_back({.readers = std::exchange(next_, {}), .began = now});
  if (rounds_.size() == 1) restart_retry_timer();
  request();
}

void ReadIndex::request() {
  // Every request gets a new id. Otherwise, a response to a request from before a pause of this process could be taken
  // for the response to one sent after it (RD-03).
  const uint64_t id = mutant("server.read_index_id_reused") ? 1 : ids_.next();
  rounds_.back().ids.insert(id);
  raft_.request_read_index(id);
}

void ReadIndex::restart_retry_timer() {
  executor_.cancel(std::exchange(retry_timer_, 0));
  if (!rounds_.empty()) retry_timer_ = executor_.post_after(options_.retry, [this] { on_retry_timer(); });
}

void ReadIndex::on_retry_timer() {
  while (!rounds_.empty() && executor_.now() >= rounds_.front().began + options_.request_timeout) {
    coverage_probe<"consensus.read_index_timed_out">();
    log_.warn("timed out waiting for read index response (local node might have slow network)");
    slow_.increment();
    fail_oldest_round(error(EtcdError::timeout));
  }
  restart_retry_timer();
  if (!rounds_.empty()) {
    log_.warn("waiting for ReadIndex response took too long, retrying");
    request();
  }
  begin_round();
}

void ReadIndex::on_read_states(const std::vector<raft::ReadState>& states) {
  for (const raft::ReadState& state : states) {
    const std::string_view context = state.request_context;
    const uint64_t id = context.size() == 8 ? wire::read_be64(context.data()) : 0;
    const auto round = std::ranges::find_if(rounds_, [id](const Round& each) { return each.ids.contains(id); });
    if (round == rounds_.end()) {
      // A late response to a round that is over.
      slow_.increment();
      continue;
    }
    round_time_.add(round->began, executor_.now());
    raft_state_.set_confirmed_at(round->began);
    for (auto count = round - rounds_.begin() + 1; count > 0; --count) confirm_oldest_round(state.index);
    restart_retry_timer();
    begin_round();
  }
}

void ReadIndex::confirm_oldest_round(Index index) {
  std::vector<Reader> readers = std::move(rounds_.front().readers);
  rounds_.pop_front();
  if (raft_state_.applied() >= index) return respond(readers, absl::OkStatus());
  if (!std::ranges::all_of(readers, &Reader::waits_for_apply)) {
    std::vector<Reader> ready;
    for (Reader& reader : std::exchange(readers, {}))
      (reader.waits_for_apply ? readers : ready).push_back(std::move(reader));
    respond(ready, absl::OkStatus());
  }
  if (!confirmed_.empty() && confirmed_.back().index > index) index = confirmed_.back().index;
  confirmed_.push_back({index, std::move(readers)});
}

void ReadIndex::fail_oldest_round(const absl::Status& status) {
  failed_.increment();
  respond(rounds_.front().readers, status);
  rounds_.pop_front();
}

void ReadIndex::on_applied() {
  const Index applied = raft_state_.applied();
  while (!confirmed_.empty() && confirmed_.front().index <= applied) {
    respond(confirmed_.front().readers, absl::OkStatus());
    confirmed_.pop_front();
  }
}

template <class Condition>
void ReadIndex::fail_readers_if(Condition condition, const absl::Status& status) {
  std::vector<Reader> failed;
  const auto sweep = [&](std::vector<Reader>& readers) {
    if (std::ranges::none_of(readers, condition)) return;
    for (Reader& reader : std::exchange(readers, {}))
      (condition(reader) ? failed : readers).push_back(std::move(reader));
  };
  sweep(next_);
  for (Round& round : rounds_) sweep(round.readers);
  for (Confirmed& confirmed : confirmed_) sweep(confirmed.readers);
  std::erase_if(confirmed_, [](const Confirmed& each) { return each.readers.empty(); });
  if (!failed.empty()) respond(failed, status);
}

void ReadIndex::drop_abandoned() {
  INVARIANT(std::ranges::is_sorted(confirmed_, {}, &Confirmed::index));
  fail_readers_if([now = executor_.now()](const Reader& each) { return each.deadline <= now; },
                  error(EtcdError::timeout));
  fail_readers_if([](const Reader& each) { return each.client->gone(); }, error(EtcdError::canceled));
}

void ReadIndex::refuse_due_readers() {
  fail_readers_if([now = executor_.now()](const Reader& each) { return each.refuse_at <= now; }, api::try_elsewhere());
}

void ReadIndex::on_leader_change() {
  // RD-04: the round fails even if its response is already on the way, because that response may come from the old
  // leader. Later rounds begin again: without overlap, their readers would still be waiting.
  for (; rounds_.size() > 1; rounds_.pop_back()) std::ranges::move(rounds_.back().readers, std::back_inserter(next_));
  if (!rounds_.empty()) {
    coverage_probe<"consensus.read_fails_at_leader_change">();
    fail_oldest_round(error(EtcdError::leader_changed));
  }
  cancel_timers();
  round_time_ = {};
  begin_round();
}

void ReadIndex::on_first_commit_in_term() {
  if (rounds_.empty()) return;
  restart_retry_timer();
  request();
}

void ReadIndex::respond(std::vector<Reader>& readers, const absl::Status& status) {
  Deliveries<ReadDone> deliveries(readers.size());
  for (Reader& reader : readers) deliveries.add(*reader.reply_on, std::move(reader.done));
  readers.clear();
  deliveries.post([status](ReadDone& done) { done(status); });
}

void ReadIndex::close(const absl::Status& status) {
  closed_ = status;
  cancel_timers();
  for (Round& round : std::exchange(rounds_, {})) respond(round.readers, status);
  respond(next_, status);
  for (Confirmed& confirmed : confirmed_) respond(confirmed.readers, status);
  confirmed_.clear();
}

}  // namespace holdfast::consensus
