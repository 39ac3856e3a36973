// Parses transcript files. A directive consists of a line `command arg key=val key=(a,b,c)`, input lines, a line
// `----`, the expected output and a blank line. A backslash at the end of a line continues the directive in the next
// one. Output with blank lines is enclosed in double `----` lines. Lines that begin with # are comments.
#pragma once

#include <charconv>
#include <string>
#include <string_view>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/statusor.h"

namespace holdfast::transcript {

// Parses numbers and booleans of directives as Go's strconv does. Returns false for invalid text.

template <class Number>
bool parse(std::string_view text, Number& value) {
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), value);
  return error == std::errc() && end == text.data() + text.size() && !text.empty();
}

// The words that Go's ParseBool accepts.
inline bool parse(std::string_view text, bool& value) {
  for (const std::string_view yes : {"1", "t", "T", "true", "TRUE", "True"}) {
    if (text == yes) return value = true;
  }
  for (const std::string_view no : {"0", "f", "F", "false", "FALSE", "False"}) {
    if (text == no) return value = false, true;
  }
  return false;
}

struct Argument {
  std::string key;
  std::vector<std::string> values;  // empty for an argument without '='
};

struct Directive {
  int line = 0;  // line number in the file, from 1
  std::string command;
  std::vector<Argument> arguments;
  std::string input;     // trimmed
  std::string expected;  // lines, each with its newline
};

// A part of the file: the unchanged text up to a directive's output, and the directive, if there is one.
struct Section {
  std::string text;
  std::vector<Directive> directive;  // none or one
};

absl::StatusOr<std::vector<Section>> parse(std::string_view file);

// Formats a directive's output as it appears in the file, with its terminator.
std::string output_block(std::string output);

}  // namespace holdfast::transcript
