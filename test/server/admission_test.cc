#include "server/admission.h"

#include "gtest/gtest.h"
#include "test/limits/fake_requester.h"
#include "test/server/v3_world.h"

namespace holdfast::server {
namespace {

TEST(Recheck, OnlyLargeUnauthenticatedRequestsSkipTheReadIndex) {
  V3World w;
  limits::FakeRequester client;
  const auto is_admitted = [&](EtcdError first, size_t bytes) {
    client.bytes = bytes;
    std::optional<absl::Status> result;
    recheck(
        w.reader, {.reply_on = &w.world.owner, .client = &client}, error(first), [] { return absl::OkStatus(); },
        [&](absl::Status status) { result = status; });
    EXPECT_FALSE(result) << "never inside the call";
    w.world.run_ready();
    EXPECT_EQ(w.reader.reads.exchange(0), result.value().ok() ? 1 : 0);
    return result->ok();
  };
  EXPECT_TRUE(is_admitted(EtcdError::user_empty, kUnauthenticatedRecheckBytesMax));
  EXPECT_FALSE(is_admitted(EtcdError::user_empty, kUnauthenticatedRecheckBytesMax + 1));
  EXPECT_TRUE(is_admitted(EtcdError::permission_denied, 1 << 20));
}

}  // namespace
}  // namespace holdfast::server
