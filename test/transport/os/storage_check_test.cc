#include "os/storage_check.h"

#include <gtest/gtest.h>

#include <filesystem>

#include "test/support/temporary_directory.h"

namespace holdfast::os {
namespace {

class Sandbox : public testing::Test {
 protected:
  using enum StorageProblem::Kind;

  StorageCheck check(bool is_service = true) {
    std::filesystem::create_directories(root_.file("proc/self"));
    root_.write("proc/self/mountinfo",
                "1 0 8:1 / / rw shared:7 master:1 - ext4 /dev/a rw\n"
                "2 1 8:1 /var/tmp/systemd-private-1f-a.service-x/tmp /s/tmp rw master:1 - ext4 /dev/a rw\n"
                "3 1 8:2 / /s/tmp/covered rw master:2 - ext4 /dev/b rw\n"
                "4 2 8:2 / /s/tmp/bound rw master:2 - ext4 /dev/b rw\n"
                "5 1 0:9 /systemd/inaccessible/dir /s/home ro master:3 - tmpfs tmpfs rw\n"
                "6 1 8:1 /etc /s/etc ro,relatime master:1 - ext4 /dev/a rw\n"
                "7 1 8:3 / /s/failed ro master:4 - ext4 /dev/c ro\n"
                "8 1 0:9 / /s/run rw shared:8 master:3 - tmpfs tmpfs rw\n"
                "9 1 0:10 / /s/own rw shared:9 - tmpfs tmpfs rw\n"
                "10 1 0:11 / /s/layer rw - overlay overlay rw\n");
    return {read_mounts(root_.path()), is_service};
  }
  std::optional<StorageProblem::Kind> kind(const std::string& path, bool is_service = true) {
    const auto problem = check(is_service).examine(path);
    return problem ? std::optional(problem->kind) : std::nullopt;
  }

  TemporaryDirectory root_;
};

TEST_F(Sandbox, TheInnermostVisibleMountDecides) {
  for (const char* path : {"/s/tmp", "/s/tmp/covered/a", "/s/etc/../tmp/", "/s/own/a"})
    EXPECT_EQ(kind(path), discarded) << path;
  for (const char* path : {"/s/tmp2", "/s/tmp/bound/a", "/s/failed/a"}) EXPECT_EQ(kind(path), std::nullopt) << path;
  EXPECT_EQ(kind("/s/home/a"), hidden);
  EXPECT_EQ(kind("/s/etc/a"), read_only);
  EXPECT_EQ(kind("/s/run/a"), ephemeral);
  EXPECT_EQ(kind("/s/layer/a"), ephemeral);
  EXPECT_FALSE(StorageCheck({}, true).examine("/s/tmp"));
}

TEST_F(Sandbox, TheMountsOfAnotherServiceOutliveTheProcess) {
  EXPECT_EQ(kind("/s/tmp/a", false), ephemeral);
  EXPECT_EQ(kind("/s/own/a", false), ephemeral);
}

TEST_F(Sandbox, FollowsLinksToMissingTargets) {
  std::filesystem::create_symlink("/s/tmp/a", root_.file("absolute"));
  std::filesystem::create_symlink("./absolute", root_.file("relative"));
  std::filesystem::create_symlink("loop", root_.file("loop"));
  EXPECT_EQ(kind(root_.file("relative/member")), discarded);
  EXPECT_EQ(kind(root_.file("loop/member")), std::nullopt);
}

TEST_F(Sandbox, IsBlamedOnlyForItsOwnErrors) {
  for (const char* error : {"open /s/home/a: Permission denied", "mkdir /s/etc/a: Read-only file system",
                            "open /s/tmp/key: no such file or directory"})
    EXPECT_TRUE(check().explain(error)) << error;
  for (const char* error : {"open /s/etc/key: Permission denied", "open /s/etc/key: no such file or directory",
                            "open /s/run/key: no such file or directory", "open /s/failed/a: Read-only file system"})
    EXPECT_FALSE(check().explain(error)) << error;
}

}  // namespace
}  // namespace holdfast::os
