#include "recovery/quorum_recovery.h"

#include <sys/stat.h>

#include <ctime>
#include <filesystem>

#include "absl/cleanup/cleanup.h"
#include "apps/offline/console.h"
#include "backend/lmdb/lmdb_engine.h"
#include "base/errors.h"
#include "base/text.h"
#include "datadir/file_names.h"
#include "datadir/member_identity.h"
#include "fmt/format.h"
#include "fmt/ranges.h"
#include "membership/initial_cluster.h"
#include "recovery/data_dir.h"
#include "recovery/new_cluster.h"
#include "recovery/salvage.h"
#include "wal/replay.h"

namespace holdfast::utl {

namespace {

struct RecoverOptions {
  std::string data_dir = "recovered.etcd";
  std::vector<std::string> old_wal_dirs;
  std::string name;
  std::vector<std::string> peer_urls;
  uint64_t bump_revision = 1'000'000'000;
  bool yes = false;
  bool dry_run = false;
  bool drop_corrupt = false;
  bool disable_auth = false;
};

// The new member is built in this subdirectory of the data directory, so that nobody can start it before it is
// complete.
constexpr const char* kUnfinished = "unfinished-recovery";

template <class T>
T value_of(absl::StatusOr<T> result) {
  expect(result.status());
  return *std::move(result);
}

cluster::OpenEngine lmdb_opener(Console& console) {
  return [&console](const std::string& path) {
    return backend::open_lmdb_engine({.path = path}, console.files, console.process, console.log);
  };
}

// Returns when the WAL or the database was last written; 0 if that is unknown. Copying may have changed it.
std::time_t last_write(const cluster::MemberConfig& paths) {
  std::vector<std::string> files = {paths.backend_path()};
  std::error_code ignored;
  for (std::filesystem::directory_iterator at(paths.wal_path(), ignored), end; at != end; at.increment(ignored))
    if (at->path().extension() == ".wal") files.push_back(at->path());
  std::time_t last = 0;
  for (const std::string& path : files)
    if (struct stat info{}; stat(path.c_str(), &info) == 0) last = std::max(last, info.st_mtime);
  return last;
}

std::string date_text(std::time_t time) {
  std::tm parts{};
  char text[32] = {};
  std::strftime(text, sizeof text, "%Y-%m-%d %H:%M:%S UTC", gmtime_r(&time, &parts));
  return text;
}

// `mv m1 m1.old` moves the current directory into one that an earlier recovery has left.
void refuse_hidden_directories(const cli::Arguments& directories) {
  std::error_code ignored;
  for (const std::string& directory : directories)
    for (std::filesystem::directory_iterator at(directory, ignored), end; at != end; at.increment(ignored)) {
      const std::string name = at->path().filename();
      const auto is_same = [&](const std::string& given) {
        return std::filesystem::equivalent(given, at->path(), ignored);
      };
      if (name.starts_with(datadir::kSetAsidePrefix) || name == kUnfinished ||
          std::ranges::any_of(directories, is_same) || !std::filesystem::exists(at->path() / "member/snap", ignored))
        continue;
      expect(failed_precondition(
          fmt::format("{} contains another data directory, {}, which was last written at {}. Specify that directory "
                      "instead, or move it out",
                      directory, at->path().string(), date_text(last_write({.data_dir = at->path()})))));
    }
}

void print_comparison(const std::vector<recovery::Survivor>& survivors, uint64_t compared) {
  if (compared == 0) return fmt::print("\nKeys weren't compared, because no two databases can be compared.\n");
  fmt::print("\nKey records compared between the databases: {}.\n", compared);
  for (const recovery::Survivor& each : survivors)
    if (each.outvoted + each.disputed > 0)
      fmt::print("- {} differs in {}, first at revision {}. {}\n", each.paths.data_dir, each.outvoted + each.disputed,
                 each.first_difference.value,
                 each.outvoted > 0 ? "It fails a checksum or disagrees with most other copies."
                                   : "It is unknown which copy is right.");
}

// A script must not continue if the choice is doubtful.
void check_choice(const RecoverOptions& options, const std::vector<recovery::Survivor>& survivors,
                  const recovery::Plan& plan) {
  constexpr std::time_t kAgeMax = 24 * 3600;
  std::vector<std::string> doubts;
  if (plan.database != nullptr &&
      (plan.database->outvoted + plan.database->disputed > 0 || plan.database->has_diverged))
    doubts.push_back(fmt::format("the database of {} may have wrong values", plan.database->paths.data_dir));
  for (const recovery::Survivor& other : survivors)
    if (last_write(other.paths) > last_write(plan.best->paths) + kAgeMax && other.data.last < plan.last)
      doubts.push_back(fmt::format("{} is more than a day older than {}, and may be from an earlier cluster",
                                   plan.best->paths.data_dir, other.paths.data_dir));
  for (const recovery::Survivor& other : survivors)
    if (other.data.log.ok() && recovery::committed_in(other.data) > plan.committed)
      doubts.push_back(fmt::format("the WAL of {} shows that up to {} committed entries would be lost",
                                   other.paths.data_dir,
                                   recovery::committed_in(other.data).value - plan.committed.value));
  if (os::PosixFileSystem files; value_of(datadir::has_marker(files, plan.best->paths, datadir::Marker::retired)))
    doubts.push_back(
        fmt::format("the cluster has removed the member of {}, and continued without it", plan.best->paths.data_dir));
  for (const std::string& doubt : doubts) fmt::print("WARNING: {}.\n", doubt);
  if (!plan.log_losses.empty() && !options.drop_corrupt) {
    constexpr char kRefusal[] =
        "WAL corruption may have destroyed the log entries that are listed under \"Lost\". Add the directory of a "
        "member that has them, restore a newer backup, or accept the loss with --drop-damaged";
    if (!options.dry_run) expect(absl::DataLossError(kRefusal));
    fmt::print("WARNING: {}.\n", kRefusal);
  }
  if (!doubts.empty() && options.yes && !options.dry_run)
    expect(failed_precondition(
        fmt::format("{}; specify only the directories that you trust, or confirm without --yes", doubts.front())));
}

void print_survivor(const recovery::Survivor& survivor) {
  const datadir::DataCheck& data = survivor.data;
  fmt::print("{}{}\n", survivor.paths.data_dir,
             data.identity.node_id ? fmt::format(" (member {:x})", data.identity.node_id.value) : "");
  if (const std::time_t time = last_write(survivor.paths))
    fmt::print("  It was last written at {}.\n", date_text(time));
  if (data.log.ok())
    fmt::print("  The WAL ends at entry {} of term {}.\n", data.last.value,
               (data.entries.empty() ? data.snapshot_term : data.entries.back().term).value);
  else
    fmt::print("  The WAL can't be used as it is: {}\n", message(data.log));
  if (data.database.ok())
    fmt::print("  The database contains the entries up to {}.\n", data.applied.value);
  else
    fmt::print("  The database can't be used: {}\n", message(data.database));
}

void repair_databases(Console& console, const RecoverOptions& options, std::vector<recovery::Survivor>& survivors) {
  const std::vector<absl::Status> results = value_of(
      recovery::repair_databases(console.wal_environment(), survivors,
                                 {.drops_corrupt_data = options.drop_corrupt, .disables_auth = options.disable_auth},
                                 options.data_dir + "/" + kUnfinished));
  for (size_t i = 0; i < survivors.size(); ++i) {
    const recovery::Survivor& each = survivors[i];
    if (each.corruption != nullptr)
      fmt::print("After a repair, the database of {} can be read up to entry {}, {}.\n", each.paths.data_dir,
                 each.data.applied.value,
                 each.corruption->dropped.empty() ? "without data loss" : "without the corrupt records");
    else if (!results[i].ok() && results[i] != each.data.database)
      fmt::print("The database of {} can't be repaired: {}\n", each.paths.data_dir, message(results[i]));
  }
}

std::vector<recovery::Survivor> examine_all(Console& console, const RecoverOptions& options,
                                            const cli::Arguments& directories) {
  std::vector<recovery::Survivor> survivors;
  for (size_t i = 0; i < directories.size(); ++i) {
    const cluster::MemberConfig paths{.data_dir = directories[i],
                                      .wal_dir = options.old_wal_dirs.empty() ? "" : options.old_wal_dirs[i]};
    auto survivor = recovery::examine(console.wal_environment(), paths, backend_reader(console));
    // It isn't skipped: after a typo, or without its volume, the best copy would be missing.
    if (directories.size() > 1 && absl::IsNotFound(survivor.status()))
      survivor = failed_precondition(fmt::format("{}. Check the path. Omit {} only if its data is permanently lost",
                                                 message(survivor.status()), directories[i]));
    survivors.push_back(value_of(std::move(survivor)));
    print_survivor(survivors.back());
  }
  repair_databases(console, options, survivors);
  expect(recovery::merge_logs(console.wal_environment(), survivors));
  for (const recovery::Survivor& each : survivors)
    if (each.corrupt_log && each.data.log.ok())
      fmt::print("With the readable parts of all directories, the WAL of {} is complete up to entry {}.\n",
                 each.paths.data_dir, each.data.last.value);
  return survivors;
}

void print_kept_and_lost(const recovery::Plan& plan, const recovery::Salvage& salvage) {
  fmt::print("\nThe best directory is {}", plan.best->paths.data_dir);
  if (plan.database != nullptr && plan.database != plan.best)
    fmt::print(", together with the database of {}", plan.database->paths.data_dir);
  if (plan.database == nullptr) fmt::print(", whose WAL has all entries since the cluster was bootstrapped");
  fmt::print(".\n\nKept:\n- {} keys as of revision {} (log entry {}), with the leases, users and roles. Auth is {}.\n",
             salvage.keys, salvage.revision.value, plan.last.value, salvage.has_auth ? "on" : "off");
  if (!salvage.unconfirmed.empty())
    fmt::print("- This includes the following changes, which the old cluster may or may not have acknowledged:\n");
  for (const recovery::Salvage::Change& change : salvage.unconfirmed)
    fmt::print("    revision {}: {} {}\n", change.revision.value, change.deleted ? "delete" : "put",
               go_quote(change.key));
  fmt::print("Lost:\n- Any other write that the old cluster made after revision {}.\n", salvage.confirmed.value);
  if (!plan.dropped.empty()) fmt::print("- These requests, which don't directly follow the entries that are kept:\n");
  for (const recovery::DroppedEntry& dropped : plan.dropped)
    fmt::print("    entry {} in {}: {}\n", dropped.entry.index.value, dropped.found_in->paths.data_dir,
               recovery::describe(dropped.entry));
  if (plan.database != nullptr && plan.database->corruption != nullptr && !plan.database->corruption->dropped.empty())
    fmt::print(
        "- These corrupt records. Their keys may be missing, have an earlier value, or reappear after a delete. A "
        "request in the WAL that depends on them may have been applied differently:\n"
        "    {}\n",
        fmt::join(plan.database->corruption->dropped, "\n    "));
  if (!plan.log_losses.empty())
    fmt::print("- These log entries, because of WAL corruption. They may have been acknowledged:\n    {}\n",
               fmt::join(plan.log_losses, "\n    "));
  fmt::print("- The history: earlier revisions can no longer be read or watched.\n\n");
}

void print_advice(const RecoverOptions& options, const std::vector<recovery::Survivor>& survivors,
                  const recovery::Salvage& salvage) {
  for (const recovery::Survivor& survivor : survivors)
    if (survivor.lacks_entries)
      fmt::print("{} lacks entries that its member has acknowledged, so that member doesn't vote.\n",
                 survivor.paths.data_dir);
  const recovery::Restart restart = recovery::evaluate_restart(survivors);
  const std::vector<MemberId> voters = salvage.cluster.voters();
  std::vector<std::string> usable, missing, outdated;
  for (const MemberId id : voters) {
    if (restart.usable.contains(id))
      usable.push_back(restart.usable.at(id)->paths.data_dir);
    else
      missing.push_back(fmt::format("{} ({:x})", salvage.cluster.find(id)->name, id.value));
  }
  outdated.reserve(restart.outdated_majority.size());
  for (const recovery::Survivor* each : restart.outdated_majority) outdated.push_back(each->paths.data_dir);
  if (!outdated.empty())
    fmt::print(
        "{} lack committed entries, so some of them are older copies. Don't start these members: they could elect a "
        "leader without those entries.\n",
        fmt::join(outdated, ", "));
  if (outdated.empty() && usable.size() > missing.size())
    fmt::print(
        "{} of the {} voters can start, in {}. That is a majority. Unless one of these is an older copy, start them "
        "instead, and nothing is lost.\n",
        usable.size(), voters.size(), fmt::join(usable, ", "));
  else if (!missing.empty())
    fmt::print("These voters are missing or corrupt, and may have had later writes: {}.\n", fmt::join(missing, ", "));
  const auto has_corrupt_file = [](const recovery::Survivor& each) {
    std::error_code ignored;
    return backend::is_corruption(each.data.database) && std::filesystem::exists(each.paths.backend_path(), ignored);
  };
  const auto may_start = [&](MemberId id) {
    return restart.usable.contains(id) || std::ranges::any_of(survivors, [&](const recovery::Survivor& each) {
             return each.data.identity.node_id == id && each.data.log.ok() && !each.lacks_entries &&
                    (each.corruption || each.corrupt_log || has_corrupt_file(each));
           });
  };
  if (outdated.empty() && usable.size() <= missing.size() && voters.size() > 1 &&
      2 * std::ranges::count_if(voters, may_start) > std::ssize(voters))
    fmt::print(
        "Members can usually repair corruption from each other when they all start. Unless there are older copies "
        "among them, try that first, and keep a copy of each directory.\n");
  for (const recovery::Survivor& each : survivors)
    if (has_corrupt_file(each) && !options.drop_corrupt)
      fmt::print("With --drop-damaged, the database of {} may be usable, and keep more.\n", each.paths.data_dir);
  for (const apply::Alarm& alarm : salvage.alarms) {
    fmt::print("The alarm of member {:x} is kept; `holdfastctl alarm disarm` clears it.\n", alarm.member.value);
    if (alarm.type == apply::AlarmType::corrupt)
      fmt::print("The alarm means that this member's data is corrupt. If you can, recover without its directory.\n");
  }
}

// Takes the name and the peer URLs from the flags, or else from the member of the best directory.
void name_new_member(const RecoverOptions& options, const membership::MemberRecord* old,
                     cluster::MemberConfig& config) {
  config.name = options.name.empty() && old != nullptr ? old->name : options.name;
  const auto& urls = options.peer_urls.empty() && old != nullptr ? old->peer_urls : options.peer_urls;
  if (config.name.empty() || urls.empty())
    expect(invalid_argument("the old member isn't known; specify --name and --initial-advertise-peer-urls"));
  config.advertise_peer_urls = value_of(membership::parse_urls(urls));
  config.initial_cluster = {{config.name, config.advertise_peer_urls}};
  // The cluster gets a new ID, so that it rejects old members that come back.
  config.initial_cluster_token = fmt::format("recovered-{:x}", os::SystemRandom().next());
}

void check_arguments(Console& console, const RecoverOptions& options, const cli::Arguments& directories) {
  if (directories.empty()) expect(invalid_argument("recover needs the surviving data directories as arguments"));
  if (!options.old_wal_dirs.empty() && options.old_wal_dirs.size() != directories.size())
    expect(invalid_argument("--old-wal-dirs needs one directory for each data directory"));
  for (size_t i = 0; i < directories.size(); ++i)
    for (size_t j = 0; j < i; ++j)
      if (std::error_code ignored; std::filesystem::equivalent(directories[i], directories[j], ignored))
        expect(invalid_argument(fmt::format("{} and {} are the same directory", directories[j], directories[i])));
  if (options.bump_revision == 0 || options.bump_revision > uint64_t{INT64_MAX} / 4)
    expect(invalid_argument("--bump-revision must be between 1 and 2^61"));
  if (options.disable_auth && !options.drop_corrupt) expect(invalid_argument("--disable-auth needs --drop-damaged"));
  if (options.data_dir.empty()) expect(invalid_argument("--data-dir must not be empty"));
  if (!value_of(console.files.exists(options.data_dir))) return;
  for (const std::string& name : value_of(console.files.list(options.data_dir)))
    if (name != kUnfinished && name != "lost+found")
      expect(failed_precondition(
          fmt::format("{} isn't empty; specify a new directory with --data-dir", options.data_dir)));
}

void finish_recovery(Console& console, const cluster::MemberConfig& config, Revision revision,
                     const std::string& data_dir) {
  expect(recovery::create_cluster(console.wal_environment(), config,
                                  *value_of(lmdb_opener(console)(config.backend_path())), revision));
  expect(console.files.rename(config.member_dir(), data_dir + "/member"));
  expect(console.files.sync_directory(data_dir));
  fmt::print(
      "\nThe cluster is created. Next:\n"
      "1. Make sure that no old member starts again. A majority of them would serve the old data to clients.\n"
      "2. Start {} with --data-dir={} and without --wal-dir. The files must belong to the server's user.\n"
      "3. Add the other members, with empty data directories: `holdfastctl member add`.\n"
      "   With --initial-cluster-state=auto, just start them with empty directories.\n",
      config.name, data_dir);
}

// Builds the new database. If the chosen one turns out to be unreadable, tries the next best.
std::pair<recovery::Plan, recovery::Salvage> salvage_best(Console& console, std::vector<recovery::Survivor>& survivors,
                                                          const cluster::MemberConfig& config) {
  while (true) {
    recovery::Plan plan = value_of(recovery::make_plan(survivors));
    expect(console.files.remove_all(config.member_dir()));
    expect(console.files.create_directories(config.snap_dir()));
    auto salvage = recovery::salvage(console.wal_environment(), console.process, lmdb_opener(console), plan,
                                     config.backend_path());
    if (!absl::IsDataLoss(salvage.status()) || plan.database == nullptr)
      return {std::move(plan), value_of(std::move(salvage))};
    fmt::print("The database of {} can't be used after all: {}\n", plan.database->paths.data_dir,
               message(salvage.status()));
    survivors[static_cast<size_t>(plan.database - survivors.data())].data.database = salvage.status();
  }
}

void recover(const RecoverOptions& options, const cli::Arguments& directories) {
  Console console;
  check_arguments(console, options, directories);
  refuse_hidden_directories(directories);
  cluster::MemberConfig config{.data_dir = options.data_dir + "/" + kUnfinished};
  const bool existed = value_of(console.files.exists(options.data_dir));
  const auto owners = console.host.preserve_owners(DataDir{.path = options.data_dir}.directories());
  const absl::Cleanup clean_up = [&] {
    warn_if_not_removed(console.files.remove_all(config.data_dir));
    if (!existed) console.files.remove(options.data_dir).IgnoreError();  // only if it is empty
  };
  expect(console.files.remove_all(config.data_dir));
  expect(console.files.create_directories(config.data_dir));
  std::vector<recovery::Survivor> survivors = examine_all(console, options, directories);
  expect(recovery::make_plan(survivors).status());
  print_comparison(survivors, recovery::compare_copies(console.files, survivors));

  const auto [plan, salvage] = salvage_best(console, survivors, config);
  print_kept_and_lost(plan, salvage);
  print_advice(options, survivors, salvage);
  check_choice(options, survivors, plan);
  if (options.dry_run) return;

  name_new_member(options, salvage.cluster.find(plan.best->data.identity.node_id), config);
  const Revision revision = salvage.revision + static_cast<int64_t>(options.bump_revision);
  fmt::print("The new cluster in {} will have one member, {}, and start at revision {}.\n", options.data_dir,
             membership::to_string(config.initial_cluster), revision.value);
  if (!options.yes) cli::confirm("Create it?");
  finish_recovery(console, config, revision, options.data_dir);
}

}  // namespace

cli::Command recover_command() {
  const auto options = std::make_shared<RecoverOptions>();  // shared by the flags and the function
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
                     "add `N` to the revision; must be more than the number of writes that may be lost"},
                    {"drop-damaged", &options->drop_corrupt,
                     "accept the loss of database records and log entries that have no intact copy"},
                    {"disable-auth", &options->disable_auth,
                     "with --drop-damaged, disable authentication if the root user is lost"},
                    {"dry-run", &options->dry_run, "report what would be kept and lost, without creating a cluster"},
                    {"yes", &options->yes, "skip the confirmation prompt", 'y'}},
          .run = [options](const cli::Arguments& arguments) { recover(*options, arguments); }};
}

}  // namespace holdfast::utl
