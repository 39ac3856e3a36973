#include "kv_syntax/txn_script.h"

#include <algorithm>
#include <iterator>
#include <optional>
#include <utility>
#include <vector>

#include "base/text.h"
#include "cli/standard_input.h"
#include "fmt/format.h"
#include "kv_syntax/kv_requests.h"

namespace holdfast::kv_syntax {
namespace {

constexpr std::string_view kHeadings[] = {"compares:\n", "success requests (get, put, del):\n",
                                          "failure requests (get, put, del):\n"};
constexpr size_t kParts = std::size(kHeadings);

[[noreturn]] void refuse_script(std::string error) {
  throw cli::Exit{cli::kExitInvalidInput, std::move(error),
                  "Nothing was executed. The input has three parts: comparisons, requests for success, requests for "
                  "failure. Each ends with exactly one empty line."};
}

bool is_comparison(std::string_view line) {
  line = trim(line);
  return line.find('(') < line.find_first_of(kBlanks);
}

}  // namespace

pb::TxnRequest parse_txn_script(std::span<const std::string> lines, env::Dialog& dialog) {
  // An empty first line means that there are no comparisons, unless some follow.
  const auto first = std::ranges::find_if(lines, [](const std::string& line) { return !line.empty(); });
  const bool has_comparisons = first != lines.end() && is_comparison(*first);
  pb::TxnRequest request;
  size_t part = 0, first_failure = 0;
  for (auto i = static_cast<size_t>(has_comparisons ? first - lines.begin() : 0); i < lines.size(); ++i) {
    const std::string line(trim(lines[i]));
    if (line.empty()) {
      ++part;
    } else if (part == 0) {
      *request.add_compare() = parse_compare(line);
    } else if (part < kParts) {
      if (part == 2 && first_failure == 0) first_failure = i + 1;
      *(part == 1 ? request.add_success() : request.add_failure()) = parse_operation(line, dialog);
    } else {
      refuse_script(fmt::format("line {} follows the third part; is there an extra empty line before it?", i + 1));
    }
  }
  if (part < kParts && request.success().empty() && request.failure().empty()) refuse_script("EOF");
  // Only a script with exactly three empty lines shows that the second part is empty on purpose.
  if (request.success().empty() && first_failure != 0 && (part != kParts || request.compare().empty()))
    refuse_script(
        fmt::format("line {} would run only if a comparison fails; remove the extra empty line before it, "
                    "or if you mean that, end the script with exactly one empty line",
                    first_failure));
  return request;
}

pb::TxnRequest read_txn_script(bool prompts, env::Dialog& dialog) {
  // A program may keep the pipe open until it has the result.
  constexpr std::chrono::milliseconds kWaitForMore(500);
  std::vector<std::string> lines;
  size_t part = 0;
  bool has_text = false;
  if (prompts) dialog.print(kHeadings[0]);
  while (part < kParts || (!prompts && cli::wait_for_input(kWaitForMore))) {
    std::optional<std::string> line = cli::read_line();
    if (!line && prompts && part < kParts) refuse_script("EOF");  // Ctrl-D cancels
    if (!line) break;
    if (line->empty()) ++part;
    if (line->empty() && prompts && part < kParts) dialog.print(kHeadings[part]);
    if (!has_text && is_comparison(*line) && !prompts) part = 0;
    has_text |= !line->empty();
    lines.push_back(*std::move(line));
  }
  return parse_txn_script(lines, dialog);
}

}  // namespace holdfast::kv_syntax
