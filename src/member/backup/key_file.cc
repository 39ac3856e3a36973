#include "backup/key_file.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "absl/strings/ascii.h"
#include "absl/strings/str_replace.h"
#include "absl/strings/str_split.h"
#include "base/decode_text.h"
#include "base/errors.h"
#include "base/text.h"
#include "fmt/format.h"

namespace holdfast::backup {
namespace {

// Returns the visible characters of a key file, or "" if it is binary. Random bytes can begin like UTF-16 and be valid
// as such, so that counts only if it gives ASCII.
std::string visible_key(std::string_view bytes) {
  std::string text(trim(decode_text(bytes).value_or("")));
  for (std::string_view rest = text; !rest.empty();) {
    const size_t length = utf8_length(rest);
    const bool is_control = absl::ascii_iscntrl(rest[0]) && !absl::ascii_isspace(rest[0]);
    if (length == 0 || is_control || (length > 1 && is_utf16(bytes))) return "";
    rest.remove_prefix(length);
  }
  return text;
}

std::vector<std::string> saved_forms(const std::string& key) {
  const std::string with_crlf = absl::StrReplaceAll(key, {{"\n", "\r\n"}});
  std::string utf16 = "\xff\xfe";
  for (const char c : with_crlf) utf16 += {c, '\0'};
  return {key, with_crlf, "\ufeff" + key, "\ufeff" + with_crlf, utf16, utf16 + std::string("\r\0\n\0", 4)};
}

}  // namespace

absl::StatusOr<UserKeys> load_keys(env::FileSystem& files, const std::string& paths) {
  UserKeys keys;
  for (const std::string& path : paths.empty() ? std::vector<std::string>() : absl::StrSplit(paths, ',')) {
    const absl::StatusOr<std::string> bytes = env::read_file(files, path, 64 << 10);
    if (!bytes.ok()) return invalid_argument(fmt::format("--backup-key-file: {}", message(bytes.status())));
    const std::string_view verbatim = trim(*bytes);
    if (verbatim.size() < kKeyBytes)
      return invalid_argument(
          fmt::format("--backup-key-file: {} has fewer than {} characters; generate a key with `openssl rand -hex 32`",
                      path, kKeyBytes));
    // New backups use the visible key. One that was sealed with the verbatim bytes still opens.
    if (std::string visible = visible_key(*bytes); visible.size() >= kKeyBytes && visible != verbatim)
      keys.push_back(std::move(visible));
    keys.emplace_back(verbatim);
  }
  return keys;
}

std::optional<std::string> find_key(const UserKeys& keys, uint64_t id) {
  for (const std::string& key : keys)
    for (std::string& form : saved_forms(key))
      if (key_id({form}) == id) return std::move(form);
  return std::nullopt;
}

}  // namespace holdfast::backup
