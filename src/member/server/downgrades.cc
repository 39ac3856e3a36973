#include "server/downgrades.h"

#include <algorithm>

#include "apply/serialize.h"
#include "base/errors.h"
#include "membership.pb.h"

namespace holdfast::server {

using membership::Version;

std::string downgrade_request(bool enabled, const std::string& target) {
  membershippb::DowngradeInfoSetRequest request;
  request.set_enabled(enabled);
  request.set_ver(target);
  return apply::serialize_small(request);
}

absl::StatusOr<std::string> Downgrades::cluster_version() const {
  const auto cluster = parts_.member.cluster();
  if (!cluster->version()) return error(EtcdError::cluster_version_unavailable);
  return cluster->version()->major_minor();
}

// Returns the target version if the cluster can be downgraded to it now. The linearizable read ensures that a downgrade
// that was just enabled is seen.
void Downgrades::check(const consensus::CallContext& context, const std::string& target,
                       UniqueFunction<void(absl::StatusOr<Version>)> done) {
  if (absl::Status status = parts_.permissions.require_admin(context.caller); !status.ok())
    return done(std::move(status));
  const auto version = membership::parse_version_or_major_minor(target);
  if (!version) return done(error(EtcdError::wrong_downgrade_version_format));
  if (auto current = cluster_version(); !current.ok()) return done(current.status());
  parts_.reader.wait_read(
      context, [this, version = version->without_patch(), done = std::move(done)](absl::Status read) mutable {
        if (!read.ok()) return done(std::move(read));
        const auto cluster = parts_.member.cluster();
        const Version& current = *cluster->version();
        if (version != membership::allowed_downgrade(current) || membership::is_too_old_for_a_peer(version))
          return done(error(EtcdError::invalid_downgrade_target_version));
        if (cluster->downgrade().enabled) return done(error(EtcdError::downgrade_in_process));
        done(version);
      });
}

void Downgrades::validate(const consensus::CallContext& context, const std::string& target, Done done) {
  check(context, target, [this, done = std::move(done)](absl::StatusOr<Version> version) mutable {
    if (!version.ok()) return done(version.status());
    done(cluster_version());
  });
}

void Downgrades::enable(const consensus::CallContext& context, const std::string& target, Done done) {
  check(context, target, [this, context, done = std::move(done)](absl::StatusOr<Version> version) mutable {
    if (!version.ok()) {
      parts_.log.warn("reject downgrade request", {{"error", message(version.status())}});
      return done(version.status());
    }
    parts_.proposer.propose(context, api::Command::downgrade_info_set, downgrade_request(true, version->to_string()),
                            [this, done = std::move(done)](std::unique_ptr<apply::Result> result) mutable {
                              if (result->status.ok()) return done(cluster_version());
                              parts_.log.warn("reject downgrade request", {{"error", message(result->status)}});
                              done(std::move(result->status));
                            });
  });
}

// MNT-11: without a downgrade, the call succeeds.
void Downgrades::cancel(const consensus::CallContext& context, Done done) {
  if (absl::Status status = parts_.permissions.require_admin(context.caller); !status.ok())
    return done(std::move(status));
  auto finish = [this, done = std::move(done)](const absl::Status& status) mutable {
    status.ok() ? done(cluster_version()) : done(status);
  };
  parts_.reader.wait_read(context, [this, context, finish = std::move(finish)](absl::Status read) mutable {
    if (!read.ok() || !parts_.member.cluster()->downgrade().enabled) return finish(read);
    parts_.proposer.propose(
        context, api::Command::downgrade_info_set, downgrade_request(false, ""),
        [finish = std::move(finish)](std::unique_ptr<apply::Result> result) mutable { finish(result->status); });
  });
}

}  // namespace holdfast::server
