// Reads lines of text from standard input. Not thread-safe.
#pragma once

#include <chrono>
#include <optional>
#include <string>

#include "config/secrets.h"

namespace holdfast::cli {

// Returns the next line as decode_text() cleans it, or nothing at the end of the input. It leaves the following lines
// unread, unless the input is UTF-16. Throws Exit if the text can't be decoded.
std::optional<std::string> read_line();
// Like read_line(), without white space around the password.
std::optional<config::WrittenPassword> read_password_line();

// True if input, or its end, arrives in time.
bool wait_for_input(std::chrono::milliseconds timeout);

}  // namespace holdfast::cli
