// A MemoryBudget limits the memory that the process holds on behalf of connections: input that isn't processed yet, and
// output that the peer hasn't read. A MemoryShare accounts for one connection. A SharedCharge accounts for bytes that
// several streams send, so that they count only once. kLimitTable says what happens at the limits.
#pragma once

#include <array>
#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <unordered_map>
#include <utility>

#include "base/mutex.h"
#include "env/metrics.h"
#include "limits/client_id.h"
#include "limits/limit_table.h"

namespace holdfast::limits {

// The boundary between small and large requests, which MemoryBudget::admits() counts separately.
inline constexpr size_t kSmallRequestBytesMax = 16 * 1024;

struct MemoryLimits {
  Limit connection = Limits().connection_memory;
  Limit total = Limits().client_memory;
};

// Shared by the connections of several ports. Thread-safe.
class MemoryBudget {
 public:
  // `ports` is the value of the metrics' label "port": "client" or "peer".
  MemoryBudget(const MemoryLimits& limits, env::Metrics& metrics, const std::string& ports);

  // Returns the bytes that are currently charged to the budget.
  int64_t held() const { return held_.load(std::memory_order_relaxed); }
  // True if all connections together hold less than a quarter of the total. They may then keep memory that they don't
  // strictly need.
  bool plentiful() const { return held() < static_cast<int64_t>(limits_.total.value / 4); }
  // Returns the peak usage since the last call minus the current usage, and resets the peak. The caller uses it to
  // decide when to return free pages to the operating system.
  int64_t take_released() {
    const int64_t now = held();
    return highest_.exchange(now, std::memory_order_relaxed) - now;
  }

  // Returns how many connections were closed for memory since the last call.
  uint64_t take_closed() { return closed_.exchange(0); }

  // False if `host` must not start a request of this size, because abandoned requests (cancelled by their clients, but
  // still queued) hold too much memory (docs/decisions/0114). Large and small requests are counted separately, so large
  // ones never lock small ones out.
  bool admits(HostId host, size_t request_bytes) {
    const size_t size_class = size_class_of(request_bytes);
    return abandoned_[size_class].load(std::memory_order_relaxed) <= abandoned_bytes_max() ||
           admits_above_limit(host, size_class);
  }

  // Returns the limit for all Reservations together, which is also the most that one request may allocate.
  size_t reservable_bytes() const { return limits_.total.value / 4; }

  // Memory that belongs to no connection. The budget must outlive it.
  class Reservation {
   public:
    explicit Reservation(MemoryBudget& budget) : budget_(budget) {}
    Reservation(const Reservation&) = delete;
    ~Reservation() { release(bytes_); }
    // Charges `bytes` to the budget. Returns false instead if all reservations together would exceed a quarter of the
    // budget, or total usage would exceed half of it.
    bool try_add(size_t bytes);
    void release(size_t bytes);

   private:
    MemoryBudget& budget_;
    size_t bytes_ = 0;
  };

 private:
  friend class AbandonedCharge;
  friend class MemoryShare;
  struct Host {
    std::atomic<int64_t> held{0};  // shared bytes count for each connection
    size_t connections = 0;
  };
  using Hosts = std::map<HostId, Host>;

  static size_t size_class_of(size_t request_bytes) { return request_bytes > kSmallRequestBytesMax ? 1 : 0; }
  int64_t abandoned_bytes_max() const { return static_cast<int64_t>(limits_.total.value / 4); }
  bool admits_above_limit(HostId host, size_t size_class);
  void add_abandoned(HostId host, size_t size_class, int64_t bytes);
  void add(int64_t bytes);
  void add(Host& host, int64_t bytes);

