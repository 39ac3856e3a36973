// ServerWorld builds a V3Server and its parts on a V3World.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "server/v3_server.h"
#include "test/member/server/cluster_world.h"
#include "test/member/server/lease_world.h"
#include "test/member/server/reply.h"
#include "test/member/server/v3_world.h"

namespace holdfast::server {

struct ServerWorld {
  struct Options {
    V3Server::Options v3;
    std::vector<env::Executor*> readers;
    env::Executor* executor;      // of the parts; null: the V3World's
    auth::TokenProvider* tokens;  // null: none
  };
  explicit ServerWorld(V3World& world, const Options& options = {})
      : w(world),
        executor(options.executor != nullptr ? *options.executor : w.world.owner),
        cluster(w, executor.clock()),
        leases(executor, w.proposer, w.reader, w.member, w.metrics),
        authenticator({.proposer = w.proposer,
                       .reader = w.reader,
                       .member = w.member,
                       .users = users,
                       .passwords = w.passwords,
                       .tokens = options.tokens ? *options.tokens : no_tokens,
                       .signer = executor,
                       .metrics = w.metrics,
                       .log = w.log}),
        readers(options.readers),
        v3({.proposer = w.proposer,
            .reader = w.reader,
            .member = w.member,
            .operations = w.member,
            .permissions = w.access,
            .passwords = w.passwords,
            .random = w.random,
            .readers = readers,
            .leases = leases.requests,
            .cluster = cluster.services(),
            .authenticator = authenticator,
            .clock = w.world.clock,
            .metrics = w.metrics,
            .log = w.log},
           options.v3) {}

  absl::StatusOr<etcdserverpb::RangeResponse> range(const etcdserverpb::RangeRequest& request,
                                                    const limits::Requester& client = limits::kOwnRequest) {
    const std::string bytes = request.SerializeAsString();
    Reply<etcdserverpb::RangeResponse> reply;
    v3.range(w.context(), *api::parse_range(bytes), client, reply.done());
    w.world.run_ready();
    return reply.get();
  }

  V3World& w;
  env::Executor& executor;
  ClusterWorld cluster;
  LeaseWorld leases;
  auth::AuthStore users;
  auth::NoTokens no_tokens;
  Authenticator authenticator;
  LongReads readers;
  V3Server v3;
};

inline etcdserverpb::RangeRequest all_keys() {
  etcdserverpb::RangeRequest request;
  request.set_key(std::string(1, '\0'));
  request.set_range_end(std::string(1, '\0'));
  return request;
}

}  // namespace holdfast::server
