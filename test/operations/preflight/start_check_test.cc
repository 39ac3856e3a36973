#include "preflight/start_check.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cerrno>
#include <filesystem>

#include "base/permanent_error.h"
#include "os/posix_file_system.h"
#include "preflight/start_error.h"
#include "test/operations/config/flags_fixture.h"
#include "test/support/temporary_directory.h"

namespace holdfast::preflight {
namespace {

using testing::EndsWith;
using testing::HasSubstr;

class StartCheckTest : public testing::Test {
 protected:
  // Returns the exit code for a single member that listens only on a unix socket.
  int check(std::vector<std::string> flags) {
    const std::string socket = "unix://" + directory.file("socket");
    flags.insert_range(flags.begin(),
                       std::vector<std::string>{"--data-dir=" + directory.file("data"), "--listen-peer-urls=none",
                                                "--listen-client-urls=" + socket, "--advertise-client-urls=" + socket});
    return check_start(config::outcome_of(flags), false, [this](std::string_view text) { output += text; });
  }

  TemporaryDirectory directory;
  std::string output;
};

TEST_F(StartCheckTest, PredictsANewClusterAndLeavesNoFile) {
  EXPECT_EQ(check({}), 0) << output;
  EXPECT_THAT(output, EndsWith("A start would create a new cluster with this member alone.\n"));
  EXPECT_TRUE(std::filesystem::is_empty(directory.path()));
}

TEST_F(StartCheckTest, AnInvalidFlagIsAProblem) {
  EXPECT_EQ(check({"--heartbeat-interval=often"}), 1);
  EXPECT_THAT(output, HasSubstr("PROBLEM  settings: "));
  EXPECT_THAT(output, EndsWith("A start would fail, or the member couldn't serve.\n"));
}

TEST_F(StartCheckTest, ADatabaseWithoutItsWalIsAProblem) {
  std::filesystem::create_directories(directory.file("data/member/snap"));
  directory.write("data/member/snap/holdfast.lmdb", std::string(8192, 'x'));
  EXPECT_EQ(check({}), 1);
  EXPECT_THAT(output, HasSubstr("there is no WAL"));
}

TEST_F(StartCheckTest, WarnsAboutAWeakBackupKey) {
  std::filesystem::create_directory(directory.file("backup"));
  EXPECT_EQ(check({"--backup-url=file://" + directory.file("backup"),
                   "--backup-key-file=" + directory.write("key", std::string(32, 'a'))}),
            0)
      << output;
  EXPECT_THAT(output, HasSubstr("is easy to guess"));
  EXPECT_THAT(output, HasSubstr("has no backup yet"));
}

TEST_F(StartCheckTest, ABackupThatNeedsAnImportIsAProblemOnlyForAnEmptyMember) {
  std::filesystem::create_directories(directory.file("backup/abc-1/snapshots"));
  directory.write("backup/abc-1/snapshots/000000000000", "");
  const std::string url = "--backup-url=file://" + directory.file("backup");
  EXPECT_EQ(check({url, "--backup-unencrypted"}), 1) << output;
  EXPECT_THAT(output, testing::ContainsRegex("warning  backup: [^\n]*holdfastutl backup import"));
  EXPECT_THAT(output, testing::ContainsRegex("PROBLEM  cluster: a start would wait[^\n]*holdfastutl start-over"));
  EXPECT_EQ(check({url, "--backup-unencrypted", "--initial-cluster-state=auto",
                   "--listen-peer-urls=unix://" + directory.file("peers"), "--restore-from-backup=if-any"}),
            1);
  EXPECT_THAT(output, testing::ContainsRegex("PROBLEM  backup: [^\n]*holdfastutl backup import"));
}

TEST(StartError, IsPermanentOnlyIfWaitingCannotHelp) {
  EXPECT_TRUE(is_permanent(start_error(os::errno_status(ENOTDIR, "open", "data"), {})));
  EXPECT_FALSE(is_permanent(start_error(os::errno_status(ENOSPC, "open", "data"), {})));
}

}  // namespace
}  // namespace holdfast::preflight
