#include "datadir/file_names.h"

#include "gtest/gtest.h"
#include "sim/sim_disk.h"

namespace holdfast::datadir {
namespace {

TEST(FileNames, CleanupKeepsForeignAndPreservedFiles) {
  const std::vector<std::string> kept = {"2026-01.snap", "db.bak",       "db.etcd-0000000000000007",
                                         "format-notes", "postgres.wal", "tmp"};
  const std::vector<std::string> removed = {"0000000000000001-000000000000002a.wal",
                                            "000000000000002a.snap.db",
                                            "1.tmp",
                                            "cluster-c0ffee",
                                            "db",
                                            "db.import-0000000000000009-lock",
                                            "db.refused",
                                            "format-1",
                                            "retired"};
  sim::SimDisk disk(1);
  EXPECT_TRUE(remove_member_files(disk, "/d").ok());
  ASSERT_TRUE(disk.create_directories("/d").ok());
  for (const auto& names : {kept, removed})
    for (const std::string& name : names) ASSERT_TRUE(disk.open("/d/" + name, env::OpenMode::create).ok());
  ASSERT_TRUE(remove_member_files(disk, "/d").ok());
  EXPECT_EQ(*disk.list("/d"), kept);
}

}  // namespace
}  // namespace holdfast::datadir
