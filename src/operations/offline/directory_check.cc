#include "offline/directory_check.h"

#include "backend/corruption.h"
#include "base/errors.h"
#include "datadir/data_check.h"
#include "datadir/takeover.h"
#include "startup/data_repair.h"

namespace holdfast::offline {

absl::Status check_directory(const recovery::ToolEnvironment& tool, const recovery::DataDir& dir) {
  const auto found = datadir::check_data_directory(tool.wal_environment(), dir.paths(), recovery::backend_reader(tool));
  if (!found.ok()) return found.status();
  tool.print("{} is a data directory of {}.\n", dir.path, found->is_etcd ? "etcd" : "Holdfast");
  if (absl::IsAborted(found->database)) return found->database;
  if (found->is_in_use) tool.print("A member is running there. These results apply once it has stopped.\n");
  if (found->log.ok())
    tool.print("WAL: good. It starts from the snapshot at entry {}, and ends at entry {}. Committed: {}. Term: {}.\n",
               found->snapshot.value, found->last.value, found->state.commit.value, found->state.term.value);
  else
    tool.print("WAL: can't be used. {}\n", message(found->log));
  if (found->database.ok())
    tool.print("Database: good. It contains the entries up to {}.\n", found->applied.value);
  else
    tool.print("Database: can't be used. {}\n", message(found->database));
  if (!found->other_state.ok())
    tool.print("One of its two meta pages is unusable, and is repaired from the WAL at startup. {}\n",
               message(found->other_state));
  if (!found->both.ok()) tool.print("WAL and database don't belong together: {}\n", message(found->both));
  if (found->lacks_checksums)
    tool.print(
        "The database has no checksums. Once a start has added them, the version that wrote it can't open it.\n");
  if (!found->checksums.ok())
    return failed_precondition(fmt::format("a start would fail: {}", message(found->checksums)));
  if (const absl::Status& log = found->log.ok() ? found->both : found->log;
      !found->is_etcd && startup::is_repairable(log) && !backend::is_corruption(log)) {
    if (found->is_in_use)
      return failed_precondition("the WAL is corrupt. Keep the member running, and repair it with `holdfastctl scrub`");
    const auto repair = startup::predict_log_repair(tool.wal_environment(), dir.paths());
    tool.print("{}.\n", repair.ok() ? "A start would " + *repair : message(repair.status()));
    return failed_precondition(repair.ok() ? "a start would need a repair" : "a start would fail");
  }
  const bool may_be_repaired = !found->is_etcd && found->log.ok() &&
                               (backend::is_corruption(found->database) || backend::is_corruption(found->both));
  if (may_be_repaired)
    tool.print("The member repairs this automatically if another Holdfast member is running. Otherwise: {}.\n",
               startup::advice_without_peers(dir.paths()));
  if (!found->can_start())
    return failed_precondition(may_be_repaired ? "a start would fail or need a repair" : "a start would fail");
  if (found->is_etcd)
    RETURN_IF_ERROR(datadir::check_space_for_takeover(tool.files, dir.paths(), found->takeover_bytes));
  tool.print("A start {}.\n", found->is_etcd ? "would convert the directory and succeed" : "would succeed");
  return absl::OkStatus();
}

}  // namespace holdfast::offline
