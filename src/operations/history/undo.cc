#include "history/undo.h"

#include <algorithm>
#include <map>
#include <set>

#include "base/advice.h"
#include "base/errors.h"
#include "base/quoting.h"
#include "client/key_prefix.h"
#include "fmt/format.h"
#include "history/namespace_plan.h"
#include "history/undo_writer.h"

namespace holdfast::history {

namespace {

// Walks over a range, one page at a time.
class PageCursor {
 public:
  static absl::StatusOr<PageCursor> open(const KeysAtRevision& keys, const std::string& first, const std::string& end) {
    PageCursor cursor(keys, end);
    RETURN_IF_ERROR(cursor.read_from(first));
    return cursor;
  }

  const mvcc::KeyValue* get() const { return page_.empty() ? nullptr : &page_[at_]; }
  absl::Status advance() { return ++at_ < page_.size() ? absl::OkStatus() : read_from(page_.back().key + '\0'); }

 private:
  PageCursor(const KeysAtRevision& keys, std::string end) : keys_(keys), end_(std::move(end)) {}

  absl::Status read_from(const std::string& from) {
    constexpr int64_t kPagePairs = 200;
    ASSIGN_OR_RETURN(page_, keys_.read(from, end_, kPagePairs));
    at_ = 0;
    return absl::OkStatus();
  }

  const KeysAtRevision& keys_;
  std::string end_;
  std::vector<mvcc::KeyValue> page_;
  size_t at_ = 0;
};

// Lists the planned changes, and asks whether to make them.
class UndoPreview {
 public:
  UndoPreview(env::Dialog& dialog, const UndoOptions& options) : dialog_(dialog), options_(options) {}

  void show(const std::string& action, const std::string& key) {
    if (++counts_[action] <= shown_max(action) || options_.dry_run)
      dialog_.print(fmt::format("  {:8}{}\n", action, quote_text(key)));
  }

  // Returns whether the writes should be made.
  absl::StatusOr<bool> confirm(const std::vector<UndoWrite>& writes, const std::string& warnings = "") {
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
        dialog_.print(fmt::format("Keys to {}: {} ({}){}\n", action, count, meaning,
                                  count > shown_max(action) && !options_.dry_run ? ". --dry-run lists all." : ""));
    dialog_.print(warnings + (writes.empty() ? "Nothing to change.\n" : ""));
    if (writes.empty() || options_.dry_run) return false;
    if (!options_.yes) RETURN_IF_ERROR(dialog_.confirm("Make these changes?"));
    return true;
  }

 private:
  static size_t shown_max(const std::string& action) { return action == "omit" ? 0 : 30; }

  env::Dialog& dialog_;
  const UndoOptions& options_;
  std::map<std::string, size_t> counts_;  // by action
};

class KeysUndo {
 public:
  KeysUndo(const PastSources& sources, const UndoOptions& options)
      : sources_(sources), options_(options), preview_(sources.dialog, options) {}

  absl::Status run(const KeysAtRevision& past) {
    const std::string resume_flags = past.announce();
    ASSIGN_OR_RETURN(const KeysAtRevision present, KeysAtRevision::current(sources_, options_.first_key()));
    for (const auto& [first, end] : options_.selection.ranges()) {
      ASSIGN_OR_RETURN(PageCursor was, PageCursor::open(past, first, end));
      ASSIGN_OR_RETURN(PageCursor is, PageCursor::open(present, first, end));
      RETURN_IF_ERROR(compare(was, is));
    }
    std::ranges::stable_sort(writes_, {}, &UndoWrite::created);
    ASSIGN_OR_RETURN(const bool is_confirmed, preview_.confirm(writes_));
    if (!is_confirmed) return absl::OkStatus();
    ASSIGN_OR_RETURN(const size_t left, commit_undo(sources_.cluster, sources_.dialog, writes_, resume_flags));
    if (left == 0) return absl::OkStatus();
    return with_advice(absl::AbortedError(fmt::format("{} of {} keys were left as they are", left, writes_.size())),
                       fmt::format("To see what still differs, run the command with {}.", resume_flags));
  }

 private:
  absl::Status compare(PageCursor& past, PageCursor& present) {
    while (past.get() != nullptr || present.get() != nullptr) {
      const mvcc::KeyValue *was = past.get(), *is = present.get();
      if (was != nullptr && is != nullptr && was->key != is->key) (was->key < is->key ? is : was) = nullptr;
      if (was != nullptr)
        RETURN_IF_ERROR(plan_old(*was, is));
      else if (is != nullptr)
        plan_new(*is);
      if (was != nullptr) RETURN_IF_ERROR(past.advance());
      if (is != nullptr) RETURN_IF_ERROR(present.advance());
    }
    return absl::OkStatus();
  }

