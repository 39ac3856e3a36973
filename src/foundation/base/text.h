// These functions check, convert and format text: UTF-8, lower case, hex digits, base64, JSON and Go string quoting,
// and readable sizes and durations. They are pure, and safe to call from any thread.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace holdfast {

// Returns the length in bytes of the UTF-8 character at the front of `text`, which must not be empty. Returns 0 if
// there is no valid one (Unicode table 3-7: overlong forms, surrogates, code points above U+10FFFF and truncated
// characters are invalid).
size_t utf8_length(std::string_view text);
void append_utf8(std::string& out, uint32_t code_point);

// Whether JSON strings escape '<', '>', '&', U+2028 and U+2029. Go's encoding/json does; protojson and zap don't.
enum class Html : uint8_t { plain, escaped };
// Appends `text` as a JSON string literal. Bytes that aren't valid UTF-8 become U+FFFD.
void append_json_string(std::string& out, std::string_view text, Html html = Html::plain);

// Returns `text` without the leading and trailing characters that are in `which`.
inline constexpr std::string_view kWhiteSpace = " \t\r\n\v\f", kBlanks = " \t";
std::string_view trim(std::string_view text, std::string_view which = kWhiteSpace);

// Converts A to Z to lower case, in every locale.
std::string ascii_lower(std::string_view text);

// Returns the Levenshtein distance. Runs in O(a.size() * b.size()).
size_t edit_distance(std::string_view a, std::string_view b);

// Truncates text that is longer than `bytes_max` at a character boundary, and appends "...".
std::string abbreviate(std::string_view text, size_t bytes_max);

// Returns the value of a hexadecimal digit in either case, or -1 for any other character.
int hex_value(char c);

// Decodes base64 with or without padding. Returns nothing if it is invalid.
std::optional<std::string> decode_base64(std::string_view text);
std::string encode_base64(std::string_view bytes);  // without padding

// Formats a size for people, like go-humanize: two or three digits, powers of 1000 ("2.1 GB", "268 MB").
std::string human_bytes(int64_t bytes);

// Formats values like Go's fmt and time packages, for texts that must equal etcd's messages and logs. Pure functions,
// safe to call from any thread.

// Quotes text like Go's %q: in double quotes, with escapes for quotes, backslashes, unprintable characters and bytes
// that aren't valid UTF-8.
std::string go_quote(std::string_view text);
void append_go_quoted(std::string& out, std::string_view text);

// Formats a time in UTC with microseconds, like etcd's logs: "2026-12-25T10:00:00.000123Z".
std::string utc_text(int64_t unix_nanoseconds);

// Formats a duration like Go's Duration.String(): "1m30s", "312.5ms", "0s".
std::string go_duration(std::chrono::nanoseconds duration);

}  // namespace holdfast
