// Tests the objects and the manifest of a repository, and the pure functions that choose among them.
#include <gtest/gtest.h>

#include "backup/catalog.h"
#include "backup/ownership.h"
#include "base/errors.h"
#include "base/random.h"
#include "sim/memory_store.h"

namespace holdfast::backup {
namespace {

using namespace std::chrono_literals;

class StoredObjects : public ::testing::Test, protected env::SecretRandom {
 protected:
  void fill(void* bytes, size_t size) override {
    for (char& each : std::span(static_cast<char*>(bytes), size)) each = static_cast<char>(random_.below(256));
  }
  Repository create(const UserKeys& keys) {
    Repository repository = new_repository(keys, 0, *this);
    repository.manifest.timelines.push_back({"1-00000000"});
    EXPECT_TRUE(update_repository(store_, repository, keys, *this).ok());
    return repository;
  }
  std::string write(const RepositoryKeys& keys) {
    ObjectInfo object{.timeline = "1-00000000"};
    object.choose_name(keys, *this);
    ObjectWriter writer = *ObjectWriter::create(store_, keys, object.name, *this);
    EXPECT_TRUE(writer.write_frame("payload").ok() && writer.finish().ok());
    return object.name;
  }

  Random random_{1};
  sim::MemoryStore::Objects objects_;
  sim::MemoryStore store_{objects_};
};

TEST_F(StoredObjects, EachFlippedBitAndEachCutIsFound) {
  for (const UserKeys& user : {UserKeys(), UserKeys{"secret"}}) {
    const RepositoryKeys keys = new_repository(user, 0, *this).keys;
    const std::string name = write(keys), intact = objects_[name];
    ASSERT_TRUE(ObjectReader::check(store_, keys, name).ok());
    for (size_t bit = 0; bit < 8 * intact.size(); ++bit) {
      std::string& bytes = objects_[name] = intact;
      bytes[bit / 8] = static_cast<char>(bytes[bit / 8] ^ 1 << bit % 8);
      EXPECT_TRUE(absl::IsDataLoss(ObjectReader::check(store_, keys, name).status())) << bit;
      bytes.resize(bit / 8);
      EXPECT_TRUE(absl::IsDataLoss(ObjectReader::check(store_, keys, name).status())) << bit;
    }
    objects_[name] = objects_[write(keys)];
    EXPECT_FALSE(ObjectReader::check(store_, keys, name).ok());
    objects_[name] = objects_[write({keys.names})];
    EXPECT_FALSE(ObjectReader::check(store_, keys, name).ok());
  }
}

TEST_F(StoredObjects, ANewKeyOpensThePastButTheOldOneNotTheFuture) {
  Repository repository = create({"old"});
  const std::string past = write(repository.keys);
  rotate_key(repository, {"new"}, *this);
  ASSERT_TRUE(update_repository(store_, repository, {"new"}, *this).ok());
  EXPECT_TRUE(ObjectReader::check(store_, open_repository(store_, {"new"})->keys, past).ok());
  EXPECT_TRUE(absl::IsUnauthenticated(open_repository(store_, {"old"}).status()));
  EXPECT_TRUE(absl::IsUnauthenticated(open_repository(store_, {}).status()));
  const RepositoryKeys old = open_repository(store_, {"old"}, Trust::readable)->keys;
  EXPECT_TRUE(absl::IsUnauthenticated(ObjectReader::check(store_, old, write(repository.keys)).status()));
}

TEST_F(StoredObjects, AKeyThatHadAByteOrderMarkOpensWithoutItAndCanBeRotated) {
  const std::string name = write(create({"\ufeffsecret"}).keys);
  Repository repository = open_repository(store_, {"secret"}).value();
  ASSERT_TRUE(update_repository(store_, repository, {"secret"}, *this).ok());
  EXPECT_TRUE(open_repository(store_, {"\ufeffsecret"}).ok()) << "members that aren't upgraded yet";
  rotate_key(repository, {"secret"}, *this);
  ASSERT_TRUE(update_repository(store_, repository, {"secret"}, *this).ok());
  EXPECT_TRUE(ObjectReader::check(store_, open_repository(store_, {"secret"})->keys, name).ok());
}

TEST_F(StoredObjects, ForgedManifestsAreIgnoredAndLostOnesHaveACopy) {
  const Manifest real = create({"key"}).manifest;
  for (const UserKeys& keys : {UserKeys(), UserKeys{"guess"}}) {
    Repository forged = new_repository(keys, 0, *this);
    forged.highest_generation = UINT64_MAX;
    ASSERT_TRUE(update_repository(store_, forged, keys, *this).ok());
  }
  EXPECT_TRUE(open_repository(store_, {"key"})->manifest == real);
  std::erase_if(objects_, [](const auto& each) { return each.first.starts_with(kManifestDirectory); });
  EXPECT_TRUE(open_repository(store_, {"key"})->manifest == real);
  EXPECT_TRUE(open_repository(store_, {"key"})->is_unsettled);
}

// The rival runs between any two requests. If it has stalled a write, that arrives afterwards.
TEST_F(StoredObjects, NoSuccessfulUpdateIsLost) {
  for (int step = 0; step < 7; ++step) {
    objects_.clear();
    Repository own = create({});
    sim::MemoryStore slow(objects_);
    absl::Status rival_status;
    slow.before_read = [&, left = step](const std::string&) mutable {
      if (left-- != 0) return absl::OkStatus();
      Repository rival = *open_repository(store_, {});
      ++rival.manifest.day;
      rival_status = update_repository(store_, rival, {}, *this);
      return absl::OkStatus();
    };
    slow.change = [&](const std::function<void()>& request) {
      absl::Status status = slow.before_read("");
      request();
      return status;
    };
    own.manifest.retention = 1h;
    const bool has_succeeded = update_repository(slow, own, {}, *this).ok();
    const Manifest result = open_repository(store_, {})->manifest;
    EXPECT_TRUE(rival_status.ok() && result.day == 1) << step;
    EXPECT_TRUE(!has_succeeded || result.retention == 1h) << step;
  }
}

TEST_F(StoredObjects, ManifestsThatCantBeReadAreNotLost) {
  create({});
  for (auto& [name, bytes] : objects_)
    if (name.starts_with(kManifestDirectory)) bytes.clear();
  store_.before_read = [](const std::string& name) {
    return name.starts_with("1-") ? absl::PermissionDeniedError("denied") : absl::OkStatus();
  };
  EXPECT_EQ(message(open_repository(store_, {}, Trust::readable).status()), "denied");
}

TEST(BackupOwnership, AGapWaitsLongerForAPeerThatCanCloseIt) {
  const Manifest manifest{.id = 1, .timelines = {{"1-00000000"}}};
  const auto decide = [&](env::Duration silence, bool peer_has_entries) {
    return decide_ownership(manifest, {.record = {.repository = 1, .timeline = "1-00000000"},
                                       .self = {.interval = 1s},
                                       .matches = {{"1-00000000", Match::unknown}},
                                       .is_current = true,
                                       .silence = silence,
                                       .peer_has_entries = peer_has_entries})
        .action;
  };
  EXPECT_EQ(decide(12s, false), OwnershipDecision::Action::succeed);
  EXPECT_EQ(decide(47s, true), OwnershipDecision::Action::wait);
  EXPECT_EQ(decide(48s, true), OwnershipDecision::Action::succeed);
}

TEST(BackupCatalog, AChainSkipsOverlapsAndEndsAtAGap) {
  Objects logs;
  for (const auto& [after, end] : {std::pair(0, 3), {3, 4}, {3, 6}, {4, 8}, {6, 9}, {10, 12}})
    logs.push_back({.after = Index(after), .end = {Index(end)}});
  std::vector<uint64_t> ends;
  for (const ObjectInfo& each : chain_after(logs, Index(1))) ends.push_back(each.end.index.value);
  EXPECT_EQ(ends, (std::vector<uint64_t>{3, 6, 9}));
  EXPECT_EQ(end_of_chain(logs, Index(11)), Index(12));
}

TEST(BackupCatalog, ExpiryNeedsBothClocks) {
  Objects snapshots;
  for (const int64_t time : {10, 20, 30, 40}) snapshots.push_back({.reached = {time}, .uptime = env::Duration(time)});
  EXPECT_EQ(oldest_needed_snapshot(snapshots, {45, 45ns}, 25ns), &snapshots[1]);
  EXPECT_EQ(oldest_needed_snapshot(snapshots, {999, 44ns}, 25ns), &snapshots[0]);
  EXPECT_EQ(oldest_needed_snapshot(snapshots, {44, 999ns}, 25ns), &snapshots[0]);
  EXPECT_EQ(oldest_needed_snapshot(snapshots, {999, 999ns}, 25ns), &snapshots[2]);
  EXPECT_EQ(oldest_needed_snapshot(snapshots, {0, 999ns}, 25ns), nullptr);
  EXPECT_EQ(oldest_needed_snapshot(snapshots, {999, 999ns}, {}), nullptr);
}

}  // namespace
}  // namespace holdfast::backup
