#include "apps/offline/backup_commands.h"

#include <csignal>
#include <cstdlib>
#include <cstring>

#include "backend/lmdb/lmdb_engine.h"
#include "backup/ownership.h"
#include "base/errors.h"
#include "base/text.h"
#include "cli/table.h"
#include "config/go_values.h"
#include "fmt/format.h"
#include "fmt/ranges.h"
#include "recovery/new_cluster.h"
#include "recovery/snapshot_file.h"
#include "s3/restore_store.h"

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

struct BackupFlags {
  BackupAccess access;
  RestoreOptions member;
  std::string output;
  uint64_t new_revision = 0;
  bool keeps_revision = false, is_trial = false;
};

backup::Catalog chosen_timelines(BackupAccess& access, bool is_key_optional) {
  backup::Catalog catalog = access.read_catalog(is_key_optional);
  if (catalog.empty()) throw cli::Exit{cli::kExitError, "there is no backup at this URL"};
  if (!access.timeline.empty())
    std::erase_if(catalog, [&](const auto& each) { return each.info.name != access.timeline; });
  if (catalog.empty()) throw cli::Exit{cli::kExitError, "there is no timeline " + access.timeline};
  return catalog;
}

void list_backup(BackupAccess& access, Format format) {
  std::string text;
  std::vector<std::string> objects;
  const backup::Catalog catalog = chosen_timelines(access, true);
  const backup::Manifest& manifest = access.manifest();
  const std::string key = manifest.key == 0 ? "none" : fmt::format("{:016x}", manifest.key);
  const auto time_text = [](int64_t time) { return time == 0 ? "unknown" : utc_text(time); };
  for (const backup::StoredTimeline& timeline : catalog) {
    const backup::Timeline& info = timeline.info;
    if (timeline.snapshots.empty()) {
      access.console.log.warn(fmt::format("{} can't be restored: {}", info.name,
                                          timeline.error.ok() ? "it has no snapshot" : message(timeline.error)));
      continue;
    }
    if (backup::end_of_chain(timeline.recent_logs, timeline.snapshots.back().end.index) < timeline.head()->end.index)
      access.console.log.warn(
          fmt::format("a log object of {} is missing; `backup verify` shows what can be restored", info.name));
    const backup::RestorePoint first = timeline.snapshots.front().reached;
    const std::string_view state = info.has_ended ? "ended" : manifest.is_contested() ? "contested" : "latest";
    const int64_t last_revision = timeline.head()->reached.revision.value;
    text += fmt::format(
        "\nTimeline {} ({})\n  Origin:    {}\n  Oldest:    revision {} at {}\n  Newest:    revision {} at {}\n  "
        "Snapshots: {}\n",
        info.name, state,
        info.parent.empty() ? info.cause : fmt::format("{}, from {}@{}", info.cause, info.parent, info.branch.value),
        first.revision.value, time_text(first.time), last_revision, time_text(timeline.last_time()),
        timeline.snapshots.size());
    objects.push_back(fmt::format(
        R"({{"timeline":"{0}","history":"{0}","state":"{1}","parent":{2},"cause":{3},"firstTime":"{4}","lastTime":"{5}",)"
        R"("firstRevision":{6},"lastRevision":{7},"snapshots":{8},"key":"{9}"}})",
        info.name, state, go_quote(info.parent), go_quote(info.cause), time_text(first.time),
        time_text(timeline.last_time()), first.revision.value, last_revision, timeline.snapshots.size(), key));
  }
  if (format == Format::json) return fmt::print("[{}]\n", fmt::join(objects, ","));
  fmt::print("Owner: {}\nKey: {}{}\nRetention: {}\n{}", fmt::join(manifest.owner.peer_urls, ","), key,
             access.reader().keys.names.empty() ? " (not given, so this list isn't authenticated)" : "",
             manifest.retention == env::Duration() ? "forever" : go_duration(manifest.retention),
             text.empty() ? "\nNo timeline can be restored.\n" : text);
}

