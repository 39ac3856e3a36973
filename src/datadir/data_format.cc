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
  const std::string path = fmt::format("{}/{}{}", config.member_dir(), kDataFormatPrefix, kDataFormat);
  if (const absl::StatusOr<bool> exists = files.exists(path); !exists.ok() || *exists) return exists.status();
  RETURN_IF_ERROR(files.open(path, env::OpenMode::create_or_open).status());
  return files.sync_directory(config.member_dir());
}

}  // namespace holdfast::datadir
