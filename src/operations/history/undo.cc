// `holdfastctl undo` reverts keys or a Kubernetes namespace to an earlier state, using ordinary transactions.
#include <fnmatch.h>

#include <algorithm>
#include <map>
#include <set>

#include "apps/holdfastctl/ctl_commands.h"
#include "base/errors.h"
#include "base/text.h"
#include "client/key_prefix.h"
#include "fmt/format.h"
#include "history/cluster_past.h"
#include "history/namespace_plan.h"
#include "history/undo_writer.h"
#include "kubernetes/kubernetes_object.h"
#include "kubernetes/object_keys.h"

namespace holdfast::ctl {

namespace {

struct KeySelection {
  std::vector<std::string> keys, prefixes, patterns;

  bool contains(const std::string& key) const {
    const auto matches = [&](const std::string& pattern) {
      return !key.contains('\0') && fnmatch(pattern.c_str(), key.c_str(), FNM_PATHNAME) == 0;
    };
    return std::ranges::count(keys, key) != 0 || std::ranges::any_of(patterns, matches) ||
           std::ranges::any_of(prefixes, [&](const std::string& prefix) { return key.starts_with(prefix); });
  }

  // Returns the start and the end of disjoint ranges that cover the selection.
  std::map<std::string, std::string> ranges() const {
    std::vector<std::string> starts = prefixes;
    for (const std::string& pattern : patterns) starts.push_back(pattern.substr(0, pattern.find_first_of("*?[\\")));
    std::map<std::string, std::string> found;
    for (const std::string& key : keys) found[key] = key + '\0';
    for (const std::string& start : starts) found[start] = client::prefix_end(start);
    for (const std::string& start : starts)
      std::erase_if(found, [&](const auto& range) { return range.first != start && range.first.starts_with(start); });
    return found;
  }
};

struct UndoOptions {
  utl::BackupAccess backup;
  KeySelection selection;
  std::string name_space, root = kubernetes::kDefaultEtcdPrefix;
  bool yes = false, dry_run = false, only_deleted = false, deletes_new = false, detaches = false, cluster = false;

  void check() const {
    const auto ranges = selection.ranges();
    if (ranges.empty() == name_space.empty())
      refuse_arguments("undo needs either --namespace, or any of --exact-key, --prefix and --pattern");
    if (ranges.contains(""))
      refuse_arguments("a key or prefix can't be empty, and a pattern can't begin with a wildcard");
    if (deletes_new && only_deleted) refuse_arguments("specify either --delete-new or --only-deleted");
    if (!name_space.empty() && (deletes_new || detaches))
      refuse_arguments("--namespace can't be combined with --delete-new or --detach-leases");
  }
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

std::string doubtful_time_text(const holdfastpb::RevisionAtResponse& known) {
  std::string why = "no endpoint knows which revision was current at that time";
  if (known.earliest() != 0) why += fmt::format("; revision {} was seen before it", known.earliest());
  if (known.latest() != 0) why += fmt::format("; revision {} was seen after it", known.latest());
  return why;
}

// Reads the keys at one revision, from the cluster or from a restored backup.
class KeysAtRevision {
 public:
  // Begins at the current revision. The user must be allowed to read `probe_key`.
  KeysAtRevision(CommandContext& session, std::string probe_key)
      : session_(session), probe_key_(std::move(probe_key)), revision_(session.value(probe(0)).header().revision()) {}

  // Moves to the restore point that the flags select.
  void go_back(UndoOptions& options) {
    utl::BackupAccess& access = options.backup;
    backup::RestoreTarget target = access.target();
    if (target.is_latest())
      refuse_arguments("undo needs --to-time or --to-revision", "`holdfastctl history` shows when a key has changed.");
    if (target.time > access.console.clock.unix_nanoseconds())
      refuse_arguments("--to-time is in the future, by this machine's clock");
    if (access.is_time_relative())
      write(fmt::format("By this machine's clock, --to-time is {}.\n", utc_text(target.time.value_or(0))));
    if (access.timeline.empty() && (target.time || !access.url.empty()))
      known_ = MemberClocks(session_, options.cluster).query(target.time.value_or(0));
    if (target.time && known_.revision() != 0) {
      target = {.revision = Revision(known_.revision())};
      write(fmt::format("The members had reached revision {} by then. It may lack up to 5 seconds of earlier writes.\n",
                        known_.revision()));
    }
    move_to(target, options);
  }

