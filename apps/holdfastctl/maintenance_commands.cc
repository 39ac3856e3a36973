#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cstring>
#include <memory>

#include "apps/holdfastctl/ctl_commands.h"
#include "apps/holdfastctl/terminal.h"
#include "apps/offline/snapshot_commands.h"
#include "base/errors.h"
#include "base/quoting.h"
#include "base/text.h"
#include "doctor/diagnosis.h"
#include "fmt/format.h"
#include "fmt/ranges.h"
#include "kv_syntax/kv_requests.h"
#include "os/posix_file_system.h"

namespace holdfast::ctl {

namespace {

std::string alarms_text(const pb::AlarmResponse& response) {
  std::string text;
  for (const pb::AlarmMember& alarm : response.alarms())
    text += fmt::format("memberID:{} alarm:{}\n", alarm.memberid(), pb::AlarmType_Name(alarm.alarm()));
  return text;
}

void list_alarms(CommandContext& session, const cli::Arguments& arguments) {
  if (!arguments.empty()) refuse_arguments("alarm list command accepts no arguments");
  session.show(pb::AlarmRequest(), alarms_text);
}

// Disarms each alarm that is active, and shows them.
void disarm(CommandContext& session, const cli::Arguments& arguments) {
  if (!arguments.empty()) refuse_arguments("alarm disarm command accepts no arguments");
  require_format<pb::AlarmResponse>(session.format());
  const pb::AlarmResponse active = session.call(pb::AlarmRequest());
  pb::AlarmResponse all;
  for (const pb::AlarmMember& alarm : active.alarms()) {
    pb::AlarmRequest request;
    request.set_action(pb::AlarmRequest::DEACTIVATE);
    request.set_memberid(alarm.memberid());
    request.set_alarm(alarm.alarm());
    all.mutable_alarms()->MergeFrom(session.call(request).alarms());
  }
  session.print(all, [&] { return alarms_text(all); });
}

void defragment(CommandContext& session, bool cluster) {
  const std::vector<std::string> endpoints = session.endpoints(cluster);
  session.client();
  int failures = 0;
  for (size_t i = 0; i < endpoints.size(); ++i) {
    const auto began = std::chrono::steady_clock::now();
    absl::Status done;
    {
      ProgressLine progress;
      progress.show(fmt::format("Defragmenting {} ({} of {})", escape_controls(endpoints[i]), i + 1, endpoints.size()));
      done =
          session.client()
              .call(pb::DefragmentRequest(), {.timeout = session.options().command_timeout, .endpoint = endpoints[i]})
              .status();
    }
    const std::string took = go_duration(std::chrono::steady_clock::now() - began);
    if (done.ok()) {
      write(fmt::format("Finished defragmenting etcd member[{}]. took {}\n", shown(endpoints[i]), took));
      continue;
    }
    ++failures;
    fmt::print(stderr, "Failed to defragment etcd member[{}]. took {}. ({})\n", escape_controls(endpoints[i]), took,
               error_text(done));
    if (const std::string reason = client::connection_error(done); !reason.empty())
      fmt::print(stderr, "Can't connect: {}\n", escape_controls(reason));
    else if (absl::IsDeadlineExceeded(done))
      fmt::print(stderr, "The member continues to defragment. For a large database, raise --command-timeout.\n");
  }
  if (failures > 0) throw cli::Exit{cli::kExitError, "", ""};
}

void move_leader(CommandContext& session, const cli::Arguments& arguments) {
  if (arguments.size() != 1) refuse_arguments("move-leader command needs 1 argument");
  const auto target = cli::parse_uint(hex_member_id(arguments[0]), 16);
  if (!target.ok()) refuse_arguments(std::string(message(target.status())), "Run `member list` to see the IDs.");
  require_format<pb::MoveLeaderResponse>(session.format());
  client::CallOptions options = session.short_call();
  const std::vector<std::string> endpoints = session.options().endpoints;
  absl::Status failure;
  size_t failures = 0;
  for (const std::string& endpoint : endpoints) {
    options.endpoint = endpoint;
    const auto response = session.client().call(pb::StatusRequest(), options);
    if (!response.ok()) {
      failure = response.status();
      if (++failures == endpoints.size()) session.fail(failure);
      fmt::print(stderr, "Skipping {}: {}\n", endpoint, error_text(failure));
      continue;
    }
    const pb::StatusResponse& status = *response;
    if (status.leader() != status.header().member_id()) continue;
    pb::MoveLeaderRequest request;
    request.set_targetid(*target);
    const auto moved = session.value(session.client().call(request, options));
    return session.print(
        moved, [&] { return fmt::format("Leadership transferred from {:x} to {:x}\n", status.leader(), *target); });
  }
  refuse_arguments(fmt::format("no leader endpoint given at [{}]", fmt::join(endpoints, " ")),
                   "List all members in --endpoints.");
}

void downgrade(CommandContext& session, pb::DowngradeRequest::DowngradeAction action, const std::string& version,
               std::string_view name) {
  pb::DowngradeRequest request;
  request.set_action(action);
  request.set_version(version);
  session.show(request, [&](const pb::DowngradeResponse& response) {
    return fmt::format("Downgrade {} success, cluster version {}\n", name, response.version());
  });
}

std::string target_version(const cli::Arguments& arguments) {
  if (arguments.empty()) refuse_arguments("TARGET_VERSION not provided");
  if (arguments.size() > 1) refuse_arguments("too many arguments");
  if (arguments[0].empty()) refuse_arguments("target version not provided");
  return arguments[0];
}

}  // namespace

cli::Command alarm_command(CommandContext& session) {
  cli::Command command;
  command.usage = "alarm <subcommand>";
  command.summary = "List and disarm alarms";
  command.group = kClusterGroup;
  command.commands = {
      {.usage = "disarm",
       .summary = "Disarm all alarms",
       .run = [&session](const cli::Arguments& arguments) { disarm(session, arguments); }},
      {.usage = "list",
       .summary = "List all alarms",
       .run = [&session](const cli::Arguments& arguments) { list_alarms(session, arguments); }},
  };
  return command;
}

cli::Command defrag_command(CommandContext& session) {
  const auto cluster = std::make_shared<bool>(false);  // shared by the flag and the function
  cli::Command command;
  command.usage = "defrag";
  command.summary = "Return unused database space to the file system";
  command.description =
      "Defragment the database of each endpoint, one at a time, to return unused space to the file system.";
  command.group = kClusterGroup;
  command.flags = {{"cluster", cluster.get(), "defragment all members of the cluster instead of --endpoints"}};
  command.run = [&session, cluster](const cli::Arguments&) { defragment(session, *cluster); };
  return command;
}

cli::Command move_leader_command(CommandContext& session) {
  cli::Command command;
  command.usage = "move-leader <transferee-member-id>";
  command.summary = "Transfer leadership to another member";
  command.group = kClusterGroup;
  command.run = [&session](const cli::Arguments& arguments) { move_leader(session, arguments); };
  command.complete = [&session](const cli::Arguments&, const std::string&) { return list_members(session); };
  return command;
}

cli::Command downgrade_command(CommandContext& session) {
  cli::Command command;
  command.usage = "downgrade <TARGET_VERSION>";
  command.summary = "Prepare the cluster for an older minor version of etcd";
  command.group = kClusterGroup;
  command.commands = {
      {.usage = "validate <TARGET_VERSION>",
       .summary = "Check that the cluster can be downgraded",
       .run =
           [&session](const cli::Arguments& arguments) {
             downgrade(session, pb::DowngradeRequest::VALIDATE, target_version(arguments), "validate");
           }},
      {.usage = "enable <TARGET_VERSION>",
       .summary = "Begin a downgrade",
       .run =
           [&session](const cli::Arguments& arguments) {
             downgrade(session, pb::DowngradeRequest::ENABLE, target_version(arguments), "enable");
           }},
      {.usage = "cancel",
       .summary = "Cancel the current downgrade",
       .run = [&session](const cli::Arguments&) { downgrade(session, pb::DowngradeRequest::CANCEL, "", "cancel"); }},
  };
  return command;
}

namespace {

[[noreturn]] void fail(std::string error, std::string advice = "") {
  throw cli::Exit{cli::kExitInterrupted, std::move(error), std::move(advice)};
}

void expect(const absl::Status& status, std::string_view what) {
  if (!status.ok()) fail(fmt::format("{}: {}", what, message(status)));
}

// Removes the incomplete file, unless it was renamed.
class PartFile {
 public:
  explicit PartFile(const std::string& target) : path_(target + ".part") {
    expect(files_.remove_all(path_), "could not replace " + path_);
    auto file = files_.open(path_, env::OpenMode::create);
    if (!file.ok()) fail(fmt::format("could not open {} ({})", path_, message(file.status())));
    file_ = *std::move(file);
  }
  ~PartFile() {
    if (file_) (void)files_.remove(path_);
  }
  PartFile(const PartFile&) = delete;

