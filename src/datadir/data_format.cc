#include "datadir/data_format.h"

#include "absl/strings/numbers.h"
#include "base/errors.h"
#include "datadir/file_names.h"
#include "fmt/format.h"

namespace holdfast::datadir {

absl::Status check_data_format(env::FileSystem& files, const cluster::MemberConfig& config) {
  // Whoever uses the directory next reports it if it can't be read.
  for (const std::string& name : files.list(config.member_dir()).value_or(std::vector<std::string>())) {
    if (!name.starts_with(kDataFormatPrefix)) continue;
    const std::string format = name.substr(kDataFormatPrefix.size());
    if (unsigned number = 0; !absl::SimpleAtoi(format, &number) || number > kDataFormat)
      return failed_precondition(
          fmt::format("the data in {} has format {}, and this release of Holdfast knows only up to {}. Use a newer "
                      "release, or restore a snapshot into another directory. Nothing was changed",
                      config.data_dir, format, kDataFormat));
  }
  return absl::OkStatus();
}

absl::Status store_data_format(env::FileSystem& files, const cluster::MemberConfig& config) {
  const std::string path = fmt::format("{}/{}{}", config.member_dir(), kDataFormatPrefix, kDataFormat);
  if (files.exists(path).value_or(false)) return absl::OkStatus();
  RETURN_IF_ERROR(files.open(path, env::OpenMode::create_or_open).status());
  return files.sync_directory(config.member_dir());
}

}  // namespace holdfast::datadir
