#include "preflight/settings_check.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "os/posix_file_system.h"
#include "settings/member_settings.h"
#include "test/manual_executor.h"
#include "test/operations/config/flags_fixture.h"
#include "test/support/temporary_directory.h"

namespace holdfast::preflight {
namespace {

using cluster::Severity;
using config::config_of;
using testing::ElementsAre;
using testing::HasSubstr;
using testing::IsEmpty;
using testing::Pair;

TEST(StoredPeerUrl, IsCriticalOnlyIfPeersCannotConnect) {
  const auto severity = [](const std::string& stored, size_t count) {
    std::vector<membership::MemberRecord> members(count);
    members[0] = {.id = MemberId(1), .peer_urls = {stored}};
    const config::ServerConfig config = config_of({"--initial-advertise-peer-urls=http://localhost:2380"});
    return check_stored_peer_url(config, MemberId(1), members).transform([](const auto& f) { return f.severity; });
  };
  EXPECT_EQ(severity("http://localhost:2380", 3), std::nullopt);
  EXPECT_EQ(severity("http://other:2380", 3), Severity::note);
  EXPECT_EQ(severity("https://localhost:2380", 3), Severity::critical);
  EXPECT_EQ(severity("https://localhost:2380", 1), Severity::note);
}

class SettingsWatchTest : public testing::Test {
 protected:
  // The watch reads the configuration again only when a file that it names has changed.
  void restart_would_have(std::vector<std::string> more) {
    flags = usual_flags;
    flags.append_range(more);
    directory.write("key", key += "\n");
  }

  // Omits the finding that the temporary directory is volatile.
  std::vector<std::pair<std::string, Severity>> findings(size_t members = 3) {
    std::vector<std::pair<std::string, Severity>> found;
    for (const cluster::Finding& each : watch.check(members))
      if (each.id != "volatile-storage") found.emplace_back(each.id, each.severity);
    return found;
  }

  TemporaryDirectory directory;
  std::string key = "0123456789abcdef0123456789abcdef";
  const std::vector<std::string> usual_flags = {"--data-dir=" + directory.file("data"),
                                                "--backup-url=file://" + directory.path(),
                                                "--backup-key-file=" + directory.write("key", key)};
  std::vector<std::string> flags = usual_flags;
  const config::ServerConfig config = config_of(flags);
  NullLogger log;
  os::PosixFileSystem files;
  ManualClock clock;
  settings::LoadedTls loaded_tls{config, log};
  SettingsWatch watch{config,
                      settings::member_settings(config).value(),
                      [this] { return config::outcome_of(flags); },
                      loaded_tls,
                      files,
                      clock};
};

TEST_F(SettingsWatchTest, ReportsWhatARestartWouldChange) {
  EXPECT_THAT(findings(), IsEmpty());
  restart_would_have({"--max-txn-ops=5"});
  EXPECT_THAT(findings(), ElementsAre(Pair("restart-needed", Severity::warning)));
  restart_would_have({"--initial-cluster-token=matters-only-once"});
  EXPECT_THAT(findings(), IsEmpty());
}

TEST_F(SettingsWatchTest, ReportsAConfigurationThatWouldNotStart) {
  restart_would_have({"--root-password-file=" + directory.file("password")});
  EXPECT_THAT(findings(), ElementsAre(Pair("config-invalid", Severity::critical)));
  directory.write("password", "secret");
  EXPECT_THAT(findings(), ElementsAre(Pair("restart-needed", Severity::warning)));
}

TEST_F(SettingsWatchTest, AForcedStartIsAWarningIfItWouldRemoveMembers) {
  restart_would_have({"--force-new-cluster"});
  EXPECT_THAT(findings(3), ElementsAre(Pair("one-off-flag", Severity::warning)));
  EXPECT_THAT(findings(1), ElementsAre(Pair("one-off-flag", Severity::note)));
}

TEST_F(SettingsWatchTest, SharesOnlyAFingerprintOfTheBackupUrl) {
  EXPECT_THAT(watch.shared_settings().at("--backup-url"), testing::MatchesRegex("fingerprint [0-9a-f]{8}"));
}

}  // namespace
}  // namespace holdfast::preflight
