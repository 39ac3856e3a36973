#include "datadir/data_owner.h"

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

ClusterId read_cluster_of_database(env::FileSystem& files, const cluster::MemberConfig& config) {
  for (const std::string& name : files.list(config.snap_dir()).value_or(std::vector<std::string>()))
    if (const ClusterId cluster = cluster_of_file(name)) return cluster;
  return {};
}

wal::Metadata read_identity(const wal::WalEnvironment& environment, const cluster::MemberConfig& config) {
  return wal::read_metadata(environment, config.wal_path()).value_or(wal::Metadata{});
}

}  // namespace

bool DataOwner::matches(const cluster::MemberStatus& other) const {
  const auto is_known = [&](MemberId id) {
    return other.removed.contains(id) || std::ranges::count(other.members, id, &membership::MemberRecord::id) != 0;
  };
  return other.is_running() && (!cluster || cluster == other.cluster) &&
         (!cluster_of_database || cluster_of_database == other.cluster) &&
         (members.empty() || std::ranges::any_of(members, is_known));
}

std::string DataOwner::explain_mismatch(const cluster::MemberStatus& other) const {
  return fmt::format(
      "this member's {} belongs to another cluster than {} does, and is left alone (check --data-dir and --wal-dir; "
      "if the cluster was recovered or restored, move the old data away)",
      cluster && cluster != other.cluster ? "log" : "database", other.name);
}

DataOwner read_data_owner(const wal::WalEnvironment& environment, const cluster::MemberConfig& config) {
  const wal::Metadata log = read_identity(environment, config);
  DataOwner owner{.cluster = log.cluster_id,
                  .cluster_of_database = read_cluster_of_database(environment.files, config)};
  const auto database = backend::open_database_file(environment.files, config.backend_path());
  if (!database.ok()) return owner;
  const auto note_member = [&](const backend::DatabaseFile::Cursor& at) {
    if (const auto member = membership::parse_member(at.value())) owner.members.insert(member->id);
    return absl::OkStatus();
  };
  (*database)->for_each(backend::Bucket::members, note_member).IgnoreError();
  const bool is_unused = (!log.node_id || owner.members.contains(log.node_id)) && has_no_keys(**database) &&
                         has_marker(environment.files, config, Marker::retired).value_or(false);
  return is_unused ? DataOwner() : owner;
}

absl::Status store_cluster_of_database(env::FileSystem& files, const cluster::MemberConfig& config, ClusterId cluster) {
  const ClusterId stored = read_cluster_of_database(files, config);
  if (stored == cluster) return absl::OkStatus();
  if (stored) RETURN_IF_ERROR(files.remove(cluster_path(config, stored)));  // of a database that was deleted
  if (cluster) RETURN_IF_ERROR(files.open(cluster_path(config, cluster), env::OpenMode::create_or_open).status());
  return files.sync_directory(config.snap_dir());
}

absl::Status check_same_cluster(const wal::WalEnvironment& environment, const cluster::MemberConfig& config) {
  const ClusterId of_database = read_cluster_of_database(environment.files, config);
  const ClusterId of_log = of_database ? read_identity(environment, config).cluster_id : ClusterId();
  if (!of_log || of_log == of_database) return absl::OkStatus();
  return make_needs_new_id(failed_precondition(
      fmt::format("the log in {} is that of cluster {:x}, but the database is that of another one ({}); check both "
                  "directories. Nothing was changed",
                  config.wal_path(), of_log.value, cluster_path(config, of_database))));
}

}  // namespace holdfast::datadir
