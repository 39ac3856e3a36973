// serve_console_file() handles a request for a file of the web console (page/), which is compiled into the server and
// into holdfastctl.
#pragma once

#include <string_view>

#include "http/http_replies.h"

namespace holdfast::app {

inline constexpr std::string_view kConsolePath = "/console/";

// `path` must begin with kConsolePath.
void serve_console_file(std::string_view path, const http::HttpReply& reply);

}  // namespace holdfast::app
