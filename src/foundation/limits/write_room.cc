#include "limits/write_room.h"

#include <algorithm>
#include <string>

#include "base/errors.h"
#include "base/kubernetes_magic.h"
#include "base/text.h"
#include "base/wire.h"
#include "fmt/format.h"

namespace holdfast::limits {

namespace {

constexpr std::string_view kRefusalText = "etcdserver: mvcc: database space exceeded: ";

// Looks only at the first fields, because a value is untrusted input.
std::string_view find_field(std::string_view message, uint32_t number) {
  wire::Reader reader(message);
  wire::Field field;
  for (uint32_t i = 0; i < number && reader.next(field); ++i)
    if (field.number == number) return field.bytes;
  return {};
}

// Kubernetes stores its own kinds as protobuf, and custom resources as JSON or CBOR. In CBOR, 0x54 begins a timestamp's
// 20 bytes.
bool is_being_deleted(std::string_view value) {
  constexpr uint32_t kTypeMeta = 1, kKind = 2, kRaw = 2, kMetadata = 1, kDeletionTimestamp = 9;
  const std::string_view field = value.starts_with('{') ? R"("deletionTimestamp":")" : "deletionTimestamp\x54";
  if (!value.starts_with(kKubernetesProtobufMagic)) return value.contains(field);
  value.remove_prefix(kKubernetesProtobufMagic.size());
  // An eviction first sets this condition. Jobs name it in their failure policy.
  if (find_field(find_field(value, kTypeMeta), kKind) == "Pod" && value.contains("DisruptionTarget")) return true;
  return !find_field(find_field(find_field(value, kRaw), kMetadata), kDeletionTimestamp).empty();
}

WriteKind classify_value(const Put& put) {
  constexpr int64_t kUpdateGrowthMax = 256, kDeletionGrowthMax = 4096;  // a terminating namespace gains five conditions
  constexpr int64_t kTimestampBytes = 10, kDeletionFieldsBytesMax = 96;
  if (put.old_bytes == 0) return WriteKind::growth;
  const int64_t added = put.new_bytes - put.old_bytes, growth = added - (put.old_bytes / 8);
  if (growth <= kDeletionGrowthMax && is_being_deleted(put.value)) return WriteKind::deletion;
  // All that encryption shows of a new deletionTimestamp is that the value grows a little.
  if (put.value.starts_with(kKubernetesEncryptedMagic) && added >= kTimestampBytes && added <= kDeletionGrowthMax)
    return added <= kDeletionFieldsBytesMax ? WriteKind::deletion : WriteKind::likely_deletion;
  return growth <= kUpdateGrowthMax ? WriteKind::update : WriteKind::growth;
}

}  // namespace

WriteKind classify(const Put& put, absl::FunctionRef<bool(std::string_view)> has_key) {
  constexpr int64_t kVitalBytesMax = 2048;
  const auto is_under = [&](std::string_view directory) {
    const std::string_view root = put.key.substr(0, put.key.find(directory));
    return root.size() < put.key.size() &&
           (root == kKubernetesRoot || has_key(std::string(root).append(kKubernetesSystemNamespace)));
  };
  const WriteKind kind = classify_value(put);
  const bool is_vital = put.key == kKubernetesCompactionKey ||
                        std::ranges::any_of(kKubernetesControlPlaneDirectories, is_under) ||
                        (kind != WriteKind::growth && is_under("/leases/"));
  return is_vital && put.new_bytes <= kVitalBytesMax ? WriteKind::vital : kind;
}

Verdict judge(const Room& room, WriteKind kind, int64_t need, int64_t in_flight, Compaction compaction) {
  if (need <= 0 || need + in_flight <= room.of(kind)) return Verdict::fits;
  if (need <= room.of(kind)) return Verdict::waits_for_writes;
  if (need > room.of(kind) + room.history || compaction == Compaction::none) return Verdict::exceeds;
  return compaction == Compaction::pending ? Verdict::waits_for_compaction : Verdict::fits;
}

