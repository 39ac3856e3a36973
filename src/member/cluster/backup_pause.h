// The uploader and doctor share this marker, which tells a pause of the continuous backup from a failure.
#pragma once

#include <string_view>

namespace holdfast::cluster {

// Ends the backup's error message if the member is only waiting, and needs no operator.
inline constexpr std::string_view kBackupPauseSuffix = "; the backup resumes automatically";

}  // namespace holdfast::cluster
