#include "apply/entry_faults.h"

#include <climits>
#include <utility>
#include <vector>

#include "api/checks.h"
#include "api/raft_request.h"
#include "membership/cluster.h"
#include "membership/version.h"
#include "raft/raftpb.h"
#include "raft_internal.pb.h"

namespace holdfast::apply {

namespace {

using membership::own_version;

std::string_view find_fault(const raft::ConfChange& change) {
  if (!change.node_id || raft::is_local_target(change.node_id)) return "the member id of a conf change is reserved";
  if (change.type == raft::ConfChangeType::remove_node) return {};
  if (change.context.size() > membership::kMemberChangeBytesMax) return "the context of a conf change is too large";
  const auto context = membership::parse_conf_change_context(change.context.view());
  if (!context) return "the context of a conf change can't be read";
  if (context->member.id != change.node_id) return "the context of a conf change is another member's";
  return {};
}

}  // namespace

std::string_view find_fault(const api::ParsedRequest& request) {
  switch (request.command()) {
    case api::Command::none:
      return "the command is unknown";
    case api::Command::cluster_version_set: {
      const auto version = membership::parse_version(request.message().cluster_version_set().ver());
      if (!version || version->major != own_version().major) return "the cluster version is invalid";
      return {};
    }
    case api::Command::downgrade_info_set: {
      const auto& downgrade = request.message().downgrade_info_set();
      if (downgrade.enabled() && !membership::parse_version(downgrade.ver()))
        return "the downgrade's version is invalid";
      return {};
    }
    default:
      return {};
  }
}

std::string_view find_fault(const raft::Entry& proposed) {
  // Half of what a peer accepts in one message. An entry that can't be replicated would stop the cluster.
  constexpr size_t kEntryBytesMax = 256 << 20;
  if (proposed.data.size() > kEntryBytesMax) return "the request is too large";
  if (proposed.type == raft::EntryType::conf_change_v2) return "conf changes of version 2 aren't used";
  if (proposed.type == raft::EntryType::conf_change) {
    const auto change = raft::decode_conf_change(proposed.data.view());
    return change.ok() ? find_fault(*change) : "the conf change can't be read";
  }
  api::ParsedRequest request;
  if (proposed.data.empty() || !request.parse(proposed.data.view()) || request.has_wire_fault())
    return "the request can't be read";
  if (const std::string_view fault = find_fault(request); !fault.empty()) return fault;
  if (request.command() == api::Command::txn && !api::check_txn_request(request.message().txn(), INT_MAX).ok())
    return "the transaction is invalid";
  if (request.command() == api::Command::cluster_member_attr_set &&
      proposed.data.size() > membership::kMemberChangeBytesMax)
    return "the member's attributes are too large";
  if (request.command() == api::Command::cluster_version_set &&
      !membership::check_not_older(own_version(),
                                   *membership::parse_version(request.message().cluster_version_set().ver()))
           .ok())
    return "the cluster version is newer than this member";
  return {};
}

bool keep_valid_entries(raft::Message& proposal, Logger& log) {
  std::vector<raft::Entry> valid;
  bool rejected = false;
  for (const raft::Entry& entry : proposal.entries) {
    const std::string_view fault = find_fault(entry);
    if (fault.empty())
      valid.push_back(entry);
    else if (!std::exchange(rejected, true))
      log.error("rejected a forwarded proposal that can't be applied",
                {{"from", proposal.from}, {"size", entry.data.size()}, {"error", fault}});
  }
  if (rejected) proposal.entries = raft::Entries(std::move(valid));
  return !proposal.entries.empty();
}

}  // namespace holdfast::apply
