// V3World gives tests a V3Server with a real store and a fake cluster.
// The test sets the member's state, and proposals are applied at once.
#pragma once

#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "apply/alarm_store.h"
#include "backend/memory_engine.h"
#include "base/errors.h"
#include "consensus/snapshot.h"
#include "membership/cluster.h"
#include "mvcc/store.h"
#include "rpc.pb.h"
#include "server/v3_server.h"
#include "test/storage/backend/test_world.h"
#include "test/support/recording_logger.h"
#include "watch/watch_feed.h"

namespace holdfast::server {

// Stores metrics by "name{label=value,...}". Histograms count their observations. Thread-safe.
class MapMetrics : public env::Metrics {
 public:
  env::Counter& counter(const std::string& name, const std::string&, const env::Labels& labels) override {
    return series(name, labels);
  }
  env::Gauge& gauge(const std::string& name, const std::string&, const env::Labels& labels) override {
    return series(name, labels);
  }
  env::Histogram& histogram(const std::string& name, const std::string&, const std::vector<double>&,
                            const env::Labels& labels) override {
    return series(name, labels);
  }
  // Returns nullopt if there is no such series.
  std::optional<double> value(const std::string& key) const {
    const std::lock_guard lock(mutex_);
    const auto it = series_.find(key);
    if (it == series_.end()) return std::nullopt;
    return it->second->value;
  }
  size_t count_of(const std::string& prefix) const {
    const std::lock_guard lock(mutex_);
    size_t n = 0;
    for (const auto& [key, series] : series_) n += key.starts_with(prefix);
    return n;
  }

 private:
  struct Series : env::Counter, env::Gauge, env::Histogram {
    explicit Series(std::mutex& m) : mutex(m) {}
    void add(double n) override {
      const std::lock_guard lock(mutex);
      value += n;
    }
    void set(double v) override {
      const std::lock_guard lock(mutex);
      value = v;
    }
    void observe(double) override { add(1); }
    std::mutex& mutex;
    double value = 0;
  };
  Series& series(const std::string& name, const env::Labels& labels) {
    std::string key = name + "{";
    for (const auto& [label, value] : labels) key += label + "=" + value + ",";
    key += "}";
    const std::lock_guard lock(mutex_);
    auto& slot = series_[key];
    if (!slot) slot = std::make_unique<Series>(mutex_);
    return *slot;
  }
  mutable std::mutex mutex_;
  std::map<std::string, std::unique_ptr<Series>> series_;
};

class FakeMember : public consensus::MemberInfo, public consensus::MemberOperations {
 public:
  FakeMember() {
    membership::RecordChanges records;
    cluster_now->add({.id = MemberId(0xabc), .peer_urls = {"http://p1"}, .name = "one", .client_urls = {"http://c1"}},
                     records);
    cluster_now->add({.id = MemberId(0xfff), .peer_urls = {"http://p2"}, .is_learner = true}, records);
    cluster_now->set_version({3, 7, 0, {}}, records);
  }
  MemberId member_id() const override { return MemberId(0xabc); }
  ClusterId cluster_id() const override { return ClusterId(0xdef); }
  Term term() const override { return Term(7); }
  MemberId leader() const override { return MemberId(leader_id.load()); }
  Index committed() const override { return Index(12); }
  Index applied() const override { return Index(11); }
  bool is_learner() const override { return learner.load(); }
  consensus::Fence fence() const override { return fence_now.load(); }
  bool is_cut_off() const override { return cut_off.load(); }
  std::shared_ptr<mvcc::Store> store() const override { return store_now; }
  std::vector<apply::Alarm> alarms() const override {
    const std::lock_guard lock(mutex);
    return alarms_now;
  }
  bool lacks_space() const override {
    return std::ranges::count(alarms(), apply::AlarmType::nospace, &apply::Alarm::type) != 0;
  }
  std::shared_ptr<const membership::RaftCluster> cluster() const override { return cluster_now; }
  int64_t db_size() const override { return size.load(); }
  int64_t quota_size() const override { return size.load(); }
  int64_t db_size_in_use() const override { return 4096; }
  bool disk_full() const override { return full.load(); }
  bool waits_for_space() const override { return waits.load(); }
  bool has_slow_disk() const override { return false; }
  bool has_low_disk() const override { return false; }
  std::string storage_version() const override { return storage; }
  std::string raft_status_json() const override { return R"({"id":"abc"})"; }

