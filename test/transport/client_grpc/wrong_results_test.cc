// Tests that the client reports no wrong result after events that a real server rarely produces.
#include <gtest/gtest.h>
#include <openssl/sha.h>

#include <chrono>
#include <string>
#include <vector>

#include "client/client.h"
#include "recipes/cache.h"
#include "recipes/recipes.h"
#include "test/transport/client_grpc/scripted_transport.h"

namespace holdfast::client {
namespace {

absl::Status read_snapshot(const std::string& bytes, size_t chunk_bytes) {
  Client client(std::make_unique<ScriptedTransport>([&](FakeCall& call) {
                  for (size_t i = 0; i < bytes.size(); i += chunk_bytes) {
                    pb::SnapshotResponse chunk;
                    chunk.set_blob(bytes.substr(i, chunk_bytes));
                    call.respond(chunk);
                  }
                  call.end(absl::OkStatus());
                }),
                {});
  auto snapshot = client.snapshot();
  std::string received;
  for (pb::SnapshotResponse chunk; snapshot.next(chunk);) received += chunk.blob();
  EXPECT_EQ(received, bytes);
  return snapshot.status();
}

// CNC-12
TEST(WrongResults, ASnapshotMustEndWithItsHash) {
  const std::vector<unsigned char> pages(4096, 'p');
  unsigned char hash[SHA256_DIGEST_LENGTH];
  SHA256(pages.data(), pages.size(), hash);
  const std::string whole = std::string(pages.begin(), pages.end()).append(std::begin(hash), std::end(hash));
  for (const size_t chunk_bytes : {25, 4096, 4100, 5000}) {
    EXPECT_EQ(read_snapshot(whole, chunk_bytes), absl::OkStatus());
    for (const std::string& broken : {"q" + whole.substr(1), whole.substr(0, whole.size() - 1) + "?", whole.substr(512),
                                      whole.substr(0, pages.size()), std::string()})
      EXPECT_EQ(read_snapshot(broken, chunk_bytes).code(), absl::StatusCode::kDataLoss) << broken.size();
  }
}

template <class Time>
void expect_no_overflow(Time longest) {
  const Options options{.dial_timeout = longest,
                        .connect_timeout = longest,
                        .keep_alive_time = longest,
                        .keep_alive_timeout = longest,
                        .health_check_interval = longest,
                        .auto_sync_interval = longest};
  const std::chrono::nanoseconds none{};
  for (const std::chrono::nanoseconds time : std::vector<std::chrono::nanoseconds>{
           options.dial_timeout, options.connect_timeout, options.keep_alive_time, options.keep_alive_timeout,
           options.health_check_interval, options.auto_sync_interval,
           recipes::CacheOptions{.wait_timeout = longest}.wait_timeout,
           CallOptions{.timeout = longest}.timeout.value_or(none),
           CallOptions{.timeout = std::optional(longest)}.timeout.value_or(none)})
    EXPECT_EQ(time.count(), kTimeoutMax.count());

  struct Source final : MessageSource {
    bool next(google::protobuf::MessageLite&, std::optional<std::chrono::nanoseconds> timeout) override {
      return timeout == kTimeoutMax;
    }
    bool call_when_ready(std::function<void()>) override { return false; }
    bool timed_out() const override { return false; }
    absl::Status status() const override { return absl::OkStatus(); }
    void cancel() override {}
  };
  pb::WatchResponse response;
  EXPECT_TRUE(Stream<pb::WatchResponse>(std::make_shared<Source>()).next(response, longest));
}

TEST(WrongResults, LongTimesDoNotOverflow) {
  expect_no_overflow(std::chrono::milliseconds::max());
  expect_no_overflow(std::chrono::seconds::max());
  expect_no_overflow(std::chrono::hours::max());
  expect_no_overflow(std::chrono::years(300));
  expect_no_overflow(std::chrono::duration<uint64_t>::max());
}

// Waits for a barrier that was created at revision 5. A compaction ends the first watch, and later reads find the
// barrier with `later_create_revision`.
absl::Status wait_across_compaction(int64_t later_create_revision, std::chrono::milliseconds timeout) {
  bool compacted = false;
  Client client(std::make_unique<ScriptedTransport>([&](FakeCall& call) {
                  if (call.head.path == path_of<pb::RangeRequest>) {
                    pb::RangeResponse found;
                    found.mutable_header()->set_revision(compacted ? 9 : 5);
                    found.add_kvs()->set_create_revision(compacted ? later_create_revision : 5);
                    return finish_with(call, found);
                  }
                  if (std::exchange(compacted, true)) return;
                  pb::WatchResponse created, ended;
                  created.set_created(true);
                  call.respond(created);
                  ended.set_canceled(true);
                  ended.set_compact_revision(9);
                  call.respond(ended);
                }),
                {});
  return recipes::Barrier(client, "gate").wait({.timeout = timeout});
}

// CNC-06
TEST(WrongResults, ABarrierSeesAReleaseThatWasCompacted) {
  EXPECT_EQ(wait_across_compaction(8, std::chrono::seconds(30)), absl::OkStatus());
  EXPECT_TRUE(absl::IsDeadlineExceeded(wait_across_compaction(5, std::chrono::milliseconds(100))));
}

}  // namespace
}  // namespace holdfast::client
