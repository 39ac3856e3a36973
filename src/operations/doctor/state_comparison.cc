#include "doctor/state_comparison.h"

#include <algorithm>
#include <future>

#include "apps/holdfastctl/cluster_report.h"

namespace holdfast::ctl {

namespace {

constexpr int kRoundsMax = 30;
// A part that changes and changes back between two rounds looks the same. That is unlikely to happen twice.
constexpr int kRepetitionsOfADifference = 2;

using PartHashes = std::map<std::string, uint32_t>;  // by endpoint

// Concurrently queries all endpoints that haven't failed. Returns their hashes by part.
std::map<std::string, PartHashes> query_round(CommandContext& session, const std::vector<std::string>& endpoints,
                                              doctor::StateComparison& result) {
  client::Client& client = session.client();
  std::map<std::string, std::future<absl::StatusOr<holdfastpb::HashStateResponse>>> calls;
  for (const std::string& endpoint : endpoints) {
    const client::CallOptions options = session.short_call(endpoint);
    if (!result.left_out.contains(endpoint))
      calls[endpoint] = std::async(std::launch::async,
                                   [&client, options] { return client.call(holdfastpb::HashStateRequest(), options); });
  }
  std::map<std::string, PartHashes> parts;
  result.compared = 0;
  for (auto& [endpoint, call] : calls) {
    const auto response = call.get();
    if (!response.ok()) {
      result.left_out[endpoint] = response.status();
      continue;
    }
    ++result.compared;
    for (const auto& part : response->hashes()) parts[part.first][endpoint] = part.second;
  }
  return parts;
}

doctor::StateComparison::Groups group_by_hash(const PartHashes& hashes) {
  std::map<uint32_t, std::vector<std::string>> by_hash;
  for (const auto& [endpoint, hash] : hashes) by_hash[hash].push_back(endpoint);
  doctor::StateComparison::Groups groups;
  for (auto& [hash, endpoints] : by_hash) groups.push_back(std::move(endpoints));
  std::ranges::sort(groups);
  return groups;
}

// Returns "leases" for "leases/7".
std::string whole_of(const std::string& part) { return part.substr(0, part.find('/')); }

}  // namespace

doctor::StateComparison compare_state(CommandContext& session, const std::vector<std::string>& endpoints) {
  struct History {
    PartHashes last;
    int repetitions = 0;
    bool settled = false;
  };
  doctor::StateComparison result;
  std::map<std::string, History> histories;
  for (int round = 0; round < kRoundsMax && (round == 0 || !result.unsettled.empty()); ++round) {
    result.unsettled.clear();
    for (const auto& [part, hashes] : query_round(session, endpoints, result)) {
      History& history = histories[part];
      if (history.settled) continue;
      const doctor::StateComparison::Groups groups = group_by_hash(hashes);
      history.repetitions = std::exchange(history.last, hashes) == hashes ? history.repetitions + 1 : 0;
      history.settled = groups.size() == 1 || history.repetitions == kRepetitionsOfADifference;
      if (!history.settled)
        result.unsettled.insert(whole_of(part));
      else if (groups.size() > 1 && part == "passwords")
        result.passwords = groups;
      else if (groups.size() > 1)
        result.different.emplace(whole_of(part), groups);
    }
  }
  return result;
}

pb::RangeRequest health_read() {
  pb::RangeRequest read;
  read.set_key("health");
  read.set_count_only(true);
  return read;
}

doctor::CommonRevision find_common_revision(CommandContext& session, const std::vector<std::string>& endpoints) {
  doctor::CommonRevision common;
  for (const std::string& endpoint : endpoints)
    if (const auto status = session.client().call(pb::StatusRequest(), session.short_call(endpoint)); status.ok())
      common.revision = std::max(common.revision, status->header().revision());
  for (const std::string& endpoint : endpoints) {
    const auto response = session.client().call(health_read(), session.short_call(endpoint));
    if (response.ok() && response->header().revision() < common.revision) common.lacking.push_back(endpoint);
    if (absl::IsDeadlineExceeded(response.status())) common.has_timed_out = true;
  }
  return common;
}

}  // namespace holdfast::ctl
