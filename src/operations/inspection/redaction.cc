#include "inspection/redaction.h"

#include <algorithm>
#include <vector>

#include "absl/strings/str_split.h"
#include "base/text.h"
#include "config/flag_table.h"
#include "config/settings_report.h"
#include "fmt/format.h"

namespace holdfast::inspection {

namespace {

// --discovery-user may be "user:password".
constexpr std::string_view kSecretFlags[] = {"discovery-password", "discovery-user", "discovery-token",
                                             "initial-cluster-token"};
// The server log repeats the command line, the environment and the settings. Lines with these words are left out.
constexpr std::string_view kSecretWords[] = {"password", "token", "discovery-user", "environment variable"};

bool holds_secret(const config::ServerFlag& flag, const std::string& value) {
  return !value.empty() && value != flag.default_text && std::ranges::count(kSecretFlags, flag.name) > 0;
}

}  // namespace

std::string settings_without_secrets(const config::ServerConfig& config) {
  std::string text;
  for (const config::ServerFlag& flag : config::flag_table()) {
    const std::string value = config::value_text(flag, config);
    text += fmt::format("--{}={}\n", flag.name,
                        holds_secret(flag, value) ? "(secret)" : config::without_password(flag.name, value));
  }
  return text;
}

std::string log_without_secrets(const std::string& log, const config::ServerConfig& config) {
  std::vector<std::string> words(std::begin(kSecretWords), std::end(kSecretWords));
  if (!config.discovery.token.empty()) words.push_back(ascii_lower(config.discovery.token));  // is part of keys
  std::string text;
  for (const absl::string_view piece : absl::StrSplit(log, '\n', absl::SkipEmpty())) {
    const std::string_view line(piece.data(), piece.size());
    const std::string lower = ascii_lower(line);
    const bool secret = std::ranges::any_of(words, [&](const std::string& word) { return lower.contains(word); });
    text += secret ? "(left out, because it may contain a secret)" : line;
    text += '\n';
  }
  return text;
}

}  // namespace holdfast::inspection
