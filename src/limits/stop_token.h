// A StopToken provides cooperative cancellation for a read, and records why it was stopped (KV-15). The read reports
// its progress in steps of about a microsecond. One thread at a time may use it.
#pragma once

#include <cstddef>
#include <cstdint>

#include "absl/status/status.h"
#include "limits/requester.h"

namespace holdfast::limits {

class StopToken {
 public:
  static constexpr size_t kNoBudget = SIZE_MAX;

  // Stops when `client` says so, or at step number `budget`. `client` must outlive the token.
  explicit StopToken(const Requester& client, size_t budget = kNoBudget) : client_(&client), steps_left_(budget) {}
  // For a part of a read, which stop() can end without ending the rest. It also stops when `whole` does, unless that is
  // null.
  explicit StopToken(StopToken* whole) : whole_(whole) {}
  StopToken(const StopToken&) = delete;
  StopToken& operator=(const StopToken&) = delete;

  // Counts steps. Returns true if the read must stop, and then does so in all later calls.
  bool step(size_t steps = 1) {
    if (reason_ != StopReason::none) return true;
    if (whole_ != nullptr) {
      if (whole_->step(steps)) reason_ = whole_->reason_;
    } else if (steps >= steps_left_) {
      reason_ = StopReason::budget_spent;
    } else if (client_ != nullptr) {
      steps_left_ -= steps;
      reason_ = client_->stop_reason();
    }
    return reason_ != StopReason::none;
  }
  void stop() { reason_ = StopReason::enough; }

  // For a read on an I/O thread that can be repeated on another thread.
  void forbid_blocking() { may_block_ = false; }
  // If false, the read must call stop_before_blocking() instead of waiting for the disk.
  bool may_block() const { return whole_ != nullptr ? whole_->may_block() : may_block_; }
  void stop_before_blocking() {
    reason_ = StopReason::budget_spent;
    if (whole_ != nullptr) whole_->stop_before_blocking();
  }

  StopReason reason() const { return reason_; }
  // Returns the error of a read that has stopped: CANCELLED if its client has gone, otherwise ABORTED.
  absl::Status status() const;

 private:
  const Requester* const client_ = nullptr;
  StopToken* const whole_ = nullptr;
  size_t steps_left_ = kNoBudget;
  StopReason reason_ = StopReason::none;
  bool may_block_ = true;
};

// True for the error of a read that has stopped with StopReason::held_back.
bool is_held_back(const absl::Status& status);

}  // namespace holdfast::limits