  void write(std::string_view bytes) {
    expect(env::write_gradually(*file_, size_, bytes), "could not write snapshot");
    size_ += bytes.size();
  }

  // A member without checksums, such as etcd, sends what it has. A proxy may have asked another member for the snapshot
  // than for the revision.
  void check(Revision acknowledged) {
    utl::Console console;
    const auto database = backend::open_database_file(files_, path_);
    const absl::Status status =
        database.ok() ? recovery::check_records(console.environment(), **database) : database.status();
    if (absl::IsDataLoss(status))
      fail(fmt::format("the snapshot couldn't be restored: {}", message(status)), "Save one from another member.");
    if (database.ok() && !recovery::has_reached(**database, acknowledged).value_or(true))
      fail(fmt::format("the snapshot lacks acknowledged writes: the cluster had reached revision {}",
                       acknowledged.value),
           "Set --endpoints to a member instead of a proxy or a load balancer.");
  }

  void rename(const std::string& target) {
    expect(file_->sync(), "could not fsync snapshot");
    if (const absl::Status renamed = files_.rename(path_, target); !renamed.ok())
      fail(fmt::format("could not rename {} to {} ({})", path_, target, message(renamed)));
    file_.reset();
    expect(files_.sync_directory(env::parent_of(target)), "could not fsync directory");
  }

