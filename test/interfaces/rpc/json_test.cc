// Tests that JSON is read and written like in etcd's gateway. GW-01 GW-08
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <set>
#include <string>
#include <vector>

#include "gateway/gateway.h"
#include "gateway/json_pieces.h"
#include "google/protobuf/descriptor.h"
#include "rpc.pb.h"
#include "rpc/json_mapping.h"
#include "test/member/server/v3_world.h"

namespace holdfast::rpc {
namespace {

namespace pb = etcdserverpb;

template <class T>
std::string read(const std::string& json, T& message) {
  return from_json(json, message).value_or("");
}
template <class T>
std::string error_of(const std::string& json) {
  T message;
  return read(json, message);
}
std::string write(const google::protobuf::Message& message, Html html = Html::plain) {
  std::string out;
  append_json(out, message, html);
  return out;
}

TEST(JsonMapping, ReadsWhatGoReads) {
  pb::RangeRequest range;
  ASSERT_EQ(read(R"({"key":"YQ==", "range_end":"Yg==", "limit":"3","revision":4, "sort_order":"DESCEND",
                     "sortTarget":1,"serializable":true,"unknown":{"a":[{"b":"]"}]},"keysOnly":false})",
                 range),
            "");
  EXPECT_EQ(range.key(), "a");
  EXPECT_EQ(range.range_end(), "b");
  EXPECT_EQ(range.limit(), 3);
  EXPECT_EQ(range.revision(), 4);
  EXPECT_EQ(range.sort_order(), pb::RangeRequest::DESCEND);
  EXPECT_EQ(range.sort_target(), pb::RangeRequest::VERSION);
  EXPECT_TRUE(range.serializable());
}

TEST(JsonMapping, BytesInBothAlphabetsWithAndWithoutPadding) {
  for (const auto& [text, bytes] : std::vector<std::pair<std::string, std::string>>{{"", ""},
                                                                                    {"YQ==", "a"},
                                                                                    {"YQ", "a"},
                                                                                    {"YWI=", "ab"},
                                                                                    {"YWI", "ab"},
                                                                                    {"YWJj", "abc"},
                                                                                    {"+/+/", "\xfb\xff\xbf"},
                                                                                    {"-_-_", "\xfb\xff\xbf"},
                                                                                    {"Y\\nQ\\r=\\r=", "!"},
                                                                                    {"YR==", "a"}}) {
    pb::PutRequest put;
    const std::string error = read("{\"key\":\"" + text + "\"}", put);
    if (bytes == "!") continue;
    EXPECT_EQ(error, "") << text;
    EXPECT_EQ(put.key(), bytes) << text;
  }
  for (const char* bad : {"Y", "YQ=", "Y=Q=", "+_+_", "YQ==YQ==", "====", "a b "})
    EXPECT_THAT(error_of<pb::PutRequest>(std::string("{\"key\":\"") + bad + "\"}"),
                testing::StartsWith("proto: (line 1:8): invalid value for bytes field key: \""))
        << bad;
}

TEST(JsonMapping, Numbers) {
  for (const auto& [text, number] :
       std::vector<std::pair<std::string, int64_t>>{{"0", 0},
                                                    {"-0", 0},
                                                    {"12", 12},
                                                    {"\"12\"", 12},
                                                    {"1.0", 1},
                                                    {"1e2", 100},
                                                    {"1.5e1", 15},
                                                    {"\"100e-2\"", 1},
                                                    {"9223372036854775807", INT64_MAX},
                                                    {"\"-9223372036854775808\"", INT64_MIN}}) {
    pb::RangeRequest range;
    EXPECT_EQ(read("{\"limit\":" + text + "}", range), "") << text;
    EXPECT_EQ(range.limit(), number) << text;
  }
  for (const char* bad : {"1.5", "9223372036854775808", "1e400", "1e99999999999", "\" 1\"", "\"1 \"", "\"\"", "\"x\"",
                          "\"0x1\"", "true", "{}", "[]"})
    EXPECT_NE(error_of<pb::RangeRequest>(std::string("{\"limit\":") + bad + "}"), "") << bad;
  pb::WatchRequest watch;
  EXPECT_EQ(read(R"({"create_request":{"watch_id":-1}})", watch), "");
  EXPECT_EQ(watch.create_request().watch_id(), -1);
}

