#include "env/text_file.h"

#include "base/decode_text.h"
#include "base/errors.h"
#include "fmt/format.h"

namespace holdfast::env {

absl::StatusOr<std::string> read_text_file(FileSystem& files, const std::string& path, uint64_t limit_bytes) {
  ASSIGN_OR_RETURN(const std::string bytes, read_file(files, path, limit_bytes));
  absl::StatusOr<std::string> text = decode_text(bytes);
  if (!text.ok()) return invalid_argument(fmt::format("{}: {}", path, message(text.status())));
  return text;
}

}  // namespace holdfast::env