// 5 % of the quota must be free, and a large request must fit. Otherwise the alarm would come back with the next
// writes. For a tiny quota, half of it is enough.
int64_t size_to_end_alarm(int64_t quota) {
  constexpr int64_t kLargeRequestBytes = 2 << 20;
  return quota - std::clamp(kLargeRequestBytes, quota / 20, quota / 2);
}

// The NOSPACE alarm stops all kinds alike, as in etcd.
Room database_room(int64_t quota, int64_t size, bool is_shrinking) {
  Room room{.history = is_shrinking ? size : 0};
  if (quota > 0) room.bytes.fill(std::min(quota - size - 1, kUnlimited));
  return room;
}

// A burst could use up the WAL's reserve before the alarm is raised. The rest is kept for the alarm, and for deletes.
Room disk_room(int64_t free_bytes) {
  const int64_t usual = free_bytes - (2 << 20), last = free_bytes - (512 << 10);
  return {{usual, usual, usual, last, last}};
}

// With the default quota, the ceilings are 90, 91 and 92.5 % of it. No compaction returns this room, so a guess gets
// no more than an update.
Room live_data_room(int64_t quota, int64_t live_bytes) {
  const int64_t left = size_to_end_alarm(quota) - live_bytes, percent = quota / 100, update = left - (4 * percent);
  const bool is_too_late = left < 2 * percent;  // as after a migration; only deletions can still help
  return {{left - (5 * percent), update, update, is_too_late ? kUnlimited : left - (5 * percent / 2), kUnlimited}};
}

// The last tenth is closed to new keys, so that Kubernetes can still delete objects.
Room live_index_room(const IndexUsage& usage) {
  Room room{.history = usage.used};  // `live` is an estimate
  room.bytes.fill(usage.limit + (usage.limit / 8) - usage.live);
  room.bytes.front() = (usage.limit / 10 * 9) - usage.live - usage.fragmented;
  return room;
}

// Fragmentation can last until a restart, so the first quarter of the limit of it doesn't stop updates. Kubernetes'
// deletions and vital writes get room for their history even if the live keys are beyond the limit.
Room index_room(const IndexUsage& usage) {
  const int64_t left = usage.limit - usage.used - std::max<int64_t>(usage.fragmented - (usage.limit / 4), 0);
  const int64_t step = usage.limit / 16;
  const int64_t deletion = std::max(usage.limit, usage.live) + step - usage.used + usage.deletions;
  return {{left, left, deletion, deletion, deletion + step}, usage.used};
}

bool IndexUsage::is_full() const { return index_room(*this).of(WriteKind::update) < kIndexBytesPerRevision; }

Room prefix_room(int64_t limit, const PrefixUsage& usage) {
  constexpr int64_t kStepBytesMin = 4'000'000;  // two updates of the largest object
  const int64_t quarter = limit / 4, step = std::max(quarter, kStepBytesMin);
  const int64_t deletion = std::max(limit, usage.least_used) + quarter + step - usage.used;
  return {{limit - usage.used, std::max(limit, usage.least_live) + quarter - usage.used, deletion, deletion,
           deletion + step},
          usage.used - usage.live};
}

absl::Status refusal(Resource resource) {
  if (resource == Resource::database || resource == Resource::disk) return error(EtcdError::no_space);
  return absl::ResourceExhaustedError(
      std::string(kRefusalText)
          .append(
              resource == Resource::live_data
                  ? "live keys nearly fill --quota-backend-bytes, and the rest is reserved for updates and deletions"
              : resource == Resource::live_index
                  ? "the key index nearly fills --limit-index-memory; give the members more memory"
                  : "the key index nearly fills --limit-index-memory; compact, or give the members more memory"));
}

absl::Status prefix_full_error(std::string_view prefix, int64_t limit_bytes) {
  return absl::ResourceExhaustedError(fmt::format("{}the prefix {} has a limit of {}", kRefusalText,
                                                  go_quote(abbreviate(prefix, 200)), human_bytes(limit_bytes)));
}

bool is_quota_refusal(const absl::Status& status) {
  return absl::IsResourceExhausted(status) && message(status).starts_with(kRefusalText);
}

}  // namespace holdfast::limits
