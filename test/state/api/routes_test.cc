// Tests the lookup of routes, and generates the tables of docs/access.md.
#include "api/routes.h"

#include <gtest/gtest.h>

#include <fstream>
#include <sstream>

#include "absl/strings/str_replace.h"
#include "fmt/format.h"
#include "fmt/ranges.h"

namespace holdfast::api {
namespace {

TEST(Routes, EachRowIsFoundOnItsPortsOnly) {
  for (const Route& route : kRoutes)
    for (const uint8_t port : {kClientPort, kMetricsPort, kPeerPort, kProxyPort})
      EXPECT_EQ(find_route(port, route.path) == &route, (route.ports & port) != 0) << route.path;
  for (const char* path : {"/livez", "/livez/", "/livez/serializable_read"})
    EXPECT_EQ(find_route(kMetricsPort, path), RouteRef("/livez/").get());
  for (const char* path : {"", "/", "/livezz", "/metrics/more"}) EXPECT_EQ(find_route(kMetricsPort, path), nullptr);
}

TEST(Routes, PageIsUpToDate) {
  constexpr const char* kPorts[] = {"client", "metrics", "peer", "proxy"};
  constexpr const char* kAllowed[] = {"anyone", "certificate", "user", "keys", "monitor", "backup", "root", "peer"};
  constexpr const char* kAudit[] = {"", "login", "access", "action", "change"};
  std::string table = "| Route | Ports | Caller | Audit event | JSON, below `/v3/` |\n|---|---|---|---|---|\n";
  for (const Route& route : kRoutes) {
    std::vector<const char*> ports;
    for (size_t i = 0; i < std::size(kPorts); ++i)
      if ((route.ports >> i & 1) != 0) ports.push_back(kPorts[i]);
    table += fmt::format("| `{}` | {} | {} | {} | {} |\n", route.path, fmt::join(ports, ", "),
                         kAllowed[static_cast<int>(route.allowed)], kAudit[static_cast<int>(route.audit)],
                         absl::StrReplaceAll(std::string(route.json_paths), {{" ", ", "}}));
  }
  const char* path = "docs/access.md";
  std::ostringstream file;
  file << std::ifstream(path).rdbuf();
  const std::string page = file.str().substr(0, file.str().find("| Route |")) + table;
  if (std::getenv("HOLDFAST_REWRITE") != nullptr) std::ofstream(path) << page;
  EXPECT_EQ(file.str(), page) << "run with HOLDFAST_REWRITE=1";
}

}  // namespace
}  // namespace holdfast::api
