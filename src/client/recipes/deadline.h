// Deadline applies one overall timeout to an operation of several calls: each call gets the remaining time.
#pragma once

#include <algorithm>
#include <chrono>

#include "client/client.h"
#include "client/options.h"

namespace holdfast::recipes {

class Deadline {
 public:
  // `client` must outlive the deadline.
  Deadline(const client::Client& client, const client::CallOptions& options)
      : client_(client), options_(options), end_(client.now() + options.timeout.value_or(client::BoundedDuration())) {}

  // The operation's options with the time that is left.
  client::CallOptions left() const {
    client::CallOptions options = options_;
    if (options.timeout) options.timeout = std::max(end_ - client_.now(), std::chrono::nanoseconds(1));
    return options;
  }

 private:
  const client::Client& client_;
  const client::CallOptions options_;
  const std::chrono::nanoseconds end_;
};

}  // namespace holdfast::recipes
