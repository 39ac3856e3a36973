// MemberApi implements etcd's services (api/services.h) with the parts of one member. It passes each request to the
// part that executes it, and encodes the response with its header.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "api/services.h"
#include "server/authenticator.h"
#include "server/lease_requests.h"
#include "server/membership_changes.h"
#include "server/v3_server.h"

namespace holdfast::server {

class MemberApi final : public api::Kv,
                        public api::Lease,
                        public api::Watch,
                        public api::Cluster,
                        public api::Maintenance,
                        public api::Auth {
 public:
  struct Parts {
    V3Server& v3;
    LeaseRequests& leases;
    ClusterServices cluster;
    Authenticator* authenticator;  // null: nobody can log in
  };
  explicit MemberApi(Parts parts) : parts_(parts) {}

  api::Services services() { return {*this, *this, *this, *this, *this, *this}; }

  // Kv
  void range(const api::CallContext& context, const api::RangeView& request, api::Requester client,
             api::Done done) override;
  void range_stream(const api::CallContext& context, const api::RangeView& request, api::Requester client,
                    StreamOpened opened) override;
  void put(const api::CallContext& context, const api::PutView& request, api::Done done) override;
  void delete_range(const api::CallContext& context, const etcdserverpb::DeleteRangeRequest& request,
                    std::string_view bytes, api::Requester client, api::Done done) override;
  void txn(const api::CallContext& context, std::unique_ptr<etcdserverpb::TxnRequest> request, std::string_view bytes,
           api::Requester client, api::Done done) override;
  void compact(const api::CallContext& context, const etcdserverpb::CompactionRequest& request, std::string_view bytes,
               api::Done done) override;
  void range_in_pieces(const api::CallContext& context, const api::RangeView& request, api::Requester client,
                       api::AnswerDone&& done) override;
  void delete_range_in_pieces(const api::CallContext& context, const etcdserverpb::DeleteRangeRequest& request,
                              std::string_view bytes, api::Requester client, api::AnswerDone&& done) override;
  void txn_in_pieces(const api::CallContext& context, std::unique_ptr<etcdserverpb::TxnRequest> request,
                     std::string_view bytes, api::Requester client, api::AnswerDone&& done) override;

  // Lease
  void grant(const api::CallContext& context, const etcdserverpb::LeaseGrantRequest& request, std::string_view bytes,
             api::Done done) override;
  void revoke(const api::CallContext& context, const etcdserverpb::LeaseRevokeRequest& request, std::string_view bytes,
              api::Done done) override;
  void keep_alive(const api::CallContext& context, LeaseId id, api::Done done) override;
  std::optional<absl::StatusOr<std::string>> keep_alive_at_once(const api::CallContext& context, LeaseId id) override;
  void time_to_live(const api::CallContext& context, const etcdserverpb::LeaseTimeToLiveRequest& request,
                    api::Done done) override;
  void list(const api::CallContext& context, api::Requester client, api::Done done) override;

  // Watch
  absl::Status may_watch(const auth::Caller& who, std::string_view key, std::string_view end) const override;
  void append_header(std::string& out, Revision revision) const override;

  // Cluster
  void member_list(const api::CallContext& context, api::Consistency consistency, api::Done done) override;
  void member_add(const api::CallContext& context, const etcdserverpb::MemberAddRequest& request,
                  api::Done done) override;
  void member_remove(const api::CallContext& context, MemberId id, api::Done done) override;
  void member_update(const api::CallContext& context, const etcdserverpb::MemberUpdateRequest& request,
                     api::Done done) override;
  void member_promote(const api::CallContext& context, MemberId id, std::string token, api::Done done) override;

  // Maintenance
  void alarm(const api::CallContext& context, const etcdserverpb::AlarmRequest& request, std::string_view bytes,
             api::Done done) override;
  void status(const api::CallContext& context, api::Done done) override;
  void hash(const api::CallContext& context, api::Requester client, api::Done done) override;
  void hash_kv(const api::CallContext& context, api::Requester client, Revision revision, api::Done done) override;
  void defragment(const api::CallContext& context, api::Requester client, api::Done done) override;
  void snapshot(const api::CallContext& context, api::Requester client, SnapshotOpened opened) override;
  void move_leader(const api::CallContext& context, MemberId to, api::Done done) override;
  void downgrade(const api::CallContext& context, const etcdserverpb::DowngradeRequest& request,
                 api::Done done) override;

  // Auth
  void authenticate(const api::CallContext& context, std::unique_ptr<etcdserverpb::AuthenticateRequest> request,
                    api::Requester client, api::Done done) override;
  void user_add(const api::CallContext& context, std::unique_ptr<etcdserverpb::AuthUserAddRequest> request,
                api::Done done) override;
  void user_change_password(const api::CallContext& context,
                            std::unique_ptr<etcdserverpb::AuthUserChangePasswordRequest> request,
                            api::Done done) override;
  void execute(const api::CallContext& context, api::Command command, std::string_view bytes, api::Done done) override;

 private:
  const consensus::MemberInfo& member() const { return parts_.v3.member(); }
  std::string header() const;
  absl::StatusOr<std::string> encode(apply::Result& result) const;
  consensus::ProposalDone answer(api::Done done) const;
  template <class Response>
  consensus::ProposalDone answer_large(api::AnswerDone done) const;
  template <class Response>
  MembershipChanges::MembersDone answer_with_members(api::Done done) const;

  const Parts parts_;
};

}  // namespace holdfast::server
