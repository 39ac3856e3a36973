// A TimelineAudit rereads a timeline's objects, looks for gaps in its past, and deletes what has expired
// (docs/decisions/0121). It blocks on the store, and must be used on one executor.
#pragma once

#include <set>

#include "backup/catalog.h"
#include "base/log.h"

namespace holdfast::backup {

class TimelineAudit {
 public:
  TimelineAudit(ObjectStore& store, env::RandomSource& random, Logger& log)
      : store_(store), random_(random), log_(log) {}

  struct Job {
    Repository repository;    // both as they were just listed
    StoredTimeline timeline;  // must have a snapshot
    Timestamp now;
    env::Duration retention;  // 0: delete nothing
    int64_t reads;            // how many more objects or MiB it may reread
  };
  struct Result {
    absl::Status loss;     // an object that the latest restore point needs is unusable, or can't be read
    absl::Status warning;  // about other objects
  };
  Result run(const Job& job);

 private:
  absl::Status reread(const Job& job);
  absl::Status find_gap(const Job& job);
  absl::Status expire_objects(const Job& job);
  absl::Status remove_timeline(const RepositoryKeys& keys, const std::string& name);
  absl::Status remove_up_to(const RepositoryKeys& keys, const std::string& directory, Index last, absl::Status& result);

  ObjectStore& store_;
  env::RandomSource& random_;
  Logger& log_;
  std::string base_;  // the snapshot whose chain is being reread
  Objects unread_;    // of this pass, the next one last
  int64_t reads_ = 0;
  std::optional<uint64_t> next_shard_;
  std::string verified_, expired_before_;  // snapshots
  std::set<std::string> removed_;          // timelines
};

}  // namespace holdfast::backup
