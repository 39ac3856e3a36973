// Tests which requests BrowserPolicy admits, with the headers that browsers and other clients send.
#include "http/browser_policy.h"

#include <gtest/gtest.h>

namespace holdfast::http {
namespace {

constexpr const char* kBrowser = "Mozilla/5.0 (X11; Linux x86_64)";

bool admits_post(HttpFields fields, const BrowserPolicy& policy = {}, bool is_tls = false) {
  return !policy.refusal({.method = "POST", .target = "/v3/kv/put", .fields = std::move(fields)}, is_tls);
}

bool admits_get(const char* target, HttpFields fields, const BrowserPolicy& policy = {}) {
  return !policy.refusal({.method = "GET", .target = target, .fields = std::move(fields)}, false);
}

TEST(BrowserPolicy, OtherClientsMayUseAnyName) {
  EXPECT_TRUE(admits_post({{"Host", "etcd.example:2379"}}));
  EXPECT_TRUE(admits_post({{"Host", "etcd.example"}, {"User-Agent", "node"}, {"Sec-Fetch-Mode", "cors"}}));
  EXPECT_TRUE(admits_post({{"Host", "etcd.example"}, {"User-Agent", "Mozilla/5.0 (Windows NT) PowerShell/7.5"}}));
  EXPECT_TRUE(admits_get("/metrics", {{"Host", "etcd.example"}, {"User-Agent", "Prometheus/3.5.0"}}));
  EXPECT_TRUE(admits_get("/readyz?verbose", {{"Host", "etcd.example"}, {"User-Agent", kBrowser}}));
}

TEST(BrowserPolicy, ForeignOriginsAreRefused) {
  for (const char* origin : {"https://news.example", "null", "http://127.0.0.1:8080", "http://127.0.0.1", "file://",
                             "http://127.0.0.1:2379.news.example", "http://localhost:2379"}) {
    for (const bool is_tls : {false, true})
      EXPECT_FALSE(admits_post({{"Host", "127.0.0.1:2379"}, {"Origin", origin}}, {}, is_tls)) << origin;
    EXPECT_FALSE(admits_get("/health", {{"Host", "127.0.0.1:2379"}, {"Origin", origin}})) << origin;
  }
  EXPECT_FALSE(admits_post({{"Host", "[::1]:1"}, {"Origin", "https://[::1]:1"}, {"Sec-Fetch-Site", "cross-site"}}));
  for (const std::string mode : {"no-cors", "navigate"})
    EXPECT_EQ(
        admits_get("/metrics", {{"Host", "localhost"}, {"Sec-Fetch-Site", "cross-site"}, {"Sec-Fetch-Mode", mode}}),
        mode == "navigate");
}

TEST(BrowserPolicy, NamesWithoutTlsMustBeKnown) {
  const BrowserPolicy policy{.trusted_hosts = {"listed.example"}, .own_hosts = {"m1.example"}};
  const auto expect = [&](const std::string& host, bool is_admitted) {
    EXPECT_EQ(admits_post({{"Host", host}, {"Origin", "http://" + host}}, policy), is_admitted) << host;
    EXPECT_EQ(admits_get("/metrics", {{"Host", host}, {"User-Agent", kBrowser}}, policy), is_admitted) << host;
    EXPECT_TRUE(admits_post({{"Host", host}, {"Origin", "https://" + host}}, policy, true)) << host;
  };
  for (const char* host : {"localhost:2379", "a.localhost", "10.0.0.1:2379", "[::1]:2379", "[fd00::1]", "M1.example:1",
                           "listed.example:2379"})
    expect(host, true);
  for (const char* host : {"news.example:2379", "news.example", "127.0.0.1.news.example", "localhost.news.example:1"})
    expect(host, false);
  // A page of the same origin can set these headers.
  EXPECT_FALSE(admits_get("/metrics", {{"Host", "news.example"},
                                       {"User-Agent", kBrowser},
                                       {"X-Forwarded-Proto", "https"},
                                       {"X-Forwarded-Host", "localhost"}}));
}

TEST(BrowserPolicy, ReverseProxiesWithTls) {
  const std::pair<std::string, std::string> origin{"Origin", "https://etcd.example"},
      site{"Sec-Fetch-Site", "same-origin"};
  EXPECT_TRUE(admits_post({{"Host", "127.0.0.1:2379"}, origin, site}));
  EXPECT_TRUE(admits_post({{"Host", "etcd.example:443"}, origin}));
  EXPECT_TRUE(admits_post({{"Host", "upstream"}, {"X-Forwarded-Host", "etcd.example"}, origin}));
  EXPECT_TRUE(admits_get("/console/", {{"Host", "etcd.example"}, {"X-Forwarded-Proto", "https"}, site}));
}

TEST(BrowserPolicy, ListsAdmitOnlyWhatTheyName) {
  const HttpFields request = {{"Host", "10.0.0.1"}, {"Origin", "https://app.example"}};
  for (const char* origin : {"*", "https://app.example"}) EXPECT_TRUE(admits_post(request, {.origins = {origin}}));
  for (const char* host : {"*", "app.example"}) EXPECT_TRUE(admits_post(request, {.trusted_hosts = {host}}));
  EXPECT_FALSE(admits_post(
      request, {.origins = {"http://app.example"}, .trusted_hosts = {"10.0.0.1"}, .own_hosts = {"app.example"}}));
}

}  // namespace
}  // namespace holdfast::http
