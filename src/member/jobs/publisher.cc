#include "jobs/publisher.h"

#include <utility>

#include "apply/serialize.h"
#include "base/errors.h"
#include "env/backoff.h"
#include "jobs/awaitables.h"
#include "membership.pb.h"

namespace holdfast::jobs {

namespace {
// The pause between two attempts, for errors that come at once ("server stopped", a dropped proposal).
constexpr env::Duration kRetryPause = std::chrono::milliseconds(100);
}  // namespace

Publisher::Publisher(Parts parts, Attributes attributes, env::Duration request_timeout, Task published)
    : AfterReplayJob(parts.executor, parts.member),
      parts_(std::move(parts)),
      attributes_(std::move(attributes)),
      request_timeout_(request_timeout),
      published_(std::move(published)) {}

void Publisher::stop() {
  parts_.executor.post([this] {
    workflow_.stop();
    published_ = nullptr;
  });
}

env::Async<> Publisher::publish() {
  membershippb::ClusterMemberAttrSetRequest request;
  request.set_member_id(attributes_.member.value);
  request.set_first_revision(attributes_.first_revision.value);
  request.mutable_member_attributes()->set_name(attributes_.name);
  for (const std::string& url : attributes_.client_urls) request.mutable_member_attributes()->add_client_urls(url);
  while (true) {
    const absl::Status status = co_await propose(
        parts_.proposer, {.reply_on = &parts_.executor, .deadline = parts_.executor.now() + request_timeout_},
        api::Command::cluster_member_attr_set, apply::serialize_small(request));
    if (status.ok()) co_return finish();
    parts_.log.warn("failed to publish local member to cluster through raft",
                    {{"local-member-id", attributes_.member}, {"error", message(status)}});
    co_await env::delay(parts_.executor, env::jittered(kRetryPause, parts_.executor.now()));
  }
}

void Publisher::on_installed(Index) {
  parts_.executor.post([this] {
    look();
    check_replayed();
  });
}

void Publisher::look() {
  if (!published_) return;
  const auto cluster = parts_.member.cluster();
  const auto self = cluster->members().find(attributes_.member);
  if (self == cluster->members().end() || self->second.name != attributes_.name ||
      self->second.client_urls != attributes_.client_urls)
    return;
  workflow_.stop();
  finish();
}

void Publisher::finish() {
  parts_.log.info("published local member to cluster through raft",
                  {{"local-member-id", attributes_.member}, {"cluster-id", attributes_.cluster}});
  std::exchange(published_, nullptr)();
}

}  // namespace holdfast::jobs