TEST(JsonMapping, ErrorsMatchProtojson) {
  EXPECT_EQ(error_of<pb::PutRequest>("[]"), "proto: syntax error (line 1:1): unexpected token [");
  EXPECT_EQ(error_of<pb::PutRequest>("\"x\""), "proto: syntax error (line 1:1): unexpected token \"x\"");
  EXPECT_EQ(error_of<pb::PutRequest>("{\n \"key\": 1}"), "proto: (line 2:9): invalid value for bytes field key: 1");
  EXPECT_EQ(error_of<pb::PutRequest>(R"({"lease":"x"})"),
            "proto: (line 1:10): invalid value for int64 field lease: \"x\"");
  EXPECT_EQ(error_of<pb::PutRequest>(R"({"prevKv":1})"), "proto: (line 1:11): invalid value for bool field prevKv: 1");
  EXPECT_EQ(error_of<pb::PutRequest>(R"({"key":"YQ==","key":"YQ=="})"), "proto: (line 1:15): duplicate field \"key\"");
  EXPECT_EQ(error_of<pb::Compare>(R"({"version":1,"lease":2})"),
            "proto: (line 1:14): error parsing \"lease\", oneof etcdserverpb.Compare.target_union is "
            "already set");
  EXPECT_EQ(error_of<pb::TxnRequest>(R"({"compare":{}})"), "proto: syntax error (line 1:12): unexpected token {");
  EXPECT_EQ(error_of<pb::AuthUserAddRequest>("{\"name\":\"\xff\"}"),
            "proto: (line 1:9): invalid UTF-8 in string \"\xff\"");
}

TEST(JsonMapping, IgnoresNullsButNoEnumNames) {
  pb::RangeRequest range;
  EXPECT_EQ(read(R"({"key":null,"sort_order":"","limit":null})", range), "");
  EXPECT_EQ(write(range), "{}");
  EXPECT_EQ(error_of<pb::RangeRequest>(R"({"sort_order":"SIDEWAYS"})"),
            R"(proto: (line 1:15): invalid value for enum field sortOrder: "SIDEWAYS")");
}

TEST(JsonMapping, NamesMayBeInAnyCase) {
  pb::TxnRequest txn;
  EXPECT_EQ(read(R"({"Compare":[{"KEY":"YQ==","result":"NotEqual","target":"2","ModRevision":3}]})", txn), "");
  EXPECT_EQ(write(txn), R"({"compare":[{"result":"NOT_EQUAL","target":"MOD","key":"YQ==","mod_revision":"3"}]})");
  EXPECT_EQ(error_of<pb::TxnRequest>(R"({"compare":[],"Compare":[]})"),
            R"(proto: (line 1:15): duplicate field "Compare")");
  EXPECT_EQ(error_of<pb::TxnRequest>(R"({"compares":[]})"), R"(proto: (line 1:2): unknown field "compares")");
  EXPECT_EQ(error_of<pb::TxnRequest>(R"({"compare":[{"rev":"5"}]})"), R"(proto: (line 1:14): unknown field "rev")");
}

TEST(JsonMapping, StringsAreUnescaped) {
  pb::AuthUserAddRequest user;
  EXPECT_EQ(read(R"({"na\u006de":"\ud83d\ude00\n\/\u00e9"})", user), "");
  EXPECT_EQ(user.name(), "\xf0\x9f\x98\x80\n/\xc3\xa9");
  EXPECT_NE(read(R"({"name":"\ud83d"})", user), "");
  EXPECT_NE(read(R"({"name":"\ude00\ud83d"})", user), "");
}

TEST(JsonMapping, DepthIsBounded) {
  std::string json, end;
  for (int i = 0; i < 600; ++i) {
    json += R"({"success":[{"request_txn":)";
    end += "}]}";
  }
  pb::TxnRequest txn;
  EXPECT_EQ(read(json + "{}" + end, txn), "proto: exceeded max recursion depth");
}

