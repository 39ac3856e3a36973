// Converts what people save in files, or pipe into a tool, to clean text. All such input goes through it. Pure.
#pragma once

#include <string>
#include <string_view>

#include "absl/status/statusor.h"

namespace holdfast {

// Returns text whose lines end with "\n", without byte order marks and without blanks at the ends of lines. Lines keep
// their numbers, except that a byte order mark within a line begins a new one, because files were joined there.
//
// Only a byte order mark selects UTF-16. Other bytes stay as they are, even if they aren't valid UTF-8.
// Errors: InvalidArgument, which names the encoding, for UTF-32, and for UTF-16 that is malformed or follows other text.
absl::StatusOr<std::string> decode_text(std::string_view bytes);

// True if `bytes` begins with a byte order mark of UTF-16.
bool is_utf16(std::string_view bytes);

}  // namespace holdfast
