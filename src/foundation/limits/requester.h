// A Requester identifies the client of a long-running request, and reports whether the request was cancelled. gRPC
// calls and HTTP exchanges are Requesters.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string_view>

#include "limits/client_id.h"

namespace holdfast::limits {

// Why a read must stop before it is complete. A StopToken (stop_token.h) records it.
enum class StopReason : uint8_t {
  none,
  gone,          // the client has cancelled the call, or its deadline has passed
  held_back,     // the client has too many unread responses; the read is retried later
  budget_spent,  // the read takes too long for this thread; it is retried on another one
  enough,        // the visitor needs no more pairs
};

// Reader threads keep the reads that have a budget apart from those that have none.
enum class ReadLength : uint8_t { medium, longest };

// Thread-safe. Must exist until its request has completed.
class Requester {
 public:
  // Returns `none` if work on the request should continue, and otherwise `gone` or `held_back`.
  virtual StopReason stop_reason() const = 0;
  virtual ClientId client_id() const = 0;
  // For logs: "10.0.0.1:40312".
  virtual std::string_view address() const = 0;
  // For the audit log: the name in the client's certificate, if any.
  virtual std::string_view certificate_name() const { return {}; }
  // Returns the size of the request, which stays in memory until it completes, even if the client has disconnected. May
  // return 0 for a small request.
  virtual size_t request_bytes() const { return 0; }

  bool gone() const { return stop_reason() == StopReason::gone; }

 protected:
  ~Requester() = default;
};

// The requester of the member's own work. It never cancels.
class OwnRequest final : public Requester {
 public:
  StopReason stop_reason() const override { return StopReason::none; }
  ClientId client_id() const override { return {}; }
  std::string_view address() const override { return {}; }
};
inline constexpr OwnRequest kOwnRequest{};

}  // namespace holdfast::limits
