// Reads flags, environment variables and the configuration file from arbitrary bytes. There must be no crash and no
// endless loop, and a member may only start with a valid configuration.
#include <algorithm>
#include <cstdint>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/check.h"
#include "base/url.h"
#include "cli/flags.h"
#include "config/command_line.h"
#include "config/config_file.h"
#include "config/flag_table.h"
#include "config/validate.h"
#include "fmt/format.h"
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
  process_environment.default_host = "10.0.0.1";
  return process_environment;
}

// Mutation rarely spells the name of a setting. So the first byte of each line selects one, and the rest is its value.
void read_chosen_settings(Source source, const std::vector<std::string>& lines) {
  std::vector<std::string> arguments;
  std::vector<std::pair<std::string, std::string>> variables;
  std::string file;
  for (const std::string& line : lines) {
    if (line.empty()) continue;
    const size_t current = flag_table().size(),
                 row = static_cast<uint8_t>(line[0]) % (current + removed_flags().size());
    const std::string_view name = row < current ? flag_table()[row].name : removed_flags()[row - current].name;
    const std::string value = line.substr(1);
    if (source == Source::command_line) arguments.push_back(fmt::format("--{}={}", name, value));
    if (source == Source::environment) variables.emplace_back(environment_name(name), value);
    std::string indentation;
    for (const char c : row < current ? file_key(flag_table()[row]) : name)
      file += c == '/' ? ":\n" + indentation.append(" ") : std::string(1, c);
    file += ": " + value + "\n";
  }
  if (source == Source::file) arguments = {"--config-file=x"};
  ProcessEnvironment process_environment = surroundings_with(file);
  process_environment.environment = variables;
  check(read_configuration(arguments, process_environment));
}

// Parses the text as one flag's value. This is much faster than reading a whole configuration.
void parse_value(uint8_t row, std::string_view text) {
  const ServerFlag& flag = flag_table()[row % flag_table().size()];
  ServerConfig config;
  if (set_from_text(flag, text, config).ok()) value_text(flag, config);
  without_password(flag.name, text);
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
  switch (data[0] % 8) {
    case 0: {
      ProcessEnvironment process_environment = surroundings_with("");
      check(read_configuration(lines_of(input), process_environment));
      break;
    }
    case 1: {
      ProcessEnvironment process_environment = surroundings_with("");
      if (data[0] >= 128) process_environment.architecture = "mips";
      std::vector<std::string> arguments;
      for (const std::string& line : lines_of(input)) {
        const size_t equal = line.find('=');
        if (line.starts_with('-'))
          arguments.push_back(line);
        else if (equal != std::string::npos)
          process_environment.environment.emplace_back(line.substr(0, equal), line.substr(equal + 1));
      }
      check(read_configuration(arguments, process_environment));
      break;
    }
    case 2: {
      ProcessEnvironment process_environment = surroundings_with(std::string(input));
      check(read_configuration({"--config-file=x"}, process_environment));
      break;
    }
    case 3: {
      (void)parse_log_rotation(input);
      (void)holdfast::is_loopback_host(holdfast::split_url(input).hostname());
      (void)holdfast::split_url(input).port_number();
      (void)holdfast::percent_decode(input);
      FeatureGates gates;
      (void)gates.set(input);
      const std::vector<std::string> lines = lines_of(input);
      parse_tool_flags(lines);
      if (lines.size() != 3) break;
      if (const auto proxy = holdfast::net::find_https_proxy(lines[0], lines[1], lines[2], 443))
        CHECK(std::ranges::count(proxy->connect_request("a:1"), '\n') <= 5);  // credentials can't add a header
      break;
    }
    case 4:
      if (!input.empty()) parse_value(data[1], input.substr(1));
      break;
    default:
      read_chosen_settings(static_cast<Source>(data[0] % 8 - 5), lines_of(input));
  }
  return 0;
}
