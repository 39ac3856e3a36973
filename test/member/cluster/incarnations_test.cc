#include "cluster/incarnations.h"

#include "gtest/gtest.h"

namespace holdfast::cluster {
namespace {

class IncarnationGateTest : public testing::Test {
 protected:
  using enum IncarnationGate::Verdict;
  static constexpr Incarnation kOriginal{1}, kSecond{2}, kThird{3};
  static env::Instant at(int seconds) { return env::Instant{} + std::chrono::seconds(seconds); }

  IncarnationGate gate{std::chrono::seconds(5)};
};

TEST_F(IncarnationGateTest, ACloneStaysOutWhileTheOriginalRestarts) {
  EXPECT_EQ(gate.on_request(kSecond, at(1)), undecided) << "the first dial is still in progress";
  EXPECT_EQ(gate.on_response(kOriginal, at(1)), admitted);
  EXPECT_EQ(gate.on_response(kSecond, at(2)), undecided) << "one name has both addresses";
  EXPECT_EQ(gate.on_request(kOriginal, at(4)), admitted);
  EXPECT_EQ(gate.on_request(kSecond, at(4)), duplicate);
  gate.on_closed(kOriginal);
  gate.on_dial_failed();
  EXPECT_NE(gate.on_request(kSecond, at(100)), admitted);
  EXPECT_EQ(gate.on_request(kThird, at(100)), undecided) << "the clone may have restarted";
  EXPECT_EQ(gate.on_response(kThird, at(100)), admitted);
}

TEST_F(IncarnationGateTest, AMoveAfterAPowerCutIsNoDuplicate) {
  gate.on_response(kOriginal, at(1));
  gate.on_dial_failed();
  for (const int time : {2, 5}) EXPECT_EQ(gate.on_request(kSecond, at(time)), undecided);
  EXPECT_EQ(gate.on_request(kSecond, at(6)), admitted);
  EXPECT_EQ(gate.on_request(kThird, at(6)), undecided);
  EXPECT_EQ(gate.on_response(kThird, at(7)), admitted) << "the stored URL decides";
  EXPECT_EQ(gate.on_request(kSecond, at(7)), undecided);
}

TEST_F(IncarnationGateTest, AdmitsEtcd) {
  gate.on_response(kOriginal, at(1));
  EXPECT_EQ(gate.on_request(Incarnation::unknown, at(1)), admitted);
  EXPECT_EQ(gate.on_response(Incarnation::unknown, at(1)), admitted);
}

}  // namespace
}  // namespace holdfast::cluster
