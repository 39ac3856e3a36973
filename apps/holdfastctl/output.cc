#include "apps/holdfastctl/output.h"

#include <unistd.h>

#include <array>
#include <iterator>
#include <vector>

#include "absl/strings/escaping.h"
#include "base/quoting.h"
#include "base/text.h"
#include "cli/command_tree.h"
#include "fmt/format.h"
#include "fmt/ranges.h"
#include "json/reader.h"

namespace holdfast::ctl {

namespace {

constexpr std::array<std::string_view, 5> kFormats = {"simple", "fields", "json", "protobuf", "table"};

std::string hex_bytes(const std::string& bytes) {
  std::string text;
  for (const char c : bytes) fmt::format_to(std::back_inserter(text), "\\x{:02x}", static_cast<uint8_t>(c));
  return text;
}

}  // namespace

bool is_output_terminal() {
  static const bool is_terminal = isatty(STDOUT_FILENO) == 1;
  return is_terminal;
}

std::string shown(std::string_view text) { return is_output_terminal() ? escape_controls(text) : std::string(text); }

std::string shown_name(std::string_view name) {
  return is_output_terminal() && has_controls(name) && !name.contains('\0') ? shell_quote(name) : shown(name);
}

std::string etcdctl_json(std::string_view text) {
  std::string out;
  json::append_string(out, text);
  return is_output_terminal() ? escape_json_controls(std::move(out)) : out;
}

std::string table_text(const std::vector<std::string>& titles, cli::Rows rows) {
  for (std::vector<std::string>& row : rows)
    for (std::string& cell : row) cell = escape_controls(cell);
  return cli::table(titles, rows);
}

std::string rows_text(cli::Rows rows) {
  for (std::vector<std::string>& row : rows)
    for (std::string& cell : row) cell = shown(cell);
  return cli::comma_separated(rows);
}

Format parse_format(std::string_view name) {
  for (size_t i = 0; i < kFormats.size(); ++i)
    if (kFormats[i] == name) return static_cast<Format>(i);
  throw cli::Exit{cli::kExitBadFeature, "unsupported output format",
                  "The formats are simple, fields, json, protobuf and table."};
}

void refuse_format(Format format) {
  throw cli::Exit{cli::kExitBadFeature,
                  fmt::format("{} not supported as output format", kFormats[static_cast<size_t>(format)]), ""};
}

std::string pair_text(const mvccpb::KeyValue& pair, bool hex, Show show) {
  // In a terminal, write() escapes the value's controls.
  const std::string value = (hex ? hex_bytes(pair.value()) : pair.value()) + "\n";
  return show == Show::value ? value : (hex ? hex_bytes(pair.key()) : shown_name(pair.key())) + "\n" + value;
}

std::string simple_text(const pb::RangeResponse& response, bool hex, Show show) {
  std::string text;
  for (const mvccpb::KeyValue& pair : response.kvs()) text += pair_text(pair, hex, show);
  return text;
}

std::string simple_text(const pb::PutResponse& response, bool hex) {
  return "OK\n" + (response.has_prev_kv() ? pair_text(response.prev_kv(), hex) : "");
}

std::string simple_text(const pb::DeleteRangeResponse& response, bool hex) {
  std::string text = fmt::format("{}\n", response.deleted());
  for (const mvccpb::KeyValue& pair : response.prev_kvs()) text += pair_text(pair, hex);
  return text;
}

std::string simple_text(const pb::TxnResponse& response, bool hex) {
  std::string text = response.succeeded() ? "SUCCESS\n" : "FAILURE\n";
  for (const pb::ResponseOp& result : response.responses()) {
    text += "\n";
    if (result.has_response_range()) text += simple_text(result.response_range(), hex);
    if (result.has_response_put()) text += simple_text(result.response_put(), hex);
    if (result.has_response_delete_range()) text += simple_text(result.response_delete_range(), hex);
  }
  return text;
}

std::string simple_text(const pb::WatchResponse& response, bool hex) {
  std::string text;
  for (const mvccpb::Event& event : response.events()) {
    text += mvccpb::Event::EventType_Name(event.type()) + "\n";
    if (event.has_prev_kv()) text += pair_text(event.prev_kv(), hex);
    text += pair_text(event.kv(), hex);
  }
  return text;
}

namespace {

template <class Value>
std::string field(std::string_view name, const Value& value) {
  return fmt::format("\"{}\" : {}\n", name, value);
}
std::string quoted_field(std::string_view name, std::string_view value) { return field(name, go_quote(value)); }

std::string member_field(std::string_view name, uint64_t id, bool hex) {
  return hex ? field(name, fmt::format("{:x}", id)) : field(name, id);
}
std::string lease_field(std::string_view name, int64_t id, bool hex) {
  return hex ? field(name, fmt::format("{:016x}", static_cast<uint64_t>(id))) : field(name, id);
}

std::string pair_fields(std::string_view prefix, const mvccpb::KeyValue& pair, bool hex) {
  const auto name = [&](std::string_view rest) { return fmt::format("{}{}", prefix, rest); };
  return quoted_field(name("Key"), pair.key()) + field(name("CreateRevision"), pair.create_revision()) +
         field(name("ModRevision"), pair.mod_revision()) + field(name("Version"), pair.version()) +
         quoted_field(name("Value"), pair.value()) + lease_field(name("Lease"), pair.lease(), hex);
}

}  // namespace

std::string header_fields(const pb::ResponseHeader& header, bool hex) {
  return member_field("ClusterID", header.cluster_id(), hex) + member_field("MemberID", header.member_id(), hex) +
         (header.revision() > 0 ? field("Revision", header.revision()) : "") + field("RaftTerm", header.raft_term());
}

std::string fields_text(const pb::RangeResponse& response, bool hex) {
  std::string text = header_fields(response.header(), hex);
  for (const mvccpb::KeyValue& pair : response.kvs()) text += pair_fields("", pair, hex);
  return text + field("More", response.more()) + field("Count", response.count());
}

std::string fields_text(const pb::PutResponse& response, bool hex) {
  return header_fields(response.header(), hex) +
         (response.has_prev_kv() ? pair_fields("Prev", response.prev_kv(), hex) : "");
}

std::string fields_text(const pb::DeleteRangeResponse& response, bool hex) {
  std::string text = header_fields(response.header(), hex) + field("Deleted", response.deleted());
  for (const mvccpb::KeyValue& pair : response.prev_kvs()) text += pair_fields("Prev", pair, hex);
  return text;
}

std::string fields_text(const pb::TxnResponse& response, bool hex) {
  std::string text = header_fields(response.header(), hex) + field("Succeeded", response.succeeded());
  for (const pb::ResponseOp& result : response.responses()) {
    if (result.has_response_range()) text += fields_text(result.response_range(), hex);
    if (result.has_response_put()) text += fields_text(result.response_put(), hex);
    if (result.has_response_delete_range()) text += fields_text(result.response_delete_range(), hex);
  }
  return text;
}

std::string fields_text(const pb::WatchResponse& response, bool hex) {
  std::string text = header_fields(response.header(), hex);
  for (const mvccpb::Event& event : response.events()) {
    text += field("Type", mvccpb::Event::EventType_Name(event.type()));
    if (event.has_prev_kv()) text += pair_fields("Prev", event.prev_kv(), hex);
    text += pair_fields("", event.kv(), hex);
  }
  return text;
}

std::string fields_text(const pb::LeaseGrantResponse& response, bool hex) {
  return header_fields(response.header(), hex) + lease_field("ID", response.id(), hex) + field("TTL", response.ttl());
}

std::string fields_text(const pb::LeaseKeepAliveResponse& response, bool hex) {
  return header_fields(response.header(), hex) + lease_field("ID", response.id(), hex) + field("TTL", response.ttl());
}

std::string fields_text(const pb::LeaseTimeToLiveResponse& response, bool hex) {
  std::string text = header_fields(response.header(), hex) + lease_field("ID", response.id(), hex) +
                     field("TTL", response.ttl()) + field("GrantedTTL", response.grantedttl());
  for (const std::string& key : response.keys()) text += quoted_field("Key", key);
  return text;
}

std::string fields_text(const pb::LeaseLeasesResponse& response, bool hex) {
  std::string text = header_fields(response.header(), hex);
  for (const pb::LeaseStatus& lease : response.leases()) text += lease_field("ID", lease.id(), hex);
  return text;
}

std::string fields_text(const pb::MemberListResponse& response, bool hex) {
  std::string text = header_fields(response.header(), hex);
  for (const pb::Member& member : response.members()) {
    text += member_field("ID", member.id(), hex) + quoted_field("Name", member.name());
    for (const std::string& url : member.peerurls()) text += quoted_field("PeerURL", url);
    for (const std::string& url : member.clienturls()) text += quoted_field("ClientURL", url);
    text += field("IsLearner", member.islearner()) + "\n";
  }
  return text;
}

std::string fields_text(const pb::AlarmResponse& response, bool hex) {
  std::string text = header_fields(response.header(), hex);
  for (const pb::AlarmMember& alarm : response.alarms())
    text +=
        member_field("MemberID", alarm.memberid(), hex) + field("AlarmType", pb::AlarmType_Name(alarm.alarm())) + "\n";
  return text;
}

std::string fields_text(const pb::AuthRoleGetResponse& response, bool hex) {
  std::string text = header_fields(response.header(), hex);
  for (const authpb::Permission& permission : response.perm()) {
    // etcdctl prints two spaces here.
    text += fmt::format("\"PermType\" :  {}\n", authpb::Permission::Type_Name(permission.permtype())) +
            quoted_field("Key", permission.key()) + quoted_field("RangeEnd", permission.range_end());
  }
  return text;
}

std::string fields_text(const pb::AuthRoleListResponse& response, bool hex) {
  std::string text = header_fields(response.header(), hex) + "\"Roles\" :";
  for (const std::string& role : response.roles()) text += " " + go_quote(role);
  return text + "\n";
}

namespace {

using google::protobuf::FieldDescriptor;
using google::protobuf::Message;

std::string message_json(const Message& message, bool hex);

// Reads a single field, or the element `at` of a repeated one.
class Value {
 public:
  Value(const Message& message, const FieldDescriptor& field, int at, bool hex)
      : message_(message), field_(field), at_(at), hex_(hex) {}

