#include "recovery/quorum_recovery.h"

#include <ctime>

#include "absl/cleanup/cleanup.h"
#include "backend/lmdb/lmdb_engine.h"
#include "base/errors.h"
#include "base/quoting.h"
#include "datadir/file_names.h"
#include "datadir/member_identity.h"
#include "fmt/format.h"
#include "fmt/ranges.h"
#include "membership/initial_cluster.h"
#include "recovery/data_dir.h"
#include "recovery/new_cluster.h"
#include "recovery/salvage.h"
#include "wal/replay.h"

namespace holdfast::recovery {

namespace {

// The new member is built in this subdirectory of the data directory, so that nobody can start it before it is
// complete.
constexpr const char* kUnfinished = "unfinished-recovery";

cluster::OpenEngine lmdb_opener(const ToolEnvironment& tool) {
  return [&tool](const std::string& path) {
    return backend::open_lmdb_engine({.path = path}, tool.files, tool.process, tool.log);
  };
}

// Returns when the WAL or the database was last written; 0 if that is unknown. Copying may have changed it.
std::time_t last_write(const ToolEnvironment& tool, const cluster::MemberConfig& paths) {
  const auto modified = [&](const std::string& path) {
    return tool.host.describe(path).value_or(env::FileFacts()).modified;
  };
  std::time_t last = std::max<std::time_t>(0, modified(paths.backend_path()));
  for (const std::string& name : tool.files.list(paths.wal_path()).value_or(std::vector<std::string>()))
    if (name.ends_with(".wal")) last = std::max(last, modified(paths.wal_path() + "/" + name));
  return last;
}

bool are_same_file(const ToolEnvironment& tool, const std::string& a, const std::string& b) {
  const auto first = tool.host.describe(a), second = tool.host.describe(b);
  return first && second && first->identity == second->identity;
}

std::string date_text(std::time_t time) {
  std::tm parts{};
  char text[32] = {};
  std::strftime(text, sizeof text, "%Y-%m-%d %H:%M:%S UTC", gmtime_r(&time, &parts));
  return text;
}

// `mv m1 m1.old` moves the current directory into one that an earlier recovery has left.
absl::Status refuse_hidden_directories(const ToolEnvironment& tool, const std::vector<std::string>& directories) {
  for (const std::string& directory : directories)
    for (const std::string& name : tool.files.list(directory).value_or(std::vector<std::string>())) {
      const std::string path = fmt::format("{}{}{}", directory, directory.ends_with('/') ? "" : "/", name);
      const auto is_same = [&](const std::string& given) { return are_same_file(tool, given, path); };
      if (name.starts_with(datadir::kSetAsidePrefix) || name == kUnfinished ||
          std::ranges::any_of(directories, is_same) || !tool.host.describe(path + "/member/snap"))
        continue;
      return failed_precondition(
          fmt::format("{} contains another data directory, {}, which was last written at {}. Specify that directory "
                      "instead, or move it out",
                      directory, path, date_text(last_write(tool, {.data_dir = path}))));
    }
  return absl::OkStatus();
}

void print_comparison(const ToolEnvironment& tool, const std::vector<Survivor>& survivors, uint64_t compared) {
  if (compared == 0) return tool.print("\nKeys weren't compared, because no two databases can be compared.\n");
  tool.print("\nKey records compared between the databases: {}.\n", compared);
  for (const Survivor& each : survivors)
    if (each.outvoted + each.disputed > 0)
      tool.print("- {} differs in {}, first at revision {}. {}\n", each.paths.data_dir, each.outvoted + each.disputed,
                 each.first_difference.value,
                 each.outvoted > 0 ? "It fails a checksum or disagrees with most other copies."
                                   : "It is unknown which copy is right.");
}

// A script must not continue if the choice is doubtful.
absl::Status check_choice(const ToolEnvironment& tool, const RecoverOptions& options,
                          const std::vector<Survivor>& survivors, const Plan& plan) {
  constexpr std::time_t kAgeMax = 24 * 3600;
  std::vector<std::string> doubts;
  if (plan.database != nullptr &&
      (plan.database->outvoted + plan.database->disputed > 0 || plan.database->has_diverged))
    doubts.push_back(fmt::format("the database of {} may have wrong values", plan.database->paths.data_dir));
  for (const Survivor& other : survivors)
    if (last_write(tool, other.paths) > last_write(tool, plan.best->paths) + kAgeMax && other.data.last < plan.last)
      doubts.push_back(fmt::format("{} is more than a day older than {}, and may be from an earlier cluster",
                                   plan.best->paths.data_dir, other.paths.data_dir));
  for (const Survivor& other : survivors)
    if (other.data.log.ok() && committed_in(other.data) > plan.committed)
      doubts.push_back(fmt::format("the WAL of {} shows that up to {} committed entries would be lost",
                                   other.paths.data_dir, committed_in(other.data).value - plan.committed.value));
  ASSIGN_OR_RETURN(const bool is_retired, datadir::has_marker(tool.files, plan.best->paths, datadir::Marker::retired));
  if (is_retired)
    doubts.push_back(
        fmt::format("the cluster has removed the member of {}, and continued without it", plan.best->paths.data_dir));
  for (const std::string& doubt : doubts) tool.print("WARNING: {}.\n", doubt);
  if (!plan.log_losses.empty() && !options.drop_corrupt) {
    constexpr char kRefusal[] =
        "WAL corruption may have destroyed the log entries that are listed under \"Lost\". Add the directory of a "
        "member that has them, restore a newer backup, or accept the loss with --drop-damaged";
    if (!options.dry_run) return absl::DataLossError(kRefusal);
    tool.print("WARNING: {}.\n", kRefusal);
  }
  if (!doubts.empty() && options.yes && !options.dry_run)
    return failed_precondition(
        fmt::format("{}; specify only the directories that you trust, or confirm without --yes", doubts.front()));
  return absl::OkStatus();
}

void print_survivor(const ToolEnvironment& tool, const Survivor& survivor) {
  const datadir::DataCheck& data = survivor.data;
  tool.print("{}{}\n", survivor.paths.data_dir,
             data.identity.node_id ? fmt::format(" (member {:x})", data.identity.node_id.value) : "");
  if (const std::time_t time = last_write(tool, survivor.paths))
    tool.print("  It was last written at {}.\n", date_text(time));
  if (data.log.ok())
    tool.print("  The WAL ends at entry {} of term {}.\n", data.last.value,
               (data.entries.empty() ? data.snapshot_term : data.entries.back().term).value);
  else
    tool.print("  The WAL can't be used as it is: {}\n", message(data.log));
  if (data.database.ok())
    tool.print("  The database contains the entries up to {}.\n", data.applied.value);
  else
    tool.print("  The database can't be used: {}\n", message(data.database));
}

absl::Status repair_survivors(const ToolEnvironment& tool, const RecoverOptions& options,
                              std::vector<Survivor>& survivors) {
  ASSIGN_OR_RETURN(const std::vector<absl::Status> results,
                   repair_databases(tool.wal_environment(), survivors,
                                    {.drops_corrupt_data = options.drop_corrupt, .disables_auth = options.disable_auth},
                                    options.data_dir + "/" + kUnfinished));
  for (size_t i = 0; i < survivors.size(); ++i) {
    const Survivor& each = survivors[i];
    if (each.corruption != nullptr)
      tool.print("After a repair, the database of {} can be read up to entry {}, {}.\n", each.paths.data_dir,
                 each.data.applied.value,
                 each.corruption->dropped.empty() ? "without data loss" : "without the corrupt records");
    else if (!results[i].ok() && results[i] != each.data.database)
      tool.print("The database of {} can't be repaired: {}\n", each.paths.data_dir, message(results[i]));
  }
  return absl::OkStatus();
}

absl::StatusOr<std::vector<Survivor>> examine_all(const ToolEnvironment& tool, const RecoverOptions& options,
                                                  const std::vector<std::string>& directories) {
  std::vector<Survivor> survivors;
  for (size_t i = 0; i < directories.size(); ++i) {
    const cluster::MemberConfig paths{.data_dir = directories[i],
                                      .wal_dir = options.old_wal_dirs.empty() ? "" : options.old_wal_dirs[i]};
    auto survivor = examine(tool.wal_environment(), paths, backend_reader(tool));
    // It isn't skipped: after a typo, or without its volume, the best copy would be missing.
    if (directories.size() > 1 && absl::IsNotFound(survivor.status()))
      survivor = failed_precondition(fmt::format("{}. Check the path. Omit {} only if its data is permanently lost",
                                                 message(survivor.status()), directories[i]));
    ASSIGN_OR_RETURN(survivors.emplace_back(), std::move(survivor));
    print_survivor(tool, survivors.back());
  }
  RETURN_IF_ERROR(repair_survivors(tool, options, survivors));
  RETURN_IF_ERROR(merge_logs(tool.wal_environment(), survivors));
  for (const Survivor& each : survivors)
    if (each.corrupt_log && each.data.log.ok())
      tool.print("With the readable parts of all directories, the WAL of {} is complete up to entry {}.\n",
                 each.paths.data_dir, each.data.last.value);
  return survivors;
}

void print_kept_and_lost(const ToolEnvironment& tool, const Plan& plan, const Salvage& salvage) {
  tool.print("\nThe best directory is {}", plan.best->paths.data_dir);
  if (plan.database != nullptr && plan.database != plan.best)
    tool.print(", together with the database of {}", plan.database->paths.data_dir);
  if (plan.database == nullptr) tool.print(", whose WAL has all entries since the cluster was bootstrapped");
  tool.print(".\n\nKept:\n- {} keys as of revision {} (log entry {}), with the leases, users and roles. Auth is {}.\n",
             salvage.keys, salvage.revision.value, plan.last.value, salvage.has_auth ? "on" : "off");
  if (!salvage.unconfirmed.empty())
    tool.print("- This includes the following changes, which the old cluster may or may not have acknowledged:\n");
  for (const Salvage::Change& change : salvage.unconfirmed)
    tool.print("    revision {}: {} {}\n", change.revision.value, change.deleted ? "delete" : "put",
               quote_text(change.key));
  tool.print("Lost:\n- Any other write that the old cluster made after revision {}.\n", salvage.confirmed.value);
  if (!plan.dropped.empty()) tool.print("- These requests, which don't directly follow the entries that are kept:\n");
  for (const DroppedEntry& dropped : plan.dropped)
    tool.print("    entry {} in {}: {}\n", dropped.entry.index.value, dropped.found_in->paths.data_dir,
               describe(dropped.entry));
  if (plan.database != nullptr && plan.database->corruption != nullptr && !plan.database->corruption->dropped.empty())
    tool.print(
        "- These corrupt records. Their keys may be missing, have an earlier value, or reappear after a delete. A "
        "request in the WAL that depends on them may have been applied differently:\n"
        "    {}\n",
        fmt::join(plan.database->corruption->dropped, "\n    "));
  if (!plan.log_losses.empty())
    tool.print("- These log entries, because of WAL corruption. They may have been acknowledged:\n    {}\n",
               fmt::join(plan.log_losses, "\n    "));
  tool.print("- The history: earlier revisions can no longer be read or watched.\n\n");
}

void print_advice(const ToolEnvironment& tool, const RecoverOptions& options, const std::vector<Survivor>& survivors,
                  const Salvage& salvage) {
  for (const Survivor& survivor : survivors)
    if (survivor.lacks_entries)
      tool.print("{} lacks entries that its member has acknowledged, so that member doesn't vote.\n",
                 survivor.paths.data_dir);
  const Restart restart = evaluate_restart(survivors);
  const std::vector<MemberId> voters = salvage.cluster.voters();
  std::vector<std::string> usable, missing, outdated;
  for (const MemberId id : voters) {
    if (restart.usable.contains(id))
      usable.push_back(restart.usable.at(id)->paths.data_dir);
    else
      missing.push_back(fmt::format("{} ({:x})", printable_text(salvage.cluster.find(id)->name), id.value));
  }
  outdated.reserve(restart.outdated_majority.size());
  for (const Survivor* each : restart.outdated_majority) outdated.push_back(each->paths.data_dir);
  if (!outdated.empty())
    tool.print(
        "{} lack committed entries, so some of them are older copies. Don't start these members: they could elect a "
        "leader without those entries.\n",
        fmt::join(outdated, ", "));
  if (outdated.empty() && usable.size() > missing.size())
    tool.print(
        "{} of the {} voters can start, in {}. That is a majority. Unless one of these is an older copy, start them "
        "instead, and nothing is lost.\n",
        usable.size(), voters.size(), fmt::join(usable, ", "));
  else if (!missing.empty())
    tool.print("These voters are missing or corrupt, and may have had later writes: {}.\n", fmt::join(missing, ", "));
  const auto has_corrupt_file = [&](const Survivor& each) {
    return backend::is_corruption(each.data.database) && tool.host.describe(each.paths.backend_path()).has_value();
  };
  const auto may_start = [&](MemberId id) {
    return restart.usable.contains(id) || std::ranges::any_of(survivors, [&](const Survivor& each) {
             return each.data.identity.node_id == id && each.data.log.ok() && !each.lacks_entries &&
                    (each.corruption || each.corrupt_log || has_corrupt_file(each));
           });
  };
  if (outdated.empty() && usable.size() <= missing.size() && voters.size() > 1 &&
      2 * std::ranges::count_if(voters, may_start) > std::ssize(voters))
    tool.print(
        "Members can usually repair corruption from each other when they all start. Unless there are older copies "
        "among them, try that first, and keep a copy of each directory.\n");
  for (const Survivor& each : survivors)
    if (has_corrupt_file(each) && !options.drop_corrupt)
      tool.print("With --drop-damaged, the database of {} may be usable, and keep more.\n", each.paths.data_dir);
  for (const apply::Alarm& alarm : salvage.alarms) {
    tool.print("The alarm of member {:x} is kept; `holdfastctl alarm disarm` clears it.\n", alarm.member.value);
    if (alarm.type == apply::AlarmType::corrupt)
      tool.print("The alarm means that this member's data is corrupt. If you can, recover without its directory.\n");
  }
}

// Takes the name and the peer URLs from the flags, or else from the member of the best directory.
absl::Status name_new_member(const ToolEnvironment& tool, const RecoverOptions& options,
                             const membership::MemberRecord* old, cluster::MemberConfig& config) {
  config.name = options.name.empty() && old != nullptr ? old->name : options.name;
  const auto& urls = options.peer_urls.empty() && old != nullptr ? old->peer_urls : options.peer_urls;
  if (config.name.empty() || urls.empty())
    return invalid_argument("the old member isn't known; specify --name and --initial-advertise-peer-urls");
  ASSIGN_OR_RETURN(config.advertise_peer_urls, membership::parse_urls(urls));
  config.initial_cluster = {{config.name, config.advertise_peer_urls}};
  // The cluster gets a new ID, so that it rejects old members that come back.
  config.initial_cluster_token = fmt::format("recovered-{:x}", tool.random.next());
  return absl::OkStatus();
}

absl::Status check_arguments(const ToolEnvironment& tool, const RecoverOptions& options,
                             const std::vector<std::string>& directories) {
  if (directories.empty()) return invalid_argument("recover needs the surviving data directories as arguments");
  if (!options.old_wal_dirs.empty() && options.old_wal_dirs.size() != directories.size())
    return invalid_argument("--old-wal-dirs needs one directory for each data directory");
  for (size_t i = 0; i < directories.size(); ++i)
    for (size_t j = 0; j < i; ++j)
      if (are_same_file(tool, directories[i], directories[j]))
        return invalid_argument(fmt::format("{} and {} are the same directory", directories[j], directories[i]));
  if (options.bump_revision == 0U || options.bump_revision > uint64_t{INT64_MAX} / 4)
    return invalid_argument("--bump-revision must be between 1 and 2^61");
  if (options.disable_auth && !options.drop_corrupt) return invalid_argument("--disable-auth needs --drop-damaged");
  if (options.data_dir.empty()) return invalid_argument("--data-dir must not be empty");
  ASSIGN_OR_RETURN(const bool exists, tool.files.exists(options.data_dir));
  if (!exists) return absl::OkStatus();
  ASSIGN_OR_RETURN(const auto names, tool.files.list(options.data_dir));
  for (const std::string& name : names)
    if (name != kUnfinished && name != "lost+found")
      return failed_precondition(
          fmt::format("{} isn't empty; specify a new directory with --data-dir", options.data_dir));
  return absl::OkStatus();
}

absl::Status finish_recovery(const ToolEnvironment& tool, const cluster::MemberConfig& config, Revision revision,
                             const std::string& data_dir) {
  ASSIGN_OR_RETURN(auto engine, lmdb_opener(tool)(config.backend_path()));
  RETURN_IF_ERROR(create_cluster(tool.wal_environment(), config, *engine, revision));
  engine.reset();
  RETURN_IF_ERROR(tool.files.rename(config.member_dir(), data_dir + "/member"));
  RETURN_IF_ERROR(tool.files.sync_directory(data_dir));
  tool.print(
      "\nThe cluster is created. Next:\n"
      "1. Make sure that no old member starts again. A majority of them would serve the old data to clients.\n"
      "2. Start {} with --data-dir={} and without --wal-dir. The files must belong to the server's user.\n"
      "3. Add the other members, with empty data directories: `holdfastctl member add`.\n"
      "   With --initial-cluster-state=auto, just start them with empty directories.\n",
      printable_text(config.name), shell_quote(data_dir));
  return absl::OkStatus();
}

// Builds the new database. If the chosen one turns out to be unreadable, tries the next best.
absl::StatusOr<std::pair<Plan, Salvage>> salvage_best(const ToolEnvironment& tool, std::vector<Survivor>& survivors,
                                                      const cluster::MemberConfig& config) {
  while (true) {
    ASSIGN_OR_RETURN(Plan plan, make_plan(survivors));
    RETURN_IF_ERROR(tool.files.remove_all(config.member_dir()));
    RETURN_IF_ERROR(tool.files.create_directories(config.snap_dir()));
    auto salvage =
        recovery::salvage(tool.wal_environment(), tool.process, lmdb_opener(tool), plan, config.backend_path());
    if (!absl::IsDataLoss(salvage.status()) || plan.database == nullptr) {
      RETURN_IF_ERROR(salvage.status());
      return std::pair(std::move(plan), *std::move(salvage));
    }
    tool.print("The database of {} can't be used after all: {}\n", plan.database->paths.data_dir,
               message(salvage.status()));
    survivors[static_cast<size_t>(plan.database - survivors.data())].data.database = salvage.status();
  }
}

}  // namespace

absl::Status recover(const ToolEnvironment& tool, const RecoverOptions& options,
                     const std::vector<std::string>& directories) {
  RETURN_IF_ERROR(check_arguments(tool, options, directories));
  RETURN_IF_ERROR(refuse_hidden_directories(tool, directories));
  cluster::MemberConfig config{.data_dir = options.data_dir + "/" + kUnfinished};
  ASSIGN_OR_RETURN(const bool existed, tool.files.exists(options.data_dir));
  const auto owners = tool.host.preserve_owners(DataDir{.path = options.data_dir}.directories());
  const absl::Cleanup clean_up = [&] {
    tool.warn_if_not_removed(tool.files.remove_all(config.data_dir));
    if (!existed) tool.files.remove(options.data_dir).IgnoreError();  // only if it is empty
  };
  RETURN_IF_ERROR(tool.files.remove_all(config.data_dir));
  RETURN_IF_ERROR(tool.files.create_directories(config.data_dir));
  ASSIGN_OR_RETURN(std::vector<Survivor> survivors, examine_all(tool, options, directories));
  RETURN_IF_ERROR(make_plan(survivors).status());
  print_comparison(tool, survivors, compare_copies(tool.files, survivors));

  ASSIGN_OR_RETURN(const auto best, salvage_best(tool, survivors, config));
  const auto& [plan, salvage] = best;
  print_kept_and_lost(tool, plan, salvage);
  print_advice(tool, options, survivors, salvage);
  RETURN_IF_ERROR(check_choice(tool, options, survivors, plan));
  if (options.dry_run) return absl::OkStatus();

  RETURN_IF_ERROR(name_new_member(tool, options, salvage.cluster.find(plan.best->data.identity.node_id), config));
  const Revision revision = options.bump_revision
                                ? salvage.revision + static_cast<int64_t>(*options.bump_revision)
                                : revision_after_restore(salvage.revision, tool.clock.unix_nanoseconds());
  tool.print("The new cluster in {} will have one member, {}, and start at revision {}.\n", options.data_dir,
             escape_controls(membership::to_string(config.initial_cluster)), revision.value);
  if (!options.yes) RETURN_IF_ERROR(tool.dialog.confirm("Create it?"));
  return finish_recovery(tool, config, revision, options.data_dir);
}

}  // namespace holdfast::recovery
