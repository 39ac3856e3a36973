// Tests the watch service over a real socket, with grpc++ as the client.
#include <gmock/gmock.h>

#include "auth/auth_store.h"
#include "rpc.pb.h"
#include "test/interfaces/rpc/grpc_world.h"

namespace holdfast::rpc {
namespace {

namespace pb = etcdserverpb;

class WatchTest : public testing::Test {
 protected:
  using Stream = ::grpc::ClientReaderWriter<pb::WatchRequest, pb::WatchResponse>;

  std::unique_ptr<Stream> open(GrpcWorld& world, ::grpc::ClientContext* context) {
    const ::grpc::internal::RpcMethod method("/etcdserverpb.Watch/Watch", ::grpc::internal::RpcMethod::BIDI_STREAMING);
    return std::unique_ptr<Stream>(
        ::grpc::internal::ClientReaderWriterFactory<pb::WatchRequest, pb::WatchResponse>::Create(world.channel.get(),
                                                                                                 method, context));
  }
  static pb::WatchRequest create(const std::string& key, const std::string& end = {}) {
    pb::WatchRequest request;
    request.mutable_create_request()->set_key(key);
    request.mutable_create_request()->set_range_end(end);
    return request;
  }
  static pb::WatchResponse read(Stream& stream) {
    pb::WatchResponse response;
    EXPECT_TRUE(stream.Read(&response));
    return response;
  }
  static void put(GrpcWorld& world, const std::string& key, const std::string& value) {
    pb::PutRequest request;
    request.set_key(key);
    request.set_value(value);
    pb::PutResponse response;
    const ::grpc::Status status = world.call("/etcdserverpb.KV/Put", request, &response);
    EXPECT_TRUE(status.ok()) << status.error_message();
  }
};

TEST_F(WatchTest, LongPlansGoToAReader) {
  std::atomic<int> reads = 0;
  RpcWorld::Options options{};
  options.watch = {.thresholds = {.short_read_steps = 1},
                   .post_to_reader = [&](auto, auto, Task task) { ++reads, task(); }};
  GrpcWorld world(options);
  for (int i = 0; i < 5; ++i) put(world, "a", "v");
  ::grpc::ClientContext context;
  const auto stream = open(world, &context);
  pb::WatchRequest request = create("a");
  request.mutable_create_request()->set_start_revision(1);
  ASSERT_TRUE(stream->Write(request) && read(*stream).created());
  EXPECT_EQ(read(*stream).events(0).kv().version(), 1);
  EXPECT_EQ(reads, 1);
  context.TryCancel();
}

// WAT-01 WAT-08 WAT-13 WAT-20 TRP-20
TEST_F(WatchTest, CreateEventsCancel) {
  GrpcWorld world;
  ::grpc::ClientContext context;
  auto stream = open(world, &context);
  pb::WatchRequest request = create("a", "b");
  request.mutable_create_request()->set_prev_kv(true);
  ASSERT_TRUE(stream->Write(request));
  pb::WatchResponse created = read(*stream);
  EXPECT_TRUE(created.created());
  EXPECT_EQ(created.watch_id(), 0);
  EXPECT_EQ(created.header().revision(), 1);
  EXPECT_EQ(created.header().cluster_id(), 0xdefu);
  EXPECT_EQ(created.header().member_id(), 0xabcu);
  EXPECT_EQ(created.header().raft_term(), 7u);
  put(world, "a1", "x");
  put(world, "a1", "y");
  EXPECT_EQ(read(*stream).events(0).kv().value(), "x");
  const pb::WatchResponse second = read(*stream);
  EXPECT_EQ(second.events(0).prev_kv().value(), "x");
  EXPECT_EQ(second.header().revision(), 3);
  EXPECT_EQ(second.header().raft_term(), 7u);
  // What the server doesn't understand doesn't end the stream.
  ASSERT_TRUE(stream->Write(pb::WatchRequest()));
  request.Clear();
  request.mutable_cancel_request()->set_watch_id(5);  // unknown: no response
  ASSERT_TRUE(stream->Write(request));
  request.mutable_progress_request();
  ASSERT_TRUE(stream->Write(request));
  pb::WatchResponse progress = read(*stream);
  EXPECT_EQ(progress.watch_id(), -1);
  EXPECT_EQ(progress.header().revision(), 3);
  // The stream stays open after the client's last request.
  request.mutable_cancel_request()->set_watch_id(0);
  pb::WatchRequest last = create("a", "b");
  ASSERT_TRUE(stream->Write(request));
  EXPECT_TRUE(read(*stream).canceled());
  ASSERT_TRUE(stream->Write(last));
  ASSERT_TRUE(stream->WritesDone());
  EXPECT_EQ(read(*stream).watch_id(), 1);
  put(world, "a2", "z");
  EXPECT_EQ(read(*stream).events(0).kv().value(), "z");
  context.TryCancel();
  EXPECT_EQ(stream->Finish().error_code(), ::grpc::CANCELLED);
}

// WAT-02 WAT-03 WAT-04 VD-11
TEST_F(WatchTest, RefusedCreates) {
  GrpcWorld world;
  put(world, "k", "v");
  ::grpc::ClientContext context;
  auto stream = open(world, &context);
  pb::WatchRequest request = create("a");
  request.mutable_create_request()->set_start_revision(-1);
  ASSERT_TRUE(stream->Write(request));
  pb::WatchResponse response = read(*stream);
  EXPECT_TRUE(response.created() && response.canceled());
  EXPECT_EQ(response.watch_id(), -1);
  EXPECT_EQ(response.compact_revision(), 0);
  EXPECT_EQ(response.header().revision(), 2);
  EXPECT_EQ(response.cancel_reason(), "etcdserver: mvcc: required revision has been compacted");
  ASSERT_TRUE(stream->Write(create("b", "a")));
  EXPECT_EQ(read(*stream).cancel_reason(), "mvcc: watcher range is empty");
  // No key and end "\0": everything.
  request = create("", std::string("\0", 1));
  request.mutable_create_request()->set_start_revision(1);
  ASSERT_TRUE(stream->Write(request));
  EXPECT_TRUE(read(*stream).created());
  EXPECT_EQ(read(*stream).events(0).kv().key(), "k");
  context.TryCancel();
}

class NobodyMay : public api::Watch {
 public:
  absl::Status may_watch(const auth::Caller&, std::string_view, std::string_view) const override { return reply; }
  void append_header(std::string&, Revision) const override {}
  absl::Status reply;
};

// WAT-06 TRP-15
TEST_F(WatchTest, PermissionFailureIsWrapped) {
  server::V3World w;
  NobodyMay access;
  struct Sink : watch::WatchSink {
    void send_pieces(std::unique_ptr<Pieces> response) override { send({}, SharedBytes(*read_whole(*response))); }
    void send(std::string head, SharedBytes tail) override {
      EXPECT_TRUE(last.ParseFromString(head + std::string(tail.view())));
    }
    size_t waiting_bytes() const override { return 0; }
    pb::WatchResponse last;
  } sink;
  watch::WatchMetrics metrics(w.metrics);
  auto hub = std::make_shared<watch::WatchHub>(w.member.feed, w.world.owner, metrics,
                                               watch::WatchHub::Options{[](std::string&, Revision) {}});
  absl::StatusOr<auth::Caller> who = auth::Caller();
  WatchRequests requests({.permissions = access, .hub = hub, .log = w.log, .identify = [&] { return who; }}, sink, {});
  const auto reason = [&] {
    EXPECT_FALSE(requests.handle(create("a")).ok());
    EXPECT_EQ(sink.last.watch_id(), -1);
    EXPECT_TRUE(sink.last.created() && sink.last.canceled());
    return sink.last.cancel_reason();
  };
  access.reply = error(EtcdError::permission_denied);
  EXPECT_EQ(reason(), "rpc error: code = PermissionDenied desc = etcdserver: permission denied");
  access.reply = error(EtcdError::auth_old_revision);
  EXPECT_EQ(reason(), "rpc error: code = InvalidArgument desc = etcdserver: revision of auth store is old");
  access.reply = error(EtcdError::user_empty);
  EXPECT_EQ(reason(), "rpc error: code = InvalidArgument desc = etcdserver: user name is empty");
  access.reply = absl::InternalError("something else");
  EXPECT_EQ(reason(), "rpc error: code = PermissionDenied desc = etcdserver: permission denied");
  who = error(EtcdError::invalid_auth_token);
  EXPECT_EQ(reason(), "rpc error: code = Unauthenticated desc = etcdserver: invalid auth token");
}

// One stream of the user ann, who may read "a" and "b". Its hub runs only in settle(), so it lags behind the changes.
class WatchAccessTest : public WatchTest, public api::Watch, public watch::WatchSink {
 protected:
  using Lines = std::vector<std::string>;

