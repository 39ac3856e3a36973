// backup_command() creates the `holdfastutl backup` command. BackupAccess holds the flags that select a backup and a
// restore point, and opens the backup for reading; `holdfastctl undo` uses it too. Errors throw cli::Exit.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "apps/offline/console.h"
#include "backup/restore.h"
#include "cli/command_tree.h"

namespace holdfast::utl {

// A temporary directory in `parent`, deleted with this object. While it exists, the first SIGINT, SIGTERM or SIGHUP
// only cancels a restore.
class ScratchDirectory {
 public:
  ScratchDirectory(env::FileSystem& files, const std::string& parent);
  ScratchDirectory(const ScratchDirectory&) = delete;
  ~ScratchDirectory();
  const std::string& path() const { return path_; }

 private:
  env::FileSystem& files_;
  std::string path_;
};

class BackupAccess {
 public:
  std::vector<cli::Flag> store_flags();
  std::vector<cli::Flag> target_flags();

  backup::RestoreTarget target() const;
  bool is_time_relative() const;
  backup::BackupReader reader();  // shows its progress on standard error
  backup::Catalog read_catalog();
  backup::RestoreWorkspace place(const ScratchDirectory& directory);

  Console console;
  std::string url, timeline;

 private:
  // An empty shell variable must not select the latest restore point.
  static constexpr std::string_view kUnset = "none";
  std::string key_file_, time_{kUnset}, revision_{kUnset};
  os::SystemRandom random_;
  backup::EncryptionKey key_;
  std::unique_ptr<backup::ObjectStore> store_;
};

template <class T>
T expect_value(absl::StatusOr<T> value) {
  expect(value.status());
  return *std::move(value);
}

// `format` is the variable of --write-out.
cli::Command backup_command(const std::string& format);

}  // namespace holdfast::utl
