// These functions check whether Go's protobuf parser accepts a message. Its rules differ slightly from those of the C++
// parser. An etcd member crashes on an entry that it can't unmarshal, so such a request must never get into the Raft
// log. And we must be able to read every entry that etcd can read. Source: google.golang.org/protobuf v1.36,
// internal/impl/decode.go. Pure; any thread.
//
// Other functions remove unknown fields from a message, and give it a canonical encoding that all members parse
// identically.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace google::protobuf {
class Descriptor;
class Message;
class MessageLite;
}  // namespace google::protobuf

namespace holdfast::api {

inline constexpr int kGoNestingMax = 10'000;  // of messages in messages

enum class WireFault : uint8_t { none, malformed, invalid_utf8 };

// Returns the first reason why Go rejects `bytes` as a message of `type`: numbers of more than 64 bits, invalid field
// numbers, truncated data, unbalanced groups, strings that aren't UTF-8, or more than 10,000 nested messages. Reads the
// message once.
WireFault find_wire_fault(std::string_view bytes, const google::protobuf::Descriptor& type);

// Returns the same message without unknown fields, each value in its shortest encoding. `bytes` must have passed
// find_wire_fault().
std::string without_unknown_fields(std::string_view bytes, const google::protobuf::Descriptor& type);
// Like without_unknown_fields(), but for unchecked input. It also drops the malformed unknown fields that etcd before
// 3.7 tolerates, such as field numbers from 2^29 on (VD-51). Returns nullopt if `bytes` is malformed in another way.
std::optional<std::string> without_malformed_unknown_fields(std::string_view bytes,
                                                            const google::protobuf::Descriptor& type);
// Returns true if all releases of etcd read the message alike: it has no unknown field, no non-repeated field or oneof
// twice, no default value outside a oneof, and no number in a longer encoding than necessary. Before 3.7, an empty
// `range_end` that is present means "all further keys", and a repeated oneof is replaced instead of merged (VD-34,
// VD-35).
bool is_canonical(std::string_view bytes, const google::protobuf::Descriptor& type);
// Parses the message as etcd 3.7 does, and re-encodes it so that is_canonical() holds. `bytes` must have passed
// find_wire_fault().
std::string canonical(std::string_view bytes, const google::protobuf::Descriptor& type);
// Like ParseFromString(), but allows `nesting_max` levels of nesting instead of 100. Each nested transaction takes two
// levels.
bool parse_nested(std::string_view bytes, google::protobuf::MessageLite& message, int nesting_max = kGoNestingMax);
// Parses a message that has passed find_wire_fault(); aborts the process if parsing fails. Use it to inspect requests:
// protobuf's own functions give up at a depth of 100 and at some unknown fields, so they would miss operations that are
// executed when the entry is applied.
void parse_accepted(std::string_view bytes, google::protobuf::Message& message);
template <class Message>
Message parse_as(std::string_view bytes) {
  Message message;
  parse_accepted(bytes, message);
  return message;
}

}  // namespace holdfast::api
