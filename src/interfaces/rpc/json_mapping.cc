#include "rpc/json_mapping.h"

#include <algorithm>
#include <charconv>
#include <cstdint>
#include <set>
#include <vector>

#include "absl/strings/escaping.h"
#include "base/check.h"
#include "base/text.h"
#include "fmt/format.h"
#include "google/protobuf/descriptor.h"
#include "google/protobuf/reflection.h"
#include "json/cursor.h"
#include "json/scanner.h"

namespace holdfast::rpc {

namespace {

namespace gpb = google::protobuf;
using gpb::FieldDescriptor;

// Maximum nesting of messages, the same as for the wire format (rpc/replies.cc). A nested transaction takes two levels,
// and --max-txn-ops limits their number.
constexpr int kDepthMax = 1000;

// --- reading ---

// Decodes base64 like protojson, which derives alphabet and padding from the text. Ignores line breaks.
std::optional<std::string> decode_bytes(std::string text) {
  const auto has = [&](char c) { return text.contains(c); };
  const bool is_padded = text.size() % 4 == 0;
  if (has('\r') || has('\n')) std::erase_if(text, [](char c) { return c == '\r' || c == '\n'; });
  if (is_padded ? text.size() % 4 != 0 : has('=')) return std::nullopt;
  if (has('-') || has('_')) {
    if (has('+') || has('/')) return std::nullopt;
    std::ranges::replace(text, '-', '+');
    std::ranges::replace(text, '_', '/');
  }
  return decode_base64(text);
}

// Converts a JSON number to an integer's digits: 100, 1e2 and 100.0 are the same. Returns nothing if it isn't an
// integer, or has more digits than any field type.
std::optional<std::string> whole_number(std::string_view number) {
  constexpr size_t kDigitsMax = 20;
  const bool negative = number.starts_with('-');
  if (negative) number.remove_prefix(1);
  const size_t e = number.find_first_of("eE");
  long exponent = 0;
  if (e != std::string_view::npos) {
    std::string_view digits = number.substr(e + 1);
    if (digits.starts_with('+')) digits.remove_prefix(1);
    const auto [end, error] = std::from_chars(digits.data(), digits.data() + digits.size(), exponent);
    if (error != std::errc() || end != digits.data() + digits.size()) return std::nullopt;
    if (exponent > 1000 || exponent < -1000) return std::nullopt;
    number = number.substr(0, e);
  }
  const size_t dot = number.find('.');
  std::string digits(number.substr(0, dot));
  if (dot != std::string_view::npos) {
    const std::string_view fraction = number.substr(dot + 1);
    digits += fraction;
    exponent -= static_cast<long>(fraction.size());
  }
  while (exponent < 0 && !digits.empty() && digits.back() == '0') {
    digits.pop_back();
    ++exponent;
  }
  const size_t first = digits.find_first_not_of('0');
  if (first == std::string::npos) return "0";
  if (exponent < 0) return std::nullopt;
  digits.erase(0, first);
  if (digits.size() + static_cast<size_t>(exponent) > kDigitsMax) return std::nullopt;
  digits.append(static_cast<size_t>(exponent), '0');
  return negative ? "-" + digits : digits;
}

template <class T>
std::optional<T> to_integer(std::string_view number) {
  const auto whole = whole_number(number);
  if (!whole) return std::nullopt;
  T value{};
  const auto [end, error] = std::from_chars(whole->data(), whole->data() + whole->size(), value);
  if (error != std::errc() || end != whole->data() + whole->size()) return std::nullopt;
  return value;
}

// Checks the JSON grammar, for numbers that are sent as strings.
bool is_number(std::string_view text) {
  return text.find_first_of("-0123456789") == 0 && json::Scanner::measure(text) == text.size();
}

std::optional<std::string> unquote(std::string_view token) { return json::unquote(token, json::BadUnicode::refused); }

// True if the names differ only in case and separators.
bool is_other_spelling(std::string_view given, std::string_view name) {
  const auto letters = [](std::string_view text) {
    std::string lower = ascii_lower(text);
    std::erase_if(lower, [](char c) { return c == '_' || c == '-' || c == ' '; });
    return lower;
  };
  return given.size() <= 2 * name.size() && letters(given) == letters(name);
}

// etcd ignores other spellings, which makes a transaction with "Compare" unconditional. Returns null for an unknown field.
const FieldDescriptor* find_json_field(const gpb::Descriptor& type, const std::string& name) {
  for (int i = 0; i < type.field_count(); ++i)
    if (type.field(i)->json_name() == name || type.field(i)->name() == name) return type.field(i);
  for (int i = 0; i < type.field_count(); ++i)
    if (is_other_spelling(name, type.field(i)->name())) return type.field(i);
  return nullptr;
}

const char* kind_name(const FieldDescriptor& field) {
  return field.type_name();  // protobuf-go's kinds have the same names
}

// Parses a JSON text whose syntax is known to be valid.
class Reader {
 public:
  explicit Reader(std::string_view json) : json_(json), cursor_(json) {}

