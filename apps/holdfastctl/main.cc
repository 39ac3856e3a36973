// holdfastctl: command line client for Holdfast and etcd. It has the commands, flags, output and exit codes of etcdctl.
#include <string>

#include "apps/holdfastctl/ctl_commands.h"
#include "apps/holdfastctl/ctl_examples.h"
#include "apps/holdfastctl/session.h"
#include "config/secrets.h"
#include "os/crash_report.h"

int main(int argc, char** argv) {
  using namespace holdfast;
  const cli::Arguments command_line = config::take_arguments(argc, argv);
  os::report_crashes();
  const std::string path = argv[0];
  ctl::CommandContext session(path.substr(path.rfind('/') + 1));
  cli::Program program;
  program.examples = ctl::kExamples;
  program.groups = {ctl::kKeyValueGroup, ctl::kClusterGroup, ctl::kConcurrencyGroup, ctl::kAuthGroup,
                    ctl::kUtilityGroup};
  program.help_footer = "Use \"" + session.program() + " options\" to list the global flags, such as --endpoints.\n";
  cli::Command& root = program.root;
  root.usage = session.program();
  root.summary = "Command-line client for Holdfast and etcd";
  root.family_flags = session.global_flags();
  root.commands = {
      ctl::get_command(session),         ctl::put_command(session),        ctl::delete_command(session),
      ctl::txn_command(session),         ctl::compaction_command(session), ctl::watch_command(session),
      ctl::lease_command(session),       ctl::doctor_command(session),     ctl::top_command(session),
      ctl::endpoint_command(session),    ctl::member_command(session),     ctl::alarm_command(session),
      ctl::defrag_command(session),      ctl::scrub_command(session),      ctl::backup_command(session),
      ctl::move_leader_command(session), ctl::snapshot_command(session),   ctl::downgrade_command(session),
      ctl::auth_command(session),        ctl::user_command(session),       ctl::role_command(session),
      ctl::lock_command(session),        ctl::elect_command(session),      ctl::make_mirror_command(session),
      ctl::check_command(session),       ctl::version_command(session),    ctl::options_command(session),
      ctl::undo_command(session),        ctl::history_command(session),    ctl::du_command(session),
      ctl::quota_command(session),       ctl::console_command(session),    cli::completion_command(session.program())};
  root.commands.back().group = ctl::kUtilityGroup;
  for (cli::Command& command : root.commands) {
    if (command.group != ctl::kKeyValueGroup || !command.run) continue;
    command.run = [&session, run = std::move(command.run)](const cli::Arguments& arguments) {
      session.spread_load();
      run(arguments);
    };
  }
  session.set_flags(cli::flags_of({&root}));
  return cli::run(program, command_line);
}