  // After go_back().
  void move_to(const backup::RestoreTarget& target, UndoOptions& options) {
    utl::BackupAccess& access = options.backup;
    restored_ = {};
    std::string why =
        access.timeline.empty() ? doubtful_time_text(known_) : "--timeline selects a timeline of a backup";
    if (access.timeline.empty() && target.revision) {
      revision_ = target.revision->value;
      const absl::Status status = probe(revision_).status();
      if (status.ok()) return;
      if (!is(status, EtcdError::compacted)) session_.fail(status);
      why = fmt::format("revision {} is compacted", revision_);
    }
    if (access.url.empty())
      throw cli::Exit{cli::kExitError, why,
                      fmt::format("Specify the cluster's backup with --backup-url{}{}.",
                                  target.time && !options.cluster ? ", ask all members with --cluster" : "",
                                  target.time ? ", or find a --to-revision with `holdfastctl history`" : "")};
    restore(access, target, known_.backup_timeline());
  }

  // Prints the restore point, and returns flags that name it later.
  std::string announce() const {
    if (restored_.machine == nullptr) {
      write(fmt::format("Going back to revision {}, from the cluster's history.\n", revision_));
      return fmt::format("--to-revision={}", revision_);
    }
    write(fmt::format("Going back to {}, from the backup {}.\n", restored_.restore_point.text(), timeline_));
    return fmt::format("--to-revision={} --timeline={}", restored_.restore_point.revision.value, timeline_);
  }

  std::vector<mvcc::KeyValue> read(const std::string& from, const std::string& end, int64_t limit) const {
    if (from == end) return {};
    if (restored_.machine != nullptr)
      return utl::expect_value(restored_.machine->store().read().range(
                                   from, end, {.limit = limit, .count = mvcc::Count::up_to_limit}))
          .pairs;
    pb::RangeRequest range;
    range.set_key(from);
    range.set_range_end(end);
    range.set_revision(revision_);
    range.set_limit(limit);
    const pb::RangeResponse page = session_.call(range);
    std::vector<mvcc::KeyValue> pairs;
    for (const auto& kv : page.kvs())
      pairs.push_back({kv.key(), kv.value(), Revision(kv.create_revision()), Revision(kv.mod_revision()), kv.version(),
                       LeaseId(kv.lease())});
    return pairs;
  }

  PageCursor walk(const std::string& first, const std::string& end) const {
    constexpr int64_t kPagePairs = 200;
    return {[this, end](const std::string& from) { return read(from, end, kPagePairs); }, first};
  }

 private:
  absl::StatusOr<pb::RangeResponse> probe(int64_t revision) {
    pb::RangeRequest range;
    range.set_key(probe_key_);
    range.set_revision(revision);
    range.set_count_only(true);
    return session_.client().call(range, session_.short_call());
  }

  void restore(utl::BackupAccess& access, const backup::RestoreTarget& target, const std::string& current) {
    const backup::Catalog catalog = wait_for_backup(access, current, target);
    const std::vector<Ancestor> lineage = lineage_of(catalog, current);
    const auto own = std::ranges::find_if(lineage, [&](const Ancestor& each) {
      return backup::choose_timeline(catalog, each.timeline->info.name, target).ok();
    });
    const backup::StoredTimeline& timeline =
        own != lineage.end() ? *own->timeline
                             : *utl::expect_value(backup::choose_timeline(catalog, access.timeline, target));
    const std::string& name = timeline.info.name;
    const auto refuse = [&](std::string_view why) {
      throw cli::Exit{cli::kExitError, fmt::format("that restore point is in the timeline {}, {}", name, why),
                      fmt::format("To use it anyway, add --timeline={}.", name)};
    };
    if (own == lineage.end() && access.timeline.empty()) refuse("which isn't known to belong to this cluster");
    restored_ = utl::expect_value(access.restore_temporarily(timeline, target, {}));
    if (own != lineage.end() && restored_.restore_point.revision > own->last)
      refuse("after this cluster branched from it");
    timeline_ = name;
  }

