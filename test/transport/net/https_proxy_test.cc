// Tests the choice of a proxy (NET-04).
#include "net/https_proxy.h"

#include <gtest/gtest.h>

namespace holdfast::net {
namespace {

TEST(HttpsProxy, IsReadFromItsUrl) {
  const auto proxy = find_https_proxy("http://me:a%40b@[fd00::1]:3128/", "", "etcd", 2379);
  ASSERT_TRUE(proxy);
  EXPECT_EQ(proxy->host, "fd00::1");
  EXPECT_EQ(proxy->port, 3128);
  EXPECT_EQ(proxy->connect_request("etcd:2379"),
            "CONNECT etcd:2379 HTTP/1.1\r\nHost: etcd:2379\r\nProxy-Authorization: Basic bWU6YUBi\r\n\r\n");
  EXPECT_EQ(find_https_proxy("proxy", "", "etcd", 2379)->port, 80);
  EXPECT_FALSE(find_https_proxy("https://proxy", "", "etcd", 2379)->is_plain_http);
  for (const char* url : {"", "http://", "proxy:port", "proxy:65536"})
    EXPECT_FALSE(find_https_proxy(url, "", "etcd", 2379)) << url;
}

TEST(HttpsProxy, HasExceptions) {
  const auto is_direct = [](const char* exceptions, const char* host) {
    return !find_https_proxy("proxy:1", exceptions, host, 2379);
  };
  for (const char* host : {"localhost", "127.1.2.3", "::1"}) EXPECT_TRUE(is_direct("", host)) << host;
  for (const char* exceptions : {"*", "x, A.test", "test", ".test", "*.test", "a.test:2379"})
    EXPECT_TRUE(is_direct(exceptions, "a.test")) << exceptions;
  for (const char* exceptions : {"", ",", "est", ".a.test", "a.test:1", "0.0.0.0/0"})
    EXPECT_FALSE(is_direct(exceptions, "a.test")) << exceptions;
  for (const char* exceptions : {"10.1.2.3", "10.1.2.3:2379", "10.0.0.0/8"})
    EXPECT_TRUE(is_direct(exceptions, "10.1.2.3")) << exceptions;
  for (const char* exceptions : {"2.3", "10.0.0.0/16", "10.0.0.0/33", "fd00::/8"})
    EXPECT_FALSE(is_direct(exceptions, "10.1.2.3")) << exceptions;
  for (const char* exceptions : {"fd00::1", "[fd00::1]:2379", "fd00::/8"})
    EXPECT_TRUE(is_direct(exceptions, "fd00::1")) << exceptions;
}

}  // namespace
}  // namespace holdfast::net