  absl::StatusOr<bool> has_expired(LeaseId lease) {
    if (!lease) return false;
    if (!leases_.contains(lease)) {
      ASSIGN_OR_RETURN(leases_[lease], sources_.cluster.has_lease(lease));
    }
    return !leases_[lease];
  }

  void plan_new(const mvcc::KeyValue& is) {
    if (options_.only_deleted || !options_.selection.contains(is.key)) return;
    if (!options_.deletes_new) return preview_.show("keep", is.key);
    writes_.push_back({"delete", is.key, std::nullopt, {}, is.mod_revision, Revision(INT64_MAX)});
  }

  absl::Status plan_old(const mvcc::KeyValue& was, const mvcc::KeyValue* is) {
    if ((is != nullptr && options_.only_deleted) || !options_.selection.contains(was.key)) return absl::OkStatus();
    const bool has_value = is != nullptr && is->value == was.value;
    if (has_value && is->lease == was.lease) return absl::OkStatus();
    UndoWrite put{is != nullptr ? "revert" : "restore",
                  was.key,
                  was.value,
                  was.lease,
                  is != nullptr ? is->mod_revision : Revision(0),
                  was.create_revision};
    ASSIGN_OR_RETURN(const bool lacks_lease, has_expired(was.lease));
    if (lacks_lease) {
      if (has_value) return absl::OkStatus();
      if (!options_.detaches) {
        preview_.show("skip", was.key);
        return absl::OkStatus();
      }
      put.action = "detach";
      put.lease = {};
    }
    writes_.push_back(std::move(put));
    return absl::OkStatus();
  }

  const PastSources& sources_;
  const UndoOptions& options_;
  UndoPreview preview_;
  std::map<LeaseId, bool> leases_;
  std::vector<UndoWrite> writes_;
};

class NamespaceUndo {
 public:
  NamespaceUndo(const PastSources& sources, const UndoOptions& options)
      : sources_(sources),
        dialog_(sources.dialog),
        options_(options),
        root_(options.first_key()),
        state_{kubernetes::kNamespacesPrefix + options.name_space, {}} {}

  absl::Status run(KeysAtRevision& past) {
    RETURN_IF_ERROR(rewind_deletion(past));
    const std::string resume_flags = past.announce();
    RETURN_IF_ERROR(read_past(past));
    ASSIGN_OR_RETURN(NamespacePlan plan, make_plan());
    UndoPreview preview(dialog_, options_);
    for (const std::string& key : plan.omitted) preview.show("omit", root_ + key);
    for (UndoWrite& each : plan.writes) each.key.insert(0, root_);
    std::string warnings = problems_text(plan);
    if (plan.unreadable > 0)
      warnings += fmt::format(
          "Encrypted or CBOR values: {} (written unchanged; kube-apiserver must still be able to read them)\n",
          plan.unreadable);
    ASSIGN_OR_RETURN(const bool writes, preview.confirm(plan.writes, warnings));
    if (options_.dry_run) return absl::OkStatus();
    size_t left = 0;
    if (writes) {
      ASSIGN_OR_RETURN(left, commit_undo(sources_.cluster, dialog_, plan.writes, resume_flags));
    }
    if (writes || !plan.unbound.empty()) RETURN_IF_ERROR(verify(plan));
    if (left > 0 || !plan.problems.empty())
      return with_advice(absl::AbortedError("the namespace is only partly restored"),
                         fmt::format("Solve the problems above, and run the command with {}.", resume_flags));
    dialog_.print(
        "Verified: the objects exist, their volumes are bound, and no other service has their IPs or ports.\n");
    return absl::OkStatus();
  }

 private:
  // A `name` that ends with a slash is a prefix.
  absl::Status load(const KeysAtRevision& keys, const std::string& name, StoredObjects& to) const {
    const std::string first = root_ + name;
    ASSIGN_OR_RETURN(PageCursor at,
                     PageCursor::open(keys, first, name.ends_with('/') ? client::prefix_end(first) : first + '\0'));
    while (at.get() != nullptr) {
      const std::string key = at.get()->key.substr(root_.size());
      (to[key] = *at.get()).key = key;
      RETURN_IF_ERROR(at.advance());
    }
    return absl::OkStatus();
  }

