// Tests the checks of requests before they are proposed.
#include "api/checks.h"

#include <array>
#include <format>
#include <ranges>

#include "api/txn_meaning.h"
#include "base/errors.h"
#include "test/state/api/parse_text.h"

namespace holdfast::api {
namespace {

namespace pb = etcdserverpb;

std::string text_of(const absl::Status& status) { return std::string(message(status)); }

pb::TxnRequest txn(const std::string& text) { return parse_text("txn { " + text + " }").txn(); }

std::string check(const std::string& text, int max_ops = 128) {
  const absl::Status status = check_txn_request(txn(text), max_ops);
  return text_of(status.ok() ? check_txn_meaning(txn(text)) : status);
}

const std::string kEmptyKey = "etcdserver: key is not provided";
const std::string kDuplicate = "etcdserver: duplicate key given in txn request";
const std::string kTooMany = "etcdserver: too many operations in txn request";

// KV-01, KV-10, ERR-01, ERR-08
TEST(Checks, Range) {
  pb::RangeRequest request;
  EXPECT_EQ(text_of(check_range_request(view_of(request))), kEmptyKey);
  request.set_key("a");
  EXPECT_EQ(text_of(check_range_request(view_of(request))), "");
  for (int bad : {-1, 3}) {
    request.set_sort_order(static_cast<pb::RangeRequest::SortOrder>(bad));
    EXPECT_EQ(text_of(check_range_request(view_of(request))), "etcdserver: invalid sort option");
  }
  request.set_sort_order(pb::RangeRequest::DESCEND);
  for (int bad : {-1, 5}) {
    request.set_sort_target(static_cast<pb::RangeRequest::SortTarget>(bad));
    EXPECT_EQ(text_of(check_range_request(view_of(request))), "etcdserver: invalid sort option");
  }
}

// RS-02, ERR-68
TEST(Checks, RangeStream) {
  pb::RangeRequest request;
  EXPECT_EQ(text_of(check_range_stream_request(view_of(request))), kEmptyKey);
  request.set_key("a");
  request.set_sort_order(pb::RangeRequest::ASCEND);
  EXPECT_EQ(text_of(check_range_stream_request(view_of(request))), "");
  request.set_sort_order(pb::RangeRequest::DESCEND);
  const absl::Status sorted = check_range_stream_request(view_of(request));
  EXPECT_EQ(text_of(sorted), "RangeStream does not support custom sort orders");
  EXPECT_EQ(sorted.code(), absl::StatusCode::kUnimplemented);
  request.set_sort_order(pb::RangeRequest::NONE);
  request.set_sort_target(pb::RangeRequest::MOD);
  EXPECT_EQ(check_range_stream_request(view_of(request)), sorted);
  request.clear_sort_target();
  request.set_min_mod_revision(1);
  EXPECT_EQ(text_of(check_range_stream_request(view_of(request))), "RangeStream does not support revision filters");
}

// KV-01, KV-23, KV-24, ERR-03, ERR-04
TEST(Checks, PutAndDelete) {
  pb::PutRequest put;
  EXPECT_EQ(text_of(check_put_request(view_of(put))), kEmptyKey);
  put.set_key("a");
  put.set_ignore_value(true);
  put.set_ignore_lease(true);
  EXPECT_EQ(text_of(check_put_request(view_of(put))), "");
  put.set_lease(1);
  EXPECT_EQ(text_of(check_put_request(view_of(put))), "etcdserver: lease is provided");
  put.set_value("v");
  EXPECT_EQ(text_of(check_put_request(view_of(put))), "etcdserver: value is provided");
  EXPECT_EQ(text_of(check_delete_request({})), kEmptyKey);
}

// TXN-02
TEST(Checks, TxnFields) {
  EXPECT_EQ(check(""), "");
  EXPECT_EQ(check("compare { target: VERSION }"), kEmptyKey);
  EXPECT_EQ(check("success { request_put { } }"), kEmptyKey);
  EXPECT_EQ(check("failure { request_range { key: 'a' sort_order: 7 } }"), "etcdserver: invalid sort option");
  EXPECT_EQ(check("failure { request_txn { success { request_delete_range { } } } }"), kEmptyKey);
  EXPECT_EQ(check("success { }"), "etcdserver: key not found");
}

// TXN-06
TEST(Checks, ComparesMustMeanWhatTheySay) {
  EXPECT_EQ(check("compare { key: 'a' target: MOD mod_revision: 5 }"), "");
  EXPECT_EQ(check("compare { key: 'a' target: MOD version: 0 }"), "");
  EXPECT_TRUE(check("compare { key: 'a' mod_revision: 5 }").contains("its target, which is VERSION"));
  EXPECT_TRUE(
      check("failure { request_txn { compare { key: 'a' target: LEASE value: 'v' } } }").contains("its target"));
  EXPECT_TRUE(check("compare { key: 'a' result: 4 }").contains("unknown"));
  EXPECT_TRUE(check("compare { key: 'a' target: 5 }").contains("unknown"));
}

// TXN-03, TXN-04
TEST(Checks, APutMayBeDeletedOnlyUnderContradictoryConditions) {
  const std::string put = "{ request_put { key: 'k' } } ", erase = "{ request_delete_range { key: 'k' } } ";
  const std::string clear = "{ request_delete_range { key: 'a' range_end: '\\0' } } ";
  EXPECT_EQ(check("success " + clear + "success " + put), "");
  EXPECT_EQ(check("success " + put + "success " + clear), kDuplicate);
  EXPECT_EQ(check("success " + put + "failure " + clear), "");
  const auto siblings = [&](const std::string& first, const std::string& second) {
    return check("success { request_txn { " + first + put + "} } success { request_txn { " + second + erase + "} }");
  };
  EXPECT_EQ(siblings("success ", "success "), kDuplicate);
  EXPECT_EQ(siblings("compare { key: 'a' } success ", "compare { key: 'a' } failure "), "");
  EXPECT_EQ(siblings("compare { key: 'a' } success ", "compare { key: 'b' } failure "), kDuplicate);
  // Against all versions that the key might have.
  const auto holds = [](int result, int version, int operand) {
    return std::array{version == operand, version > operand, version < operand, version != operand}[result];
  };
  for (int first = 0; first < 12; ++first) {
    for (int second = 0; second < 12; ++second) {
      const auto text = [](int of) {
        return std::format("compare {{ key: 'a' result: {} version: {} }} success ", of % 4, 2 + of / 4 * 2);
      };
      const bool may_both_hold = std::ranges::any_of(std::views::iota(0, 9), [&](int version) {
        return holds(first % 4, version, 2 + first / 4 * 2) && holds(second % 4, version, 2 + second / 4 * 2);
      });
      EXPECT_EQ(siblings(text(first), text(second)), may_both_hold ? kDuplicate : "") << text(first) << text(second);
    }
  }
  std::string wide;
  for (int i = 0; i < 1100; ++i) wide += std::format("success {{ request_put {{ key: 'k{}' }} }} failure ", i) + clear;
  EXPECT_EQ(check(wide, 2000), kTooMany);
}

// TXN-01, ERR-05
TEST(Checks, TxnOperations) {
  const auto many = [](const std::string& one, int n) {
    std::string all;
    for (int i = 0; i < n; ++i) all += one;
    return all;
  };
  const std::string get = "success { request_range { key: 'a' } } ";
  EXPECT_EQ(check(many(get, 128)), "");
  EXPECT_EQ(check(many(get, 129)), kTooMany);
  EXPECT_EQ(check(many("compare { key: 'a' } ", 129)), kTooMany);
  EXPECT_EQ(check(many("failure { request_range { key: 'a' } } ", 129)), kTooMany);
  // A nested one has what its parent leaves.
  EXPECT_EQ(check(many(get, 2) + "success { request_txn { " + many(get, 2) + " } }", 5), "");
  EXPECT_EQ(check(many(get, 2) + "success { request_txn { " + many(get, 3) + " } }", 5), kTooMany);
  // As deep as that allows.
  std::string deep;
  for (int i = 0; i < 6; ++i) deep = "success { request_txn { " + deep + " } }";
  EXPECT_EQ(check(deep, 6), "");
  EXPECT_EQ(check(deep, 5), kTooMany);
}

// TXN-03, TXN-04, ERR-06, TRP-11
TEST(Checks, TxnWithOverlappingWrites) {
  const auto put = [](const std::string& key) { return "success { request_put { key: '" + key + "' } } "; };
  const auto del = [](const std::string& key, const std::string& end = "") {
    return "success { request_delete_range { key: '" + key + "' range_end: '" + end + "' } } ";
  };
  const auto nested = [](const std::string& inside) { return "success { request_txn { " + inside + "} } "; };
  const auto otherwise = [](std::string inside) {
    for (size_t at; (at = inside.find("success")) != std::string::npos;) inside.replace(at, 7, "failure");
    return inside;
  };
  EXPECT_EQ(check(put("a") + put("b")), "");
  EXPECT_EQ(check(put("a") + put("a")), kDuplicate);
  EXPECT_EQ(check(otherwise(put("a") + put("a"))), kDuplicate);
  EXPECT_EQ(check(put("a") + otherwise(put("a"))), "");
  EXPECT_EQ(check(put("a") + del("a")), kDuplicate);
  EXPECT_EQ(check(del("a") + put("a")), kDuplicate);
  EXPECT_EQ(check(del("a", "c") + put("b")), kDuplicate);
  EXPECT_EQ(check(del("a", "c") + put("c")), "");
  EXPECT_EQ(check(del("a", "c") + del("b", "d") + del("a")), "");
  EXPECT_EQ(check(del("a", "c") + del("b", "e") + put("d")), kDuplicate);
  EXPECT_EQ(check(nested(put("a")) + put("a")), kDuplicate);
  EXPECT_EQ(check(put("a") + nested(put("a"))), kDuplicate);
  EXPECT_EQ(check(nested(put("a") + otherwise(put("a")))), "");
  EXPECT_EQ(check(nested(put("a") + otherwise(put("a"))) + put("a")), kDuplicate);
  EXPECT_EQ(check(nested(put("a")) + nested(put("a"))), kDuplicate);
  EXPECT_EQ(check(nested(del("a")) + put("a")), kDuplicate);
  EXPECT_EQ(check(nested(del("a")) + nested(put("a"))), kDuplicate);
  // Open ends look inverted and meet nothing but a put of their very first key, if at all.
  EXPECT_EQ(check(del("a", "\\000") + put("b")), "");
}

}  // namespace
}  // namespace holdfast::api
