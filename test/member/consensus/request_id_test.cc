#include "consensus/wait_table.h"
#include "gtest/gtest.h"

namespace holdfast::consensus {
namespace {

// PUT-04
TEST(RequestIdTest, HoldsMemberTimeAndCounter) {
  RequestIdGenerator ids(MemberId(0x123456789abcdef0), 1'700'000'000'123'456'789);
  const uint64_t first = ids.next();
  EXPECT_EQ(first >> 48, 0xdef0u) << "low 16 bits of the member id on top";
  const uint64_t milliseconds = 1'700'000'000'123;
  EXPECT_EQ((first >> 8) & ((uint64_t{1} << 40) - 1), milliseconds & ((uint64_t{1} << 40) - 1));
  EXPECT_EQ(first & 0xff, 1u);
  EXPECT_EQ(ids.next(), first + 1);
  uint64_t last = first + 1;
  for (int i = 0; i < 1000; ++i) last = ids.next();
  EXPECT_EQ(last, first + 1001) << "the counter grows into the time bits";
}

}  // namespace
}  // namespace holdfast::consensus
