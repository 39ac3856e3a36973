#include "backup/ownership.h"

#include <algorithm>

#include "cluster/backup_pause.h"
#include "cluster/desired_members.h"
#include "fmt/format.h"
#include "json/struct_codec.h"

namespace holdfast::backup {

namespace {

using Action = OwnershipDecision::Action;

// The store may return later for the member that can close a gap. Meanwhile, no newer write is backed up either.
constexpr int kPeerWaitIntervals = 4 * kSilenceIntervals;

constexpr std::string_view kLacksWrites =
    "the backup has writes that this cluster lacks, because a copy of the cluster has run, or disks were rolled back";

OwnershipDecision not_the_owner(Action action, std::string_view why) {
  return {action, "",
          fmt::format("{}. Give this cluster its own --backup-url, or, if no other copy of it is running and it has "
                      "the data that you want to keep, make it the owner with `holdfastctl backup adopt`",
                      why)};
}

OwnershipDecision pause_because(std::string_view why) {
  return {Action::wait, "", fmt::format("{}{}", why, cluster::kBackupPauseSuffix)};
}

// Returns the timeline that the remembered one has become, or null.
const Timeline* own_timeline(const Manifest& manifest, const BackupRecord& record) {
  const Timeline* own =
      record.repository == manifest.id && !record.is_disowned ? manifest.find(record.timeline) : nullptr;
  if (own == nullptr && !record.is_disowned) own = manifest.find(record.attempt);
  for (const Timeline& each : manifest.timelines)
    if (own != nullptr && own->has_ended && !own->is_revoked && each.parent == own->name &&
        each.cluster == own->cluster)
      own = &each;
  return own;
}

// Having owned another repository proves nothing about this one.
bool may_be_copy(const Manifest& manifest, const BackupRecord& record) {
  const bool has_owned_another =
      record.repository != manifest.id && !record.timeline.empty() && manifest.find(record.timeline) == nullptr;
  return (record.may_be_copy || has_owned_another) && manifest.find(record.attempt) == nullptr;
}

OwnershipDecision after_restore(const Manifest& manifest, const OwnershipEvidence& evidence, bool is_silent) {
  // One object without a time may be a late request of a dead cluster.
  if (evidence.record.is_disowned || evidence.changes > 1 ||
      evidence.record.origin.latest != manifest.timelines.back().name)
    return not_the_owner(Action::refuse,
                         "this cluster was restored from the backup, but another one has written to it since");
  if (evidence.self.token != manifest.owner.token ||
      !cluster::overlap(evidence.self.peer_urls, manifest.owner.peer_urls))
    return not_the_owner(Action::wait,
                         "this cluster was restored from the backup, but has different peer URLs or a different token "
                         "from the backup's owner");
  if (!is_silent)
    return pause_because("this cluster was restored, and is checking that the backup's previous owner is gone");
  return {Action::replace, evidence.record.origin.timeline, "restore"};
}

}  // namespace

BackupRecord read_backup_record(env::FileSystem& files, const std::string& member_directory) {
  return json::read_record<BackupRecord>(env::read_file(files, member_directory + "/backup", 1 << 20).value_or(""))
      .value_or(BackupRecord());
}

absl::Status write_backup_record(env::FileSystem& files, const std::string& member_directory,
                                 const BackupRecord& record) {
  return env::replace_file(files, member_directory + "/backup", json::write_record(record) + "\n");
}

absl::Status note_forced_cluster(env::FileSystem& files, const std::string& member_directory) {
  BackupRecord record = read_backup_record(files, member_directory);
  if (record == BackupRecord()) return absl::OkStatus();
  record.suspect_copy();
  return write_backup_record(files, member_directory, record);
}

void learn_from_peer(BackupRecord& own, const BackupRecord& peer) {
  if (own.repository != 0) return;
  if (own.origin.repository == 0) own.origin = peer.origin;
  if (peer.repository != 0) std::tie(own.repository, own.timeline) = std::tie(peer.repository, peer.timeline);
  own.is_disowned = own.is_disowned || peer.is_disowned;
}

OwnershipDecision decide_ownership(const Manifest& manifest, const OwnershipEvidence& evidence) {
  const BackupRecord& record = evidence.record;
  const auto match_of = [&](const std::string& timeline) {
    const auto found = evidence.matches.find(timeline);
    return found == evidence.matches.end() || (found->second == Match::ahead && evidence.is_current) ? Match::other
                                                                                                     : found->second;
  };
  // While its original is down, nothing tells a copy from a move.
  if (may_be_copy(manifest, record) && !evidence.adopts &&
      std::ranges::any_of(manifest.timelines,
                          [&](const Timeline& each) { return match_of(each.name) != Match::other; }))
    return not_the_owner(
        Action::wait,
        "this cluster may be a copy, because its disks, machines, peer URLs, members or repository have changed");
  for (auto each = manifest.timelines.rbegin();
       each != manifest.timelines.rend() && match_of(each->name) != Match::ahead; ++each) {
    if (each->has_ended || match_of(each->name) != Match::same) continue;
    if (evidence.adopts && manifest.is_contested()) return {Action::adopt, each->name, "adoption"};
    return {Action::resume, each->name};
  }
  if (!evidence.is_current) return {Action::wait, "", "this member has no quorum, or is behind"};
  const bool is_restored = record.origin.repository == manifest.id;
  if (evidence.adopts) return {Action::adopt, is_restored ? record.origin.timeline : "", "adoption"};
  if (record.repository != 0 && record.repository != manifest.id)
    return not_the_owner(Action::wait,
                         "another repository has replaced this cluster's at --backup-url; check the mount");
  if (manifest.timelines.empty()) return {Action::replace, "", "first"};

  const env::Duration interval = std::max(manifest.owner.interval, evidence.self.interval);
  const bool is_silent = evidence.silence / kSilenceIntervals >= interval;
  const Timeline* const own = own_timeline(manifest, record);
  if (own == nullptr && is_restored) return after_restore(manifest, evidence, is_silent);
  if (record.is_disowned && record.repository == manifest.id) return not_the_owner(Action::refuse, kLacksWrites);
  if (own == nullptr || own->is_revoked) return not_the_owner(Action::wait, "the backup belongs to another cluster");
  if (!own->has_ended && match_of(own->name) == Match::unknown) {
    if (evidence.peer_has_entries && evidence.silence / kPeerWaitIntervals < interval)
      return pause_because("this member is waiting for another one to upload the writes that only its WAL has");
    return is_silent ? OwnershipDecision{Action::succeed, own->name, "gap"}
                     : pause_because("this member's WAL doesn't reach back to the end of the backup");
  }
  // An old copy must not get a say, but a cluster that was taken for dead or was overtaken by its twin must.
  if (evidence.has_seen_own_writes || match_of(record.timeline) == Match::same)
    return {Action::contest, record.timeline, "conflict"};
  return not_the_owner(Action::refuse, kLacksWrites);
}

const PeerState* better_writer(MemberId id, const PeerState& self, const PeerStates& peers) {
  const PeerState* best = nullptr;
  std::pair highest(self.rank, self.is_writing ? id : MemberId(0));
  for (const auto& [other, peer] : peers)
    if (peer.is_writing && std::pair(peer.rank, other) > highest) {
      highest = {peer.rank, other};
      best = &peer;
    }
  return best;
}

}  // namespace holdfast::backup
