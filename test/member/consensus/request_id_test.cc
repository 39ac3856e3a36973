#include "consensus/wait_table.h"
#include "gtest/gtest.h"

namespace holdfast::consensus {
namespace {

// PUT-04
TEST(RequestIdTest, HoldsTheMemberAndACounterThatWraps) {
  RequestIdGenerator ids(MemberId(0x123456789abcdef0), UINT64_MAX - 1);
  EXPECT_EQ(ids.next(), 0xdef0'ffff'ffff'ffff);
  EXPECT_EQ(ids.next(), 0xdef0'0000'0000'0000);
}

}  // namespace
}  // namespace holdfast::consensus
