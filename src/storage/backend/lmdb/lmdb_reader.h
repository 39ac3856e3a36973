// LmdbReader reads the committed state of an open LMDB file through its memory map, and verifies what it returns.
// BucketCursor iterates over one bucket, for the reader and for tools. Private to backend/.
#pragma once

#include <array>
#include <deque>
#include <map>
#include <memory>
#include <string>
#include <string_view>

#include "backend/lmdb/lmdb_env.h"

namespace holdfast::backend {

// Iterates over a bucket in key order, starting at `from`. It includes the keys that are too long for LMDB, which are
// stored in a separate tree (lmdb::kLongKeysTree). If `from` is empty, it also detects missing records, by comparing
// what it has read with the bucket's stored lmdb::Digest at the end. After an error, next() skips the corrupt part.
class BucketCursor final : public RecordCursor {
 public:
  // `state` and `path` must outlive the cursor. Corruption is also recorded in `report`, unless that is null,
  // under the `generation` to which `state` belongs.
  BucketCursor(const lmdb::FileState& state, Bucket bucket, std::string_view from, const std::string& path,
               CorruptionReport* report, uint64_t generation = 0,
               Engine::Reader::Values values = Engine::Reader::Values::verified);

  absl::StatusOr<bool> next() override;
  absl::Status corrupted(std::string_view what) const override;
  bool is_at_corrupt_value() const override { return is_at_corrupt_value_; }

 private:
  // Loads the pages ahead of a scan while its values follow each other in the file. The kernel's read-ahead is off,
  // because most reads are random. Without this, a compaction or a backup of a large database would wait for each page.
  class ReadAhead {
   public:
    void on_value(std::string_view value);

   private:
    const char *read_to_ = nullptr, *loaded_to_ = nullptr;
    size_t run_bytes_ = 0;
  };
  absl::Status read_long_entries();
  absl::StatusOr<bool> next_in_tree();
  absl::Status report(const absl::Status& corruption) const;

  const lmdb::FileState& state_;
  const size_t tree_;
  const std::string_view from_;  // used only by the first next()
  const std::string& path_;
  CorruptionReport* const report_;
  const uint64_t generation_;
  const bool verifies_;
  lmdb::TreeCursor cursor_;
  lmdb::Digest found_;
  uint64_t raw_bytes_ = 0;
  ReadAhead read_ahead_;
  std::string_view tree_value_;
  bool started_ = false, compares_ = from_.empty(), tree_has_more_ = true, tree_waits_ = false;
  bool is_at_corrupt_value_ = false;
  std::map<std::string_view, std::string_view> long_entries_;  // those that haven't been returned
  std::deque<std::string> long_bytes_;                         // of the entries, if there is no map
};

class LmdbReader final : public Engine::Reader {
 public:
  // Gives the reader the engine's current file, which changes with each defragmentation. Thread-safe.
  class Source {
   public:
    virtual bool is_current(const LmdbEnv* env) const = 0;
    virtual std::shared_ptr<LmdbEnv> current() = 0;
    virtual const std::string& path() const = 0;

   protected:
    ~Source() = default;
  };
  LmdbReader(Engine& engine, Source& source, env::Process& process)
      : engine_(engine), source_(source), process_(process) {}
  ~LmdbReader() override { leave_env(); }

  void begin() override;
  void end() override;
  bool get(Bucket bucket, std::string_view key, std::string_view& value) override;
  void scan(Bucket bucket, std::string_view from, std::string_view to, Visitor visit) override;
  void scan_back(Bucket bucket, std::string_view before, Visitor visit) override;
  std::unique_ptr<RecordCursor> cursor(Bucket bucket, Values values) override;
  uint64_t count(Bucket bucket) override { return state_.trees[static_cast<size_t>(bucket)].entries; }
  bool prefetch(Bucket bucket, std::string_view key) override;
  void prefetch(Bucket bucket) override;

 private:
  void leave_env();
  bool get_by_scan(Bucket bucket, std::string_view key, std::string_view& value);
  void verify_before(Bucket bucket, std::string_view key);
  void fail(Bucket bucket, const absl::Status& corruption);

  Engine& engine_;
  Source& source_;
  env::Process& process_;
  std::shared_ptr<LmdbEnv> env_;  // shared with the engine until a defragmentation replaces it there
  MDB_txn* txn_ = nullptr;        // keeps the pages of state_
  lmdb::FileState state_;
  std::array<std::string, 2> decompressed_;  // get() uses them in turn
  size_t turn_ = 0;
  lmdb::LastLeaf last_leaf_;
};

}  // namespace holdfast::backend