 private:
  os::PosixFileSystem files_;
  const std::string path_;
  std::unique_ptr<env::File> file_;
  uint64_t size_ = 0;
};

// Returns true if the snapshot can't be written under another name first: for "-", a pipe, a device and /dev/stdout.
bool is_stream(const std::string& path) {
  struct stat target{}, link{}, out{};
  if (path == "-") return true;
  if (stat(path.c_str(), &target) != 0 || S_ISDIR(target.st_mode)) return false;
  const bool is_stdout = lstat(path.c_str(), &link) == 0 && S_ISLNK(link.st_mode) && fstat(STDOUT_FILENO, &out) == 0 &&
                         out.st_dev == target.st_dev && out.st_ino == target.st_ino;
  return !S_ISREG(target.st_mode) || is_stdout || path.starts_with("/dev/fd/");
}

// Waits until the member has applied every acknowledged write. Returns a revision that the snapshot must have.
Revision wait_until_current(CommandContext& session) {
  pb::RangeRequest request;
  request.set_key("health");
  request.set_count_only(true);
  const auto read = session.client().call(request, session.short_call());
  if (read.ok()) return Revision(read->header().revision());
  const absl::Status& status = read.status();
  if (is(status, EtcdError::permission_denied)) {  // a member checks that after it has caught up
    const auto member = session.client().call(pb::StatusRequest(), session.short_call());
    return Revision(member.value_or(pb::StatusResponse()).header().revision());
  }
  if (doctor::is_refusal(status) || !client::connection_error(status).empty())
    session.fail(status, cli::kExitInterrupted);
  fail(fmt::format("can't confirm that this member has every acknowledged write: {}", error_text(status)),
       "Choose a voting member that has a quorum. To save this member's data as it is, add --consistency=s.");
}

// Passes the chunks of a snapshot to `take`, and checks their hash. Returns the server's version, if it reports it.
std::string download(CommandContext& session, const std::function<void(std::string_view)>& take) {
  // A server may need minutes for the first chunk of a large database.
  constexpr env::Duration kSilenceMax = std::chrono::minutes(10);
  // Without --command-timeout, a large database may take as long as it needs.
  auto stream =
      session.client().snapshot(session.is_set("command-timeout") ? session.short_call() : client::CallOptions());
  pb::SnapshotResponse piece;
  std::string version;
  uint64_t bytes = 0;
  {
    ProgressLine progress;
    while (stream.next(piece, kSilenceMax)) {
      if (!piece.version().empty()) version = piece.version();
      take(piece.blob());
      bytes += piece.blob().size();
      progress.show(fmt::format("{} of {}", human_bytes(static_cast<int64_t>(bytes)),
                                human_bytes(static_cast<int64_t>(bytes + piece.remaining_bytes()))));
    }
  }
  const absl::Status status = stream.status();
  if (absl::IsDataLoss(status) && bytes > 0) fail(std::string(message(status)), "Try again.");
  if (!status.ok()) session.fail(status, cli::kExitInterrupted);
  return version;
}

void save_to_stream(CommandContext& session, const std::string& path) {
  const int out = path == "-" ? STDOUT_FILENO : open(path.c_str(), O_WRONLY | O_CLOEXEC | O_TRUNC);
  if (out < 0) fail(fmt::format("could not open {} ({})", path, std::strerror(errno)));
  if (cli::was_closed(STDOUT_FILENO) && (path == "-" || path.starts_with("/dev/") || path.starts_with("/proc/")))
    fail("the standard output is closed");
  if (isatty(out) == 1) fail("refusing to write a snapshot to a terminal", "Specify a file, or use a pipe.");
  download(session, [out](std::string_view bytes) {
    while (!bytes.empty()) {
      const ssize_t written = ::write(out, bytes.data(), bytes.size());
      if (written < 0 && errno != EINTR) fail(fmt::format("could not write snapshot: {}", std::strerror(errno)));
      bytes.remove_prefix(static_cast<size_t>(std::max<ssize_t>(written, 0)));
    }
  });
  if (fsync(out) != 0 && errno != EINVAL && errno != EROFS)
    fail(fmt::format("could not fsync snapshot: {}", std::strerror(errno)));
  fmt::print(stderr, "Snapshot written. Its checksum is valid; run `snapshot status` to verify its records too.\n");
}

// A snapshot has no timeout, but a member must respond.
void require_response(CommandContext& session) {
  const absl::Status status = session.client().call(pb::StatusRequest(), session.short_call()).status();
  if (absl::IsDeadlineExceeded(status)) session.fail(status, cli::kExitInterrupted);
  fmt::print(stderr, "With --consistency=s, the snapshot may lack acknowledged writes.\n");
}

void save(CommandContext& session, const std::string& consistency, const cli::Arguments& arguments) {
  if (arguments.size() != 1) refuse_arguments("snapshot save expects one argument <filename>");
  const std::vector<std::string>& endpoints = session.options().endpoints;
  if (endpoints.size() != 1)
    fail(fmt::format("snapshot must be requested to one selected node, not multiple [{}]", fmt::join(endpoints, " ")),
         "Choose one with --endpoints.");
  const bool may_be_stale = kv_syntax::is_serializable(consistency);
  if (may_be_stale) require_response(session);
  const Revision acknowledged = may_be_stale ? Revision(0) : wait_until_current(session);
  if (is_stream(arguments[0])) return save_to_stream(session, arguments[0]);
  PartFile part(arguments[0]);
  const std::string version = download(session, [&](std::string_view bytes) { part.write(bytes); });
  part.check(acknowledged);
  part.rename(arguments[0]);
  write(fmt::format("Snapshot saved at {}\n{}", shown(arguments[0]),
                    version.empty() ? "" : fmt::format("Server version {}\n", shown(version))));
}

// As in etcdctl 3.5, the last release with this command: the "keys" are all records, and there is no version.
void show_snapshot(CommandContext& session, const cli::Arguments& arguments) {
  const std::string& file = utl::only_file(arguments, "snapshot status");
  const utl::Format format = utl::output_format(session.options().format);
  utl::Console console;
  auto status = recovery::snapshot_status(console.environment(), file);
  utl::expect(status.status());
  status->total_keys = status->records;
  std::vector<utl::Value> values = utl::values_of(*status);
  values.pop_back();
  write(utl::render(format, values));
}

}  // namespace

cli::Command snapshot_command(CommandContext& session) {
  const auto consistency = std::make_shared<std::string>("l");  // shared by the flag and the function
  cli::Command command;
  command.usage = "snapshot <subcommand>";
  command.summary = "Save, verify or restore a snapshot";
  command.group = kClusterGroup;
  command.commands = {
      {.usage = "save <filename>",
       .summary = "Save a snapshot of a member's database to a file",
       .description =
           "Save a snapshot of one member's database, with every write that was acknowledged before the command began. "
           "You can restore it with holdfastutl or etcdutl. The file gets "
           "its final name only after it is complete and verified. Use - as the file name to write to standard output.",
       .flags = {{"consistency", consistency.get(),
                  "l (linearizable) or s (serializable: needs no quorum and works on a learner, possibly stale)"}},
       .run = [&session, consistency](const cli::Arguments& arguments) { save(session, *consistency, arguments); }},
      utl::restore_command(session.program()),
      {.usage = "status <filename>",
       .summary = "Check a snapshot and show its hash, revision, number of records and size",
       .run = [&session](const cli::Arguments& arguments) { show_snapshot(session, arguments); }}};
  return command;
}

}  // namespace holdfast::ctl
