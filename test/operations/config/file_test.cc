// Tests the configuration file. FLG-03
#include <gtest/gtest.h>

#include <algorithm>

#include "config/config_file.h"
#include "config/flag_table.h"
#include "fmt/format.h"

namespace holdfast::config {
namespace {

ServerConfig read(std::string_view text) {
  ServerConfig config = default_config();
  std::vector<Notice> notices;
  const absl::Status status = apply_config_file(text, config, notices);
  EXPECT_TRUE(status.ok()) << status;
  return config;
}

std::string file_error(std::string_view text) {
  ServerConfig config = default_config();
  std::vector<Notice> notices;
  return std::string(apply_config_file(text, config, notices).message());
}

// etcd 3.7.4 starts with each of the accepted forms.
TEST(ConfigFile, AcceptsWhatEtcdAccepts) {
  EXPECT_EQ(read("quota-backend-bytes: 8.589934592e+09").quota_backend_bytes, int64_t{8} << 30);
  EXPECT_EQ(read("grpc-keepalive-interval: 3.6e+12").grpc_keepalive_interval, std::chrono::hours(1));
  EXPECT_EQ(read("snapshot-count: 18446744073709551615").snapshot_count, UINT64_MAX);
  for (const std::string number : {"+900", "900.", ".9e3", "0900", "01604", "9__00_", "9_00.0"})
    EXPECT_EQ(read("snapshot-count: " + number).snapshot_count, 900u) << number;
  for (const std::string number : {"1.5", "1e20", "-1e3", "inf", "nan", "'1e3'", "1e3x", "_1"})
    EXPECT_NE(file_error("snapshot-count: " + number), "") << number;
  for (const char* line :
       {"proxy: false", "enable-v2: 'no'", "experimental-corrupt-check-time: 5s", "socket-reuse-port: true"})
    EXPECT_EQ(file_error(line), "");
}

TEST(ConfigFile, YamlAndJsonMeanTheSame) {
  const ServerConfig yaml = read(R"(
name: 'm1'
snapshot-count: 5000
pre-vote: no
listen-client-urls: http://127.0.0.1:2, http://127.0.0.1:1
grpc-keepalive-timeout: 3000000000
log-outputs: [stderr, /tmp/x.log]
host-whitelist: "b,a"
cors: "http://x:1"
unknown-key: {a: [1, 2]}
)");
  const ServerConfig json = read(R"({"name": "m1", "snapshot-count": 5000, "pre-vote": false,
    "listen-client-urls": "http://127.0.0.1:2, http://127.0.0.1:1",
    "grpc-keepalive-timeout": 3000000000, "log-outputs": ["stderr", "/tmp/x.log"],
    "host-whitelist": "b,a", "cors": "http://x:1"})");
  for (const ServerConfig* config : {&yaml, &json}) {
    EXPECT_EQ(config->name, "m1");
    EXPECT_EQ(config->snapshot_count, 5000u);
    EXPECT_FALSE(config->pre_vote);
    EXPECT_EQ(join_urls(config->listen_client_urls), "http://127.0.0.1:1,http://127.0.0.1:2");
    EXPECT_EQ(config->grpc_keepalive_timeout, std::chrono::seconds(3));
    EXPECT_EQ(config->log_outputs, (std::vector<std::string>{"stderr", "/tmp/x.log"}));
    EXPECT_EQ(config->host_whitelist, (std::vector<std::string>{"a", "b"}));
    EXPECT_EQ(config->cors, std::vector<std::string>{"http://x:1"});
    // Not cleared as on the command line: the file leaves the default.
    EXPECT_EQ(join_urls(config->advertise_client_urls), "http://localhost:2379");
  }
}

TEST(ConfigFile, NestedSections) {
  const ServerConfig config = read(R"(
client-transport-security:
  cert-file: /c
  client-cert-auth: true
  allowed-hostname: [h1, h2]
peer-transport-security:
  auto-tls: true
  allowed-cn: [cn]
  skip-client-san-verification: true
socket-options:
  reuse-port: true
discovery-config:
  token: tok
  client:
    endpoints: [a, b]
    dial-timeout: 1000000000
    secure: {cacert: /ca, server-name: ""}
feature-gates: LeaseCheckpoint=true
)");
  EXPECT_EQ(config.client_tls.cert_file, "/c");
  EXPECT_TRUE(config.client_tls.client_cert_auth);
  EXPECT_EQ(config.client_tls.allowed_hostnames, (std::vector<std::string>{"h1", "h2"}));
  EXPECT_TRUE(config.peer_tls.auto_tls);
  EXPECT_TRUE(config.peer_tls.skip_client_san_verification);
  EXPECT_EQ(config.peer_tls.allowed_cns, std::vector<std::string>{"cn"});
  EXPECT_TRUE(config.socket_reuse_port);
  EXPECT_EQ(config.discovery.token, "tok");
  EXPECT_EQ(config.discovery.dial_timeout, std::chrono::seconds(1));
  EXPECT_EQ(config.discovery.ca_file, "/ca");
  EXPECT_EQ(config.initial_cluster, "");  // discovery takes its place
  EXPECT_TRUE(config.feature_gates.enabled(Feature::lease_checkpoint));
  EXPECT_EQ(config.explicitly_set.count("peer-auto-tls"), 1u);
}

// Returns the fields of the warnings.
std::string warnings(std::string_view text) {
  ServerConfig config = default_config();
  std::vector<Notice> notices;
  EXPECT_EQ(apply_config_file(text, config, notices), absl::OkStatus());
  std::string all;
  for (const Notice& notice : notices)
    for (const LogField& field : notice.fields) all += field.json;
  return all;
}

TEST(ConfigFile, NoFlagIsIgnoredInTheWrongPlace) {  // FLG-03
  for (const ServerFlag& flag : flag_table()) {
    const std::string name(flag.name);
    for (const std::string section : {"", "client-transport-security", "peer-transport-security", "socket-options"}) {
      const std::string path = section.empty() ? name : fmt::format("{}/{}", section, name);
      if (name.starts_with("socket-")) continue;  // only a warning, because they protect nothing
      if (file_key(flag) == "-" || std::ranges::count(flag_table(), path, file_key) > 0) continue;
      EXPECT_NE(file_error(fmt::format("{}{}{}: 1", section, section.empty() ? "" : ":\n  ", name))
                    .find("would have no effect; write `"),
                std::string::npos)
          << path;
    }
  }
  EXPECT_EQ(file_error("peer-client-cert-auth: true"),
            "line 1: the key `peer-client-cert-auth` would have no effect; write `client-cert-auth` in the section "
            "`peer-transport-security`");
}

TEST(ConfigFile, SecuritySettingsThatWouldBeLostAreRefused) {
  for (const char* text : {
           "client_cert_auth: true",
           "ETCD_TLS_MIN_VERSION: TLS1.3",
           "allowed-cn: [a]",
           "clientCertAuth: true",
           "client-transport-security.client-cert-auth: true",
           "peer-transport-security: {client-cert-aut: true}",
           "peer-transport-security: {anything: }",
           "peer-transport-securty: {client-cert-auth: true}",
           "client-transport-securty: &tls {client-cert-auth: true}\npeer-transport-security: *tls",
           "initial-cluster-token: \"abc\ntls-min-version: TLS1.3\n",
           "name: 'abc\ntls-min-version: TLS1.3\n",
           "tls: [{peer: {trusted-ca-file: /ca}}]",
           "a: &a {client-cert-auth: true}\npeer_transport_security: *a",
           "a: &a {client-cert-auth: true}\npeer_transport_security: {<<: *a}",
           "unused: &a {client-cert-auth: true}",
           "a: &a {client-cert-auth: true}\n<<: *a",
           R"({"peer-transport-security": {"<<": {"client-cert-auth": true}}})",
           "peer-transport-security: {client-cert-auth: true}\npeer-transport-security: {cert-file: /c}",
           "name: a\n---\npeer-transport-security: {client-cert-auth: true}",
           "peer-transport-security: {<<: 1}",
           "peer-transport-security: {ca-file: /ca}",
           "<<: {peer-transport-security: {trusted-ca-file: /ca}}\npeer-transport-security: {cert-file: /c}",
           "discovery-config: {client: {secure: {ca-cert: /ca}}}",
           "peer-transport-security: &a {<<: *a}",
       })
    EXPECT_NE(file_error(text), "") << text;
  EXPECT_EQ(file_error("peer-transport-security: {trusted-ca: /ca}"),
            "line 1: unknown key `peer-transport-security/trusted-ca`; remove it");
  EXPECT_EQ(file_error("peer-transport-security: {certfile: /c}"),
            "line 1: unknown key `peer-transport-security/certfile`; did you mean `cert-file`?");
}

TEST(ConfigFile, AnEmptyMisplacedKeyProtectsNothing) {
  EXPECT_NE(file_error("cert-file: /c"), "");
  EXPECT_EQ(file_error("cert-file: ''"), "");
}

TEST(ConfigFile, OtherUnknownKeysGetAWarningWithTheNearestName) {
  EXPECT_EQ(warnings("max-clustr-version: '3.6'"),
            R"("max-clustr-version""did you mean `max-cluster-version` at the top level?"1)");
  EXPECT_EQ(warnings("metadata: {name: x}"), R"("metadata""remove it"1)");
  EXPECT_EQ(warnings("name: a\nname: b"), R"("name""keep one, or put `<<` first"2)");
  EXPECT_NE(warnings("peer-transport-security: {ca-file: , peer-client-cert-auth: true, trusted-ca-file: /ca}"), "");
  EXPECT_EQ(warnings("---\nname: a\n---\n"), "");
}

TEST(ConfigFile, MergesWorkAsInEtcd) {
  const std::string text = R"(
templates:
  verify: &verify {client-cert-auth: true, trusted-ca-file: /ca, cert-file: /first}
  other: &other {<<: *verify, trusted-ca-file: /other, key-file: /key, allowed-cn: [a], crl-file: /crl}
top: &top {name: merged}
<<: *top
client-transport-security: {<<: [*verify, *other], cert-file: /own}
peer-transport-security: *other
)";
  EXPECT_EQ(warnings(text), "");
  const ServerConfig config = read(text);
  EXPECT_EQ(config.name, "merged");
  EXPECT_TRUE(config.client_tls.client_cert_auth && config.peer_tls.client_cert_auth);
  EXPECT_EQ(config.client_tls.trusted_ca_file, "/ca");
  EXPECT_EQ(config.peer_tls.trusted_ca_file, "/other");
  EXPECT_EQ(config.client_tls.cert_file, "/own");
  EXPECT_EQ(config.client_tls.key_file, "/key");
  EXPECT_EQ(config.client_tls.crl_file, "/crl");
  EXPECT_EQ(config.client_tls.allowed_cns, std::vector<std::string>{"a"});
  EXPECT_EQ(read("name: a\n<<: {name: b}").name, "b");
  EXPECT_NE(warnings("name: a\n<<: {name: b}"), "");
}

