#include "os/resources.h"

#include <gtest/gtest.h>
#include <sched.h>

#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <thread>

#include "test/support/temporary_directory.h"

namespace holdfast::os {
namespace {

constexpr const char* kVersion2 = "35 24 0:30 / /sys/fs/cgroup rw,nosuid shared:9 - cgroup2 cgroup2 rw\n";

class CpuQuota : public testing::Test {
 protected:
  void write(const std::string& path, const std::string& text) {
    const std::filesystem::path file = root_.path() + path;
    std::filesystem::create_directories(file.parent_path());
    std::ofstream(file) << text;
  }
  std::optional<size_t> quota(const std::string& cgroups, const std::string& mounts) {
    write("/proc/self/cgroup", cgroups);
    write("/proc/self/mountinfo", mounts);
    return cgroup_cpu_quota(root_.path());
  }

  TemporaryDirectory root_;
};

TEST_F(CpuQuota, IsRoundedUp) {
  for (const auto& [text, cpus] : {std::pair{"10000 100000\n", 1u}, {"200000 100000\n", 2u}, {"250000 100000\n", 3u}}) {
    write("/sys/fs/cgroup/cpu.max", text);
    EXPECT_EQ(quota("0::/\n", kVersion2), cpus) << text;
  }
}

TEST_F(CpuQuota, IsAbsentIfUnlimitedOrUnreadable) {
  EXPECT_EQ(cgroup_cpu_quota(root_.path()), std::nullopt);
  for (const char* text : {"max 100000\n", "", "100000\n", "100000 0\n"}) {
    write("/sys/fs/cgroup/cpu.max", text);
    EXPECT_EQ(quota("0::/\n", kVersion2), std::nullopt) << text;
  }
}

using MemoryLimit = CpuQuota;

TEST_F(MemoryLimit, IsTheLowestOfTheAncestorsInBothVersions) {
  write("/proc/self/cgroup", "0::/pods/etcd\n");
  write("/proc/self/mountinfo", kVersion2);
  write("/sys/fs/cgroup/pods/etcd/memory.max", "max\n");
  EXPECT_EQ(cgroup_memory_limit(root_.path()), std::nullopt);
  write("/sys/fs/cgroup/pods/memory.max", "8589934592\n");
  EXPECT_EQ(cgroup_memory_limit(root_.path()), uint64_t{8} << 30);
  write("/sys/fs/cgroup/pods/etcd/memory.high", "1073741824\n");
  EXPECT_EQ(cgroup_memory_limit(root_.path()), uint64_t{1} << 30);

  write("/proc/self/cgroup", "3:cpu:/\n4:memory:/etcd\n");
  write("/proc/self/mountinfo", "36 24 0:31 / /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory\n");
  write("/sys/fs/cgroup/memory/memory.limit_in_bytes", "9223372036854771712\n");
  write("/sys/fs/cgroup/memory/etcd/memory.limit_in_bytes", "536870912\n");
  EXPECT_EQ(cgroup_memory_limit(root_.path()), uint64_t{512} << 20);
}

TEST_F(CpuQuota, IsTheLowestOfTheAncestors) {
  write("/sys/fs/cgroup/pods/cpu.max", "800000 100000\n");
  write("/sys/fs/cgroup/pods/a:b/cpu.max", "400000 100000\n");
  write("/sys/fs/cgroup/pods/a:b/etcd/cpu.max", "600000 100000\n");
  write("/sys/fs/cgroup/pods/other/cpu.max", "100000 100000\n");
  EXPECT_EQ(quota("0::/pods/a:b/etcd\n", kVersion2), 4u);
}

// As Docker mounts it without a cgroup namespace, on a host that also has version 2 without the CPU controller.
TEST_F(CpuQuota, OfVersion1WithAMountedSubtree) {
  write("/sys/fs/cgroup/cpu time/cpu.cfs_quota_us", "300000\n");
  write("/sys/fs/cgroup/cpu time/cpu.cfs_period_us", "100000\n");
  write("/sys/fs/cgroup/cpu.max", "100000 100000\n");
  const std::string cgroups = "5:cpuset:/\n4:cpu,cpuacct:/docker/ab\n0::/\n";
  const auto mounted = [](const std::string& subtree) {
    return kVersion2 + ("40 35 0:31 " + subtree) + " /sys/fs/cgroup/cpu\\040time ro - cgroup cgroup rw,cpu,cpuacct\n";
  };
  EXPECT_EQ(quota(cgroups, mounted("/docker/ab")), 3u);
  EXPECT_EQ(quota(cgroups, mounted("/docker/a")), std::nullopt);
  write("/sys/fs/cgroup/cpu time/cpu.cfs_quota_us", "-1\n");
  EXPECT_EQ(quota(cgroups, mounted("/docker/ab")), std::nullopt);
}

TEST(AvailableCpus, FollowTheAffinityMaskUnlessGomaxprocsIsSet) {
  std::jthread([] {  // the mask belongs to the thread
    cpu_set_t one{};
    CPU_SET(sched_getcpu(), &one);
    ASSERT_EQ(sched_setaffinity(0, sizeof one, &one), 0);
    setenv("GOMAXPROCS", "12", 1);
    EXPECT_EQ(available_cpus(), 12u);
    for (const char* ignored : {"", "0", "-3", "many", "99999999999"}) {
      setenv("GOMAXPROCS", ignored, 1);
      EXPECT_EQ(available_cpus(), 1u) << ignored;
    }
    unsetenv("GOMAXPROCS");
    EXPECT_EQ(available_cpus(), 1u);
  });
}

}  // namespace
}  // namespace holdfast::os
