#include "datadir/cluster_identity.h"

#include <algorithm>

#include "backend/database_file.h"
#include "base/errors.h"
#include "datadir/file_names.h"
#include "datadir/member_identity.h"
#include "fmt/format.h"
#include "wal/replay.h"

namespace holdfast::datadir {

namespace {

ClusterId cluster_of_file(std::string_view name) {
  if (!name.starts_with(kClusterFilePrefix)) return {};
  return ClusterId(membership::parse_member_key(name.substr(kClusterFilePrefix.size())).value_or(MemberId()).value);
}

bool has_no_keys(backend::DatabaseFile& database) {
  return database.for_each(backend::Bucket::key, [](const auto&) { return absl::CancelledError(); }).ok();
}

std::string cluster_path(const cluster::MemberConfig& config, ClusterId cluster) {
  return fmt::format("{}/{}{:x}", config.snap_dir(), kClusterFilePrefix, cluster.value);
}

absl::StatusOr<ClusterId> read_cluster_of_database(env::FileSystem& files, const cluster::MemberConfig& config) {
  const auto names = env::list_if_present(files, config.snap_dir());
  RETURN_IF_ERROR(names.status());
  for (const std::string& name : *names)
    if (const ClusterId cluster = cluster_of_file(name)) return cluster;
  return ClusterId();
}

// A corrupt or missing file has no identity. After any other error, it may have one that couldn't be read.
absl::Status unless_corrupt_or_missing(const absl::Status& status) {
  const bool is_conclusive = needs_new_id(status) || absl::IsNotFound(status) || absl::IsFailedPrecondition(status);
  return is_conclusive ? absl::OkStatus() : status;
}

absl::StatusOr<wal::Metadata> read_identity(const wal::WalEnvironment& environment,
                                            const cluster::MemberConfig& config) {
  const absl::StatusOr<wal::Metadata> metadata = wal::read_metadata(environment, config.wal_path());
  RETURN_IF_ERROR(unless_corrupt_or_missing(metadata.status()));
  return metadata.value_or(wal::Metadata{});
}

}  // namespace

bool ClusterIdentity::matches(const cluster::MemberStatus& other) const {
  const auto is_known = [&](MemberId id) {
    return other.removed.contains(id) || std::ranges::count(other.members, id, &membership::MemberRecord::id) != 0;
  };
  return other.is_running() && (!cluster || cluster == other.cluster) &&
         (!cluster_of_database || cluster_of_database == other.cluster) &&
         (members.empty() || std::ranges::any_of(members, is_known));
}

std::string ClusterIdentity::explain_mismatch(const cluster::MemberStatus& other) const {
  return fmt::format(
      "this member's {} belongs to another cluster than {} does, and is left alone (check --data-dir and --wal-dir; "
      "if the cluster was recovered or restored, move the old data away)",
      cluster && cluster != other.cluster ? "log" : "database", other.name);
}

absl::StatusOr<ClusterIdentity> read_cluster_identity(const wal::WalEnvironment& environment,
                                                      const cluster::MemberConfig& config) {
  const auto log = read_identity(environment, config);
  const auto of_database = read_cluster_of_database(environment.files, config);
  const auto is_retired = has_marker(environment.files, config, Marker::retired);
  const auto database = backend::open_database_file(environment.files, config.backend_path());
  for (const absl::Status& status :
       {log.status(), of_database.status(), is_retired.status(), unless_corrupt_or_missing(database.status())})
    RETURN_IF_ERROR(status);
  ClusterIdentity owner{.cluster = log->cluster_id, .cluster_of_database = *of_database};
  if (!database.ok()) return owner;
  const auto note_member = [&](const backend::DatabaseFile::Cursor& at) {
    if (const auto member = membership::parse_member(at.value())) owner.members.insert(member->id);
    return absl::OkStatus();
  };
  RETURN_IF_ERROR(unless_corrupt_or_missing((*database)->for_each(backend::Bucket::members, note_member)));
  const bool is_unused =
      (!log->node_id || owner.members.contains(log->node_id)) && has_no_keys(**database) && *is_retired;
  return is_unused ? ClusterIdentity() : owner;
}

absl::Status store_cluster_of_database(env::FileSystem& files, const cluster::MemberConfig& config, ClusterId cluster) {
  const absl::StatusOr<ClusterId> stored = read_cluster_of_database(files, config);
  RETURN_IF_ERROR(stored.status());
  if (*stored == cluster) return absl::OkStatus();
  if (*stored) RETURN_IF_ERROR(files.remove(cluster_path(config, *stored)));  // of a database that was deleted
  if (cluster) RETURN_IF_ERROR(files.open(cluster_path(config, cluster), env::OpenMode::create_or_open).status());
  return files.sync_directory(config.snap_dir());
}

absl::Status check_same_cluster(const wal::WalEnvironment& environment, const cluster::MemberConfig& config) {
  const absl::StatusOr<ClusterId> of_database = read_cluster_of_database(environment.files, config);
  if (!of_database.ok() || !*of_database) return of_database.status();
  const absl::StatusOr<wal::Metadata> log = read_identity(environment, config);
  RETURN_IF_ERROR(log.status());
  if (!log->cluster_id || log->cluster_id == *of_database) return absl::OkStatus();
  return make_needs_new_id(
      failed_precondition(fmt::format("the WAL in {} belongs to cluster {:x}, but the database belongs to another "
                                      "cluster ({}); check both directories. Nothing was changed",
                                      config.wal_path(), log->cluster_id.value, cluster_path(config, *of_database))));
}

}  // namespace holdfast::datadir
