#include "jobs/publisher.h"

#include <utility>

#include "apply/serialize.h"
#include "base/errors.h"
#include "env/backoff.h"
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
  parts_.executor.post([this] { stopped_ = true; });
}

void Publisher::publish() {
  if (stopped_) return;
  membershippb::ClusterMemberAttrSetRequest request;
  request.set_member_id(attributes_.member.value);
  request.mutable_member_attributes()->set_name(attributes_.name);
  for (const std::string& url : attributes_.client_urls) request.mutable_member_attributes()->add_client_urls(url);
  parts_.proposer.propose({.reply_on = &parts_.executor, .deadline = parts_.executor.now() + request_timeout_},
                          api::Command::cluster_member_attr_set, apply::serialize_small(request),
                          [this](std::unique_ptr<apply::Result> result) { on_result(result->status); });
}

void Publisher::on_result(const absl::Status& status) {
  if (stopped_) return;
  if (status.ok()) return finish();
  parts_.log.warn("failed to publish local member to cluster through raft",
                  {{"local-member-id", attributes_.member}, {"error", message(status)}});
  parts_.executor.post_after(env::jittered(kRetryPause, parts_.executor.now()), [this] { publish(); });
}

void Publisher::on_installed(Index) {
  parts_.executor.post([this] {
    look();
    check_replayed();
  });
}

void Publisher::look() {
  if (stopped_) return;
  const auto cluster = parts_.member.cluster();
  const auto self = cluster->members().find(attributes_.member);
  if (self != cluster->members().end() && self->second.name == attributes_.name &&
      self->second.client_urls == attributes_.client_urls)
    finish();
}

void Publisher::finish() {
  stopped_ = true;
  parts_.log.info("published local member to cluster through raft",
                  {{"local-member-id", attributes_.member}, {"cluster-id", attributes_.cluster}});
  published_();
}

}  // namespace holdfast::jobs
