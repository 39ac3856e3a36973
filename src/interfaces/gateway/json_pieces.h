// JsonPieces converts a serialized protobuf message to JSON piece by piece, so that neither the message nor the JSON
// text is in memory as a whole.
//
// It writes what append_json() writes, but with the fields in the order of the input. It is meant for this server's
// responses with key-value pairs: the elements of a repeated field must follow each other, and fields must be messages,
// bytes, enums, bools or 64-bit integers. Not thread-safe.
#pragma once

#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "base/pieces.h"
#include "google/protobuf/descriptor.h"

namespace holdfast::gateway {

class JsonPieces {
 public:
  JsonPieces(const google::protobuf::Descriptor& type, std::unique_ptr<Pieces> message);

  // Appends the next part of the text, which may be empty. Must not be called after is_done() or an error. Errors:
  // those of Pieces::read(), and INTERNAL if the message is malformed.
  absl::Status read(std::string& out);
  bool is_done() const { return open_.empty(); }
  // The memory to count for this object.
  size_t memory_bytes() const;

 private:
  // A message whose end hasn't been reached.
  struct Open {
    const google::protobuf::Descriptor* type;
    size_t behind;  // number of input bytes after its end
    const google::protobuf::FieldDescriptor* last_field = nullptr;
  };

  size_t input_left() const { return input_.size() + message_->size(); }
  bool convert_field(std::string& out);
  void begin_value(std::string& out, const google::protobuf::FieldDescriptor& field);
  void convert_bytes(std::string& out);
  void close_message(std::string& out);

  const std::unique_ptr<Pieces> message_;
  std::string buffer_;
  std::string_view input_;  // the end of buffer_ that isn't converted
  std::vector<Open> open_;  // the outermost first
  size_t bytes_left_ = 0;   // of the current field of type bytes
};

}  // namespace holdfast::gateway
