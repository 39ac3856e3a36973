// Parses HTTP/1.1 requests from a byte stream. No I/O. Accepts what Go's net/http accepts, because etcd does.
//
// A request with an ambiguous body length is rejected, because a reverse proxy may interpret it differently and forward
// a hidden request (request smuggling, RFC 9112 section 11.2).
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "http/http.h"

namespace holdfast::http {

class HttpRequestParser {
 public:
  // `max_header_bytes`: limit for the request line and the header fields, otherwise the error is 431.
  explicit HttpRequestParser(size_t max_header_bytes) : max_header_bytes_(max_header_bytes) {}

  // Why consume() returned.
  enum class Event : uint8_t {
    need_more,
    head,    // request() is complete, except for its body
    piece,   // piece() has the next bytes of the body
    end,     // the request is complete; the next call starts the next request
    failed,  // error() has the response; the connection can't be used any more
  };
  // Consumes bytes from the front of `input`, up to the next event. Time and memory grow with the consumed bytes.
  Event consume(std::string_view& input);

  // After Event::head. May be moved from.
  HttpRequest& request() { return request_; }
  bool has_body() const { return chunked_ || left_ != 0; }
  bool keep_alive() const { return keep_alive_; }
  bool expects_continue() const { return expects_continue_; }  // the client sent "Expect: 100-continue"
  // The missing bytes of the body, if its length is known.
  std::optional<uint64_t> bytes_left() const { return chunked_ ? std::nullopt : std::optional(left_); }
  // After Event::piece, until the next call. Part of the input.
  std::string_view piece() const { return piece_; }

  // Go's response to an invalid request.
  struct Error {
    int status;
    std::string_view reason;  // "Bad Request", possibly with details
    std::string_view body;    // empty: status and reason
  };
  const Error& error() const { return error_; }
  // Memory of the current request's line and header fields, and of an incomplete line.
  size_t buffered_bytes() const { return field_bytes_ + line_.size(); }
  // Drops an incomplete request.
  void reset();

 private:
  enum class Phase : uint8_t { request_line, fields, head_done, body, chunk_size, chunk, chunk_end, trailers, failed };

  std::optional<std::string_view> take_line(std::string_view& input);
  Event fail(Error error);
  Event bad_request(std::string_view reason = "Bad Request") { return fail({400, reason, {}}); }
  Event end_request();
  Event read_request_line(std::string_view line);
  bool read_target(std::string_view target);
  Event read_field(std::string_view line);
  Event finish_head();
  bool read_length(std::string_view value);
  Event read_chunk_size(std::string_view line);
  Event read_trailer(std::string_view line);

  const size_t max_header_bytes_;
  Phase phase_ = Phase::request_line;
  std::string line_;            // a line that arrives in several pieces
  bool line_complete_ = false;  // the next call clears line_
  size_t section_bytes_ = 0;    // consumed bytes of the header section, of the chunk's size or of the trailers
  size_t field_bytes_ = 0;      // memory of request_.fields
  HttpRequest request_;
  std::string authority_;  // of an absolute target
  bool chunked_ = false;
  bool keep_alive_ = true;
  bool expects_continue_ = false;
  uint64_t left_ = 0;   // missing bytes of the body or of its current chunk
  int64_t excess_ = 0;  // bytes of chunk headers beyond a fair share
  std::string_view piece_;
  Error error_{};
};

}  // namespace holdfast::http