// A replay from the previous snapshot doesn't use the newest one, so the two check each other.
void try_restore(BackupAccess& access, const backup::StoredTimeline& timeline) {
  const auto hash_from = [&](size_t snapshot) {
    backup::StoredTimeline reduced = timeline;
    reduced.snapshots = {timeline.snapshots[snapshot]};
    const backup::BackupReader reader = access.reader();
    reduced.recent_logs =
        expect_value(backup::list_logs(reader.store, reader.keys, timeline, reduced.snapshots[0].sequence)).objects;
    std::erase_if(reduced.recent_logs, [&](const auto& each) { return each.end.index > timeline.head()->end.index; });
    return expect_value(access.restore_temporarily(reduced, {}).machine->store().hash_kv(Revision(0)));
  };
  const mvcc::HashResult hash = hash_from(timeline.snapshots.size() - 1);
  fmt::print("  a trial restore of revision {} has the hash {}\n", hash.current_revision.value, hash.hash);
  if (timeline.snapshots.size() == 1) return;
  if (hash_from(timeline.snapshots.size() - 2) != hash)
    throw cli::Exit{cli::kExitError, "a replay from the previous snapshot produces different data",
                    "Compare the members with `holdfastctl doctor`."};
  fmt::print("  a replay from the previous snapshot has the same hash\n");
}

void verify_backup(BackupAccess& access, bool is_trial) {
  bool is_sound = true;
  for (const backup::StoredTimeline& timeline : chosen_timelines(access, false)) {
    const bool is_needed = !timeline.info.has_ended || !access.timeline.empty();
    const backup::Verification found = expect_value(backup::verify(access.reader(), timeline));
    fmt::print("{}: {} {} intact\n", timeline.info.name, found.objects,
               found.objects == 1 ? "object is" : "objects are");
    for (const absl::Status& fault : found.faults)
      fmt::print("  {}: {}\n", is_needed ? "error" : "warning", message(fault));
    for (const auto& [first, last] : found.ranges)
      fmt::print("  restorable from {} to {}\n", first.text(), last.text());
    is_sound = is_sound && (found.faults.empty() || !is_needed);
    if (is_trial && is_needed && found.faults.empty()) try_restore(access, timeline);
  }
  fmt::print("Not checked: {}whether the backup equals the cluster (`holdfastctl backup verify`).\n",
             is_trial ? "" : "the replay (--trial), and ");
  if (!is_sound)
    throw cli::Exit{
        cli::kExitError, "the backup has lost restore points",
        "Run `holdfastctl backup snapshot` to create a restore point that doesn't depend on older objects."};
}

// All members of a cluster must start at the same revision, but the default depends on the time.
Revision choose_revision(const BackupFlags& options, const backup::Catalog& catalog) {
  if (options.keeps_revision && options.new_revision != 0)
    refuse_flags("specify either --keep-revision or --new-revision");
  if (options.keeps_revision) return Revision(0);
  const Revision fresh = backup::revision_for_restore(
      catalog, options.access.manifest(), options.access.console.clock.unix_nanoseconds(), os::SystemRandom().next());
  if (options.new_revision == 0 && !options.member.initial_cluster.contains(',')) return fresh;
  const Revision given(static_cast<int64_t>(options.new_revision));
  if (given < backup::revision_after(catalog))
    refuse_flags(
        fmt::format("all members must start at the same unused revision; give each --new-revision={}", fresh.value));
  return given;
}

