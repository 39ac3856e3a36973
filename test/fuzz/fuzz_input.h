// FuzzInput turns a fuzzer's bytes into choices, and into protobuf messages that are valid but odd. Values come mostly
// from short lists, so that requests meet the same keys, leases and users.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>

#include "google/protobuf/descriptor.h"
#include "google/protobuf/message.h"

namespace holdfast {

class FuzzInput {
 public:
  FuzzInput(const uint8_t* data, size_t size) : rest_(reinterpret_cast<const char*>(data), size) {}

  bool empty() const { return rest_.empty(); }
  // After the end of the input, all bytes are 0.
  uint8_t byte() { return rest_.empty() ? 0 : static_cast<uint8_t>(bytes(1)[0]); }
  size_t below(size_t count) { return byte() % count; }
  std::string bytes(size_t count) {
    const std::string taken(rest_.substr(0, count));
    rest_.remove_prefix(taken.size());
    return taken;
  }

  int64_t number() {
    constexpr int64_t kOdd[] = {-1, -2, INT64_MAX, INT64_MAX - 1, INT64_MIN, INT32_MAX, 9'000'000'000, 9'000'000'001};
    const uint8_t choice = byte();
    return choice >= 256 - std::size(kOdd) ? kOdd[255 - choice] : choice % 16;
  }
  std::string text(bool is_utf8) {
    using namespace std::string_view_literals;
    constexpr std::string_view kTexts[] = {"a",    "b",   "a/1", "a/", "a0",  "c",     "secret",       "\0"sv,
                                           "root", "ann", "bob", "pw", "3.6", "3.7.0", "http://two:1", "l/a"};
    const uint8_t choice = byte();
    if (choice < 224) return std::string(kTexts[choice % std::size(kTexts)]);
    if (choice == 255) return std::string(40'000, 'a');
    std::string own = bytes(choice - 224);
    for (char& c : own) c = is_utf8 ? static_cast<char>(c & 0x7f) : c;
    return own;
  }

  // Writes the rest of the input over a file of pages. Each patch is three bytes for its place, one for its size, and
  // its content.
  std::string patched(std::string file) {
    constexpr size_t kPageBytes = 4096;
    while (!empty()) {
      const size_t page = below(file.size() / kPageBytes), high = below(kPageBytes / 256);
      const size_t at = page * kPageBytes + high * 256 + byte();
      const std::string patch = bytes(below(16));
      file.replace(at, patch.size(), patch);
    }
    return file;
  }

  // Returns an encoded message of this type.
  std::string message(const google::protobuf::Descriptor& type) {
    const std::unique_ptr<google::protobuf::Message> made(
        google::protobuf::MessageFactory::generated_factory()->GetPrototype(&type)->New());
    fill(*made, 0);
    return made->SerializeAsString();
  }

 private:
  void fill(google::protobuf::Message& message, int depth) {
    constexpr int kDepthMax = 8;
    const auto& type = *message.GetDescriptor();
    for (size_t count = type.field_count() == 0 || depth > kDepthMax ? 0 : below(8); count > 0 && !empty(); --count)
      set(message, type.field(static_cast<int>(below(type.field_count()))), depth);
  }
  void set(google::protobuf::Message& to, const google::protobuf::FieldDescriptor* field, int depth) {
    using Field = google::protobuf::FieldDescriptor;
    const auto& reflection = *to.GetReflection();
    const bool is_list = field->is_repeated();
    if (field->cpp_type() == Field::CPPTYPE_MESSAGE)
      return fill(is_list ? *reflection.AddMessage(&to, field) : *reflection.MutableMessage(&to, field), depth + 1);
    if (field->cpp_type() == Field::CPPTYPE_STRING) {
      const std::string value = text(field->type() == Field::TYPE_STRING);
      return is_list ? reflection.AddString(&to, field, value) : reflection.SetString(&to, field, value);
    }
    const int64_t value = number();
    if (field->cpp_type() == Field::CPPTYPE_ENUM) {
      const auto known = static_cast<int>(value % 6);
      return is_list ? reflection.AddEnumValue(&to, field, known) : reflection.SetEnumValue(&to, field, known);
    }
    if (is_list) return;
    if (field->cpp_type() == Field::CPPTYPE_BOOL) reflection.SetBool(&to, field, true);
    if (field->cpp_type() == Field::CPPTYPE_INT64) reflection.SetInt64(&to, field, value);
    if (field->cpp_type() == Field::CPPTYPE_UINT64) reflection.SetUInt64(&to, field, static_cast<uint64_t>(value));
    if (field->cpp_type() == Field::CPPTYPE_UINT32) reflection.SetUInt32(&to, field, static_cast<uint32_t>(value));
  }

  std::string_view rest_;
};

}  // namespace holdfast
