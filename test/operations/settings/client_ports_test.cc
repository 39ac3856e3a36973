#include "settings/client_ports.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "base/errors.h"
#include "base/permanent_error.h"
#include "os/posix_file_system.h"
#include "settings/loaded_tls.h"
#include "test/operations/config/flags_fixture.h"
#include "test/support/recording_logger.h"
#include "test/support/temporary_directory.h"

namespace holdfast::settings {
namespace {

using config::config_of;
using testing::HasSubstr;

absl::StatusOr<std::vector<Port>> ports_of(std::vector<std::string> flags) {
  flags.emplace_back("--advertise-client-urls=http://localhost:1");
  const config::ServerConfig config = config_of(flags);
  NullLogger log;
  return client_ports(config, config.client_tls, log);
}

TEST(ClientPorts, UrlsWithOneAddressShareAPort) {
  const auto ports = ports_of(
      {"--listen-client-urls=http://localhost:1,https://localhost:1,unix://socket:2", "--cert-file=c", "--key-file=k"});
  ASSERT_EQ(ports.status(), absl::OkStatus());
  ASSERT_EQ(ports->size(), 2u);
  const Port& shared = ports->front();
  EXPECT_EQ(shared.options.address, "127.0.0.1");
  EXPECT_TRUE(shared.secure && shared.insecure);
  EXPECT_EQ(shared.options.plain_text_on_tls_port, net::ListenerOptions::PlainText::served);
  EXPECT_EQ(ports->back().options.unix_path, "socket:2");
  EXPECT_FALSE(ports->back().options.tls);
}

TEST(ClientPorts, HttpUrlsTakeHttpAwayFromTheOthers) {
  const auto ports =
      ports_of({"--listen-client-urls=http://localhost:1", "--listen-client-http-urls=http://localhost:2"});
  ASSERT_EQ(ports.status(), absl::OkStatus());
  ASSERT_EQ(ports->size(), 2u);
  EXPECT_TRUE(ports->front().grpc && !ports->front().http);
  EXPECT_TRUE(ports->back().http && !ports->back().grpc);
}

TEST(ClientPorts, ContradictionsArePermanentErrors) {
  const std::pair<std::vector<std::string>, std::string> cases[] = {
      {{"--listen-client-urls=https://localhost:1"}, "must be provided"},
      {{"--listen-client-urls=https://localhost:1", "--cert-file=c"}, "must both be present"},
      {{"--listen-client-urls=http://localhost:1", "--listen-client-http-urls=http://localhost:1"}, "cannot bind both"},
      {{"--listen-client-urls=http://localhost:65536"}, "invalid port"}};
  for (const auto& [flags, reason] : cases) {
    const absl::Status status = ports_of(flags).status();
    EXPECT_THAT(message(status), HasSubstr(reason));
    EXPECT_TRUE(is_permanent(status)) << reason;
  }
}

TEST(ClientPorts, MetricsNamePrefixesOnlyWhereKeysArePublic) {
  using enum MetricsPort;
  const config::ServerConfig usual = config_of({}), always = config_of({"--traffic-metrics=always"});
  EXPECT_TRUE(metrics_name_prefixes(usual, client, false));
  EXPECT_FALSE(metrics_name_prefixes(usual, client, true));
  EXPECT_FALSE(metrics_name_prefixes(usual, separate, false));
  EXPECT_FALSE(metrics_name_prefixes(
      config_of({"--enable-grpc-gateway=false", "--listen-client-http-urls=http://localhost:2"}), client, false));
  EXPECT_TRUE(metrics_name_prefixes(always, separate, true));
  EXPECT_FALSE(metrics_name_prefixes(always, proxy, false));
  EXPECT_FALSE(metrics_name_prefixes(config_of({"--traffic-metrics=never"}), client, false));
}

TEST(TlsSettings, SuitesForTls13AloneExcludeTls12) {
  using Version = tls::TlsRestrictions::Version;
  EXPECT_EQ(tls_restrictions(config_of({}), {}).min_version, Version::tls12);
  EXPECT_EQ(tls_restrictions(config_of({"--cipher-suites=TLS_AES_128_GCM_SHA256"}), {}).min_version, Version::tls13);
}

TEST(TlsSettings, PeersAreVerifiedUnlessAllAreSelfSigned) {
  const auto skips = [](const config::TlsFiles& files) {
    return peer_client_settings(config_of({}), files).verify == tls::TlsClientOptions::Verify::nothing;
  };
  EXPECT_FALSE(skips({}));
  EXPECT_TRUE(skips({.auto_tls = true}));
  EXPECT_FALSE(skips({.trusted_ca_file = "ca", .auto_tls = true}));
}

TEST(TlsSettings, SelfSignedFilesAreCreatedOnceAndLoad) {
  const TemporaryDirectory directory;
  os::PosixFileSystem files;
  RecordingLogger log;
  config::ServerConfig config =
      config_of({"--listen-client-urls=https://localhost:1", "--advertise-client-urls=https://localhost:1"});
  for (int start = 0; start < 2; ++start)
    config.client_tls = self_signed_files(files, log, {.auto_tls = true}, tls::SelfSignedUse::server,
                                          directory.file("tls"), config.listen_client_urls, 1000, 1)
                            .value();
  EXPECT_EQ(log.count("created key file"), 1);
  const LoadedTls loaded(config, log);
  EXPECT_EQ(loaded.state().validities.at("cert-file").not_before, 1000);

  directory.write("tls/key.pem", "garbage");
  EXPECT_FALSE(loaded.state().error.ok());
  EXPECT_TRUE(loaded.state().certificates.contains("cert-file")) << "the last good pair stays in use";
}

}  // namespace
}  // namespace holdfast::settings
