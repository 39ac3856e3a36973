// backup_command() creates the `holdfastutl backup` command. BackupAccess holds the flags that select a backup and a
// restore point, and opens the backup for reading; `holdfastctl undo` uses it too. Invalid flags throw cli::Exit.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "apps/offline/console.h"
#include "cli/command_tree.h"
#include "offline/readable_backup.h"

namespace holdfast::utl {

// Usage: add store_flags() and, if needed, target_flags() to a command. Parsing stores their values in this object.
// Call the other methods after parsing.
class BackupAccess final : public offline::ReadableBackup {
 public:
  // Declares the flags that select the backup: --backup-url, --backup-key-file and --timeline.
  std::vector<cli::Flag> store_flags();
  // Declares the flags that select the restore point: --to-time and --to-revision.
  std::vector<cli::Flag> target_flags();

  // Returns the restore point that these flags select; the latest if neither is given. Exits if both are given, or if a
  // value is invalid.
  backup::RestoreTarget target() const;
  // Converts "2026-12-25T10:00:00Z", or "15m" before now, to Unix nanoseconds.
  absl::StatusOr<int64_t> parse_time_or_age(const std::string& text) const;
  // True if --to-time is a duration before now, such as "15m", instead of a timestamp.
  bool is_time_relative() const;

  // Like read_catalog(). An encrypted backup can be listed without its key, but then nothing is authenticated.
  enum class Key : uint8_t { required, optional };
  absl::StatusOr<backup::Catalog> open(Key key);
  absl::StatusOr<backup::Catalog> read_catalog() override { return open(Key::required); }
  const backup::Manifest& manifest() const override { return repository_.manifest; }
  // The reader prints its progress to standard error. This object must outlive it.
  backup::BackupReader reader() override;
  // During `work`, the first SIGINT, SIGTERM or SIGHUP doesn't terminate the process. Instead, reader() fails with
  // Cancelled, so that the directory can still be deleted.
  absl::Status in_workspace(const std::string& parent,
                            absl::FunctionRef<absl::Status(const backup::RestoreWorkspace&)> work) override;
  // Uses $TMPDIR.
  absl::StatusOr<backup::Restored> restore_temporarily(const backup::StoredTimeline& stored,
                                                       const backup::RestoreTarget& to,
                                                       const backup::ReplayOptions& options) override;
  // Converts a backup without a manifest, in place if `into` is empty, and prints the result.
  void import(const std::string& into, bool skips_unreadable);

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
