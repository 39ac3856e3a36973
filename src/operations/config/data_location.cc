#include "config/data_location.h"

#include <algorithm>
#include <string>

#include "base/errors.h"
#include "base/text.h"
#include "config/flag_table.h"
#include "fmt/format.h"

namespace holdfast::config {
namespace {

// Returns what an editor or a missing shell seems to have left in the value, or "".
std::string_view accident_in(const std::string& value) {
  if (value.contains('\r')) return "has a carriage return, probably from a file with Windows line ends";
  if (trim(value) != value) return "begins or ends with white space";
  if (value.contains('"') || trim(value, "'") != value || value.contains("\u201c") || value.contains("\u2018"))
    return "has quotes, which nothing removes here";
  if (go_quote(value).size() != value.size() + 2) return "has an invisible character or a backslash";
  if (value.starts_with('~') || value.contains('$')) return "has a ~ or $, which nothing expands here";
  if (value.contains(" #")) return "includes a comment";
  return "";
}

}  // namespace

std::string_view location_flag_like(std::string_view name) {
  constexpr size_t kNameBytesMax = 100;
  std::string letters = ascii_lower(name.substr(0, kNameBytesMax));
  std::erase_if(letters, [](char c) { return c < 'a' || c > 'z'; });
  if (letters.starts_with("etcd")) letters.erase(0, 4);
  const bool is_place = letters.contains("dir") || letters.contains("path") || letters.contains("folder");
  if ((is_place && letters.contains("wal")) || edit_distance(letters, "waldir") <= 1) return "wal-dir";
  if ((is_place && letters.contains("data")) || edit_distance(letters, "datadir") <= 2 || letters == "data")
    return "data-dir";
  const bool is_name =
      edit_distance(letters, "name") <= 1 || std::ranges::is_permutation(letters, std::string_view("name"));
  return is_name ? "name" : "";
}

absl::Status check_data_location(ProcessEnvironment& process, const ServerConfig& config,
                                 std::vector<Notice>& notices) {
  // An error doesn't mean that the directory is missing.
  const auto is_missing = [&](const std::string& path) { return !process.exists(path).value_or(true); };
  const std::string member = config.data_dir + "/member";
  const std::string wal = config.wal_dir.empty() ? member + "/wal" : config.wal_dir;
  const bool has_default_directory = config.data_dir == config.name + ".etcd";
  for (const Notice& notice : std::vector(notices)) {
    const bool is_wal = notice.meant == "wal-dir";
    const bool is_unset =
        is_wal ? config.wal_dir.empty() : has_default_directory && (notice.meant != "name" || config.name == "default");
    if (notice.meant.empty() || !is_unset) continue;
    const std::string directory = go_quote(is_wal ? wal : config.data_dir);
    if (is_missing(is_wal ? wal : member))
      return invalid_argument(
          fmt::format("ignoring {} would start an empty store in {}; set {}, or remove that setting", notice.ignored,
                      directory, notice.meant));
    notices.push_back(
        {LogLevel::warn, fmt::format("the data is in {}; move it before you set {}", directory, notice.meant), {}});
  }
  for (const std::string_view flag : {"data-dir", "wal-dir", "name", "initial-cluster-token", "backup-url"}) {
    const std::string value = value_text(*find_flag(flag), config);
    const std::string_view accident = accident_in(value);
    if (accident.empty()) continue;
    const std::string& needed = flag == "wal-dir" ? wal : member;
    if (flag.ends_with("-dir") && is_missing(needed))
      return invalid_argument(
          fmt::format("--{} {} {}. Correct it; or, if that name is intended, create the directory {}", flag,
                      go_quote(value), accident, go_quote(needed)));
    notices.push_back({LogLevel::warn, fmt::format("the value of --{} {}", flag, accident), {}});
  }
  return absl::OkStatus();
}

}  // namespace holdfast::config
