#include "apps/offline/backup_commands.h"

#include <csignal>
#include <cstdlib>
#include <cstring>

#include "absl/cleanup/cleanup.h"
#include "apps/offline/snapshot_commands.h"
#include "backend/lmdb/lmdb_engine.h"
#include "backup/manifestless_import.h"
#include "base/errors.h"
#include "base/quantities.h"
#include "base/quoting.h"
#include "base/text.h"
#include "cli/table.h"
#include "fmt/format.h"
#include "fmt/ranges.h"
#include "net/system_name_resolver.h"
#include "offline/backup_checks.h"
#include "offline/point_in_time.h"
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
  offline::PointInTimeOptions restore;
  std::string into;
  bool is_trial = false, skips_unreadable = false;
};

void list_backup(BackupAccess& access, Format format) {
  std::string text;
  std::vector<std::string> objects;
  const backup::Catalog catalog =
      expect_value(offline::select_timelines(expect_value(access.open(BackupAccess::Key::optional)), access.timeline));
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
        info.name, state, json_quote(info.parent), json_quote(info.cause), time_text(first.time),
        time_text(timeline.last_time()), first.revision.value, last_revision, timeline.snapshots.size(), key));
  }
  if (text.empty())
    for (const backup::StoredTimeline& timeline : catalog) expect(timeline.error);
  if (format == Format::json) return fmt::print("[{}]\n", fmt::join(objects, ","));
  fmt::print("Owner: {}\nKey: {}{}\nRetention: {}\n{}",
             escape_controls(fmt::format("{}", fmt::join(manifest.owner.peer_urls, ","))), key,
             access.reader().keys.names.empty() ? " (not given, so this list isn't authenticated)" : "",
             manifest.retention == env::Duration() ? "forever" : go_duration(manifest.retention),
             text.empty() ? "\nNo timeline can be restored.\n" : escape_controls(text, "\n"));
}

void restore_backup(BackupAccess& access, offline::PointInTimeOptions options) {
  if (options.output.empty() == options.member.dir.path.empty()) refuse_flags("specify either --data-dir or --output");
  options.timeline = access.timeline;
  options.target = access.target();
  if (access.is_time_relative() && options.member.initial_cluster.contains(','))
    refuse_flags("all members must restore the same point in time; give each --to-time=" +
                 utc_text(options.target.time.value_or(0)));
  net::SystemNameResolver names;
  expect(offline::restore_backup(access.console.environment(), names, access, options));
}

void print_new_revision(BackupAccess& access) {
  const backup::Catalog catalog = expect_value(access.read_catalog());
  fmt::print(
      "{}\n",
      expect_value(offline::choose_revision(access.console.environment(), {}, catalog, access.manifest())).value);
}

}  // namespace

std::vector<cli::Flag> BackupAccess::store_flags() {
  return {{"backup-url", &url, "backup `URL` or directory, as in the server's --backup-url"},
          {"backup-key-file", &key_file_, "encryption key `FILE`, if the backup is encrypted"},
          {"timeline", &timeline, "use only the backup timeline `NAME`"}};
}

std::vector<cli::Flag> BackupAccess::target_flags() {
  std::vector<cli::Flag> flags = {
      {"to-time", &time_, "target `TIME`: an RFC 3339 time such as 2026-12-25T10:00:00Z, or an age such as 15m"},
      {"to-revision", &revision_, "target `REVISION`, which is the last one to keep"}};
  for (cli::Flag& flag : flags) flag.default_value.clear();
  return flags;
}

absl::StatusOr<int64_t> BackupAccess::parse_time_or_age(const std::string& text) const {
  return holdfast::parse_time_or_age(text, console.clock.unix_nanoseconds());
}

backup::RestoreTarget BackupAccess::target() const {
  if (time_ != kUnset && revision_ != kUnset) refuse_flags("specify either --to-time or --to-revision");
  if (revision_ != kUnset) {
    const int64_t revision = cli::parse_int(revision_, 10).value_or(0);
    if (revision <= 0) refuse_flags("--to-revision must be a number above 0");
    return {.revision = Revision(revision)};
  }
  if (time_ == kUnset) return {};
  const absl::StatusOr<int64_t> time = parse_time_or_age(time_);
  if (!time.ok())
    refuse_flags(fmt::format("--to-time must be a time, or an age such as 15m: {}", message(time.status())));
  return {.time = *time};
}

bool BackupAccess::is_time_relative() const { return parse_time_or_age(time_).ok() && !parse_time(time_).ok(); }

absl::Status BackupAccess::show_progress(const std::string& step) {
  if (const env::Instant now = console.clock.now(); now - shown_at_ >= std::chrono::seconds(2)) {
    fmt::print(stderr, "{}\n", escape_controls(step));
    shown_at_ = now;
  }
  return is_interrupted ? absl::CancelledError("interrupted") : absl::OkStatus();
}

backup::BackupReader BackupAccess::reader() {
  return {*store_, repository_.keys, [this](const std::string& step) { return show_progress(step); }};
}

// A named timeline needs no lineage, so an older manifest is good enough.
absl::StatusOr<backup::Catalog> BackupAccess::open(Key key) {
  using enum backup::Trust;
  ASSIGN_OR_RETURN(const backup::UserKeys keys, backup::load_keys(console.files, key_file_));
  if (store_ == nullptr) {
    ASSIGN_OR_RETURN(store_, s3::open_restore_store(
                                 url, {.files = console.files, .clock = console.clock, .random = console.random},
                                 [this](const std::string& error) { return show_progress("retrying: " + error); }));
  }
  auto opened = backup::open_repository(*store_, keys, key == Key::optional && keys.empty() ? unverified : newest);
  if (backup::is_final(opened.status()) && !timeline.empty()) {
    console.log.warn(fmt::format("{}. Trying an older manifest, which may lack timelines and their revisions",
                                 message(opened.status())));
    opened = backup::open_repository(*store_, keys, readable);
  }
  ASSIGN_OR_RETURN(repository_, std::move(opened));
  return backup::read_catalog(*store_, repository_);
}

