#include "rpc/audit_log.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "base/errors.h"
#include "rpc.pb.h"
#include "test/foundation/limits/fake_requester.h"
#include "test/member/server/v3_world.h"

namespace holdfast::rpc {
namespace {

using testing::HasSubstr;
using testing::Not;

struct AuditLogTest : testing::Test {
  size_t count(std::string_view text) {
    writer.run();
    size_t found = 0;
    for (size_t at = 0; (at = file.find(text, at)) != std::string::npos; ++at) ++found;
    return found;
  }
  void refuse(int times, std::string_view user, const std::string& host) {
    const limits::FakeRequester client(host);
    for (int i = 0; i < times; ++i) audit.on_refused({"/M", user, &client, error(EtcdError::permission_denied)});
  }
  absl::Status write(std::string_view& lines) {
    const std::string_view part = lines.substr(0, capacity - file.size());
    file += part;
    lines.remove_prefix(part.size());
    return lines.empty() ? fsync_result : absl::ResourceExhaustedError("full");
  }

  ManualClock clock;
  ManualExecutor writer{clock};
  server::MapMetrics metrics;
  NullLogger log;
  std::string file;
  size_t capacity = SIZE_MAX;
  absl::Status fsync_result;
  AuditLog audit{{.writer = writer,
                  .write = [this](std::string_view& lines) { return write(lines); },
                  .metrics = metrics,
                  .log = log},
                 {2},
                 {.write = [this](std::string_view& lines) { return write(lines); }, .write_prefixes = {"k"}}};
};

TEST_F(AuditLogTest, AChangeHasItsOriginAndNoSecret) {
  const limits::FakeRequester client;
  etcdserverpb::AuthUserAddRequest request;
  request.set_name(std::string(30'000, 'n'));
  request.set_password("hunter2");
  request.set_hashedpassword("hunter2");
  audit.on_proposed(7, {.caller = {"root", 1}, .client = &client});
  audit.on_applied(Index(17), {.method = "/M", .request = &request, .id = 7});
  writer.run();
  EXPECT_THAT(
      file, HasSubstr(R"("event":"change","user":"root","remote":"10.0.0.1:1","method":"/M","code":"OK","index":17,)"));
  EXPECT_THAT(file, Not(HasSubstr("hunter2")));
  EXPECT_LT(file.size(), 1300u);
}

TEST_F(AuditLogTest, AFloodOfKeyAccessIsRefusedUnlessTheDiskHasFailed) {
  const std::string key(1000, 'k');
  const std::vector<AuditLog::KeyAccess> keys(250, {auth::Access::read, key, {}});
  const auto flood = [&] {
    size_t accepted = 0;
    while (accepted < 200 && audit.on_key_access({"/M", "ann"}, keys)) ++accepted;
    return accepted;
  };
  const size_t accepted = flood();
  EXPECT_EQ(count("\n"), accepted);
  capacity = file.size();
  EXPECT_EQ(flood(), accepted);
  clock.advance(std::chrono::seconds(6));
  writer.run();
  EXPECT_TRUE(audit.on_key_access({"/M", "ann"}, keys));
}

TEST_F(AuditLogTest, ALargeRevocationLosesNoKeyWhileTheDiskWorks) {
  const std::vector<std::string> keys(AuditFile::kWaitingBytesMax / 1000, std::string(1000, 'k'));
  audit.on_lease_revoked(Index(5), {"/M", "ann"}, keys);
  EXPECT_EQ(count(R"("write")"), keys.size());
}

TEST_F(AuditLogTest, AFailedFsyncAndAStalledWriteAreReported) {
  fsync_result = absl::DataLossError("EIO");
  audit.on_allowed({"/M"});
  writer.run();
  EXPECT_TRUE(audit.is_failing());
  fsync_result = absl::OkStatus();
  audit.on_allowed({"/M"});
  writer.run();
  audit.on_allowed({"/M"});
  EXPECT_FALSE(audit.is_failing());
  clock.advance(AuditFile::kStallTime);
  EXPECT_TRUE(audit.is_failing());
}

TEST_F(AuditLogTest, RefusalsBeyondTheLimitAreCounted) {
  refuse(10, "", "10.0.0.1");
  EXPECT_EQ(count("refusal"), 2u);
  for (int host = 2; host < 250; ++host) refuse(1, "", fmt::format("10.0.0.{}", host));
  EXPECT_EQ(count("refusal"), 6u) << "all strangers together";
  refuse(25, "ann", "10.0.0.1");
  EXPECT_EQ(count("refusal"), 26u) << "strangers don't take a user's lines";
  audit.on_refused({.method = "/etcdserverpb.Maintenance/Snapshot", .user = "ann"});
  EXPECT_EQ(count("Snapshot"), 1u) << "nor can a user hide its own attempts";
  clock.advance(std::chrono::minutes(1));
  EXPECT_EQ(count(R"("user":"","remote":"10.0.0.1:1","calls":"ordinary","count":8})"), 1u);
  EXPECT_EQ(count(R"x("user":"","remote":"(others)","calls":"ordinary","count":149})x"), 1u);
  EXPECT_EQ(count(R"("user":"ann","remote":"10.0.0.1:1","calls":"ordinary","count":5})"), 1u);
  refuse(1, "", "10.0.0.1");
  EXPECT_EQ(count("refusal"), 28u);
}

TEST_F(AuditLogTest, ChangesWaitWhileTheDiskIsFullAndAreCountedIfTheyAreLost) {
  capacity = 10;
  const std::string user(1000, 'u');
  constexpr size_t kChanges = AuditFile::kWaitingBytesMax / 1000;
  for (size_t i = 1; i <= kChanges; ++i) audit.on_applied(Index(i), {.method = "/M", .user = user});
  writer.run();
  EXPECT_EQ(metrics.value("holdfast_audit_write_errors_total{}"), 1);
  const auto lost = static_cast<size_t>(metrics.value("holdfast_audit_lost_lines_total{}").value_or(0));
  EXPECT_GT(lost, 0u);
  capacity = SIZE_MAX;
  clock.advance(std::chrono::seconds(1));
  EXPECT_EQ(count(R"("event":"change")"), kChanges - lost);
  EXPECT_EQ(count("{\"ts\""), count("}\n")) << "no line is torn";
  EXPECT_THAT(file,
              testing::EndsWith(fmt::format(R"("event":"lost","user":"","remote":"","count":{}}})", lost) + "\n"));
  EXPECT_EQ(metrics.value("holdfast_audit_waiting_bytes{}"), 0);
}

}  // namespace
}  // namespace holdfast::rpc
