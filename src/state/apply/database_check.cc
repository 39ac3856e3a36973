#include "apply/database_check.h"

#include <utility>

#include "auth/auth_store.h"
#include "base/errors.h"
#include "lease/lessor.h"
#include "membership/cluster.h"
#include "membership/version.h"
#include "mvcc/key_value.h"
#include "rpc.pb.h"

namespace holdfast::apply {

namespace {

using backend::Bucket;

// Leaves headroom for more revisions, and more versions of a key, than a cluster can ever add.
constexpr int64_t kRevisionMax = INT64_MAX / 4 * 3;

// Checks the records of one database, which must come in the order of their keys.
class RecordCheck {
 public:
  bool is_valid(Bucket bucket, std::string_view key, std::string_view value) {
    switch (bucket) {
      case Bucket::key:
        return is_next_revision(key, value);
      case Bucket::meta: {
        if (key != backend::kScheduledCompactKey && key != backend::kFinishedCompactKey) return true;
        backend::RevisionKey compacted;
        return backend::parse_revision_key(value, compacted) && compacted.revision.main < kRevisionMax;
      }
      case Bucket::lease:
        return lease::parse_record(value).has_value();
      case Bucket::alarm:
        return etcdserverpb::AlarmMember().ParseFromArray(key.data(), static_cast<int>(key.size()));
      case Bucket::cluster:
        if (key == membership::kClusterVersionKey) cluster_.cluster_version = value;
        if (key == membership::kDowngradeKey) cluster_.downgrade = value;
        return true;
      case Bucket::members:
        return membership::parse_member_key(key) && membership::parse_member(value);
      case Bucket::members_removed:
        return membership::parse_member_key(key).has_value();
      case Bucket::auth:
        return key != auth::kRevisionKey || value.size() == sizeof(uint64_t);
      case Bucket::auth_users:
        return auth::parse_user(value).value_or(auth::User()).name == key;
      case Bucket::auth_roles:
        return auth::parse_role(value).value_or(auth::Role()).name == key;
      case Bucket::index:
      case Bucket::local:
        break;
    }
    return false;
  }

  absl::Status check_versions() const {
    const auto cluster = membership::RaftCluster::from_records(ClusterId(0), cluster_);
    if (!cluster.ok()) return cluster.status();
    return membership::check_not_older(membership::own_version(), cluster->version().value_or(membership::Version()));
  }

 private:
  // A put and a tombstone have different keys in the file, but must not share a revision.
  bool is_next_revision(std::string_view key, std::string_view value) {
    backend::RevisionKey id;
    mvcc::KeyValueView pair;
    return mvcc::decode_record(key, value, id, pair) && id.revision.main < kRevisionMax &&
           pair.version < kRevisionMax && std::exchange(last_, id.revision) < id.revision;
  }

  backend::RevisionPair last_{-1, 0};
  membership::StoredRecords cluster_;
};

}  // namespace

absl::Status check_database(backend::DatabaseFile& database, uint64_t* imported_bytes) {
  RETURN_IF_ERROR(database.check_pages());
  RecordCheck records;
  const absl::Status status = database.check([&](Bucket bucket, std::string_view key, std::string_view value) {
    if (imported_bytes != nullptr) *imported_bytes += backend::imported_bytes(key, value);
    return records.is_valid(bucket, key, value);
  });
  return status.ok() ? records.check_versions() : status;
}

}  // namespace holdfast::apply
