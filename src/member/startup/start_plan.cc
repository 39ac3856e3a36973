#include "startup/start_plan.h"

#include <utility>

#include "absl/strings/numbers.h"
#include "absl/strings/str_split.h"
#include "base/errors.h"
#include "cluster/identity_rules.h"
#include "datadir/data_format.h"
#include "datadir/member_identity.h"
#include "fmt/format.h"
#include "startup/copy_check.h"
#include "wal/segments.h"

namespace holdfast::startup {

namespace {

std::string volume_path(const cluster::MemberConfig& config) {
  return fmt::format("{}/{}", config.wal_dir, wal::kDataVolumeFile);
}

std::string read_volume_file(env::FileSystem& files, const cluster::MemberConfig& config) {
  constexpr uint64_t kBytesMax = 8192;
  return env::read_file(files, volume_path(config), kBytesMax).value_or("");
}

}  // namespace

absl::StatusOr<StartPlan> plan_start(const wal::WalEnvironment& environment, env::NameResolver& names,
                                     const cluster::MemberConfig& config) {
  using enum StartPlan::Step;
  RETURN_IF_ERROR(datadir::check_data_format(environment.files, config));
  StartPlan plan{.step = config.is_auto() ? wait_for_cluster : find_cluster};
  ASSIGN_OR_RETURN(plan.discards_restore, datadir::has_unfinished_restore(environment, config));
  if (plan.discards_restore) return plan;
  ASSIGN_OR_RETURN(plan.has_wal, wal::exists(environment.files, config.wal_path()));
  const absl::StatusOr<bool> stores = plan.has_wal ? check_for_copy(environment, names, config) : false;
  if (config.is_auto() && absl::IsFailedPrecondition(stores.status()) && datadir::needs_new_id(stores.status())) {
    plan.unusable = stores.status();
    return plan;
  }
  ASSIGN_OR_RETURN(plan.stores_settings, stores);
  ASSIGN_OR_RETURN(plan.has_etcd_database, has_etcd_database(environment.files, config));
  if (plan.has_wal) plan.step = plan.has_etcd_database ? take_over : open;
  return plan;
}

absl::StatusOr<bool> has_etcd_database(env::FileSystem& files, const cluster::MemberConfig& config) {
  const auto format = backend::format_of(files, config.backend_path());
  if (!absl::IsDataLoss(format.status())) RETURN_IF_ERROR(format.status());
  return format.ok() && *format == backend::FileFormat::bbolt;
}

std::string find_missing_data_volume(env::FileSystem& files, const cluster::MemberConfig& config) {
  // The start reports an error itself.
  if (config.wal_dir.empty() || !wal::exists(files, config.wal_dir).value_or(true) ||
      files.exists(config.backend_path()).value_or(true))
    return "";
  const std::pair<std::string, std::string> fields =
      absl::StrSplit(read_volume_file(files, config), absl::MaxSplits(' ', 1));
  env::MountPoint stored{.path = fields.second};
  if (!absl::SimpleAtoi(fields.first, &stored.source_depth)) return "";
  const std::string missing = cluster::find_missing_volume(config.mount_points(), {stored});
  if (missing.empty()) return "";
  return fmt::format("the volume of the data directory isn't mounted at {}. If it is permanently gone, delete {}",
                     missing, volume_path(config));
}

absl::Status store_data_volume(env::FileSystem& files, const cluster::MemberConfig& config) {
  const env::MountPoints now = config.wal_dir.empty() ? env::MountPoints() : config.mount_points();
  if (now.empty() || now.front().path.empty()) return absl::OkStatus();
  const std::string text = fmt::format("{} {}", now.front().source_depth, now.front().path);
  return text == read_volume_file(files, config) ? absl::OkStatus()
                                                 : env::replace_file(files, volume_path(config), text);
}

}  // namespace holdfast::startup
