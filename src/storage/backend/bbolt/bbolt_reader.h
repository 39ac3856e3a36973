// BboltFile reads and checks a file in bbolt, etcd's database format: a member's snapshot, etcd's data directory, a
// file to restore from. The contents are not trusted: every size and position is checked before use, and a run (a page
// with its overflow pages) longer than kBboltRunBytesMax is rejected. BboltCursor iterates over one bucket.
//
// The format has no checksums for values. A cursor checks that the pages form a tree of ascending keys. check() also
// verifies the digest that Holdfast adds (bbolt_format.h).
//
// Errors: DataLoss for a corrupt file, with the file's name and usually the page and its offset; FailedPrecondition for
// a bucket that etcd doesn't have; otherwise the file system's errors.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "backend/bbolt/bbolt_format.h"
#include "backend/database_file.h"
#include "env/file_system.h"

namespace holdfast::backend {

// The longest run of pages that is read at once. A record is never longer than a raft message, and a message has at
// most 512 MiB (RAFT-09), even with the largest --max-request-bytes.
inline constexpr uint64_t kBboltRunBytesMax = uint64_t{512} << 20;

class BboltCursor;

class BboltFile final : public DatabaseFile {
 public:
  // Reads the meta pages and the names of the buckets. `path` is used in messages only. A bucket that etcd doesn't have
  // is an error unless it is empty: the file then comes from an unknown program.
  static absl::StatusOr<std::unique_ptr<BboltFile>> open(std::unique_ptr<env::File> file, std::string path);

  uint64_t bytes() const override { return meta_.pages * meta_.page_bytes; }
  std::unique_ptr<Cursor> cursor(Bucket bucket) override { return cursor_near(bucket, {}); }
  std::unique_ptr<Cursor> cursor_near(Bucket bucket, const std::string& key) override;
  absl::Status punch_passed_pages(Cursor& cursor) override;  // the file must be open for writing
  // Stores `digest` in the meta pages, without an fsync. The file must be a snapshot, and open for writing.
  absl::Status store_digest(RecordsDigest digest);
  // True if the digest comes from the member that exported the file, and not from store_digest().
  bool has_source_digest() const { return digest_offset_ >= 2 * uint64_t{meta_.page_bytes}; }

 private:
  friend class BboltCursor;
  // A bucket's root: the number of a page, or (page 0) a leaf page stored inside the parent.
  struct Root {
    uint64_t page = 0;
    std::string inline_page;
  };
  struct Named {
    std::string name;
    Root root;
  };

  BboltFile(std::unique_ptr<env::File> file, std::string path)
      : DatabaseFile(std::move(path)), file_(std::move(file)) {}
  absl::StatusOr<bool> is_intact() override;
  absl::Status read_meta();
  absl::StatusOr<bool> try_meta(uint64_t offset, bbolt::MetaFault& fault);
  absl::Status read_digest();
  absl::Status read_buckets();
  absl::Status refuse_unknown(const Named& bucket);
  absl::Status corrupted(uint64_t page, std::string_view what) const;
  absl::StatusOr<Root> decode_root(uint64_t page, std::string_view value) const;
  // Reads page `id` and its overflow pages.
  absl::Status read_run(uint64_t id, std::string& run);

  const std::unique_ptr<env::File> file_;
  uint64_t file_bytes_ = 0;
  bool found_ = false;
  bbolt::Meta meta_;
  uint64_t digest_offset_ = 0;  // 0: meta_ links to no digest
  std::vector<Named> buckets_;
};

class BboltCursor final : public DatabaseFile::Cursor {
 public:
  absl::StatusOr<bool> next() override;
  absl::Status corrupted(std::string_view what) const override;

 private:
  friend class BboltFile;
  struct Frame {
    std::string run;
    uint64_t page = 0;
    bbolt::PageHeader header;
    uint32_t position = 0;  // of the next element
  };
  BboltCursor(BboltFile& file, BboltFile::Root root) : file_(&file), root_(std::move(root)) {}

  absl::Status descend(uint64_t page);
  absl::Status enter(Frame frame);
  absl::Status take_leaf_element(Frame& frame);
  absl::StatusOr<uint64_t> take_child(Frame& frame);

  BboltFile* file_;
  BboltFile::Root root_;
  bool started_ = false;
  std::vector<Frame> frames_;  // from the root down; the last is a leaf while next() returns true
  uint64_t visited_ = 0;       // number of pages visited, to detect loops
  std::string last_key_;       // last key of the previous leaf
  std::string near_;           // children that end before this key are skipped
  // Leaves that the cursor has left, as offset and size; at most kPassedLeavesMax.
  std::vector<std::pair<uint64_t, uint64_t>> passed_;
  uint32_t holds_ = 0;  // the flags that every element must have: 0 for values, kBucketElement in the root
};

}  // namespace holdfast::backend
