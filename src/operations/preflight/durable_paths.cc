#include "preflight/durable_paths.h"

#include <cstdlib>
#include <filesystem>

#include "base/permanent_error.h"
#include "cluster/member_config.h"
#include "os/storage_check.h"
#include "s3/s3_store.h"

namespace holdfast::preflight {

namespace {

using StorageKind = os::StorageProblem::Kind;

bool is_volatile(const os::StorageProblem& problem) {
  return problem.kind == StorageKind::ephemeral || problem.kind == StorageKind::discarded;
}

// Each reason begins with the flag.
std::vector<os::StorageProblem> storage_problems(const config::ServerConfig& config, const os::StorageCheck& storage) {
  const char* const allowed = std::getenv("HOLDFAST_ALLOW_VOLATILE_STORAGE");
  const bool allows_volatile = allowed != nullptr && std::string_view(allowed) == "1";
  std::vector<os::StorageProblem> problems;
  const auto examine = [&](std::string_view flag, const std::string& path) {
    auto problem = path.empty() ? std::nullopt : storage.examine(path);
    if (!problem || (allows_volatile && is_volatile(*problem))) return false;
    problems.push_back({problem->kind, fmt::format("--{}: {}", flag, problem->reason), problem->advice});
    return true;
  };
  // Each of these may be a mount or a symbolic link.
  const cluster::MemberConfig member{.data_dir = config.data_dir};
  if (!examine("data-dir", member.snap_dir()) && config.wal_dir.empty()) examine("data-dir", member.wal_path());
  examine("wal-dir", config.wal_dir);
  examine("backup-url", s3::directory_of(config.backup_url));
  std::error_code ignored;
  for (const auto& [flag, path] : {std::pair{"audit-log", config.audit_log}, {"audit-key-log", config.audit_key_log}})
    if (!std::filesystem::is_other(path, ignored)) examine(flag, path);  // a pipe or a device stores nothing
  return problems;
}

}  // namespace

absl::Status check_durable_paths(const config::ServerConfig& config, Logger& log) {
  for (const os::StorageProblem& problem : storage_problems(config, os::StorageCheck::of_this_process())) {
    if (problem.kind == StorageKind::discarded) return make_permanent(failed_precondition(problem.text()));
    log.warn(problem.text());
  }
  return absl::OkStatus();
}

std::vector<cluster::Finding> diagnose_durable_paths(const config::ServerConfig& config) {
  std::vector<cluster::Finding> findings;
  for (const os::StorageProblem& problem : storage_problems(config, os::StorageCheck::of_this_process())) {
    const std::string text = fmt::format("On {}, {}.", config.name, problem.reason);
    if (is_volatile(problem))
      findings.push_back({cluster::Severity::warning, "volatile-storage", text,
                          "Data in this location is lost when the machine reboots or the container is replaced.",
                          problem.advice + " If the data is disposable, set HOLDFAST_ALLOW_VOLATILE_STORAGE=1."});
    else
      findings.push_back(
          {cluster::Severity::warning, "path-blocked", text, "The member can't write there.", problem.advice});
  }
  return findings;
}

void check_paths_in_unit(const config::ServerConfig& config, const std::vector<std::string>& inputs,
                         CheckReport& report) {
  std::error_code ignored;
  const auto exists = [&](const std::string& path) { return std::filesystem::exists(path, ignored); };
  const std::filesystem::path file = std::filesystem::absolute(config.config_file, ignored).lexically_normal();
  if (file.parent_path() != "/etc/holdfast" || file.extension() != ".yml") return;
  const std::string base = file.stem() == "holdfast" ? "holdfast.service" : "holdfast@.service";
  const std::string unit = file.stem() == "holdfast" ? base : fmt::format("holdfast@{}.service", file.stem().string());
  bool is_customized = false;
  for (const char* directory : {"/etc/systemd/system/", "/run/systemd/system/"})
    for (const std::string& name : {base, base + ".d", unit, unit + ".d"}) is_customized |= exists(directory + name);
  if (!is_customized && !exists("/lib/systemd/system/" + base)) return;

  const os::StorageCheck sandbox = os::StorageCheck::of_shipped_unit();
  std::vector<os::StorageProblem> problems = storage_problems(config, sandbox);
  for (const std::string& path : inputs)
    if (const auto problem = sandbox.examine(path); problem && problem->kind != StorageKind::read_only)
      problems.push_back(*problem);
  for (const os::StorageProblem& problem : problems)
    is_customized ? report.warning(fmt::format("unless your changes to {} allow it, {}", unit, problem.text()))
                  : report.problem(fmt::format("in {}, {}", unit, problem.text()));
}

}  // namespace holdfast::preflight
