// A Repository is the manifest of a continuous backup, with the keys that it protects (docs/decisions/0121). The
// functions read and replace it. They block on the object store, and also return its errors.
//
// A manifest has three lines: the JSON of Manifest, the RepositoryKeys, and a checksum. The keys are sealed under an
// HMAC of the operator's key, the object's name and the first line. Without encryption, they are in plain text.
#pragma once

#include <string>
#include <vector>

#include "backup/object_format.h"

namespace holdfast::backup {

// The operator's secrets. The first is the current one, and the others only open older manifests. Empty: no encryption.
using UserKeys = std::vector<std::string>;
// `paths` is a comma-separated list. Each file must have at least 32 random characters or bytes. White space around
// them doesn't count. Errors: InvalidArgument.
absl::StatusOr<UserKeys> load_keys(env::FileSystem& files, const std::string& paths);
uint64_t key_id(const UserKeys& keys);  // a fingerprint of the current key; 0 without encryption

// A reading of the two clocks that must agree before anything expires.
struct Timestamp {
  int64_t time = 0;        // Unix nanoseconds; 0: unknown
  env::Duration uptime{};  // see ObjectInfo
  bool operator==(const Timestamp&) const = default;
  static void fields(auto& self, auto&& visit) { visit("time", self.time), visit("uptime", self.uptime); }
};

// A snapshot of one cluster, and a range of its Raft log from there on.
struct Timeline {
  std::string name = {};  // its number in the repository and a random suffix: "3-5f0c19aa"
  ClusterId cluster = {};
  std::string parent = {};        // empty for the first one, and for that of an unrelated cluster
  Revision branch = {};           // the last revision that it has from its parent
  std::string cause = {};         // why it began, for people
  std::string restore_flag = {};  // the --restore-from-backup that it came from
  Timestamp began = {};
  Revision first_revision = {};
  bool has_ended = false;   // a later timeline has replaced it
  bool is_revoked = false;  // on an operator's command, so its cluster doesn't contest that
  Timestamp ended = {};
  env::Duration retention{};  // of its own cluster, when it ended

  bool operator==(const Timeline&) const = default;
  static void fields(auto& self, auto&& visit) {
    visit("name", self.name), visit("cluster", self.cluster), visit("parent", self.parent),
        visit("branch", self.branch);
    visit("cause", self.cause), visit("restoreFlag", self.restore_flag), visit("began", self.began);
    visit("firstRevision", self.first_revision), visit("hasEnded", self.has_ended), visit("isRevoked", self.is_revoked);
    visit("ended", self.ended), visit("retention", self.retention);
  }
};
// Returns 0 if `name` isn't that of a timeline.
uint64_t timeline_number(std::string_view name);

// What identifies the owner across a restore, which changes its cluster ID.
struct Owner {
  std::string token = {};  // cluster::token_digest()
  std::vector<std::string> peer_urls = {};
  env::Duration interval{};  // its --backup-interval
  bool operator==(const Owner&) const = default;
  static void fields(auto& self, auto&& visit) {
    visit("token", self.token), visit("peerURLs", self.peer_urls), visit("interval", self.interval);
  }
};

struct Manifest {
  // The format until an import has added its timelines. Unlike a new field, it also stops releases that don't know it.
  static constexpr uint64_t kUnfinishedImport = 0;

  uint64_t format = 1;
  uint64_t id = 0;
  int64_t created = 0;                // Unix nanoseconds
  uint64_t key = 0;                   // key_id()
  env::Duration retention{};          // 0: forever
  env::Duration retention_changed{};  // the uptime
  uint64_t day = 0;                   // of the uptime, so that a lifecycle rule never finds the manifest old
  Owner owner = {};
  std::vector<Timeline> timelines = {};  // ascending; more than one hasn't ended if two clusters claim the repository

  const Timeline* find(const std::string& timeline) const;  // may return null
  bool is_contested() const;
  uint64_t next_timeline_number() const { return timelines.empty() ? 1 : timeline_number(timelines.back().name) + 1; }
  bool operator==(const Manifest&) const = default;
  static void fields(auto& self, auto&& visit) {
    visit("format", self.format), visit("id", self.id), visit("created", self.created), visit("key", self.key);
    visit("retention", self.retention), visit("retentionChanged", self.retention_changed), visit("day", self.day),
        visit("owner", self.owner), visit("timelines", self.timelines);
  }
};

struct Repository {
  Manifest manifest;
  RepositoryKeys keys;
  uint64_t generation = 0;
  // The rest is what the listings showed.
  uint64_t highest_generation = 0;  // of the manifests in the root, readable or not
  // An update may still be under way, or a copy is lost. A writer must call update_repository() before it relies on it.
  bool is_unsettled = false;
  std::vector<std::string> directories = {};  // whose names are those of timelines, the highest number first
};

enum class Trust : uint8_t {
  newest,      // the newest authentic manifest
  readable,    // or an older one, if the keys don't open that, or it is corrupt
  unverified,  // without keys, any manifest; good only for showing names
};
// Errors: NotFound if there is no trace of a repository, Unauthenticated for wrong keys, DataLoss, Unimplemented,
// and FailedPrecondition, for which needs_import() is true, if import_manifestless() must run first.
absl::StatusOr<Repository> open_repository(ObjectStore& store, const UserKeys& keys, Trust trust = Trust::newest);
bool needs_import(const absl::Status& status);
// True if the store has no repository now. Unlike NotFound, this includes that it won't tell whether one was deleted.
bool is_vacant(const absl::Status& status);
// Like open_repository(), but ignores that an import is needed. `root` is the listing of the store's root.
absl::StatusOr<Repository> read_repository(ObjectStore& store, const std::vector<std::string>& root,
                                           const UserKeys& keys, Trust trust = Trust::newest);

// Returns a new repository, which update_repository() then stores.
Repository new_repository(const UserKeys& keys, int64_t now, env::SecretRandom& random);
// Makes the first of `keys` the only one that opens the next manifest and later objects.
void rotate_key(Repository& repository, const UserKeys& keys, env::SecretRandom& random);
// Stores the changed `repository` as the next generation. Aborted if another writer has interfered. After any error,
// the change may or may not take effect, and the repository must be opened again.
absl::Status update_repository(ObjectStore& store, Repository& repository, const UserKeys& keys,
                               env::SecretRandom& random);

inline constexpr char kManifestDirectory[] = "manifest/";  // in the root, and with copies in the newest timeline

}  // namespace holdfast::backup
