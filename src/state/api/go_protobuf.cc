#include "api/go_protobuf.h"

#include <memory>
#include <utility>
#include <vector>

#include "base/check.h"
#include "base/text.h"
#include "base/wire.h"
#include "google/protobuf/descriptor.h"
#include "google/protobuf/io/coded_stream.h"
#include "google/protobuf/message.h"

namespace holdfast::api {

namespace {

using google::protobuf::Descriptor;
using google::protobuf::FieldDescriptor;
using wire::Field;
using wire::Type;

// Returns the wire type of a field that isn't packed.
Type wire_type(const FieldDescriptor& field) {
  switch (field.type()) {
    case FieldDescriptor::TYPE_STRING:
    case FieldDescriptor::TYPE_BYTES:
    case FieldDescriptor::TYPE_MESSAGE:
      return Type::bytes;
    case FieldDescriptor::TYPE_DOUBLE:
    case FieldDescriptor::TYPE_FIXED64:
    case FieldDescriptor::TYPE_SFIXED64:
      return Type::fixed64;
    case FieldDescriptor::TYPE_FLOAT:
    case FieldDescriptor::TYPE_FIXED32:
    case FieldDescriptor::TYPE_SFIXED32:
      return Type::fixed32;
    case FieldDescriptor::TYPE_GROUP:
      return Type::group_begin;
    default:
      return Type::varint;
  }
}

bool is_utf8(std::string_view text) {
  while (!text.empty()) {
    const size_t length = static_cast<uint8_t>(text[0]) < 0x80 ? 1 : utf8_length(text);
    if (length == 0) return false;
    text.remove_prefix(length);
  }
  return true;
}

WireFault packed_fault(std::string_view bytes, Type type) {
  if (type == Type::fixed32) return bytes.size() % 4 == 0 ? WireFault::none : WireFault::malformed;
  if (type == Type::fixed64) return bytes.size() % 8 == 0 ? WireFault::none : WireFault::malformed;
  uint64_t value;
  while (!bytes.empty())
    if (!wire::consume_varint(bytes, value)) return WireFault::malformed;
  return WireFault::none;
}

// Returns null if the field must be skipped, because it is unknown or has the wrong wire type.
const FieldDescriptor* known(const Descriptor& type, const Field& field) {
  const FieldDescriptor* descriptor = type.FindFieldByNumber(static_cast<int>(field.number));
  if (descriptor == nullptr) return nullptr;
  if (field.type == wire_type(*descriptor)) return descriptor;
  return descriptor->is_packable() && field.type == Type::bytes ? descriptor : nullptr;
}

WireFault find_fault(std::string_view bytes, const Descriptor& type, int depth) {
  if (depth == kGoNestingMax) return WireFault::malformed;
  wire::Reader reader(bytes);
  Field field;
  while (reader.next(field)) {
    const FieldDescriptor* descriptor = field.type == Type::bytes ? known(type, field) : nullptr;
    if (descriptor == nullptr) continue;
    WireFault fault = WireFault::none;
    switch (descriptor->type()) {
      case FieldDescriptor::TYPE_BYTES:
        break;
      case FieldDescriptor::TYPE_STRING:
        if (!is_utf8(field.bytes)) fault = WireFault::invalid_utf8;
        break;
      case FieldDescriptor::TYPE_MESSAGE:
        fault = find_fault(field.bytes, *descriptor->message_type(), depth + 1);
        break;
      default:
        fault = packed_fault(field.bytes, wire_type(*descriptor));
    }
    if (fault != WireFault::none) return fault;
  }
  return reader.ok() ? WireFault::none : WireFault::malformed;
}

// Returns the size of the fields that belong in a canonical encoding. A message that is larger has others too, or a
// number in a longer encoding.
size_t canonical_size(std::string_view bytes, const Descriptor& type) {
  size_t size = 0;
  uint64_t seen = 0;  // by the fields' indexes; a oneof has that of its first field
  wire::Reader reader(bytes);
  Field field;
  while (reader.next(field)) {
    const FieldDescriptor* descriptor = known(type, field);
    if (descriptor == nullptr) continue;
    const bool nested = descriptor->type() == FieldDescriptor::TYPE_MESSAGE;
    const google::protobuf::OneofDescriptor* oneof = descriptor->containing_oneof();
    if (!descriptor->is_repeated()) {
      const uint64_t bit = uint64_t{1} << ((oneof != nullptr ? oneof->field(0) : descriptor)->index() % 64);
      if ((std::exchange(seen, seen | bit) & bit) != 0) continue;
      if (!nested && oneof == nullptr && field.varint == 0 && field.bytes.empty()) continue;
    }
    size += wire::varint_size(uint64_t{field.number} << 3);
    if (field.type == Type::varint) {
      size += wire::varint_size(field.varint);
    } else if (field.type == Type::bytes) {
      const size_t inner = nested ? canonical_size(field.bytes, *descriptor->message_type()) : field.bytes.size();
      size += wire::varint_size(inner) + inner;
    } else {
      size += field.type == Type::fixed64 ? 8 : 4;
    }
  }
  return size;
}

// A message without the lengths of its nested messages. They are inserted last, so that the number of times that a
// byte is copied doesn't grow with its depth.
struct MessageDraft {
  struct Length {
    size_t offset, value;
  };
  std::string bytes;
  std::vector<Length> lengths;
  size_t length_bytes = 0;

