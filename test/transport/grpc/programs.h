// Runs external command-line tools in tests: curl, openssl, nghttp, h2load.
#pragma once

#include <cstdio>
#include <cstdlib>
#include <string>
#include <string_view>

#include "test/support/temporary_directory.h"
#include "test/transport/grpc/fixture.h"

namespace holdfast::grpc {

inline bool missing(const std::string& program) {
  return std::system(("command -v " + program + " >/dev/null 2>&1").c_str()) != 0;
}

inline std::string output_of(const std::string& command) {
  std::string out;
  FILE* pipe = popen((command + " 2>&1").c_str(), "r");
  char buffer[4096];
  while (size_t n = fread(buffer, 1, sizeof buffer, pipe)) out.append(buffer, n);
  pclose(pipe);
  return out;
}

inline bool has(const std::string& text, std::string_view part) { return text.find(part) != std::string::npos; }

inline std::string url(const EchoServer& server, const std::string& path, const std::string& scheme = "http") {
  return scheme + "://127.0.0.1:" + std::to_string(server.listener->port()) + path;
}

}  // namespace holdfast::grpc
