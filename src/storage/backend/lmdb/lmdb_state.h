// FileState describes one committed state of Holdfast's LMDB file, and the functions here find and verify it
// (docs/decisions/0096). Private to backend/.
//
// The file has a tree for each bucket, and one for long keys. A CRC-32C of its key and value follows each value. The
// main tree, which names the others, also holds a summary: the number of the transaction, and a Digest of each tree.
// The checksums reveal a changed record. The summary reveals lost records, and pages of an earlier state.
//
// A file without checksums and without a summary is rejected with FailedPrecondition; see unchecksummed_file.h.
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "absl/functional/function_ref.h"
#include "backend/engine.h"
#include "backend/lmdb/lmdb_tree.h"

namespace holdfast::backend::lmdb {

// A `tree` number is the value of a Bucket, or kLongKeysTree for the tree that holds the long keys of all buckets. LMDB
// accepts keys of up to 511 bytes, but the names of etcd's users and roles may be longer. Such an entry is stored as
// <bucket byte><8-byte hash of the key><4-byte number> -> <4-byte length><key><value>.
inline constexpr size_t kLongKeysTree = kBucketCount;
inline constexpr size_t kTreeCount = kBucketCount + 1;
inline constexpr size_t kKeyBytesMax = 511;
inline constexpr size_t kKeyTree = static_cast<size_t>(Bucket::key), kIndexTree = static_cast<size_t>(Bucket::index);
std::string_view tree_name(size_t tree);
bool split_long_entry(std::string_view entry, std::string_view& key, std::string_view& value);  // false if malformed

inline constexpr size_t kChecksumBytes = 4;
uint32_t record_checksum(size_t tree, std::string_view key, std::string_view value);
// Removes the checksum from the end of a stored value. Returns false if it is wrong.
bool verify_record(size_t tree, std::string_view key, std::string_view& stored);
// Returns the error for a record whose checksum is wrong.
absl::Status corrupt_record(size_t tree, std::string_view key, uint64_t page);
// A corrupt value can be replaced in these trees, whose values never change.
inline bool has_repairable_values(size_t tree) { return tree == kKeyTree || tree == kIndexTree; }

// An order-independent checksum over the records of a tree.
struct Digest {
  // `stored` is the value with its checksum. With has_repairable_values(), only its size is used.
  static Digest of(size_t tree, std::string_view key, std::string_view stored);
  static Digest of(size_t tree, std::string_view key, size_t stored_bytes, uint32_t checksum);
  Digest& operator+=(const Digest& other);
  Digest& operator-=(const Digest& other);
  bool operator==(const Digest&) const = default;

  uint64_t records = 0;
  uint64_t bytes = 0;  // of keys and values
  uint64_t hash = 0;
};
using Digests = std::array<Digest, kTreeCount>;
// Returns an error unless the records that a scan has found are the `expected` ones.
absl::Status compare_digests(size_t tree, const Digest& found, const Digest& expected);

// In a file that may have compressed records, all names in the main tree begin with this, so that Holdfast 0.1.0 refuses
// it as another program's. All new files have it. An existing file never changes its format.
inline constexpr std::string_view kFormatPrefix = "2:";
inline constexpr std::string_view kSummaryKey = "~summary";
std::string encode_summary(uint64_t transaction, const Digests& digests);

// LMDB writes the meta page of transaction n to page n % 2.
struct MetaPage {
  static constexpr size_t kBytes = 152;  // with the page's header
  // Parses meta page number `slot` (0 or 1). Returns nullopt if its constant fields aren't those of a Holdfast file.
  static std::optional<MetaPage> parse(const char* page, uint64_t slot);
  // Returns a copy of `page`, relabelled as the previous transaction's meta page. It is used to overwrite the other
  // meta page when that is corrupt.
  static std::string as_previous(const char* page);

  uint64_t page_bytes = 0;
  Tree free, main;
  uint64_t last_page = 0;
  uint64_t transaction = 0;
  bool operator==(const MetaPage&) const = default;
};

struct FileState {
  uint64_t used_pages() const;

  MetaPage meta;
  Pages pages;
  std::array<Tree, kTreeCount> trees;
  Digests digests;
};

// Reads the main tree. `pages.count` is the length of the file.
absl::StatusOr<FileState> read_state(Pages pages, const MetaPage& meta);

// Visits the entries of the free list: the transaction that has freed some pages, and their numbers as an array of
// uint64_t, descending. Stops when `visit` returns false. `on_pages` gets the pages of the list itself, as in
// TreeCursor.
absl::Status visit_free_pages(const FileState& state,
                              absl::FunctionRef<bool(uint64_t transaction, std::string_view pages)> visit,
                              std::function<void(uint64_t first, uint64_t count)> on_pages = {});
// Checks that the free and the used pages add up to the file's page count.
absl::Status check_page_count(const FileState& state);

// Reads all pages and records, and checks that each page has exactly one use. Passes the keys of corrupt values in
// Bucket::key to `on_corrupt_value`, and stops if that returns an error. Ignores corrupt values in Bucket::index.
absl::Status check_everything(const FileState& state,
                              absl::FunctionRef<absl::Status(std::string_view key, uint64_t page)> on_corrupt_value);

// Checks the pages and the digest of Bucket::index, but not its values.
absl::Status check_index(const FileState& state);

struct FoundState {
  FileState state;  // without pages, for an empty file
  // Why the other meta page is unusable; otherwise OK. It may have been the newer one, whose commit is then lost.
  absl::Status other_meta;
  uint64_t newest_transaction = 0;  // as newest_transaction() would have returned it
};
// Returns the newest state that passes a check of everything but the leaves of Bucket::key and Bucket::index.
// If there is none, it lowers its requirement step by step down to `needed`: Bucket::meta, then only the summary, then
// any summary in the file. The last step reads the whole file, and its state may be old or incomplete.
// FailedPrecondition for another program's file.
enum class Needed : uint8_t { small_parts, meta_bucket, summary, any_summary };
absl::StatusOr<FoundState> find_state(env::File& file, const std::string& path, Needed needed = Needed::small_parts);
// Returns the higher of the two transaction numbers in the meta pages.
absl::StatusOr<uint64_t> newest_transaction(env::File& file, uint64_t page_bytes);

// Prefixes the message of a corruption error with the file's name. Returns other errors unchanged.
absl::Status in_file(const absl::Status& status, std::string_view path);

}  // namespace holdfast::backend::lmdb
