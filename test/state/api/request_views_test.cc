// Tests that the views of Put and Range requests agree with protobuf, and that log messages contain no values.
#include "api/request_views.h"

#include "api/go_protobuf.h"
#include "api/request_text.h"
#include "base/wire.h"
#include "gtest/gtest.h"
#include "rpc.pb.h"

namespace holdfast::api {
namespace {

namespace pb = etcdserverpb;

TEST(RequestViews, AgreeWithProtobuf) {
  pb::RangeRequest request;
  request.set_key("a");
  request.set_range_end("b");
  request.set_limit(-1);
  request.set_revision(1LL << 40);
  request.set_sort_order(pb::RangeRequest::DESCEND);
  request.set_sort_target(pb::RangeRequest::VALUE);
  request.set_serializable(true);
  request.set_keys_only(true);
  request.set_count_only(true);
  request.set_min_mod_revision(1);
  request.set_max_mod_revision(2);
  request.set_min_create_revision(3);
  request.set_max_create_revision(4);
  const std::string bytes = request.SerializeAsString();
  auto view = parse_range(bytes);
  ASSERT_TRUE(view);
  EXPECT_EQ(view->bytes, bytes);
  RangeView expected = view_of(request);
  expected.bytes = bytes;
  EXPECT_EQ(*view, expected);
  EXPECT_EQ(expected.limit, -1);
  EXPECT_EQ(expected.max_create_revision, 4);
}

TEST(RequestViews, UnusualBytes) {
  // The last value of a field wins. A known field of another wire type is unknown. Groups are skipped.
  std::string bytes;
  wire::Writer writer(bytes);
  writer.put_bytes(1, "first");
  writer.put_bytes(1, "last");
  writer.put_uint64(2, 7);
  bytes += "\x53\x08\x01\x54";  // group 10
  writer.put_uint64(5, 300);    // a bool of more than one byte
  auto view = parse_put(bytes);
  ASSERT_TRUE(view);
  EXPECT_EQ(view->key, "last");
  EXPECT_EQ(view->value, "");
  EXPECT_TRUE(view->ignore_value);
  EXPECT_TRUE(parse_put(""));
  EXPECT_FALSE(parse_put("\x0a\x05k"));  // truncated
  EXPECT_FALSE(parse_put("\x0c"));       // end of no group
  EXPECT_FALSE(parse_range(std::string("\x00\x00", 2)));
  // Half a million empty groups must not cost half a million stack frames.
  std::string groups;
  for (int i = 0; i < 500'000; ++i) groups += "\x53\x54";
  EXPECT_TRUE(parse_put(groups));
}

TEST(RequestText, SizesInsteadOfValues) {  // GEN-13
  PutView put;
  put.key = "a\"\n";
  put.value = "secret";
  put.prev_kv = true;
  EXPECT_EQ(loggable(put), R"(key:"a\"\n" value_size:6 prev_kv:true)");
  pb::TxnRequest txn;
  txn.add_compare()->set_value("secret");
  txn.add_success()->mutable_request_put()->set_value("secret");
  EXPECT_EQ(loggable(txn), "compare:<value_size:6> success:<request_put:<value_size:6>> failure:<>");
}

TEST(PlainRequests, ViewAndDescriptorAgree) {
  pb::PutRequest put;
  put.set_key("key");
  put.set_value(std::string(300, 'v'));
  put.set_lease(-5);
  put.set_prev_kv(true);
  put.set_ignore_lease(true);
  const std::string bytes = put.SerializeAsString();
  EXPECT_TRUE(is_canonical(*parse_put(bytes)));
  for (const std::string& odd : {std::string("\x08\x01"),            // the key as a number
                                 std::string("\x7b\x7c"),            // a group
                                 std::string("\x20\x81\x00", 3)}) {  // a number longer than necessary
    EXPECT_FALSE(is_canonical(*parse_put(bytes + odd))) << odd;
    EXPECT_FALSE(is_canonical(bytes + odd, *pb::PutRequest::descriptor())) << odd;
  }
  // An unknown field, a key that comes twice, and a default value.
  for (const std::string& more : {std::string("\x78\x01"), std::string("\x0a\x03key"), std::string("\x28\x00", 2)}) {
    EXPECT_FALSE(is_canonical(*parse_put(bytes + more)));
    EXPECT_FALSE(is_canonical(bytes + more, *pb::PutRequest::descriptor()));
    EXPECT_EQ(canonical(bytes + more, *pb::PutRequest::descriptor()), bytes);
  }
  EXPECT_TRUE(is_canonical(bytes, *pb::PutRequest::descriptor()));
}

// VD-34 VD-35
TEST(Canonical, RemovesWhatOlderMembersReadDifferently) {
  using namespace std::string_literals;
  const auto& txn = *pb::TxnRequest::descriptor();
  const std::pair<std::string, std::string> cases[] = {
      {"\x12\x07\x1a\x05\x0a\x01k\x12\x00"s, "\x12\x05\x1a\x03\x0a\x01k"s},  // a delete with an empty range_end
      {"\x12\x0d\x12\x06\x0a\x01k\x12\x01v\x12\x03\x0a\x01k"s, "\x12\x08\x12\x06\x0a\x01k\x12\x01v"s},  // two puts
      {"\x0a\x07\x1a\x01k\x20\x01\x28\x00"s, "\x0a\x05\x1a\x01k\x28\x00"s}};  // two targets; the last is 0
  for (const auto& [odd, plain] : cases) {
    EXPECT_FALSE(is_canonical(odd, txn));
    EXPECT_EQ(canonical(odd, txn), plain);
    EXPECT_TRUE(is_canonical(plain, txn));
  }
}

}  // namespace
}  // namespace holdfast::api
