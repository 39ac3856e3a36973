// V3Server's Lease requests. Grants and revocations go through the Raft log, and LeaseRequests executes the others.
#include <utility>

#include "apply/serialize.h"
#include "base/errors.h"
#include "base/wire.h"
#include "mvcc/store.h"
#include "rpc.pb.h"
#include "server/v3_server_parts.h"

namespace holdfast::server {

namespace pb = etcdserverpb;

namespace {

// Completes a LeaseKeepAliveResponse that has a header.
absl::StatusOr<std::string> encode_keep_alive(std::string response, LeaseId id, const absl::StatusOr<int64_t>& ttl) {
  if (!ttl.ok() && !is(ttl.status(), EtcdError::lease_not_found)) return ttl.status();
  wire::Writer writer(response);
  writer.put_nonzero_int64(2, id.value);
  writer.put_nonzero_int64(3, ttl.ok() ? *ttl : 0);  // TRP-26
  return response;
}

// The same for a LeaseTimeToLiveResponse. It runs on an I/O thread, so it copies the keys only once.
absl::StatusOr<std::string> encode_time_to_live(std::string response, LeaseId id,
                                                const absl::StatusOr<LeaseInfo>& info) {
  if (!info.ok() && !is(info.status(), EtcdError::lease_not_found)) return info.status();
  wire::Writer writer(response);
  writer.put_nonzero_int64(2, id.value);
  writer.put_nonzero_int64(3, info.ok() ? info->ttl : -1);  // TRP-26
  if (!info.ok()) return response;
  writer.put_nonzero_int64(4, info->granted_ttl);
  size_t size = response.size();
  for (const std::string& key : info->keys) size += 1 + wire::varint_size(key.size()) + key.size();
  if (size > apply::kMessageBytesMax) return apply::response_too_large(size);
  response.reserve(size);
  for (const std::string& key : info->keys) writer.put_bytes(5, key);
  return response;
}

}  // namespace

void V3Server::grant(const api::CallContext& context, const pb::LeaseGrantRequest& request, std::string_view bytes,
                     api::Done done) {
  // Admission refuses an unknown user, but only when it is sure that this member doesn't lag.
  if (absl::Status status = parts_.permissions.require_user(context.caller); is(status, EtcdError::user_empty))
    return done(std::move(status));
  if (request.id() != 0) {
    parts_.proposer.propose(context, api::Command::lease_grant, bytes, respond(std::move(done)));
    return;
  }
  // LEA-01. etcd takes a request id, which two members can share. The last value of a field wins, so the id can
  // simply be appended to the message.
  uint64_t id = 0;
  while (id == 0) id = parts_.random.next() >> 1;
  std::string with_id(bytes);
  wire::Writer(with_id).put_uint64(2, id);
  parts_.proposer.propose(context, api::Command::lease_grant, with_id, respond(std::move(done)));
}

void V3Server::revoke(const api::CallContext& context, const pb::LeaseRevokeRequest& request, std::string_view bytes,
                      api::Done done) {
  // Admission refuses an unknown user, but only when it is sure that this member doesn't lag.
  if (absl::Status status = parts_.permissions.require_user(context.caller); is(status, EtcdError::user_empty))
    return done(std::move(status));
  parts_.proposer.propose(context, api::Command::lease_revoke, bytes, respond(std::move(done)));
}

// Returns the header with the current revision. It must be read before a renewal. Otherwise a response could report a
// live lease with a revision at which it was already revoked.
std::string V3Server::header() const {
  std::string out;
  out.reserve(kHeaderBytesMax + 24);
  append_header(out, member().store()->current_revision());
  return out;
}

void V3Server::keep_alive(const api::CallContext& context, LeaseId id, api::Done done) {
  parts_.leases.renew(context, id,
                      [id, response = header(), done = std::move(done)](const absl::StatusOr<int64_t>& ttl) mutable {
                        done(encode_keep_alive(std::move(response), id, ttl));
                      });
}

std::optional<absl::StatusOr<std::string>> V3Server::keep_alive_at_once(const api::CallContext& context, LeaseId id) {
  std::string response = header();
  const auto ttl = parts_.leases.renew_at_once(context, id);
  if (!ttl) return std::nullopt;
  return encode_keep_alive(std::move(response), id, *ttl);
}

void V3Server::time_to_live(const api::CallContext& context, const pb::LeaseTimeToLiveRequest& request,
                            const limits::Requester& client, api::Done done) {
  const LeaseId id(request.id());
  parts_.leases.time_to_live(context, id, request.keys() ? LeaseKeys::included : LeaseKeys::left_out, client,
                             [this, id, done = std::move(done)](const absl::StatusOr<LeaseInfo>& info) mutable {
                               done(encode_time_to_live(header(), id, info));
                             });
}

void V3Server::list(const api::CallContext& context, const limits::Requester& client, api::Done done) {
  const auto read = [this, context, &client]() -> absl::StatusOr<std::string> {
    if (limits::StopToken stop(client); stop.step()) return stop.status();
    const absl::StatusOr<std::vector<LeaseId>> leases = parts_.leases.list(context);
    if (!leases.ok()) return leases.status();
    pb::LeaseLeasesResponse response;
    fill_header(*response.mutable_header(), member());
    for (const LeaseId lease : *leases) response.add_leases()->set_id(lease.value);
    return apply::serialize(response);
  };
  consensus::ReadDone run = [this, read, &client, &reply_on = *context.reply_on,
                             done = std::move(done)](absl::Status status) mutable {
    status.ok() ? parts_.readers.run(client, read, reply_on, std::move(done)) : done(std::move(status));
  };
  parts_.reader.can_read_now() ? run(absl::OkStatus()) : parts_.reader.wait_read(context, std::move(run));
}

}  // namespace holdfast::server
