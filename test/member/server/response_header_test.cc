// Tests the header of responses.
#include "server/response_header.h"

#include "test/member/server/v3_world.h"

namespace holdfast::server {
namespace {

namespace pb = etcdserverpb;

TEST(ResponseHeader, LargestNumbersFit) {
  class Largest : public FakeMember {
    MemberId member_id() const override { return MemberId(UINT64_MAX); }
    ClusterId cluster_id() const override { return ClusterId(UINT64_MAX); }
    Term term() const override { return Term(UINT64_MAX); }
  } member;
  std::string out;
  append_header(out, member, Revision(-1));
  EXPECT_LE(out.size(), kHeaderBytesMax);
  pb::PutResponse response;
  ASSERT_TRUE(response.ParseFromString(out));
  EXPECT_EQ(response.header().revision(), -1);
  EXPECT_EQ(response.header().raft_term(), UINT64_MAX);
}

}  // namespace
}  // namespace holdfast::server
