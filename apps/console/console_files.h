// serve_console_file() handles a request for a file of the web console (page/), which is compiled into the server and
// into holdfastctl.
#pragma once

#include <string>
#include <string_view>

#include "http/http_replies.h"

namespace holdfast::app {

inline constexpr std::string_view kConsolePath = "/console/";

// `path` must begin with kConsolePath.
void serve_console_file(std::string_view path, const http::HttpReply& reply);

// Returns the section of docs/runbooks.md for a finding ID or an alert name, ignoring case. Empty if there is none.
std::string_view find_runbook(const std::string& name);

}  // namespace holdfast::app
