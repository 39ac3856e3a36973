// V3Server's Cluster requests (etcd v3rpc/member.go). Their response headers have no revision (GEN-06).
#include <utility>

#include "apply/serialize.h"
#include "base/errors.h"
#include "membership/cluster.h"
#include "rpc.pb.h"
#include "server/v3_server_parts.h"

namespace holdfast::server {

namespace pb = etcdserverpb;

template <class Response>
MembershipChanges::MembersDone V3Server::respond_with_members(api::Done done) const {
  return [this, done = std::move(done)](absl::StatusOr<MembershipChanges::Members> members) mutable {
    if (!members.ok()) return done(members.status());
    Response response;
    fill_identity(*response.mutable_header(), member());
    for (const membership::MemberRecord& each : *members) fill_member(*response.add_members(), each);
    done(apply::serialize(response));
  };
}

void V3Server::member_list(const api::CallContext& context, api::Consistency consistency, api::Done done) {
  const auto list = [this](const auth::Caller& who, api::Done& done) {
    if (absl::Status status = authorize("/etcdserverpb.Cluster/MemberList", {.caller = who}); !status.ok())
      return done(std::move(status));
    pb::MemberListResponse response;
    fill_identity(*response.mutable_header(), parts_.member);  // GEN-06: no revision
    const auto cluster = parts_.member.cluster();
    for (const auto& [id, member] : cluster->members()) fill_member(*response.add_members(), member);
    done(apply::serialize(response));
  };
  if (consistency == api::Consistency::local) return list(context.caller, done);
  parts_.reader.wait_read(context, [list, who = context.caller, done = std::move(done)](absl::Status status) mutable {
    if (!status.ok()) return done(std::move(status));
    list(who, done);
  });
}

void V3Server::member_add(const api::CallContext& context, const pb::MemberAddRequest& request, api::Done done) {
  const auto& urls = request.peerurls();
  parts_.cluster.membership.add(context, {urls.begin(), urls.end()},
                                request.islearner() ? MembershipChanges::Role::learner : MembershipChanges::Role::voter,
                                [this, done = std::move(done)](absl::StatusOr<MembershipChanges::Added> added) mutable {
                                  if (!added.ok()) return done(added.status());
                                  pb::MemberAddResponse response;
                                  fill_identity(*response.mutable_header(), member());
                                  fill_member(*response.mutable_member(), added->member);
                                  for (const membership::MemberRecord& each : added->members)
                                    fill_member(*response.add_members(), each);
                                  done(apply::serialize(response));
                                });
}

void V3Server::member_remove(const api::CallContext& context, MemberId id, api::Done done) {
  parts_.cluster.membership.remove(context, id, respond_with_members<pb::MemberRemoveResponse>(std::move(done)));
}

void V3Server::member_update(const api::CallContext& context, const pb::MemberUpdateRequest& request, api::Done done) {
  const auto& urls = request.peerurls();
  parts_.cluster.membership.update(context, MemberId(request.id()), {urls.begin(), urls.end()},
                                   respond_with_members<pb::MemberUpdateResponse>(std::move(done)));
}

void V3Server::member_promote(const api::CallContext& context, MemberId id, std::string token, api::Done done) {
  parts_.cluster.membership.promote(context, id, std::move(token),
                                    respond_with_members<pb::MemberPromoteResponse>(std::move(done)));
}

}  // namespace holdfast::server
