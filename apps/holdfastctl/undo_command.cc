// `holdfastctl undo` reverts the keys under some prefixes to an earlier state, using ordinary transactions.
#include <algorithm>
#include <cstdlib>
#include <map>
#include <optional>
#include <span>

#include "apps/holdfastctl/cluster_report.h"
#include "apps/holdfastctl/ctl_commands.h"
#include "apps/offline/backup_commands.h"
#include "base/errors.h"
#include "base/text.h"
#include "client/key_prefix.h"
#include "fmt/format.h"
#include "limits/prefix_rules.h"

namespace holdfast::ctl {

namespace {

constexpr std::string_view kNoSpaceAdvice =
    "\nFirst raise the quota or the prefix's limit (see `holdfastctl doctor`). Don't compact beyond that revision:\n"
    "afterwards only a backup has the old values.";

struct UndoOptions {
  utl::BackupAccess backup;
  std::vector<std::string> prefixes;
  bool yes = false, dry_run = false, only_deleted = false, detaches = false;
};

// Walks over a range, one page at a time.
class PageCursor {
 public:
  // Returns some of the pairs from this key on; none only at the end.
  using ReadPage = std::function<std::vector<mvcc::KeyValue>(const std::string& from)>;
  PageCursor(ReadPage read, const std::string& first) : read_(std::move(read)), page_(read_(first)) {}

  const mvcc::KeyValue* get() const { return page_.empty() ? nullptr : &page_[at_]; }
  void advance() {
    if (++at_ < page_.size()) return;
    page_ = read_(page_.back().key + '\0');
    at_ = 0;
  }

 private:
  const ReadPage read_;
  std::vector<mvcc::KeyValue> page_;
  size_t at_ = 0;
};

class Undo {
 public:
  Undo(CommandContext& session, UndoOptions& options) : session_(session), options_(options) {}

  void run() {
    std::vector<std::string> prefixes = options_.prefixes;
    std::ranges::sort(prefixes);
    if (prefixes.empty() || prefixes.front().empty()) refuse_arguments("undo needs a --prefix that isn't empty");
    find_past();
    now_ = session_.value(probe(0)).header().revision();
    std::optional<std::string> covered;
    for (const std::string& prefix : prefixes)
      if (!covered || !prefix.starts_with(*covered)) compare_range(covered.emplace(prefix));
    restored_.machine.reset();
    summarize();
    if (changes_.empty() || options_.dry_run) return;
    if (!options_.yes) cli::confirm("Make these changes?");
    write(fmt::format("If this is interrupted, run the command with {}.\n", fixed_target_));
    commit_all();
  }

 private:
  static constexpr int64_t kPagePairs = 200;
  static constexpr size_t kShownMax = 30;  // of each kind
  // Well below the server's default limits.
  static constexpr size_t kBatchChanges = 100, kBatchBytes = 512 << 10;

  struct Change {
    std::string key;
    std::optional<std::string> value;  // empty: delete
    LeaseId lease;
    Revision seen;  // the key's mod_revision when the change was shown
  };

  absl::StatusOr<pb::RangeResponse> probe(int64_t revision) {
    pb::RangeRequest range;
    range.set_key(options_.prefixes.front());
    range.set_revision(revision);
    range.set_count_only(true);
    return session_.client().call(range, session_.short_call());
  }

  // Takes the earliest revision, because that of a member with a slow clock may contain the mistake.
  holdfastpb::RevisionAtResponse query_members(int64_t time) {
    holdfastpb::RevisionAtRequest request;
    request.set_unix_time_ns(time);
    holdfastpb::RevisionAtResponse best;
    for (const std::string& endpoint : session_.endpoints(false)) {
      const auto response = session_.client().call(request, session_.short_call(endpoint));
      if (!response.ok()) {
        if (!absl::IsUnimplemented(response.status()))
          fmt::print(stderr, "warning: {}: {}\n", endpoint, error_text(response.status()));
        continue;
      }
      if (response->revision() != 0 && (best.revision() == 0 || response->revision() < best.revision()))
        best.set_revision(response->revision());
      if (!response->backup_history().empty()) best.set_backup_history(response->backup_history());
    }
    return best;
  }

