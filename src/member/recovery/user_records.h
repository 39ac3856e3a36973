// These functions carry users, roles and passwords from a newer database into a restored one, so that a restore doesn't
// give back access that was revoked (docs/decisions/0160). They block on the disk.
#pragma once

#include <map>
#include <string>
#include <utility>

#include "absl/status/statusor.h"
#include "backend/database_file.h"
#include "backend/engine.h"

namespace holdfast::recovery {

// The stored users and roles, the auth revision, and whether authentication is enabled.
struct UserRecords {
  std::map<std::pair<backend::Bucket, std::string>, std::string> values;

  bool is_enabled() const;
  bool has_users() const;
  uint64_t revision() const;
  uint64_t changes() const;                              // of users and roles
  bool grants_the_same(const UserRecords& other) const;  // compares the users and roles
  // Is equal for equal records, in every process.
  uint64_t digest() const;
  // Returns sentences for the operator: "Authentication is enabled. Users: "app", "root"."
  std::string text() const;
};

UserRecords read_users(backend::Engine& database);
absl::StatusOr<UserRecords> read_users(backend::DatabaseFile& file);

// Replaces the records of `database`, and returns sentences that name the differences. Authentication stays enabled if
// `database` has it. FailedPrecondition if `newer` has no root user for that, or has seen fewer changes and
// no later restore.
absl::StatusOr<std::string> replace_users(backend::Engine& database, UserRecords newer);

}  // namespace holdfast::recovery
