#include "client/key_prefix.h"

#include <gtest/gtest.h>

#include "base/errors.h"
#include "rpc.pb.h"

namespace holdfast::client {
namespace {

namespace pb = etcdserverpb;

// CLI-11
TEST(PrefixEnd, FollowsAllKeysWithThePrefix) {
  EXPECT_EQ(prefix_end("a"), "b");
  EXPECT_EQ(prefix_end("a\xff"), "b");
  EXPECT_EQ(prefix_end("\xff\xff"), std::string(1, '\0'));
  EXPECT_EQ(prefix_end(""), std::string(1, '\0'));
}

// CNC-07
TEST(KeyPrefix, IsAddedToRanges) {
  pb::RangeRequest request;
  request.set_key("k");
  ASSERT_TRUE(add_prefix("p/", request).ok());
  EXPECT_EQ(request.key(), "p/k");
  EXPECT_EQ(request.range_end(), "");
  request.set_key("k");
  request.set_range_end("l");
  ASSERT_TRUE(add_prefix("p/", request).ok());
  EXPECT_EQ(request.range_end(), "p/l");
  request.set_range_end(std::string(1, '\0'));
  ASSERT_TRUE(add_prefix("p/", request).ok());
  EXPECT_EQ(request.range_end(), "p0") << "the end of the prefix";
}

// CNC-07
TEST(KeyPrefix, IsAddedToAllPartsOfATxn) {
  pb::TxnRequest txn;
  txn.add_compare()->set_key("a");
  txn.add_success()->mutable_request_put()->set_key("b");
  pb::TxnRequest& inner = *txn.add_failure()->mutable_request_txn();
  inner.add_success()->mutable_request_delete_range()->set_key("c");
  ASSERT_TRUE(add_prefix("p/", txn).ok());
  EXPECT_EQ(txn.compare(0).key(), "p/a");
  EXPECT_EQ(txn.success(0).request_put().key(), "p/b");
  EXPECT_EQ(txn.failure(0).request_txn().success(0).request_delete_range().key(), "p/c");
  txn.add_success()->mutable_request_range();
  EXPECT_EQ(add_prefix("p/", txn), error(EtcdError::empty_key));
}

// CNC-07
TEST(KeyPrefix, IsRemovedFromResponses) {
  pb::WatchResponse watch;
  watch.add_events()->mutable_kv()->set_key("p/a");
  watch.mutable_events(0)->mutable_prev_kv()->set_key("p/a");
  remove_prefix("p/", watch);
  EXPECT_EQ(watch.events(0).kv().key(), "a");
  EXPECT_EQ(watch.events(0).prev_kv().key(), "a");
  pb::TxnResponse txn;
  txn.add_responses()->mutable_response_range()->add_kvs()->set_key("p/b");
  remove_prefix("p/", txn);
  EXPECT_EQ(txn.responses(0).response_range().kvs(0).key(), "b");
  pb::LeaseTimeToLiveResponse lease;
  lease.add_keys("p/c");
  lease.add_keys("of somebody else");
  remove_prefix("p/", lease);
  ASSERT_EQ(lease.keys_size(), 1);
  EXPECT_EQ(lease.keys(0), "c");
}

}  // namespace
}  // namespace holdfast::client
