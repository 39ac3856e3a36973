// These functions validate the subject names and host names of new certificates. Pure. Errors are InvalidArgument.
#pragma once

#include <string>
#include <vector>

#include "pki/certificate_directory.h"

namespace holdfast::pki {

// The name of a member or client must be usable as a common name, and as the name of a directory.
absl::Status check_name(const std::string& name);
// Each of `pairs` is NAME=HOST or NAME=URL. A name may be repeated.
absl::StatusOr<CertificateDirectory::Members> parse_members(const std::vector<std::string>& pairs);

}  // namespace holdfast::pki
