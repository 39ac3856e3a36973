#include "startup/data_owner.h"

#include <algorithm>

#include "backend/database_file.h"
#include "fmt/format.h"
#include "startup/member_identity.h"
#include "wal/replay.h"

namespace holdfast::startup {

namespace {

bool has_no_keys(backend::DatabaseFile& database) {
  return database.for_each(backend::Bucket::key, [](const auto&) { return absl::CancelledError(); }).ok();
}

}  // namespace

bool DataOwner::matches(const MemberStatus& other) const {
  const auto is_known = [&](MemberId id) {
    return other.removed.contains(id) || std::ranges::count(other.members, id, &membership::MemberRecord::id) != 0;
  };
  return other.is_running() && (!cluster || cluster == other.cluster) &&
         (members.empty() || std::ranges::any_of(members, is_known));
}

std::string DataOwner::explain_mismatch(const MemberStatus& other) const {
  return fmt::format(
      "this member's {} belongs to another cluster than {} does, and is left alone (check --data-dir and --wal-dir; "
      "if the cluster was recovered or restored, move the old data away)",
      cluster && cluster != other.cluster ? "log" : "database", other.name);
}

DataOwner read_data_owner(const wal::WalEnvironment& environment, const MemberConfig& config) {
  DataOwner owner{.cluster = wal::read_metadata(environment, config.wal_path()).value_or(wal::Metadata{}).cluster_id};
  const auto database = backend::open_database_file(environment.files, config.backend_path());
  if (!database.ok()) return owner;
  if (has_marker(environment.files, config, Marker::retired).value_or(false) && has_no_keys(**database)) return {};
  const auto note_member = [&](const backend::DatabaseFile::Cursor& at) {
    if (const auto member = membership::parse_member(at.value())) owner.members.insert(member->id);
    return absl::OkStatus();
  };
  (*database)->for_each(backend::Bucket::members, note_member).IgnoreError();
  return owner;
}

}  // namespace holdfast::startup
