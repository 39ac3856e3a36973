#include "doctor/state_comparison.h"

#include <algorithm>

#include "doctor/survey_rules.h"

namespace holdfast::doctor {

namespace {

constexpr int kRoundsMax = 30;
// A part that changes and changes back between two rounds looks the same. That is unlikely to happen twice.
constexpr int kRepetitionsOfADifference = 2;

using PartHashes = std::map<std::string, uint32_t>;  // by endpoint

// Concurrently queries all endpoints that haven't failed. Returns their hashes by part.
std::map<std::string, PartHashes> query_round(MemberQueries& queries, const std::vector<std::string>& endpoints,
                                              StateComparison& result) {
  std::vector<std::string> remaining = endpoints;
  std::erase_if(remaining, [&](const std::string& endpoint) { return result.left_out.contains(endpoint); });
  std::map<std::string, PartHashes> parts;
  result.compared = 0;
  for (const auto& [endpoint, response] : queries.hash_state(remaining)) {
    if (!response.ok()) {
      result.left_out[endpoint] = response.status();
      continue;
    }
    ++result.compared;
    for (const auto& part : response->hashes()) parts[part.first][endpoint] = part.second;
  }
  return parts;
}

StateComparison::Groups group_by_hash(const PartHashes& hashes) {
  std::map<uint32_t, std::vector<std::string>> by_hash;
  for (const auto& [endpoint, hash] : hashes) by_hash[hash].push_back(endpoint);
  StateComparison::Groups groups;
  for (auto& [hash, endpoints] : by_hash) groups.push_back(std::move(endpoints));
  std::ranges::sort(groups);
  return groups;
}

// Returns "leases" for "leases/7".
std::string whole_of(const std::string& part) { return part.substr(0, part.find('/')); }

}  // namespace

StateComparison compare_state(MemberQueries& queries, const std::vector<std::string>& endpoints) {
  struct History {
    PartHashes last;
    int repetitions = 0;
    bool settled = false;
  };
  StateComparison result;
  std::map<std::string, History> histories;
  for (int round = 0; round < kRoundsMax && (round == 0 || !result.unsettled.empty()); ++round) {
    result.unsettled.clear();
    for (const auto& [part, hashes] : query_round(queries, endpoints, result)) {
      History& history = histories[part];
      if (history.settled) continue;
      const StateComparison::Groups groups = group_by_hash(hashes);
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

CommonRevision find_common_revision(MemberQueries& queries, const std::vector<std::string>& endpoints) {
  CommonRevision common;
  for (const std::string& endpoint : endpoints)
    if (const auto status = queries.status(endpoint); status.ok())
      common.revision = std::max(common.revision, status->header().revision());
  for (const std::string& endpoint : endpoints) {
    const auto response = queries.read(endpoint);
    if (response.ok() && response->header().revision() < common.revision) common.lacking.push_back(endpoint);
    if (absl::IsDeadlineExceeded(response.status())) common.has_timed_out = true;
  }
  return common;
}

// The revision may be compacted soon, so a failure isn't an error.
void compare_data(MemberQueries& queries, ClusterReport& report) {
  std::vector<MemberReport>& members = report.members;
  std::vector<std::string> with_leader, of_holdfast;
  int64_t hashed = 0;
  for (const MemberReport& member : members) {
    if (!member.responds()) continue;
    // Members without a leader, and stalled ones, can't catch up.
    const int64_t revision = member.status.header().revision();
    if (hashed == 0 || revision < hashed) hashed = revision;
    if (member.status.leader() == 0 || !member.stall.empty()) continue;
    with_leader.push_back(member.endpoint);
    if (!member.inspection.version().empty()) of_holdfast.push_back(member.endpoint);
  }
  if (with_leader.size() > 1) {
    report.common = find_common_revision(queries, with_leader);
    hashed = report.common.revision;
  }
  if (of_holdfast.size() > 1) report.state = compare_state(queries, of_holdfast);
  for (MemberReport& member : members) {
    if (!member.responds()) continue;
    auto hash = queries.hash_keys(member.endpoint, hashed);
    member.hash_error = with_cause(hash.status());
    if (hash.ok()) member.hash = *std::move(hash);
  }
}

absl::StatusOr<CommonHashes> hash_at_common_revision(MemberQueries& queries, env::Dialog& dialog,
                                                     std::vector<std::string> endpoints) {
  std::erase_if(endpoints, [&](const std::string& endpoint) {
    const auto status = queries.status(endpoint);
    const bool is_learner = status.ok() && status->islearner();
    if (is_learner) dialog.note(fmt::format("The keys of {} aren't compared, because it is a learner.\n", endpoint));
    return is_learner;
  });
  constexpr int kAttempts = 7;
  for (int attempt = 1;; ++attempt) {
    const CommonRevision common = find_common_revision(queries, endpoints);
    if (!common.lacking.empty())
      return absl::DataLossError(fmt::format("the members differ: revision {} is missing at {}", common.revision,
                                             absl::StrJoin(common.lacking, ", ")));
    // etcd 3.5 has another hash for a revision that was compacted exactly. In an idle cluster, 0 means the same
    // revision.
    const int64_t revision = attempt % 2 == 0 ? 0 : common.revision;
    std::vector<pb::HashKVResponse> hashes;
    for (const std::string& endpoint : endpoints) {
      const auto response = queries.hash_keys(endpoint, revision);
      if (!response.ok() || (!hashes.empty() && response->compact_revision() != hashes.front().compact_revision()))
        break;
      if (revision == 0 && response->header().revision() != common.revision) break;
      hashes.push_back(*response);
    }
    if (hashes.size() == endpoints.size()) return CommonHashes{endpoints, common.revision, std::move(hashes)};
    if (attempt == kAttempts || common.has_timed_out) return CommonHashes{endpoints, common.revision, {}};
  }
}

void add_key_hashes(const KeyHashes& keys, StateComparison& state) {
  if (keys.size() > 1) state.unsettled.insert("keys");
  for (const auto& [compacted, hashes] : keys) {
    StateComparison::Groups groups;
    for (const auto& [hash, group] : hashes) groups.push_back(group);
    if (groups.size() > 1) state.different.emplace("keys", groups);
  }
}

}  // namespace holdfast::doctor