  const MemoryLimits limits_;
  std::atomic<int64_t> held_{0};
  std::atomic<int64_t> highest_{0};  // since the last take_released()
  std::atomic<int64_t> holding_hosts_{0};
  std::atomic<size_t> reserved_{0};
  std::atomic<bool> large_pass_taken_{false};
  std::atomic<int> passes_{0};            // see MemoryShare::try_take_pass()
  std::atomic<uint64_t> passes_used_{0};  // returned because requests have finished
  std::atomic<uint64_t> closed_{0};
  std::array<std::atomic<int64_t>, 2> abandoned_{};  // by size class; part of held_
  env::Gauge& held_metric_;
  env::Gauge& abandoned_metric_;
  env::Counter& closed_metric_;
  Mutex mutex_;
  std::array<std::map<HostId, int64_t>, 2> abandoned_by_host_ ABSL_GUARDED_BY(mutex_);
  Hosts hosts_ ABSL_GUARDED_BY(mutex_);                                      // except for Host::held
  std::unordered_map<const char*, size_t> sharers_ ABSL_GUARDED_BY(mutex_);  // connections, by the bytes' address
};

// Keeps a request charged after its client has cancelled it, until no queue holds it any more. May be destroyed on any
// thread. The budget must outlive it.
class AbandonedCharge {
 public:
  AbandonedCharge(MemoryBudget& budget, HostId host, size_t request_bytes);
  AbandonedCharge(const AbandonedCharge&) = delete;
  ~AbandonedCharge() { budget_.add_abandoned(host_, size_class_, -bytes_); }

 private:
  MemoryBudget& budget_;
  const HostId host_;
  const size_t size_class_;
  const int64_t bytes_;
};

class MemoryShare;

// Charges a buffer that several streams send to one connection's MemoryShare, until the charge is destroyed. The budget
// counts the buffer once, however many charges refer to it. Use it only on the I/O thread of the MemoryShare, and
// destroy it before the MemoryShare.
class SharedCharge {
 public:
  SharedCharge() = default;
  // `bytes` must stay where they are as long as the charge exists.
  SharedCharge(MemoryShare& share, std::string_view bytes);
  SharedCharge(SharedCharge&& other) noexcept : share_(std::exchange(other.share_, nullptr)), bytes_(other.bytes_) {}
  SharedCharge& operator=(SharedCharge&& other) noexcept {
    std::swap(share_, other.share_);
    std::swap(bytes_, other.bytes_);
    return *this;
  }
  ~SharedCharge() {
    if (share_ != nullptr) release();
  }
  explicit operator bool() const { return share_ != nullptr; }

 private:
  void release();

  MemoryShare* share_ = nullptr;
  std::string_view bytes_;
};

// Accounts for one connection's memory, and tells the connection when to slow down or close. Use it only on the
// connection's I/O thread. The levels of memory pressure, by how much of the budget is in use, are: plentiful (below
// 1/4), scarce (above 1/2), nearly exhausted (above 5/8), exhausted (above 3/4) and overdrawn (well above the budget).
class MemoryShare {
 public:
  // If `budget` is null, only the default limit for one connection's input applies.
  MemoryShare(MemoryBudget* budget, HostId host);
  MemoryShare(const MemoryShare&) = delete;
  MemoryShare& operator=(const MemoryShare&) = delete;
  ~MemoryShare();

  // Sets the bytes that only this connection holds: `input` for requests and watchers, `rest` for output and buffers.
  void set(size_t input, size_t rest) {
    if (input < input_) finished_ += input_ - input;
    input_ = input;
    held_ = static_cast<int64_t>(input + rest);
    if (held_ - reported_ >= kStep || reported_ - held_ >= kStep || (held_ == 0 && reported_ != 0)) report(held_);
    if (is_large() || pass_) return update_allowance();
    input_allowed_ = input + kGrowthBytes;
  }
  // The distinct bytes that its SharedCharges account for.
  size_t shared_bytes() const { return static_cast<size_t>(shared_); }

  // True if the connection holds more than 256 KiB, or more than 16 KiB while total usage exceeds the budget. Only a
  // large connection can be exhausted().
  bool is_large() const { return holds_much() || (held_ + shared_ > kStep && above_budget()); }
  bool plentiful() const { return budget_ == nullptr || budget_->plentiful(); }
  // True if all connections together hold half of the total. They should then begin no further work whose result the
  // client may not read. `promised` bytes count as if they were held.
  bool scarce(size_t promised = 0) const {
    return budget_ != nullptr &&
           budget_->held() + static_cast<int64_t>(promised) > static_cast<int64_t>(limits().total.value / 2);
  }
  // True if this connection must give up memory: it is_large(), more than 3/4 of the budget is in use, and its host
  // holds more than an equal share of those 3/4.
  bool exhausted() const { return is_large() && budget_ != nullptr && holds_more_than_its_share(); }
  // True if more than 5/8 of the budget is in use, and this connection's host holds more than an equal share of those
  // 5/8. Large responses should then wait.
  bool is_nearly_exhausted() const { return budget_ != nullptr && holds_more_than_its_share(5); }

