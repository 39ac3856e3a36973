#include "member/founding.h"

#include <algorithm>
#include <optional>

#include "base/errors.h"
#include "cluster/desired_members.h"
#include "datadir/member_identity.h"
#include "fmt/format.h"

namespace holdfast::member {

namespace {

// Returns nullopt if the store has no backup.
absl::StatusOr<std::optional<backup::Owner>> find_owner(backup::ObjectStore& store) {
  const auto repository = backup::open_repository(store, {}, backup::Trust::unverified);
  if (repository.ok() ? repository->manifest.timelines.empty() : backup::is_vacant(repository.status()))
    return std::nullopt;
  RETURN_IF_ERROR(repository.status());
  return repository->manifest.owner;
}

// Returns the record that forbids an empty cluster, as the end of a sentence, or an empty string.
absl::StatusOr<std::string> find_record(const FoundingRecords& records) {
  const cluster::MemberConfig& config = records.config;
  if (records.restore != nullptr && records.restore->choice != "if-any") return "";
  ASSIGN_OR_RETURN(const bool has_file,
                   config.founded_file.empty() ? false : records.files.exists(config.founded_file));
  if (has_file && (records.restore == nullptr || !find_owner(records.restore->store).value_or(std::nullopt)))
    return fmt::format("{} shows that the cluster has existed", config.founded_file);
  if (records.restore != nullptr || records.backup == nullptr) return "";
  const absl::StatusOr<std::optional<backup::Owner>> found = find_owner(*records.backup);
  if (!found.ok())
    return fmt::format("the backup, which shows whether the cluster has existed, can't be read ({})",
                       message(found.status()));
  // With another token and other addresses, this is a second cluster, which may not write to that backup.
  const std::optional<backup::Owner>& owner = *found;
  const bool is_own = owner && (owner->token == cluster::token_digest(config.initial_cluster_token) ||
                                cluster::overlap(owner->peer_urls, config.advertise_peer_urls) ||
                                cluster::lists_any(config.initial_cluster, owner->peer_urls));
  return is_own ? "its backup shows that the cluster has existed" : "";
}

}  // namespace

absl::Status check_may_bootstrap(const FoundingRecords& records) {
  ASSIGN_OR_RETURN(const bool starts_over, datadir::may_start_over(records.files, records.config));
  ASSIGN_OR_RETURN(const std::string record, starts_over ? "" : find_record(records));
  if (record.empty()) return absl::OkStatus();
  return failed_precondition(
      fmt::format("this member has no data, but {}. Mount its volume, or set --restore-from-backup. To start an empty "
                  "cluster instead, run `holdfastutl start-over {}`",
                  record, records.config.data_dir));
}

absl::Status record_founding(env::FileSystem& files, const cluster::MemberConfig& config) {
  if (config.founded_file.empty()) return absl::OkStatus();
  ASSIGN_OR_RETURN(const bool exists, files.exists(config.founded_file));
  if (exists) return absl::OkStatus();
  RETURN_IF_ERROR(files.open(config.founded_file, env::OpenMode::create_or_open).status());
  return files.sync_directory(env::parent_of(config.founded_file));
}

}  // namespace holdfast::member
