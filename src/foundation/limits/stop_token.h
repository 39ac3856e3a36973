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

  // Stops the read when client.stop_reason() isn't `none`, or when the read has taken `budget` steps. `client` must
  // outlive the token.
  explicit StopToken(const Requester& client, size_t budget = kNoBudget) : client_(&client), steps_left_(budget) {}
  // Creates a child token for one part of a read. Its steps count against the parent token `whole`, and it stops when
  // the parent does. stop() on the child doesn't stop the parent. `whole` may be null.
  explicit StopToken(StopToken* whole) : whole_(whole) {}
  StopToken(const StopToken&) = delete;
  StopToken& operator=(const StopToken&) = delete;

  // Counts steps. Returns true if the read must stop, and keeps returning true from then on.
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
  // Stops the read because the caller needs no more key-value pairs.
  void stop() { reason_ = StopReason::enough; }

  // Forbids the read to wait for the disk. Use it for a read on an I/O thread that can be repeated on another thread.
  void forbid_blocking() { may_block_ = false; }
  // If false, the read must call stop_before_blocking() instead of waiting for the disk.
  bool may_block() const { return whole_ != nullptr ? whole_->may_block() : may_block_; }
  // Stops this token and its parent with `budget_spent`, so that the read is retried on a thread that may block.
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