  void find_past() {
    const backup::RestoreTarget target = options_.backup.target();
    if (target.is_latest()) refuse_arguments("undo needs --to-time or --to-revision");
    if (target.time > options_.backup.console.clock.unix_nanoseconds()) refuse_arguments("--to-time is in the future");
    const ClusterId cluster(session_.value(probe(0)).header().cluster_id());
    const holdfastpb::RevisionAtResponse known = query_members(target.time.value_or(0));
    past_ = target.revision.value_or(Revision(known.revision())).value;
    fixed_target_ = fmt::format("--to-revision={}", past_);
    std::string why = "no endpoint remembers its revision at that time";
    if (!options_.backup.timeline.empty()) {
      why = "--history names a part of a backup";
    } else if (past_ != 0) {
      const absl::Status status = probe(past_).status();
      if (status.ok())
        return write(fmt::format("Going back to revision {}{}, from the cluster's history.\n", past_,
                                 target.time ? ", which was current up to a second before that time" : ""));
      if (!is(status, EtcdError::compacted)) session_.fail(status);
      why = fmt::format("revision {} is compacted", past_);
    }
    if (options_.backup.url.empty())
      throw cli::Exit{cli::kExitError, why, "Name the cluster's backup with --backup-url."};
    restore(target, cluster, known.backup_history());
  }

  // Right after a mistake, the restore point before it may not be uploaded yet.
  backup::Catalog wait_for_backup(const backup::RestoreTarget& target, const std::string& current) {
    constexpr int kSecondsMax = 30;
    const auto is_behind = [&](const backup::StoredTimeline& each) {
      return each.id.text() == current && each.head && !target.is_reached_at(each.head->reached);
    };
    for (int seconds = 0;; ++seconds) {
      backup::Catalog catalog = options_.backup.read_catalog();
      if (seconds == kSecondsMax || std::ranges::none_of(catalog, is_behind)) return catalog;
      if (seconds == 0) fmt::print(stderr, "Waiting for the backup to reach that moment.\n");
      wait_for(std::chrono::seconds(1));
    }
  }

  void restore(const backup::RestoreTarget& target, ClusterId cluster, const std::string& current) {
    utl::BackupAccess& access = options_.backup;
    const backup::Catalog catalog = wait_for_backup(target, access.timeline.empty() ? current : "");
    auto chosen = backup::choose_timeline(catalog, access.timeline.empty() ? current : access.timeline, target);
    if (!chosen.ok()) chosen = backup::choose_timeline(catalog, access.timeline, target);
    const backup::StoredTimeline& timeline = *utl::expect_value(chosen);
    const std::string name = timeline.id.text();
    // Two clusters with the same flags have the same ID.
    if (access.timeline.empty() && (timeline.id.cluster != cluster || name != current))
      throw cli::Exit{cli::kExitError,
                      fmt::format("that moment is in {}, which this cluster isn't known to write", name),
                      fmt::format("If it is this cluster's past, add --history={}.", name)};
    const char* const temporary = std::getenv("TMPDIR");
    const utl::ScratchDirectory directory(access.console.files,
                                          temporary != nullptr && *temporary != 0 ? temporary : "/tmp");
    restored_ = utl::expect_value(backup::restore(access.reader(), access.place(directory), timeline, target));
    fixed_target_ = fmt::format("--to-revision={} --history={}", restored_.restore_point.revision.value, name);
    write(fmt::format("Going back to {}, from the backup {}.\n", restored_.restore_point.text(), name));
  }