  size_t size() const { return bytes.size() + length_bytes; }
};

// Reads all that wire::Reader does. It also skips fields with any large number and groups with any contents, and
// ignores the bits of a number after the 64th.
class LenientReader {
 public:
  explicit LenientReader(std::string_view bytes) : rest_(bytes) {}
  bool ok() const { return ok_ && open_groups_ == 0; }

  bool next(Field& field) {
    while (ok_ && !rest_.empty()) {
      const uint64_t key = take_varint();
      field = {.number = static_cast<uint32_t>(key >> 3), .type = static_cast<Type>(key & 7)};
      const bool is_in_group = open_groups_ > 0;
      switch (field.type) {
        case Type::varint:
          field.varint = take_varint();
          break;
        case Type::bytes:
          field.bytes = take(take_varint());
          break;
        case Type::fixed64:
          if (const std::string_view value = take(8); ok_) field.varint = wire::read_le64(&value.front());
          break;
        case Type::fixed32:
          take(4);
          break;
        case Type::group_begin:
          ++open_groups_;
          break;
        case Type::group_end:
          ok_ = ok_ && --open_groups_ >= 0;
          break;
        default:
          ok_ = false;
      }
      if (is_in_group) continue;
      ok_ = ok_ && static_cast<int32_t>(field.number) > 0;
      if (open_groups_ == 0 && key >> 32 == 0) return ok_;
    }
    return false;
  }

 private:
  std::string_view take(uint64_t size) {
    const std::string_view taken = rest_.substr(0, size);
    rest_.remove_prefix(taken.size());
    ok_ = ok_ && taken.size() == size;
    return taken;
  }
  uint64_t take_varint() {
    uint64_t value = 0;
    for (size_t i = 0; i < wire::kVarintBytesMax && !rest_.empty(); ++i) {
      const auto byte = static_cast<uint8_t>(take(1)[0]);
      value |= uint64_t{byte & 0x7fu} << 7 * i;
      if (byte < 0x80) return value;
    }
    ok_ = false;
    return 0;
  }

  std::string_view rest_;
  int64_t open_groups_ = 0;
  bool ok_ = true;
};

bool copy_known(std::string_view bytes, const Descriptor& type, MessageDraft& out, int depth) {
  if (depth == kGoNestingMax) return false;
  wire::Writer writer(out.bytes);
  LenientReader reader(bytes);
  Field field;
  while (reader.next(field)) {
    const FieldDescriptor* descriptor = known(type, field);
    if (descriptor == nullptr) continue;
    if (field.type == Type::varint) {
      writer.put_uint64(field.number, field.varint);
    } else if (field.type == Type::bytes && descriptor->type() == FieldDescriptor::TYPE_MESSAGE) {
      writer.tag(field.number, Type::bytes);
      const size_t length = out.lengths.size(), begin = out.size();
      out.lengths.push_back({out.bytes.size(), 0});
      if (!copy_known(field.bytes, *descriptor->message_type(), out, depth + 1)) return false;
      out.lengths[length].value = out.size() - begin;
      out.length_bytes += wire::varint_size(out.lengths[length].value);
    } else if (field.type == Type::bytes) {
      writer.put_bytes(field.number, field.bytes);
    } else if (field.type == Type::fixed64) {
      writer.put_fixed64(field.number, field.varint);
    }
    // etcd's messages have no fixed32 fields.
  }
  return reader.ok();
}

}  // namespace

WireFault find_wire_fault(std::string_view bytes, const Descriptor& type) { return find_fault(bytes, type, 0); }

bool is_canonical(std::string_view bytes, const Descriptor& type) {
  return canonical_size(bytes, type) == bytes.size();
}

bool parse_nested(std::string_view bytes, google::protobuf::MessageLite& message, int nesting_max) {
  google::protobuf::io::CodedInputStream input(reinterpret_cast<const uint8_t*>(bytes.data()),
                                               static_cast<int>(bytes.size()));
  input.SetRecursionLimit(nesting_max);
  return message.ParseFromCodedStream(&input) && input.ConsumedEntireMessage();
}

void parse_accepted(std::string_view bytes, google::protobuf::Message& message) {
  const Descriptor& type = *message.GetDescriptor();
  CHECK(is_canonical(bytes, type) ? parse_nested(bytes, message)
                                  : parse_nested(without_unknown_fields(bytes, type), message),
        "a {} has a fault", type.full_name());
}

std::string canonical(std::string_view bytes, const Descriptor& type) {
  const std::unique_ptr<google::protobuf::Message> message(
      google::protobuf::MessageFactory::generated_factory()->GetPrototype(&type)->New());
  parse_accepted(bytes, *message);
  return message->SerializeAsString();
}

std::string without_unknown_fields(std::string_view bytes, const Descriptor& type) {
  std::optional<std::string> known = without_malformed_unknown_fields(bytes, type);
  CHECK(known.has_value(), "a {} has a fault", type.full_name());
  return *std::move(known);
}

std::optional<std::string> without_malformed_unknown_fields(std::string_view bytes, const Descriptor& type) {
  MessageDraft draft;
  if (!copy_known(bytes, type, draft, 0)) return std::nullopt;
  std::string out;
  out.reserve(draft.size());
  size_t copied = 0;
  for (const auto [offset, value] : draft.lengths) {
    out.append(draft.bytes, copied, offset - copied);
    wire::Writer(out).varint(value);
    copied = offset;
  }
  out.append(draft.bytes, copied);
  return out;
}

}  // namespace holdfast::api
