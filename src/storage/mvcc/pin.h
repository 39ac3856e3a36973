// A Pin keeps a revision of the store readable after its transaction has ended, for large responses that are encoded
// incrementally as the client reads them. Unlike a transaction, it holds no database pages and doesn't keep the store
// alive.
//
// A compaction above the pinned revision first lets the pin's responses copy ("save") the data they still need to
// memory. If memory is short, the compaction delays its deletions for a limited time and then revokes the pin. Closing
// the store also revokes it.
//
// Thread-safe. TxnRead::pin() creates one. Pins tracks all pins of a store.
#pragma once

#include <atomic>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/mutex.h"
#include "base/pieces.h"
#include "limits/memory_budget.h"
#include "mvcc/store.h"

namespace holdfast::mvcc {

// A response that is encoded piece by piece (base/pieces.h), and reads its data through a pin.
class PinnedPieces : public Pieces {
 public:
  // Copies about one more piece of the response to memory, charged to `memory`, so that a compaction at `at` can delete
  // the records behind it. After the last such piece, the response releases or advances its pin. Returns false if there
  // is nothing to save, or no memory for it.
  virtual bool save(Revision at, limits::MemoryBudget& memory) = 0;
};

class Pin {
 public:
  Pin(StoreCore& core, Revision revision);

  // The oldest revision that may be read.
  Revision revision() const { return revision_; }
  // Gives up the revisions before `revision`. The records that exist at it stay readable.
  void advance(Revision revision) { revision_ = revision; }

  // Registers `response`, so that compactions call its save(), and returns a wrapper that produces the same bytes.
  // `response` must read through this pin.
  std::unique_ptr<Pieces> protect(std::unique_ptr<PinnedPieces> response);

  // Reads through a pin. It locks the pin, so it must be short-lived unless the pin's transaction is still open.
  class Reader {
   public:
    // Why the data is read: to send it to the client, or for PinnedPieces::save(). Only `client` counts as activity,
    // and a compaction waits longer before it revokes an active pin.
    enum class For : uint8_t { client, saving };
    explicit Reader(Pin& pin, For purpose = For::client);
    // UNAVAILABLE if the pin was revoked. No other method may be called then. After get() has failed, the error
    // of backend::ReadView.
    absl::Status status() const;
    const Thresholds& thresholds() const;

    // Returns a record that find() or scan_keys() has named. Its bytes are valid until release_records(), but
    // compressible ones survive only one more get() (backend/compression.h). If it is
    // corrupt, returns an empty pair; see status().
    KeyValueView get(RevisionPair record, bool tombstone = false);
    // Makes get() fail instead of waiting for the disk, until release_records(). Call it before the first read.
    void forbid_blocking() { view().forbid_blocking(); }
    // See backend::ReadView.
    void prefetch(size_t count, absl::FunctionRef<RevisionPair(size_t)> record) { view().prefetch(count, record); }
    // Makes scan_keys() load the records of its next `count` keys ahead of get().
    void expect_records(int64_t count) { expected_ = count; }
    // Lets the database reuse its pages. A long read should call it often.
    void release_records() { view_.reset(); }
    // Returns the record of a key at revision `at`, if it existed.
    std::optional<RevisionPair> find(std::string_view key, Revision at) const;

    // Visits up to Thresholds::index_step_keys keys of [from, end) at revision `at`; see RangeOptions. The pairs are
    // those of RangeKind::indexed. If `visit` returns false, its key is left for the next call. Returns false at the
    // end of the range; otherwise `from` is where to continue.
    using KeyVisitor = absl::FunctionRef<bool(const KeyValueView& indexed, RevisionPair record)>;
    // It may skip keys that were last modified before `modified_from`.
    bool scan_keys(std::string& from, std::string_view end, Revision at, KeyVisitor visit, Revision modified_from = {});
    // These return the number of keys in a range, and the beginning of its last `count` keys. The result is void if
    // `stop`, which may be null, has ended the search.
    int64_t count_keys(std::string_view from, std::string_view end, Revision at, limits::StopToken* stop) const;
    std::string start_of_last(std::string_view from, std::string_view end, Revision at, int64_t count,
                              limits::StopToken* stop) const;

   private:
    backend::ReadView& view();

    const MutexLock lock_;
    StoreCore* const core_;
    std::optional<backend::ReadView> view_;
    int64_t expected_ = 0;
    absl::Status failure_;
  };

 private:
  friend class Pins;
  class PinnedResponse;
  class ProtectedPieces;
  std::vector<std::shared_ptr<PinnedResponse>> responses();
  void revoke();
  bool is_revoked();

  std::atomic<Revision> revision_;
  std::atomic<env::Instant> last_read_;
  bool partly_saved_ = false;  // only the compactor uses it
  Mutex mutex_;
  StoreCore* core_ ABSL_GUARDED_BY(mutex_);  // null once revoked
  std::vector<std::weak_ptr<PinnedResponse>> responses_ ABSL_GUARDED_BY(mutex_);
};

// The pins of a store. Thread-safe. Private to mvcc/.
class Pins {
 public:
  // Returns a pin for the parts of a response to share.
  std::shared_ptr<Pin> add(StoreCore& core, Revision revision);
  enum class CompactionClearance : uint8_t {
    clear,    // the compaction may start to delete
    saving,   // responses are being saved: call clear_below() again without a delay
    waiting,  // clients still have time to read: call clear_below() again after a delay
  };
  // Works towards removing the pins below `at`, for a compaction that was requested `waited` ago. After a grace period,
  // it saves some pieces of their responses. It revokes a pin that can't be saved and has used up its `allowance`.
  CompactionClearance clear_below(Revision at, env::Duration waited, env::Instant now,
                                  CompactionDelay::Allowance allowance, const StoreOptions& options);
  bool any();  // true if any pin exists; doesn't wait for a Pin::Reader
  void revoke_all();

  // See Store::retain(). These aren't pins: they give no access, and are neither saved nor revoked.
  void retain(std::weak_ptr<const std::atomic<Revision>> oldest);
  bool retains_below(Revision revision);

 private:
  std::vector<std::shared_ptr<Pin>> below(Revision revision);  // shared with their responses

  Mutex mutex_;
  std::vector<std::weak_ptr<Pin>> pins_ ABSL_GUARDED_BY(mutex_);
  std::vector<std::weak_ptr<const std::atomic<Revision>>> retained_ ABSL_GUARDED_BY(mutex_);
  size_t prune_at_ ABSL_GUARDED_BY(mutex_) = 0;  // size of pins_ at which the expired ones are removed
};

}  // namespace holdfast::mvcc
