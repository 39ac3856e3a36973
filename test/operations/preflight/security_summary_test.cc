#include "preflight/security_summary.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "test/operations/config/flags_fixture.h"

namespace holdfast::preflight {
namespace {

using config::config_of;
using testing::HasSubstr;

SecuritySummary summary_of(std::vector<std::string> flags, UsersAndRoles users) {
  flags.emplace_back("--advertise-client-urls=http://localhost:1");
  const config::ServerConfig config = config_of(flags);
  NullLogger log;
  return describe_security(config, users, settings::LoadedTls(config, log));
}

TEST(SecuritySummary, LocalPortsAreNotExposed) {
  const SecuritySummary summary = summary_of({}, UsersAndRoles::off);
  EXPECT_THAT(summary.text, HasSubstr("Client TLS: off (local connections only)"));
  EXPECT_FALSE(summary.is_exposed);
  EXPECT_TRUE(summary_of({}, UsersAndRoles::administrator_without_password).is_exposed);
}

TEST(SecuritySummary, TheWeakestUrlCounts) {
  const std::vector<std::string> mutual = {"--listen-client-urls=https://0.0.0.0:1", "--cert-file=c", "--key-file=k",
                                           "--trusted-ca-file=ca"};
  EXPECT_FALSE(summary_of(mutual, UsersAndRoles::off).is_exposed);
  std::vector<std::string> mixed = mutual;
  mixed.emplace_back("--listen-client-http-urls=http://0.0.0.0:2");
  EXPECT_TRUE(summary_of(mixed, UsersAndRoles::on).is_exposed);
}

TEST(SecuritySummary, PasswordsSufficeOverTls) {
  std::vector<std::string> flags = {"--listen-client-urls=https://0.0.0.0:1", "--cert-file=c", "--key-file=k"};
  EXPECT_TRUE(summary_of(flags, UsersAndRoles::off).is_exposed);
  EXPECT_FALSE(summary_of(flags, UsersAndRoles::on).is_exposed);
  flags.emplace_back("--listen-peer-urls=http://0.0.0.0:2");
  const SecuritySummary bypassed = summary_of(flags, UsersAndRoles::on);
  EXPECT_TRUE(bypassed.is_exposed);
  EXPECT_THAT(bypassed.text, HasSubstr("the peer port bypasses it"));
}

TEST(SecuritySummary, EvenALocalPeerPortIsAFinding) {
  NullLogger log;
  const config::ServerConfig local = config_of({}), none = config_of({"--listen-peer-urls=none"});
  EXPECT_EQ(check_peer_port(local, settings::LoadedTls(local, log)).value().id, "peer-port-open");
  EXPECT_FALSE(check_peer_port(none, settings::LoadedTls(none, log)));
}

}  // namespace
}  // namespace holdfast::preflight