  void defragment(env::Executor& reply_on, Done done) override {
    ++defragmentations;
    reply_on.post([this, done = std::move(done)]() mutable { done(defragment_result); });
  }
  void commit_backend(env::Executor& reply_on, Done done) override {
    ++commits;
    reply_on.post([done = std::move(done)]() mutable { done(absl::OkStatus()); });
  }
  void open_snapshot(env::Executor& reply_on, UniqueFunction<void(absl::StatusOr<ReadSnapshot>)> done) override {
    struct Body : consensus::SnapshotBody {
      explicit Body(std::string all) : bytes(std::move(all)) {}
      absl::StatusOr<size_t> read(std::span<char> buffer) override {
        const size_t n = bytes.copy(buffer.data(), buffer.size(), at);
        at += n;
        return n;
      }
      const std::string bytes;
      size_t at = 0;
    };
    reply_on.post([this, &reply_on, done = std::move(done)]() mutable {
      ++snapshots;
      done(ReadSnapshot([this, &reply_on] {
        return std::make_unique<consensus::SnapshotPieces>(snapshot_bytes.size(),
                                                           std::make_unique<Body>(snapshot_bytes), storage, reply_on);
      }));
    });
  }
  void hash(env::Executor& reply_on, UniqueFunction<void(absl::StatusOr<BackendHash>)> done) override {
    reply_on.post([done = std::move(done)]() mutable { done(BackendHash{42, Revision(5)}); });
  }
  void hash_state(env::Executor& reply_on, UniqueFunction<void(absl::StatusOr<StateHashes>)> done) override {
    reply_on.post([done = std::move(done)]() mutable { done(StateHashes()); });
  }
  void hash_kv(env::Executor& reply_on, Revision revision,
               UniqueFunction<void(absl::StatusOr<mvcc::HashResult>)> done) override {
    ++hashes;
    auto hash = store_now->hash_kv(revision);
    reply_on.post([hash = std::move(hash), done = std::move(done)]() mutable { done(std::move(hash)); });
  }

  std::atomic<uint64_t> leader_id{0xabc};
  std::atomic<bool> learner{false};
  std::atomic<consensus::Fence> fence_now{consensus::Fence::none};
  std::atomic<bool> cut_off{false};
  std::atomic<int64_t> size{8192};
  std::atomic<bool> full{false};
  std::atomic<bool> waits{false};
  std::string storage = "3.7.0";
  std::string snapshot_bytes = std::string(100'000, 's');
  std::shared_ptr<membership::RaftCluster> cluster_now = std::make_shared<membership::RaftCluster>();
  std::shared_ptr<mvcc::Store> store_now;
  std::shared_ptr<watch::WatchFeed> feed;
  // Publishes the changes to the watch feed. Call it after the end of each write transaction.
  void publish(const mvcc::WriteTxn& txn) {
    if (!txn.changes().empty()) feed->publish(txn.result_revision(), txn.changes());
    feed->flush();
  }
  mutable std::mutex mutex;
  std::vector<apply::Alarm> alarms_now;
  absl::Status defragment_result;
  std::atomic<int> defragmentations{0};
  std::atomic<int> commits{0};
  std::atomic<int> snapshots{0};
  std::atomic<int> hashes{0};
};

// Compaction barrier that the test opens.
class FakeBarrier : public apply::CompactionBarrier {
 public:
  void on_done(env::Executor& executor, Task done) override {
    executor_ = &executor;
    done_ = std::move(done);
  }
  bool awaited() const { return static_cast<bool>(done_); }
  bool is_finished() const override { return !is_abandoned; }
  void open() { executor_->post(std::move(done_)); }

  bool is_abandoned = false;

 private:
  env::Executor* executor_ = nullptr;
  Task done_;
};

// Applies puts, deletes and alarms at once, records the proposals, and posts the results. If `next` is set, returns it
// instead.
class FakeProposer : public consensus::Proposer {
 public:
  struct Proposal {
    api::Command command;
    std::string request;
    bool only_as_leader = false;
  };
  explicit FakeProposer(FakeMember& member) : member_(member) {}

  void propose(const consensus::CallContext& context, api::Command command, std::string_view request,
               consensus::ProposalDone done) override {
    std::unique_ptr<apply::Result> result;
    {
      const std::lock_guard lock(mutex);
      proposals.push_back({command, std::string(request), context.only_as_leader});
      result = next ? std::move(next) : apply_now(command, std::string(request));
    }
    context.reply_on->post([result = std::move(result), done = std::move(done)]() mutable { done(std::move(result)); });
  }
  std::vector<Proposal> seen() const {
    const std::lock_guard lock(mutex);
    return proposals;
  }

  mutable std::mutex mutex;
  std::vector<Proposal> proposals;
  std::unique_ptr<apply::Result> next;

 private:
  template <class T>
  static std::unique_ptr<apply::Result> result_of(T response) {
    auto result = std::make_unique<apply::Result>();
    result->response = std::make_unique<T>(std::move(response));
    return result;
  }
  static std::unique_ptr<apply::Result> error_of(absl::Status status) {
    auto result = std::make_unique<apply::Result>();
    result->status = std::move(status);
    return result;
  }