// TRP-63, VD-21: 64 bits as strings, zeros not at all.
TEST(JsonMapping, WritesWhatGoWrites) {
  pb::RangeResponse range;
  range.mutable_header()->set_cluster_id(UINT64_MAX);
  range.mutable_header()->set_revision(-1);
  auto* kv = range.add_kvs();
  kv->set_key("a");
  kv->set_value(std::string("\x00\xff<", 3));
  range.add_kvs();
  range.set_more(true);
  EXPECT_EQ(write(range), R"({"header":{"cluster_id":"18446744073709551615","revision":"-1"},)"
                          R"("kvs":[{"key":"YQ==","value":"AP88"},{}],"more":true})");
  pb::Compare compare;
  compare.set_version(0);
  compare.set_target(pb::Compare::MOD);
  EXPECT_EQ(write(compare), R"({"target":"MOD","version":"0"})");
  pb::AlarmMember alarm;
  alarm.set_alarm(static_cast<pb::AlarmType>(77));
  EXPECT_EQ(write(alarm), R"({"alarm":77})");
  pb::WatchResponse watch;
  watch.set_cancel_reason("<\"\\\x01>\n");
  EXPECT_EQ(write(watch), R"({"cancel_reason":"<\"\\\u0001>\n"})");
  EXPECT_EQ(write(watch, Html::escaped), R"({"cancel_reason":"\u003c\"\\\u0001\u003e\n"})");
}

void visit(const google::protobuf::Descriptor* type, std::set<std::string>& seen) {
  if (!seen.insert(std::string(type->full_name())).second) return;
  for (int i = 0; i < type->field_count(); ++i) {
    const auto* field = type->field(i);
    EXPECT_FALSE(field->is_map()) << field->full_name();
    EXPECT_NE(field->cpp_type(), google::protobuf::FieldDescriptor::CPPTYPE_DOUBLE) << field->full_name();
    EXPECT_NE(field->cpp_type(), google::protobuf::FieldDescriptor::CPPTYPE_FLOAT) << field->full_name();
    if (field->message_type() != nullptr) visit(field->message_type(), seen);
  }
}

// What the mapping leaves out, no route needs.
TEST(JsonMapping, EveryRouteHasKnownTypes) {
  const grpc::GrpcServer grpc({});
  RecordingLogger log;
  const gateway::Gateway gateway(grpc, log, {});
  EXPECT_EQ(gateway.route_count(), 56u);
  std::set<std::string> seen;
  for (const char* path :
       {"/v3/kv/txn", "/v3/watch", "/v3/election/campaign", "/v3/lock/lock", "/v3/maintenance/status",
        "/v3/auth/role/grant", "/v3/cluster/member/list", "/v3/maintenance/downgrade", "/v3/lease/timetolive",
        "/v3beta/kv/range", "/v3/holdfast/top", "/v3/holdfast/overview"}) {
    const gateway::Gateway::Route* route = gateway.find(path);
    ASSERT_NE(route, nullptr) << path;
    visit(route->method->input_type(), seen);
    visit(route->method->output_type(), seen);
  }
  EXPECT_EQ(gateway.find("/v3alpha/kv/range"), nullptr);
  EXPECT_EQ(gateway.find("/v3/kv/range/"), nullptr);
}

TEST(JsonPieces, WritesTheSameTextWhereverTheInputIsCut) {
  const std::string json =
      R"({"header":{"cluster_id":"18446744073709551615"},"succeeded":true,"responses":[{},)"
      R"({"response_range":{"header":{},"kvs":[{"key":"YQ==","lease":"-1"},{"value":")" +
      std::string(99, 'A') +
      R"(="}],"count":"2"}},{"response_txn":{"responses":[{"response_put":{"prev_kv":{"key":"YWJj"}}}]}}]})";
  pb::TxnResponse message;
  ASSERT_EQ(from_json(json, message), std::nullopt);
  const auto convert = [](const std::string& bytes, size_t step) -> std::string {
    auto input = std::make_unique<JoinedPieces>();
    for (size_t at = 0; at < bytes.size(); at += step) input->append(bytes.substr(at, step));
    std::string out;
    for (gateway::JsonPieces pieces(*pb::TxnResponse::descriptor(), std::move(input)); !pieces.is_done();)
      if (!pieces.read(out).ok()) return "error";
    return out;
  };
  const std::string bytes = message.SerializeAsString();
  for (size_t step = 1; step <= bytes.size(); ++step) ASSERT_EQ(convert(bytes, step), json) << step;
  EXPECT_EQ(convert(bytes.substr(0, bytes.size() - 1), 7), "error");
}

}  // namespace
}  // namespace holdfast::rpc
