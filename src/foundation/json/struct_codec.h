// write_record() and read_record() convert between JSON and a plain struct that lists its fields:
//
//   struct Point {
//     int64_t x = 0;
//     std::vector<std::string> labels;
//     static void fields(auto& self, auto&& visit) { visit("x", self.x), visit("labels", self.labels); }
//   };
//
// A field is a bool, a string, a 64-bit integer, an ID, a duration in nanoseconds, such a struct, or a vector of these.
#pragma once

#include <optional>
#include <string>
#include <type_traits>

#include "base/text.h"
#include "json/reader.h"

namespace holdfast::json {

template <class T>
std::string write_record(const T& value) {
  std::string out;
  if constexpr (std::is_same_v<T, bool>) {
    out = value ? "true" : "false";
  } else if constexpr (std::is_same_v<T, std::string>) {
    append_string(out, value);
  } else if constexpr (std::is_integral_v<T>) {
    out = std::to_string(value);
  } else if constexpr (requires { value.value; }) {
    out = std::to_string(value.value);
  } else if constexpr (requires { value.count(); }) {
    out = std::to_string(value.count());
  } else if constexpr (requires { value.begin(); }) {
    for (const auto& each : value) out.append(out.empty() ? "" : ",").append(write_record(each));
    out = '[' + out + ']';
  } else {
    T::fields(value, [&](const char* name, const auto& field) {
      out.append(out.empty() ? "{\"" : ",\"").append(name).append("\":").append(write_record(field));
    });
    out += '}';
  }
  return out;
}

template <class T>
bool read_field(JsonReader& reader, T& value) {
  if constexpr (std::is_same_v<T, bool>) {
    return reader.boolean(value);
  } else if constexpr (std::is_same_v<T, std::string>) {
    return reader.string(value);
  } else if constexpr (std::is_unsigned_v<T>) {
    return reader.unsigned_number(value);
  } else if constexpr (std::is_integral_v<T>) {
    return reader.number(value) && value >= 0 && value <= INT64_MAX / 2;
  } else if constexpr (requires { value.value; }) {
    return read_field(reader, value.value);
  } else if constexpr (requires { value.count(); }) {
    int64_t count = 0;
    const bool is_valid = read_field(reader, count);
    value = T(count);
    return is_valid;
  } else if constexpr (requires { value.begin(); }) {
    return reader.array([&](JsonReader& element) { return read_field(element, value.emplace_back()); });
  } else {
    return reader.object([&](std::string_view wanted, JsonReader& member) {
      std::optional<bool> is_valid;
      T::fields(value, [&](const char* name, auto& field) {
        if (wanted == name) is_valid = read_field(member, field);
      });
      return is_valid ? *is_valid : member.skip();
    });
  }
}

// Skips unknown fields. Returns nothing if the text is malformed, or if a signed number is negative or so large that
// the sum of two could overflow.
template <class T>
std::optional<T> read_record(std::string_view text) {
  JsonReader reader(text);
  T value;
  if (!read_field(reader, value) || !reader.at_end()) return std::nullopt;
  return value;
}

}  // namespace holdfast::json
