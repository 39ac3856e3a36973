#include "config/unknown_settings.h"

#include <algorithm>

#include "base/text.h"
#include "fmt/format.h"

namespace holdfast::config {
namespace {

std::string as_flag_name(std::string_view written) {
  constexpr size_t kNameBytesMax = 100;
  written.remove_prefix(written.find_last_of("./") + 1);  // "section.key"
  std::string name = ascii_lower(trim(written, "- ").substr(0, kNameBytesMax));
  std::ranges::replace(name, '_', '-');
  return name.starts_with("etcd-") ? name.substr(5) : name;
}

std::string letters_of(std::string_view name) {
  std::string letters(name);
  std::erase_if(letters, [](char c) { return c < 'a' || c > 'z'; });
  return letters;
}

// Returns the flag's key within its TLS section, or else its name.
std::string_view short_name(const ServerFlag& flag) {
  const size_t slash = flag.file_key.find('/');
  return flag.group == Group::security && slash != std::string_view::npos ? flag.file_key.substr(slash + 1) : flag.name;
}

}  // namespace

const ServerFlag* suggest_flag(std::string_view name) {
  const std::string wanted = letters_of(as_flag_name(name));
  const auto flags = flag_table();
  auto found = std::ranges::find(flags, wanted, [](const ServerFlag& flag) { return letters_of(flag.name); });
  if (found == flags.end())
    found = std::ranges::find(flags, wanted, [](const ServerFlag& flag) { return letters_of(short_name(flag)); });
  return found != flags.end() ? &*found : nullptr;
}

const ServerFlag* nearest_flag(std::string_view name) {
  const std::string wanted = as_flag_name(name);
  const ServerFlag* nearest = nullptr;
  size_t least = wanted.size() / 3 + 1;
  for (const ServerFlag& flag : flag_table()) {
    const size_t distance = std::min(edit_distance(wanted, flag.name), edit_distance(wanted, short_name(flag)));
    if (distance >= least) continue;
    least = distance;
    nearest = &flag;
  }
  return nearest;
}

bool is_security_flag(const ServerFlag& flag) {
  return flag.group == Group::security || flag.group == Group::auth || flag.group == Group::audit;
}

std::string place_in_file(const ServerFlag& flag) {
  const std::string_view key = file_key(flag);
  if (key == "-") return fmt::format("the flag --{}, which has no key in the file", flag.name);
  const size_t slash = key.rfind('/');
  if (slash == std::string_view::npos) return fmt::format("`{}` at the top level", key);
  return fmt::format("`{}` in the section `{}`", key.substr(slash + 1), key.substr(0, slash));
}

}  // namespace holdfast::config
