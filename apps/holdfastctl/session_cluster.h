// SessionCluster makes the calls of `undo` and `history` with the session's client.
#pragma once

#include "apps/holdfastctl/session.h"
#include "apps/offline/backup_commands.h"
#include "history/past_sources.h"

namespace holdfast::ctl {

class SessionCluster final : public history::LiveCluster {
 public:
  explicit SessionCluster(CommandContext& session) : session_(session) {}
  // Restricts the session's client to one endpoint. This object and `access` must outlive the result.
  history::PastSources sources(utl::BackupAccess& access, bool asks_all_members);

  absl::StatusOr<pb::RangeResponse> range(const pb::RangeRequest& request) override;
  absl::StatusOr<pb::TxnResponse> txn(const pb::TxnRequest& request) override;
  absl::StatusOr<bool> has_lease(LeaseId lease) override;
  absl::StatusOr<pb::MemberListResponse> members() override;
  std::unique_ptr<history::ChangeStream> watch(const pb::WatchCreateRequest& request) override;
  absl::StatusOr<pb::StatusResponse> status(const std::string& endpoint, env::Duration timeout) override;
  absl::StatusOr<holdfastpb::RevisionAtResponse> revision_at(const holdfastpb::RevisionAtRequest& request,
                                                             const std::string& endpoint,
                                                             env::Duration timeout) override;
  std::string explain(const absl::Status& error) const override { return error_text(error); }

 private:
  CommandContext& session_;
  CommandDialog dialog_;
};

}  // namespace holdfast::ctl
