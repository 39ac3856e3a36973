// Tests which keys undo() writes, where it takes their old values from, and what it does if others write meanwhile.
#include "history/undo.h"

#include "history/all_keys.h"
#include "history/undo_writer.h"
#include "test/foundation/kubernetes/stored_objects.h"
#include "test/operations/history/fake_cluster.h"

namespace holdfast::history {
namespace {

using enum absl::StatusCode;
using testing::ElementsAre;
using testing::HasSubstr;
using testing::Pair;

struct Undo : PastTest {
  absl::Status go_back(const backup::RestoreTarget& target) {
    ASSIGN_OR_RETURN(KeysAtRevision past, KeysAtRevision::current(sources, options.first_key()));
    RETURN_IF_ERROR(past.go_back(target));
    return undo(sources, past, options);
  }
  absl::Status back_to(int64_t revision) { return go_back({.revision = Revision(revision)}); }

  UndoOptions options{.selection = {.prefixes = {"/a/"}}};
};

TEST(KeySelection, NestedRangesAreReadOnce) {
  const KeySelection selection{{"/a/x", "/k"}, {"/a/", "/a/b/"}, {"/p/*/c"}};
  EXPECT_THAT(selection.ranges(),
              ElementsAre(Pair("/a/", "/a0"), Pair("/k", std::string("/k\0", 3)), Pair("/p/", "/p0")));
  EXPECT_TRUE(selection.contains("/p/b/c"));
  EXPECT_FALSE(selection.contains("/p/b/b/c"));
  EXPECT_FALSE(selection.contains(std::string("/p/b/c\0d", 8)));
}

TEST_F(Undo, ContradictingOptionsAreRefused) {
  EXPECT_EQ(options.check(), absl::OkStatus());
  for (const UndoOptions& bad :
       std::vector<UndoOptions>{{},
                                {.selection = {.keys = {""}}},
                                {.selection = {{"a"}}, .name_space = "shop"},
                                {.selection = {{"a"}}, .only_deleted = true, .deletes_new = true},
                                {.name_space = "shop", .detaches = true}})
    EXPECT_THAT(bad.check(), Fails(kInvalidArgument, ""));
}

TEST_F(Undo, ChangedAndNewKeysNeedTheirOptions) {
  for (const char* key : {"/a/changed", "/a/deleted", "/b"}) cluster.write(key, "old");
  for (const char* key : {"/a/changed", "/a/new", "/b"}) cluster.write(key, "new");
  cluster.write("/a/deleted", std::nullopt);
  options.only_deleted = true;
  EXPECT_EQ(back_to(4), absl::OkStatus());
  EXPECT_THAT(cluster.values(), ElementsAre(Pair("/a/changed", "new"), Pair("/a/deleted", "old"), Pair("/a/new", "new"),
                                            Pair("/b", "new")));
  options.only_deleted = false;
  EXPECT_EQ(back_to(4), absl::OkStatus());
  EXPECT_THAT(cluster.values(), ElementsAre(Pair("/a/changed", "old"), Pair("/a/deleted", "old"), Pair("/a/new", "new"),
                                            Pair("/b", "new")));
  options.deletes_new = true;
  EXPECT_EQ(back_to(4), absl::OkStatus());
  EXPECT_THAT(cluster.values(), ElementsAre(Pair("/a/changed", "old"), Pair("/a/deleted", "old"), Pair("/b", "new")));
}

TEST_F(Undo, AnEmptyPrefixRestoresAllKeys) {
  for (const std::string& key : {std::string(1, '\0'), std::string("/a"), std::string("\xff\xff")})
    cluster.write(key, "old");
  for (int i = 0; i < 450; ++i) cluster.change("/b/" + std::to_string(i), "old", 0);
  const auto before = cluster.values();
  for (const KeySelection& all : {KeySelection{.prefixes = {""}}, {.keys = {"/a"}, .prefixes = {"/b", ""}}}) {
    cluster.states.emplace_back();
    options.selection = all;
    ASSERT_EQ(options.check(), absl::OkStatus());
    EXPECT_EQ(back_to(4), absl::OkStatus());
    EXPECT_EQ(cluster.values(), before);
  }
}

TEST_F(Undo, EverySpellingOfAllKeysIsRecognized) {
  const std::string zero(1, '\0');
  for (const char* key : {"/a/1", "/a/2", "/b"}) cluster.write(key, "v");
  using Range = std::pair<std::string, std::string>;
  for (const auto& [key, end] : {Range(zero, zero), {"\x01", zero}, {"/", "0"}, {"/a", zero}, {" ", "\xff"}})
    EXPECT_TRUE(covers_all_keys(cluster, key, end)) << key;
  for (const auto& [key, end] : {Range("/a/1", ""), {"/a/", "/a0"}, {"/b", zero}, {" ", "/b"}, {"x", "y"}, {"", "z"}})
    EXPECT_FALSE(covers_all_keys(cluster, key, end)) << key;
}

TEST_F(Undo, NoFlagAppliesTheBackupThroughAProxy) {
  for (int i = 0; i < 8; ++i) cluster.write("/a/1", "new");
  cluster.compacted = 9;
  add_backup();
  sources.endpoint = "proxy";
  sources.endpoints = {"proxy", "m1"};
  for (const char* timeline : {"", "1-0000000a"}) {
    sources.timeline = timeline;
    EXPECT_THAT(back_to(2), Fails(kFailedPrecondition, "can't be used through proxy"));
  }
  EXPECT_THAT(stored.restored_from, ElementsAre());
  EXPECT_EQ(cluster.revision(), 9);
}

TEST_F(Undo, NothingIsWrittenWithoutConfirmation) {
  cluster.write("/a/1", "old");
  cluster.write("/a/1", "new");
  dialog.agrees = false;
  EXPECT_THAT(back_to(2), Fails(kCancelled, ""));
  options.dry_run = options.yes = true;
  EXPECT_EQ(back_to(2), absl::OkStatus());
  EXPECT_EQ(cluster.revision(), 3);
}

TEST_F(Undo, AKeyWhoseLeaseIsGoneIsSkippedOrDetached) {
  cluster.leases = {7};
  cluster.write("/a/alive", "old", 7);
  cluster.write("/a/expired", "old", 8);
  for (const char* key : {"/a/alive", "/a/expired"}) cluster.write(key, std::nullopt);
  EXPECT_EQ(back_to(3), absl::OkStatus());
  EXPECT_THAT(cluster.values(), ElementsAre(Pair("/a/alive", "old")));
  options.detaches = true;
  EXPECT_EQ(back_to(3), absl::OkStatus());
  EXPECT_EQ(cluster.states.back().at("/a/alive").lease(), 7);
  EXPECT_EQ(cluster.states.back().at("/a/expired").lease(), 0);
}

TEST_F(Undo, OnlyAKeyThatHasChangedMeanwhileIsLeft) {
  cluster.write("/b", "");
  for (int i = 0; i < 250; ++i) cluster.change("/a/" + std::to_string(i), "old", 0);
  cluster.write("/b", "");
  cluster.states.back().clear();
  dialog.on_question = [&] { cluster.write("/a/7", "newer"); };
  EXPECT_THAT(back_to(2), Fails(kAborted, "1 of 250 keys were left"));
  EXPECT_EQ(cluster.values().size(), 250u);
  EXPECT_EQ(cluster.values().at("/a/7"), "newer");
  EXPECT_EQ(std::ranges::max(cluster.batches), 100);
}

TEST_F(Undo, TransactionsKeepFamiliesTogetherAndStagesApart) {
  std::vector<UndoWrite> writes(103);
  for (size_t i = 0; i < writes.size(); ++i)
    writes[i] = {.key = std::to_string(i), .value = "v", .stage = i == 102, .joins_previous = i > 98};
  EXPECT_EQ(commit_undo(cluster, dialog, writes, "").value(), 0u);
  EXPECT_THAT(cluster.batches, ElementsAre(98, 4, 1));
  EXPECT_EQ(dialog.pauses, 1);
}

TEST_F(Undo, EachConflictModeHasItsEffect) {
  using enum UndoWrite::OnConflict;
  cluster.write("taken", "theirs");
  const auto commit = [&](UndoWrite::OnConflict mode) {
    const UndoWrite writes[] = {{.key = "taken", .value = "ours", .on_conflict = mode},
                                {.key = "later", .value = "", .on_conflict = overwrite, .stage = 1}};
    return commit_undo(cluster, dialog, writes, "--resume");
  };
  EXPECT_THAT(commit(stop), Fails(kAborted, "changed meanwhile"));
  EXPECT_THAT(commit(report), Fails(kAborted, "may depend on those that were left"));
  EXPECT_THAT(cluster.values(), ElementsAre(Pair("taken", "theirs")));
  EXPECT_EQ(commit(ignore).value(), 0u);
  EXPECT_THAT(cluster.values(), ElementsAre(Pair("later", ""), Pair("taken", "theirs")));
  EXPECT_EQ(commit(overwrite).value(), 0u);
  EXPECT_EQ(cluster.values().at("taken"), "ours");
  cluster.txn_error = error(EtcdError::no_space);
  EXPECT_THAT(commit(overwrite), Fails(kAborted, "--resume.\nFirst raise the quota"));
}

TEST_F(Undo, ATimeNeedsAMemberThatKnowsItsRevision) {
  cluster.write("/a/1", "old");
  cluster.write("/a/1", "new");
  EXPECT_THAT(go_back({.time = 1}), Fails(kNotFound, "ask all members with --cluster"));
  cluster.clocks["m1"].set_revision(2);
  EXPECT_EQ(go_back({.time = 1}), absl::OkStatus());
  EXPECT_EQ(cluster.values().at("/a/1"), "old");
  EXPECT_THAT(back_to(99), Fails(kOutOfRange, "future revision"));
}

TEST_F(Undo, ACompactedRevisionComesOnlyFromTheClustersOwnPast) {
  for (int i = 0; i < 8; ++i) cluster.write("/a/1", "new");
  cluster.compacted = 9;
  EXPECT_THAT(back_to(2), Fails(kNotFound, "revision 2 is compacted"));
  add_backup();
  stored.restore = [&](const backup::RestoreTarget& target, const auto&) {
    return backup::Restored{make_database(root.file(std::to_string(stored.restored_from.size())), {"/a/1"}),
                            {0, target.revision.value_or(Revision())}};
  };
  EXPECT_THAT(back_to(4), Fails(kFailedPrecondition, "after this cluster branched"));
  stored.catalog[1].info.parent.clear();
  EXPECT_THAT(back_to(2), Fails(kFailedPrecondition, "isn't known to belong to this cluster"));
  EXPECT_EQ(cluster.values().at("/a/1"), "new");
  sources.timeline = "1-0000000a";
  EXPECT_EQ(back_to(2), absl::OkStatus());
  EXPECT_EQ(cluster.values().at("/a/1"), "old");
  EXPECT_THAT(dialog.printed, HasSubstr("--to-revision=2 --timeline=1-0000000a"));
}

TEST_F(Undo, ANamespaceReturnsAsItWasBeforeItsDeletionBegan) {
  const std::string name_space = "/registry/namespaces/shop", map = "/registry/configmaps/shop/a",
                    other = "/registry/configmaps/shop2/a";
  for (const std::string& key : {name_space, map, other}) cluster.write(key, kubernetes::stored({key}));
  cluster.write(name_space, kubernetes::stored({.uid = name_space, .is_terminating = true}));
  for (const std::string& key : {map, other, name_space}) cluster.write(key, std::nullopt);
  options = {.name_space = "shop"};
  EXPECT_EQ(back_to(6), absl::OkStatus());
  EXPECT_THAT(cluster.values(),
              ElementsAre(Pair(map, kubernetes::stored({map})), Pair(name_space, kubernetes::stored({name_space}))));

  cluster.write(map, std::nullopt);
  dialog.on_pause = [&](env::Duration) { cluster.write(map, std::nullopt); };
  EXPECT_THAT(back_to(4), Fails(kAborted, "only partly restored"));
  EXPECT_THAT(dialog.printed, HasSubstr("it is missing"));
}

}  // namespace
}  // namespace holdfast::history
