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
// doesn't terminate the process. Instead, work that uses BackupAccess::reader() fails with Cancelled, so that the
// destructor can still delete the directory.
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

// Usage: add store_flags() and, if needed, target_flags() to a command. Parsing stores their values in this object.
// Call the other methods after parsing.
class BackupAccess {
 public:
  // Declares the flags that select the backup: --backup-url, --backup-key-file and --timeline.
  std::vector<cli::Flag> store_flags();
  // Declares the flags that select the restore point: --to-time and --to-revision.
  std::vector<cli::Flag> target_flags();

  // Returns the restore point that these flags select; the latest if neither is given. Exits if both are given, or if a
  // value is invalid.
  backup::RestoreTarget target() const;
  // Converts "2026-12-25T10:00:00Z", or "15m" before now, to Unix nanoseconds.
  std::optional<int64_t> parse_time_or_age(const std::string& text) const;
  // True if --to-time is a duration before now, such as "15m", instead of a timestamp.
  bool is_time_relative() const;
  // Reads the manifest, and lists all timelines, regardless of --timeline. The store is only read. With `is_key_optional`,
  // an encrypted backup can be listed without its key, but then nothing is authenticated.
  backup::Catalog read_catalog(bool is_key_optional = false);
  // After read_catalog(). The reader prints its progress to standard error. This object must outlive it.
  backup::BackupReader reader();
  const backup::Manifest& manifest() const { return repository_.manifest; }
  // Restores into $TMPDIR, whose files are gone once the result is.
  backup::Restored restore_temporarily(const backup::StoredTimeline& stored, const backup::RestoreTarget& to,
                                       const backup::ReplayOptions& options = {});
  // Returns the workspace that backup::restore() needs to build the restored database inside `directory`.
  backup::RestoreWorkspace place(const ScratchDirectory& directory);

  Console console;
  // The values of --backup-url and --timeline. A backup can hold several timelines, each a series of snapshots and Raft
  // log entries of one cluster. `timeline` names one, such as "1-5f0c19aa"; empty if the user chose none.
  std::string url, timeline;

 private:
  absl::Status show_progress(const std::string& step);

  // Marks a flag that wasn't given. Differs from the empty string, so that `--to-time=$UNSET` is an error instead of
  // meaning "latest".
  static constexpr std::string_view kUnset = "none";
  std::string key_file_, time_{kUnset}, revision_{kUnset};
  os::SystemRandom random_;
  backup::Repository repository_;
  env::Instant shown_at_ = console.clock.now();
  std::unique_ptr<backup::ObjectStore> store_;
};

// Returns the function of a command that has only flags.
std::function<void(const cli::Arguments&)> without_arguments(std::function<void()> run);

// Creates `backup` with its subcommands `list`, `verify` and `restore`. `format` is the string that --write-out is
// parsed into; it must outlive the command.
cli::Command backup_command(const std::string& format);

}  // namespace holdfast::utl
