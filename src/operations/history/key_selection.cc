#include "history/key_selection.h"

#include <fnmatch.h>

#include <algorithm>

#include "client/key_prefix.h"

namespace holdfast::history {

bool KeySelection::contains(const std::string& key) const {
  const auto matches = [&](const std::string& pattern) {
    return !key.contains('\0') && fnmatch(pattern.c_str(), key.c_str(), FNM_PATHNAME) == 0;
  };
  return std::ranges::count(keys, key) != 0 || std::ranges::any_of(patterns, matches) ||
         std::ranges::any_of(prefixes, [&](const std::string& prefix) { return key.starts_with(prefix); });
}

std::map<std::string, std::string> KeySelection::ranges() const {
  std::vector<std::string> starts = prefixes;
  for (const std::string& pattern : patterns) starts.push_back(pattern.substr(0, pattern.find_first_of("*?[\\")));
  std::map<std::string, std::string> found;
  for (const std::string& key : keys) found[key] = key + '\0';
  for (const std::string& start : starts) found[start] = client::prefix_end(start);
  for (const std::string& start : starts)
    std::erase_if(found, [&](const auto& range) { return range.first != start && range.first.starts_with(start); });
  if (found.contains("")) return {{std::string(1, '\0'), std::string(1, '\0')}};  // requests have no empty key
  return found;
}

}  // namespace holdfast::history
