#include "cli/table.h"

#include <algorithm>

#include "absl/strings/ascii.h"
#include "absl/strings/str_join.h"
#include "fmt/format.h"

namespace holdfast::cli {

namespace {

struct Border {
  std::string_view left, middle, right;
};

std::string border_line(const std::vector<size_t>& widths, const Border& border) {
  std::string text(border.left);
  for (size_t i = 0; i < widths.size(); ++i) {
    if (i > 0) text += border.middle;
    for (size_t n = 0; n < widths[i] + 2; ++n) text += "─";
  }
  return text + std::string(border.right) + "\n";
}

}  // namespace

// Centers the titles and right-aligns the cells.
std::string table(const std::vector<std::string>& titles, const Rows& rows) {
  std::vector<size_t> widths;
  for (const std::string& title : titles) widths.push_back(title.size());
  for (const std::vector<std::string>& row : rows)
    for (size_t i = 0; i < row.size(); ++i) widths[i] = std::max(widths[i], row[i].size());

  std::string text = border_line(widths, {"┌", "┬", "┐"}) + "│";
  for (size_t i = 0; i < titles.size(); ++i) {
    std::string title = absl::AsciiStrToUpper(titles[i]);
    std::replace(title.begin(), title.end(), '_', ' ');
    text += fmt::format(" {:^{}} │", title, widths[i]);
  }
  text += "\n" + border_line(widths, {"├", "┼", "┤"});
  for (const std::vector<std::string>& row : rows) {
    text += "│";
    for (size_t i = 0; i < row.size(); ++i) text += fmt::format(" {:>{}} │", row[i], widths[i]);
    text += "\n";
  }
  return text + border_line(widths, {"└", "┴", "┘"});
}

std::string comma_separated(const Rows& rows) {
  std::string text;
  for (const std::vector<std::string>& row : rows) text += absl::StrJoin(row, ", ") + "\n";
  return text;
}

}  // namespace holdfast::cli
