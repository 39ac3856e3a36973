// Functions that check whether Go's protobuf parser accepts a message. Its rules differ slightly from those of the C++
// parser. An etcd member crashes on an entry that it can't unmarshal, so such a request must never get into the log.
// And we must be able to read every entry that etcd can read.
// Source: google.golang.org/protobuf v1.36, internal/impl/decode.go. Pure; any thread.
//
// Other functions remove unknown fields from a message, and check whether members before 3.7 can read it.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

namespace google::protobuf {
class Descriptor;
}

namespace holdfast::api {

enum class WireFault : uint8_t { none, malformed, invalid_utf8 };

// Returns the first reason why Go rejects `bytes` as a message of `type`: numbers of more than 64 bits, invalid field
// numbers, truncated data, unbalanced groups, strings that aren't UTF-8, or more than 10,000 nested messages. Reads the
// message once.
WireFault find_wire_fault(std::string_view bytes, const google::protobuf::Descriptor& type);

// Returns the same message without unknown fields, each value in its shortest encoding. `bytes` must have no fault.
std::string without_unknown_fields(std::string_view bytes, const google::protobuf::Descriptor& type);
// Returns true if members before 3.7 can read the message too. Their gogo/protobuf rejects a known field with a wrong
// wire type, which 3.7 treats as an unknown field. Fields with unknown numbers are allowed; groups and numbers in a
// longer encoding than necessary are not.
bool is_plain(std::string_view bytes, const google::protobuf::Descriptor& type);

}  // namespace holdfast::api