  WatchAccessTest() {
    users.on_change([this](const auto& before, const auto& after) { w.member.feed->publish({before, after}); });
    EXPECT_TRUE(users.add_user("root", "hash", false).ok() && users.grant_role("root", "root").ok());
    EXPECT_TRUE(users.add_user("ann", "hash", false).ok());
    for (const char* key : {"a", "b"}) {
      const auth::Permission permission{.key = key};
      EXPECT_TRUE(users.add_role(key).ok() && users.grant_permission(key, &permission).ok());
      EXPECT_TRUE(users.grant_role("ann", key).ok());
    }
  }

  void connect(std::string certificate_user = "") {
    const auto identify = [this]() -> absl::StatusOr<auth::Caller> {
      if (has_token_expired) return error(EtcdError::invalid_auth_token);
      return users.enabled() ? auth::Caller{"ann", users.revision()} : auth::Caller();
    };
    requests.emplace(WatchRequests::Parts{.permissions = *this,
                                          .hub = hub,
                                          .log = w.log,
                                          .identify = identify,
                                          .certificate_user = std::move(certificate_user),
                                          .end = [this](const absl::Status& status) { ended = status; }},
                     *this, env::Duration());
  }
  void start_watch(const std::string& key, int64_t start = 0) {
    pb::WatchRequest request = create(key);
    request.mutable_create_request()->set_start_revision(start);
    EXPECT_TRUE(requests->handle(request).ok());
  }
  void watch_both() {
    ASSERT_TRUE(users.enable().ok());
    connect();
    start_watch("a");
    start_watch("b");
  }
  // Returns the values of the new events, and the IDs of the watchers that have lost their permission.
  Lines settle() {
    w.world.run_ready();
    return std::exchange(lines, {});
  }

