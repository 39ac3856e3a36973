#include "watch/watch_catch_up.h"

#include <algorithm>
#include <numeric>

#include "base/coverage_probe.h"
#include "base/errors.h"
#include "base/mutant.h"
#include "base/wire.h"

namespace holdfast::watch {
namespace {

// Stops a reader thread's work when its watcher is gone.
class TicketHolder final : public limits::Requester {
 public:
  explicit TicketHolder(std::weak_ptr<const uint32_t> ticket) : ticket_(std::move(ticket)) {}
  limits::StopReason stop_reason() const override {
    return ticket_.expired() ? limits::StopReason::gone : limits::StopReason::none;
  }
  limits::ClientId client_id() const override { return {}; }
  std::string_view address() const override { return {}; }

 private:
  const std::weak_ptr<const uint32_t> ticket_;
};

struct SliceBounds {
  std::span<const mvcc::ChangeRun> runs;
  Revision to;
  bool is_large = false;
};

// Returns the revisions from `from` on that fit into a response, but at least one.
SliceBounds choose_slice(const mvcc::ChangePlan& plan, Revision from, const Thresholds& thresholds) {
  const auto first = std::ranges::lower_bound(plan.runs, from.value, {}, &mvcc::ChangeRun::main);
  auto end = first;
  uint64_t bytes = 0, events = 0;
  for (size_t revisions = 0; end != plan.runs.end() && revisions < thresholds.watch_response_revisions &&
                             bytes < thresholds.watch_slice_bytes;
       ++revisions)
    for (const int64_t main = end->main; end != plan.runs.end() && end->main == main; ++end) {
      bytes += end->bytes;
      events += end->count;
    }
  return {{first, end},
          end == plan.runs.end() ? plan.to : Revision(end->main - 1),
          events > 1 && bytes > thresholds.watch_response_bytes};
}

}  // namespace

// A plan that counts towards the runs of all plans for as long as it exists.
struct WatchCatchUp::CountedPlan : mvcc::ChangePlan {
  ~CountedPlan() { *all_runs -= counted; }

  // A short plan means another pass over the index. So it may take half of the unused runs, if that exceeds its share.
  bool make(const mvcc::KeyIndex& index, size_t all_runs_max, size_t shares, limits::StopToken& stop) {
    const size_t unused = all_runs_max - std::min(all_runs_max, all_runs->load());
    if (!mvcc::plan_changes(index, *this, 1 + std::max(all_runs_max / shares, unused / 2), stop)) return false;
    *all_runs += counted = runs.size();
    return true;
  }

  std::shared_ptr<std::atomic<size_t>> all_runs;  // shared with WatchCatchUp
  size_t counted = 0;
};

// The events of one response.
struct WatchCatchUp::Slice {
  absl::Status read(const EventSelection& selection, Blocking blocking) {
    absl::StatusOr<WatchEvents> found = read_events(selection, blocking);
    RETURN_IF_ERROR(found.status());
    events = *std::move(found);
    list.resize(events.size());
    std::iota(list.begin(), list.end(), 0);
    return absl::OkStatus();
  }

