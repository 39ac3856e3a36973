// These functions keep users' text, such as keys, names and a server's messages, from acting as anything but text in a
// terminal, in JSON and in a shell. They are pure, and safe to call from any thread.
//
// A "control" is a C0 or C1 control character, DEL, a line or paragraph separator, a bidirectional formatting character,
// or a byte that isn't valid UTF-8. Text that must equal etcd's, byte for byte, is quoted by base/text.h instead.
#pragma once

#include <string>
#include <string_view>

namespace holdfast {

// --- terminals ---

// Returns a key or a name in double quotes. Controls, invisible characters, and the characters that a shell interprets
// between double quotes are written as \xHH, so the result means the same with and without a shell in between.
std::string quote_text(std::string_view text);
// Returns the text itself if it has no control, invisible character, double quote or backslash. Otherwise like
// quote_text(), without the quotes.
std::string printable_text(std::string_view text);
// Reverses both. An argument that neither of them can have returned, such as C:\new, stands for itself.
std::string parse_printed(std::string_view argument);

// For messages and values, which nobody reads back: writes each control as \xHH, except those in `allowed`.
inline constexpr std::string_view kLayoutControls = "\n\t";
std::string escape_controls(std::string_view text, std::string_view allowed = "");
bool has_controls(std::string_view text, std::string_view allowed = "");

// --- JSON ---

// Returns a JSON string without controls. Bytes that aren't valid UTF-8 become U+FFFD.
std::string json_quote(std::string_view text);
// Escapes the controls that are legal within the strings of a JSON text. That doesn't change its meaning.
std::string escape_json_controls(std::string json);

// --- shells ---

// Returns one word of a printed command. Text with controls or backticks takes the form $'...' of bash, zsh and
// POSIX.1-2024. No argument can hold a zero byte, so pass keys through printable_text() first.
std::string shell_quote(std::string_view text);

}  // namespace holdfast
