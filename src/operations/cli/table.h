// Formats rows of text like etcdctl and etcdutl: as a table with borders, or with commas. Pure functions.
#pragma once

#include <string>
#include <vector>

namespace holdfast::cli {

using Rows = std::vector<std::vector<std::string>>;

// Each row must have as many cells as there are titles. The titles are shown in capitals.
std::string table(const std::vector<std::string>& titles, const Rows& rows);

// Returns a line for each row, with ", " between the cells.
std::string comma_separated(const Rows& rows);

}  // namespace holdfast::cli
