#include <gtest/gtest.h>

#include <chrono>

#include "client_grpc/network_transport.h"

namespace holdfast::client {
namespace {

using std::chrono::seconds;

grpc::GrpcClientOptions endpoint(const std::string& text, const Options& options = {}) {
  auto parsed = parse_endpoint(text, options);
  EXPECT_TRUE(parsed.ok()) << text << ": " << parsed.status();
  return parsed.ok() ? *parsed : grpc::GrpcClientOptions();
}

// CLI-02
TEST(Endpoint, HostsAndUrls) {
  for (const char* text :
       {"10.0.0.1:2379", "http://10.0.0.1:2379", "https://10.0.0.1:2379", "https://10.0.0.1:2379/x"}) {
    const grpc::GrpcClientOptions parsed = endpoint(text);
    EXPECT_EQ(parsed.address, "10.0.0.1") << text;
    EXPECT_EQ(parsed.port, 2379) << text;
    EXPECT_EQ(parsed.authority, "10.0.0.1:2379") << text;
  }
  EXPECT_EQ(endpoint("[::1]:2379").address, "::1");
  EXPECT_EQ(endpoint("[::1]:2379").authority, "[::1]:2379");
  EXPECT_EQ(endpoint("unix:///run/etcd.sock:1").unix_path, "/run/etcd.sock:1");
  EXPECT_EQ(endpoint("unix://localhost:m1").unix_path, "localhost:m1");
  EXPECT_EQ(endpoint("unix:relative").unix_path, "relative");
  EXPECT_EQ(endpoint("unix:///run/m:1").authority, "m:1");
  EXPECT_EQ(endpoint("unix:no host").authority, "localhost");
  EXPECT_TRUE(endpoint("HTTPS://h:1").tls && endpoint("Unixs:/s").tls);
  EXPECT_TRUE(parse_endpoint("b:1", {.endpoints = {"https://a:1", "b:1"}})->tls);
  EXPECT_EQ(endpoint(":2379").address, "localhost");
  EXPECT_EQ(endpoint("http://[fe80::1%25eth0]:1").address, "fe80::1%eth0");
  for (const char* bad :
       {"", "host", "http://host", "host:port", "host:99999", "unix://", "grpcs://h:1", "tls://h:1", "://h:1"})
    EXPECT_FALSE(parse_endpoint(bad, {}).ok()) << bad;
}

// CLI-02: https always has TLS, http never, others if there are settings for it.
TEST(Endpoint, TlsByScheme) {
  const Options with_tls{.tls = TlsOptions{.ca_file = "ca.pem"}};
  EXPECT_FALSE(endpoint("host:1").tls);
  EXPECT_TRUE(endpoint("host:1", with_tls).tls);
  EXPECT_FALSE(endpoint("http://host:1", with_tls).tls);
  EXPECT_FALSE(endpoint("unix://a").tls);
  EXPECT_TRUE(endpoint("unix://a", with_tls).tls);
  ASSERT_TRUE(endpoint("https://host:1").tls);
  EXPECT_EQ(endpoint("https://host:1").tls->trusted_ca_file, "") << "the system's";
  EXPECT_EQ(endpoint("https://host:1", with_tls).tls->trusted_ca_file, "ca.pem");
  EXPECT_EQ(endpoint("https://host:1").tls->server_name, "host");
  EXPECT_EQ(endpoint("unixs:///run/name:1").tls->server_name, "name");
}

// Servers disconnect clients that ping more often.
TEST(Endpoint, KeepAliveHasALowerLimit) {
  EXPECT_EQ(endpoint("host:1", {.keep_alive_time = {}}).ping_after_idle, seconds(0));
  EXPECT_EQ(endpoint("host:1", {.keep_alive_time = seconds(2)}).ping_after_idle, seconds(10));
  EXPECT_EQ(endpoint("host:1", {.keep_alive_time = seconds(30)}).ping_after_idle, seconds(30));
}

}  // namespace
}  // namespace holdfast::client
