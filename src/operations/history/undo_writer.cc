#include "history/undo_writer.h"

#include <set>

#include "base/advice.h"
#include "base/errors.h"
#include "base/quoting.h"
#include "fmt/format.h"
#include "limits/write_room.h"

namespace holdfast::history {

namespace {

constexpr std::string_view kNoSpaceAdvice =
    "\nFirst raise the quota or the prefix's limit (see `holdfastctl doctor`). Don't compact beyond that revision:\n"
    "afterwards only a backup has the old values.";

size_t undo_batch_size(std::span<const UndoWrite> rest) {
  constexpr size_t kWritesMax = 100, kBytesMax = 512 << 10;  // well below the server's default limits
  size_t count = 0, whole = 0;
  for (size_t bytes = 0; count < kWritesMax && bytes < kBytesMax;) {
    const UndoWrite& each = rest[count++];
    bytes += 2 * each.key.size() + (each.value ? each.value->size() : 0);
    if (count == rest.size() || rest[count].stage != each.stage) return count;
    if (!rest[count].joins_previous) whole = count;
  }
  return whole == 0 ? count : whole;
}

void add_undo_write(const UndoWrite& change, pb::TxnRequest& txn) {
  if (change.on_conflict != UndoWrite::OnConflict::overwrite) {
    pb::Compare& compare = *txn.add_compare();
    compare.set_key(change.key);
    compare.set_target(pb::Compare::MOD);
    compare.set_mod_revision(change.seen.value);
  }
  if (!change.value) return txn.add_success()->mutable_request_delete_range()->set_key(change.key);
  pb::PutRequest& put = *txn.add_success()->mutable_request_put();
  put.set_key(change.key);
  put.set_value(*change.value);
  put.set_lease(change.lease.value);
}

struct UndoWriter {
  // Bisects a rejected batch until the offending keys are isolated.
  absl::Status commit(std::span<const UndoWrite> batch) {
    pb::TxnRequest txn;
    for (const UndoWrite& each : batch) add_undo_write(each, txn);
    const auto response = cluster.txn(txn);
    const absl::Status& status = response.status();
    if (response.ok() && response->succeeded()) {
      for (const UndoWrite& each : batch) changed.insert(each.key);
    } else if (!response.ok() && !absl::IsInvalidArgument(status) && !is(status, EtcdError::lease_not_found) &&
               !message(status).contains("larger than max")) {
      return fail(cluster.explain(status),
                  is(status, EtcdError::no_space) || limits::is_quota_refusal(status) ? kNoSpaceAdvice : "");
    } else if (batch.size() > 1) {
      RETURN_IF_ERROR(commit(batch.first(batch.size() / 2)));
      RETURN_IF_ERROR(commit(batch.subspan(batch.size() / 2)));
    } else if (!response.ok() || batch[0].on_conflict != UndoWrite::OnConflict::ignore) {
      const std::string why =
          fmt::format("{}: {}", quote_text(batch[0].key),
                      response.ok() ? "it has changed meanwhile" : escape_controls(message(status)));
      if (batch[0].on_conflict == UndoWrite::OnConflict::stop) return fail(why, "");
      dialog.print(fmt::format("  left    {}\n", why));
      ++left;
    }
    return absl::OkStatus();
  }

  absl::Status fail(const std::string& why, std::string_view advice) const {
    return with_advice(absl::AbortedError(why),
                       fmt::format("At least {} keys are changed. For the rest, run the command with {}.{}",
                                   changed.size(), resume_flags, advice));
  }

  LiveCluster& cluster;
  env::Dialog& dialog;
  const std::string& resume_flags;
  std::set<std::string_view> changed = {};
  size_t left = 0;
};

}  // namespace

absl::StatusOr<size_t> commit_undo(LiveCluster& cluster, env::Dialog& dialog, std::span<const UndoWrite> writes,
                                   const std::string& resume_flags) {
  dialog.print(fmt::format("If this is interrupted, run the command with {}.\n", resume_flags));
  UndoWriter writer{cluster, dialog, resume_flags};
  for (int stage = 0; !writes.empty();) {
    if (std::exchange(stage, writes[0].stage) != writes[0].stage) {
      if (writer.left > 0) return writer.fail("the remaining keys may depend on those that were left", "");
      dialog.pause(std::chrono::seconds(1));
    }
    const size_t count = undo_batch_size(writes);
    RETURN_IF_ERROR(writer.commit(writes.first(count)));
    writes = writes.subspan(count);
  }
  dialog.print(fmt::format("Keys changed: {}\n", writer.changed.size()));
  return writer.left;
}

}  // namespace holdfast::history