  std::string text() const {
    const google::protobuf::Reflection& r = *message_.GetReflection();
    const bool one = at_ < 0;
    switch (field_.cpp_type()) {
      case FieldDescriptor::CPPTYPE_MESSAGE:
        return message_json(one ? r.GetMessage(message_, &field_) : r.GetRepeatedMessage(message_, &field_, at_), hex_);
      case FieldDescriptor::CPPTYPE_STRING: {
        const std::string text = one ? r.GetString(message_, &field_) : r.GetRepeatedString(message_, &field_, at_);
        return field_.type() == FieldDescriptor::TYPE_BYTES ? fmt::format("\"{}\"", absl::Base64Escape(text))
                                                            : etcdctl_json(text);
      }
      case FieldDescriptor::CPPTYPE_INT64:
        return fmt::format("{}", r.GetInt64(message_, &field_));
      case FieldDescriptor::CPPTYPE_UINT64:
        return fmt::format("{}", r.GetUInt64(message_, &field_));
      case FieldDescriptor::CPPTYPE_UINT32:
        return fmt::format("{}", r.GetUInt32(message_, &field_));
      case FieldDescriptor::CPPTYPE_BOOL:
        return r.GetBool(message_, &field_) ? "true" : "false";
      case FieldDescriptor::CPPTYPE_ENUM:
        return fmt::format("{}", r.GetEnumValue(message_, &field_));
      default:
        return "null";  // etcd's responses have no other types
    }
  }

