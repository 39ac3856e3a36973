// Tests the import of a backup without a manifest (docs/decisions/0140). test/e2e/released_data has real ones.
#include "backup/manifestless_import.h"

#include <gtest/gtest.h>

#include "base/errors.h"
#include "base/random.h"
#include "sim/memory_store.h"
#include "test/manifestless_writer.h"

namespace holdfast::backup {
namespace {

class ManifestlessImport : public ::testing::Test, protected env::SecretRandom {
 protected:
  static constexpr int64_t kSecond = 1'000'000'000;

  void fill(void* bytes, size_t size) override {
    for (char& each : std::span(static_cast<char*>(bytes), size)) each = static_cast<char>(random_.below(256));
  }

  // These add the objects of one history after another. Each entry creates a revision.
  void begin_history(uint64_t cluster, int64_t second, int64_t revision) {
    const RestorePoint began{second * kSecond, Revision(revision)};
    head_ = {.cluster = ClusterId(cluster), .began = began, .end = {Index(5), 5}, .reached = began};
    sequence_ = UINT64_MAX;
    add_heartbeat(second);
    add_snapshot();
  }
  std::string add_heartbeat(int64_t second) {
    head_.previous = head_.end;
    head_.reached.time = second * kSecond;
    return add(ObjectKind::log, ++sequence_, std::string(1, '\0'));
  }
  std::string add_entry(int64_t second, bool is_late = false) {
    head_.previous = std::exchange(head_.end, {head_.end.index + 1, head_.end.digest + 1});
    head_.reached = {second * kSecond, head_.reached.revision + 1};
    std::string bytes;
    encode_time_index(std::vector<TimeIndexEntry>{{head_.end.index, head_.reached, {}}}, bytes);
    bytes += is_late ? '\1' : '\0';
    encode_entry({.term = Term(1), .data = SharedBytes(std::to_string(second))}, bytes);
    return add(ObjectKind::log, ++sequence_, bytes);
  }
  std::string add_snapshot() { return add(ObjectKind::snapshot, sequence_, "a database"); }
  std::string add(ObjectKind kind, uint64_t sequence, const std::string& payload) {
    const std::string name =
        manifestless::History{fmt::format("{:x}-1", head_.cluster.value)}.object_name(kind, sequence);
    objects_[name] = manifestless::encode_object(kind, sequence, head_, key_, {manifestless::compress_frame(payload)});
    return name;
  }

  absl::Status run() { return run_into(store_); }
  absl::Status run_into(ObjectStore& target) {
    BackupImport job{.source = store_, .target = target, .keys = keys_, .random = *this, .now = 999 * kSecond};
    if (skips_) job.on_unreadable = [this](const absl::Status&) { ++skipped_; };
    ASSIGN_OR_RETURN(const Imported imported, import_manifestless(job));
    incomplete_ = imported.incomplete;
    return absl::OkStatus();
  }
  bool needs_import() { return backup::needs_import(open_repository(store_, keys_).status()); }

  // Expects that a run in place changes nothing and names `history`, and that one into another store is complete.
  void expect_that_only_into_adds(const std::string& history) {
    const sim::MemoryStore::Objects before = objects_;
    skips_ = true;
    EXPECT_EQ(run(), absl::OkStatus());
    EXPECT_EQ(incomplete_, std::vector{history});
    skips_ = false;
    const absl::Status status = run();
    EXPECT_TRUE(message(status).contains("lacks objects of " + history) && message(status).contains("--into"))
        << status;
    EXPECT_EQ(run_into(other_store_), absl::OkStatus());
    EXPECT_TRUE(incomplete_.empty());
    EXPECT_EQ(objects_, before);
  }

