#include "base/quoting.h"

#include <algorithm>
#include <cstdint>
#include <iterator>

#include "absl/strings/ascii.h"
#include "absl/strings/str_replace.h"
#include "base/text.h"
#include "fmt/format.h"

namespace holdfast {

namespace {

// Removes the first character of `text`, or its first byte if that begins none.
std::string_view take_character(std::string_view& text) {
  const std::string_view character = text.substr(0, std::max<size_t>(utf8_length(text), 1));
  text.remove_prefix(character.size());
  return character;
}

// UTF-8 sorts like its code points.
bool is_control(std::string_view character) {
  if (character.size() == 1) return character < " " || character >= "\x7f";
  return character <= "\xc2\x9f" || character == "\xd8\x9c" ||            // C1, U+061C
         character == "\xe2\x80\x8e" || character == "\xe2\x80\x8f" ||    // U+200E, U+200F
         (character >= "\xe2\x80\xa8" && character <= "\xe2\x80\xae") ||  // U+2028 to U+202E
         (character >= "\xe2\x81\xa6" && character <= "\xe2\x81\xa9");    // U+2066 to U+2069
}

// Go escapes controls and invisible characters.
bool is_hidden(std::string_view character) {
  return character.size() == 1 ? is_control(character) : go_quote(character).size() != character.size() + 2;
}

template <class Condition>
bool has_character(std::string_view text, Condition condition) {
  while (!text.empty())
    if (condition(take_character(text))) return true;
  return false;
}

template <class Condition>
std::string escape_characters(std::string_view text, Condition needs_escape) {
  std::string out;
  while (!text.empty()) {
    const std::string_view character = take_character(text);
    if (!needs_escape(character)) {
      out += character;
      continue;
    }
    for (const char c : character) fmt::format_to(std::back_inserter(out), "\\x{:02x}", static_cast<uint8_t>(c));
  }
  return out;
}

std::string escape_name(std::string_view text) {
  return escape_characters(text,
                           [](std::string_view c) { return is_hidden(c) || std::string_view("\"\\$`!").contains(c); });
}

}  // namespace

std::string quote_text(std::string_view text) { return '"' + escape_name(text) + '"'; }

std::string printable_text(std::string_view text) {
  const bool is_plain = !has_character(text, [](std::string_view c) { return is_hidden(c) || c == "\"" || c == "\\"; });
  return is_plain ? std::string(text) : escape_name(text);
}

std::string parse_printed(std::string_view argument) {
  const bool is_quoted = argument.size() >= 2 && argument.starts_with('"') && argument.ends_with('"');
  const std::string_view escaped = is_quoted ? argument.substr(1, argument.size() - 2) : argument;
  std::string text;
  for (std::string_view rest = escaped; !rest.empty();) {
    const bool is_escape =
        rest.size() >= 4 && rest.starts_with("\\x") && std::min(hex_value(rest[2]), hex_value(rest[3])) >= 0;
    text += is_escape ? static_cast<char>(hex_value(rest[2]) * 16 + hex_value(rest[3])) : rest[0];
    rest.remove_prefix(is_escape ? 4 : 1);
  }
  return escape_name(text) == escaped ? text : std::string(argument);
}

std::string escape_controls(std::string_view text, std::string_view allowed) {
  return escape_characters(text, [allowed](std::string_view c) { return is_control(c) && !allowed.contains(c); });
}

bool has_controls(std::string_view text, std::string_view allowed) {
  return has_character(text, [allowed](std::string_view c) { return is_control(c) && !allowed.contains(c); });
}

std::string json_quote(std::string_view text) {
  std::string json;
  append_json_string(json, text);
  return escape_json_controls(std::move(json));
}

std::string escape_json_controls(std::string json) {
  if (std::ranges::all_of(json, [](unsigned char c) { return c < 0x7f; })) return json;
  std::string out;
  for (std::string_view rest = json; !rest.empty();) {
    const std::string_view character = take_character(rest);
    if (character < " " || !is_control(character))  // the first is white space between the tokens
      out += character;
    else if (character.size() == 1)
      out += character == "\x7f" ? "\\u007f" : "\\ufffd";
    else
      out += trim(go_quote(character), "\"");  // \uHHHH
  }
  return out;
}

std::string shell_quote(std::string_view text) {
  const auto is_plain = [](char c) { return absl::ascii_isalnum(c) || std::string_view("-_./:,=@").contains(c); };
  if (!text.empty() && std::ranges::all_of(text, is_plain)) return std::string(text);
  // Messages put commands between backticks.
  if (has_controls(text) || text.contains('`'))
    return fmt::format("$'{}'", escape_characters(text, [](std::string_view c) {
                         return is_control(c) || std::string_view("'\\`").contains(c);
                       }));
  return "'" + absl::StrReplaceAll({text.data(), text.size()}, {{"'", "'\\''"}}) + "'";
}

}  // namespace holdfast
