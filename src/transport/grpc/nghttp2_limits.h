// Newer releases of nghttp2 close a connection at limits that ordinary traffic exceeds: 5,000 queued frames, and a
// burst of "glitches" such as frames for a cancelled call. Holdfast bounds that memory and work itself.
#pragma once

#include <nghttp2/nghttp2.h>

#include <concepts>
#include <cstdint>

namespace holdfast::grpc {

// Lifts the limits that this nghttp2 has. Distributions backport them, so its version doesn't tell.
void lift_nghttp2_limits(std::same_as<nghttp2_option> auto* option) {
  if constexpr (requires { nghttp2_option_set_max_outbound_queue_size(option, 0); })
    nghttp2_option_set_max_outbound_queue_size(option, SIZE_MAX);
  if constexpr (requires { nghttp2_option_set_glitch_rate_limit(option, 0, 0); })
    nghttp2_option_set_glitch_rate_limit(option, UINT64_MAX / 2, 0);
}

}  // namespace holdfast::grpc