  CommandContext& session_;
  const std::string probe_key_;
  int64_t revision_;
  holdfastpb::RevisionAtResponse known_;
  backup::Restored restored_;
  std::string timeline_;  // of restored_
};

// Lists the planned changes, and asks whether to make them.
class UndoPreview {
 public:
  explicit UndoPreview(const UndoOptions& options) : options_(options) {}

  void show(const std::string& action, const std::string& key) {
    if (++counts_[action] <= shown_max(action) || options_.dry_run)
      write(fmt::format("  {:8}{}\n", action, go_quote(key)));
  }

  // Returns whether the writes should be made.
  bool confirm(const std::vector<UndoWrite>& writes, const std::string& warnings = "") {
    const std::pair<std::string, std::string_view> kMeanings[] = {
        {"restore", "deleted since then"},
        {"revert", "changed since then; the newer values are overwritten"},
        {"delete", "created since then"},
        {"keep", "created since then; --delete-new deletes them"},
        {"detach", "their leases are gone; they are written without one, and never expire"},
        {"skip", "their leases are gone; --detach-leases writes them without one"},
        {"update", "reserves the services' node ports"},
        {"adopt", "volume claims get their owners back last"},
        {"omit", "events, pods that their controllers create again, and objects that were being deleted"}};
    for (const UndoWrite& each : writes) show(each.action, each.key);
    for (const auto& [action, meaning] : kMeanings)
      if (const size_t count = counts_[action]; count > 0)
        write(fmt::format("Keys to {}: {} ({}){}\n", action, count, meaning,
                          count > shown_max(action) && !options_.dry_run ? ". --dry-run lists all." : ""));
    write(warnings + (writes.empty() ? "Nothing to change.\n" : ""));
    if (writes.empty() || options_.dry_run) return false;
    if (!options_.yes) cli::confirm("Make these changes?");
    return true;
  }

 private:
  static size_t shown_max(const std::string& action) { return action == "omit" ? 0 : 30; }

  const UndoOptions& options_;
  std::map<std::string, size_t> counts_;  // by action
};

class KeysUndo {
 public:
  KeysUndo(CommandContext& session, UndoOptions& options) : session_(session), options_(options), preview_(options) {}

  void run() {
    const auto ranges = options_.selection.ranges();
    KeysAtRevision past(session_, ranges.begin()->first);
    past.go_back(options_);
    const std::string resume_flags = past.announce();
    const KeysAtRevision present(session_, ranges.begin()->first);
    for (const auto& [first, end] : ranges) compare(past.walk(first, end), present.walk(first, end));
    std::ranges::stable_sort(writes_, {}, &UndoWrite::created);
    if (!preview_.confirm(writes_)) return;
    if (const size_t left = commit_undo(session_, writes_, resume_flags); left > 0)
      throw cli::Exit{cli::kExitError, fmt::format("{} of {} keys were left as they are", left, writes_.size()),
                      fmt::format("To see what still differs, run the command with {}.", resume_flags)};
  }

