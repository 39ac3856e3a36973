#include "client/watcher.h"

#include <gtest/gtest.h>

#include <chrono>
#include <optional>

#include "test/client/client/fake_transport.h"

namespace holdfast::client {
namespace {

using std::chrono::seconds;

pb::WatchResponse created(int64_t id, int64_t revision) {
  pb::WatchResponse response;
  response.set_created(true);
  response.set_watch_id(id);
  response.mutable_header()->set_revision(revision);
  return response;
}

pb::WatchResponse events(int64_t id, std::initializer_list<int64_t> revisions) {
  pb::WatchResponse response;
  response.set_watch_id(id);
  for (const int64_t revision : revisions) response.add_events()->mutable_kv()->set_mod_revision(revision);
  response.mutable_header()->set_revision(*(revisions.end() - 1));
  return response;
}

struct Heard final : Watcher::Listener {
  void on_response(pb::WatchResponse response) override { responses.push_back(std::move(response)); }
  void on_end(const absl::Status& status) override { end = status; }
  std::vector<int64_t> revisions() const {
    std::vector<int64_t> found;
    for (const pb::WatchResponse& response : responses)
      for (const mvccpb::Event& event : response.events()) found.push_back(event.kv().mod_revision());
    return found;
  }
  std::vector<pb::WatchResponse> responses;
  std::optional<absl::Status> end;
};

struct Watches : testing::Test {
  uint64_t watch(const std::string& key, int64_t revision = 0) {
    pb::WatchCreateRequest request;
    request.set_key(key);
    request.set_start_revision(revision);
    heard.push_back(std::make_shared<Heard>());
    const uint64_t number = watcher.add(request, heard.back());
    transport.run();
    return number;
  }
  FakeCall& stream() { return transport.servers["a"].last(); }
  pb::WatchRequest request(size_t i) { return stream().request<pb::WatchRequest>(i); }
  template <class Message>
  void respond(const Message& message) {
    stream().respond(message);
    transport.run();
  }
  void break_stream() {
    stream().end(make_status(absl::StatusCode::kUnavailable, "EOF"));
    transport.pass(seconds(1));
  }

