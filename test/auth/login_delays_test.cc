#include <gtest/gtest.h>

#include "auth/password.h"

namespace holdfast::auth {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

struct LoginDelaysTest : testing::Test {
  LoginDelays delays{2};
  env::Instant now{1'000'000'000'000};
  void fail(const std::string& address, int times) {
    for (int i = 0; i < times; ++i) delays.on_failure(address, now);
  }
};

TEST_F(LoginDelaysTest, GrowWithTheFailures) {
  fail("a", 3);
  EXPECT_EQ(delays.next("a", now), seconds(0));
  fail("a", 1);
  EXPECT_EQ(delays.next("a", now), milliseconds(100));
  EXPECT_EQ(delays.next("a", now), milliseconds(200)) << "logins at the same time wait one after the other";
  fail("a", 30);
  EXPECT_EQ(delays.next("a", now), seconds(3));
  EXPECT_EQ(delays.next("b", now), seconds(0)) << "others don't wait";
}

TEST_F(LoginDelaysTest, TooManyWaitingLoginsAreRejected) {
  fail("a", 100);
  for (int i = 1; i <= 3; ++i) EXPECT_EQ(delays.next("a", now), seconds(3 * i));
  EXPECT_FALSE(delays.next("a", now));
  now = now + seconds(10);
  EXPECT_TRUE(delays.next("a", now));
}

TEST_F(LoginDelaysTest, ClientsOnThisMachineNeverWait) {
  fail("", 100);
  EXPECT_EQ(delays.next("", now), seconds(0));
}

TEST_F(LoginDelaysTest, ForgetAfterAMinute) {
  fail("a", 100);
  now = now + seconds(61);
  EXPECT_EQ(delays.next("a", now), seconds(0));
  fail("a", 1);
  EXPECT_EQ(delays.next("a", now), seconds(0));
}

TEST_F(LoginDelaysTest, RememberALimitedNumberOfAddresses) {
  int delayed = 0;
  for (const char* address : {"a", "b", "c", "d"}) fail(address, 10);
  for (const char* address : {"a", "b", "c", "d"}) delayed += delays.next(address, now) > seconds(0);
  EXPECT_EQ(delayed, 2);
}

TEST(NetworkOf, DropsPortAndIpv6InterfaceId) {
  EXPECT_EQ(network_of("10.0.0.1:40312"), "10.0.0.1");
  EXPECT_EQ(network_of("[2001:db8:1:2:3:4:5:6]:40312"), "2001:db8:1:2");
  EXPECT_EQ(network_of("[2001:db8:1:2:7::6]:1"), "2001:db8:1:2");
  EXPECT_EQ(network_of("[2001:db8::6]:1"), "2001:db8");
  EXPECT_EQ(network_of("[fe80::1%eth0]:40312"), "fe80");
  EXPECT_EQ(network_of("[::ffff:10.0.0.1]:40312"), "10.0.0.1");
  for (const char* local : {"127.0.0.1:40312", "[::1]:40312", "@", "[::ffff:127.0.0.1]:1"})
    EXPECT_EQ(network_of(local), "") << local;
}

}  // namespace
}  // namespace holdfast::auth