  // Kubernetes empties a namespace while it is Terminating, so this moves to the revision before that.
  absl::Status rewind_deletion(KeysAtRevision& past) {
    for (const std::string key = root_ + state_.key;;) {
      ASSIGN_OR_RETURN(const auto found, past.read(key, key + '\0', 1));
      if (found.empty() || !kubernetes::parse_meta(found[0].value).is_terminating) return absl::OkStatus();
      dialog_.print(
          fmt::format("The namespace was already Terminating at revision {}.\n", found[0].mod_revision.value));
      RETURN_IF_ERROR(past.move_to({.revision = Revision(found[0].mod_revision.value - 1)}));
    }
  }

  // Jumps from resource to resource, instead of reading all namespaces.
  absl::Status read_past(const KeysAtRevision& past) {
    names_ = {state_.key};
    for (std::string from = root_;;) {
      ASSIGN_OR_RETURN(const auto next, past.read(from, client::prefix_end(root_), 1));
      if (next.empty()) break;
      const std::string resource = kubernetes::resource_prefix(next[0].key.substr(root_.size()));
      if (!resource.empty()) names_.insert(resource + options_.name_space + '/');
      from = resource.empty() ? next[0].key + '\0' : client::prefix_end(root_ + resource);
    }
    for (const std::string& name : names_) RETURN_IF_ERROR(load(past, name, state_.past));
    names_.insert(kubernetes::kServicesPrefix);
    for (const auto& [key, pair] : state_.past) names_.insert(kubernetes::outside_dependency(key, pair.value));
    names_.erase("");
    return absl::OkStatus();
  }

  absl::StatusOr<NamespacePlan> make_plan() {
    ASSIGN_OR_RETURN(const KeysAtRevision present, KeysAtRevision::current(sources_, root_));
    state_.present.clear();
    for (const std::string& name : names_) RETURN_IF_ERROR(load(present, name, state_.present));
    if (const std::string why = namespace_refusal(state_, options_.only_deleted); !why.empty())
      return failed_precondition(why);
    return plan_namespace(state_);
  }

  // Adds to the plan's problems. The earlier ones stay, because a volume that is Bound again may have been erased.
  absl::Status verify(NamespacePlan& plan) {
    // The namespace controller acts after five seconds, and the volume binder retries every fifteen.
    constexpr std::chrono::seconds kReaction(7);
    constexpr int kRoundsMax = 5;
    dialog_.print("Waiting for Kubernetes' controllers to react.\n");
    NamespacePlan rest;
    for (int round = 0; round == 0 || (round < kRoundsMax && !rest.unbound.empty()); ++round) {
      dialog_.pause(kReaction);
      ASSIGN_OR_RETURN(rest, make_plan());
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
    dialog_.print(problems_text(plan));
    return absl::OkStatus();
  }

  std::string problems_text(const NamespacePlan& plan) const {
    std::string lines;
    for (const auto& [key, why] : plan.problems)
      lines += fmt::format("Problem: {}: {}\n", quote_text(root_ + key), escape_controls(why));
    return lines;
  }

  const PastSources& sources_;
  env::Dialog& dialog_;
  const UndoOptions& options_;
  const std::string root_;
  std::set<std::string> names_;  // for load()
  NamespaceState state_;
};

}  // namespace

absl::Status UndoOptions::check() const {
  const auto ranges = selection.ranges();
  if (ranges.empty() == name_space.empty())
    return invalid_argument("undo needs either --namespace, or any of --exact-key, --prefix and --pattern");
  if (std::ranges::contains(selection.keys, "") || std::ranges::contains(selection.patterns, ""))
    return invalid_argument("a key or a pattern can't be empty; --prefix= selects all keys");
  if (deletes_new && yes && std::ranges::contains(selection.prefixes, ""))  // an unset variable looks the same
    return invalid_argument(
        "an empty --prefix selects all keys, so with --delete-new it must be confirmed without --yes");
  if (deletes_new && only_deleted) return invalid_argument("specify either --delete-new or --only-deleted");
  if (!name_space.empty() && (deletes_new || detaches))
    return invalid_argument("--namespace can't be combined with --delete-new or --detach-leases");
  return absl::OkStatus();
}

std::string UndoOptions::first_key() const {
  return name_space.empty() ? selection.ranges().begin()->first : root + (root.ends_with('/') ? "" : "/");
}

absl::Status undo(const PastSources& sources, KeysAtRevision& past, const UndoOptions& options) {
  return options.name_space.empty() ? KeysUndo(sources, options).run(past) : NamespaceUndo(sources, options).run(past);
}

}  // namespace holdfast::history