  std::vector<mvcc::KeyValue> read_cluster(const std::string& from, const std::string& end, int64_t revision) {
    pb::RangeRequest range;
    range.set_key(from);
    range.set_range_end(end);
    range.set_revision(revision);
    range.set_limit(kPagePairs);
    const pb::RangeResponse page = session_.call(range);
    std::vector<mvcc::KeyValue> pairs;
    for (const auto& kv : page.kvs())
      pairs.push_back({.key = kv.key(),
                       .value = kv.value(),
                       .mod_revision = Revision(kv.mod_revision()),
                       .lease = LeaseId(kv.lease())});
    return pairs;
  }

  void compare_range(const std::string& prefix) {
    const std::string end = client::prefix_end(prefix);
    PageCursor present([&](const std::string& from) { return read_cluster(from, end, now_); }, prefix);
    PageCursor past(
        [&](const std::string& from) {
          if (restored_.machine == nullptr) return read_cluster(from, end, past_);
          return utl::expect_value(restored_.machine->store().read().range(
                                       from, end, {.limit = kPagePairs, .count = mvcc::Count::up_to_limit}))
              .pairs;
        },
        prefix);
    while (past.get() != nullptr || present.get() != nullptr) {
      const mvcc::KeyValue *was = past.get(), *is = present.get();
      if (was != nullptr && is != nullptr && was->key != is->key) (was->key < is->key ? is : was) = nullptr;
      if (is == nullptr || !options_.only_deleted) plan(was, is);
      if (was != nullptr) past.advance();
      if (is != nullptr) present.advance();
    }
  }

  bool exists(LeaseId lease) {
    const auto [known, is_new] = leases_.try_emplace(lease);
    if (is_new) {
      pb::LeaseTimeToLiveRequest request;
      request.set_id(lease.value);
      known->second = session_.call(request).ttl() >= 0;
    }
    return known->second;
  }

  void plan(const mvcc::KeyValue* was, const mvcc::KeyValue* is) {
    if (was == nullptr) {
      if (is != nullptr) add("delete", {is->key, std::nullopt, {}, is->mod_revision});
      return;
    }
    const bool has_value = is != nullptr && is->value == was->value;
    if (has_value && is->lease == was->lease) return;
    Change change{was->key, was->value, was->lease, is != nullptr ? is->mod_revision : Revision(0)};
    if (!was->lease || exists(was->lease)) return add(is != nullptr ? "revert" : "restore", std::move(change));
    if (has_value) return;
    if (!options_.detaches) return show("skip", was->key);
    change.lease = {};
    add("detach", std::move(change));
  }

  void add(const std::string& action, Change change) {
    show(action, change.key);
    changes_.push_back(std::move(change));
  }

  void show(const std::string& action, const std::string& key) {
    const size_t count = ++counts_[action];
    if (count <= kShownMax || options_.dry_run) write(fmt::format("  {:8}{}\n", action, go_quote(key)));
  }

  void summarize() {
    const std::pair<std::string, std::string_view> kMeanings[] = {
        {"restore", "deleted since then"},
        {"revert", "changed since then; the newer values are overwritten"},
        {"delete", "created since then"},
        {"detach", "their leases are gone; they are written without one, and never expire"},
        {"skip", "their leases are gone; --detach-leases writes them without one"}};
    for (const auto& [action, meaning] : kMeanings)
      if (const size_t count = counts_[action]; count > 0)
        write(fmt::format("Keys to {}: {} ({}){}\n", action, count, meaning,
                          count > kShownMax && !options_.dry_run ? ". --dry-run lists all." : ""));
    if (changes_.empty()) write("Nothing to change.\n");
  }

  void commit_all() {
    for (std::span<const Change> rest = changes_; !rest.empty();) {
      size_t count = 0;
      for (size_t bytes = 0; count < std::min(rest.size(), kBatchChanges) && bytes < kBatchBytes; ++count) {
        const Change& change = rest[count];
        bytes += 2 * change.key.size() + (change.value ? change.value->size() : 0);
      }
      commit(rest.first(count));
      rest = rest.subspan(count);
    }
    write(fmt::format("Keys changed: {}\n", committed_));
    if (committed_ < changes_.size())
      throw cli::Exit{cli::kExitError,
                      fmt::format("{} of {} keys were left as they are", changes_.size() - committed_, changes_.size()),
                      fmt::format("To see what still differs, run the command with {}.", fixed_target_)};
  }