  // True if usage exceeds the budget by 128 MiB, but at least by an eighth and at most by twice its size. Even connections that are only
  // waiting for the server may then be closed.
  bool overdrawn() const;

  // True if the connection may read more from its socket. While exhausted(), its input may grow by only up to 64 KiB.
  // Reading doesn't stop at once, because sending responses depends on the client's HTTP/2 window updates.
  bool may_read() const { return input_ < input_allowed_ || !exhausted(); }
  // Tries to take a pass, and returns true on success. A pass lets the input grow by at least 4 MiB even while
  // exhausted(). Without passes, partly received requests could fill the budget, and none would ever complete. Up to
  // eight connections hold a pass, which is returned automatically as their requests finish. One holder at a time can
  // enlarge its pass ninefold by calling this again, in case it interleaves many requests. Both numbers are lower with a budget below 64 MiB.
  bool try_take_pass();

  // While a connection is_large(), it must call begin_interval() and, after this time, end_interval().
  static constexpr std::chrono::seconds kCheckInterval{1};
  struct Output {
    size_t unsent = 0;  // without shared_bytes()
    bool socket_is_full = false;
  };
  void begin_interval(const Output& output);
  // Returns true if the connection must be closed, because memory is exhausted and it makes almost no progress. `sent`
  // is the payload that was sent in the interval.
  bool end_interval(const Output& output, size_t sent);

  // True if the connection must be closed, because it keeps too many `bytes` of requests and watchers. A proxy's
  // connection carries those of many clients, so the limit for a connection applies only while memory is scarce.
  bool exceeds_input_limit(size_t bytes) const {
    return bytes > limits().connection.value && (budget_ == nullptr || scarce());
  }

  const MemoryLimits& limits() const;
  // Counts that the connection is closed because of `limit`, one of limits().
  void count_closed(const Limit& limit);

 private:
  friend class SharedCharge;
  // Smaller changes aren't reported, so that usual requests don't touch the shared counter.
  static constexpr int64_t kStep = 16 * 1024;
  // By this much, input may grow while memory is exhausted.
  static constexpr size_t kGrowthBytes = 64 * 1024;
  static constexpr int64_t kSmallBytesMax = 256 * 1024;

  bool holds_much() const { return held_ + shared_ > kSmallBytesMax; }
  bool above_budget() const {
    return budget_ != nullptr && budget_->held() > static_cast<int64_t>(limits().total.value);
  }
  // True if more than these eighths of the budget are in use, and the host holds more than an equal share of them.
  bool holds_more_than_its_share(int64_t eighths = 6) const;
  size_t pass_bytes() const;
  int passes_max() const;
  void report(int64_t bytes);
  void update_allowance();
  void return_pass();
  void add_shared(std::string_view bytes);
  void remove_shared(std::string_view bytes);

  MemoryBudget* const budget_;
  MemoryBudget::Hosts::iterator host_;  // only with a budget
  size_t input_ = 0;
  size_t input_allowed_ = kGrowthBytes;
  uint64_t finished_ = 0;  // sum of the input's decreases
  struct Pass {
    size_t input;  // these two as they were when it was taken
    uint64_t finished;
    bool is_large = false;
  };
  std::optional<Pass> pass_;
  bool had_turn_ = false;  // its next try to take a pass fails, so that the others get one
  // The values at the beginning of the interval.
  struct {
    size_t output = 0;
    uint64_t finished = 0;
    uint64_t passes_used = 0;
  } interval_;
  int idle_intervals_ = 0;  // in a row, without memory and without progress
  int64_t held_ = 0;
  int64_t reported_ = 0;
  int64_t shared_ = 0;
  std::unordered_map<const char*, size_t> charges_;  // by the bytes' address
};

}  // namespace holdfast::limits
