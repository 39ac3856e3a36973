// The commands of holdfastctl. Each function returns a command with its subcommands. The session must outlive it.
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

cli::Command get_command(Session& session);
cli::Command put_command(Session& session);
cli::Command delete_command(Session& session);
cli::Command txn_command(Session& session);
cli::Command compaction_command(Session& session);
cli::Command watch_command(Session& session);
cli::Command lease_command(Session& session);

cli::Command endpoint_command(Session& session);
cli::Command member_command(Session& session);
cli::Command alarm_command(Session& session);
cli::Command defrag_command(Session& session);
cli::Command move_leader_command(Session& session);
cli::Command snapshot_command(Session& session);
cli::Command downgrade_command(Session& session);
cli::Command doctor_command(Session& session);
cli::Command top_command(Session& session);

cli::Command lock_command(Session& session);
cli::Command elect_command(Session& session);

cli::Command auth_command(Session& session);
cli::Command user_command(Session& session);
cli::Command role_command(Session& session);

cli::Command check_command(Session& session);
cli::Command make_mirror_command(Session& session);
cli::Command version_command(Session& session);
cli::Command options_command(Session& session);

// Lists what exists in the cluster, for the completion in a shell. Returns nothing if no member answers soon.
std::vector<std::string> list_keys(Session& session, const std::string& prefix);
std::vector<std::string> list_members(Session& session);  // IDs
std::vector<std::string> list_leases(Session& session);   // IDs
std::vector<std::string> list_users(Session& session);
std::vector<std::string> list_roles(Session& session);

// Ends the program with exit code 128 and the error.
[[noreturn]] void refuse_arguments(std::string error, std::string advice = "");

}  // namespace holdfast::ctl
