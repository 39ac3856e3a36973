// holdfastutl: works on the data directories and snapshots of members. It has the commands, flags and
// output of etcdutl.
#include <cstdio>
#include <string>

#include "apps/holdfastutl/certs_command.h"
#include "apps/holdfastutl/recover_command.h"
#include "apps/holdfastutl/utl_examples.h"
#include "apps/offline/backup_commands.h"
#include "apps/offline/console.h"
#include "apps/offline/du_command.h"
#include "apps/offline/snapshot_commands.h"
#include "base/errors.h"
#include "cli/command_tree.h"
#include "config/build_info.h"
#include "config/secrets.h"
#include "datadir/member_identity.h"
#include "fmt/format.h"
#include "offline/directory_check.h"
#include "os/crash_report.h"
#include "recovery/data_dir.h"

namespace {

using namespace holdfast;
using cli::Arguments;
using cli::Command;
using cli::Flag;
using utl::expect;
using utl::only_file;

struct Options {
  std::string format = "simple";
  utl::Console console;
  recovery::DataDir dir;
  int64_t revision = 0;
  recovery::MigrateOptions migrate;
};

template <class Response>
void print(const Options& options, const absl::StatusOr<Response>& response) {
  expect(response.status());
  fmt::print("{}", utl::render(utl::output_format(options.format), utl::values_of(*response)));
}

Command snapshot_command(Options& options, const std::string& program) {
  Command command{.usage = "snapshot <subcommand>", .summary = "Verify or restore a snapshot"};
  command.commands = {
      utl::restore_command(program),
      {.usage = "status <filename>",
       .summary = "Check a snapshot and show its hash, revision, number of keys and size",
       .run =
           [&options](const Arguments& arguments) {
             const std::string& file = only_file(arguments, "snapshot status");
             utl::output_format(options.format);
             print(options, recovery::snapshot_status(options.console.environment(), file));
           }},
  };
  return command;
}

Command hash_command(Options& options) {
  return {.usage = "hashkv <filename>",
          .summary = "Show the key-value hash of a snapshot or database file",
          .flags = {{"rev", &options.revision, "hash the data up to this revision; 0 means the latest"}},
          .run = [&options](const Arguments& arguments) {
            const std::string& file = only_file(arguments, "hashkv");
            utl::output_format(options.format);
            print(options, recovery::hash_kv(options.console.environment(), file, options.revision));
          }};
}

Flag data_dir_flag(Options& options) {
  Flag flag("data-dir", &options.dir.path, "data `DIRECTORY` of a stopped member");
  flag.required = true;
  return flag;
}

Command defrag_command(Options& options) {
  return {.usage = "defrag",
          .summary = "Return a stopped member's unused database space to the file system",
          .flags = {data_dir_flag(options),
                    {"wal-dir", &options.dir.wal_dir, "WAL `DIRECTORY`, if it is outside the data directory"}},
          .run = [&options](const Arguments&) {
            expect(recovery::defragment(options.console.environment(), options.dir));
          }};
}

Command migrate_command(Options& options) {
  return {
      .usage = "migrate",
      .summary = "Convert a data directory back to etcd's format",
      .description =
          "Convert a data directory back to etcd's format, so that etcd can start on it. The other direction needs no "
          "command: Holdfast converts etcd's directories when it starts. If the directory is already in etcd's format, "
          "only its storage version changes.",
      .flags = {data_dir_flag(options),
                {"wal-dir", &options.dir.wal_dir, "WAL `DIRECTORY`, if it is outside the data directory"},
                {"target-version", &options.migrate.target_version,
                 "etcd version `X.Y` that will use the directory (default: the cluster version)"},
                {"force", &options.migrate.force, "write the version even if it is unknown, or the data is too old"}},
      .run = [&options](const Arguments&) {
        expect(recovery::migrate_to_etcd(options.console.environment(), options.dir, options.migrate));
      }};
}

Command check_command(Options& options) {
  return {.usage = "check <data-dir>",
          .summary = "Check a data directory for corruption",
          .description =
              "Verify the WAL and the database in a Holdfast or etcd data directory, and report whether Holdfast can "
              "start from it. Nothing is changed. The exit status is 1 if startup would fail or need a repair.",
          .flags = {{"wal-dir", &options.dir.wal_dir, "WAL `DIRECTORY`, if it is outside the data directory"}},
          .run = [&options](const Arguments& arguments) {
            options.dir.path = only_file(arguments, "check");
            expect(offline::check_directory(options.console.environment(), options.dir));
          }};
}

Command start_over_command(Options& options) {
  return {
      .usage = "start-over <data-dir>",
      .summary = "Let a member without data bootstrap an empty cluster",
      .description =
          "Members without data wait if their backup or --founded-file shows that the cluster has existed. Run this "
          "command for one of them to bootstrap an empty cluster anyway. It acts once, and deletes nothing.",
      .run = [&options](const Arguments& arguments) {
        options.dir.path = only_file(arguments, "start-over");
        expect(datadir::allow_starting_over(options.console.environment().files, options.dir.paths()));
        fmt::print("The member in {} may bootstrap an empty cluster.\n", options.dir.path);
      }};
}

Command version_command(const std::string& program) {
  return {.usage = "version", .summary = "Show the tool and API versions", .run = [program](const Arguments&) {
            fmt::print("{}", config::tool_version_text(program));
          }};
}

}  // namespace

int main(int argc, char** argv) {
  const cli::Arguments arguments = config::take_arguments(argc, argv);
  os::report_crashes();
  const std::string path = argv[0];
  const std::string name = path.substr(path.rfind('/') + 1);
  Options options;
  cli::Program program;
  program.examples = utl::kExamples;
  Flag format("write-out", &options.format, "output format: simple, fields, json or table", 'w');
  format.choices = {"fields", "json", "simple", "table"};
  program.root = {
      .usage = name,
      .summary = "Offline tool for Holdfast and etcd data directories, snapshots, backups and certificates",
      .family_flags = {format,
                       {"timeout", &options.console.lock_timeout,
                        "how long to wait for the member to stop; 0 means no limit"}},
      .commands = {snapshot_command(options, name), hash_command(options), defrag_command(options),
                   migrate_command(options), check_command(options), utl::du_command(options.console, options.format),
                   utl::recover_command(), utl::backup_command(options.format), utl::certs_command(options.console),
                   start_over_command(options), version_command(name), cli::completion_command(name)}};
  return cli::run(program, arguments);
}
