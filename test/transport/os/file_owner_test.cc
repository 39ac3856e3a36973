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
  const std::string directory_path_ = directory_.path();
  // Nobody has this number, so no file belongs to it.
  const uid_t other_uid_ = 54'321;
};

TEST_F(FileOwner, NamesOwnerUserAndCommand) {
  const std::string text = explain_file_owner(directory_path_, other_uid_);
  EXPECT_EQ(text.find(directory_path_ + " belongs to user "), 0u) << text;
  EXPECT_NE(text.find("but this process runs as user 54321; to change that, run: chown -R 54321 " + directory_path_),
            std::string::npos)
      << text;
}

TEST_F(FileOwner, FindsAFileInsideTheDirectory) {
  if (getuid() != 0) GTEST_SKIP() << "only root can give files away";
  std::filesystem::create_directories(directory_path_ + "/member/wal");
  std::ofstream(directory_path_ + "/member/wal/0.wal") << "x";
  for (const char* path : {"", "/member", "/member/wal"})
    ASSERT_EQ(chown((directory_path_ + path).c_str(), other_uid_, 0), 0);
  const std::string text = explain_file_owner(directory_path_, other_uid_);
  EXPECT_EQ(text.find(directory_path_ + "/member/wal/0.wal belongs to user root"), 0u) << text;
  ASSERT_EQ(chown((directory_path_ + "/member/wal/0.wal").c_str(), other_uid_, 0), 0);
  EXPECT_EQ(explain_file_owner(directory_path_, other_uid_), "");
}

TEST_F(FileOwner, AMissingDirectoryIsExplainedByItsParent) {
  const std::string text = explain_file_owner(directory_path_ + "/a/b", other_uid_);
  EXPECT_EQ(text.find(directory_path_ + " belongs to user "), 0u) << text;
  EXPECT_NE(text.find("run: install -d -m 700 -o 54321 " + directory_path_ + "/a/b"), std::string::npos) << text;
}

TEST_F(FileOwner, RootMayUseEverything) { EXPECT_EQ(explain_file_owner(directory_path_, 0), ""); }

}  // namespace
}  // namespace holdfast::os
