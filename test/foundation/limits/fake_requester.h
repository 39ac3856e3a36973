// FakeRequester simulates the client of a request: a test sets its address and can cancel the request.
#pragma once

#include <string>

#include "limits/requester.h"

namespace holdfast::limits {

struct FakeRequester final : Requester {
  explicit FakeRequester(const std::string& host = "10.0.0.1", uint64_t port = 1)
      : id{HostId(host), port}, text(host + ":" + std::to_string(port)) {}

  StopReason stop_reason() const override { return reason; }
  ClientId client_id() const override { return id; }
  std::string_view address() const override { return text; }
  size_t request_bytes() const override { return bytes; }
  void leave() { reason = StopReason::gone; }

  ClientId id;
  std::string text;
  size_t bytes = 0;
  StopReason reason = StopReason::none;
};

}  // namespace holdfast::limits
