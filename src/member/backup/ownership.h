// These functions decide whether a cluster may write to a backup repository, and which of its members does
// (docs/decisions/0121). They are pure, except for those that read and write the file member/backup.
#pragma once

#include <map>
#include <string>

#include "backup/repository.h"

namespace holdfast::backup {

inline constexpr int kHeartbeatIntervals = 5;  // after so many without a write, the owner logs a request
inline constexpr int kSilenceIntervals = 12;   // after so many without an object, it counts as gone

// Where a restored member's data came from. Empty for --restore-source, which gives no claim to the repository.
struct RestoreOrigin {
  uint64_t repository = 0;
  std::string timeline = {};
  Revision revision = {};
  std::string latest = {};  // the repository's last timeline at that time
  int64_t time = 0;         // Unix nanoseconds
  std::string flag = {};    // the value of --restore-from-backup
  bool operator==(const RestoreOrigin&) const = default;
  static void fields(auto& self, auto&& visit) {
    visit("repository", self.repository), visit("timeline", self.timeline), visit("revision", self.revision);
    visit("latest", self.latest), visit("time", self.time), visit("flag", self.flag);
  }
};

// What a member remembers about its cluster's backup, in member/backup.
struct BackupRecord {
  std::string store = {};   // a digest of --backup-url; the next two fields hold only for that URL
  uint64_t repository = 0;  // Manifest::id
  std::string timeline = {};
  std::vector<std::string> peer_urls = {};  // that this member advertised when its cluster owned the repository
  bool is_disowned = false;                 // it has since seen another cluster write there
  RestoreOrigin origin = {};
  std::string attempt = {};   // a timeline that it has tried to begin, perhaps with a success that it hasn't seen
  std::string location = {};  // BackupOptions::locate() at the last start
  // The data has been moved, copied or forced into a new cluster, and no unmoved peer has been seen since.
  bool may_be_copy = false;
  Index unbroken_from = {};  // see ApplyRecorder

  // Notes that this may be a copy of the member that wrote the record. Its attempt may then be the original's.
  void suspect_copy() {
    may_be_copy = true;
    attempt.clear();
  }
  // Notes that the member's cluster writes this timeline, which ends all doubts.
  void confirm(uint64_t own_repository, const std::string& own_timeline, const std::vector<std::string>& urls) {
    *this = {.store = store,
             .repository = own_repository,
             .timeline = own_timeline,
             .peer_urls = urls,
             .location = location,
             .unbroken_from = unbroken_from};
  }
  // True if the member has seen its cluster own the repository, and is still where it was then.
  bool is_confirmed() const { return !peer_urls.empty() && !may_be_copy; }
  bool operator==(const BackupRecord&) const = default;
  static void fields(auto& self, auto&& visit) {
    visit("store", self.store), visit("repository", self.repository), visit("timeline", self.timeline);
    visit("peerURLs", self.peer_urls), visit("isDisowned", self.is_disowned), visit("origin", self.origin);
    visit("attempt", self.attempt), visit("location", self.location), visit("mayBeCopy", self.may_be_copy);
    visit("unbrokenFrom", self.unbroken_from);
  }
};
// A missing or malformed file gives an empty record.
BackupRecord read_backup_record(env::FileSystem& files, const std::string& member_directory);
absl::Status write_backup_record(env::FileSystem& files, const std::string& member_directory,
                                 const BackupRecord& record);

// Sets BackupRecord::may_be_copy, if the member has a record. Call it when --force-new-cluster drops members, even if the
// backup is off, because they may return.
absl::Status note_forced_cluster(env::FileSystem& files, const std::string& member_directory);

// Fills in what `own` lacks from the record of a peer that uses the same repository.
void learn_from_peer(BackupRecord& own, const BackupRecord& peer);

// How a timeline's newest objects relate to the member's Raft log.
enum class Match : uint8_t {
  same,
  unknown,  // the WAL doesn't reach back to them
  ahead,    // the member hasn't applied that far
  other,
};

struct OwnershipEvidence {
  BackupRecord record;
  Owner self;
  std::map<std::string, Match> matches = {};  // for this cluster ID's timelines that haven't ended or are remembered
  bool is_current = false;                    // a linearizable read has succeeded since the listing
  bool has_seen_own_writes = false;           // this process has seen its cluster write the remembered timeline
  bool adopts = false;                        // on an operator's command
  env::Duration silence{};                    // for how long the member has watched without seeing a new object
  int changes = 0;                            // how often it has seen one that is newer than its restore
  bool peer_has_entries = false;              // a running member's WAL reaches back to the end of the backup
};
struct OwnershipDecision {
  enum class Action : uint8_t {
    resume,   // `timeline`
    succeed,  // begin a child of `timeline`, which ends
    contest,  // begin a child, and end nothing
    replace,  // begin a timeline, and end all others; `timeline` may be empty
    adopt,    // likewise, and revoke them
    wait,
    refuse,  // and remember that
  };
  Action action;
  std::string timeline = {};
  std::string reason = {};
};
OwnershipDecision decide_ownership(const Manifest& manifest, const OwnershipEvidence& evidence);

// What a member tells its peers, as MemberStatus::backup.
struct PeerState {
  BackupRecord record = {};
  uint64_t key = 0;  // these two are its settings
  env::Duration retention{};
  uint64_t rank = 0;        // how well it is suited as the writer
  bool is_writing = false;  // with recent success; otherwise the next fields are void
  uint64_t generation = 0;  // of the manifest
  Index head = {};          // the last entry in the backup; 0 while it begins a timeline
  std::string head_name = {};
  uint64_t lost_base = 0;  // the nonce of a snapshot from which a restore would fail
  bool is_restorable = false, is_contested = false;
  env::Duration age{};

  static void fields(auto& self, auto&& visit) {
    visit("record", self.record), visit("headName", self.head_name), visit("key", self.key);
    visit("retention", self.retention), visit("rank", self.rank), visit("isWriting", self.is_writing);
    visit("generation", self.generation), visit("head", self.head), visit("lostBase", self.lost_base);
    visit("isRestorable", self.is_restorable), visit("isContested", self.is_contested), visit("age", self.age);
  }
};
using PeerStates = std::map<MemberId, PeerState>;
// Returns the peer to which member `id` leaves the writing, or null. Two writers are wasteful, but safe.
const PeerState* better_writer(MemberId id, const PeerState& self, const PeerStates& peers);

}  // namespace holdfast::backup