  // Returns false on failure; error() has the reason.
  bool read_message(gpb::Message& message, int depth);
  std::string error() const { return error_; }

 private:
  bool read_field(gpb::Message& message, const FieldDescriptor& field, int depth);
  bool read_list(gpb::Message& message, const FieldDescriptor& field, int depth);
  bool read_scalar(gpb::Message& message, const FieldDescriptor& field);
  bool set_number(gpb::Message& message, const FieldDescriptor& field, std::string_view number);
  bool set_enum(gpb::Message& message, const FieldDescriptor& field, std::string_view token);

  bool fail(size_t at, std::string_view text) {
    error_ = fmt::format("proto: ({}): {}", position(at), text);
    return false;
  }
  bool unexpected() {
    const size_t at = cursor_.offset();
    const std::string_view token = cursor_.take_token();
    error_ = fmt::format("proto: syntax error ({}): unexpected token {}", position(at), token);
    return false;
  }
  std::string position(size_t at) const;

  const std::string_view json_;
  json::Cursor cursor_;
  std::string error_;
};

std::string Reader::position(size_t at) const {
  size_t line = 1, begin = 0;
  for (size_t i = 0; i < at; ++i) {
    if (json_[i] != '\n') continue;
    ++line;
    begin = i + 1;
  }
  size_t column = 1;
  for (size_t i = begin; i < at; ++i)
    if ((static_cast<unsigned char>(json_[i]) & 0xc0) != 0x80) ++column;
  return fmt::format("line {}:{}", line, column);
}

bool Reader::read_message(gpb::Message& message, int depth) {
  if (depth > kDepthMax) {
    error_ = "proto: exceeded max recursion depth";
    return false;
  }
  if (!cursor_.take('{')) return unexpected();
  const gpb::Descriptor& type = *message.GetDescriptor();
  std::set<int> seen, seen_oneofs;
  if (cursor_.take('}')) return true;
  while (true) {
    const size_t name_at = cursor_.offset();
    const std::string_view token = cursor_.take_token();
    const auto name = unquote(token);
    if (!name) return fail(name_at, fmt::format("invalid UTF-8 in string {}", token));
    cursor_.take(':');
    const FieldDescriptor* field = find_json_field(type, *name);
    if (field == nullptr) {
      // Ignoring a misspelt field of these would change a transaction's condition.
      if (type.full_name() == "etcdserverpb.TxnRequest" || type.full_name() == "etcdserverpb.Compare")
        return fail(name_at, fmt::format("unknown field {}", token));
      cursor_.take_value();
    } else if (!seen.insert(field->number()).second) {
      return fail(name_at, fmt::format("duplicate field {}", token));
    } else if (cursor_.peek() == 'n') {
      cursor_.take_token();  // null: same as a missing field
    } else {
      const gpb::OneofDescriptor* oneof = field->real_containing_oneof();
      if (oneof != nullptr && !seen_oneofs.insert(oneof->index()).second)
        return fail(name_at, fmt::format("error parsing {}, oneof {} is already set", token, oneof->full_name()));
      if (!read_field(message, *field, depth)) return false;
    }
    if (cursor_.take('}')) return true;
    cursor_.take(',');
  }
}

bool Reader::read_field(gpb::Message& message, const FieldDescriptor& field, int depth) {
  if (field.is_repeated()) return read_list(message, field, depth);
  if (field.cpp_type() == FieldDescriptor::CPPTYPE_MESSAGE)
    return read_message(*message.GetReflection()->MutableMessage(&message, &field), depth + 1);
  return read_scalar(message, field);
}

bool Reader::read_list(gpb::Message& message, const FieldDescriptor& field, int depth) {
  if (!cursor_.take('[')) return unexpected();
  if (cursor_.take(']')) return true;
  while (true) {
    if (field.cpp_type() == FieldDescriptor::CPPTYPE_MESSAGE) {
      if (!read_message(*message.GetReflection()->AddMessage(&message, &field), depth + 1)) return false;
    } else if (!read_scalar(message, field)) {
      return false;
    }
    if (cursor_.take(']')) return true;
    cursor_.take(',');
  }
}

template <class T, class Set, class Add>
bool store(const FieldDescriptor& field, const std::optional<T>& value, Set set, Add add) {
  if (!value) return false;
  field.is_repeated() ? add(*value) : set(*value);
  return true;
}

bool Reader::set_number(gpb::Message& message, const FieldDescriptor& field, std::string_view number) {
  const gpb::Reflection& r = *message.GetReflection();
  gpb::Message* m = &message;
  const FieldDescriptor* f = &field;
  switch (field.cpp_type()) {
    case FieldDescriptor::CPPTYPE_INT32:
      return store(
          field, to_integer<int32_t>(number), [&](int32_t v) { r.SetInt32(m, f, v); },
          [&](int32_t v) { r.AddInt32(m, f, v); });
    case FieldDescriptor::CPPTYPE_INT64:
      return store(
          field, to_integer<int64_t>(number), [&](int64_t v) { r.SetInt64(m, f, v); },
          [&](int64_t v) { r.AddInt64(m, f, v); });
    case FieldDescriptor::CPPTYPE_UINT32:
      return store(
          field, to_integer<uint32_t>(number), [&](uint32_t v) { r.SetUInt32(m, f, v); },
          [&](uint32_t v) { r.AddUInt32(m, f, v); });
    case FieldDescriptor::CPPTYPE_UINT64:
      return store(
          field, to_integer<uint64_t>(number), [&](uint64_t v) { r.SetUInt64(m, f, v); },
          [&](uint64_t v) { r.AddUInt64(m, f, v); });
    default:
      return false;  // etcd's messages have no other number types
  }
}

bool Reader::set_enum(gpb::Message& message, const FieldDescriptor& field, std::string_view token) {
  std::optional<int> number;
  if (token.starts_with('"')) {
    const auto name = unquote(token);
    if (!name) return false;
    if (name->empty()) return true;
    // etcd ignores an unknown name, so that a comparison would test something else.
    const gpb::EnumDescriptor& type = *field.enum_type();
    if (is_number(*name)) number = to_integer<int32_t>(*name);
    for (int i = 0; i < type.value_count() && !number; ++i)
      if (is_other_spelling(*name, type.value(i)->name())) number = type.value(i)->number();
  } else {
    number = to_integer<int32_t>(token);
  }
  const gpb::Reflection& r = *message.GetReflection();
  return store(
      field, number, [&](int v) { r.SetEnumValue(&message, &field, v); },
      [&](int v) { r.AddEnumValue(&message, &field, v); });
}

bool Reader::read_scalar(gpb::Message& message, const FieldDescriptor& field) {
  const size_t token_at = cursor_.offset();
  const char first = cursor_.peek();
  const gpb::Reflection& r = *message.GetReflection();
  const auto invalid = [&](std::string_view token) {
    return fail(token_at, fmt::format("invalid value for {} field {}: {}", kind_name(field), field.json_name(), token));
  };
  if (first == '{' || first == '[') return invalid(json_.substr(token_at, 1));
  const std::string_view token = cursor_.take_token();
  const bool is_string = first == '"';
  const bool is_numeric = first == '-' || (first >= '0' && first <= '9');
  bool fits = false;
  switch (field.cpp_type()) {
    case FieldDescriptor::CPPTYPE_BOOL:
      if (token == "true" || token == "false") {
        fits = store(
            field, std::optional<bool>(token == "true"), [&](bool v) { r.SetBool(&message, &field, v); },
            [&](bool v) { r.AddBool(&message, &field, v); });
      }
      break;
    case FieldDescriptor::CPPTYPE_ENUM:
      fits = (is_string || is_numeric) && set_enum(message, field, token);
      break;
    case FieldDescriptor::CPPTYPE_STRING:
      if (is_string) {
        auto text = unquote(token);
        if (!text) return fail(token_at, fmt::format("invalid UTF-8 in string {}", token));
        if (field.type() == FieldDescriptor::TYPE_BYTES) text = decode_bytes(*std::move(text));
        fits = store(
            field, text, [&](const std::string& v) { r.SetString(&message, &field, v); },
            [&](const std::string& v) { r.AddString(&message, &field, v); });
      }
      break;
    default:
      if (is_string) {
        const auto text = unquote(token);
        fits = text && is_number(*text) && set_number(message, field, *text);
      } else {
        fits = is_numeric && set_number(message, field, token);
      }
  }
  return fits || invalid(token);
}

// --- writing ---

class Writer {
 public:
  Writer(std::string& out, Html html) : out_(out), html_(html) {}