  std::unique_ptr<apply::Result> apply_now(api::Command command, const std::string& bytes) {
    namespace pb = etcdserverpb;
    switch (command) {
      case api::Command::put:
        return apply_put(bytes);
      case api::Command::delete_range: {
        pb::DeleteRangeRequest request;
        if (!request.ParseFromString(bytes)) return error_of(absl::InternalError("bytes"));
        mvcc::WriteTxn txn = member_.store_now->write();
        pb::DeleteRangeResponse response;
        response.set_deleted(txn.delete_range(request.key(), request.range_end()));
        response.mutable_header()->set_revision(txn.result_revision().value);
        txn.end();
        member_.publish(txn);
        return result_of(std::move(response));
      }
      case api::Command::alarm: {
        pb::AlarmRequest request;
        if (!request.ParseFromString(bytes)) return error_of(absl::InternalError("bytes"));
        if (request.action() == pb::AlarmRequest::ACTIVATE) {
          const std::lock_guard lock(member_.mutex);
          member_.alarms_now.push_back({MemberId(request.memberid()), static_cast<apply::AlarmType>(request.alarm())});
        }
        if (request.action() == pb::AlarmRequest::DEACTIVATE) {
          const std::lock_guard lock(member_.mutex);
          std::erase(member_.alarms_now,
                     apply::Alarm{MemberId(request.memberid()), static_cast<apply::AlarmType>(request.alarm())});
        }
        return result_of(pb::AlarmResponse());
      }
      case api::Command::compaction:
        return result_of(pb::CompactionResponse());
      case api::Command::lease_grant: {
        pb::LeaseGrantRequest request;
        if (!request.ParseFromString(bytes)) return error_of(absl::InternalError("bytes"));
        pb::LeaseGrantResponse response;
        response.set_id(request.id());
        response.set_ttl(request.ttl());
        return result_of(std::move(response));
      }
      case api::Command::lease_revoke:
        return error_of(error(EtcdError::lease_not_found));
      case api::Command::txn:
        return result_of(pb::TxnResponse());
      default:
        return error_of(absl::InternalError("command"));
    }
  }
  std::unique_ptr<apply::Result> apply_put(const std::string& bytes) {
    etcdserverpb::PutRequest request;
    if (!request.ParseFromString(bytes)) return error_of(absl::InternalError("bytes"));
    etcdserverpb::PutResponse response;
    mvcc::WriteTxn txn = member_.store_now->write();
    if (request.prev_kv()) {
      if (auto pair = txn.get(request.key())) {
        response.mutable_prev_kv()->set_key(pair->key);
        response.mutable_prev_kv()->set_value(pair->value);
        response.mutable_prev_kv()->set_version(pair->version);
      }
    }
    const Revision revision = txn.put(request.key(), request.value(), LeaseId(request.lease()));
    response.mutable_header()->set_revision(revision.value);
    txn.end();
    member_.publish(txn);
    auto result = result_of(response);
    result->revision = revision;
    return result;
  }

  FakeMember& member_;
};

class FakeReader : public consensus::LinearizableReader {
 public:
  void wait_read(const consensus::CallContext& context, consensus::ReadDone done) override {
    ++reads;
    absl::Status status;
    {
      const std::lock_guard lock(mutex);
      status = failures.empty() ? reply : failures.back();
      if (!failures.empty()) failures.pop_back();
      last_context = context;
    }
    context.reply_on->post([status, done = std::move(done)]() mutable { done(status); });
  }
  void set(absl::Status status) {
    const std::lock_guard lock(mutex);
    reply = std::move(status);
  }
  std::atomic<int> reads{0};
  std::mutex mutex;
  absl::Status reply;
  std::vector<absl::Status> failures;  // returned once each before `reply`, the last one first
  consensus::CallContext last_context;
};

class SeededNumbers final : public env::RandomSource {
 public:
  uint64_t next() override { return Random(++calls_).next(); }

 private:
  std::atomic<uint64_t> calls_ = 0;
};

struct V3World {
  V3World()
      : backend(backend::make_memory_engine(std::make_shared<backend::MemoryImage>()), {},
                world.backend_environment()) {
    auto opened = mvcc::Store::open(backend, leases, {}, {world.background, world.metrics, world.log});
    member.store_now = *std::move(opened);
    member.feed = std::make_shared<watch::WatchFeed>(member.store_now, metrics);
  }

  consensus::CallContext context() {
    consensus::CallContext context;
    context.reply_on = &world.owner;
    return context;
  }
  Revision put(std::string_view key, std::string_view value) {
    mvcc::WriteTxn txn = member.store_now->write();
    const Revision revision = txn.put(key, value, LeaseId(0));
    txn.end();
    member.publish(txn);
    return revision;
  }

  backend::TestWorld world;
  backend::Backend backend;
  mvcc::NoLeases leases;
  MapMetrics metrics;
  RecordingLogger log;
  auth::AllowAll access;
  SeededSecrets secrets;
  auth::Passwords passwords{{&world.background}, secrets, auth::kMinBcryptCost};
  SeededNumbers random;
  FakeMember member;
  FakeProposer proposer{member};
  FakeReader reader;
};

}  // namespace holdfast::server
