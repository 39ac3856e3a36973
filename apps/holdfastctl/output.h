// Formats responses for --write-out, byte for byte like etcdctl (CTL-06..10). Only in a terminal, controls in users'
// text are escaped (base/quoting.h).
#pragma once

#include <concepts>
#include <functional>
#include <string>
#include <string_view>

#include "cli/table.h"
#include "rpc.pb.h"

namespace holdfast::ctl {

namespace pb = etcdserverpb;

bool is_output_terminal();
// Returns text for one line of etcdctl's output. Controls are escaped only in a terminal.
std::string shown(std::string_view text);
// The same for a key, a user or a role, in the shell's form, which the next command accepts unless it has a zero byte.
std::string shown_name(std::string_view name);
// Returns a JSON string as etcdctl writes it. A terminal gets further escapes.
std::string etcdctl_json(std::string_view text);

// Format "fields": lines with a name and a value (CTL-08). `hex` prints IDs in hexadecimal. Responses without a
// function here can't be printed in this format.
std::string header_fields(const pb::ResponseHeader& header, bool hex);

std::string fields_text(const pb::RangeResponse& response, bool hex);
std::string fields_text(const pb::PutResponse& response, bool hex);
std::string fields_text(const pb::DeleteRangeResponse& response, bool hex);
std::string fields_text(const pb::TxnResponse& response, bool hex);
std::string fields_text(const pb::WatchResponse& response, bool hex);
std::string fields_text(const pb::LeaseGrantResponse& response, bool hex);
std::string fields_text(const pb::LeaseKeepAliveResponse& response, bool hex);
std::string fields_text(const pb::LeaseTimeToLiveResponse& response, bool hex);
std::string fields_text(const pb::LeaseLeasesResponse& response, bool hex);
std::string fields_text(const pb::MemberListResponse& response, bool hex);
std::string fields_text(const pb::AlarmResponse& response, bool hex);
std::string fields_text(const pb::AuthRoleGetResponse& response, bool hex);
std::string fields_text(const pb::AuthRoleListResponse& response, bool hex);

// Responses that have nothing but a header.
template <class Response>
concept HeaderAlone =
    std::same_as<Response, pb::LeaseRevokeResponse> || std::same_as<Response, pb::AuthRoleAddResponse> ||
    std::same_as<Response, pb::AuthRoleDeleteResponse> || std::same_as<Response, pb::AuthRoleGrantPermissionResponse> ||
    std::same_as<Response, pb::AuthRoleRevokePermissionResponse> || std::same_as<Response, pb::AuthUserAddResponse> ||
    std::same_as<Response, pb::AuthUserDeleteResponse> || std::same_as<Response, pb::AuthUserChangePasswordResponse> ||
    std::same_as<Response, pb::AuthUserGrantRoleResponse> || std::same_as<Response, pb::AuthUserRevokeRoleResponse>;
template <HeaderAlone Response>
std::string fields_text(const Response& response, bool hex) {
  return header_fields(response.header(), hex);
}

// Format "json": like Go's encoding/json (CTL-06, CTL-07). Numbers aren't quoted, bytes are in base64, enumerations are
// numbers, and fields with their zero value are left out. The JSON gateway has other rules (rpc/json_mapping.h). `hex`
// prints the IDs of members and clusters as strings in hexadecimal, but only in responses about members.
std::string json_text(const google::protobuf::Message& response, bool hex);

// Responses for which etcdctl uses its own structures.
std::string json_text(const pb::LeaseGrantResponse& response, bool hex);
std::string json_text(const pb::LeaseKeepAliveResponse& response, bool hex);
std::string json_text(const pb::LeaseTimeToLiveResponse& response, bool hex);
std::string json_text(const pb::LeaseLeasesResponse& response, bool hex);
std::string json_text(const pb::WatchResponse& response, bool hex);

enum class Format : uint8_t { simple, fields, json, protobuf, table };

// Exits if there is no such format.
Format parse_format(std::string_view name);

// Exits with "FORMAT not supported as output format".
[[noreturn]] void refuse_format(Format format);

template <class Response>
concept HasFields = requires(const Response& response) { fields_text(response, false); };

// Exits if a Response can't be printed in `format`. Must be called before the request is sent: a command must not
// change anything and then fail to show the response.
template <class Response>
void require_format(Format format) {
  if (format == Format::table || (format == Format::fields && !HasFields<Response>)) refuse_format(format);
}

// `simple` makes the text for the format "simple", which depends on the command.
template <class Response>
std::string to_text(const Response& response, Format format, bool hex, const std::function<std::string()>& simple) {
  require_format<Response>(format);
  if (format == Format::simple) return simple();
  if (format == Format::protobuf) return response.SerializeAsString();
  if constexpr (HasFields<Response>) {
    if (format == Format::fields) return fields_text(response, hex);
  }
  return json_text(response, hex) + "\n";
}

// Formats rows as a table, or with commas for the format "simple".
std::string table_text(const std::vector<std::string>& titles, cli::Rows rows);
std::string rows_text(cli::Rows rows);

// Texts for the format "simple", in which --hex escapes all bytes.
enum class Show : uint8_t { key_and_value, value };
std::string pair_text(const mvccpb::KeyValue& pair, bool hex, Show show = Show::key_and_value);
std::string simple_text(const pb::RangeResponse& response, bool hex, Show show = Show::key_and_value);
std::string simple_text(const pb::PutResponse& response, bool hex);
std::string simple_text(const pb::DeleteRangeResponse& response, bool hex);
std::string simple_text(const pb::TxnResponse& response, bool hex);
std::string simple_text(const pb::WatchResponse& response, bool hex);

}  // namespace holdfast::ctl