  // Returns the restorable ranges of each timeline, as REVISION@SECOND. Those that may be the latest have a star.
  std::string ranges() {
    const Repository repository = *open_repository(store_, keys_);
    std::string text;
    for (const StoredTimeline& timeline : read_catalog(store_, repository)) {
      const Verification found = *verify({store_, repository.keys}, timeline);
      text += timeline.info.has_ended ? "[" : "*[";
      for (const auto& [first, last] : found.ranges)
        text += fmt::format("{}@{}-{}@{} ", first.revision.value, first.time / kSecond, last.revision.value,
                            last.time / kSecond);
      text += fmt::format("faults={}]", found.faults.size());
    }
    return text;
  }

  Random random_{1};
  sim::MemoryStore::Objects objects_, other_objects_;
  sim::MemoryStore store_{objects_}, other_store_{other_objects_};
  std::vector<std::string> incomplete_;
  std::string key_ = "old key";
  UserKeys keys_ = {"new key", "old key"};
  manifestless::Header head_;
  uint64_t sequence_ = 0;
  bool skips_ = false;
  int skipped_ = 0;
};

TEST_F(ManifestlessImport, AnInterruptionAtAnyRequestLosesNothingAndIsContinued) {
  begin_history(0xa, 10, 1);
  add_entry(20), add_heartbeat(30), add_snapshot(), add_entry(40), add_heartbeat(50);
  key_ = "new key";
  begin_history(0xb, 60, 3);
  add_entry(70);
  const sim::MemoryStore::Objects old = objects_;
  int left = 0;
  store_.before_read = [&](const std::string&) {
    return left-- == 0 ? absl::UnavailableError("outage") : absl::OkStatus();
  };
  for (const bool takes_effect : {false, true}) {
    store_.change = [&](const std::function<void()>& request) {
      absl::Status status = store_.before_read("");
      if (status.ok() || takes_effect) request();
      return status;
    };
    bool is_interrupted = true;
    for (int step = 0; is_interrupted; ++step) {
      objects_ = old;
      left = step;
      const absl::Status status = run();
      is_interrupted = std::exchange(left, -1) < 0;
      ASSERT_TRUE(status.ok() || absl::IsUnavailable(status)) << status;
      if (needs_import()) {
        ASSERT_FALSE(status.ok());
        ASSERT_EQ(run(), absl::OkStatus());
      }
      ASSERT_EQ(ranges(), "[1@10-3@50 faults=0]*[3@60-4@70 faults=0]") << step;
      EXPECT_TRUE(std::ranges::includes(objects_, old));
      EXPECT_EQ(std::ranges::count_if(objects_, [](const auto& each) { return !each.first.contains("manifest/"); }),
                std::ssize(old) + 6);
    }
  }
}

TEST_F(ManifestlessImport, ACorruptCopyThatCannotBeDeletedStopsTheImport) {
  begin_history(0xa, 10, 1);
  add_entry(20);
  std::string corrupt;
  store_.change = [&](const std::function<void()>& request) {
    const sim::MemoryStore::Objects before = objects_;
    request();
    if (objects_.size() < before.size()) {
      objects_ = before;
      return absl::PermissionDeniedError("locked");
    }
    for (auto& [name, bytes] : objects_)
      if (corrupt.empty() && !before.contains(name) && !name.contains("manifest/")) corrupt = name, bytes.back() ^= 1;
    return absl::OkStatus();
  };
  ASSERT_FALSE(run().ok());
  const absl::Status status = run();
  EXPECT_TRUE(message(status).contains(corrupt) && needs_import()) << status;
  objects_.erase(corrupt);
  ASSERT_EQ(run(), absl::OkStatus());
  EXPECT_EQ(ranges(), "*[1@10-2@20 faults=0]");
}

TEST_F(ManifestlessImport, NoFlippedBitIsImported) {
  for (const char* key : {"", "old key"}) {
    objects_.clear();
    keys_ = (key_ = key).empty() ? UserKeys() : UserKeys{key_};
    begin_history(0xa, 10, 1);
    const std::string log = add_entry(20), snapshot = add_snapshot();
    const sim::MemoryStore::Objects old = objects_;
    for (const std::string& name : {log, snapshot})
      for (size_t at = 0; at < old.at(name).size(); ++at) {
        objects_ = old;
        objects_[name][at] ^= 1;
        ASSERT_TRUE(absl::IsDataLoss(run())) << name << " " << at;
        ASSERT_TRUE(needs_import());
      }
  }
}

TEST_F(ManifestlessImport, AGapStaysAGap) {
  begin_history(0xa, 10, 1);
  add_entry(20);
  objects_.erase(add_entry(30));
  add_entry(40), add_snapshot(), add_entry(50);
  objects_[add_snapshot()].pop_back();
  objects_[add_entry(60)].pop_back();
  add_entry(70);
  EXPECT_TRUE(absl::IsNotFound(run()));
  skips_ = true;
  ASSERT_EQ(run(), absl::OkStatus());
  EXPECT_EQ(skipped_, 3);
  EXPECT_EQ(ranges(), "*[1@10-2@20 4@40-5@50 faults=2]");
}

TEST_F(ManifestlessImport, ExpiredObjectsAreNoFault) {
  begin_history(0xa, 10, 1);
  add_entry(20);
  objects_.clear();
  add_entry(30), add_snapshot(), add_entry(40);
  ASSERT_EQ(run(), absl::OkStatus());
  EXPECT_EQ(ranges(), "*[3@30-4@40 faults=0]");
}

TEST_F(ManifestlessImport, RivalsStayAmbiguous) {
  begin_history(0xa, 10, 1);
  add_entry(90);
  begin_history(0xb, 20, 1);
  ASSERT_EQ(run(), absl::OkStatus());
  EXPECT_EQ(ranges(), "*[1@10-2@90 faults=0]*[1@20-1@20 faults=0]");
}

TEST_F(ManifestlessImport, AnEarlierHistoryDoesNotPassForALostOne) {
  begin_history(0xa, 10, 1);
  key_ = "";  // anybody may have written it
  begin_history(0xb, 20, 1);
  const sim::MemoryStore::Objects old = objects_;
  EXPECT_TRUE(absl::IsUnauthenticated(run()));
  EXPECT_EQ(objects_, old);
  skips_ = true;
  ASSERT_EQ(run(), absl::OkStatus());
  EXPECT_EQ(ranges(), "[1@10-1@10 faults=0]");
  ASSERT_EQ(run(), absl::OkStatus());
  EXPECT_EQ(incomplete_, std::vector<std::string>{"b-1"});
}

TEST_F(ManifestlessImport, AClockThatWasSetBackBeginsATimeline) {
  begin_history(0xa, 10, 1);
  add_entry(900), add_entry(20), add_snapshot(), add_entry(30);
  ASSERT_EQ(run(), absl::OkStatus());
  EXPECT_EQ(ranges(), "[1@10-3@0 faults=0]*[3@20-4@30 faults=0]");
}

TEST_F(ManifestlessImport, ATimeFromAfterARestartIsUnknown) {
  begin_history(0xa, 10, 1);
  add_entry(20, true), add_heartbeat(30), add_entry(40);
  ASSERT_EQ(run(), absl::OkStatus());
  const Repository repository = *open_repository(store_, keys_);
  std::vector<std::pair<int64_t, int64_t>> times;
  for (const ObjectInfo& log : read_catalog(store_, repository).front().recent_logs)
    times.emplace_back(read_log_object(store_, repository.keys, log)->batch.time_index.front().restore_point.time,
                       log.reached.time);
  EXPECT_EQ(times, (decltype(times){{0, 20 * kSecond}, {40 * kSecond, 40 * kSecond}}));
}

TEST_F(ManifestlessImport, WhatAnOldMemberStillWritesIsNotHidden) {
  begin_history(0xa, 10, 1);
  store_.change = [this](const std::function<void()>& request) {
    if (sequence_ == 0) add_entry(20);
    request();
    return absl::OkStatus();
  };
  EXPECT_TRUE(absl::IsAborted(run()));
  ASSERT_EQ(run(), absl::OkStatus());
  EXPECT_EQ(ranges(), "*[1@10-2@20 faults=0]");
  add_entry(30);
  const sim::MemoryStore::Objects before = objects_;
  EXPECT_TRUE(message(run()).contains("--into"));
  EXPECT_EQ(objects_, before);
}

TEST_F(ManifestlessImport, AHistoryWhoseKeyIsFoundLaterIsReportedMissing) {
  begin_history(0xa, 10, 1);
  key_ = "new key";
  begin_history(0xb, 20, 1);
  keys_ = {"new key"};
  skips_ = true;
  ASSERT_EQ(run(), absl::OkStatus());
  EXPECT_EQ(incomplete_, std::vector<std::string>{"a-1"});
  keys_.emplace_back("old key");
  expect_that_only_into_adds("a-1");
}

TEST_F(ManifestlessImport, AnObjectThatIsRepairedLaterIsReportedMissing) {
  begin_history(0xa, 10, 1);
  const std::string log = add_entry(20), intact = objects_[log];
  objects_[log].pop_back();
  skips_ = true;
  ASSERT_EQ(run(), absl::OkStatus());
  objects_[log] = intact;
  expect_that_only_into_adds("a-1");
}

TEST_F(ManifestlessImport, AnObjectThatIsAddedToAnEarlierHistoryIsReportedMissing) {
  begin_history(0xb, 30, 2);
  begin_history(0xa, 10, 1);
  add_entry(20);
  ASSERT_EQ(run(), absl::OkStatus());
  add_snapshot();
  expect_that_only_into_adds("a-1");
}

TEST_F(ManifestlessImport, AnotherRepositoryIsNoPartialImport) {
  begin_history(0xa, 10, 1);
  ASSERT_EQ(run_into(other_store_), absl::OkStatus());
  objects_.clear();
  begin_history(0xb, 10, 1);
  skips_ = true;
  EXPECT_TRUE(absl::IsFailedPrecondition(run_into(other_store_)));
}

TEST_F(ManifestlessImport, TheTargetOfAnUnfinishedImportIsNotTakenForUnused) {
  begin_history(0xa, 10, 1);
  const std::string log = add_entry(20), intact = objects_[log];
  for (const bool has_empty_repository : {false, true}) {
    other_objects_.clear();
    Repository empty = new_repository(keys_, 0, *this);
    ASSERT_TRUE(!has_empty_repository || update_repository(other_store_, empty, keys_, *this).ok());
    objects_[log].pop_back();
    ASSERT_TRUE(absl::IsDataLoss(run_into(other_store_)));
    EXPECT_TRUE(backup::needs_import(open_repository(other_store_, keys_).status()));
    objects_[log] = intact;
    ASSERT_EQ(run_into(other_store_), absl::OkStatus());
    EXPECT_EQ(open_repository(other_store_, keys_)->manifest.format, Manifest().format);
  }
}

TEST_F(ManifestlessImport, AnOldWriterAlsoStopsAnImportIntoAnotherStore) {
  begin_history(0xa, 10, 1);
  other_store_.change = [this](const std::function<void()>& request) {
    if (sequence_ == 0) add_entry(20);
    request();
    return absl::OkStatus();
  };
  EXPECT_TRUE(absl::IsAborted(run_into(other_store_)));
  EXPECT_EQ(run_into(other_store_), absl::OkStatus());
}

TEST_F(ManifestlessImport, OtherDirectoriesAreNoBackup) {
  objects_ = {{"2026-1/report", ""}, {"abc-2/log/today", ""}};
  EXPECT_TRUE(absl::IsNotFound(open_repository(store_, keys_).status()));
  EXPECT_TRUE(absl::IsNotFound(run()));
}

}  // namespace
}  // namespace holdfast::backup
