// Writes and reads the JSON of member and downgrade data, like Go's encoding/json. It supports only what these need.
// JsonReader parses one value per call, and free functions write strings and lists of strings.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/functional/function_ref.h"
#include "json/cursor.h"

namespace holdfast::json {

// Appends a quoted string. Besides what JSON requires, it escapes <, >, &, U+2028 and U+2029. Bytes that aren't valid
// UTF-8 become U+FFFD.
void append_string(std::string& out, std::string_view text);
void append_strings(std::string& out, const std::vector<std::string>& texts);

// Parses JSON from the front of its input, one value per call. A method returns false if the input is malformed or has
// another type, and from then on all methods return false. A JSON null leaves the result unchanged, but empties a list.
class JsonReader {
 public:
  explicit JsonReader(std::string_view input);

  // Reads an object. Calls `member` with the decoded name of each field. It must read or skip() the field's value, and
  // return false on failure.
  bool object(absl::FunctionRef<bool(std::string_view name, JsonReader&)> member);
  // Calls `element` for each element, which it must read. A null counts as an empty list.
  bool array(absl::FunctionRef<bool(JsonReader&)> element);
  bool strings(std::vector<std::string>& to);
  bool string(std::string& to);
  // Read an integer. Return false if it has a fraction or an exponent, or doesn't fit.
  bool number(int64_t& to);
  bool unsigned_number(uint64_t& to);
  // Reads any number.
  bool real(double& to);
  bool boolean(bool& to);
  // Skips one value of any type.
  bool skip();
  // Reads one value of any type as its JSON text.
  bool raw(std::string& to);
  // Returns true if only white space is left.
  bool at_end();

 private:
  bool fail() {
    ok_ = false;
    return false;
  }
  bool take_null();
  template <class Number>
  bool parse_number(Number& to);
  // Reads an object or a list, and calls `read_one` for each member or element.
  bool sequence(char begin, char end, absl::FunctionRef<bool()> read_one);

  Cursor cursor_{{}};
  std::string_view after_;  // the input after its first value
  int depth_ = 0;
  bool ok_ = true;
};

// Compares JSON field names without regard to ASCII case, as Go does.
bool same_name(std::string_view a, std::string_view b);

}  // namespace holdfast::json
