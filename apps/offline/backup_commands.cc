#include "apps/offline/backup_commands.h"

#include <csignal>
#include <cstdlib>
#include <cstring>

#include "absl/time/time.h"
#include "apps/offline/snapshot_commands.h"
#include "backend/lmdb_engine.h"
#include "base/errors.h"
#include "base/text.h"
#include "cli/table.h"
#include "config/go_values.h"
#include "fmt/format.h"
#include "fmt/ranges.h"
#include "recovery/new_cluster.h"
#include "s3/s3_store.h"

namespace holdfast::utl {

namespace {

std::atomic<bool> is_interrupted = false;  // global, for the signal handler

void handle_interrupts(void (*handler)(int)) {
  struct sigaction action = {};
  action.sa_handler = handler;
  action.sa_flags = SA_RESETHAND | SA_RESTART;
  for (const int signal : {SIGINT, SIGTERM, SIGHUP})
    if (struct sigaction old = {}; sigaction(signal, nullptr, &old) == 0 && old.sa_handler != SIG_IGN)
      sigaction(signal, &action, nullptr);
}

[[noreturn]] void refuse_flags(std::string why) { throw cli::Exit{cli::kExitBadArguments, std::move(why)}; }

struct BackupOptions {
  BackupAccess access;
  RestoreOptions member;
  std::string output;
  bool keeps_revision = false;
};

backup::Catalog chosen_timelines(BackupAccess& access) {
  backup::Catalog catalog = access.read_catalog();
  if (catalog.empty()) throw cli::Exit{cli::kExitError, "there is no backup at this URL"};
  if (!access.timeline.empty())
    std::erase_if(catalog, [&](const auto& each) { return each.id.text() != access.timeline; });
  if (catalog.empty()) throw cli::Exit{cli::kExitError, "there is no history " + access.timeline};
  return catalog;
}

void list_backup(BackupAccess& access, Format format) {
  cli::Rows rows;
  std::vector<std::string> objects;
  for (const backup::StoredTimeline& timeline : chosen_timelines(access)) {
    for (const absl::Status& fault : timeline.faults) access.console.log.warn(message(fault));
    if (!timeline.head || timeline.snapshots.empty()) {
      access.console.log.warn(fmt::format("{} has no snapshot, so it can't be restored", timeline.id.text()));
      continue;
    }
    if (const auto gap = timeline.last_gap_after(timeline.snapshots.front().sequence))
      access.console.log.warn(fmt::format("the object {} is missing; `backup verify` shows what can be restored",
                                          backup::name_of(timeline.id, backup::ObjectKind::log, *gap)));
    const backup::RestorePoint first = timeline.snapshots.front().reached, last = timeline.head->reached;
    const auto& row = rows.emplace_back(
        std::vector{timeline.id.text(), utc_text(first.time), utc_text(last.time), std::to_string(first.revision.value),
                    std::to_string(last.revision.value), std::to_string(timeline.snapshots.size()),
                    timeline.head->key_id == 0 ? "none" : fmt::format("{:016x}", timeline.head->key_id)});
    objects.push_back(fmt::format(
        R"({{"history":"{}","firstTime":"{}","lastTime":"{}","firstRevision":{},"lastRevision":{},"snapshots":{},"key":"{}"}})",
        row[0], row[1], row[2], row[3], row[4], row[5], row[6]));
  }
  if (format == Format::json)
    fmt::print("[{}]\n", fmt::join(objects, ","));
  else
    fmt::print("{}",
               cli::table({"history", "first time", "last time", "first revision", "last revision", "snapshots", "key"},
                          rows));
}

void verify_backup(BackupAccess& access) {
  bool is_sound = true;
  for (const backup::StoredTimeline& timeline : chosen_timelines(access)) {
    const backup::Verification found = expect_value(backup::verify(access.reader(), timeline));
    fmt::print("{}: {} objects are sound\n", timeline.id.text(), found.objects);
    for (const absl::Status& fault : found.faults) fmt::print("  fault: {}\n", message(fault));
    for (const auto& [first, last] : found.ranges)
      fmt::print("  restorable from {} to {}\n", first.text(), last.text());
    is_sound = is_sound && found.faults.empty();
  }
  fmt::print("Not checked: whether objects after the last one were lost, and the replay, which only a restore runs.\n");
  if (!is_sound)
    throw cli::Exit{cli::kExitError, "the backup has faults",
                    "--history checks one history alone. If you move a damaged object away, the cluster makes a new "
                    "snapshot when it needs one."};
}

void restore_backup(BackupOptions& options) {
  BackupAccess& access = options.access;
  Console& console = access.console;
  if (options.output.empty() == options.member.dir.path.empty()) refuse_flags("give either --data-dir or --output");
  const backup::RestoreTarget target = access.target();
  if (access.is_time_relative() && options.member.initial_cluster.find(',') != std::string::npos)
    refuse_flags("all members must restore the same moment; give each --to-time=" + utc_text(target.time.value_or(0)));
  if (!options.output.empty() && expect_value(console.files.exists(options.output)))
    throw cli::Exit{cli::kExitError, options.output + " exists already"};
  const backup::Catalog catalog = access.read_catalog();
  const backup::StoredTimeline& timeline = *expect_value(backup::choose_timeline(catalog, access.timeline, target));
  const Revision revision = options.keeps_revision ? Revision(0) : backup::revision_after(catalog);
  if (catalog.size() > 1 && access.timeline.empty())
    console.log.warn(
        fmt::format("{} was chosen among {} histories; `backup list` shows them", timeline.id.text(), catalog.size()));
  backup::Restored restored;
  Index last_index;
  const auto restore_into = [&](const backup::RestoreWorkspace& place) {
    restored = expect_value(backup::restore(access.reader(), place, timeline, target));
    last_index = restored.machine->state().consistent_index();
    restored.machine.reset();
  };

  if (options.output.empty()) {
    expect(create_data_directory(console, options.member, [&](cluster::MemberConfig config) {
      RETURN_IF_ERROR(console.files.create_directories(config.snap_dir()));
      const ScratchDirectory directory(console.files, config.snap_dir());
      const backup::RestoreWorkspace place = access.place(directory);
      restore_into(place);
      RETURN_IF_ERROR(console.files.rename(place.database(), config.backend_path()));
      // The IDs are derived from the token, so neither the old members nor those from another restore point can join.
      config.initial_cluster_token += fmt::format(" {} {} {}", timeline.id.text(), last_index.value, revision.value);
      return recovery::create_cluster(place.environment, config,
                                      *expect_value(place.open_engine(config.backend_path())), revision);
    }));
  } else {
    const ScratchDirectory directory(console.files, env::parent_of(options.output));
    const backup::RestoreWorkspace place = access.place(directory);
    restore_into(place);
    const auto engine = expect_value(place.open_engine(place.database()));
    if (revision)
      expect(engine->commit([&](backend::Engine::Writer& writer) { recovery::raise_revision(writer, revision); }));
    expect(write_snapshot(console, *engine, directory.path() + "/output"));
    expect(access.reader().progress(""));
    expect(env::rename_durably(console.files, directory.path() + "/output", options.output));
  }
  fmt::print("Restored {} from {}, after replaying {} entries.\n", restored.restore_point.text(), timeline.id.text(),
             restored.entries);
  if (revision) fmt::print("The revision is now {}, and all older ones are compacted.\n", revision.value);
}

}  // namespace

ScratchDirectory::ScratchDirectory(env::FileSystem& files, const std::string& parent)
    : files_(files), path_(parent + "/holdfast-restore-XXXXXX") {
  if (mkdtemp(path_.data()) == nullptr)
    throw cli::Exit{cli::kExitError, fmt::format("can't create a folder in {}: {}", parent, std::strerror(errno))};
  handle_interrupts([](int) { is_interrupted = true; });
}

ScratchDirectory::~ScratchDirectory() {
  warn_if_not_removed(files_.remove_all(path_));
  handle_interrupts(SIG_DFL);
}

std::vector<cli::Flag> BackupAccess::store_flags() {
  return {{"backup-url", &url, "`URL` or directory of the backup, as for the server"},
          {"backup-key-file", &key_file_, "`FILE` with the key, if the backup is encrypted"},
          {"history", &timeline, "`NAME` of one history of the backup"}};
}

std::vector<cli::Flag> BackupAccess::target_flags() {
  std::vector<cli::Flag> flags = {
      {"to-time", &time_, "`TIME` with its zone, such as 2026-12-25T10:00:00Z, or how long ago, such as 15m"},
      {"to-revision", &revision_, "the last `REVISION` to keep"}};
  for (cli::Flag& flag : flags) flag.default_value.clear();
  return flags;
}

backup::RestoreTarget BackupAccess::target() const {
  if (time_ != kUnset && revision_ != kUnset) refuse_flags("give either --to-time or --to-revision");
  if (revision_ != kUnset) {
    const int64_t revision = cli::parse_int(revision_, 10).value_or(0);
    if (revision <= 0) refuse_flags("--to-revision must be a number above 0");
    return {.revision = Revision(revision)};
  }
  if (time_ == kUnset) return {};
  if (const auto ago = config::parse_go_duration(time_); ago.ok() && *ago > env::Duration())
    return {.time = console.clock.unix_nanoseconds() - ago->count()};
  absl::Time time;
  if (!absl::ParseTime(absl::RFC3339_full, time_, &time, nullptr) &&
      !absl::ParseTime("%Y-%m-%d %H:%M:%E*S%Ez", time_, &time, nullptr))
    refuse_flags("--to-time must be a time with its zone, such as 2026-12-25T10:00:00Z, or how long ago, such as 15m");
  return {.time = absl::ToUnixNanos(time)};
}

bool BackupAccess::is_time_relative() const { return config::parse_go_duration(time_).ok(); }

backup::BackupReader BackupAccess::reader() {
  if (store_ == nullptr) {
    key_ = expect_value(backup::EncryptionKey::load(console.files, key_file_));
    store_ = expect_value(s3::open_store(url, {.files = console.files, .clock = console.clock, .random = random_}));
  }
  return {*store_, key_, [this, shown = console.clock.now()](const std::string& step) mutable {
            if (const env::Instant now = console.clock.now(); now - shown >= std::chrono::seconds(2)) {
              fmt::print(stderr, "{}\n", step);
              shown = now;
            }
            return is_interrupted ? absl::CancelledError("interrupted") : absl::OkStatus();
          }};
}

backup::Catalog BackupAccess::read_catalog() { return expect_value(backup::read_catalog(reader().store)); }

backup::RestoreWorkspace BackupAccess::place(const ScratchDirectory& directory) {
  return {console.wal_environment(), console.process,
          [this](const std::string& path) {
            return backend::open_lmdb_engine({.path = path, .sync = backend::Sync::no}, console.files, console.process,
                                             console.log);
          },
          directory.path()};
}

cli::Command backup_command(const std::string& format) {
  const auto options = std::make_shared<BackupOptions>();  // shared by the flags and the functions
  const auto without_arguments = [](std::function<void()> run) {
    return [run = std::move(run)](const cli::Arguments& arguments) {
      if (!arguments.empty())
        refuse_flags(fmt::format("unexpected argument {}; this command has only flags", go_quote(arguments[0])));
      run();
    };
  };
  cli::Command restore{
      .usage = "restore",
      .summary = "Make a data directory or a snapshot with the state of any moment",
      .description =
          "Make a data directory or a snapshot with the state of a moment, by default the latest. The disk needs room\n"
          "for two copies of the database. For a cluster of several members, restore all before you start one, with "
          "the\n"
          "same --initial-cluster. Members that have restored different moments refuse each other.",
      .flags = options->access.target_flags(),
      .run = without_arguments([options] { restore_backup(*options); })};
  restore.flags.emplace_back("output", &options->output, "snapshot `FILE` to create, which etcd can restore too");
  restore.flags.emplace_back("data-dir", &options->member.dir.path, "data `DIRECTORY` to create");
  restore.flags.emplace_back("keep-revision", &options->keeps_revision,
                             "neither raise the revision nor compact; clients with a cache won't notice the restore");
  for (cli::Flag& flag : new_member_flags(options->member)) restore.flags.push_back(std::move(flag));
  cli::Command command{.usage = "backup <subcommand>",
                       .summary = "List, verify and restore a continuous backup",
                       .family_flags = options->access.store_flags()};
  command.commands = {
      {.usage = "list",
       .summary = "Show the first and the last moment of each history",
       .run = without_arguments([options, &format] { list_backup(options->access, output_format(format)); })},
      {.usage = "verify",
       .summary = "Read all objects, and show which moments can be restored",
       .run = without_arguments([options] { verify_backup(options->access); })},
      std::move(restore)};
  return command;
}

}  // namespace holdfast::utl
