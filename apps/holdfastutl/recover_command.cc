#include "apps/holdfastutl/recover_command.h"

#include "apps/offline/console.h"
#include "recovery/quorum_recovery.h"

namespace holdfast::utl {

cli::Command recover_command() {
  const auto options = std::make_shared<recovery::RecoverOptions>();  // shared by the flags and the function
  return {.usage = "recover <old-data-dir>... [options]",
          .summary = "Recover from quorum loss by creating a new cluster from surviving data directories",
          .description =
              "Recover a Holdfast or etcd cluster from permanent quorum loss. The command compares the surviving data "
              "directories, selects the best one, and reports what would be kept and lost. After you confirm, it "
              "creates a new single-member cluster. Stop the old members first. Their directories aren't changed.",
          .flags = {{"data-dir", &options->data_dir, "`DIRECTORY` to create; it needs room for a copy of the database"},
                    {"old-wal-dirs", &options->old_wal_dirs,
                     "WAL `DIRECTORIES` of the old members, in argument order, if they used --wal-dir"},
                    {"name", &options->name, "name of the new member (default: the selected member's name)"},
                    {"initial-advertise-peer-urls", &options->peer_urls,
                     "peer `URLS` of the new member (default: the selected member's URLs)"},
                    {"bump-revision", &options->bump_revision,
                     "add `N` to the revision, instead of taking it from the clock; must be more than the number of "
                     "writes that may be lost"},
                    {"drop-damaged", &options->drop_corrupt,
                     "accept the loss of database records and log entries that have no intact copy"},
                    {"disable-auth", &options->disable_auth,
                     "with --drop-damaged, disable authentication if the root user is lost"},
                    {"dry-run", &options->dry_run, "report what would be kept and lost, without creating a cluster"},
                    {"yes", &options->yes, "skip the confirmation prompt", 'y'}},
          .run = [options](const cli::Arguments& arguments) {
            Console console;
            expect(recovery::recover(console.environment(), *options, arguments));
          }};
}

}  // namespace holdfast::utl