  FakeTransport transport;
  AsyncClient client{transport, Options{.endpoints = {"a"}}};
  Watcher watcher{client, {}};
  std::vector<std::shared_ptr<Heard>> heard;
};

// CLI-14
TEST_F(Watches, ShareAStreamAndAreCreatedOneAtATime) {
  watch("x");
  watch("y");
  EXPECT_EQ(stream().messages.size(), 1);
  respond(created(0, 5));
  ASSERT_EQ(stream().messages.size(), 2);
  EXPECT_EQ(request(1).create_request().key(), "y");
  respond(created(1, 5));
  respond(events(1, {6}));
  EXPECT_EQ(heard[0]->revisions(), std::vector<int64_t>{});
  EXPECT_EQ(heard[1]->revisions(), std::vector<int64_t>{6});
  EXPECT_EQ(transport.servers["a"].calls.size(), 1);
}

// CLI-14
TEST_F(Watches, ResumeAfterTheirLastEvent) {
  watch("x");
  watch("quiet");
  watch("history", 3);
  respond(created(0, 5));
  respond(created(1, 6));
  respond(created(2, 6));
  respond(events(0, {7, 9}));
  break_stream();
  EXPECT_EQ(request(0).create_request().start_revision(), 10);
  respond(created(0, 20));
  EXPECT_EQ(request(1).create_request().start_revision(), 7) << "after the revision of its creation";
  respond(created(1, 20));
  EXPECT_EQ(request(2).create_request().start_revision(), 3);
  respond(created(2, 20));
  respond(events(0, {11}));
  EXPECT_EQ(heard[0]->revisions(), (std::vector<int64_t>{7, 9, 11}));
  EXPECT_EQ(heard[0]->responses.size(), 3) << "created only once";
}

TEST_F(Watches, OutlastABusyMember) {
  watch("x");
  respond(created(0, 5));
  stream().end(error(EtcdError::too_many_requests));
  transport.pass(seconds(1));
  EXPECT_EQ(request(0).create_request().start_revision(), 6);
  respond(created(0, 6));
  respond(events(0, {6}));
  EXPECT_EQ(heard[0]->revisions(), std::vector<int64_t>{6});
}

// A notification says that nothing happened up to its revision, which may be compacted by the time of a break.
TEST_F(Watches, ResumeAfterTheLastNotification) {
  watch("x");
  respond(created(0, 5));
  EXPECT_TRUE(request(0).create_request().progress_notify());
  pb::WatchResponse progress;
  progress.mutable_header()->set_revision(50);
  respond(progress);
  EXPECT_EQ(heard[0]->responses.size(), 1) << "it wasn't asked for";
  break_stream();
  EXPECT_EQ(request(0).create_request().start_revision(), 51);
}

// CLI-15
TEST_F(Watches, JoinFragments) {
  watch("x");
  respond(created(0, 5));
  pb::WatchResponse first = events(0, {6, 7});
  first.set_fragment(true);
  respond(first);
  break_stream();
  EXPECT_EQ(request(0).create_request().start_revision(), 6) << "a part alone isn't delivered";
  respond(created(0, 7));
  respond(first);
  respond(events(0, {7, 8}));
  ASSERT_EQ(heard[0]->responses.size(), 2);
  EXPECT_EQ(heard[0]->revisions(), (std::vector<int64_t>{6, 7, 7, 8}));
}

// CLI-15
TEST_F(Watches, EndWhenEventsWereCompacted) {
  watch("x", 3);
  respond(created(0, 9));
  pb::WatchResponse compacted;
  compacted.set_canceled(true);
  compacted.set_compact_revision(8);
  respond(compacted);
  ASSERT_TRUE(heard[0]->end.has_value());
  EXPECT_EQ(*heard[0]->end, error(EtcdError::compacted));
  EXPECT_EQ(heard[0]->responses.back().compact_revision(), 8);
  EXPECT_FALSE(stream().open()) << "without watches, the stream is closed";
}

// CLI-15
TEST_F(Watches, EndWhenTheServerRefusesThem) {
  watch("x");
  watch("y");
  pb::WatchResponse refused = created(-1, 5);
  refused.set_canceled(true);
  refused.set_cancel_reason("rpc error: code = PermissionDenied desc = etcdserver: permission denied");
  respond(refused);
  ASSERT_TRUE(heard[0]->end.has_value());
  EXPECT_EQ(*heard[0]->end, error(EtcdError::permission_denied));
  EXPECT_EQ(request(1).create_request().key(), "y");
}

// CLI-15
TEST_F(Watches, EndOnPermanentErrors) {
  watch("x");
  stream().end(make_status(absl::StatusCode::kUnimplemented, "unknown service"));
  transport.pass(seconds(1));
  ASSERT_TRUE(heard[0]->end.has_value());
  EXPECT_EQ(heard[0]->end->code(), absl::StatusCode::kUnimplemented);
}

// CLI-15
TEST_F(Watches, AreCancelledOnTheServer) {
  const uint64_t x = watch("x");
  watch("y");
  respond(created(4, 5));
  respond(created(5, 5));
  watcher.remove(x);
  EXPECT_EQ(request(2).cancel_request().watch_id(), 4);
  respond(events(4, {6}));
  EXPECT_EQ(heard[0]->responses.size(), 1);
}

TEST_F(Watches, ContinueAfterAPause) {
  const uint64_t x = watch("x");
  respond(created(0, 5));
  respond(events(0, {6}));
  watcher.pause(x);
  EXPECT_TRUE(request(1).has_cancel_request());
  respond(events(0, {7}));
  EXPECT_EQ(heard[0]->revisions(), std::vector<int64_t>{6});
  watcher.resume(x);
  EXPECT_EQ(request(2).create_request().start_revision(), 7);
  respond(created(1, 9));
  respond(events(1, {7, 8}));
  EXPECT_EQ(heard[0]->revisions(), (std::vector<int64_t>{6, 7, 8}));
}

// CLI-15
TEST_F(Watches, AllGetRequestedProgress) {
  watch("x");
  watch("y");
  respond(created(0, 5));
  respond(created(1, 5));
  watcher.request_progress();
  EXPECT_TRUE(request(2).has_progress_request());
  pb::WatchResponse progress;
  progress.set_watch_id(-1);
  progress.mutable_header()->set_revision(50);
  respond(progress);
  EXPECT_EQ(heard[0]->responses.size(), 2);
  EXPECT_EQ(heard[1]->responses.size(), 2);
}

}  // namespace
}  // namespace holdfast::client
