#include "datadir/member_identity.h"

#include <algorithm>

#include "absl/strings/cord.h"
#include "base/coverage_probe.h"
#include "base/errors.h"
#include "cluster/desired_members.h"
#include "cluster/member_status.h"
#include "datadir/file_names.h"
#include "fmt/format.h"
#include "raft/raftpb.h"
#include "wal/record.h"
#include "wal/replay.h"

namespace holdfast::datadir {

namespace {

constexpr char kNeedsNewIdPayload[] = "holdfast/needs-new-id";

std::string next_id_path(const cluster::MemberConfig& config) {
  return config.data_dir + "/" + std::string(kNextIdFile);
}

std::string start_over_path(const cluster::MemberConfig& config) {
  return config.data_dir + "/" + std::string(kStartOverFile);
}

constexpr size_t kIdDigits = 16;

// Follows the ID in its file.
std::string machine_digest(const cluster::MemberConfig& config) {
  return " " + cluster::token_digest(fmt::format("{}={}", config.name, fmt::join(config.advertise_peer_urls, ",")));
}

std::string read_next_id_file(env::FileSystem& files, const cluster::MemberConfig& config) {
  return env::read_file(files, next_id_path(config), 4 * kIdDigits).value_or("");
}

MemberId next_id_in(std::string_view stored) {
  return stored.size() < kIdDigits ? MemberId()
                                   : membership::parse_member_key(stored.substr(0, kIdDigits)).value_or(MemberId());
}

bool is_valid(MemberId id) { return id && !raft::is_local_target(id); }

absl::Status remove_durably(env::FileSystem& files, const std::string& path) {
  const absl::StatusOr<bool> exists = files.exists(path);
  if (!exists.value_or(false)) return exists.status();
  RETURN_IF_ERROR(files.remove(path));
  return files.sync_directory(env::parent_of(path));
}

// Keeps files of other programs, and the directories that have any. What can't be deleted only takes space.
void delete_earlier(env::FileSystem& files, const cluster::MemberConfig& config, const std::string& parent,
                    const std::string& current) {
  for (const std::string& directory : files.list(parent).value_or(std::vector<std::string>())) {
    if (!directory.starts_with(kSetAsidePrefix) || directory == current) continue;
    if (has_marker(files, {.data_dir = config.data_dir + "/" + directory}, Marker::contradicted).value_or(true))
      continue;
    for (const char* part : {"/member/wal", "/member/snap", "/member", ""}) {
      const std::string path = fmt::format("{}/{}{}", parent, directory, part);
      if (remove_member_files(files, path).ok()) files.remove(path).IgnoreError();  // fails if other files remain
    }
  }
}

absl::Status move_log(env::FileSystem& files, const std::string& from, const std::string& to) {
  if (!files.exists(from).value_or(true)) return absl::OkStatus();
  const auto names = files.list(from);
  RETURN_IF_ERROR(names.status());
  for (const std::string& name : *names) {
    if (!name.ends_with(".wal")) continue;
    RETURN_IF_ERROR(files.create_directories(to));
    RETURN_IF_ERROR(env::rename_durably(files, fmt::format("{}/{}", from, name), fmt::format("{}/{}", to, name)));
  }
  return files.sync_directory(from);
}

}  // namespace

std::string marker_path(const cluster::MemberConfig& config, Marker marker) {
  return config.member_dir() + "/" + std::string(kMarkerNames[static_cast<size_t>(marker)]);
}

absl::StatusOr<bool> has_marker(env::FileSystem& files, const cluster::MemberConfig& config, Marker marker) {
  return files.exists(marker_path(config, marker));
}

absl::Status set_marker(env::FileSystem& files, const cluster::MemberConfig& config, Marker marker, bool present) {
  const std::string path = marker_path(config, marker);
  if (!present) return remove_durably(files, path);
  RETURN_IF_ERROR(files.open(path, env::OpenMode::create_or_open).status());
  return files.sync_directory(config.member_dir());
}

void set_marker_later(env::Executor& executor, const cluster::Environment& environment,
                      const cluster::MemberConfig& config, Marker marker, bool present) {
  executor.post([&environment, &config, marker, present] {
    const absl::Status status = set_marker(environment.files, config, marker, present);
    if (!status.ok()) environment.log.warn("failed to store a marker", {{"error", message(status)}});
  });
}

void give_up_id(const cluster::Environment& environment, const cluster::MemberConfig& config, Marker marker,
                std::string_view evidence) {
  if (const absl::Status status = set_marker(environment.files, config, marker, true); !status.ok())
    environment.process.die(
        fmt::format("{}, because {}, but can't store that: {}", kNeedsNewId, evidence, message(status)));
  environment.process.restart(fmt::format("{}, because {}", kNeedsNewId, evidence));
}

absl::Status check_markers(env::FileSystem& files, const cluster::MemberConfig& config) {
  const absl::StatusOr<bool> lacks_entries = has_marker(files, config, Marker::lacks_entries);
  RETURN_IF_ERROR(lacks_entries.status());
  const char* const retired = *lacks_entries ? "the WAL lacks entries that this member has acknowledged"
                                             : "the cluster has removed this member";
  for (const auto& [marker, text] : {std::pair(Marker::retired, retired),
                                     {Marker::contradicted,
                                      "the cluster has a different history, as after a rollback of this disk; "
                                      "--force-new-cluster overrules that"}}) {
    const absl::StatusOr<bool> has = has_marker(files, config, marker);
    RETURN_IF_ERROR(has.status());
    if (*has) return make_needs_new_id(failed_precondition(fmt::format("{} ({})", text, marker_path(config, marker))));
  }
  return absl::OkStatus();
}

absl::Status check_not_copied(const cluster::MemberConfig& config, const membership::MemberRecord* stored) {
  if (stored == nullptr || !stored->is_started() || stored->name == config.name ||
      cluster::overlap(stored->peer_urls, config.advertise_peer_urls))
    return absl::OkStatus();
  return make_needs_new_id(failed_precondition(
      fmt::format("it is a copy of the data of {} at {} (if that member has moved, start it with its former name)",
                  stored->name, fmt::join(stored->peer_urls, ","))));
}

bool needs_new_id(const absl::Status& status) {
  return absl::IsDataLoss(status) || wal::fault_of(status) != wal::Fault::none ||
         status.GetPayload(kNeedsNewIdPayload).has_value();
}

absl::Status make_needs_new_id(absl::Status status) {
  status.SetPayload(kNeedsNewIdPayload, absl::Cord());
  return status;
}

absl::StatusOr<MemberId> next_id(env::FileSystem& files, env::RandomSource& random, const cluster::MemberConfig& config,
                                 MemberId refused) {
  const std::string path = next_id_path(config);
  // Any error will do as a reason for a new ID: the cluster replaces one that it has added already.
  const std::string stored = read_next_id_file(files, config), machine = machine_digest(config);
  MemberId id = stored.ends_with(machine) ? next_id_in(stored) : MemberId();
  const bool is_new = !is_valid(id) || id == refused;
  while (!is_valid(id) || id == refused) id = MemberId(random.next());
  RETURN_IF_ERROR(files.create_directories(config.data_dir));
  const auto file = files.open(path, env::OpenMode::create_or_open);
  RETURN_IF_ERROR(file.status());
  if (is_new) {
    RETURN_IF_ERROR((*file)->truncate(0));
    RETURN_IF_ERROR((*file)->write_at(0, fmt::format("{:016x}{}", id.value, machine)));
  }
  RETURN_IF_ERROR((*file)->sync());
  RETURN_IF_ERROR(files.sync_directory(config.data_dir));
  return id;
}

absl::Status forget_next_id(env::FileSystem& files, const cluster::MemberConfig& config) {
  RETURN_IF_ERROR(remove_durably(files, start_over_path(config)));
  return remove_durably(files, next_id_path(config));
}

absl::Status allow_starting_over(env::FileSystem& files, const cluster::MemberConfig& config) {
  ASSIGN_OR_RETURN(const bool has_database, files.exists(config.backend_path()));
  if (has_database)
    return failed_precondition(fmt::format("{} has a member's data. Nothing was changed", config.data_dir));
  RETURN_IF_ERROR(files.open(start_over_path(config), env::OpenMode::create_or_open).status());
  return files.sync_directory(config.data_dir);
}

absl::StatusOr<bool> may_start_over(env::FileSystem& files, const cluster::MemberConfig& config) {
  return files.exists(start_over_path(config));
}

absl::StatusOr<bool> has_unfinished_restore(const wal::WalEnvironment& environment,
                                            const cluster::MemberConfig& config) {
  env::FileSystem& files = environment.files;
  if (const auto is_marked = has_marker(files, config, Marker::restoring); !is_marked.ok() || !*is_marked)
    return is_marked;
  const absl::StatusOr<bool> has_log = wal::exists(files, config.wal_path());
  RETURN_IF_ERROR(has_log.status());
  const MemberId id = next_id_in(read_next_id_file(files, config));
  if (!id || (*has_log && wal::read_metadata(environment, config.wal_path()).value_or(wal::Metadata{}).node_id != id))
    return failed_precondition(
        fmt::format("a restore was interrupted ({}), but the data there may not be its own; move it away",
                    marker_path(config, Marker::restoring)));
  return true;
}

absl::Status discard_unfinished_restore(const wal::WalEnvironment& environment, const cluster::MemberConfig& config) {
  env::FileSystem& files = environment.files;
  coverage_probe<"datadir.unfinished_restore_deleted">();
  environment.logger.audited(Audited::deletion, LogLevel::warn, "deleting what an interrupted restore has left");
  for (const std::string& directory : {config.wal_path(), config.snap_dir()})
    RETURN_IF_ERROR(remove_member_files(files, directory));
  RETURN_IF_ERROR(set_marker(files, config, Marker::restored_alone, false));
  return set_marker(files, config, Marker::restoring, false);
}

absl::StatusOr<std::string> set_data_aside(env::FileSystem& files, const cluster::MemberConfig& config, MemberId next) {
  const std::string name = fmt::format("{}{:x}", kSetAsidePrefix, next.value);
  std::string directory = config.data_dir + "/" + name;
  const absl::StatusOr<bool> is_done = files.exists(directory + "/member");
  RETURN_IF_ERROR(is_done.status());
  if (*is_done) return directory;
  if (!config.wal_dir.empty()) {
    RETURN_IF_ERROR(set_marker(files, config, Marker::retired, true));  // nobody must use what a crash leaves
    RETURN_IF_ERROR(move_log(files, config.wal_dir, config.wal_dir + "/" + name));
    delete_earlier(files, config, config.wal_dir, name);
  }
  RETURN_IF_ERROR(files.create_directories(directory));
  RETURN_IF_ERROR(env::rename_durably(files, config.member_dir(), directory + "/member"));
  RETURN_IF_ERROR(files.sync_directory(config.data_dir));
  delete_earlier(files, config, config.data_dir, name);
  return directory;
}

absl::StatusOr<std::string> find_data_set_aside(env::FileSystem& files, const cluster::MemberConfig& config) {
  const auto names = files.list(config.data_dir);
  RETURN_IF_ERROR(names.status());
  const auto found =
      std::ranges::find_if(*names, [](const std::string& name) { return name.starts_with(kSetAsidePrefix); });
  return found == names->end() ? "" : config.data_dir + "/" + *found;
}

}  // namespace holdfast::datadir
