#include "cluster/remote_cluster.h"

#include "base/errors.h"
#include "fmt/format.h"
#include "membership/version.h"

namespace holdfast::cluster {

void StatusSurvey::query_members(std::vector<membership::MemberRecord> members,
                                 UniqueFunction<void(MemberStatuses)> done) const {
  const auto request_status = [remote = remote, own = own_urls](const RemoteCluster::Request& request,
                                                                RemoteCluster::Done<MemberStatus> respond) {
    if (remote == nullptr) return respond(absl::UnavailableError("this member has no peer network"));
    remote->get_status(request, own, std::move(respond));
  };
  MemberSurvey<MemberStatus>{executor, timeout, request_status, nullptr}.query(std::move(members), std::move(done));
}

void StatusSurvey::query(std::vector<std::vector<std::string>> machines, UniqueFunction<void(Responses)> done) const {
  std::vector<membership::MemberRecord> numbered;
  numbered.reserve(machines.size());
  for (std::vector<std::string>& urls : machines)
    numbered.push_back({.id = MemberId(numbered.size()), .peer_urls = std::move(urls)});
  query_members(std::move(numbered), [done = std::move(done)](MemberStatuses statuses) mutable {
    Responses ordered;
    for (auto& [number, status] : statuses) ordered.push_back(std::move(status));
    done(std::move(ordered));
  });
}

void VersionSurvey::query(const std::vector<membership::MemberRecord>& members,
                          UniqueFunction<void(MemberVersions)> done) const {
  using Survey = MemberSurvey<RemoteCluster::Versions>;
  Survey survey{executor, timeout, nullptr, nullptr};
  survey.question = [remote = remote](const RemoteCluster::Request& request,
                                      RemoteCluster::Done<RemoteCluster::Versions> response) {
    if (remote == nullptr) return response(absl::UnavailableError("there is no other member to ask"));
    remote->get_versions(request, std::move(response));
  };
  const auto report = [log = &log, level = failures](std::string_view text, const std::vector<LogField>& fields) {
    if (log->enabled(level)) log->write(level, text, fields, __FILE__, __LINE__);
  };
  survey.failed = [report](MemberId id, const std::string& url, const absl::Status& status) {
    report("failed to reach the peer URL",
           {{"address", url + "/version"}, {"remote-member-id", id}, {"error", message(status)}});
  };
  std::move(survey).query(members, [report, done = std::move(done)](Survey::Responses responses) mutable {
    MemberVersions versions;
    for (auto& [id, response] : responses) {
      if (!response.ok()) report("failed to get version", {{"remote-member-id", id}});
      versions[id] = response.ok() ? std::optional(*std::move(response)) : std::nullopt;
    }
    done(std::move(versions));
  });
}

absl::Status check_none_too_old(const MemberVersions& versions) {
  for (const auto& [id, response] : versions) {
    const auto version = response ? membership::parse_version(response->server) : std::nullopt;
    if (!version || !membership::is_too_old_for_a_peer(*version)) continue;
    return failed_precondition(fmt::format(
        "member {} runs etcd {}, and Holdfast can't be in a cluster with etcd 3.4 or older. Nothing was changed. "
        "Either upgrade all members to etcd 3.5 first, or stop all of them and start Holdfast with their data "
        "directories or with a snapshot",
        hex_id(id.value), response->server));
  }
  return absl::OkStatus();
}

}  // namespace holdfast::cluster