TEST(ConfigFile, KeysIgnoreCaseAndNullChangesNothing) {
  const ServerConfig config = read("Name: x\nmax-wals:\ndata-dir: ~\ninitial-cluster-token: 123\n");
  EXPECT_EQ(config.name, "x");
  EXPECT_EQ(config.max_wals, 5u);
  EXPECT_EQ(config.data_dir, "");
  EXPECT_EQ(config.initial_cluster_token, "123");
  EXPECT_EQ(read("").name, "default");
  EXPECT_EQ(read("# nothing").name, "default");
  for (const std::string line_break : {"\r", "\r\n", "\u2028"})
    EXPECT_EQ(read("# c" + line_break + "name: x").name, "x");
}

TEST(ConfigFile, KeysOfOlderEtcdsWorkAndNameTheirSuccessors) {
  ServerConfig config = default_config();
  std::vector<Notice> notices;
  ASSERT_TRUE(apply_config_file("name: m1\nenable-v2: true\nexperimental-initial-corrupt-check: yes\n"
                                "experimental-peer-skip-client-san-verification: true\n"
                                "experimental-corrupt-check-time: 7\nproxy: off\ndiscovery:\n",
                                config, notices)
                  .ok());
  EXPECT_EQ(config.name, "m1");
  EXPECT_TRUE(config.feature_gates.enabled(Feature::initial_corrupt_check));
  EXPECT_EQ(config.corrupt_check_time.count(), 7);
  ASSERT_EQ(notices.size(), 5u);
  const auto hint = [&](size_t i) {
    EXPECT_EQ(notices[i].level, LogLevel::warn);
    return notices[i].fields.at(1).json;
  };
  EXPECT_EQ(notices[0].fields.at(0).json, "\"enable-v2\"");
  EXPECT_EQ(hint(0), "\"it has no effect; remove it\"");
  EXPECT_EQ(hint(1), "\"use feature-gates: InitialCorruptCheck=true\"");
  EXPECT_EQ(hint(2), "\"use peer-transport-security/skip-client-san-verification\"");
}