void BackupAccess::import(const std::string& into, bool skips_unreadable) {
  if (!timeline.empty()) refuse_flags("an import has no --timeline; it converts the whole backup");
  const s3::StoreParts parts{.files = console.files, .clock = console.clock, .random = console.random};
  const auto source = expect_value(s3::open_restore_store(
      url, parts, [this](const std::string& error) { return show_progress("retrying: " + error); }));
  const auto destination = expect_value(s3::open_store(into.empty() ? url : into, parts));
  os::SystemSecretRandom secrets;
  backup::BackupImport job{.source = *source,
                           .target = *destination,
                           .keys = expect_value(backup::load_keys(console.files, key_file_)),
                           .random = secrets,
                           .now = console.clock.unix_nanoseconds(),
                           .progress = [this](const std::string& step) { return show_progress(step); }};
  if (skips_unreadable) job.on_unreadable = [this](const absl::Status& why) { console.log.warn(message(why)); };
  const backup::Imported imported = expect_value(backup::import_manifestless(job));
  for (const backup::Timeline& each : imported.timelines) fmt::print("Timeline {}: {}\n", each.name, each.cause);
  if (imported.incomplete.empty())
    fmt::print("The import is complete.\n");
  else
    fmt::print(
        "The repository lacks objects of {}. Keep the old directories: once those objects are readable, you can "
        "import everything into an unused URL with --into.\n",
        fmt::join(imported.incomplete, ", "));
  fmt::print(
      "To let the cluster continue this backup, make sure that its --backup-url names this repository, and run "
      "`holdfastctl backup adopt`.\n");
}

absl::StatusOr<backup::Restored> BackupAccess::restore_temporarily(const backup::StoredTimeline& stored,
                                                                   const backup::RestoreTarget& to,
                                                                   const backup::ReplayOptions& options) {
  const char* const temporary = std::getenv("TMPDIR");
  absl::StatusOr<backup::Restored> restored;
  RETURN_IF_ERROR(in_workspace(temporary != nullptr && *temporary != 0 ? temporary : "/tmp", [&](const auto& place) {
    restored = backup::restore(reader(), place, stored, to, options);
    return restored.status();
  }));
  return restored;
}

absl::Status BackupAccess::in_workspace(const std::string& parent,
                                        absl::FunctionRef<absl::Status(const backup::RestoreWorkspace&)> work) {
  std::string directory = parent + "/holdfast-restore-XXXXXX";
  if (mkdtemp(directory.data()) == nullptr)
    return absl::UnknownError(fmt::format("can't create a directory in {}: {}", parent, std::strerror(errno)));
  handle_interrupts([](int) { is_interrupted = true; });
  const absl::Cleanup remove = [&] {
    console.environment().warn_if_not_removed(console.files.remove_all(directory));
    handle_interrupts(SIG_DFL);
  };
  const auto open_engine = [this](const std::string& path) {
    return backend::open_lmdb_engine({.path = path, .sync = backend::Sync::no}, console.files, console.process,
                                     console.log);
  };
  return work({console.environment().wal_environment(), console.process, open_engine, directory});
}

std::function<void(const cli::Arguments&)> without_arguments(std::function<void()> run) {
  return [run = std::move(run)](const cli::Arguments& arguments) {
    if (!arguments.empty())
      refuse_flags(fmt::format("unexpected argument {}; this command has only flags", quote_text(arguments[0])));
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
          "The users, roles and passwords are the latest in the backup, so that revoked access stays revoked.\n\n"
          "For a multi-member cluster, restore every member with the same --initial-cluster and --new-revision before "
          "you start any of them.",
      .flags = options->access.target_flags(),
      .run = without_arguments([options] { restore_backup(options->access, options->restore); })};
  restore.flags.emplace_back("output", &options->restore.output,
                             "snapshot `FILE` to create, which etcd can restore too");
  restore.flags.emplace_back("data-dir", &options->restore.member.dir.path, "data `DIRECTORY` to create");
  restore.flags.emplace_back("keep-revision", &options->restore.keeps_revision,
                             "don't raise the revision or compact; clients with a cache won't notice the restore");
  restore.flags.emplace_back("old-users", &options->restore.restores_old_users,
                             "restore the users, roles and passwords of the restore point, even those revoked later");
  restore.flags.emplace_back(
      "new-revision", &options->restore.new_revision, 0, INT64_MAX / 4,
      "first `REVISION` of the new cluster; the default is one that no earlier restore has used");
  for (cli::Flag& flag : new_member_flags(options->restore.member)) restore.flags.push_back(std::move(flag));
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
       .run = without_arguments([options] {
         BackupAccess& access = options->access;
         expect(offline::verify_backup(access.console.environment(), access, access.timeline,
                                       options->is_trial ? offline::Trial::yes : offline::Trial::no));
       })},
      {.usage = "import",
       .summary = "Convert a backup that has no manifest",
       .flags = {{"into", &options->into, "write the repository to this unused `URL`"},
                 {"skip-unreadable", &options->skips_unreadable,
                  "leave out objects that are corrupt, are missing or have another key"}},
       .run = without_arguments([options] { options->access.import(options->into, options->skips_unreadable); })},
      {.usage = "new-revision",
       .summary = "Print an unused revision, for restoring several members",
       .run = without_arguments([options] { print_new_revision(options->access); })},
      std::move(restore)};
  return command;
}

}  // namespace holdfast::utl