  Plan plan;
  Revision from, to, previous_from;
  WatchEvents events = {};
  std::vector<uint32_t> list = {};
  // These are set when it is first sent.
  std::function<void(std::string&, std::span<const uint32_t>)> header = {};
  std::unique_ptr<WatchResponses> responses = {};
};

void WatchCatchUp::run(const std::shared_ptr<mvcc::Store>& store) {
  // A snapshot from etcd may lack records at its compact revision.
  if (std::exchange(store_, store).lock() != store) {
    while (!states_.empty()) forget(states_.begin()->first);
    last_plan_ = nullptr;
  }
  const Thresholds& thresholds = parts_.options.thresholds;
  limits::StopToken budget(limits::kOwnRequest, 2 * thresholds.short_read_steps);
  parts_.sender.reset_turn_bytes();
  for (size_t served = 0; served < thresholds.watch_turn_watchers &&
                          parts_.sender.turn_bytes() < thresholds.watch_turn_bytes && !budget.step(0);
       ++served) {
    const std::optional<uint32_t> watcher = parts_.table.next_to_catch_up();
    if (!watcher) break;
    serve(*watcher, store, budget);
    parts_.table.schedule(parts_.table.stream_of(parts_.table[*watcher]));
  }
  if (parts_.table.can_catch_up()) return parts_.wake();
  last_plan_ = nullptr;
  last_slice_ = nullptr;
}

void WatchCatchUp::forget(uint32_t watcher) {
  const auto state = states_.extract(watcher);
  if (!state || state.mapped().ticket == nullptr) return;
  WatchStream& stream = parts_.table.stream_of(parts_.table[watcher]);
  stream.awaits_reader = false;
  parts_.table.schedule(stream);
}

void WatchCatchUp::drop_plans(const WatchStream& stream) {
  if (stream.awaits_reader) return;
  for (const auto& [revision, watcher] : stream.behind) forget(watcher);
}

void WatchCatchUp::serve(uint32_t watcher, const std::shared_ptr<mvcc::Store>& store, limits::StopToken& budget) {
  // This also proves that no compaction has interfered with an earlier plan.
  mvcc::ReadTxn txn = store->read_retained();
  if (parts_.table[watcher].min_revision < txn.compacted_revision().value) {
    forget(watcher);
    return parts_.sender.cancel_compacted(watcher, store->compacted_revision());
  }
  if (const Plan plan = find_plan(watcher, store, budget)) read_slice(watcher, plan, txn, budget);
}

// Returns null if a reader thread has to make the plan.
WatchCatchUp::Plan WatchCatchUp::find_plan(uint32_t watcher, const std::shared_ptr<mvcc::Store>& store,
                                           limits::StopToken& budget) {
  constexpr size_t kSharesMax = 1024;
  Plan& plan = states_[watcher].plan;
  if (plan != nullptr) return plan;
  const WatcherSlot& w = parts_.table[watcher];
  const WatchMatcher::Range range = parts_.table.range_of(w);
  const Revision from(w.min_revision), to = parts_.table.position();
  mvcc::ChangeQuery query{std::string(range.key), std::string(range.end), (w.flags & kNoPut) != 0,
                          (w.flags & kNoDelete) != 0, (w.flags & kPrevKv) != 0};
  // With the last slice of an older plan, watchers that take turns would never reach the position.
  if (last_plan_ != nullptr && last_plan_->query == query && last_plan_->from <= from &&
      (last_plan_->to == to || choose_slice(*last_plan_, from, parts_.options.thresholds).to < last_plan_->to))
    return plan = last_plan_;
  const size_t runs_max = parts_.options.thresholds.watch_plan_runs, shares = std::min(states_.size(), kSharesMax);
  // Shared with a reader thread.
  auto made = std::make_shared<CountedPlan>(mvcc::ChangePlan{std::move(query), from, to}, planned_runs_);
  if (made->make(store->index(), runs_max, shares, budget)) return plan = last_plan_ = made;
  coverage_probe<"watch.plan_on_reader">();
  run_on_reader(
      watcher,
      [store, made, runs_max, shares](limits::StopToken& stop) {
        return made->make(store->index(), runs_max, shares, stop) ? absl::OkStatus() : stop.status();
      },
      [this, watcher, made] { states_[watcher].plan = last_plan_ = made; });
  return nullptr;
}

void WatchCatchUp::read_slice(uint32_t watcher, const Plan& plan, mvcc::ReadTxn& txn, limits::StopToken& budget) {
  const WatcherSlot& w = parts_.table[watcher];
  const bool needs_previous = plan->query.with_previous && (w.flags & kStartsAtCompaction) == 0;
  const Revision from(w.min_revision), oldest = std::max(from - (needs_previous ? 1 : 0), txn.compacted_revision());
  const Revision previous_from = plan->query.with_previous ? oldest + 1 : Revision(INT64_MAX);
  if (const Slice* last = last_slice_.get(); last != nullptr && last->from == from &&
                                             last->previous_from == previous_from && last->plan->query == plan->query &&
                                             (last->to == plan->to || last->to < last->plan->to)) {
    coverage_probe<"watch.slice_shared">();
    return send_slice(watcher, last_slice_);
  }
  const SliceBounds bounds = choose_slice(*plan, from, parts_.options.thresholds);
  if (bounds.runs.empty()) return advance(watcher, bounds.to);
  EventSelection selection{txn.pin(oldest), {bounds.runs.begin(), bounds.runs.end()}, previous_from};
  if (bounds.is_large) {
    coverage_probe<"watch.large_response_of_events">();
    std::string head;
    parts_.options.append_header(head, parts_.table.position());
    wire::Writer(head).put_nonzero_int64(watch_field::kWatchId, w.id);
    const size_t fragment_bytes_max = (w.flags & kFragment) != 0 ? parts_.options.fragment_bytes_max : SIZE_MAX;
    return measure(watcher,
                   std::make_shared<LargeWatchResponse>(std::move(selection), std::move(head), fragment_bytes_max),
                   bounds.to);
  }
  auto slice = std::make_shared<Slice>(plan, from, bounds.to, previous_from);  // shared with a reader thread
  if (slice->read(selection, Blocking::forbidden).ok()) return send_slice(watcher, std::move(slice));
  budget.step(parts_.options.thresholds.short_read_steps);  // for the wasted attempt
  run_on_reader(
      watcher,
      [slice, selection = std::move(selection)](limits::StopToken&) {
        return slice->read(selection, Blocking::allowed);
      },
      [this, watcher, slice] { send_slice(watcher, slice); });
}

void WatchCatchUp::send_slice(uint32_t watcher, std::shared_ptr<Slice> slice) {
  if (slice->responses == nullptr) {
    slice->header = [this](std::string& out, std::span<const uint32_t>) {
      parts_.options.append_header(out, parts_.table.position());
    };
    slice->responses = std::make_unique<WatchResponses>(slice->events, 0, slice->events.size(), slice->header, nullptr,
                                                        parts_.options.thresholds);
  }
  parts_.sender.send(watcher, slice->list, *slice->responses, PreviousPairs::no);  // the events have them already
  advance(watcher, slice->to - (slice->to > slice->from && mutant("mvcc.watch_reads_a_revision_twice") ? 1 : 0));
  last_slice_ = std::move(slice);
}

// This also loads the records, which the I/O thread then encodes while the client reads.
void WatchCatchUp::measure(uint32_t watcher, const std::shared_ptr<LargeWatchResponse>& response, Revision to) {
  run_on_reader(
      watcher, [response](limits::StopToken&) { return response->measure(); },
      [this, watcher, response, to] {
        if (!response->is_measured()) return measure(watcher, response, to);
        parts_.sender.send(watcher, *response);
        advance(watcher, to);
      });
}

void WatchCatchUp::advance(uint32_t watcher, Revision to) {
  if (to >= states_.at(watcher).plan->to) forget(watcher);
  parts_.table.continue_at(watcher, to + 1);
}

void WatchCatchUp::run_on_reader(uint32_t watcher, Work work, Task done, limits::ReadLength length) {
  WatchStream& stream = parts_.table.stream_of(parts_.table[watcher]);
  stream.awaits_reader = true;
  const std::weak_ptr<const uint32_t> ticket = states_.at(watcher).ticket = std::make_shared<uint32_t>(watcher);
  const size_t budget =
      length == limits::ReadLength::medium ? parts_.options.thresholds.medium_read_steps : limits::StopToken::kNoBudget;
  Task task = [this, &executor = parts_.executor, ticket, budget, work = std::move(work),
               done = std::move(done)]() mutable {
    if (ticket.expired()) return;
    const TicketHolder holder(ticket);
    limits::StopToken stop(holder, budget);
    const absl::Status status = work(stop);
    if (stop.reason() != limits::StopReason::budget_spent) work = {};  // which releases its pin
    executor.post([this, ticket, status, work = std::move(work), done = std::move(done)]() mutable {
      const auto waiting = ticket.lock();
      if (waiting == nullptr) return;
      if (work) return run_on_reader(*waiting, std::move(work), std::move(done), limits::ReadLength::longest);
      end_reading(*waiting, status, std::move(done));
    });
  };
  if (!parts_.options.post_to_reader) return parts_.executor.post(std::move(task));
  parts_.options.post_to_reader(length, stream.sink.client().client_id(), std::move(task));
}

// If the pin was revoked, the watcher's next turn finds out whether its events still exist.
void WatchCatchUp::end_reading(uint32_t watcher, const absl::Status& status, Task done) {
  WatchStream& stream = parts_.table.stream_of(parts_.table[watcher]);
  stream.awaits_reader = false;
  states_.at(watcher).ticket = nullptr;
  status.ok() ? done() : forget(watcher);
  if (backend::is_corrupt_read(status)) parts_.sender.end_for_corruption(watcher);
  parts_.table.schedule(stream);
  parts_.wake();
}

}  // namespace holdfast::watch
