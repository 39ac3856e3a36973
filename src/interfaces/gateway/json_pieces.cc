#include "gateway/json_pieces.h"

#include <algorithm>
#include <utility>

#include "absl/strings/escaping.h"
#include "base/errors.h"
#include "base/wire.h"
#include "fmt/format.h"
#include "rpc/json_mapping.h"

namespace holdfast::gateway {

using google::protobuf::FieldDescriptor;

JsonPieces::JsonPieces(const google::protobuf::Descriptor& type, std::unique_ptr<Pieces> message)
    : message_(std::move(message)), open_{{&type, 0}} {}

size_t JsonPieces::memory_bytes() const {
  return std::min(input_left(), message_->memory_bytes() + kPieceBytesCounted);
}

absl::Status JsonPieces::read(std::string& out) {
  // A field's tag and its length or number are converted together.
  const auto needs_input = [this] { return input_.size() < 2 * wire::kVarintBytesMax && message_->size() != 0; };
  if (needs_input()) {
    buffer_.erase(0, buffer_.size() - input_.size());
    RETURN_IF_ERROR(message_->read(buffer_));
    input_ = buffer_;
  }
  const size_t full = out.size() + kDefaultPieceBytes;
  while (!is_done() && !needs_input() && out.size() < full) {
    if (bytes_left_ != 0) {
      convert_bytes(out);
    } else if (input_left() == open_.back().behind) {
      close_message(out);
    } else if (!convert_field(out)) {
      return absl::InternalError("malformed answer");
    }
  }
  return absl::OkStatus();
}

// Converts a number, or the beginning of a longer field.
bool JsonPieces::convert_field(std::string& out) {
  uint64_t tag = 0, value = 0;
  if (!wire::consume_varint(input_, tag) || !wire::consume_varint(input_, value)) return false;
  const FieldDescriptor* field = open_.back().type->FindFieldByNumber(static_cast<int>(tag >> 3));
  if (field == nullptr || input_left() < open_.back().behind) return false;
  const bool has_length = !FieldDescriptor::IsTypePackable(field->type());
  if (static_cast<wire::Type>(tag & 7) != (has_length ? wire::Type::bytes : wire::Type::varint)) return false;
  if (has_length && value > input_left() - open_.back().behind) return false;
  begin_value(out, *field);
  switch (field->type()) {
    case FieldDescriptor::TYPE_MESSAGE:
      open_.push_back({field->message_type(), input_left() - value});
      return true;
    case FieldDescriptor::TYPE_BYTES:
      out += '"';
      bytes_left_ = value;
      convert_bytes(out);
      return true;
    case FieldDescriptor::TYPE_ENUM:
      rpc::append_json_enum(out, *field, static_cast<int>(value));
      return true;
    case FieldDescriptor::TYPE_BOOL:
      out += value != 0 ? "true" : "false";
      return true;
    case FieldDescriptor::TYPE_INT64:
      out += fmt::format("\"{}\"", static_cast<int64_t>(value));
      return true;
    case FieldDescriptor::TYPE_UINT64:
      out += fmt::format("\"{}\"", value);
      return true;
    default:
      return false;
  }
}

// Writes what stands between the previous value and one of `field`.
void JsonPieces::begin_value(std::string& out, const FieldDescriptor& field) {
  const FieldDescriptor* const last = std::exchange(open_.back().last_field, &field);
  const bool in_array = last != nullptr && last->is_repeated();
  if (in_array && last != &field) out += ']';
  out += last == nullptr ? '{' : ',';
  if (in_array && last == &field) return;
  out += '"';
  out += field.name();
  out += field.is_repeated() ? "\":[" : "\":";
}

void JsonPieces::convert_bytes(std::string& out) {
  size_t size = std::min({bytes_left_, input_.size(), kDefaultPieceBytes});
  if (size != bytes_left_) size -= size % 3;  // base64 has padding only at its end
  out += absl::Base64Escape({input_.data(), size});
  input_.remove_prefix(size);
  bytes_left_ -= size;
  if (bytes_left_ == 0) out += '"';
}

void JsonPieces::close_message(std::string& out) {
  const FieldDescriptor* const last = open_.back().last_field;
  if (last == nullptr) out += '{';
  if (last != nullptr && last->is_repeated()) out += ']';
  out += '}';
  open_.pop_back();
}

}  // namespace holdfast::gateway
