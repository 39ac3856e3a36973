// `holdfastctl undo` reverts keys or a Kubernetes namespace to an earlier state, using ordinary transactions.
#include "apps/holdfastctl/ctl_commands.h"
#include "apps/holdfastctl/session_cluster.h"
#include "base/quoting.h"
#include "base/text.h"
#include "fmt/format.h"
#include "history/undo.h"

namespace holdfast::ctl {

namespace {

struct UndoFlags {
  utl::BackupAccess backup;
  history::UndoOptions undo;
  bool cluster = false;
};

backup::RestoreTarget undo_target(const utl::BackupAccess& access) {
  backup::RestoreTarget target = access.target();
  if (target.is_latest())
    refuse_arguments("undo needs --to-time or --to-revision", "`holdfastctl history` shows when a key has changed.");
  if (target.time > access.console.clock.unix_nanoseconds())
    refuse_arguments("--to-time is in the future, by this machine's clock");
  if (access.is_time_relative())
    write(fmt::format("By this machine's clock, --to-time is {}.\n", utc_text(target.time.value_or(0))));
  return target;
}

void run_undo(CommandContext& session, UndoFlags& flags) {
  for (auto* names : {&flags.undo.selection.keys, &flags.undo.selection.prefixes})
    for (std::string& name : *names) name = parse_printed(name);
  utl::expect(flags.undo.check());
  SessionCluster cluster(session);
  const history::PastSources sources = cluster.sources(flags.backup, flags.cluster);
  history::KeysAtRevision past = session.result(history::KeysAtRevision::current(sources, flags.undo.first_key()));
  session.expect(past.go_back(undo_target(flags.backup)));
  session.expect(history::undo(sources, past, flags.undo));
}

}  // namespace

cli::Command undo_command(CommandContext& session) {
  const auto options = std::make_shared<UndoFlags>();  // shared by the flags and the function
  cli::Command command{
      .usage = "undo --prefix <prefix> --to-time <time>",
      .summary = "Revert keys or a Kubernetes namespace to an earlier point in time",
      .description =
          "Revert keys or a Kubernetes namespace to an earlier point in time. The old values come from the cluster's "
          "history or, if that has been compacted, from the backup, which is restored in $TMPDIR.\n\n"
          "The command shows the changes and asks for confirmation. It applies them as ordinary writes in several "
          "transactions, so they aren't atomic. Nothing is deleted without --delete-new.",
      .group = kKeyValueGroup,
      .flags = {{"exact-key", &options->undo.selection.keys,
                 "revert this `KEY`, as `history` prints it; can be repeated"},
                {"prefix", &options->undo.selection.prefixes,
                 "revert the keys with this `PREFIX`, or all keys if it is empty; can be repeated"},
                {"pattern", &options->undo.selection.patterns,
                 "revert the keys that match this `GLOB`, in which * and ? don't match a slash; can be repeated"},
                {"namespace", &options->undo.name_space,
                 "restore the deleted objects of the Kubernetes namespace `NAME`"},
                {"etcd-prefix", &options->undo.root, "key `PREFIX` that kube-apiserver uses, for --namespace"},
                {"delete-new", &options->undo.deletes_new,
                 "also delete keys that were created after the target time or revision"},
                {"only-deleted", &options->undo.only_deleted,
                 "restore only deleted keys, and leave existing keys unchanged"},
                {"detach-leases", &options->undo.detaches,
                 "if a key's lease no longer exists, restore the key without a lease instead of skipping it"},
                {"cluster", &options->cluster,
                 "also get revision timestamps from the other members, at their advertised URLs"},
                {"dry-run", &options->undo.dry_run, "list all changes without applying them"},
                {"yes", &options->undo.yes, "skip the confirmation prompt"}},
      .run = [&session, options](const cli::Arguments& arguments) {
        if (!arguments.empty()) refuse_arguments("undo takes no arguments; name the keys with --exact-key or --prefix");
        run_undo(session, *options);
      }};
  for (cli::Flag& flag : command.flags) flag.splits_at_commas = false;
  for (const auto& flags : {options->backup.target_flags(), options->backup.store_flags()})
    command.flags.insert(command.flags.end(), flags.begin(), flags.end());
  return command;
}

}  // namespace holdfast::ctl