  void write_message(const gpb::Message& message) {
    out_ += '{';
    bool first = true;
    const gpb::Descriptor& type = *message.GetDescriptor();
    const gpb::Reflection& r = *message.GetReflection();
    for (int i = 0; i < type.field_count(); ++i) {
      const FieldDescriptor& field = *type.field(i);
      if (field.is_repeated() ? r.FieldSize(message, &field) == 0 : !r.HasField(message, &field)) continue;
      if (!std::exchange(first, false)) out_ += ',';
      out_ += '"';
      out_ += field.name();
      out_ += "\":";
      write_field(message, field);
    }
    out_ += '}';
  }

 private:
  void write_field(const gpb::Message& message, const FieldDescriptor& field) {
    if (!field.is_repeated()) return write_value(message, field, -1);
    out_ += '[';
    const int size = message.GetReflection()->FieldSize(message, &field);
    for (int i = 0; i < size; ++i) {
      if (i != 0) out_ += ',';
      write_value(message, field, i);
    }
    out_ += ']';
  }

  // `index` is -1 for a field that isn't repeated.
  void write_value(const gpb::Message& message, const FieldDescriptor& field, int index) {
    const gpb::Reflection& r = *message.GetReflection();
    const gpb::Message& m = message;
    const FieldDescriptor* f = &field;
    const bool one = index < 0;
    switch (field.cpp_type()) {
      case FieldDescriptor::CPPTYPE_BOOL:
        out_ += (one ? r.GetBool(m, f) : r.GetRepeatedBool(m, f, index)) ? "true" : "false";
        return;
      case FieldDescriptor::CPPTYPE_INT32:
        out_ += fmt::format("{}", one ? r.GetInt32(m, f) : r.GetRepeatedInt32(m, f, index));
        return;
      case FieldDescriptor::CPPTYPE_UINT32:
        out_ += fmt::format("{}", one ? r.GetUInt32(m, f) : r.GetRepeatedUInt32(m, f, index));
        return;
      case FieldDescriptor::CPPTYPE_INT64:
        out_ += fmt::format("\"{}\"", one ? r.GetInt64(m, f) : r.GetRepeatedInt64(m, f, index));
        return;
      case FieldDescriptor::CPPTYPE_UINT64:
        out_ += fmt::format("\"{}\"", one ? r.GetUInt64(m, f) : r.GetRepeatedUInt64(m, f, index));
        return;
      case FieldDescriptor::CPPTYPE_DOUBLE:
        out_ += fmt::format("{}", one ? r.GetDouble(m, f) : r.GetRepeatedDouble(m, f, index));
        return;
      case FieldDescriptor::CPPTYPE_ENUM:
        return append_json_enum(out_, field, one ? r.GetEnumValue(m, f) : r.GetRepeatedEnumValue(m, f, index));
      case FieldDescriptor::CPPTYPE_STRING: {
        std::string scratch;
        const std::string& text =
            one ? r.GetStringReference(m, f, &scratch) : r.GetRepeatedStringReference(m, f, index, &scratch);
        if (field.type() != FieldDescriptor::TYPE_BYTES) return append_json_string(out_, text, html_);
        out_ += '"';
        out_ += absl::Base64Escape({text.data(), text.size()});
        out_ += '"';
        return;
      }
      case FieldDescriptor::CPPTYPE_MESSAGE:
        return write_message(one ? r.GetMessage(m, f) : r.GetRepeatedMessage(m, f, index));
      default:
        CHECK(false, "{}: a type that etcd's messages don't have", field.full_name());
    }
  }

  std::string& out_;
  const Html html_;
};

}  // namespace

std::optional<std::string> from_json(std::string_view json, gpb::Message& message) {
  Reader reader(json);
  if (reader.read_message(message, 1)) return std::nullopt;
  return reader.error();
}

void append_json(std::string& out, const gpb::Message& message, Html html) { Writer(out, html).write_message(message); }

void append_json_enum(std::string& out, const FieldDescriptor& field, int number) {
  const gpb::EnumValueDescriptor* value = field.enum_type()->FindValueByNumber(number);
  out += value != nullptr ? fmt::format("\"{}\"", value->name()) : fmt::format("{}", number);
}

}  // namespace holdfast::rpc
