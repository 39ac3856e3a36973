#include "consensus/proposal_timer.h"

#include "apply/state_machine.h"
#include "base/wire.h"

namespace holdfast::consensus {

namespace {

// Returns InternalRaftRequest.header.ID, or 0.
uint64_t request_id_of(const raft::Entry& entry) {
  constexpr uint32_t kHeader = 100, kId = 1;
  if (entry.type != raft::EntryType::normal) return 0;
  wire::Reader request(entry.data.view());
  for (wire::Field field; request.next(field);)
    if (field.number == kHeader) return wire::Reader(field.bytes).next(field) && field.number == kId ? field.varint : 0;
  return 0;
}

}  // namespace

uint64_t ProposalTimer::time(const env::Executor& executor, absl::FunctionRef<void()> work) {
  uint64_t id = 0;
  {
    const MutexLock lock(mutex_);
    timing_[&executor] = &id;
  }
  work();
  const MutexLock lock(mutex_);
  timing_.erase(&executor);
  return id;
}

ProposalTimes ProposalTimer::take(uint64_t id) {
  const MutexLock lock(mutex_);
  const auto node = times_.extract(id);
  return node ? node.mapped() : ProposalTimes();
}

void ProposalTimer::on_proposed(const env::Executor& reply_on, uint64_t id) {
  if (!reply_on.running_here()) return;
  const MutexLock lock(mutex_);
  const auto node = timing_.extract(&reply_on);
  if (!node) return;
  *node.mapped() = id;
  times_[id].proposed = clock_.now();
}

void ProposalTimer::append(raft::Message request) {
  record(request.entries, &ProposalTimes::appended);
  append_.append(std::move(request));
}

void ProposalTimer::apply(raft::Message request) {
  record(request.entries, &ProposalTimes::committed);
  apply_.apply(std::move(request));
}

void ProposalTimer::record(const raft::Entries& entries, env::Instant ProposalTimes::* step) {
  const MutexLock lock(mutex_);
  if (times_.empty()) return;
  const env::Instant now = clock_.now();
  for (const raft::Entry& entry : entries) {
    const auto found = times_.find(request_id_of(entry));
    if (found == times_.end()) continue;
    found->second.*step = now;
    if (step == &ProposalTimes::committed) committed_.emplace_back(entry.index, found->first);
  }
}

void ProposalTimer::before_responses() {
  const MutexLock lock(mutex_);
  for (; !committed_.empty() && committed_.front().first <= machine_.consistent_index(); committed_.pop_front())
    if (const auto found = times_.find(committed_.front().second); found != times_.end())
      found->second.applied = clock_.now();
}

}  // namespace holdfast::consensus
