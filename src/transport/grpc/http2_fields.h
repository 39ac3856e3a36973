// Builds HTTP/2 header fields for nghttp2, and the trailers that are written without it.
#pragma once

#include <nghttp2/nghttp2.h>

#include <array>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"

namespace holdfast::grpc {

// Size of a frame's header (RFC 9113 4.1).
inline constexpr size_t kFrameHeaderBytes = 9;

// Returns a field whose name and value nghttp2 copies when the frame is submitted. They must live until then.
nghttp2_nv copied_field(std::string_view name, std::string_view value);
// For strings with static lifetime: nothing is copied.
nghttp2_nv fixed_field(std::string_view name, std::string_view value);
// Like copied_field(), for values that differ in each call. They aren't added to the HPACK compression table, where
// they would evict useful entries.
nghttp2_nv varying_field(std::string_view name, std::string_view value);

// The fields of one HEADERS frame in a response. Fields beyond kMax are dropped.
class FieldList {
 public:
  void add(nghttp2_nv field) {
    if (size_ < fields_.size()) fields_[size_++] = field;
  }
  // Adds response metadata that a gRPC handler has set. If `name` ends in "-bin", the value is base64-encoded. Both
  // strings must live until the frame is submitted.
  void add(const std::string& name, const std::string& value);
  // Adds grpc-status, and grpc-message unless the status is OK and `with_message` is unless_ok.
  enum class Message : uint8_t { always, unless_ok };
  void add_status(const absl::Status& status, Message with_message);
  const nghttp2_nv* data() const { return fields_.data(); }
  size_t size() const { return size_; }

 private:
  static constexpr size_t kMax = 32;
  std::array<nghttp2_nv, kMax> fields_;
  size_t size_ = 0;
  std::vector<std::unique_ptr<std::string>> encoded_;
};

// Appends a HEADERS frame with the trailers "grpc-status: 0" for the stream of `data_frame_header` (nine bytes). Nearly
// every response ends with it. It is written directly after the last DATA frame, because a third frame through nghttp2
// would add a tenth to the cost of a response.
void append_ok_trailers(std::string& out, const uint8_t* data_frame_header);

}  // namespace holdfast::grpc
