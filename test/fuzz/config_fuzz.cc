// Reads flags, environment variables and the configuration file from arbitrary bytes. There must be no crash and no
// endless loop, and a member may only start with a valid configuration.
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "base/check.h"
#include "base/url.h"
#include "cli/flags.h"
#include "config/command_line.h"
#include "config/config_file.h"
#include "config/flag_table.h"
#include "config/validate.h"
#include "net/https_proxy.h"

namespace {

using namespace holdfast::config;

std::vector<std::string> lines_of(std::string_view text) {
  std::vector<std::string> lines;
  while (!text.empty()) {
    const size_t end = text.find('\n');
    lines.emplace_back(text.substr(0, end));
    text.remove_prefix(end == std::string_view::npos ? text.size() : end + 1);
  }
  return lines;
}

void check(Outcome outcome) {
  if (outcome.next == Outcome::Next::leave) return;
  std::vector<Notice> notices;
  CHECK(validate_logging(outcome.config).ok());
  CHECK(validate(outcome.config, notices).ok());
  CHECK(outcome.config.election_ticks() >= 5);
  CHECK(!outcome.config.data_dir.empty());
  // What is printed is read back as the same value. Checking the defaults again for each input would be slow.
  static const ServerConfig defaults;
  for (const ServerFlag& flag : flag_table()) {
    const std::string text = value_text(flag, outcome.config);
    if (text.empty() || text == value_text(flag, defaults)) continue;
    ServerConfig again = outcome.config;
    if (!set_from_text(flag, text, again).ok()) continue;
    CHECK(value_text(flag, again) == text, "--{}: {}", flag.name, text);
  }
}

ProcessEnvironment surroundings_with(std::string file) {
  ProcessEnvironment process_environment;
  process_environment.read_file = [file = std::move(file)](const std::string&) {
    return absl::StatusOr<std::string>(file);
  };
  return process_environment;
}

// holdfastctl and holdfastutl have their own flag parser.
void parse_tool_flags(const std::vector<std::string>& arguments) {
  using namespace holdfast;
  std::string text;
  bool on = false;
  int64_t number = 0;
  uint64_t count = 1;
  env::Duration time{};
  std::vector<std::string> list;
  std::vector<cli::Flag> flags = {{"text", &text, "", 't'},    {"on", &on, "", 'o'}, {"number", &number, ""},
                                  {"count", &count, 1, 9, ""}, {"time", &time, ""},  {"list", &list, ""}};
  CHECK(cli::first_word(cli::pointers_to(flags), arguments) <= arguments.size());
  const auto words = cli::parse_flags(cli::pointers_to(flags), arguments);
  if (!words.ok() || words->empty()) return;
  cli::parse_int(words->front(), 10).IgnoreError();
  cli::parse_uint(words->front(), 16).IgnoreError();
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  if (size == 0) return 0;
  const std::string_view input(reinterpret_cast<const char*>(data) + 1, size - 1);
  switch (data[0] % 4) {
    case 0: {
      ProcessEnvironment process_environment = surroundings_with("");
      check(read_configuration(lines_of(input), process_environment));
      break;
    }
    case 1: {
      ProcessEnvironment process_environment = surroundings_with("");
      for (const std::string& line : lines_of(input)) {
        const size_t equal = line.find('=');
        if (equal != std::string::npos)
          process_environment.environment.emplace_back(line.substr(0, equal), line.substr(equal + 1));
      }
      check(read_configuration({}, process_environment));
      break;
    }
    case 2: {
      ProcessEnvironment process_environment = surroundings_with(std::string(input));
      check(read_configuration({"--config-file=x"}, process_environment));
      break;
    }
    case 3: {
      (void)parse_log_rotation(input);
      (void)holdfast::split_url(input).hostname();
      (void)holdfast::split_url(input).port_number();
      (void)holdfast::percent_decode(input);
      FeatureGates gates;
      (void)gates.set(input);
      const std::vector<std::string> lines = lines_of(input);
      parse_tool_flags(lines);
      if (lines.size() == 3) holdfast::net::find_https_proxy(lines[0], lines[1], lines[2], 443);
      break;
    }
  }
  return 0;
}