  // Bisects a rejected batch until the offending keys are isolated.
  void commit(std::span<const Change> batch) {
    pb::TxnRequest txn;
    for (const Change& change : batch) {
      pb::Compare& compare = *txn.add_compare();
      compare.set_key(change.key);
      compare.set_target(pb::Compare::MOD);
      compare.set_mod_revision(change.seen.value);
      if (!change.value) {
        txn.add_success()->mutable_request_delete_range()->set_key(change.key);
        continue;
      }
      pb::PutRequest& put = *txn.add_success()->mutable_request_put();
      put.set_key(change.key);
      put.set_value(*change.value);
      put.set_lease(change.lease.value);
    }
    const auto response = session_.client().call(txn, session_.short_call());
    const absl::Status& status = response.status();
    if (response.ok() && response->succeeded()) {
      committed_ += batch.size();
    } else if (!response.ok() && !absl::IsInvalidArgument(status) && !is(status, EtcdError::lease_not_found) &&
               message(status).find("larger than max") == std::string_view::npos) {
      throw cli::Exit{
          cli::kExitError, error_text(status),
          fmt::format("At least {} of {} keys are changed. For the rest, run the command with {}.{}", committed_,
                      changes_.size(), fixed_target_,
                      is(status, EtcdError::no_space) || limits::is_quota_refusal(status) ? kNoSpaceAdvice : "")};
    } else if (batch.size() > 1) {
      commit(batch.first(batch.size() / 2));
      commit(batch.subspan(batch.size() / 2));
    } else {
      write(fmt::format("  left    {}: {}\n", go_quote(batch.front().key),
                        response.ok() ? "it has changed meanwhile" : message(status)));
    }
  }

  CommandContext& session_;
  UndoOptions& options_;
  std::string fixed_target_;  // flags that name the same restore point later
  int64_t past_ = 0, now_ = 0;
  backup::Restored restored_;  // holds the earlier state, unless the cluster still has it
  std::map<LeaseId, bool> leases_;
  std::map<std::string, size_t> counts_;  // by action
  std::vector<Change> changes_;
  size_t committed_ = 0;
};

}  // namespace

cli::Command undo_command(CommandContext& session) {
  const auto options = std::make_shared<UndoOptions>();  // shared by the flags and the function
  cli::Command command{
      .usage = "undo --prefix <prefix> --to-time <time>",
      .summary = "Put the keys under a prefix back as they were",
      .description =
          "Put the keys under a prefix back as they were, from the cluster's history or, if that is compacted,\n"
          "from its backup, which is restored in $TMPDIR. Shows the changes and asks first. They are ordinary\n"
          "writes, in several transactions; a key that changes meanwhile is left alone.",
      .group = kKeyValueGroup,
      .flags = {{"prefix", &options->prefixes, "`PREFIX` of the keys; may be given several times"},
                {"only-deleted", &options->only_deleted, "bring deleted keys back, and leave all others"},
                {"detach-leases", &options->detaches,
                 "write keys whose lease is gone without one, instead of skipping them"},
                {"dry-run", &options->dry_run, "list all changes, and make none"},
                {"yes", &options->yes, "don't ask"}},
      .run = [&session, options](const cli::Arguments& arguments) {
        if (!arguments.empty()) refuse_arguments("undo takes no arguments; name the keys with --prefix");
        Undo(session, *options).run();
      }};
  command.flags.front().splits_at_commas = false;
  for (const auto& flags : {options->backup.target_flags(), options->backup.store_flags()})
    command.flags.insert(command.flags.end(), flags.begin(), flags.end());
  return command;
}

}  // namespace holdfast::ctl