  absl::Status may_watch(const auth::Caller& who, std::string_view key, std::string_view end) const override {
    return users.may_range(who, key, end);
  }
  void append_header(std::string&, Revision) const override {}
  void send_pieces(std::unique_ptr<Pieces> response) override { send({}, SharedBytes(*read_whole(*response))); }
  void send(std::string head, SharedBytes tail) override {
    pb::WatchResponse response;
    ASSERT_TRUE(response.ParseFromString(head + std::string(tail.view())));
    for (const auto& event : response.events()) lines.push_back(event.kv().value());
    if (!response.canceled()) return;
    EXPECT_EQ(response.cancel_reason(), "rpc error: code = PermissionDenied desc = etcdserver: permission denied");
    lines.push_back(fmt::format("denied {}", response.watch_id()));
  }
  size_t waiting_bytes() const override { return waiting; }

  server::V3World w;
  auth::AuthStore users;
  watch::WatchMetrics metrics{w.metrics};
  const std::shared_ptr<watch::WatchHub> hub = std::make_shared<watch::WatchHub>(
      w.member.feed, w.world.owner, metrics, watch::WatchHub::Options{[](std::string&, Revision) {}});
  Lines lines;
  absl::Status ended;
  size_t waiting = 0;
  bool has_token_expired = false;
  std::optional<WatchRequests> requests;
};

// WAT-06
TEST_F(WatchAccessTest, OnlyTheRevokedWatcherEndsAndGetsNoLaterWrite) {
  watch_both();
  has_token_expired = true;
  ASSERT_TRUE(users.add_user("bob", "hash", false).ok() && users.change_password("root", "new").ok());
  w.put("a", "before");
  EXPECT_EQ(settle(), Lines{"before"});
  ASSERT_TRUE(users.revoke_role("ann", "a").ok());
  w.put("a", "secret");
  w.put("b", "permitted");
  ASSERT_TRUE(users.grant_role("ann", "a").ok());
  EXPECT_EQ(settle(), (Lines{"denied 0", "permitted"}));
  ASSERT_TRUE(users.delete_user("ann").ok());
  EXPECT_EQ(settle(), Lines{"denied 1"});
  EXPECT_EQ(hub->watchers(), 0u);
  EXPECT_TRUE(ended.ok());
}

TEST_F(WatchAccessTest, WatcherThatIsBehindIsCancelledToo) {
  watch_both();
  waiting = SIZE_MAX;
  w.put("a", "unread");
  w.put("b", "kept");
  EXPECT_EQ(settle(), Lines{});
  ASSERT_TRUE(users.revoke_permission("a", "a", "").ok());
  w.put("a", "secret");
  EXPECT_EQ(settle(), Lines{"denied 0"});
  waiting = 0;
  requests->on_drained();
  EXPECT_EQ(settle(), Lines{"kept"});
}

TEST_F(WatchAccessTest, EarlierRevocationSparesANewWatcher) {
  watch_both();
  ASSERT_TRUE(users.revoke_role("ann", "a").ok() && users.grant_role("ann", "a").ok());
  start_watch("a");
  w.put("a", "new");
  EXPECT_EQ(settle(), (Lines{"denied 0", "new"}));
}

TEST_F(WatchAccessTest, RevocationAfterManyChangesOrInASnapshot) {
  watch_both();
  for (int i = 0; i < 300; ++i) ASSERT_TRUE(users.add_role(std::to_string(i)).ok());
  ASSERT_TRUE(users.delete_role("a").ok());
  w.put("a", "secret");
  EXPECT_EQ(settle(), Lines{"denied 0"});
  ASSERT_TRUE(users.load({.enabled = std::string(1, '\1')}).ok());
  w.put("b", "secret");
  w.member.feed->restore(w.member.store_now);
  EXPECT_EQ(settle(), Lines{"denied 1"});
}

TEST_F(WatchAccessTest, EnablingAuthAsksAnonymousWatchersToLogIn) {
  connect();
  start_watch("a");
  ASSERT_TRUE(users.enable().ok());
  w.put("a", "secret");
  EXPECT_EQ(settle(), Lines{});
  EXPECT_TRUE(absl::IsUnavailable(ended));
}

TEST_F(WatchAccessTest, CertificateOutlastsEnablingAuthAndANewPassword) {
  connect("ann");
  start_watch("a");
  start_watch("c");
  ASSERT_TRUE(users.enable().ok() && users.change_password("ann", "new").ok());
  w.put("a", "permitted");
  EXPECT_EQ(settle(), (Lines{"denied 1", "permitted"}));
}

TEST_F(WatchAccessTest, NewPasswordAsksForANewLogin) {
  watch_both();
  ASSERT_TRUE(users.change_password("ann", "new").ok());
  const Revision revision = w.put("a", "later");
  EXPECT_EQ(settle(), Lines{});
  EXPECT_TRUE(absl::IsUnavailable(ended));
  connect();
  start_watch("a", revision.value);
  EXPECT_EQ(settle(), Lines{"later"});
}

// GEN-08 GEN-09
TEST_F(WatchTest, LearnersAndMembersWithoutLeader) {
  RpcWorld::Options options;
  options.grpc.election_timeout = std::chrono::milliseconds(20);
  GrpcWorld world(options);
  world.w.member.learner = true;
  {
    ::grpc::ClientContext context;
    auto stream = open(world, &context);
    pb::WatchResponse response;
    EXPECT_FALSE(stream->Read(&response));
    const ::grpc::Status status = stream->Finish();
    EXPECT_EQ(status.error_code(), ::grpc::FAILED_PRECONDITION);
    EXPECT_EQ(status.error_message(), "etcdserver: rpc not supported for learner");
  }
  world.w.member.learner = false;
  ::grpc::ClientContext context;
  context.AddMetadata("hasleader", "true");
  auto stream = open(world, &context);
  ASSERT_TRUE(stream->Write(create("a")));
  EXPECT_TRUE(read(*stream).created());
  world.w.member.leader_id = 0;
  pb::WatchResponse response;
  EXPECT_FALSE(stream->Read(&response));
  const ::grpc::Status status = stream->Finish();
  EXPECT_EQ(status.error_code(), ::grpc::UNAVAILABLE);
  EXPECT_EQ(status.error_message(), "etcdserver: no leader");
}

// A client stops reading and exhausts its HTTP/2 windows. The server buffers a bounded amount for it, other clients
// continue, and it misses no event.
TEST_F(WatchTest, ClientThatDoesNotRead) {
  GrpcWorld world;
  ::grpc::ClientContext slow_context, quick_context;
  auto slow = open(world, &slow_context), quick = open(world, &quick_context);
  for (auto* stream : {slow.get(), quick.get()}) {
    ASSERT_TRUE(stream->Write(create("a")));
    EXPECT_TRUE(read(*stream).created());
  }
  const std::string value(64 * 1024, 'v');
  constexpr int kPuts = 600;  // 38 MiB, more than both sides' windows and buffers
  for (int i = 0; i < kPuts; ++i) {
    put(world, "a", value + std::to_string(i));
    ASSERT_EQ(read(*quick).events(0).kv().mod_revision(), i + 2);
  }
  int64_t next = 2;
  while (next < kPuts + 2) {
    const pb::WatchResponse response = read(*slow);
    for (const auto& event : response.events()) ASSERT_EQ(event.kv().mod_revision(), next++);
  }
  slow_context.TryCancel();
  quick_context.TryCancel();
}

// WAT-16 MET-27
TEST_F(WatchTest, ProgressAndMetrics) {
  RpcWorld::Options options;
  options.watch.progress_interval = std::chrono::milliseconds(1);  // 100 ms at least
  GrpcWorld world(options);
  EXPECT_THAT(world.w.log.lines(), testing::Contains(testing::HasSubstr("adjusting watch progress notify interval")));
  ::grpc::ClientContext context;
  auto stream = open(world, &context);
  pb::WatchRequest request = create("a");
  request.mutable_create_request()->set_progress_notify(true);
  ASSERT_TRUE(stream->Write(request));
  EXPECT_TRUE(read(*stream).created());
  put(world, "a", "1");
  EXPECT_EQ(read(*stream).events_size(), 1);
  const pb::WatchResponse progress = read(*stream);
  EXPECT_EQ(progress.events_size(), 0);
  EXPECT_EQ(progress.watch_id(), 0);
  EXPECT_EQ(progress.header().revision(), 2);
  EXPECT_EQ(world.w.metrics.value("etcd_debugging_mvcc_watch_stream_total{}"), 1);
  EXPECT_EQ(world.w.metrics.value("etcd_debugging_mvcc_watcher_total{}"), 1);
  EXPECT_EQ(world.w.metrics.value("etcd_debugging_mvcc_slow_watcher_total{}"), 0);
  EXPECT_EQ(world.w.metrics.value("etcd_debugging_mvcc_events_total{}"), 1);
  context.TryCancel();
}

// MET-14: what a client sent counts as a failure, that it went away doesn't.
TEST_F(WatchTest, StreamFailures) {
  GrpcWorld world;
  for (const char* path : {"/etcdserverpb.Watch/Watch", "/etcdserverpb.Lease/LeaseKeepAlive"}) {
    ::grpc::ClientContext context;
    const ::grpc::internal::RpcMethod method(path, ::grpc::internal::RpcMethod::BIDI_STREAMING);
    std::unique_ptr<::grpc::ClientReaderWriter<::grpc::ByteBuffer, ::grpc::ByteBuffer>> stream(
        ::grpc::internal::ClientReaderWriterFactory<::grpc::ByteBuffer, ::grpc::ByteBuffer>::Create(world.channel.get(),
                                                                                                    method, &context));
    ::grpc::Slice slice("\xff");
    stream->Write(::grpc::ByteBuffer(&slice, 1));
    const ::grpc::Status status = stream->Finish();
    EXPECT_EQ(status.error_code(), ::grpc::INTERNAL);
    EXPECT_EQ(status.error_message(),
              "grpc: failed to unmarshal the received message: proto: cannot parse invalid wire-format data");
  }
  ::grpc::ClientContext context;
  auto stream = open(world, &context);
  ASSERT_TRUE(stream->Write(create("a")));
  EXPECT_TRUE(read(*stream).created());
  context.TryCancel();
  EXPECT_EQ(stream->Finish().error_code(), ::grpc::CANCELLED);
  for (const char* api : {"watch", "lease-keepalive"})
    EXPECT_EQ(
        world.w.metrics.value(fmt::format("etcd_network_server_stream_failures_total{{Type=receive,API={},}}", api)), 1)
        << api;
  EXPECT_THAT(world.w.log.lines(),
              testing::Contains(testing::HasSubstr("failed to receive watch request from gRPC stream")));
}

}  // namespace
}  // namespace holdfast::rpc
