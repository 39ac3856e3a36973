// These functions create the commands of holdfastctl, each with its subcommands. The session must outlive them.
#pragma once

#include "apps/holdfastctl/session.h"
#include "cli/command_tree.h"

namespace holdfast::ctl {

// Headings in the help.
inline constexpr const char* kKeyValueGroup = "Key-value commands";
inline constexpr const char* kClusterGroup = "Cluster maintenance commands";
inline constexpr const char* kConcurrencyGroup = "Concurrency commands";
inline constexpr const char* kAuthGroup = "Authentication commands";
inline constexpr const char* kUtilityGroup = "Utility commands";

cli::Command get_command(CommandContext& session);
cli::Command put_command(CommandContext& session);
cli::Command delete_command(CommandContext& session);
cli::Command txn_command(CommandContext& session);
cli::Command compaction_command(CommandContext& session);
cli::Command watch_command(CommandContext& session);
cli::Command undo_command(CommandContext& session);
cli::Command history_command(CommandContext& session);
cli::Command lease_command(CommandContext& session);

cli::Command endpoint_command(CommandContext& session);
cli::Command member_command(CommandContext& session);
cli::Command alarm_command(CommandContext& session);
cli::Command defrag_command(CommandContext& session);
cli::Command backup_command(CommandContext& session);
cli::Command scrub_command(CommandContext& session);
cli::Command move_leader_command(CommandContext& session);
cli::Command snapshot_command(CommandContext& session);
cli::Command downgrade_command(CommandContext& session);
cli::Command doctor_command(CommandContext& session);
cli::Command top_command(CommandContext& session);
cli::Command du_command(CommandContext& session);
cli::Command quota_command(CommandContext& session);
cli::Command console_command(CommandContext& session);
// Returns what `doctor --write-out=json` prints, without comparing the members' data.
std::string quick_diagnosis_json(CommandContext& session);

cli::Command lock_command(CommandContext& session);
cli::Command elect_command(CommandContext& session);

cli::Command auth_command(CommandContext& session);
cli::Command user_command(CommandContext& session);
cli::Command role_command(CommandContext& session);

cli::Command check_command(CommandContext& session);
cli::Command make_mirror_command(CommandContext& session);
cli::Command version_command(CommandContext& session);
cli::Command options_command(CommandContext& session);

// Lists what exists in the cluster, for the completion in a shell. Returns nothing if no member responds soon.
std::vector<std::string> list_keys(CommandContext& session, const std::string& prefix);
std::vector<std::string> list_members(CommandContext& session);  // IDs
std::vector<std::string> list_leases(CommandContext& session);   // IDs
std::vector<std::string> list_users(CommandContext& session);
std::vector<std::string> list_roles(CommandContext& session);

// Returns a member's ID in hexadecimal, also if `text` has the decimal form of `alarm list` and of JSON output.
std::string hex_member_id(const std::string& text);

// Reports invalid arguments: throws cli::Exit with code 128. `advice` tells the user what to do instead.
[[noreturn]] void refuse_arguments(std::string error, std::string advice = "");

}  // namespace holdfast::ctl
