// Gets HTTP pages, such as /metrics, from the client port of a member.
#pragma once

#include <string>

#include "absl/status/statusor.h"
#include "client/options.h"
#include "env/clock.h"
#include "http/http_client.h"

namespace holdfast::ctl {

// `endpoint` is "host:port" or a URL, and `target` is the page's path. Connects with the TLS files of `options`.
// Returns any response, whatever its status code. Blocks.
absl::StatusOr<http::HttpResponse> get_page(const std::string& endpoint, const std::string& target,
                                            const client::Options& options, env::Duration timeout);

}  // namespace holdfast::ctl
