#include "http/http_request_parser.h"

#include <algorithm>
#include <limits>
#include <utility>

#include "absl/strings/match.h"
#include "base/buffer.h"
#include "base/text.h"
#include "http/websocket.h"

namespace holdfast::http {
namespace {

using Event = HttpRequestParser::Event;

// Go's limit for the line with a chunk's size, and for all trailers together.
constexpr size_t kChunkLineMax = 4096;
constexpr size_t kChunkSizeDigitsMax = 16;
// Fields may need this many times the memory of the section's limit. Usual fields need less, empty ones more.
constexpr size_t kFieldMemoryFactor = 4;
// Like Go, a body in chunks may have 16 bytes of chunk headers for each chunk and two for each byte of data, and this
// much beyond. Chunks of one byte are fine, endless extensions aren't.
constexpr int64_t kChunkHeaderAllowance = 16;
constexpr int64_t kExcessMax = 16 * 1024;

bool is_blank(char c) { return c == ' ' || c == '\t'; }

bool is_letter_or_digit(char c) { return (c >= '0' && c <= '9') || (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z'); }

// RFC 9110 5.6.2
bool is_http_token(std::string_view text) {
  return !text.empty() && std::all_of(text.begin(), text.end(), [](char c) {
    return is_letter_or_digit(c) || std::string_view("!#$%&'*+-.^_`|~").contains(c);
  });
}

// Lines of a header section may end with LF alone.
std::string_view without_line_break(std::string_view line) {
  line.remove_suffix(1);
  if (line.ends_with('\r')) line.remove_suffix(1);
  return line;
}

// Unlike the lines of a header section, those between chunks must end with CRLF: proxies disagree about others.
bool ends_with_crlf(std::string_view line) { return line.size() >= 2 && line.find('\r') == line.size() - 2; }

bool has_control_character(std::string_view text) {
  return std::any_of(text.begin(), text.end(), [](char c) {
    const auto byte = static_cast<unsigned char>(c);
    return (byte < 0x20 && c != '\t') || byte == 0x7f;
  });
}

}  // namespace

Event HttpRequestParser::fail(Error error) {
  error_ = error;
  phase_ = Phase::failed;
  return Event::failed;
}

// Removes bytes up to the next line feed from `input`. Returns the whole line with its line break, or nothing if it is
// incomplete. The line is valid until the next call.
std::optional<std::string_view> HttpRequestParser::take_line(std::string_view& input) {
  if (std::exchange(line_complete_, false)) clear_buffer(line_);
  const size_t end = input.find('\n');
  const std::string_view part = input.substr(0, end == std::string_view::npos ? end : end + 1);
  input.remove_prefix(part.size());
  section_bytes_ += part.size();
  line_complete_ = end != std::string_view::npos;
  if (line_complete_ && line_.empty()) return part;
  line_.append(part);
  return line_complete_ ? std::optional<std::string_view>(line_) : std::nullopt;
}

void HttpRequestParser::reset() {
  phase_ = Phase::request_line;
  clear_buffer(line_);
  line_complete_ = false;
  section_bytes_ = field_bytes_ = 0;
  request_ = {};
  clear_buffer(authority_);
  chunked_ = expects_continue_ = false;
  keep_alive_ = true;
  left_ = 0;
  excess_ = 0;
}

Event HttpRequestParser::end_request() {
  reset();
  return Event::end;
}

Event HttpRequestParser::consume(std::string_view& input) {
  while (true) {
    switch (phase_) {
      case Phase::failed:
        return Event::failed;
      case Phase::head_done:
        if (!has_body()) return end_request();
        section_bytes_ = 0;
        phase_ = chunked_ ? Phase::chunk_size : Phase::body;
        break;
      case Phase::body:
      case Phase::chunk: {
        if (left_ == 0 && phase_ == Phase::body) return end_request();
        if (left_ == 0) {
          section_bytes_ = 0;
          phase_ = Phase::chunk_end;
          break;
        }
        if (input.empty()) return Event::need_more;
        piece_ = input.substr(0, static_cast<size_t>(std::min<uint64_t>(left_, input.size())));
        input.remove_prefix(piece_.size());
        left_ -= piece_.size();
        return Event::piece;
      }
      default: {
        const auto line = take_line(input);
        const bool in_head = phase_ == Phase::request_line || phase_ == Phase::fields;
        if (in_head && (section_bytes_ > max_header_bytes_ || field_bytes_ > kFieldMemoryFactor * max_header_bytes_))
          return fail({431, "Request Header Fields Too Large", {}});
        if (!in_head && section_bytes_ > kChunkLineMax) return bad_request();
        if (!line) return Event::need_more;
        if (phase_ == Phase::request_line) field_bytes_ += line->size();
        const Event event = phase_ == Phase::request_line ? read_request_line(*line)
                            : phase_ == Phase::fields     ? read_field(*line)
                            : phase_ == Phase::trailers   ? read_trailer(*line)
                                                          : read_chunk_size(*line);
        if (event != Event::need_more) return event;
      }
    }
  }
}

Event HttpRequestParser::read_request_line(std::string_view line) {
  line = without_line_break(line);
  if (line.empty()) return Event::need_more;  // RFC 9112 2.2: line breaks before a request are ignored
  const size_t first = line.find(' ');
  const size_t second = first == std::string_view::npos ? first : line.find(' ', first + 1);
  if (second == std::string_view::npos) return bad_request();
  const std::string_view method = line.substr(0, first);
  const std::string_view version = line.substr(second + 1);
  const auto is_digit = [](char c) { return c >= '0' && c <= '9'; };
  constexpr size_t kMajorAt = 5, kDotAt = 6, kMinorAt = 7, kVersionSize = 8;
  if (!is_http_token(method) || version.size() != kVersionSize || !version.starts_with("HTTP/") ||
      !is_digit(version[kMajorAt]) || version[kDotAt] != '.' || !is_digit(version[kMinorAt]))
    return bad_request();
  if (version[kMajorAt] != '1') return fail({505, "HTTP Version Not Supported: unsupported protocol version", {}});
  request_.version = version[kMinorAt] == '0' ? 10 : 11;
  request_.method = method;
  if (!read_target(line.substr(first + 1, second - first - 1))) return bad_request();
  phase_ = Phase::fields;
  return Event::need_more;
}

// Stores the origin form of a target: "/path?query" for "http://host/path?query".
bool HttpRequestParser::read_target(std::string_view target) {
  if (target.empty() || has_control_character(target)) return false;
  if (target.front() == '/' || target == "*" || request_.method == "CONNECT") {
    request_.target = target;
    return true;
  }
  const size_t colon = target.find(':');
  const auto in_scheme = [](char c) { return is_letter_or_digit(c) || c == '+' || c == '-' || c == '.'; };
  if (colon == std::string_view::npos || colon == 0 || (target.front() >= '0' && target.front() <= '9') ||
      !std::all_of(target.begin(), target.begin() + static_cast<ptrdiff_t>(colon), in_scheme))
    return false;
  target.remove_prefix(colon + 1);
  if (!target.starts_with('/')) return false;
  if (target.starts_with("//")) {
    target.remove_prefix(2);
    const size_t end = std::min(target.find_first_of("/?"), target.size());
    authority_ = target.substr(0, end);
    if (const size_t user = authority_.rfind('@'); user != std::string::npos) authority_.erase(0, user + 1);
    target.remove_prefix(end);
  }
  request_.target = target.starts_with('/') ? "" : "/";
  request_.target += target;
  return true;
}

Event HttpRequestParser::read_field(std::string_view line) {
  line = without_line_break(line);
  if (line.empty()) return finish_head();
  if (has_control_character(line)) return bad_request();
  if (is_blank(line.front())) {  // continues the previous line
    if (request_.fields.empty()) return bad_request();
    line = trim(line, kBlanks);
    std::string& value = request_.fields.back().second;
    if (!value.empty()) value += ' ';
    value += line;
    field_bytes_ += line.size() + 1;
    return Event::need_more;
  }
  const size_t colon = line.find(':');
  if (colon == std::string_view::npos || !is_http_token(line.substr(0, colon))) return bad_request();
  request_.fields.emplace_back(line.substr(0, colon), trim(line.substr(colon + 1), kBlanks));
  field_bytes_ += line.size() + sizeof(HttpFields::value_type);
  return Event::need_more;
}

bool HttpRequestParser::read_length(std::string_view value) {
  if (value.empty()) return false;
  uint64_t length = 0;
  constexpr uint64_t kMax = std::numeric_limits<int64_t>::max();
  for (char c : value) {
    if (c < '0' || c > '9') return false;
    const auto digit = static_cast<uint64_t>(c - '0');
    if (length > (kMax - digit) / 10) return false;
    length = length * 10 + digit;
  }
  left_ = length;
  return true;
}

// Checks the fields that decide where the request ends, and which host it is for.
Event HttpRequestParser::finish_head() {
  std::optional<std::string_view> length;
  size_t hosts = 0, encodings = 0;
  bool close = false, keep = false;
  for (auto& [name, value] : request_.fields) {
    if (absl::EqualsIgnoreCase(name, "host")) {
      if (++hosts > 1) return bad_request();
      if (!authority_.empty()) value = authority_;
    } else if (absl::EqualsIgnoreCase(name, "content-length")) {
      if (length && *length != value) return bad_request();
      if (!read_length(value)) return bad_request();
      length = value;
    } else if (absl::EqualsIgnoreCase(name, "transfer-encoding")) {
      ++encodings;
      chunked_ = absl::EqualsIgnoreCase(value, "chunked");
    } else if (absl::EqualsIgnoreCase(name, "connection")) {
      close = close || has_token(value, "close");
      keep = keep || has_token(value, "keep-alive");
    } else if (absl::EqualsIgnoreCase(name, "expect")) {
      expects_continue_ = absl::EqualsIgnoreCase(value, "100-continue");
    }
  }
  const bool old_client = request_.version < 11;
  // Go ignores the field in HTTP/1.0. The connection must then be closed (RFC 9112 6.1).
  if (old_client) chunked_ = false;
  if (encodings > 1 || (encodings == 1 && !chunked_ && !old_client))
    return fail({501, "Not Implemented", "Unsupported transfer encoding"});
  if (hosts == 0 && !old_client && request_.method != "CONNECT")
    return bad_request("Bad Request: missing required Host header");
  if (chunked_) left_ = 0;
  keep_alive_ = !close && (!old_client || keep);
  // A proxy may have used the other length (RFC 9112 6.3).
  if (encodings != 0 && (length || old_client)) keep_alive_ = false;
  phase_ = Phase::head_done;
  return Event::head;
}

// Reads the line before a chunk, or the line break after it.
Event HttpRequestParser::read_chunk_size(std::string_view line) {
  section_bytes_ = 0;
  if (!ends_with_crlf(line)) return bad_request();
  if (phase_ == Phase::chunk_end) {
    phase_ = Phase::chunk_size;
    return line.size() == 2 ? Event::need_more : bad_request();
  }
  excess_ += static_cast<int64_t>(line.size());
  line.remove_suffix(2);
  while (!line.empty() && is_blank(line.back())) line.remove_suffix(1);
  line = line.substr(0, line.find(';'));
  if (line.empty() || line.size() > kChunkSizeDigitsMax) return bad_request();
  left_ = 0;
  for (char c : line) {
    const char lower = static_cast<char>(c | 0x20);
    const bool digit = c >= '0' && c <= '9';
    if (!digit && (lower < 'a' || lower > 'f')) return bad_request();
    left_ = left_ << 4 | static_cast<uint64_t>(digit ? c - '0' : lower - 'a' + 10);
  }
  const auto data = static_cast<int64_t>(std::min<uint64_t>(left_, 1 << 30));
  excess_ = std::max<int64_t>(excess_ - kChunkHeaderAllowance - 2 * data, 0);
  if (excess_ > kExcessMax) return bad_request();
  phase_ = left_ == 0 ? Phase::trailers : Phase::chunk;
  return Event::need_more;
}

// Trailers are ignored.
Event HttpRequestParser::read_trailer(std::string_view line) {
  if (!ends_with_crlf(line)) return bad_request();
  if (line.size() > 2) return Event::need_more;
  return end_request();
}

}  // namespace holdfast::http
