// Word wrapping for the --help output of all binaries.
#pragma once

#include <string>
#include <string_view>

namespace holdfast::config {

inline constexpr size_t kHelpColumns = 100;

// Refills the paragraphs of `text` to kHelpColumns. Empty lines, and lines that begin with a space, stay as they are.
// The caller has already printed `indent` columns of the first line; the other lines are indented to match.
std::string wrap(std::string_view text, size_t indent = 0);

}  // namespace holdfast::config
