#include "cli/standard_input.h"

#include <poll.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <deque>
#include <utility>

#include "absl/strings/str_split.h"
#include "base/decode_text.h"
#include "base/errors.h"
#include "base/text.h"
#include "cli/command_tree.h"
#include "fmt/format.h"

namespace holdfast::cli {
namespace {

std::deque<std::string>& decoded_lines() {
  static std::deque<std::string> lines;
  return lines;
}

[[noreturn]] void refuse_input(std::string_view why) {
  throw Exit{kExitInvalidInput, fmt::format("can't read standard input: {}", why), ""};
}

// Decodes more input if no line is left, and returns the bytes that it has read. It uses no buffer, because the rest may
// be a binary value, or belong to a child process.
std::string refill() {
  std::string bytes;
  while (decoded_lines().empty() && (!bytes.ends_with('\n') || is_utf16(bytes))) {
    char byte = 0;
    const ssize_t count = read(STDIN_FILENO, &byte, 1);
    if (count == 0) break;
    if (count < 0 && errno != EINTR) refuse_input(std::strerror(errno));
    if (count > 0) bytes += byte;
  }
  if (bytes.empty()) return bytes;
  absl::StatusOr<std::string> text = decode_text(bytes);
  if (!text.ok()) refuse_input(message(text.status()));
  if (text->ends_with('\n')) text->pop_back();
  for (const absl::string_view line : absl::StrSplit(*text, '\n')) decoded_lines().emplace_back(line);
  return bytes;
}

std::optional<std::string> take_line() {
  if (decoded_lines().empty()) return std::nullopt;
  std::string line = std::move(decoded_lines().front());
  decoded_lines().pop_front();
  return line;
}

}  // namespace

std::optional<std::string> read_line() {
  refill();
  return take_line();
}

std::optional<config::WrittenPassword> read_password_line() {
  const std::string bytes = refill();
  const std::optional<std::string> line = take_line();
  if (!line) return std::nullopt;
  return config::WrittenPassword{std::string(trim(*line)),
                                 std::string(trim(bytes.empty() || is_utf16(bytes) ? *line : bytes))};
}

bool wait_for_input(std::chrono::milliseconds timeout) {
  pollfd input{STDIN_FILENO, POLLIN, 0};
  return !decoded_lines().empty() || poll(&input, 1, static_cast<int>(timeout.count())) != 0;
}

}  // namespace holdfast::cli
