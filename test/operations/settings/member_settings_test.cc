#include "settings/member_settings.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <unistd.h>

#include "backup/key_file.h"
#include "base/errors.h"
#include "base/permanent_error.h"
#include "base/text.h"
#include "fmt/format.h"
#include "os/posix_file_system.h"
#include "settings/member_backup.h"
#include "settings/resource_limits.h"
#include "test/operations/config/flags_fixture.h"
#include "test/support/temporary_directory.h"

namespace holdfast::settings {
namespace {

using config::config_of;
using testing::HasSubstr;
using namespace std::chrono_literals;

TEST(MemberSettings, ConvertsUnitsAndModes) {
  using Mode = cluster::AutoCompaction::Mode;
  const cluster::MemberConfig member =
      member_settings(config_of({"--heartbeat-interval=50", "--election-timeout=600", "--auto-compaction-retention=2",
                                 "--quota-backend-bytes=1048576", "--max-cluster-version=3.6.2"}))
          .value();
  EXPECT_EQ(member.heartbeat_interval, 50ms);
  EXPECT_EQ(member.election_ticks, 12);
  const auto& [mode, period, revisions] = member.auto_compaction;
  EXPECT_EQ(mode, Mode::periodic);
  EXPECT_EQ(period, 2h);
  EXPECT_EQ(member.backend_small_batch_bytes, 1024u) << "an uncommitted batch must be a small part of the quota";
  EXPECT_EQ(member.max_cluster_version, "3.6.0");
}

TEST(MemberSettings, RefusesClusterVersionsThatItCannotServe) {
  for (const std::string version : {"3.1", "9.0", "latest"}) {
    config::ServerConfig config = config_of({});
    config.max_cluster_version = version;
    EXPECT_TRUE(is_permanent(member_settings(config).status())) << version;
  }
}

TEST(MemberSettings, RootPasswordNeedsAWayToLogIn) {
  const TemporaryDirectory directory;
  os::PosixFileSystem files;
  NullLogger log;
  config::ServerConfig config = config_of({"--root-password-file=" + directory.write("password", "secret\n")});
  cluster::MemberConfig member;
  EXPECT_EQ(read_auth_settings(config, files, log, member), absl::OkStatus());
  EXPECT_EQ(member.root_password, "secret");
  config.auth_token.clear();
  EXPECT_THAT(message(read_auth_settings(config, files, log, member)), HasSubstr("nobody could log in"));
}

TEST(MemberSettings, PeerPortChecksTheAddressInClientCertificates) {
  const auto checks = [](std::string_view url, bool skips) {
    const auto options = peer_listener_settings(config_of({}), split_url(url),
                                                {.cert_file = "c", .skip_client_san_verification = skips});
    return options.value().tls.value().client_address == tls::TlsServerOptions::ClientAddress::named;
  };
  EXPECT_TRUE(checks("https://localhost:1", false));
  EXPECT_FALSE(checks("https://localhost:1", true));
  EXPECT_FALSE(checks("unixs://socket:1", false));
  EXPECT_TRUE(is_permanent(peer_listener_settings(config_of({}), split_url("https://localhost:1"), {}).status()));
}

TEST(MemberSettings, DiscoveryUserMayContainThePassword) {
  const client::Options joined = discovery_connection({.insecure_transport = true, .user = "ann:a:b"});
  EXPECT_EQ(joined.user, "ann");
  EXPECT_EQ(joined.password, "a:b");
  EXPECT_FALSE(joined.tls);
  const client::Options separate =
      discovery_connection({.insecure_transport = true, .ca_file = "ca", .user = "ann:a", .password = "b"});
  EXPECT_EQ(separate.user, "ann:a");
  EXPECT_TRUE(separate.tls);
}

TEST(MemberSettings, RestoreUsesTheBackupKeyByDefault) {
  EXPECT_EQ(restore_key_file({.backup_key_file = "own"}), "own");
  EXPECT_EQ(restore_key_file({.backup_key_file = "own", .restore_key_file = "other"}), "other");
  EXPECT_EQ(restore_key_file({.backup_key_file = "own", .restore_key_file = "none"}), "");
}

TEST(ResourceLimits, IoThreadsFollowCpusAndMemory) {
  constexpr uint64_t kGibibyte = 1 << 30;
  EXPECT_EQ(io_threads({}, 1, kGibibyte), 1u);
  EXPECT_EQ(io_threads({}, 8, kGibibyte), 4u);
  EXPECT_EQ(io_threads({}, 8, kGibibyte / 4), 2u);
  EXPECT_EQ(io_threads({}, 128, 64 * kGibibyte), 8u);
  EXPECT_EQ(io_threads({.io_threads = 20}, 1, kGibibyte), 20u);
}

TEST(ResourceLimits, TheMapHasRoomForFourQuotas) {
  constexpr int64_t kTebibyte = int64_t{1} << 40;
  EXPECT_EQ(database_options({.quota_backend_bytes = kTebibyte}).map_bytes, uint64_t{4} << 40);
  EXPECT_EQ(database_options({.quota_backend_bytes = INT64_MAX}).map_bytes, uint64_t{4} << 40);
  EXPECT_EQ(database_options({.quota_backend_bytes = -1}).map_bytes, backend::LmdbOptions().map_bytes);
}

TEST(MemberSettings, FilesMayBeSavedOnWindows) {
  const TemporaryDirectory directory;
  const std::string key = directory.write("key", "\ufeffkey \r\n");
  config::ServerConfig config =
      config_of({"--initial-cluster-state=auto", "--auth-token=jwt,sign-method=RS256,priv-key=" + key,
                 "--members-file=" + directory.write("members", "\ufeff# all\ra=http://a:1\ufeffb=http://b:1 \r\n"),
                 "--prefix-quotas-file=" + directory.write("quotas", "# tenants\r/t/ limit=1kB\r"),
                 "--root-password-file=" + directory.write("password", std::string("\xff\xfep\0w\0\r\0\n\0", 10))});
  cluster::MemberConfig member = member_settings(config).value();
  EXPECT_EQ(member.initial_cluster, (membership::InitialCluster{{"a", {"http://a:1"}}, {"b", {"http://b:1"}}}));
  EXPECT_EQ(member.first_prefix_rules, "# tenants\n/t/ limit=1kB\n");
  os::PosixFileSystem files;
  NullLogger log;
  ASSERT_EQ(read_auth_settings(config, files, log, member), absl::OkStatus());
  EXPECT_EQ(member.root_password, "pw");
  EXPECT_EQ(member.jwt.private_key, "key\n");
  config.auth_token = "jwt,sign-method=HS256,priv-key=" + key;
  ASSERT_EQ(read_auth_settings(config, files, log, member), absl::OkStatus());
  EXPECT_EQ(member.jwt.private_key, "\ufeffkey \r\n") << "etcd signs with these bytes";
}

TEST(MemberSettings, ARefusedMemberListRepeatsNoPassword) {
  EXPECT_EQ(message(member_settings(config_of({"--initial-cluster=a=http://ann:hunter2,x@h:1"})).status()),
            "--initial-cluster=a=http://(secret)@h:1 must have URLs without users or parameters");
}

TEST(MemberSettings, APipeIsNoEmptyFile) {
  int ends[2];
  ASSERT_EQ(pipe(ends), 0);
  const auto settings = member_settings(config_of({fmt::format("--prefix-quotas-file=/dev/fd/{}", ends[0])}));
  EXPECT_THAT(message(settings.status()), HasSubstr("not a pipe"));
  for (const int end : ends) close(end);
}

TEST(MemberSettings, BackupKeyIsItsVisibleCharactersAndOlderBackupsOpen) {
  const TemporaryDirectory directory;
  os::PosixFileSystem files;
  const auto load = [&](const std::string& bytes) {
    return backup::load_keys(files, directory.write("key", bytes)).value();
  };
  const std::string key = "0123456789abcdef0123456789abcdef";
  std::string utf16 = "\xff\xfe";
  for (const char c : key + "\r\n") utf16 += {c, '\0'};
  for (const std::string& saved : {key + " \r\n\n", "\ufeff" + key + "\r\n", utf16}) {
    const std::string verbatim(trim(saved));
    EXPECT_EQ(load(saved).front(), key);
    for (const std::string& file : {saved, key})
      EXPECT_EQ(backup::find_key(load(file), backup::key_id({verbatim})), verbatim);
  }
  EXPECT_TRUE(backup::find_key(load("\ufeff " + key), backup::key_id({"\ufeff " + key})));
  EXPECT_FALSE(backup::find_key(load(key), backup::key_id({key + "0"})));
  for (const std::string& binary : {"\xff\xfe" + key, "\ufeff\x80\r\n" + key, "\x01 \r" + key})
    EXPECT_EQ(load(binary), backup::UserKeys{binary});
}

}  // namespace
}  // namespace holdfast::settings
