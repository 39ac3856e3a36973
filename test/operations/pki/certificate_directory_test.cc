// Tests which certificates a CertificateDirectory issues and revokes, and the order of a CA rotation.
#include "pki/certificate_directory.h"

#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "os/posix_file_system.h"
#include "os/posix_host_files.h"
#include "pki/subject_names.h"
#include "test/storage/wal/wal_fixture.h"
#include "test/support/scripted_dialog.h"
#include "test/support/status_matchers.h"
#include "test/support/temporary_directory.h"

namespace holdfast::pki {
namespace {

using enum absl::StatusCode;
using enum CertificateDirectory::Revoked;
using testing::ElementsAre;
using testing::HasSubstr;
using testing::Not;

constexpr int64_t kDay = 86'400'000'000'000;

struct Pki : testing::Test {
  void SetUp() override {
    clock.now_ns = 20'000 * kDay;
    ASSERT_EQ(open()->create({{"m1", {"10.0.0.1"}}}, {"app"}), absl::OkStatus());
  }
  absl::StatusOr<CertificateDirectory> open() {
    return CertificateDirectory::open({.files = files, .host = host, .dialog = dialog, .clock = clock}, root.path(),
                                      365);
  }
  std::string read(const std::string& name) { return env::read_file(files, root.file(name), 1 << 20).value(); }
  bool is_trusted(const std::string& stem, const std::string& authority) {
    return tls::is_issued_by({read(stem + ".crt"), read(stem + ".key")}, read(authority));
  }
  std::string listing() {
    dialog.printed.clear();
    EXPECT_EQ(open()->list(), absl::OkStatus());
    return dialog.printed;
  }

  TemporaryDirectory root;
  os::PosixFileSystem files;
  NullLogger log;
  os::PosixHostFiles host{log};
  ScriptedDialog dialog;
  wal::FixedClock clock;
};

TEST_F(Pki, NoClientCertificateOpensThePeerPort) {
  EXPECT_TRUE(is_trusted("clients/app/client", "members/m1/ca.crt"));
  EXPECT_TRUE(is_trusted("members/m1/peer", "members/m1/peer-ca.crt"));
  EXPECT_FALSE(is_trusted("clients/app/client", "members/m1/peer-ca.crt"));
  EXPECT_THAT(read("members/m1/ca.crt"), Not(HasSubstr("PRIVATE")));
  const auto server = tls::read_certificate(read("members/m1/server.crt")).value();
  EXPECT_EQ(server.common_name, "");
  EXPECT_THAT(server.hosts, testing::UnorderedElementsAre("10.0.0.1", "localhost", "127.0.0.1", "::1"));
}

TEST_F(Pki, CreateKeepsACertificateButRefusesOtherHosts) {
  const std::string key = read("members/m1/server.key");
  EXPECT_EQ(open()->create({{"m1", {"10.0.0.1"}}, {"m2", {"b"}}}, {}), absl::OkStatus());
  EXPECT_THAT(open()->create({{"m0", {"a"}}, {"m1", {"10.0.0.2"}}}, {}),
              Fails(kFailedPrecondition, "Delete the member's"));
  EXPECT_EQ(read("members/m1/server.key"), key);
  EXPECT_EQ(open()->names().value(), "app, m1, m2");
}

TEST_F(Pki, ALostCaIsNotReplacedSilently) {
  ASSERT_TRUE(files.remove(root.file("ca/peers-1.pem")).ok());
  EXPECT_THAT(open()->create({}, {"other"}), Fails(kFailedPrecondition, "has no CA for peers"));
  root.write("ca/peers-1.pem", read("members/m1/peer-ca.crt"));
  EXPECT_THAT(open(), Fails(kFailedPrecondition, "has no CA with its key"));
}

TEST_F(Pki, ARotationMustFollowItsSteps) {
  EXPECT_THAT(open()->switch_authorities(), Fails(kFailedPrecondition, "rotate-ca trust"));
  ASSERT_EQ(open()->trust_new_authorities(), absl::OkStatus());
  EXPECT_THAT(open()->drop_old_authorities(), Fails(kFailedPrecondition, "rotate-ca switch"));
  ASSERT_EQ(open()->renew({"app"}), absl::OkStatus());
  EXPECT_THAT(listing(), Not(HasSubstr("from clients-2")));
  ASSERT_EQ(open()->switch_authorities(), absl::OkStatus());
  ASSERT_EQ(open()->create({}, {"late"}), absl::OkStatus());
  EXPECT_THAT(listing(), Not(HasSubstr("from clients-1")));
  ASSERT_EQ(open()->drop_old_authorities(), absl::OkStatus());
  EXPECT_FALSE(files.exists(root.file("ca/clients-1.pem")).value());
  EXPECT_TRUE(is_trusted("clients/late/client", "members/m1/ca.crt"));
}

TEST_F(Pki, RevokingReplacedCertificatesKeepsTheCurrentOne) {
  EXPECT_THAT(open()->revoke({"app"}, replaced), Fails(kFailedPrecondition, "no replaced certificate"));
  ASSERT_EQ(open()->renew({"app"}), absl::OkStatus());
  const std::string list = read("members/m1/revoked.crl");
  EXPECT_EQ(open()->revoke({"app"}, replaced), absl::OkStatus());
  EXPECT_GT(read("members/m1/revoked.crl").size(), list.size());
  EXPECT_EQ(open()->names().value(), "app, m1");
  EXPECT_EQ(open()->revoke({root.file("clients/app/client.crt")}, all), absl::OkStatus());
  EXPECT_THAT(open()->renew({"app"}), Fails(kFailedPrecondition, "no member or client app"));
}

TEST_F(Pki, RevokeRefusesACaAndAnAmbiguousName) {
  EXPECT_THAT(open()->revoke({"app", root.file("members/m1/ca.crt")}, all), Fails(kFailedPrecondition, "is a CA"));
  ASSERT_EQ(open()->create({}, {"m1"}), absl::OkStatus());
  EXPECT_THAT(open()->revoke({"m1"}, all), Fails(kFailedPrecondition, "both a member and a client"));
  EXPECT_FALSE(files.exists(root.file("ca/revoked")).value());
}

TEST_F(Pki, NoCertificateOutlivesItsCa) {
  clock.now_ns += 3600 * kDay;
  EXPECT_THAT(listing(), HasSubstr("client.crt: EXPIRED"));
  EXPECT_EQ(open()->renew({}), absl::OkStatus());
  EXPECT_THAT(dialog.printed, HasSubstr("when its CA expires"));
  clock.now_ns += 50 * kDay;
  EXPECT_THAT(open()->renew({}), Fails(kFailedPrecondition, "has expired"));
}

TEST(SubjectNames, HostsAreNormalizedAndMerged) {
  EXPECT_THAT(
      parse_members({"a=https://Host.Example:2380", "a=host.example", "a=[0:0::1]:2379", "a=*.b"}).value().at("a"),
      ElementsAre("host.example", "::1", "*.b"));
}

TEST(SubjectNames, UnusableNamesAndHostsAreRefused) {
  for (const char* pair : {"a", "=h", "../a=h", "a b=h", "a=", "a=0.0.0.0", "a=[::]", "a=10.0.0", "a=h/24"})
    EXPECT_THAT(parse_members({pair}), Fails(kInvalidArgument, "")) << pair;
  EXPECT_EQ(check_name(std::string(64, 'a')), absl::OkStatus());
  EXPECT_THAT(check_name(std::string(65, 'a')), Fails(kInvalidArgument, "1 to 64"));
}

}  // namespace
}  // namespace holdfast::pki
