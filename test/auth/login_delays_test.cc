#include <gtest/gtest.h>

#include "auth/password.h"

namespace holdfast::auth {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

struct LoginDelaysTest : testing::Test {
  const limits::HostId a{"10.0.0.1"}, b{"10.0.0.2"}, c{"10.0.0.3"}, d{"10.0.0.4"};
  LoginDelays delays{2};
  env::Instant now{1'000'000'000'000};
  void fail(limits::HostId host, int times) {
    for (int i = 0; i < times; ++i) delays.on_failure(host, now);
  }
};

TEST_F(LoginDelaysTest, GrowWithTheFailures) {
  fail(a, 3);
  EXPECT_EQ(delays.next(a, now), seconds(0));
  fail(a, 1);
  EXPECT_EQ(delays.next(a, now), milliseconds(100));
  EXPECT_EQ(delays.next(a, now), milliseconds(200)) << "logins at the same time wait one after the other";
  fail(a, 30);
  EXPECT_EQ(delays.next(a, now), seconds(3));
  EXPECT_EQ(delays.next(b, now), seconds(0)) << "others don't wait";
}

TEST_F(LoginDelaysTest, TooManyWaitingLoginsAreRejected) {
  fail(a, 100);
  for (int i = 1; i <= 3; ++i) EXPECT_EQ(delays.next(a, now), seconds(3 * i));
  EXPECT_FALSE(delays.next(a, now));
  now = now + seconds(10);
  EXPECT_TRUE(delays.next(a, now));
}

TEST_F(LoginDelaysTest, ClientsOnThisMachineNeverWait) {
  fail(limits::HostId("127.0.0.1"), 100);
  EXPECT_EQ(delays.next(limits::HostId("127.0.0.1"), now), seconds(0));
}

TEST_F(LoginDelaysTest, ForgetAfterAMinute) {
  fail(a, 100);
  now = now + seconds(61);
  EXPECT_EQ(delays.next(a, now), seconds(0));
  fail(a, 1);
  EXPECT_EQ(delays.next(a, now), seconds(0));
}

TEST_F(LoginDelaysTest, RememberALimitedNumberOfAddresses) {
  int delayed = 0;
  for (const limits::HostId host : {a, b, c, d}) fail(host, 10);
  for (const limits::HostId host : {a, b, c, d}) delayed += delays.next(host, now) > seconds(0);
  EXPECT_EQ(delayed, 2);
}

}  // namespace
}  // namespace holdfast::auth
