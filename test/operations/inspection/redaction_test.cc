#include "inspection/redaction.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "test/operations/config/flags_fixture.h"

namespace holdfast::inspection {
namespace {

using testing::HasSubstr;
using testing::Not;

TEST(Redaction, HidesSecretFlagsUnlessTheyHaveTheirDefault) {
  config::ServerConfig config = config::config_of({"--name=visible"});
  EXPECT_THAT(settings_without_secrets(config), HasSubstr("--initial-cluster-token=etcd-cluster\n"));
  config.initial_cluster_token = config.discovery.token = config.discovery.password = "hunter2";
  config.discovery.user = "ann:hunter2";
  const std::string text = settings_without_secrets(config);
  EXPECT_THAT(text, HasSubstr("--name=visible\n"));
  EXPECT_THAT(text, HasSubstr("--initial-cluster-token=(secret)\n"));
  EXPECT_THAT(text, Not(HasSubstr("hunter2")));
}

TEST(Redaction, ReplacesOnlyTheLogLinesThatMayHaveSecrets) {
  EXPECT_EQ(log_without_secrets("started\nPassword=a\nread /registry/HUNTER2/members\nready",
                                {.discovery = {.token = "Hunter2"}}),
            "started\n"
            "(left out, because it may contain a secret)\n"
            "(left out, because it may contain a secret)\n"
            "ready\n");
}

}  // namespace
}  // namespace holdfast::inspection
