// FakeCluster is a LiveCluster that keeps a copy of all keys for each revision.
#pragma once

#include <map>
#include <set>

#include "client/key_prefix.h"
#include "history/past_sources.h"
#include "test/member/recovery/tool_fixture.h"
#include "test/operations/offline/fake_backup.h"

namespace holdfast::history {

struct FakeCluster final : LiveCluster {
  // Yields its responses, and then times out forever.
  struct Watch final : ChangeStream {
    bool next(pb::WatchResponse& response, env::Duration) override {
      if (at == responses.size()) return false;
      response = responses[at++];
      return true;
    }
    bool timed_out() const override { return true; }
    absl::Status status() const override { return absl::DeadlineExceededError("silence"); }
    void request_progress() override {}
    std::vector<pb::WatchResponse> responses;
    size_t at = 0;
  };

  int64_t revision() const { return std::ssize(states) - 1; }
  void change(const std::string& key, const std::optional<std::string>& value, int64_t lease) {
    mvccpb::KeyValue& pair = states.back()[key];
    if (pair.version() == 0) pair.set_create_revision(revision());
    pair.set_key(key);
    pair.set_value(value.value_or(""));
    pair.set_mod_revision(revision());
    pair.set_version(value ? pair.version() + 1 : 0);
    pair.set_lease(lease);
    changes.push_back(pair);
    if (!value) states.back().erase(key);
  }
  // No value deletes the key.
  void write(const std::string& key, const std::optional<std::string>& value, int64_t lease = 0) {
    states.push_back(auto(states.back()));
    change(key, value, lease);
  }
  std::map<std::string, std::string> values() const {
    std::map<std::string, std::string> all;
    for (const auto& [key, pair] : states.back()) all[key] = pair.value();
    return all;
  }

  absl::StatusOr<pb::RangeResponse> range(const pb::RangeRequest& request) override {
    const int64_t at = request.revision() == 0 ? revision() : request.revision();
    if (at < compacted) return error(EtcdError::compacted);
    if (at > revision()) return error(EtcdError::future_rev);
    pb::RangeResponse response;
    response.mutable_header()->set_revision(revision());
    for (const auto& [key, pair] : states[static_cast<size_t>(at)])
      if (client::in_range(key, request.key(), request.range_end())) {
        response.set_count(response.count() + 1);
        if (response.kvs_size() < request.limit()) *response.add_kvs() = pair;
      }
    return response;
  }
  absl::StatusOr<pb::TxnResponse> txn(const pb::TxnRequest& request) override {
    RETURN_IF_ERROR(txn_error);
    pb::TxnResponse response;
    for (const pb::Compare& compare : request.compare()) {
      const auto found = states.back().find(compare.key());
      if ((found == states.back().end() ? 0 : found->second.mod_revision()) != compare.mod_revision()) return response;
    }
    states.push_back(auto(states.back()));
    for (const pb::RequestOp& op : request.success())
      op.has_request_put() ? change(op.request_put().key(), op.request_put().value(), op.request_put().lease())
                           : change(op.request_delete_range().key(), std::nullopt, 0);
    batches.push_back(request.success_size());
    response.set_succeeded(true);
    return response;
  }
  absl::StatusOr<bool> has_lease(LeaseId lease) override { return leases.contains(lease.value); }
  absl::StatusOr<pb::MemberListResponse> members() override { return member_list; }
  std::unique_ptr<ChangeStream> watch(const pb::WatchCreateRequest& request) override {
    auto stream = std::make_unique<Watch>();
    if (is_silent) return stream;
    if (request.start_revision() < compacted) {
      stream->responses.emplace_back().set_compact_revision(compacted);
      return stream;
    }
    for (const mvccpb::KeyValue& pair : changes)
      if (pair.mod_revision() >= request.start_revision() &&
          client::in_range(pair.key(), request.key(), request.range_end()))
        *stream->responses.emplace_back().add_events()->mutable_kv() = pair;
    stream->responses.emplace_back().mutable_header()->set_revision(revision());
    return stream;
  }
  absl::StatusOr<pb::StatusResponse> status(const std::string& endpoint, env::Duration) override {
    pb::StatusResponse response;
    response.mutable_header()->set_cluster_id(endpoint == "stranger" ? 99 : 0);
    return response;
  }
  absl::StatusOr<holdfastpb::RevisionAtResponse> revision_at(const holdfastpb::RevisionAtRequest&,
                                                             const std::string& endpoint, env::Duration) override {
    if (endpoint == "proxy") return absl::UnimplementedError("unknown service");
    if (!clocks.contains(endpoint)) return absl::UnavailableError("down");
    return clocks[endpoint];
  }
  std::string explain(const absl::Status& failure) const override { return std::string(message(failure)); }

  std::vector<std::map<std::string, mvccpb::KeyValue>> states{2};  // by revision
  std::vector<mvccpb::KeyValue> changes;
  std::vector<int> batches;  // the size of each transaction
  int64_t compacted = 0;
  std::set<int64_t> leases;
  absl::Status txn_error;
  bool is_silent = false;
  pb::MemberListResponse member_list;
  std::map<std::string, holdfastpb::RevisionAtResponse> clocks = {{"m1", {}}};  // by endpoint
};

struct PastTest : recovery::ToolTest {
  // Gives the cluster the timeline 2-0000000b, which has branched from 1-0000000a after revision 3.
  void add_backup() {
    sources.backup = &stored;
    stored.catalog = {offline::timeline_of("1-0000000a", 1, 6), offline::timeline_of("2-0000000b", 100, 200)};
    stored.catalog[1].info.parent = "1-0000000a";
    stored.catalog[1].info.branch = Revision(3);
    cluster.clocks["m1"].set_backup_timeline("2-0000000b");
  }

  FakeCluster cluster;
  offline::FakeBackup stored;
  PastSources sources{.cluster = cluster, .dialog = dialog, .endpoint = "m1", .endpoints = {"m1"}};
};

}  // namespace holdfast::history
