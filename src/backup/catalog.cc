#include "backup/catalog.h"

#include <algorithm>
#include <charconv>

#include "base/coverage_probe.h"
#include "base/errors.h"
#include "fmt/format.h"

namespace holdfast::backup {

namespace {

constexpr size_t kSequenceDigits = 12;

std::optional<uint64_t> parse_sequence(std::string_view name) {
  uint64_t sequence = 0;
  if (name.size() != kSequenceDigits || std::from_chars(name.begin(), name.end(), sequence).ptr != name.end())
    return std::nullopt;
  return sequence;
}

// If the last object is corrupt, the replay finds out whether it is needed.
bool has_target(const StoredTimeline& timeline, const RestoreTarget& target) {
  return timeline.head && !timeline.snapshots.empty() && !target.is_before(timeline.snapshots.front().reached) &&
         (target.is_latest() || target.is_reached_at(timeline.head->reached) ||
          timeline.head->sequence != timeline.last_sequence);
}

absl::Status refuse_choice(std::string text, const Catalog& catalog) {
  for (const StoredTimeline& timeline : catalog) {
    text += fmt::format("\n  {}: ", timeline.id.text());
    if (timeline.head && !timeline.snapshots.empty())
      text += fmt::format("from {} to {}", timeline.snapshots.front().reached.text(), timeline.head->reached.text());
    else
      text += "nothing, because a snapshot is missing in " + object_directory(timeline.id, ObjectKind::snapshot);
    if (!timeline.faults.empty()) text += fmt::format("; {}", message(timeline.faults.front()));
  }
  return failed_precondition(text);
}

// The snapshots go first, so that an interrupted deletion leaves nothing that looks complete.
absl::Status delete_before(ObjectStore& store, const TimelineId& id, uint64_t sequence, uint64_t partial_sequence) {
  for (const ObjectKind kind : {ObjectKind::snapshot, ObjectKind::log}) {
    const auto names = store.list(object_directory(id, kind));
    RETURN_IF_ERROR(names.status());
    for (const std::string& name : *names) {
      const size_t suffix = name.find(kPartialSuffix);
      const uint64_t limit = suffix == std::string::npos ? sequence : partial_sequence;
      if (parse_sequence(name.substr(0, suffix)).value_or(limit) >= limit) continue;
      coverage_probe<"backup.object_expired">();
      RETURN_IF_ERROR(store.remove(object_directory(id, kind) + name));
    }
  }
  return absl::OkStatus();
}

}  // namespace

bool continues(const StoredTimeline& later, const StoredTimeline& earlier) {
  if (!later.head || !earlier.head) return false;
  const ObjectHeader &a = *earlier.head, &b = *later.head;
  // While the members get a new key one by one, they write two timelines.
  const bool has_new_key = a.timeline.cluster == b.timeline.cluster && a.key_id != b.key_id &&
                           b.began.revision > Revision(1) && b.began.revision >= a.began.revision;
  const RestorePoint& limit = has_new_key ? b.reached : b.began;
  return a.began.time < b.began.time && a.reached.time <= limit.time + kClockSkewMax &&
         a.reached.revision <= limit.revision;
}

std::optional<uint64_t> StoredTimeline::last_gap_after(uint64_t sequence) const {
  uint64_t expected = last_sequence;
  for (auto log = logs.rbegin(); log != logs.rend() && *log == expected && expected > sequence; ++log) --expected;
  return expected > sequence ? std::optional(expected) : std::nullopt;
}

absl::StatusOr<std::vector<TimelineId>> list_timelines(ObjectStore& store) {
  const auto names = store.list("");
  RETURN_IF_ERROR(names.status());
  std::vector<TimelineId> ids;
  for (const std::string& name : *names)
    if (const auto id = TimelineId::parse(name)) ids.push_back(*id);
  std::ranges::sort(ids);
  return ids;
}

absl::StatusOr<std::vector<uint64_t>> list_sequences(ObjectStore& store, const TimelineId& timeline, ObjectKind kind) {
  const auto names = store.list(object_directory(timeline, kind));
  RETURN_IF_ERROR(names.status());
  std::vector<uint64_t> sequences;
  for (const std::string& name : *names)
    if (const auto sequence = parse_sequence(name)) sequences.push_back(*sequence);
  return sequences;
}

absl::StatusOr<StoredTimeline> read_timeline(ObjectStore& store, const TimelineId& id) {
  const auto snapshots = list_sequences(store, id, ObjectKind::snapshot);
  RETURN_IF_ERROR(snapshots.status());
  auto logs = list_sequences(store, id, ObjectKind::log);
  RETURN_IF_ERROR(logs.status());
  StoredTimeline timeline{.id = id, .logs = *std::move(logs)};
  const auto take = [&](ObjectKind kind, uint64_t sequence) {
    timeline.last_sequence = std::max(timeline.last_sequence, sequence);
    const absl::StatusOr<ObjectHeader> header = read_header(store, name_of(id, kind, sequence));
    if (!header.ok()) {
      if (!is_lost(header.status()) && !absl::IsUnimplemented(header.status())) return header.status();
      timeline.faults.push_back(header.status());
      return absl::OkStatus();
    }
    if (kind == ObjectKind::snapshot) timeline.snapshots.push_back(*header);
    if (!timeline.head || timeline.head->sequence < sequence) timeline.head = *header;
    return absl::OkStatus();
  };
  for (auto log = timeline.logs.rbegin(); log != timeline.logs.rend() && !timeline.head; ++log)
    RETURN_IF_ERROR(take(ObjectKind::log, *log));
  for (const uint64_t sequence : *snapshots) RETURN_IF_ERROR(take(ObjectKind::snapshot, sequence));
  return timeline;
}

absl::StatusOr<Catalog> read_catalog(ObjectStore& store) {
  const auto ids = list_timelines(store);
  RETURN_IF_ERROR(ids.status());
  Catalog catalog;
  for (const TimelineId& id : *ids) {
    auto timeline = read_timeline(store, id);
    RETURN_IF_ERROR(timeline.status());
    if (timeline->head || !timeline->faults.empty()) catalog.push_back(*std::move(timeline));
  }
  std::ranges::stable_sort(catalog, {},
                           [](const StoredTimeline& each) { return each.head ? each.head->began.time : 0; });
  return catalog;
}

absl::StatusOr<const StoredTimeline*> choose_timeline(const Catalog& catalog, const std::string& name,
                                                      const RestoreTarget& target) {
  if (catalog.empty()) return absl::NotFoundError("there is no backup at this URL");
  std::vector<const StoredTimeline*> found;
  for (const StoredTimeline& timeline : catalog)
    if (name.empty() || timeline.id.text() == name) found.push_back(&timeline);
  if (found.empty()) return refuse_choice(fmt::format("there is no history {}. The backup has:", name), catalog);
  // A newer timeline that can't be restored must not make an older one pass for the latest.
  std::erase_if(found, [&, newest = found.back()](const StoredTimeline* each) {
    return target.is_latest() ? each != newest && continues(*newest, *each) : !has_target(*each, target);
  });
  if (found.size() > 1)
    return refuse_choice("several histories fit, which may be of different clusters. Name one of them:", catalog);
  if (target.is_latest() && name.empty() && catalog.size() > 1 && found.front()->snapshots.empty())
    return refuse_choice("the newest history has no snapshot. To do without its changes, name an earlier one:",
                         catalog);
  if (found.empty() || !has_target(*found.front(), target))
    return refuse_choice("that moment can't be restored. The backup has:", catalog);
  return found.front();
}

absl::StatusOr<std::string> find_diverged_timeline(ObjectStore& store, const StoredTimeline& timeline) {
  const auto ids = list_timelines(store);
  RETURN_IF_ERROR(ids.status());
  for (const TimelineId& id : *ids) {
    if (id == timeline.id) continue;
    const auto other = read_timeline(store, id);
    RETURN_IF_ERROR(other.status());
    if ((other->head || !other->faults.empty()) && !continues(timeline, *other)) return id.text();
  }
  return "";
}

Revision revision_after(const Catalog& catalog) {
  constexpr int64_t kUnsavedRevisionsMax = 1'000'000'000;
  Revision highest;
  for (const StoredTimeline& timeline : catalog)
    if (timeline.head && timeline.head->reached.revision.value < INT64_MAX / 2)
      highest = std::max(highest, timeline.head->reached.revision);
  // Rounded up, so that all members get the same one, even while the old cluster still writes.
  return Revision((highest.value / kUnsavedRevisionsMax + 2) * kUnsavedRevisionsMax);
}

absl::Status delete_expired(ObjectStore& store, const StoredTimeline& timeline, int64_t cutoff) {
  if (timeline.snapshots.empty()) return absl::OkStatus();
  uint64_t first_needed = 0;
  for (const ObjectHeader& snapshot : timeline.snapshots) {
    if (snapshot.reached.time > cutoff) break;
    first_needed = snapshot.sequence;
  }
  return delete_before(store, timeline.id, first_needed, timeline.snapshots.back().sequence);
}

}  // namespace holdfast::backup
