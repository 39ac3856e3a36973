#include "proxy/range_cache.h"

#include <gtest/gtest.h>

namespace holdfast::proxy {
namespace {

struct Keys {
  std::string key, end;
  bool contains(const std::string& k) const { return end.empty() ? k == key : k >= key && (end[0] == '\0' || k < end); }
};

class RangeCacheTest : public testing::Test, public env::Clock {
 protected:
  env::Instant now() const override { return time; }
  int64_t unix_nanoseconds() const override { return 0; }

  static etcdserverpb::RangeRequest request(const Keys& keys) {
    etcdserverpb::RangeRequest range;
    range.set_key(keys.key);
    range.set_range_end(keys.end);
    return range;
  }
  void add(const Keys& keys, int64_t revision = 1, SharedBytes response = SharedBytes("r")) {
    cache.add("", request(keys), cache.generation(), revision, std::move(response));
  }
  bool has(const Keys& keys) { return !cache.find("", request(keys)).is_nil(); }

  env::Instant time;
  env::NullMetrics metrics;
  RangeCache cache{*this, metrics};
};

// PRX-05
TEST_F(RangeCacheTest, AWriteRemovesExactlyWhatItOverlaps) {
  const std::vector<std::string> keys = {"a", "b", "c", "d"};
  std::vector<Keys> all;
  for (const std::string& key : keys) {
    all.insert(all.end(), {{key, ""}, {key, std::string(1, '\0')}});
    for (const std::string& end : keys)
      if (key < end) all.push_back({key, end});
  }
  for (const Keys& written : all) {
    for (const Keys& read : all) add(read);
    cache.invalidate(written.key, written.end, 1);
    for (const Keys& read : all)
      EXPECT_NE(has(read), read.contains(written.key) || written.contains(read.key))
          << read.key << "-" << read.end << " after " << written.key << "-" << written.end;
  }
}

TEST_F(RangeCacheTest, KeepsNoResponseThatWasOvertaken) {
  cache.invalidate("a", "", 5);
  add({"a"}, 4);
  EXPECT_FALSE(has({"a"}));
  const uint64_t generation = cache.generation();
  cache.clear();
  cache.add("", request({"a"}), generation, 5, SharedBytes("r"));
  EXPECT_FALSE(has({"a"}));
  add({"a"}, 5);
  EXPECT_TRUE(has({"a"}));
}

TEST_F(RangeCacheTest, ResponsesExpireEvenIfTheyAreUsed) {
  add({"a"});
  time = time + RangeCache::kAgeMax / 2;
  EXPECT_TRUE(has({"a"}));
  time = time + RangeCache::kAgeMax / 2;
  EXPECT_FALSE(has({"a"}));
}

TEST_F(RangeCacheTest, EvictsTheLeastRecentlyUsed) {
  for (size_t i = 0; i <= RangeCache::kEntriesMax; ++i) {
    add({std::to_string(i)});
    EXPECT_TRUE(has({"0"}));
  }
  EXPECT_FALSE(has({"1"}));
  EXPECT_TRUE(has({"2"}));
}

TEST_F(RangeCacheTest, LimitsItsBytes) {
  const SharedBytes large(std::string(RangeCache::kBytesMax / 32, 'x'));
  for (int i = 0; i < 32; ++i) add({std::to_string(i)}, 1, large);
  EXPECT_FALSE(has({"0"}));
  EXPECT_TRUE(has({"1"}));
  add({"1"}, 1, SharedBytes(std::string(RangeCache::kEntryBytesMax, 'x')));
  EXPECT_FALSE(has({"1"}));
}

}  // namespace
}  // namespace holdfast::proxy
