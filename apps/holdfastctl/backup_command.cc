// `holdfastctl backup` has the commands for the continuous backup that need a running cluster.
#include <memory>

#include "apps/holdfastctl/cluster_report.h"
#include "apps/holdfastctl/ctl_commands.h"
#include "apps/offline/backup_commands.h"
#include "base/errors.h"
#include "fmt/format.h"

namespace holdfast::ctl {

namespace {

// Returns the first endpoint that has a backup.
std::string find_uploader(CommandContext& session) {
  absl::Status error;
  for (const std::string& endpoint : session.endpoints(false)) {
    const auto state = session.client().call(holdfastpb::BackupRequest(), session.short_call(endpoint));
    if (state.ok()) return endpoint;
    error.Update(absl::IsUnimplemented(state.status())
                     ? failed_precondition(endpoint + " runs etcd, a proxy or Holdfast 0.1.0")
                     : state.status());
  }
  session.fail(error);
}

// Returns the cluster's timeline afterwards.
std::string run_backup_action(CommandContext& session, holdfastpb::BackupRequest::Action action) {
  const std::string endpoint = find_uploader(session);
  holdfastpb::BackupRequest request;
  request.set_action(action);
  holdfastpb::BackupResponse state = session.value(session.client().call(request, session.short_call(endpoint)));
  for (const uint64_t id = state.request(); state.is_pending();) {
    wait_for(std::chrono::milliseconds(250));
    state = session.value(session.client().call(holdfastpb::BackupRequest(), session.short_call(endpoint)));
    if (state.request() != id)
      throw cli::Exit{cli::kExitError,
                      "the member has restarted or received another command, so the result is unknown"};
  }
  if (!state.error().empty()) throw cli::Exit{cli::kExitError, state.error()};
  return state.timeline();
}

// The hash comes first, because the cluster may compact that revision during the restore.
void compare_with_backup(CommandContext& session, utl::BackupAccess& access) {
  constexpr int kWaitSecondsMax = 120;
  const pb::HashKVResponse live = session.call(pb::HashKVRequest());
  const backup::RestoreTarget target{.revision = Revision(live.header().revision())};
  backup::Catalog catalog;
  const backup::StoredTimeline* timeline = nullptr;
  for (int seconds = 0;; ++seconds, wait_for(std::chrono::seconds(1))) {
    catalog = access.read_catalog();
    timeline = utl::expect_value(backup::choose_timeline(catalog, access.timeline, {}));
    if (timeline->info.cluster.value != live.header().cluster_id())
      throw cli::Exit{cli::kExitError, fmt::format("the timeline {} belongs to another cluster", timeline->info.name)};
    if (target.is_reached_at(timeline->head()->reached)) break;
    if (seconds == 0) fmt::print(stderr, "Waiting for the backup to reach revision {}.\n", live.header().revision());
    if (seconds == kWaitSecondsMax)
      throw cli::Exit{cli::kExitError, "the backup ends with " + timeline->head()->reached.text()};
  }
  const backup::Restored restored = access.restore_temporarily(*timeline, target);
  if (restored.machine->store().compacted_revision().value < live.compact_revision())
    throw cli::Exit{cli::kExitError,
                    "the restore works, but its hash can't be compared, because a compaction came after the last write",
                    "Write any key, and run the command again."};
  const uint32_t hash = utl::expect_value(restored.machine->store().hash_kv(Revision(0))).hash;
  if (hash != live.hash())
    throw cli::Exit{cli::kExitError,
                    fmt::format("the backup has the hash {} at revision {}, but the cluster has {}", hash,
                                live.header().revision(), live.hash()),
                    "Compare the members with `holdfastctl doctor`."};
  write(fmt::format("Restored {} from {}. It has the cluster's hash, {}.\n", restored.restore_point.text(),
                    timeline->info.name, hash));
}

}  // namespace

cli::Command backup_command(CommandContext& session) {
  const auto access = std::make_shared<utl::BackupAccess>();  // both are shared by the flags and the functions
  const auto yes = std::make_shared<bool>();
  cli::Command command{
      .usage = "backup <subcommand>", .summary = "Manage the cluster's continuous backup", .group = kClusterGroup};
  command.commands = {
      {.usage = "adopt",
       .summary = "Make this cluster the owner of the repository at its --backup-url",
       .description = "Make this cluster the owner of the backup repository at its --backup-url, creating the "
                      "repository if necessary. Requires the root role.",
       .flags = {{"yes", yes.get(), "skip the confirmation prompt"}},
       .run = utl::without_arguments([&session, yes] {
         write(
             "This cluster's data becomes the latest state of the backup. Any other cluster stops writing there, and\n"
             "its timelines expire after the retention period.\n");
         if (!*yes) cli::confirm("Continue?");
         write(fmt::format("This cluster owns the backup, and writes the timeline {}.\n",
                           run_backup_action(session, holdfastpb::BackupRequest::ADOPT)));
       })},
      {.usage = "snapshot",
       .summary = "Upload a snapshot now and verify it",
       .run = utl::without_arguments([&session] {
         write(fmt::format("Uploaded and verified a snapshot in the timeline {}.\n",
                           run_backup_action(session, holdfastpb::BackupRequest::SNAPSHOT)));
       })},
      {.usage = "verify",
       .summary = "Run a trial restore in $TMPDIR and compare its hash with the cluster's",
       .flags = access->store_flags(),
       .run = utl::without_arguments([&session, access] { compare_with_backup(session, *access); })}};
  return command;
}

}  // namespace holdfast::ctl
