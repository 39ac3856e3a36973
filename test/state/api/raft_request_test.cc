// Tests the payload of raft entries: its encoding, its first key, and its text in log messages.
#include "api/raft_request.h"

#include "api/request_text.h"
#include "test/state/api/parse_text.h"

namespace holdfast::api {
namespace {

// PUT-05
TEST(InternalRaftRequest, HasTheBytesThatProtobufWrites) {  // WAL-16
  etcdserverpb::PutRequest put;
  put.set_key("k");
  put.set_value(std::string(300, 'v'));
  etcdserverpb::InternalRaftRequest whole;
  *whole.mutable_put() = put;
  whole.mutable_header()->set_id(0xdef0'0000'0000'0001);
  whole.mutable_header()->set_username("alice");
  whole.mutable_header()->set_auth_revision(5);
  EXPECT_EQ(internal_raft_request(0xdef0'0000'0000'0001, {"alice", 5}, Command::put, put.SerializeAsString()).view(),
            whole.SerializeAsString());

  membershippb::ClusterVersionSetRequest version;
  version.set_ver("3.7.0");
  etcdserverpb::InternalRaftRequest above;
  *above.mutable_cluster_version_set() = version;
  above.mutable_header()->set_id(9);
  EXPECT_EQ(internal_raft_request(9, {}, Command::cluster_version_set, version.SerializeAsString()).view(),
            above.SerializeAsString())
      << "a command above 100 follows the header";
}

std::string entry_of(const std::string& text) {
  etcdserverpb::InternalRaftRequest request = parse_text(text);
  request.mutable_header()->set_id(7);
  request.mutable_header()->set_username("root");
  return request.SerializeAsString();
}

TEST(ExpectedKey, OfPutDeleteAndTxn) {
  EXPECT_EQ(expected_key(entry_of("put { key: 'a' value: 'b' lease: 3 }")), "a");
  EXPECT_EQ(expected_key(entry_of("delete_range { key: 'd' range_end: 'e' }")), "d");
  EXPECT_EQ(expected_key(entry_of("txn { compare { target: MOD mod_revision: 3 key: 'c' } compare { key: 'x' } "
                                  "success { request_put { key: 'c' } } }")),
            "c");
}

TEST(ExpectedKey, OtherCommandsHaveNone) {
  EXPECT_EQ(expected_key(""), "");
  EXPECT_EQ(expected_key(entry_of("txn { success { request_put { key: 'c' } } }")), "");
  EXPECT_EQ(expected_key(entry_of("lease_grant { TTL: 100 }")), "");
  EXPECT_EQ(expected_key(entry_of("compaction { revision: 3 }")), "");
}

TEST(ExpectedKey, TruncatedEntriesHaveTheWholeKeyOrNone) {
  for (const char* text : {"put { key: 'some key' value: 'b' }", "txn { compare { key: 'some key' } }"}) {
    const std::string entry = entry_of(text);
    for (size_t size = 0; size <= entry.size(); ++size) {
      const std::string cut = entry.substr(0, size);  // a copy, so that a sanitizer finds reads behind its end
      const std::string_view key = expected_key(cut);
      EXPECT_TRUE(key.empty() || key == "some key") << key;
    }
  }
}

std::string text_of(const std::string& request) {
  ParsedRequest parsed;
  const std::string entry = entry_of(request);
  EXPECT_TRUE(parsed.parse(entry));
  return loggable(parsed);
}

TEST(RequestText, OfEntries) {  // PUT-23
  const std::string header = "header:<ID:7 username:\"root\" auth_revision:0> ";
  EXPECT_EQ(text_of("put { key: 'a' value: 'secret' }"), header + R"(put:<key:"a" value_size:6>)");
  EXPECT_EQ(text_of("delete_range { key: 'a' range_end: 'b' }"), header + R"(delete_range:<key:"a" range_end:"b">)");
  EXPECT_EQ(text_of("range { key: 'a' limit: 3 }"), header + R"(range:<key:"a" limit:3>)");
  EXPECT_EQ(text_of("txn { success { request_put { key: 'a' value: 'secret' } } }"),
            header + R"(txn:<compare:<> success:<request_put:<key:"a" value_size:6>> failure:<>>)");
  EXPECT_EQ(text_of("compaction { revision: 5 physical: true }"), header + "compaction:<revision:5 physical:true>");
  EXPECT_EQ(text_of("lease_grant { TTL: 9 ID: 255 }"), header + "lease_grant:<ttl:9-second id:00000000000000ff>");
  EXPECT_EQ(text_of("alarm { action: ACTIVATE memberID: 18446744073709551615 alarm: NOSPACE }"),
            header + "alarm:<action:ACTIVATE memberID:18446744073709551615 alarm:NOSPACE>");
  EXPECT_EQ(text_of("auth_user_add { name: 'alice' password: 'secret' }"), header + "AuthUserAdd");
}

// Every command in the table has a message, and parse() recognizes it.
TEST(Commands, TableMatchesInternalRaftRequest) {
  for (const CommandRow& row : commands()) {
    EXPECT_EQ(name(row.command), row.name);
    const std::string prefix = row.command == Command::authenticate ? "Internal" : "";
    EXPECT_EQ(message_type(row.command).name(), prefix + std::string(row.name) + "Request");
    ParsedRequest parsed;
    const SharedBytes entry = internal_raft_request(7, {}, row.command, "");
    ASSERT_TRUE(parsed.parse(entry.view())) << row.name;
    EXPECT_EQ(parsed.command(), row.command) << row.name;
  }
}

}  // namespace
}  // namespace holdfast::api
