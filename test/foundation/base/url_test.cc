#include "base/url.h"

#include "base/errors.h"
#include "gtest/gtest.h"

namespace holdfast {
namespace {

std::string text_of(const absl::Status& status) { return std::string(message(status)); }

// FLG-09
TEST(Urls, AreSortedAndUnique) {
  const auto urls = parse_urls("http://b:2, https://a:1,http://b:2,HTTP://b:1");
  ASSERT_TRUE(urls.ok());
  EXPECT_EQ(join_urls(*urls), "http://b:1,http://b:2,https://a:1");
  EXPECT_TRUE(urls->back().is_tls());
  EXPECT_EQ(urls->back().hostname(), "a");
  EXPECT_EQ(urls->back().port(), "1");
}

TEST(Urls, UnixSockets) {
  const auto urls = parse_urls("unix://localhost:12345,unixs:///tmp/member.sock");
  ASSERT_TRUE(urls.ok());
  EXPECT_EQ(urls->at(0).socket_path(), "localhost:12345");
  EXPECT_EQ(urls->at(1).socket_path(), "/tmp/member.sock");
  EXPECT_TRUE(urls->at(1).is_unix());
  EXPECT_TRUE(urls->at(1).is_tls());
}

TEST(Urls, Errors) {
  const auto error = [](const char* text) { return text_of(parse_urls(text).status()); };
  EXPECT_EQ(error("http://localhost"), "URL address does not have the form \"host:port\": http://localhost");
  EXPECT_EQ(error("http://localhost:1/x"), "URL must not contain a path: http://localhost:1/x");
  EXPECT_EQ(error("localhost:2379"), "URL scheme must be http, https, unix, or unixs: localhost:2379");
  EXPECT_EQ(error("127.0.0.1:2379"), "parse \"127.0.0.1:2379\": first path segment in URL cannot contain colon");
  EXPECT_EQ(error("http://a:b"), "parse \"http://a:b\": invalid port \":b\" after host");
  EXPECT_EQ(error(":x"), "parse \":x\": missing protocol scheme");
  EXPECT_EQ(error("http://a:1,"), "URL scheme must be http, https, unix, or unixs: ");
  EXPECT_EQ(error("http://[::1:2"), "parse \"http://[::1:2\": missing ']' in host");
  EXPECT_EQ(error("http://\x01:2"), "parse \"http://\\x01:2\": net/url: invalid control character in URL");
}

TEST(Urls, HostAndPort) {
  EXPECT_EQ(split_host_port("[::1]:80")->host, "::1");
  EXPECT_EQ(split_host_port(":80")->host, "");
  EXPECT_EQ(text_of(split_host_port("a").status()), "address a: missing port in address");
  EXPECT_EQ(text_of(split_host_port("::1:80").status()), "address ::1:80: too many colons in address");
  EXPECT_EQ(text_of(split_host_port("[::1]").status()), "address [::1]: missing port in address");
  EXPECT_TRUE(is_ip_address("10.0.0.1"));
  EXPECT_TRUE(is_ip_address("fe80::1"));
  EXPECT_FALSE(is_ip_address("010.0.0.1"));
  EXPECT_FALSE(is_ip_address("example.com"));
}

TEST(Urls, AreSplitWithOrWithoutScheme) {
  EXPECT_EQ(split_url("HTTP://u:p@h:1/a?b"), (Url{"http", "h:1", "/a?b", "u:p@"}));
  EXPECT_EQ(split_url("h:1"), (Url{"", "h:1", ""}));
  EXPECT_EQ(split_url("h/a://b"), (Url{"", "h", "/a://b"}));
  EXPECT_EQ(split_url("unix:a:1").socket_path(), "a:1");
  EXPECT_EQ(split_url("unix:a:b").text(), "unix:a:b");
  for (const char* text : {"http://[fe80::1%25lan]:1", "[fe80::1%lan]:1", "[fe80::1%25lan]", "fe80::1%lan"})
    EXPECT_EQ(split_url(text).hostname(), "fe80::1%lan") << text;
  EXPECT_EQ(split_url("h:65535").port_number(), 65535);
  EXPECT_EQ(split_url("[::1]").port_number(80), 80);
  for (const char* text : {"h:65536", "h:-1", "h:1x", "h:1:x"})
    EXPECT_EQ(split_url(text).port_number(80), std::nullopt) << text;
}

TEST(Urls, SocketPathsAreDecodedAsByGo) {  // TLS-09
  EXPECT_EQ(split_url("unix:///my%20store/a").socket_path(), "/my store/a");
  EXPECT_EQ(split_url("unix:///my%20store/a").text(), "unix:///my%20store/a");
  EXPECT_EQ(split_url("unix:a%20b").socket_path(), "a%20b");
}

TEST(Urls, LoseTheirSecrets) {
  EXPECT_EQ(without_url_secrets("a=http://u:p/,@x@h:1,b=https://t@i:2"),
            "a=http://(secret)@h:1,b=https://(secret)@i:2");
  EXPECT_EQ(without_url_secrets("s3://b/p?endpoint=http://u:p@h&key=s"), "s3://b/p?(secret)");
  EXPECT_EQ(without_url_secrets("s3://b?key=s@s"), "s3://(secret)");
  EXPECT_EQ(without_url_secrets("u:p@h:1"), "(secret)@h:1");
  for (const char* text :
       {"http://[::1]:1,h:2", "unix:///run/user@1/s", "unix://@s", "unix:@s", "1-ab@2027-01-02T10:00Z", ""})
    EXPECT_EQ(without_url_secrets(text), text);
}

}  // namespace
}  // namespace holdfast