 private:
  void compare(PageCursor past, PageCursor present) {
    while (past.get() != nullptr || present.get() != nullptr) {
      const mvcc::KeyValue *was = past.get(), *is = present.get();
      if (was != nullptr && is != nullptr && was->key != is->key) (was->key < is->key ? is : was) = nullptr;
      if (was != nullptr)
        plan_old(*was, is);
      else if (is != nullptr)
        plan_new(*is);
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

  void plan_new(const mvcc::KeyValue& is) {
    if (options_.only_deleted || !options_.selection.contains(is.key)) return;
    if (!options_.deletes_new) return preview_.show("keep", is.key);
    writes_.push_back({"delete", is.key, std::nullopt, {}, is.mod_revision, Revision(INT64_MAX)});
  }

  void plan_old(const mvcc::KeyValue& was, const mvcc::KeyValue* is) {
    if ((is != nullptr && options_.only_deleted) || !options_.selection.contains(was.key)) return;
    const bool has_value = is != nullptr && is->value == was.value;
    if (has_value && is->lease == was.lease) return;
    UndoWrite put{is != nullptr ? "revert" : "restore",
                  was.key,
                  was.value,
                  was.lease,
                  is != nullptr ? is->mod_revision : Revision(0),
                  was.create_revision};
    if (was.lease && !exists(was.lease)) {
      if (has_value) return;
      if (!options_.detaches) return preview_.show("skip", was.key);
      put.action = "detach";
      put.lease = {};
    }
    writes_.push_back(std::move(put));
  }

  CommandContext& session_;
  UndoOptions& options_;
  UndoPreview preview_;
  std::map<LeaseId, bool> leases_;
  std::vector<UndoWrite> writes_;
};

class NamespaceUndo {
 public:
  NamespaceUndo(CommandContext& session, UndoOptions& options)
      : session_(session),
        options_(options),
        root_(options.root + (options.root.ends_with('/') ? "" : "/")),
        state_{kubernetes::kNamespacesPrefix + options.name_space, {}} {}

  void run() {
    const std::string resume_flags = read_past();
    NamespacePlan plan = make_plan();
    UndoPreview preview(options_);
    for (const std::string& key : plan.omitted) preview.show("omit", root_ + key);
    for (UndoWrite& each : plan.writes) each.key.insert(0, root_);
    std::string warnings = problems_text(plan);
    if (plan.unreadable > 0)
      warnings += fmt::format(
          "Encrypted or CBOR values: {} (written unchanged; kube-apiserver must still be able to read them)\n",
          plan.unreadable);
    const bool writes = preview.confirm(plan.writes, warnings);
    if (options_.dry_run) return;
    const size_t left = writes ? commit_undo(session_, plan.writes, resume_flags) : 0;
    if (writes || !plan.unbound.empty()) verify(plan);
    if (left > 0 || !plan.problems.empty())
      throw cli::Exit{cli::kExitError, "the namespace is only partly restored",
                      fmt::format("Solve the problems above, and run the command with {}.", resume_flags)};
    write("Verified: the objects exist, their volumes are bound, and no other service has their IPs or ports.\n");
  }

 private:
  // A `name` that ends with a slash is a prefix.
  void load(const KeysAtRevision& keys, const std::string& name, StoredObjects& to) const {
    const std::string first = root_ + name;
    for (PageCursor at = keys.walk(first, name.ends_with('/') ? client::prefix_end(first) : first + '\0');
         at.get() != nullptr; at.advance()) {
      const std::string key = at.get()->key.substr(root_.size());
      (to[key] = *at.get()).key = key;
    }
  }

  // Kubernetes empties a namespace while it is Terminating, so this moves to the revision before that.
  void rewind_deletion(KeysAtRevision& past) {
    for (const std::string key = root_ + state_.key;;) {
      const std::vector<mvcc::KeyValue> found = past.read(key, key + '\0', 1);
      if (found.empty() || !kubernetes::parse_meta(found[0].value).is_terminating) return;
      write(fmt::format("The namespace was already Terminating at revision {}.\n", found[0].mod_revision.value));
      past.move_to({.revision = Revision(found[0].mod_revision.value - 1)}, options_);
    }
  }

  // Jumps from resource to resource, instead of reading all namespaces.
  std::string read_past() {
    KeysAtRevision past(session_, root_);
    past.go_back(options_);
    rewind_deletion(past);
    std::string resume_flags = past.announce();
    names_ = {state_.key};
    for (std::string from = root_;;) {
      const std::vector<mvcc::KeyValue> next = past.read(from, client::prefix_end(root_), 1);
      if (next.empty()) break;
      const std::string resource = kubernetes::resource_prefix(next[0].key.substr(root_.size()));
      if (!resource.empty()) names_.insert(resource + options_.name_space + '/');
      from = resource.empty() ? next[0].key + '\0' : client::prefix_end(root_ + resource);
    }
    for (const std::string& name : names_) load(past, name, state_.past);
    names_.insert(kubernetes::kServicesPrefix);
    for (const auto& [key, pair] : state_.past) names_.insert(kubernetes::outside_dependency(key, pair.value));
    names_.erase("");
    return resume_flags;
  }

  NamespacePlan make_plan() {
    const KeysAtRevision present(session_, root_);
    state_.present.clear();
    for (const std::string& name : names_) load(present, name, state_.present);
    if (const std::string why = namespace_refusal(state_, options_.only_deleted); !why.empty())
      throw cli::Exit{cli::kExitError, why};
    return plan_namespace(state_);
  }

  // Adds to the plan's problems. The earlier ones stay, because a volume that is Bound again may have been erased.
  void verify(NamespacePlan& plan) {
    // The namespace controller acts after five seconds, and the volume binder retries every fifteen.
    constexpr std::chrono::seconds kReaction(7);
    constexpr int kRoundsMax = 5;
    write("Waiting for Kubernetes' controllers to react.\n");
    NamespacePlan rest;
    for (int round = 0; round == 0 || (round < kRoundsMax && !rest.unbound.empty()); ++round) {
      wait_for(kReaction);
      rest = make_plan();
    }
    plan.problems.merge(rest.problems);
    for (const UndoWrite& each : rest.writes)
      if (each.on_conflict != UndoWrite::OnConflict::ignore)
        plan.problems.emplace(each.key,
                              each.action == "update" ? "the node ports aren't reserved"
                              : each.action == "adopt"
                                  ? "it lacks its owner references"
                                  : "it is missing; the garbage collector deletes objects whose owners are gone");
    for (const std::string& key : rest.unbound)
      plan.problems.emplace(key, "its volume isn't Bound yet; check kube-controller-manager");
    write(problems_text(plan));
  }

  std::string problems_text(const NamespacePlan& plan) const {
    std::string lines;
    for (const auto& [key, why] : plan.problems) lines += fmt::format("Problem: {}: {}\n", go_quote(root_ + key), why);
    return lines;
  }

  CommandContext& session_;
  UndoOptions& options_;
  const std::string root_;
  std::set<std::string> names_;  // for load()
  NamespaceState state_;
};

}  // namespace

cli::Command undo_command(CommandContext& session) {
  const auto options = std::make_shared<UndoOptions>();  // shared by the flags and the function
  cli::Command command{
      .usage = "undo --prefix <prefix> --to-time <time>",
      .summary = "Revert keys or a Kubernetes namespace to an earlier point in time",
      .description =
          "Revert keys or a Kubernetes namespace to an earlier point in time. The old values come from the cluster's "
          "history or, if that has been compacted, from the backup, which is restored in $TMPDIR.\n\n"
          "The command shows the changes and asks for confirmation. It applies them as ordinary writes in several "
          "transactions, so they aren't atomic. Nothing is deleted without --delete-new.",
      .group = kKeyValueGroup,
      .flags = {{"exact-key", &options->selection.keys, "revert this `KEY`; can be repeated"},
                {"prefix", &options->selection.prefixes, "revert the keys with this `PREFIX`; can be repeated"},
                {"pattern", &options->selection.patterns,
                 "revert the keys that match this `GLOB`, in which * and ? don't match a slash; can be repeated"},
                {"namespace", &options->name_space, "restore the deleted objects of the Kubernetes namespace `NAME`"},
                {"etcd-prefix", &options->root, "key `PREFIX` that kube-apiserver uses, for --namespace"},
                {"delete-new", &options->deletes_new,
                 "also delete keys that were created after the target time or revision"},
                {"only-deleted", &options->only_deleted,
                 "restore only deleted keys, and leave existing keys unchanged"},
                {"detach-leases", &options->detaches,
                 "if a key's lease no longer exists, restore the key without a lease instead of skipping it"},
                {"cluster", &options->cluster,
                 "also get revision timestamps from the other members, at their advertised URLs"},
                {"dry-run", &options->dry_run, "list all changes without applying them"},
                {"yes", &options->yes, "skip the confirmation prompt"}},
      .run = [&session, options](const cli::Arguments& arguments) {
        if (!arguments.empty()) refuse_arguments("undo takes no arguments; name the keys with --exact-key or --prefix");
        options->check();
        session.skip_leaderless_endpoints();
        options->name_space.empty() ? KeysUndo(session, *options).run() : NamespaceUndo(session, *options).run();
      }};
  for (cli::Flag& flag : command.flags) flag.splits_at_commas = false;
  for (const auto& flags : {options->backup.target_flags(), options->backup.store_flags()})
    command.flags.insert(command.flags.end(), flags.begin(), flags.end());
  return command;
}

}  // namespace holdfast::ctl
