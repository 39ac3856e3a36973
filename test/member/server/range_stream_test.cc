// Tests RangeStream, which returns a large range in chunks (RS-01..08).
#include "server/range_stream.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "fmt/format.h"
#include "test/member/server/server_world.h"

namespace holdfast::server {
namespace {

namespace pb = etcdserverpb;
using testing::ElementsAre;

class RangeStreamTest : public testing::Test {
 protected:
  std::unique_ptr<api::ResponseStream> open(const pb::RangeRequest& request, absl::Status* status = nullptr) {
    bytes = request.SerializeAsString();
    std::unique_ptr<api::ResponseStream> stream;
    server.v3.range_stream(w.context(), *api::parse_range(bytes), limits::kOwnRequest,
                           [&](absl::StatusOr<std::unique_ptr<api::ResponseStream>> s) {
                             if (status) *status = s.status();
                             if (s.ok()) stream = *std::move(s);
                           });
    w.world.run_ready();
    return stream;
  }
  static absl::StatusOr<pb::RangeStreamResponse> read(api::ResponseStream& stream) {
    Reply<pb::RangeStreamResponse> reply;
    stream.next(reply.done());
    return reply.get();
  }
  static pb::RangeResponse next(api::ResponseStream& stream) { return read(stream).value().range_response(); }
  static pb::RangeResponse next(RangeStream& stream) {
    return parse_reply<pb::RangeStreamResponse>(stream.next()).value().range_response();
  }
  std::string bytes;
  V3World w;
  ServerWorld server{w};
};

TEST_F(RangeStreamTest, LargeValuesEndAChunkEarly) {
  for (int i = 0; i < 7; ++i) w.put(fmt::format("k{}", i), std::string(600'000, 'v'));
  for (const int limit : {0, -1, 3, 4}) {
    pb::RangeRequest request = all_keys();
    request.set_limit(limit);
    pb::RangeResponse merged;
    for (auto stream = open(request); !stream->is_done();) {
      const pb::RangeResponse chunk = next(*stream);
      EXPECT_LE(chunk.kvs_size(), 2);
      merged.MergeFrom(chunk);
    }
    EXPECT_EQ(merged.kvs_size(), limit > 0 ? limit : 7);
    EXPECT_TRUE(merged.SerializeAsString() == server.range(request)->SerializeAsString()) << limit;
  }
}

TEST_F(RangeStreamTest, ChunksMergeToTheRange) {  // RS-01, RS-03, RS-05, VD-16
  for (int i = 0; i < 95; ++i) w.put(fmt::format("k{:03}", i), "v");
  pb::RangeRequest request = all_keys();
  auto stream = open(request);
  pb::RangeResponse merged;
  std::vector<int> sizes;
  while (!stream->is_done()) {
    const pb::RangeResponse chunk = next(*stream);
    EXPECT_EQ(chunk.has_header(), stream->is_done());
    sizes.push_back(chunk.kvs_size());
    merged.MergeFrom(chunk);
  }
  EXPECT_THAT(sizes, ElementsAre(10, 20, 40, 25));
  EXPECT_EQ(merged.SerializeAsString(), server.range(request)->SerializeAsString());
}

TEST_F(RangeStreamTest, RevisionIsPinned) {  // RS-04, RS-07, TRP-24
  for (int i = 0; i < 15; ++i) w.put(fmt::format("k{:02}", i), "v");
  pb::RangeRequest request = all_keys();
  request.set_revision(-1);
  auto stream = open(request);
  next(*stream);
  w.put("k99", "later");
  const pb::RangeResponse last = next(*stream);
  EXPECT_TRUE(stream->is_done());
  EXPECT_EQ(last.header().revision(), 16);
  EXPECT_EQ(last.count(), 15);
}

TEST_F(RangeStreamTest, CompactionInBetween) {  // RS-04
  for (int i = 0; i < 15; ++i) w.put(fmt::format("k{:02}", i), "v");
  auto stream = open(all_keys());
  next(*stream);
  w.put("x", "y");
  ASSERT_TRUE(w.member.store_now->compact(Revision(17), {}).ok());
  EXPECT_TRUE(is(read(*stream).status(), EtcdError::compacted));
}

TEST_F(RangeStreamTest, LimitAndCount) {  // RS-05
  for (int i = 0; i < 30; ++i) w.put(fmt::format("k{:02}", i), "v");
  pb::RangeRequest request = all_keys();
  request.set_limit(13);
  auto stream = open(request);
  EXPECT_EQ(next(*stream).kvs_size(), 10);
  const pb::RangeResponse last = next(*stream);
  EXPECT_TRUE(stream->is_done());
  EXPECT_EQ(last.kvs_size(), 3);
  EXPECT_TRUE(last.more());
  EXPECT_EQ(last.count(), 30);
}

TEST_F(RangeStreamTest, CountOnlyAndEmpty) {  // RS-06
  auto stream = open(all_keys());
  pb::RangeResponse only = next(*stream);
  EXPECT_TRUE(stream->is_done());
  EXPECT_EQ(only.header().revision(), 1);
  EXPECT_EQ(only.kvs_size(), 0);
  for (int i = 0; i < 12; ++i) w.put(fmt::format("k{:02}", i), "v");
  pb::RangeRequest request = all_keys();
  request.set_count_only(true);
  stream = open(request);
  only = next(*stream);
  EXPECT_TRUE(stream->is_done());
  EXPECT_EQ(only.count(), 12);
  EXPECT_TRUE(only.has_header());
}

TEST_F(RangeStreamTest, ChunksShrinkWithBigValues) {  // RS-03
  for (int i = 0; i < 30; ++i) w.put(fmt::format("k{:02}", i), std::string(40'000, 'x'));
  RangeStream stream(w.member, w.access, {}, {.key = "k", .range_end = "l"}, limits::kOwnRequest,
                     {.target_chunk_bytes = 150'000});
  EXPECT_EQ(next(stream).kvs_size(), 10);  // 400 KB: more than twice the target
  EXPECT_EQ(next(stream).kvs_size(), 5);   // 200 KB: near enough
  EXPECT_EQ(next(stream).kvs_size(), 5);
}

TEST_F(RangeStreamTest, EndsWithThePermission) {  // RS-08
  for (int i = 0; i < 12; ++i) w.put(fmt::format("k{:02}", i), "v");
  FakeAccess access;
  RangeStream stream(w.member, access, {}, {.key = "k", .range_end = "l"}, limits::kOwnRequest, {});
  EXPECT_EQ(next(stream).kvs_size(), 10);
  access.forbidden = "k10";
  EXPECT_EQ(stream.next().status(), error(EtcdError::permission_denied));
}

TEST_F(RangeStreamTest, Refusals) {  // RS-02
  absl::Status status;
  pb::RangeRequest request = all_keys();
  request.set_sort_order(pb::RangeRequest::DESCEND);
  EXPECT_EQ(open(request, &status), nullptr);
  EXPECT_TRUE(is(status, EtcdError::range_stream_custom_sort));
  request = all_keys();
  request.set_sort_target(pb::RangeRequest::CREATE);
  EXPECT_EQ(open(request, &status), nullptr);
  EXPECT_TRUE(is(status, EtcdError::range_stream_custom_sort));
  request = all_keys();
  request.set_min_mod_revision(3);
  EXPECT_EQ(open(request, &status), nullptr);
  EXPECT_TRUE(is(status, EtcdError::range_stream_revision_filters));
  request = all_keys();
  request.clear_key();
  EXPECT_EQ(open(request, &status), nullptr);
  EXPECT_TRUE(is(status, EtcdError::empty_key));
  request = all_keys();
  request.set_sort_order(pb::RangeRequest::ASCEND);
  EXPECT_NE(open(request, &status), nullptr);
}

}  // namespace
}  // namespace holdfast::server