void restore_backup(BackupFlags& options) {
  BackupAccess& access = options.access;
  Console& console = access.console;
  if (options.output.empty() == options.member.dir.path.empty()) refuse_flags("specify either --data-dir or --output");
  const backup::RestoreTarget target = access.target();
  if (access.is_time_relative() && options.member.initial_cluster.contains(','))
    refuse_flags("all members must restore the same point in time; give each --to-time=" +
                 utc_text(target.time.value_or(0)));
  if (!options.output.empty() && expect_value(console.files.exists(options.output)))
    throw cli::Exit{cli::kExitError, options.output + " exists already"};
  const backup::Catalog catalog = access.read_catalog();
  const backup::StoredTimeline& timeline = *expect_value(backup::choose_timeline(catalog, access.timeline, target));
  const Revision revision = choose_revision(options, catalog);
  backup::Restored restored;
  Index last_index;
  const auto restore_into = [&](const backup::RestoreWorkspace& place) {
    restored = expect_value(backup::restore(access.reader(), place, timeline, target));
    last_index = restored.machine->state().consistent_index();
    if (!target.is_latest() && !restored.machine->has_auth())
      fmt::print(stderr, "Warning: {}.\n", backup::kRestoredWithoutAuth);
    restored.machine.reset();
  };

  if (options.output.empty()) {
    expect(create_data_directory(console, options.member, [&](cluster::MemberConfig config) {
      RETURN_IF_ERROR(console.files.create_directories(config.snap_dir()));
      const ScratchDirectory directory(console.files, config.snap_dir());
      const backup::RestoreWorkspace place = access.place(directory);
      restore_into(place);
      RETURN_IF_ERROR(console.files.rename(place.database(), config.backend_path()));
      RETURN_IF_ERROR(backup::write_backup_record(
          console.files, config.member_dir(),
          {.origin = {access.manifest().id, timeline.info.name, restored.restore_point.revision,
                      catalog.back().info.name, console.clock.unix_nanoseconds()}}));
      // The IDs are derived from the token, so neither the old members nor those from another restore point can join.
      config.initial_cluster_token += fmt::format(" {} {} {}", timeline.info.name, last_index.value, revision.value);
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
  fmt::print("Restored {} from {}, after replaying {} entries.\n", restored.restore_point.text(), timeline.info.name,
             restored.entries);
  if (revision) fmt::print("The revision is now {}, and all older ones are compacted.\n", revision.value);
}

}  // namespace

ScratchDirectory::ScratchDirectory(env::FileSystem& files, const std::string& parent)
    : files_(files), path_(parent + "/holdfast-restore-XXXXXX") {
  if (mkdtemp(path_.data()) == nullptr)
    throw cli::Exit{cli::kExitError, fmt::format("can't create a directory in {}: {}", parent, std::strerror(errno))};
  handle_interrupts([](int) { is_interrupted = true; });
}

ScratchDirectory::~ScratchDirectory() {
  warn_if_not_removed(files_.remove_all(path_));
  handle_interrupts(SIG_DFL);
}

std::vector<cli::Flag> BackupAccess::store_flags() {
  std::vector<cli::Flag> flags = {{"backup-url", &url, "backup `URL` or directory, as in the server's --backup-url"},
                                  {"backup-key-file", &key_file_, "encryption key `FILE`, if the backup is encrypted"},
                                  {"timeline", &timeline, "use only the backup timeline `NAME`"},
                                  {"history", &timeline, "the former name of --timeline"}};
  flags.back().hidden = true;
  return flags;
}

std::vector<cli::Flag> BackupAccess::target_flags() {
  std::vector<cli::Flag> flags = {
      {"to-time", &time_, "target `TIME`: an RFC 3339 time such as 2026-12-25T10:00:00Z, or an age such as 15m"},
      {"to-revision", &revision_, "target `REVISION`, which is the last one to keep"}};
  for (cli::Flag& flag : flags) flag.default_value.clear();
  return flags;
}

std::optional<int64_t> BackupAccess::parse_time_or_age(const std::string& text) const {
  const auto age = config::parse_go_duration(text);
  return age.ok() && *age > env::Duration() ? console.clock.unix_nanoseconds() - age->count()
                                            : backup::parse_time(text);
}

backup::RestoreTarget BackupAccess::target() const {
  if (time_ != kUnset && revision_ != kUnset) refuse_flags("specify either --to-time or --to-revision");
  if (revision_ != kUnset) {
    const int64_t revision = cli::parse_int(revision_, 10).value_or(0);
    if (revision <= 0) refuse_flags("--to-revision must be a number above 0");
    return {.revision = Revision(revision)};
  }
  if (time_ == kUnset) return {};
  const std::optional<int64_t> time = parse_time_or_age(time_);
  if (!time)
    refuse_flags("--to-time must be a time with a time zone, such as 2026-12-25T10:00:00Z, or an age, such as 15m");
  return {.time = time};
}

bool BackupAccess::is_time_relative() const { return config::parse_go_duration(time_).ok(); }

absl::Status BackupAccess::show_progress(const std::string& step) {
  if (const env::Instant now = console.clock.now(); now - shown_at_ >= std::chrono::seconds(2)) {
    fmt::print(stderr, "{}\n", step);
    shown_at_ = now;
  }
  return is_interrupted ? absl::CancelledError("interrupted") : absl::OkStatus();
}

backup::BackupReader BackupAccess::reader() {
  return {*store_, repository_.keys, [this](const std::string& step) { return show_progress(step); }};
}

// A named timeline needs no lineage, so an older manifest is good enough.
backup::Catalog BackupAccess::read_catalog(bool is_key_optional) {
  using enum backup::Trust;
  const backup::UserKeys keys = expect_value(backup::load_keys(console.files, key_file_));
  if (store_ == nullptr)
    store_ = expect_value(
        s3::open_restore_store(url, {.files = console.files, .clock = console.clock, .random = random_},
                               [this](const std::string& error) { return show_progress("retrying: " + error); }));
  auto opened = backup::open_repository(*store_, keys, is_key_optional && keys.empty() ? unverified : newest);
  if (backup::is_unusable(opened.status()) && !timeline.empty()) {
    console.log.warn(fmt::format("{}. Trying an older manifest, which may lack timelines and their revisions",
                                 message(opened.status())));
    opened = backup::open_repository(*store_, keys, readable);
  }
  repository_ = expect_value(std::move(opened));
  return backup::read_catalog(*store_, repository_);
}

backup::Restored BackupAccess::restore_temporarily(const backup::StoredTimeline& stored,
                                                   const backup::RestoreTarget& to,
                                                   const backup::ReplayOptions& options) {
  const char* const temporary = std::getenv("TMPDIR");
  const ScratchDirectory directory(console.files, temporary != nullptr && *temporary != 0 ? temporary : "/tmp");
  return expect_value(backup::restore(reader(), place(directory), stored, to, options));
}

backup::RestoreWorkspace BackupAccess::place(const ScratchDirectory& directory) {
  return {console.wal_environment(), console.process,
          [this](const std::string& path) {
            return backend::open_lmdb_engine({.path = path, .sync = backend::Sync::no}, console.files, console.process,
                                             console.log);
          },
          directory.path()};
}

std::function<void(const cli::Arguments&)> without_arguments(std::function<void()> run) {
  return [run = std::move(run)](const cli::Arguments& arguments) {
    if (!arguments.empty())
      refuse_flags(fmt::format("unexpected argument {}; this command has only flags", go_quote(arguments[0])));
    run();
  };
}

cli::Command backup_command(const std::string& format) {
  const auto options = std::make_shared<BackupFlags>();  // shared by the flags and the functions
  cli::Command restore{
      .usage = "restore",
      .summary = "Restore a data directory or a snapshot to a point in time",
      .description =
          "Point-in-time recovery: create a data directory or a snapshot file with the state at a time or revision "
          "(default: the latest). The backup isn't changed. The disk needs space for two copies of the database.\n\n"
          "For a multi-member cluster, restore every member with the same --initial-cluster and --new-revision before "
          "you start any of them.",
      .flags = options->access.target_flags(),
      .run = without_arguments([options] { restore_backup(*options); })};
  restore.flags.emplace_back("output", &options->output, "snapshot `FILE` to create, which etcd can restore too");
  restore.flags.emplace_back("data-dir", &options->member.dir.path, "data `DIRECTORY` to create");
  restore.flags.emplace_back("keep-revision", &options->keeps_revision,
                             "don't raise the revision or compact; clients with a cache won't notice the restore");
  restore.flags.emplace_back(
      "new-revision", &options->new_revision, 0, INT64_MAX / 4,
      "first `REVISION` of the new cluster; the default is one that no earlier restore has used");
  for (cli::Flag& flag : new_member_flags(options->member)) restore.flags.push_back(std::move(flag));
  cli::Command command{.usage = "backup <subcommand>",
                       .summary = "List, verify and restore a continuous backup",
                       .family_flags = options->access.store_flags()};
  command.commands = {
      {.usage = "list",
       .summary = "Show the backup's owner and the restorable range of each timeline",
       .run = without_arguments([options, &format] { list_backup(options->access, output_format(format)); })},
      {.usage = "verify",
       .summary = "Verify all backup objects, and show what can be restored",
       .flags = {{"trial", &options->is_trial,
                  "also restore the latest state in $TMPDIR from two snapshots, and compare the hashes"}},
       .run = without_arguments([options] { verify_backup(options->access, options->is_trial); })},
      {.usage = "new-revision",
       .summary = "Print an unused revision, for restoring several members",
       .run = without_arguments(
           [options] { fmt::print("{}\n", choose_revision(*options, options->access.read_catalog()).value); })},
      std::move(restore)};
  return command;
}

}  // namespace holdfast::utl
