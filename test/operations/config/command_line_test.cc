#include "config/command_line.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <array>

#include "config/flag_table.h"
#include "config/settings_report.h"
#include "fmt/format.h"

namespace holdfast::config {
namespace {

using Environment = std::vector<std::pair<std::string, std::string>>;

Outcome run(const std::vector<std::string>& arguments, Environment environment = {}, const std::string& file = "") {
  ProcessEnvironment process_environment;
  process_environment.environment = std::move(environment);
  process_environment.default_host = std::string("10.1.2.3");
  process_environment.read_file = [file](const std::string& path) -> absl::StatusOr<std::string> {
    if (path != "/conf") return absl::NotFoundError("open " + path + ": no such file or directory");
    return file;
  };
  return read_configuration(arguments, process_environment);
}

// The refusal, as main logs it.
std::string refusal(const Outcome& outcome) {
  if (outcome.notices.empty() || outcome.notices.back().message != "failed to verify flags") return "";
  EXPECT_EQ(outcome.next, Outcome::Next::leave);
  EXPECT_EQ(outcome.exit_code, 1);
  return outcome.notices.back().fields.at(0).json;
}

bool has_notice(const Outcome& outcome, std::string_view message) {
  for (const Notice& notice : outcome.notices)
    if (notice.message == message) return true;
  return false;
}

// F-001..F-103: the defaults that etcd documents.
TEST(CommandLine, Defaults) {
  const Outcome outcome = run({});
  ASSERT_EQ(outcome.next, Outcome::Next::run) << outcome.to_stderr;
  const ServerConfig& c = outcome.config;
  EXPECT_EQ(c.name, "default");
  EXPECT_EQ(c.data_dir, "default.etcd");
  EXPECT_EQ(c.snapshot_count, 10'000u);
  EXPECT_EQ(c.snapshot_catchup_entries, 5'000u);
  EXPECT_EQ(c.heartbeat_interval_ms, 100u);
  EXPECT_EQ(c.election_ticks(), 10u);
  EXPECT_EQ(join_urls(c.listen_client_urls), "http://localhost:2379");
  EXPECT_EQ(join_urls(c.listen_peer_urls), "http://localhost:2380");
  EXPECT_TRUE(c.listen_client_http_urls.empty());
  EXPECT_EQ(c.max_request_bytes, 1'572'864u);
  EXPECT_EQ(c.max_concurrent_streams, UINT32_MAX);
  EXPECT_EQ(c.grpc_keepalive_interval, std::chrono::hours(2));
  EXPECT_EQ(c.initial_cluster, "default=http://localhost:2380");
  EXPECT_EQ(c.cors, std::vector<std::string>{"*"});
  EXPECT_EQ(c.warning_unary_request_duration, std::chrono::milliseconds(300));
  EXPECT_TRUE(c.pre_vote);
  EXPECT_TRUE(c.discovery.endpoints.empty());
  EXPECT_TRUE(c.cipher_suites.empty());
  EXPECT_EQ(c.resolved.log_level, LogLevel::info);
  EXPECT_EQ(c.resolved.cluster_state, ClusterState::fresh);
  EXPECT_TRUE(c.explicitly_set.empty());
}

// FLG-02
TEST(CommandLine, IgnoresVariablesOfOtherPrograms) {
  for (const auto& variable : Environment{{"ETCD_BACKUP_RETENTION", "5"},
                                          {"ETCD_BACKUP_INTERVAL", "24h"},
                                          {"ETCD_RESTORE_FROM_BACKUP", "false"},
                                          {"ETCD_LEADER_PRIORITY", "high"},
                                          {"ETCD_BACKUP_KEY_FILE", "/etc/cron/key"},
                                          {"ETCD_IO_THREADS", "3"},
                                          {"ETCD_DEBUG", "yes"},
                                          {"ETCD_PROXY", "http://proxy:3128"}}) {
    const Outcome outcome = run({"--io-threads=2"}, {variable});
    EXPECT_EQ(outcome.error, "");
    ASSERT_EQ(outcome.config.ignored_settings.size(), 1u) << variable.first;
    EXPECT_TRUE(outcome.config.ignored_settings[0].starts_with(variable.first));
  }
  for (const char* link : {"ETCD_PORT", "ETCD_BACKUP_PORT", "ETCD_CFG_PORT", "HOLDFAST_PORT_2379_TCP"})
    EXPECT_EQ(run({}, {{link, "tcp://10.0.0.1:2379"}}).error, "");
  EXPECT_EQ(run({}, {{"ETCD_IO_THREADS", "3"}}).config.io_threads, 3u);
}

TEST(CommandLine, KeepsVariablesThatProtectSomething) {
  for (const auto& variable : Environment{{"HOLDFAST_BACKUP_RETENTION", "5"},
                                          {"ETCD_BACKUP_URL", "s3://b/p"},
                                          {"ETCD_RESTORE_FROM_BACKUP", "latest"},
                                          {"ETCD_MEMBERS_FILE", "/m"},
                                          {"ETCD_LIMIT_PROPOSED_BYTES", "lots"},
                                          {"ETCD_ENABLE_CONSOLE", "no"},
                                          {"ETCD_PROXY", "on"}})
    EXPECT_NE(run({}, {variable}).error, "") << variable.first;
  const std::vector<std::string> backup = {"--backup-url=/b", "--backup-unencrypted"};
  EXPECT_NE(run(backup, {{"ETCD_BACKUP_RETENTION", "5"}}).error, "");
  const auto restoring =
      run({"--restore-source=/mnt/b", "--restore-from-backup=latest", "--initial-cluster-state=auto"},
          {{"ETCD_BACKUP_RETENTION", "5"}, {"ETCD_BACKUP_KEY_FILE", "/etc/key"}});
  EXPECT_EQ(restoring.error, "");
  EXPECT_EQ(restoring.config.backup_key_file, "/etc/key");
  EXPECT_EQ(run(backup, {{"ETCD_BACKUP_RETENTION", "5h"}}).config.backup_retention, std::chrono::hours(5));
}

TEST(CommandLine, RefusesBitnamiVariablesWithTheirReplacements) {
  const std::array<const char*, 3> cases[] = {{"ETCD_ROOT_PASSWORD", "no", "ETCD_ROOT_PASSWORD_FILE"},
                                              {"ALLOW_NONE_AUTHENTICATION", "no", "ETCD_ROOT_PASSWORD_FILE"},
                                              {"ETCD_START_FROM_SNAPSHOT", "yes", "snapshot restore"},
                                              {"ETCD_DISASTER_RECOVERY", "TRUE", "--backup-url"},
                                              {"ETCD_CFG_CLIENT_CERT_AUTH", "true", "use ETCD_CLIENT_CERT_AUTH"},
                                              {"ETCD_CFG_CLIENT_KEY_FILE", "/key", "use ETCD_KEY_FILE"},
                                              {"ETCD_CFG_PEER_ALLOWED_CN", "a", "use ETCD_PEER_CERT_ALLOWED_CN"},
                                              {"ETCD_INITIAL_CLUSTER_FILE", "/f", "set ETCD_INITIAL_CLUSTER to"}};
  for (const auto& [variable, value, advice] : cases) {
    EXPECT_NE(refusal(run({}, {{variable, value}})).find(advice), std::string::npos) << variable;
    EXPECT_NE(run({"--config-file=/conf"}, {{variable, value}}).error, "") << variable;
    EXPECT_EQ(run({}, {{variable, ""}}).error, "");
  }
  const Environment with_file = {{"ETCD_ROOT_PASSWORD_FILE", "/p"}};
  EXPECT_EQ(run({}, with_file).error, "");
  EXPECT_NE(run({"--config-file=/conf"}, with_file).error, "");
  const Outcome open =
      run({}, {{"ALLOW_NONE_AUTHENTICATION", "yes"}, {"ETCD_DISASTER_RECOVERY", "no"}, {"ETCD_ON_K8S", "yes"}});
  EXPECT_EQ(open.error, "");
  EXPECT_TRUE(has_notice(open, "unlike Bitnami's image, Holdfast listens only on localhost by default"));
}

TEST(CommandLine, RefusesToIgnoreBitnamiMounts) {
  const auto starts = [](const std::vector<std::string>& arguments, const std::vector<std::string>& files) {
    ProcessEnvironment process;
    process.exists = [&](const std::string& path) {
      return std::ranges::any_of(files, [&](const std::string& file) { return file.starts_with(path); });
    };
    return read_configuration(arguments, process).next == Outcome::Next::run;
  };
  const std::string data = "/bitnami/etcd/data/member";
  EXPECT_FALSE(starts({}, {data}));
  EXPECT_FALSE(starts({}, {"/bitnami"}));
  EXPECT_FALSE(starts({"--data-dir=/bitnami/etcd"}, {data}));
  EXPECT_FALSE(starts({}, {"/opt/bitnami/etcd/conf/etcd.yaml"}));
  EXPECT_TRUE(starts({"--data-dir=/bitnami/etcd/data"}, {data}));
  EXPECT_TRUE(starts({"--data-dir=/bitnami/etcd/data"}, {"/bitnami/etcd"}));
  EXPECT_TRUE(starts({"--data-dir=/other"}, {data, "/other/member"}));
}

// FLG-01
TEST(CommandLine, GoSyntax) {
  const Outcome outcome = run({"-name", "a", "--snapshot-count=7", "-pre-vote=false", "--unsafe-no-fsync",
                               "--election-timeout", "0x7d0", "--log-outputs=stdout,stderr,stdout", "--"});
  ASSERT_EQ(outcome.next, Outcome::Next::run);
  EXPECT_EQ(outcome.config.name, "a");
  EXPECT_EQ(outcome.config.snapshot_count, 7u);
  EXPECT_FALSE(outcome.config.pre_vote);
  EXPECT_TRUE(outcome.config.unsafe_no_fsync);
  EXPECT_EQ(outcome.config.election_timeout_ms, 2000u);
  EXPECT_EQ(outcome.config.log_outputs, (std::vector<std::string>{"stderr", "stdout"}));
  EXPECT_EQ(run({"--name=a=b"}).config.name, "a=b");
  EXPECT_EQ(run({"--name=a", "--name=b"}).config.name, "b");
}

TEST(CommandLine, FlagErrorsExitWithStatusTwo) {
  const std::vector<std::pair<std::vector<std::string>, std::string>> cases = {
      {{"--nope"}, "flag provided but not defined: -nope"},
      {{"--experimental-pre-vote"}, "flag provided but not defined: -experimental-pre-vote"},  // RM-01
      {{"--name"}, "flag needs an argument: -name"},
      {{"---name"}, "bad flag syntax: ---name"},
      {{"-=x"}, "bad flag syntax: -=x"},
      {{"--pre-vote=maybe"}, "invalid boolean value \"maybe\" for -pre-vote: parse error"},
      {{"--snapshot-count", "-1"}, "invalid value \"-1\" for flag -snapshot-count: parse error"},
      {{"--max-wals=18446744073709551616"},
       "invalid value \"18446744073709551616\" for flag -max-wals: value out of range"},
      {{"--max-concurrent-streams=4294967296"},
       "invalid value \"4294967296\" for flag -max-concurrent-streams: strconv.ParseUint: parsing "
       "\"4294967296\": value out of range"},
      {{"--grpc-keepalive-timeout=5"},
       "invalid value \"5\" for flag -grpc-keepalive-timeout: time: missing unit in duration \"5\""},
      {{"--listen-client-urls=tcp://x:1"},
       "invalid value \"tcp://x:1\" for flag -listen-client-urls: URL scheme must be http, https, "
       "unix, or unixs: tcp://x:1"},
      {{"--initial-cluster-state=old"}, "invalid value \"old\" for flag -initial-cluster-state: invalid value"},
      {{"--v2-deprecation=gone,no"}, "invalid value \"gone,no\" for flag -v2-deprecation: invalid value \"no\""},
      {{"--feature-gates=X=true"}, "invalid value \"X=true\" for flag -feature-gates: unrecognized feature gate: X"},
  };
  for (const auto& [arguments, error] : cases) {
    const Outcome outcome = run(arguments);
    EXPECT_EQ(outcome.next, Outcome::Next::leave) << error;
    EXPECT_EQ(outcome.exit_code, 2) << error;
    EXPECT_EQ(outcome.to_stderr.substr(0, outcome.to_stderr.find('\n')), error);
    EXPECT_NE(outcome.to_stderr.find("Usage:"), std::string::npos);
  }
}

TEST(CommandLine, NegativeDurationsAreReplacedOrRefused) {
  int durations = 0;
  for (const ServerFlag& flag : flag_table()) {
    if (!std::holds_alternative<env::Duration& (*)(ServerConfig&)>(flag.field)) continue;
    ++durations;
    const Outcome outcome = run({fmt::format("--{}=-1s", flag.name)});
    const bool is_refused =
        flag.name.starts_with("backup-") || flag.name == "scrub-interval" || flag.name == "compact-hash-check-time";
    EXPECT_EQ(outcome.exit_code != 0, is_refused) << flag.name;
    ServerConfig config = outcome.config;
    EXPECT_TRUE(is_refused || std::get<env::Duration& (*)(ServerConfig&)>(flag.field)(config).count() >= 0);
  }
  EXPECT_EQ(run({"--grpc-keepalive-interval=-1s"}).config.grpc_keepalive_interval.count(), 0);
  EXPECT_GT(durations, 10);
}

std::vector<std::string> hints(const Outcome& outcome) {
  std::vector<std::string> all;
  for (const Notice& notice : outcome.notices)
    if (notice.message == "this setting from an older etcd release is deprecated")
      all.push_back(notice.fields.at(1).json);
  return all;
}

// RM-01 to RM-04
TEST(CommandLine, FlagsOfOlderEtcdsWorkAndNameTheirSuccessors) {
  const Outcome outcome =
      run({"--experimental-initial-corrupt-check=true", "--experimental-watch-progress-notify-interval", "5s",
           "--enable-v2", "--experimental-txn-mode-write-with-shared-buffer=false", "--debug", "--proxy=off", "--name",
           "a"});
  ASSERT_EQ(outcome.next, Outcome::Next::run) << outcome.to_stderr;
  EXPECT_EQ(outcome.config.feature_gates.text(), "InitialCorruptCheck=true,TxnModeWriteWithSharedBuffer=false");
  EXPECT_EQ(outcome.config.watch_progress_notify_interval, std::chrono::seconds(5));
  EXPECT_EQ(outcome.config.resolved.log_level, LogLevel::debug);
  EXPECT_EQ(hints(outcome),
            (std::vector<std::string>{R"("use --feature-gates=InitialCorruptCheck=true")",
                                      R"("use --watch-progress-notify-interval")", R"("it has no effect; remove it")",
                                      R"("use --feature-gates=TxnModeWriteWithSharedBuffer=false")",
                                      R"("use --log-level=debug")", R"("it has no effect; remove it")"}));
  for (const char* refused :
       {"--proxy=on", "--discovery=http://a/b", "--experimental-corrupt-check-time=soon", "--debug=maybe"})
    EXPECT_EQ(run({refused}).exit_code, 2) << refused;
}

TEST(CommandLine, TheSuccessorOfAnOldFlagWinsInAnyOrder) {
  std::vector<std::string> flags = {"--experimental-max-learners=2", "--max-learners=3",
                                    "--experimental-initial-corrupt-check",
                                    "--feature-gates=InitialCorruptCheck=false"};
  for (int i = 0; i < 2; ++i, std::reverse(flags.begin(), flags.end())) {
    const Outcome outcome = run(flags);
    EXPECT_EQ(outcome.config.max_learners, 3);
    EXPECT_FALSE(outcome.config.feature_gates.enabled(Feature::initial_corrupt_check));
  }
}

TEST(CommandLine, TheLastValueOfAnOldFlagWins) {
  EXPECT_FALSE(run({"--experimental-initial-corrupt-check", "--experimental-initial-corrupt-check=false"})
                   .config.feature_gates.enabled(Feature::initial_corrupt_check));
}

TEST(CommandLine, VariablesOfOlderEtcdsWork) {
  const Outcome outcome =
      run({}, {{"ETCD_DEBUG", "true"}, {"ETCD_EXPERIMENTAL_MAX_LEARNERS", "2"}, {"ETCD_NO_SUCH", "1"}});
  ASSERT_EQ(outcome.next, Outcome::Next::run);
  EXPECT_EQ(outcome.config.max_learners, 2);
  EXPECT_EQ(hints(outcome), (std::vector<std::string>{R"("use ETCD_LOG_LEVEL=debug")", R"("use ETCD_MAX_LEARNERS")"}));
  EXPECT_TRUE(has_notice(outcome, "unrecognized environment variable"));
  EXPECT_NE(refusal(run({}, {{"ETCD_DISCOVERY", "http://a/b"}})).find("v2 discovery"), std::string::npos);
}

TEST(CommandLine, StrayArgument) {
  EXPECT_EQ(refusal(run({"--name=a", "serve", "--nope"})), R"("\"serve\" is not a valid flag")");
  EXPECT_EQ(refusal(run({"--pre-vote", "false"})), R"("\"false\" is not a valid flag")");
  EXPECT_EQ(refusal(run({"-"})), R"("\"-\" is not a valid flag")");
}

TEST(CommandLine, HelpAndVersion) {  // FLG-04
  for (const char* flag : {"-h", "--help", "-help"}) {
    const Outcome outcome = run({flag});
    EXPECT_EQ(outcome.exit_code, 0);
    EXPECT_EQ(outcome.next, Outcome::Next::leave);
    EXPECT_NE(outcome.to_stdout.find("--election-timeout '1000'"), std::string::npos);
  }
  const Outcome version = run({"--version"});
  EXPECT_EQ(version.next, Outcome::Next::leave);
  EXPECT_EQ(version.exit_code, 0);
  EXPECT_EQ(version.to_stdout.rfind("etcd Version: 3.7.5\nHoldfast Version: ", 0), 0u);
  EXPECT_EQ(run({"--version=false"}).next, Outcome::Next::run);
}

// FLG-05
TEST(CommandLine, GrpcProxyIsNoCommandAfterAFlag) {
  EXPECT_NE(refusal(run({"--name=a", "grpc-proxy", "start"})).find("is not a valid flag"), std::string::npos);
}

// FLG-02, TRP-61
TEST(CommandLine, Environment) {
  const Outcome outcome = run(
      {"--name=a"},
      {{"ETCD_MAX_TXN_OPS", "9"}, {"ETCD_DATA_DIR", ""}, {"ETCD_NO_SUCH", "1"}, {"ETCD_VERSION", "3"}, {"HOME", "/"}});
  ASSERT_EQ(outcome.next, Outcome::Next::run);
  EXPECT_EQ(outcome.config.max_txn_ops, 9u);
  EXPECT_EQ(outcome.config.data_dir, "a.etcd");
  EXPECT_TRUE(has_notice(outcome, "recognized and used environment variable"));
  EXPECT_TRUE(has_notice(outcome, "unrecognized environment variable"));
  EXPECT_TRUE(has_notice(outcome, "cannot set special environment variable"));
  EXPECT_NE(refusal(run({"--name=a"}, {{"ETCD_NAME", "a"}}))
                .find("conflicting environment variable is shadowed by corresponding command-line "
                      "flag (either unset environment variable or disable flag))"),
            std::string::npos);
  EXPECT_EQ(refusal(run({}, {{"ETCD_MAX_WALS", "x"}})), R"("invalid value \"x\" for ETCD_MAX_WALS: parse error")");
}

// FLG-08
TEST(CommandLine, UnsupportedArchitecturesRequireOptIn) {
  const auto on = [](const char* arch, Environment environment) {
    ProcessEnvironment process_environment;
    process_environment.environment = std::move(environment);
    process_environment.architecture = arch;
    return read_configuration({"--name=a"}, process_environment);
  };
  constexpr const char* kRefused =
      "Refusing to run etcd on unsupported architecture since ETCD_UNSUPPORTED_ARCH is not set";
  for (const char* arch : {"amd64", "arm64", "ppc64le", "s390x"}) EXPECT_EQ(on(arch, {}).next, Outcome::Next::run);
  for (const Environment& environment : {Environment{}, Environment{{"ETCD_UNSUPPORTED_ARCH", "386"}}}) {
    const Outcome refused = on("riscv64", environment);
    EXPECT_EQ(refused.next, Outcome::Next::leave);
    EXPECT_EQ(refused.exit_code, 1);
    ASSERT_EQ(refused.notices.size(), 1u);
    EXPECT_EQ(refused.notices[0].message, kRefused);
    EXPECT_EQ(refused.notices[0].fields.at(0).json, "\"riscv64\"");
  }
  const Outcome asked = on("riscv64", {{"ETCD_UNSUPPORTED_ARCH", "riscv64"}});
  EXPECT_EQ(asked.next, Outcome::Next::run);
  EXPECT_TRUE(has_notice(asked, "running etcd on unsupported architecture since ETCD_UNSUPPORTED_ARCH is set"));
  EXPECT_FALSE(has_notice(asked, "unrecognized environment variable"));
  EXPECT_TRUE(has_notice(on("amd64", {{"ETCD_UNSUPPORTED_ARCH", "amd64"}}), "unrecognized environment variable"));
  const std::string_view here = built_for();
  EXPECT_NE(here, "unknown");
}

TEST(CommandLine, NoPasswordIsLogged) {
  for (const Outcome& outcome :
       {run({"--discovery-password=hunter2"}), run({"--discovery-password=", "hunter2"}),
        run({"-discovery-password", "hunter2=="}), run({"--discovery-user", "ann:hunter2"}),
        run({"--discovery-endpoints=http://a:1,https://ann:hunter2@b:1"}),
        run({"--discovery-endpoints=https://ann:a/hunter2@b:1,https://ann:a,hunter2@c:1"}),
        run({}, {{"ETCD_DISCOVERY_PASSWORD", "hunter2"}}), run({}, {{"ETCD_ROOT_PASSWORD", "hunter2"}})}) {
    std::vector<LogField> fields = settings_report(outcome.config, {});
    for (const Notice& notice : outcome.notices)
      fields.insert(fields.end(), notice.fields.begin(), notice.fields.end());
    for (const LogField& field : fields) EXPECT_EQ(field.json.find("hunter2"), std::string::npos) << field.json;
  }
}

// FLG-03, TRP-61
TEST(CommandLine, ConfigFileOverridesFlags) {
  const Outcome outcome =
      run({"--name=flag", "--config-file=/conf"}, {{"ETCD_NAME", "env"}}, "name: file\nelection-timeout: 2000\n");
  ASSERT_EQ(outcome.next, Outcome::Next::run);
  EXPECT_EQ(outcome.config.name, "file");
  EXPECT_EQ(outcome.config.election_timeout_ms, 2000u);
  EXPECT_EQ(outcome.config.config_file, "/conf");
  EXPECT_EQ(run({}, {{"ETCD_CONFIG_FILE", "/conf"}}, "name: file").config.name, "file");
  EXPECT_NE(refusal(run({"--config-file=/conf"}, {}, "pre-vote: 1")).find("/conf: line 1: "), std::string::npos);
  EXPECT_EQ(refusal(run({"--config-file=/none"})), R"("open /none: no such file or directory")");
  EXPECT_NE(
      refusal(run({"--config-file=/conf"}, {}, std::string(kConfigFileBytesMax + 1, '#'))).find("more than 1048576"),
      std::string::npos);
}

// FLG-06
TEST(CommandLine, ListenWithoutAdvertise) {
  EXPECT_EQ(refusal(run({"--listen-client-urls=http://127.0.0.1:1"})),
            R"("--advertise-client-urls is required when --listen-client-urls is set explicitly")");
  EXPECT_EQ(run({"--listen-client-urls=http://127.0.0.1:1", "--advertise-client-urls=http://a:1"}).next,
            Outcome::Next::run);
}

// FLG-07
TEST(CommandLine, InitialClusterIsDerivedFromName) {
  const Outcome outcome = run({"--name=m1", "--initial-advertise-peer-urls=http://h:2,http://h:1"});
  EXPECT_EQ(outcome.config.initial_cluster, "m1=http://h:1,m1=http://h:2");
  EXPECT_EQ(outcome.config.data_dir, "m1.etcd");
}

TEST(CommandLine, AdvertisesTheMachineWhenListeningEverywhere) {
  const Outcome outcome = run({"--name=m1", "--listen-peer-urls=http://0.0.0.0:12380"});
  EXPECT_EQ(join_urls(outcome.config.initial_advertise_peer_urls), "http://10.1.2.3:12380");
  EXPECT_EQ(outcome.config.initial_cluster, "m1=http://10.1.2.3:12380");
  EXPECT_EQ(join_urls(outcome.config.advertise_client_urls), "http://localhost:2379");
  EXPECT_TRUE(has_notice(outcome, "detected default host for advertise"));
}

// FLG-10, FLG-11, VD-15
TEST(CommandLine, OldFlagsAndShortTimeouts) {
  EXPECT_EQ(run({"--snapshot", "-v", "--max-retry-attempts=3"}).next, Outcome::Next::run);
  EXPECT_EQ(run({"--v2-deprecation=not-yet"}).next, Outcome::Next::run);
  EXPECT_EQ(run({"--v2-deprecation=gone"}).next, Outcome::Next::run);
  EXPECT_EQ(run({"--v2-deprecation=gone,write-only"}).next, Outcome::Next::run);
  const Outcome outcome = run({"--raft-read-timeout=1s"});
  EXPECT_EQ(outcome.next, Outcome::Next::run);
  EXPECT_EQ(outcome.config.raft_read_timeout, std::chrono::seconds(5));
  EXPECT_TRUE(has_notice(outcome, "raft-read-timeout increased to minimum value: 5s"));
}

TEST(CommandLine, FlagsWithoutEffectAreAccepted) {
  EXPECT_EQ(run({"--enable-pprof"}).next, Outcome::Next::run) << "etcd's sample configuration has it";  // HTTP-10
  EXPECT_EQ(run({"--enable-distributed-tracing=false", "--auth-token=simple"}).next, Outcome::Next::run);
  EXPECT_EQ(run({"--feature-gates=TxnModeWriteWithSharedBuffer=false"}).next, Outcome::Next::run);
}

TEST(CommandLine, EveryFlagAcceptsItsDefault) {
  for (const ServerFlag& flag : flag_table()) {
    if (flag.name == "config-file") continue;
    const Outcome outcome = run({"--advertise-client-urls=http://localhost:2379",
                                 "--" + std::string(flag.name) + "=" + std::string(flag.default_text)});
    // Empty lists become lists of one empty text, as in etcd.
    if (flag.default_text.empty() && std::holds_alternative<SortedTexts>(flag.field)) continue;
    if (flag.default_text.empty() && std::holds_alternative<OrderedTexts>(flag.field)) continue;
    EXPECT_EQ(outcome.next, Outcome::Next::run) << flag.name << ": " << refusal(outcome);
  }
}

}  // namespace
}  // namespace holdfast::config
