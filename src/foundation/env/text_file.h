// Reads the files that people write, such as lists, keys and credentials.
#pragma once

#include <cstdint>
#include <string>

#include "absl/status/statusor.h"
#include "env/file_system.h"

namespace holdfast::env {

// Reads a whole file through decode_text(). Errors: those of read_file() and decode_text(), with the path.
absl::StatusOr<std::string> read_text_file(FileSystem& files, const std::string& path, uint64_t limit_bytes);

}  // namespace holdfast::env