 private:
  const Message& message_;
  const FieldDescriptor& field_;
  const int at_;
  const bool hex_;
};

std::string list_json(const Message& message, const FieldDescriptor& field, bool hex) {
  std::vector<std::string> elements;
  for (int i = 0; i < message.GetReflection()->FieldSize(message, &field); ++i)
    elements.push_back(Value(message, field, i, hex).text());
  return fmt::format("[{}]", fmt::join(elements, ","));
}

// Returns "name":value for each field that isn't zero. With `hex`, IDs are strings and never left out.
std::vector<std::string> fields_json(const Message& message, bool hex) {
  const google::protobuf::Reflection& reflection = *message.GetReflection();
  std::vector<std::string> parts;
  for (int i = 0; i < message.GetDescriptor()->field_count(); ++i) {
    const FieldDescriptor& field = *message.GetDescriptor()->field(i);
    std::string value;
    if (hex && field.cpp_type() == FieldDescriptor::CPPTYPE_UINT64 && field.name() != "raft_term") {
      value = fmt::format("\"{:x}\"", reflection.GetUInt64(message, &field));
    } else if (field.is_repeated()) {
      if (reflection.FieldSize(message, &field) > 0) value = list_json(message, field, hex);
    } else if (reflection.HasField(message, &field)) {
      value = Value(message, field, -1, hex).text();
    }
    if (!value.empty()) parts.push_back(fmt::format("\"{}\":{}", field.name(), value));
  }
  return parts;
}

std::string message_json(const Message& message, bool hex) {
  const std::string text = fmt::format("{{{}}}", fmt::join(fields_json(message, hex), ","));
  return message.GetDescriptor() == pb::ResponseOp::descriptor() ? fmt::format("{{\"Response\":{}}}", text) : text;
}

// Returns the fields of the header, followed by a comma, for responses that have them at the top.
std::string open_header(const pb::ResponseHeader& header) {
  std::string text;
  for (const std::string& part : fields_json(header, false)) text += part + ",";
  return text;
}

bool is_about_members(const Message& response) {
  const auto* type = response.GetDescriptor();
  return type == pb::MemberListResponse::descriptor() || type == pb::MemberAddResponse::descriptor() ||
         type == pb::MemberRemoveResponse::descriptor() || type == pb::MemberUpdateResponse::descriptor() ||
         type == pb::MemberPromoteResponse::descriptor();
}

}  // namespace

std::string json_text(const Message& response, bool hex) {
  return message_json(response, hex && is_about_members(response));
}

std::string json_text(const pb::LeaseGrantResponse& response, bool) {
  return fmt::format("{{{}\"ID\":{},\"TTL\":{},\"Error\":{}}}", open_header(response.header()), response.id(),
                     response.ttl(), etcdctl_json(response.error()));
}

std::string json_text(const pb::LeaseKeepAliveResponse& response, bool) {
  return fmt::format("{{{}\"ID\":{},\"TTL\":{}}}", open_header(response.header()), response.id(), response.ttl());
}

std::string json_text(const pb::LeaseTimeToLiveResponse& response, bool) {
  const FieldDescriptor& keys = *pb::LeaseTimeToLiveResponse::descriptor()->FindFieldByName("keys");
  return fmt::format("{{{}\"id\":{},\"ttl\":{},\"granted-ttl\":{},\"keys\":{}}}", open_header(response.header()),
                     response.id(), response.ttl(), response.grantedttl(),
                     response.keys().empty() ? "null" : list_json(response, keys, false));
}

std::string json_text(const pb::LeaseLeasesResponse& response, bool) {
  std::vector<std::string> leases;
  for (const pb::LeaseStatus& lease : response.leases()) leases.push_back(fmt::format("{{\"id\":{}}}", lease.id()));
  return fmt::format("{{{}\"leases\":[{}]}}", open_header(response.header()), fmt::join(leases, ","));
}

std::string json_text(const pb::WatchResponse& response, bool) {
  const FieldDescriptor& events = *pb::WatchResponse::descriptor()->FindFieldByName("events");
  return fmt::format(
      "{{\"Header\":{},\"Events\":{},\"CompactRevision\":{},\"Canceled\":{},\"Created\":{},\"CancelReason\":{}}}",
      message_json(response.header(), false), list_json(response, events, false), response.compact_revision(),
      response.canceled(), response.created(), etcdctl_json(response.cancel_reason()));
}

}  // namespace holdfast::ctl
