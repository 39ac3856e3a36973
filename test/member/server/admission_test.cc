#include "server/admission.h"

#include "gtest/gtest.h"
#include "test/foundation/limits/fake_requester.h"
#include "test/member/server/v3_world.h"

namespace holdfast::server {
namespace {

TEST(Recheck, OnlyLargeUnauthenticatedRequestsSkipTheReadIndex) {
  V3World w;
  auth::AuthStore auth;
  limits::FakeRequester client;
  const auto is_admitted = [&](const auth::Caller& caller, size_t bytes) {
    client.bytes = bytes;
    std::optional<absl::Status> result;
    recheck(
        w.reader, auth, {.reply_on = &w.world.owner, .caller = caller, .client = &client}, error(EtcdError::no_space),
        [] { return absl::OkStatus(); }, [&](const absl::Status& status) { result = status; });
    EXPECT_FALSE(result) << "never inside the call";
    w.world.run_ready();
    EXPECT_EQ(w.reader.reads.exchange(0), result.value().ok() ? 1 : 0);
    return result->ok();
  };
  EXPECT_TRUE(is_admitted({}, 1 << 20)) << "authentication is off";
  ASSERT_TRUE(auth.add_user("root", "", true).ok() && auth.grant_role("root", "root").ok() && auth.enable().ok());
  EXPECT_TRUE(is_admitted({}, kUnauthenticatedRecheckBytesMax));
  EXPECT_FALSE(is_admitted({}, kUnauthenticatedRecheckBytesMax + 1));
  EXPECT_TRUE(is_admitted({"root", auth.revision()}, 1 << 20));
}

}  // namespace
}  // namespace holdfast::server
