#include "cluster/desired_members.h"

#include <algorithm>
#include <set>
#include <utility>

#include "absl/strings/str_split.h"
#include "base/errors.h"
#include "fmt/format.h"

namespace holdfast::cluster {

absl::StatusOr<membership::InitialCluster> parse_members_file(std::string_view text) {
  membership::InitialCluster list;
  std::set<std::string> seen;
  int number = 0;
  for (const absl::string_view line : absl::StrSplit(absl::string_view(text.data(), text.size()), '\n')) {
    ++number;
    const std::vector<std::string> pairs =
        absl::StrSplit(line.substr(0, line.find('#')), absl::ByAnyChar(", \t"), absl::SkipEmpty());
    for (const std::string& pair : pairs) {
      const auto refuse = [&](std::string_view why) {
        return invalid_argument(fmt::format("line {}: {}", number, why));
      };
      const size_t equals = pair.find('=');
      if (equals == 0 || equals == std::string::npos) return refuse("expected name=URL");
      const auto urls = membership::parse_urls({pair.substr(equals + 1)});
      if (!urls.ok()) return refuse(message(urls.status()));
      if (!seen.insert(urls->front()).second) return refuse(urls->front() + " occurs twice");
      list[pair.substr(0, equals)].push_back(urls->front());
    }
  }
  if (list.empty()) return invalid_argument("it names no member");
  for (auto& [name, urls] : list) std::ranges::sort(urls);
  return list;
}

bool overlap(const std::vector<std::string>& a, const std::vector<std::string>& b) {
  return std::ranges::find_first_of(a, b) != a.end();
}

bool lists_any(const membership::InitialCluster& list, const std::vector<std::string>& urls) {
  return std::ranges::any_of(list, [&](const auto& entry) { return overlap(entry.second, urls); });
}

DesiredMembers::DesiredMembers(const MemberConfig& config, Logger& log) : config_(config), log_(log) {
  if (!config.read_members_file) list_ = config.initial_cluster;
}

void DesiredMembers::reload() {
  if (!config_.read_members_file) return;
  const absl::StatusOr<std::string> text = config_.read_members_file();
  absl::StatusOr<membership::InitialCluster> read = text.ok() ? parse_members_file(*text) : text.status();
  const MutexLock lock(mutex_);
  if (!read.ok() && read != last_read_)
    log_.audited(Audited::setting, LogLevel::warn, "--members-file can't be used; its last valid list stays in effect",
                 {{"error", message(read.status())}});
  if (read.ok() && read == last_read_ && *read != list_) {
    list_ = *read;
    log_.audited(Audited::setting, LogLevel::info, "loaded the desired member list",
                 {{"members", membership::to_string(list_)}});
  }
  last_read_ = std::move(read);
}

membership::InitialCluster DesiredMembers::list() const {
  const MutexLock lock(mutex_);
  return list_;
}

absl::Status DesiredMembers::file_error() const {
  const MutexLock lock(mutex_);
  if (last_read_.ok()) return absl::OkStatus();
  return failed_precondition(fmt::format("--members-file can't be used: {}", message(last_read_.status())));
}

}  // namespace holdfast::cluster
