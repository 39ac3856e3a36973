// Event queue in virtual time. Events run in order of time; the seed decides the order of simultaneous ones. Time jumps
// from event to event, so an idle hour costs nothing. The same seed and the same calls give the same run, bit for bit.
//
// Not thread-safe.
#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "base/random.h"
#include "base/task.h"
#include "env/clock.h"

namespace holdfast::sim {

using EventId = uint64_t;  // 0 = none

class SimScheduler {
 public:
  explicit SimScheduler(uint64_t seed);
  ~SimScheduler();

  env::Instant now() const { return now_; }
  // Schedules a task. A time in the past means now.
  EventId at(env::Instant when, Task task);
  EventId after(env::Duration delay, Task task) { return at(now_ + delay, std::move(task)); }
  // Does nothing if the event has already run or was cancelled.
  void cancel(EventId id);

  // Advances to the next event and runs it. Returns false if there is none.
  bool run_one();
  // Runs all events before `end`, then sets the time to `end`.
  void run_until(env::Instant end);
  // Makes run_until() return after the current event.
  void stop() { stopped_ = true; }
  bool stopped() const { return stopped_; }
  // Stops, and destroys the pending tasks. Call it while the objects that they refer to still exist.
  void shut_down();

  // Random numbers for delays and faults. All randomness of a run derives from here.
  Random& random() { return random_; }

  // Digest that is equal for two equal runs. note() adds a value to it; the order matters.
  void note(uint64_t fact);
  uint64_t digest() const { return digest_; }
  uint64_t events() const { return events_; }

 private:
  struct Entry {
    int64_t when;
    uint64_t order;  // for simultaneous events: a random number in the upper half, the slot in the lower
    uint32_t generation;

    uint32_t slot() const { return static_cast<uint32_t>(order); }
    bool before(const Entry& other) const { return when != other.when ? when < other.when : order < other.order; }
  };
  struct Slot {
    Task task;
    uint32_t generation = 1;
  };
  bool cancelled(const Entry& entry) const { return slots_[entry.slot()].generation != entry.generation; }
  uint32_t take_slot();
  void release(uint32_t slot);
  void run_first();
  // Returns the next event after dropping cancelled ones, or null.
  const Entry* first();
  void bring_nearer();
  void push(const Entry& entry);
  void push_on_heap(const Entry& entry);
  void pop();
  void pop_heap();

  Random random_;
  env::Instant now_{0};
  // The next event, if it is known. Most tasks schedule the event that runs next, and then the heap isn't touched.
  std::optional<Entry> next_;
  // Other events before horizon_, as a heap with kWidth children per node.
  static constexpr size_t kWidth = 4;
  std::vector<Entry> heap_;
  // Later events, unordered. Most are timeouts that are cancelled before they are due.
  std::vector<Entry> far_;
  int64_t horizon_ = 0;
  std::vector<Slot> slots_;
  std::vector<uint32_t> free_;
  uint64_t digest_ = 0x9e3779b97f4a7c15;
  uint64_t events_ = 0;
  bool stopped_ = false;
};

}  // namespace holdfast::sim
