// `holdfastctl backup` has the commands for the continuous backup that need a running cluster.
#include <memory>

#include "apps/holdfastctl/cluster_report.h"
#include "apps/holdfastctl/ctl_commands.h"
#include "apps/offline/backup_commands.h"
#include "base/errors.h"
#include "fmt/format.h"
#include "offline/backup_checks.h"

namespace holdfast::ctl {

namespace {

// Returns the first endpoint that has a backup.
std::string find_uploader(CommandContext& session) {
  absl::Status error;
  for (const std::string& endpoint : session.endpoints(false)) {
    const auto state = session.client().call(holdfastpb::BackupRequest(), session.short_call(endpoint));
    if (state.ok()) return endpoint;
    error.Update(absl::IsUnimplemented(state.status()) ? failed_precondition(endpoint + " runs etcd or a proxy")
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
  const pb::HashKVResponse live = session.call(pb::HashKVRequest());
  CommandDialog dialog;
  utl::expect(offline::compare_with_cluster(dialog, access, access.timeline,
                                            {.cluster = ClusterId(live.header().cluster_id()),
                                             .revision = Revision(live.header().revision()),
                                             .compact_revision = live.compact_revision(),
                                             .hash = live.hash()}));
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
