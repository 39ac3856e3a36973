// These functions convert protobuf messages to JSON and back, like etcd's gateway: protojson with proto field names,
// without zero fields, ignoring unknown fields (GW-01). Unlike there, names may be in any case, and an unknown enum
// name or field of a transaction is an error. Uses reflection instead of protobuf's json_util, which accepts what Go
// rejects (trailing commas, single quotes) and has other error texts.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "base/text.h"
#include "google/protobuf/message.h"

namespace holdfast::rpc {

// Parses `json`, which must be one complete value from a json::Scanner. Returns nothing on success, otherwise
// protojson's error text ("proto: (line 1:8): invalid value for bytes field key: ..."); `message` is then incomplete.
std::optional<std::string> from_json(std::string_view json, google::protobuf::Message& message);

// Appends `message` to `out` as JSON. Html::escaped also escapes '<', '>', '&', U+2028 and U+2029 in strings, as etcd
// does for the messages of a stream.
void append_json(std::string& out, const google::protobuf::Message& message, Html html);
// Appends the quoted name of the value `number` of the enum `field`, or the bare number if it has no name.
void append_json_enum(std::string& out, const google::protobuf::FieldDescriptor& field, int number);

}  // namespace holdfast::rpc
