#include "apps/offline/du_command.h"

#include <algorithm>

#include "base/quoting.h"
#include "base/text.h"
#include "fmt/format.h"
#include "fmt/ranges.h"
#include "monitor/usage_messages.h"
#include "offline/file_usage.h"

namespace holdfast::utl {

namespace {

using holdfastpb::UsageRow;

std::string usage_line(const UsageRow& row, std::string_view name) {
  const int64_t bytes = row.live_bytes() + row.history_bytes();
  std::string line = fmt::format("{:>7} {:>7} {:>7} {:>9} {:>9}  {}", human_bytes(bytes), human_bytes(row.live_bytes()),
                                 human_bytes(row.history_bytes()), row.keys(), row.revisions(), name);
  if (row.is_limited())
    line += fmt::format("  ({} {})", row.only_warns() ? "warns at" : "limit", human_bytes(row.limit_bytes()));
  return line + "\n";
}

std::string usage_titles(std::string_view name) {
  return fmt::format("  TOTAL    LIVE HISTORY      KEYS REVISIONS  {}\n", name);
}

std::string row_json(const UsageRow& row) {
  std::string text = R"({"name":)" + json_quote(printable_text(row.name()));
  text += fmt::format(R"(,"keys":{},"revisions":{},"live_bytes":{},"history_bytes":{})", row.keys(), row.revisions(),
                      row.live_bytes(), row.history_bytes());
  if (row.is_limited())
    text += fmt::format(R"(,"limit_bytes":{},"only_warns":{})", row.limit_bytes(), row.only_warns());
  return text + "}";
}

}  // namespace

std::vector<cli::Flag> DuOptions::flags() {
  return {{"depth", &depth, 0, 100, "group keys `N` levels below the prefix (default: 1, or 2 without a prefix)"},
          {"limit", &rows, 0, monitor::kUsageRowsMax, "show the `N` largest prefixes and keys"},
          {"revised", &revised_keys, 0, monitor::kUsageRowsMax, "show the `N` keys with the most revisions"}};
}

holdfastpb::UsageRequest DuOptions::request(const std::string& prefix) const {
  holdfastpb::UsageRequest request;
  request.set_prefix(parse_printed(prefix));
  request.set_depth(depth != 0 ? static_cast<uint32_t>(depth) : request.prefix().empty() ? 2 : 1);
  request.set_rows(static_cast<uint32_t>(rows));
  request.set_revised_keys(static_cast<uint32_t>(revised_keys));
  return request;
}

std::string usage_text(const holdfastpb::UsageResponse& usage) {
  std::string text = usage_titles("PREFIX");
  UsageRow rest = usage.total();
  rest.set_is_limited(false);
  for (const UsageRow& row : usage.rows()) {
    text += usage_line(row, printable_text(row.name()));
    rest.set_keys(rest.keys() - row.keys());
    rest.set_revisions(rest.revisions() - row.revisions());
    rest.set_live_bytes(rest.live_bytes() - row.live_bytes());
    rest.set_history_bytes(rest.history_bytes() - row.history_bytes());
  }
  if (usage.other_rows() > 0) text += usage_line(rest, fmt::format("({} more)", usage.other_rows()));
  text += usage_line(usage.total(), "(total)");
  std::string full;
  for (const auto& rule : usage.rules())
    if (rule.refuses() || rule.is_nearly_full())
      full += fmt::format("{:>7} {:>7} {:>7}  {}\n", human_bytes(rule.bytes()), human_bytes(rule.limit_bytes()),
                          rule.refusals(), printable_text(rule.fullest_prefix()));
  if (!full.empty()) text += "\n   USED   LIMIT REFUSED  FULL OR NEARLY FULL\n" + full;
  if (!usage.most_revised().empty()) text += "\n" + usage_titles("KEYS WITH MOST REVISIONS");
  for (const UsageRow& key : usage.most_revised()) text += usage_line(key, printable_text(key.name()));
  return text;
}

std::string usage_json(const holdfastpb::UsageResponse& usage) {
  std::vector<std::string> rows, keys;
  std::ranges::transform(usage.rows(), std::back_inserter(rows), row_json);
  std::ranges::transform(usage.most_revised(), std::back_inserter(keys), row_json);
  return fmt::format(R"({{"total":{},"rows":[{}],"other_rows":{},"most_revised":[{}]}})"
                     "\n",
                     row_json(usage.total()), fmt::join(rows, ","), usage.other_rows(), fmt::join(keys, ","));
}

cli::Command du_command(Console& console, const std::string& format) {
  const auto options = std::make_shared<DuOptions>();  // shared by the flags and the function
  return {.usage = "du <filename> [prefix]",
          .summary = "Show usage by key prefix in a Holdfast or etcd snapshot or database file",
          .flags = options->flags(),
          .run = [&console, &format, options](const cli::Arguments& arguments) {
            if (arguments.empty() || arguments.size() > 2)
              throw cli::Exit{cli::kExitBadArguments, "du needs a file, optionally followed by a prefix"};
            const auto render = output_format(format) == Format::json ? usage_json : usage_text;
            fmt::print(
                "{}",
                render(expect_value(offline::usage_in_file(
                    console.environment(), arguments[0], options->request(arguments.size() > 1 ? arguments[1] : "")))));
          }};
}

}  // namespace holdfast::utl