TEST(ConfigFile, WrongTypes) {
  EXPECT_EQ(file_error("name: a\nmax-wals: '5'\nmax-snapshots: 1"),
            "line 2: max-wals must be a non-negative integer, without quotes or a unit");
  EXPECT_EQ(file_error("grpc-keepalive-timeout: '5'"),
            "line 1: grpc-keepalive-timeout: time: missing unit in duration \"5\"");
  EXPECT_NE(file_error("pre-vote: 'true'").find("true or false"), std::string::npos);
  EXPECT_NE(file_error("pre-vote: 1").find("true or false"), std::string::npos);
  EXPECT_NE(file_error("name: [a]").find("a single string"), std::string::npos);
  EXPECT_NE(file_error("max-concurrent-streams: 4294967296").find("to 4294967295"), std::string::npos);
  EXPECT_EQ(file_error("peer-transport-security: yes"), "line 1: invalid peer-transport-security");
  EXPECT_EQ(file_error("listen-peer-urls: tcp://x:1"),
            "line 1: unexpected error setting up listen-peer-urls: URL scheme must be http, https, unix, or "
            "unixs: tcp://x:1");
  EXPECT_EQ(file_error("feature-gates: X=true"), "line 1: unrecognized feature gate: X");
  EXPECT_NE(file_error("[1, 2]").find("expected lines"), std::string::npos);
  EXPECT_NE(file_error("a: b: c").find("invalid YAML"), std::string::npos);
  EXPECT_NE(file_error("{\"a\": ").find("invalid YAML"), std::string::npos);
}

