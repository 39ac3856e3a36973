#include <gtest/gtest.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cstdlib>
#include <filesystem>
#include <fstream>

#include "os/posix_file_system.h"
#include "test/support/temporary_directory.h"

namespace holdfast::os {
namespace {

class FileOwner : public testing::Test {
 protected:
  const TemporaryDirectory directory_;
  const std::string folder_ = directory_.path();
  // Nobody has this number, so no file belongs to it.
  const uid_t stranger_ = 54'321;
};

TEST_F(FileOwner, NamesOwnerUserAndCommand) {
  const std::string text = explain_file_owner(folder_, stranger_);
  EXPECT_EQ(text.find(folder_ + " belongs to user "), 0u) << text;
  EXPECT_NE(text.find("but this process runs as user 54321; to change that, run: chown -R 54321 " + folder_),
            std::string::npos)
      << text;
}

TEST_F(FileOwner, FindsAFileInsideTheDirectory) {
  if (getuid() != 0) GTEST_SKIP() << "only root can give files away";
  std::filesystem::create_directories(folder_ + "/member/wal");
  std::ofstream(folder_ + "/member/wal/0.wal") << "x";
  for (const char* path : {"", "/member", "/member/wal"}) ASSERT_EQ(chown((folder_ + path).c_str(), stranger_, 0), 0);
  const std::string text = explain_file_owner(folder_, stranger_);
  EXPECT_EQ(text.find(folder_ + "/member/wal/0.wal belongs to user root"), 0u) << text;
  ASSERT_EQ(chown((folder_ + "/member/wal/0.wal").c_str(), stranger_, 0), 0);
  EXPECT_EQ(explain_file_owner(folder_, stranger_), "");
}

TEST_F(FileOwner, AMissingDirectoryIsExplainedByItsParent) {
  const std::string text = explain_file_owner(folder_ + "/a/b", stranger_);
  EXPECT_EQ(text.find(folder_ + " belongs to user "), 0u) << text;
  EXPECT_NE(text.find("run: install -d -m 700 -o 54321 " + folder_ + "/a/b"), std::string::npos) << text;
}

TEST_F(FileOwner, RootMayUseEverything) { EXPECT_EQ(explain_file_owner(folder_, 0), ""); }

}  // namespace
}  // namespace holdfast::os
