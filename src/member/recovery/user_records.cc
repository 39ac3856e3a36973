#include "recovery/user_records.h"

#include <algorithm>
#include <array>
#include <vector>

#include "auth/auth_store.h"
#include "base/errors.h"
#include "base/quoting.h"
#include "base/wire.h"
#include "fmt/format.h"
#include "fmt/ranges.h"

namespace holdfast::recovery {

namespace {

using backend::Bucket;

constexpr std::array kUserBuckets = {Bucket::auth, Bucket::auth_roles, Bucket::auth_users};
constexpr std::string_view kAuthEnabled = "\x01";

// Returns " TITLE: NAME, NAME.", or "" without names.
std::string list_names(std::string_view title, std::vector<std::string> names) {
  constexpr size_t kNamesMax = 30;  // a few lines
  if (names.size() > kNamesMax) {
    names[kNamesMax] = fmt::format("and {} more", names.size() - kNamesMax);
    names.resize(kNamesMax + 1);
  }
  return names.empty() ? "" : fmt::format(" {}: {}.", title, fmt::join(names, ", "));
}

std::string user_differences(const UserRecords& older, const UserRecords& newer) {
  const auto label = [](const auto& key) {
    return (key.first == Bucket::auth_users ? "user " : "role ") + quote_text(key.second);
  };
  std::vector<std::string> deleted, changed, added;
  for (const auto& [key, value] : older.values) {
    if (key.first == Bucket::auth) continue;
    if (const auto found = newer.values.find(key); found == newer.values.end())
      deleted.push_back(label(key));
    else if (found->second != value)
      changed.push_back(label(key));
  }
  for (const auto& [key, value] : newer.values)
    if (key.first != Bucket::auth && !older.values.contains(key)) added.push_back(label(key));
  return list_names("Deleted since then", std::move(deleted)) + list_names("Changed since then", std::move(changed)) +
         list_names("Added since then", std::move(added));
}

bool has_root_user(const UserRecords& records) {
  const auto found = records.values.find({Bucket::auth_users, std::string(auth::kRoot)});
  const auto root = found == records.values.end() ? std::nullopt : auth::parse_user(found->second);
  return root && std::ranges::contains(root->roles, auth::kRoot);
}

std::string auth_state_text(const UserRecords& records) {
  return fmt::format("Authentication is {}.", records.is_enabled() ? "enabled" : "disabled");
}

}  // namespace

bool UserRecords::is_enabled() const {
  const auto found = values.find({Bucket::auth, std::string(auth::kEnabledKey)});
  return found != values.end() && found->second == kAuthEnabled;
}

bool UserRecords::has_users() const {
  return std::ranges::any_of(values, [](const auto& each) { return each.first.first == Bucket::auth_users; });
}

uint64_t UserRecords::revision() const {
  const auto found = values.find({Bucket::auth, std::string(auth::kRevisionKey)});
  return found != values.end() && found->second.size() == 8 ? wire::read_be64(found->second.data()) : 0;
}

uint64_t UserRecords::changes() const { return auth::changes_of(revision()); }

bool UserRecords::grants_the_same(const UserRecords& other) const { return user_differences(*this, other).empty(); }

uint64_t UserRecords::digest() const {
  backend::RecordsDigest digest;
  for (const auto& [key, value] : values) digest.add(key.first, key.second, value);
  return digest.value;
}

std::string UserRecords::text() const {
  std::vector<std::string> names;
  for (const auto& [key, value] : values)
    if (key.first == Bucket::auth_users) names.push_back(quote_text(key.second));
  return auth_state_text(*this) + list_names("Users", std::move(names));
}

UserRecords read_users(backend::Engine& database) {
  UserRecords records;
  const auto reader = database.make_reader();
  reader->begin();
  for (const Bucket bucket : kUserBuckets)
    reader->scan(bucket, {}, {}, [&](std::string_view key, std::string_view value) {
      records.values[{bucket, std::string(key)}] = value;
      return true;
    });
  reader->end();
  return records;
}

absl::StatusOr<UserRecords> read_users(backend::DatabaseFile& file) {
  UserRecords records;
  absl::Status status;
  for (const Bucket bucket : kUserBuckets)
    status.Update(file.for_each(bucket, [&](const backend::DatabaseFile::Cursor& at) {
      records.values[{bucket, std::string(at.key())}] = at.value();
      return absl::OkStatus();
    }));
  RETURN_IF_ERROR(file.confirm(status));
  return records;
}

absl::StatusOr<std::string> replace_users(backend::Engine& database, UserRecords newer) {
  const UserRecords older = read_users(database);
  // The newer state may be the mistake, or an empty cluster that has taken the place of the real one.
  const bool stays_enabled = older.is_enabled() && !newer.is_enabled();
  if (stays_enabled && !has_root_user(newer))
    return failed_precondition(
        "the restored data is protected by authentication, but the newer users don't include a root user");
  if (newer.changes() < older.changes() && newer.revision() < older.revision())
    return failed_precondition(
        "the other users are older than those of the restored data, or belong to another cluster");
  if (stays_enabled) newer.values[{Bucket::auth, std::string(auth::kEnabledKey)}] = kAuthEnabled;
  RETURN_IF_ERROR(database.commit([&](backend::Engine::Writer& writer) {
    for (const auto& [key, value] : older.values)
      if (!newer.values.contains(key)) writer.erase(key.first, key.second);
    for (const auto& [key, value] : newer.values) writer.put(key.first, key.second, value);
  }));
  return (stays_enabled ? "Authentication stays enabled, although it was disabled later." : auth_state_text(newer)) +
         user_differences(older, newer);
}

}  // namespace holdfast::recovery