TEST(ConfigFile, DeepAndAliasedInputEndsInBoundedTime) {
  EXPECT_NE(file_error(std::string(100'000, '[')), "");
  EXPECT_NE(file_error(std::string(100'000, '{')), "");
  std::string bomb = "a: &a [x, x]\n";
  for (char c = 'b'; c <= 'z'; ++c)
    bomb += std::string(1, c) + ": &" + c + " [*" + char(c - 1) + ", *" + char(c - 1) + "]\n";
  EXPECT_TRUE(file_error(bomb).ends_with("the file has too many keys or merges"));
}

// TLS-13
TEST(LogRotation, Values) {
  const auto rotation =
      parse_log_rotation(R"({"maxsize": 1, "maxage": 2, "maxbackups": 3, "localtime": true, "compress": true})");
  ASSERT_TRUE(rotation.ok());
  EXPECT_EQ(rotation->size_megabytes_max, 1);
  EXPECT_EQ(rotation->age_days_max, 2);
  EXPECT_EQ(rotation->backups_max, 3);
  EXPECT_TRUE(rotation->local_time);
  EXPECT_TRUE(rotation->compress);
  EXPECT_TRUE(parse_log_rotation("{}").ok());
  EXPECT_EQ(parse_log_rotation(R"({"maxsize": true})").status().message(),
            "invalid log rotation config: maxsize must be an integer");
  EXPECT_EQ(parse_log_rotation("").status().message(),
            "improperly formatted log rotation config: unexpected end of JSON input");
  EXPECT_FALSE(parse_log_rotation("maxsize: 1").ok());
  EXPECT_FALSE(parse_log_rotation("{\"a\": }}").ok());
}

}  // namespace
}  // namespace holdfast::config
