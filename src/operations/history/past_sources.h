// PastSources are where a cluster's past is found: its members, which have the revisions since the last compaction, and
// its backup. The functions of this library block, and pass the errors of these interfaces on unchanged.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "env/dialog.h"
#include "monitor.pb.h"
#include "offline/readable_backup.h"
#include "rpc.pb.h"

namespace holdfast::history {

namespace pb = etcdserverpb;

// A watch. The first three methods are those of client::Stream.
class ChangeStream {
 public:
  virtual ~ChangeStream() = default;
  virtual bool next(pb::WatchResponse& response, env::Duration timeout) = 0;
  virtual bool timed_out() const = 0;
  virtual absl::Status status() const = 0;
  virtual void request_progress() = 0;
};

// The calls to a running cluster.
class LiveCluster {
 public:
  virtual ~LiveCluster() = default;

  // These all go to PastSources::endpoint, because proxies may give the same key different names.
  virtual absl::StatusOr<pb::RangeResponse> range(const pb::RangeRequest& request) = 0;
  virtual absl::StatusOr<pb::TxnResponse> txn(const pb::TxnRequest& request) = 0;
  virtual absl::StatusOr<bool> has_lease(LeaseId lease) = 0;
  virtual absl::StatusOr<pb::MemberListResponse> members() = 0;
  virtual std::unique_ptr<ChangeStream> watch(const pb::WatchCreateRequest& request) = 0;

  virtual absl::StatusOr<pb::StatusResponse> status(const std::string& endpoint, env::Duration timeout) = 0;
  virtual absl::StatusOr<holdfastpb::RevisionAtResponse> revision_at(const holdfastpb::RevisionAtRequest& request,
                                                                     const std::string& endpoint,
                                                                     env::Duration timeout) = 0;

  // Returns the error of a call as the operator should see it.
  virtual std::string explain(const absl::Status& error) const = 0;
};

struct PastSources {
  LiveCluster& cluster;
  env::Dialog& dialog;
  std::string endpoint = {};                // through which keys are read and written
  std::vector<std::string> endpoints = {};  // that the operator has given
  env::Duration timeout = {};               // of a call to them
  // Adds the members' advertised URLs. That is the operator's choice, because they receive the credentials, and may
  // lead to a clone with the same cluster ID.
  bool asks_all_members = false;
  offline::ReadableBackup* backup = nullptr;  // null if none was given
  std::string timeline = {};                  // of the backup; empty: the cluster's own
};

}  // namespace holdfast::history
