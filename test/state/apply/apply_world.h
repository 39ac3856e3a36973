// Test fixture for the state machine: a backend in virtual time, to which tests append log entries. Requests and
// responses are protobuf text, so tests are easy to read.
#pragma once

#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "apply/state_machine.h"
#include "auth/tokens.h"
#include "backend/memory_engine.h"
#include "base/errors.h"
#include "google/protobuf/text_format.h"
#include "gtest/gtest.h"
#include "raft_internal.pb.h"
#include "test/storage/backend/test_world.h"
#include "test/support/recording_logger.h"

namespace holdfast::apply {

struct ApplyWorld : backend::TestWorld {
  StateMachine::Options options{.self = MemberId(0x11)};
  std::shared_ptr<backend::MemoryImage> image = std::make_shared<backend::MemoryImage>();
  auth::AuthStore users;
  SeededSecrets secrets;
  auth::SimpleTokens tokens{clock, secrets, std::chrono::seconds(300), metrics};
  std::unique_ptr<backend::Backend> backend;
  std::unique_ptr<StateMachine> machine;
  std::vector<raft::Entry> log;  // all entries from the beginning
  Logger* logger = &this->TestWorld::log;

  ApplyWorld() = default;
  ~ApplyWorld() { close(); }

  void open() {
    backend = std::make_unique<backend::Backend>(backend::make_memory_engine(image), backend::BackendOptions{},
                                                 backend_environment());
    auto opened = StateMachine::open(*backend, membership::RaftCluster::provisional(ClusterId(0x22), {}), options,
                                     {owner, background, process, metrics, *logger, users, tokens});
    ASSERT_TRUE(opened.ok()) << opened.status();
    machine = *std::move(opened);
  }
  // Crashes the state machine: uncommitted data is lost.
  void close() {
    crash();
    machine.reset();
    crash();
    backend.reset();
    crash();
  }
  // Commits all previous changes to the image.
  void commit() {
    bool done = false;
    backend->force_commit([&] { done = true; });
    run_ready();
    EXPECT_TRUE(done);
  }

  // --- entries ---

  raft::Entry& append(etcdserverpb::InternalRaftRequest request) {
    request.mutable_header()->set_id(log.size() + 1);
    log.push_back({.term = Term(2), .index = Index(log.size() + 1), .data = SharedBytes(request.SerializeAsString())});
    return log.back();
  }
  std::unique_ptr<Result> hand_in(const raft::Entry& entry, bool has_waiter = true) {
    const bool should_apply = machine->begin_entry(entry.index, entry.term);
    std::unique_ptr<Result> result;
    const api::ParsedRequest* request = entry.data.empty() ? nullptr : machine->parse(entry);
    if (request != nullptr) result = machine->apply(*request, {.should_apply = should_apply, .has_waiter = has_waiter});
    backend->entry_boundary();
    return result;
  }
  std::unique_ptr<Result> submit(etcdserverpb::InternalRaftRequest request, bool has_waiter = true) {
    return hand_in(append(std::move(request)), has_waiter);
  }

  // --- as text ---

  static etcdserverpb::InternalRaftRequest parse(const std::string& text) {
    etcdserverpb::InternalRaftRequest request;
    EXPECT_TRUE(google::protobuf::TextFormat::ParseFromString(text, &request)) << text;
    return request;
  }
  // Returns the error's text, the response as text, or "none".
  static std::string text(const Result* result) {
    if (result == nullptr) return "none";
    if (!result->status.ok()) return std::string(message(result->status));
    if (result->response == nullptr) {
      const int64_t revision = result->revision.value;
      return revision == 0 ? "ok" : "header { revision: " + std::to_string(revision) + " }";
    }
    return static_cast<const google::protobuf::Message&>(*result->response).ShortDebugString();
  }
  std::string say(const std::string& request, bool has_waiter = true) {
    return text(submit(parse(request), has_waiter).get());
  }
  std::string get(const std::string& key) {
    mvcc::ReadTxn txn = machine->store()->read();
    auto pair = txn.get(key);
    return pair ? pair->value : "(none)";
  }
  int64_t revision() const { return machine->store()->current_revision().value; }
  uint32_t hash() {
    auto hash = machine->store()->hash_kv(Revision(0));
    EXPECT_TRUE(hash.ok()) << hash.status();
    return hash.ok() ? hash->hash : 0;
  }
};

// Test fixture with an open state machine. Each check takes one line.
class ApplyTest : public testing::Test, protected ApplyWorld {
 protected:
  void SetUp() override { open(); }
  // Checks that `request` returns `reply`.
  void expect(const std::string& request, const std::string& reply) { EXPECT_EQ(say(request), reply) << request; }
};

}  // namespace holdfast::apply
