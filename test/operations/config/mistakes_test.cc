// Tests settings as people write them: with units, misspelled, mangled by an editor, or with a secret.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>

#include "config/command_line.h"
#include "config/flag_table.h"
#include "config/secrets.h"
#include "fmt/format.h"

namespace holdfast::config {
namespace {

using namespace std::chrono_literals;
using testing::ElementsAre;
using testing::HasSubstr;
using testing::Not;

struct Start {
  std::vector<std::string> flags = {};
  std::vector<std::pair<std::string, std::string>> variables = {};
  std::string file = {};      // the content of every file
  std::string existing = {};  // a path

  Outcome outcome() const {
    ProcessEnvironment process{.environment = variables};
    process.read_file = [this](const std::string&) { return absl::StatusOr<std::string>(file); };
    process.exists = [this](const std::string& path) { return absl::StatusOr<bool>(existing.starts_with(path)); };
    return read_configuration(flags, process);
  }
  // All that the server would print and log.
  std::string output() const {
    const Outcome result = outcome();
    std::string text = result.to_stderr;
    for (const Notice& notice : result.notices) {
      text += notice.message;
      for (const LogField& field : notice.fields) text += field.json;
    }
    return text;
  }
};

Start with_file(std::string text, std::string existing = "") {
  return {.flags = {"--config-file=f"}, .file = std::move(text), .existing = std::move(existing)};
}

TEST(Spellings, AreTheSameInFlagsVariablesAndFiles) {
  Start flags, variables, file = with_file("\ufeff# settings\r");
  for (const auto& [name, value] : {std::pair("quota-backend-bytes", "8Gi"),
                                    {"limit-client-memory", "1.5 GB"},
                                    {"bootstrap-defrag-threshold-megabytes", "1GiB"},
                                    {"election-timeout", "2s"},
                                    {"auth-token-ttl", "1h"},
                                    {"corrupt-check-time", "7d"},
                                    {"max-request-bytes", "0x1B0"},
                                    {"initial-cluster-state", "Auto"}}) {
    flags.flags.push_back(fmt::format("--{}={}", name, value));
    variables.variables.emplace_back(environment_name(name), value);
    file.file += fmt::format("{}: {} \r", name, value);
  }
  for (const Start& start : {flags, variables, file}) {
    const Outcome outcome = start.outcome();
    ASSERT_EQ(outcome.next, Outcome::Next::run) << start.output();
    const ServerConfig& config = outcome.config;
    EXPECT_EQ(config.quota_backend_bytes, int64_t{8} << 30);
    EXPECT_EQ(config.limits.client_memory.value, 1'500'000'000u);
    EXPECT_EQ(config.bootstrap_defrag_threshold_megabytes, 1024u);
    EXPECT_EQ(config.election_timeout_ms, 2000u);
    EXPECT_EQ(config.auth_token_ttl_seconds, 3600u);
    EXPECT_EQ(config.corrupt_check_time, 168h);
    EXPECT_EQ(config.max_request_bytes, 0x1B0u);
    EXPECT_EQ(config.resolved.cluster_state, ClusterState::automatic);
  }
}

TEST(Mistakes, AreRefusedWithTheirCause) {
  for (const auto& [text, cause] : {std::pair("quota-backend-bytes: 8", "is 8 bytes"),
                                    {"max-request-bytes: 10", "is 10 bytes"},
                                    {"quota-backend-bytes: 1,5GB", "comma"},
                                    {"corrupt-check-time: 300", "only 300ns; a plain number"},
                                    {"grpc-keepalive-timeout: 20", "only 20ns"},
                                    {"auth-token-ttl: 1500ms", "multiple of 1s"},
                                    {"auto-compaction-mode: revision\nauto-compaction-retention: 1h", "is a duration"},
                                    {"name: a\nbackup-url:/mnt\n", "line 2: expected `key: value`"},
                                    {"name: a\ndata-dir=/mnt\n", "line 2: expected `key: value`"},
                                    {"backupUrl: /d", "write `backup-url`"}})
    EXPECT_THAT(with_file(text).outcome().error, HasSubstr(cause)) << text;
  EXPECT_THAT(with_file("backend-batch-interval: 100").output(), HasSubstr("only 100ns"));
  EXPECT_THAT(with_file("auto-compaction-retention: 10000").output(), HasSubstr("is in hours"));
  EXPECT_EQ(with_file("data_dir: &d /d\ndata-dir: *d").outcome().config.data_dir, "/d");
}

TEST(Mistakes, AnEmptyListAdmitsNoBrowser) {
  const auto given = with_file("cors:\nhost-whitelist: ''").outcome().config.explicitly_set;
  EXPECT_FALSE(given.contains("cors") || given.contains("host-whitelist"));
}

TEST(Mistakes, NeverStartAnEmptyStore) {
  for (Start start : {with_file("data_dir: /d"), with_file("data-dri: /d"), with_file("data-directory: /d"),
                      with_file("etcd: {dataDir: /d}"), with_file("wal-directory: /d"), with_file("nmae: m1"),
                      Start{.variables = {{"ETCD_DATADIR", "/d"}}}, Start{.variables = {{"HOLDFAST_DATA_PATH", "/d"}}},
                      Start{{"--config-file=f", "--data-dir=/d"}}}) {
    EXPECT_THAT(start.outcome().error, HasSubstr("would start an empty store")) << start.output();
    start.existing = "default.etcd/member/wal";
    EXPECT_EQ(start.outcome().error, "");
    EXPECT_THAT(start.output(), HasSubstr("move it before"));
  }
  EXPECT_THAT(with_file("log_level: info").output(), HasSubstr("did you mean"));
  EXPECT_EQ((Start{{"--data-dir=/d"}, {{"ETCD_DATA_PATH", "/d"}, {"ETCD_SSL_DIR", "/s"}}}.outcome().error), "");
  for (const auto& [path, cause] : {std::pair("/d\r", "carriage return"),
                                    {"/d ", "white space"},
                                    {"/d\u00a0", "invisible"},
                                    {"\ufeff/d", "invisible"},
                                    {"\"/d\"", "quotes"},
                                    {"'/d'", "quotes"},
                                    {"~/d", "expands"},
                                    {"$HOME/d", "expands"},
                                    {"/d # data", "comment"}}) {
    Start start{.variables = {{"ETCD_DATA_DIR", path}}};
    EXPECT_THAT(start.outcome().error, HasSubstr(cause)) << path;
    start.existing = fmt::format("{}/member", path);
    EXPECT_EQ(start.outcome().error, "") << "a directory that has data stays in use";
    EXPECT_EQ(start.outcome().config.data_dir, path);
  }
  EXPECT_THAT((Start{.variables = {{"ETCD_NAME", "m1\r"}}}.outcome().error), HasSubstr("carriage return"));
  EXPECT_EQ(Start{{"--data-dir=/my d\u00e4ta"}}.outcome().error, "");
}

TEST(Secrets, AreNotRepeatedWhenTheyAreRefused) {
  for (const char* url : {"s3://b/p?AWS_SECRET_ACCESS_KEY=hunter2", "https://ann:hunter2@h", "http://ann:hunter2/x@h:1",
                          "http://ann:hunter2,x@h:1", "ann:hunter2@h:1", "tcp://h:1?user=a@b&password=hunter2"})
    for (const char* flag : {"backup-url", "listen-client-urls", "cors"})
      for (const Start& start :
           {Start{{fmt::format("--{}={}", flag, url)}}, Start{{fmt::format("--{}", flag), url}},
            Start{{fmt::format("---{}={}", flag, url)}}, Start{{url}},
            Start{.variables = {{environment_name(flag), url}}}, with_file(fmt::format("{}: {}", flag, url)),
            with_file(fmt::format("a: b\n{}:{}", flag, url))})
        EXPECT_THAT(start.output(), Not(HasSubstr("hunter2")));
  EXPECT_THAT(Start{{"--backup-url=AccountName=a;AccountKey=hunter2"}}.output(), Not(HasSubstr("hunter2")));
}

TEST(Secrets, LeaveTheProcessList) {
  const std::vector<std::string> given = {
      "--user=a:pw", "--password", "p=w", "--auth-jwt-token=jwt", "--password-file=f", "--endpoints=http://u:p@h:1",
      "user",        "add",        "b:pw"};
  std::vector<std::string> memory = given;
  std::vector<char*> argv = {nullptr};
  for (std::string& argument : memory) argv.push_back(argument.data());
  EXPECT_EQ(take_arguments(static_cast<int>(argv.size()), argv.data()), given);
  EXPECT_THAT(memory, ElementsAre("--user=a:xx", "--password", "xxx", "--auth-jwt-token=xxx", "--password-file=f",
                                  "--endpoints=http://xxxxxxx", "user", "add", "b:xx"));
}

TEST(Secrets, ComeFromFiles) {
  const Start start{.flags = {"--discovery-password-file=f"}, .file = "\ufeffmy secret \r\n\r\n"};
  EXPECT_EQ(start.outcome().config.discovery.password, "my secret");
  EXPECT_EQ(WrittenPassword::parse(start.file)->verbatim, "\ufeffmy secret ");
}

}  // namespace
}  // namespace holdfast::config
