#include "datadir/data_format.h"

#include "absl/strings/numbers.h"
#include "base/errors.h"
#include "datadir/file_names.h"
#include "fmt/format.h"

namespace holdfast::datadir {

absl::Status check_data_format(env::FileSystem& files, const cluster::MemberConfig& config) {
  const auto names = env::list_if_present(files, config.member_dir());
  RETURN_IF_ERROR(names.status());
  for (const std::string& name : *names) {
    if (!name.starts_with(kDataFormatPrefix)) continue;
    const std::string format = name.substr(kDataFormatPrefix.size());
    if (unsigned number = 0; !absl::SimpleAtoi(format, &number) || number > kDataFormat)
      return failed_precondition(
          fmt::format("the data in {} has format {}, and this release of Holdfast supports only up to {}. Use a newer "
                      "release, or restore a snapshot into another directory. Nothing was changed",
                      config.data_dir, format, kDataFormat));
  }
  return absl::OkStatus();
}

absl::Status store_data_format(env::FileSystem& files, const cluster::MemberConfig& config) {
  const auto path = [&](int format) { return fmt::format("{}/{}{}", config.member_dir(), kDataFormatPrefix, format); };
  if (const absl::StatusOr<bool> exists = files.exists(path(kDataFormat)); !exists.ok() || *exists)
    return exists.status();
  const absl::Status created = files.open(path(kDataFormat), env::OpenMode::create_or_open).status();
  // Renaming the previous release's file needs no inode.
  if (!absl::IsResourceExhausted(created) || !files.rename(path(kDataFormat - 1), path(kDataFormat)).ok())
    RETURN_IF_ERROR(created);
  return files.sync_directory(config.member_dir());
}

}  // namespace holdfast::datadir
