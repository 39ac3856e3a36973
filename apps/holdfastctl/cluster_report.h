// collect_report() and survey_members() query the state of a cluster's members, for `holdfastctl doctor` and `member
// replace`. They modify no data.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "apps/holdfastctl/session.h"
#include "cluster/member_status.h"
#include "doctor/report.h"
#include "fmt/format.h"
#include "monitor.pb.h"

// Lets client::Client call Holdfast's own methods; see client/methods.h.
namespace holdfastpb {
constexpr holdfast::client::Method<TopResponse> method_of(const TopRequest*) { return {"/holdfastpb.Monitor/Top"}; }
constexpr holdfast::client::Method<InspectResponse> method_of(const InspectRequest*) {
  return {"/holdfastpb.Monitor/Inspect"};
}
constexpr holdfast::client::Method<PeersResponse> method_of(const PeersRequest*) {
  return {"/holdfastpb.Monitor/Peers"};
}
constexpr holdfast::client::Method<HashStateResponse> method_of(const HashStateRequest*) {
  return {"/holdfastpb.Monitor/HashState"};
}
constexpr holdfast::client::Method<BackupResponse> method_of(const BackupRequest*) {
  return {"/holdfastpb.Monitor/Backup"};
}
constexpr holdfast::client::Method<ScrubResponse> method_of(const ScrubRequest*) {
  return {"/holdfastpb.Monitor/Scrub"};
}
constexpr holdfast::client::Method<RevisionAtResponse> method_of(const RevisionAtRequest*) {
  return {"/holdfastpb.Monitor/RevisionAt"};
}
constexpr holdfast::client::Method<OverviewResponse> method_of(const OverviewRequest*) {
  return {"/holdfastpb.Monitor/Overview"};
}
constexpr holdfast::client::Method<UsageResponse> method_of(const UsageRequest*) {
  return {"/holdfastpb.Monitor/Usage"};
}
constexpr holdfast::client::Method<HistoryResponse> method_of(const HistoryRequest*) {
  return {"/holdfastpb.Monitor/History"};
}
constexpr holdfast::client::Method<DecodeResponse> method_of(const DecodeRequest*) {
  return {"/holdfastpb.Monitor/Decode"};
}
}  // namespace holdfastpb

namespace holdfast::ctl {

// Collects everything that `doctor` analyzes: each member's status, metrics and diagnostics, and hashes that compare
// the members' data. Queries the members concurrently. Takes at most a few times --command-timeout.
doctor::ClusterReport collect_report(CommandContext& session);
// Like collect_report(), but skips the data comparison, which reads the entire database.
doctor::ClusterReport inspect_members(CommandContext& session);
// Finds out only which members run, make progress and reach each other. It reads none of their data.
doctor::ClusterReport survey_members(CommandContext& session);

}  // namespace holdfast::ctl
