#include "backend/lmdb_file.h"

#include <cstring>
#include <map>
#include <optional>
#include <vector>

#include "backend/lmdb_env.h"
#include "base/errors.h"
#include "fmt/format.h"

namespace holdfast::backend {

namespace {

// The format of LMDB 0.9 on a little-endian 64-bit machine (lmdb mdb.c: MDB_page, MDB_meta, MDB_db,
// MDB_node).
constexpr size_t kPageHeaderBytes = 16;  // page number 8, pad 2, flags 2, lower 2, upper 2 (or: pages 4)
constexpr size_t kFlagsOffset = 10;
constexpr size_t kLowerOffset = 12;
constexpr size_t kMetaOffset = kPageHeaderBytes;
constexpr size_t kDatabasesOffset = kMetaOffset + 24;
constexpr size_t kDatabaseBytes = 48;
constexpr size_t kEntriesOffset = 32, kRootOffset = 40;  // inside a database record
constexpr size_t kLastPageOffset = kDatabasesOffset + 2 * kDatabaseBytes;
constexpr size_t kTransactionOffset = kLastPageOffset + 8;
constexpr size_t kMetaBytes = kTransactionOffset + 8;
constexpr size_t kNodeHeaderBytes = 8;  // size or page number 4, flags 2, key size 2
constexpr uint32_t kLmdbMagic = 0xBEEFC0DE;
constexpr uint32_t kBoltMagic = 0xED0CDAED;
constexpr uint64_t kNoPage = ~uint64_t{0};
constexpr uint16_t kBranchPage = 1, kLeafPage = 2, kOverflowPage = 4;
constexpr uint16_t kBigNode = 1, kDatabaseNode = 2;
constexpr int kTreeDepthMax = 32;
constexpr uint64_t kLmdbPageBytesMin = 256, kLmdbPageBytesMax = 64 << 10;

template <class T>
T load(const char* from) {
  T v;
  std::memcpy(&v, from, sizeof v);
  return v;
}

struct LmdbMeta {
  uint64_t page_bytes;
  uint64_t free_root, main_root;
  uint64_t last_page;
  uint64_t transaction;
  uint64_t main_entries;
  bool operator==(const LmdbMeta&) const = default;
};

// Reads parts of a file, and keeps the first error of the disk, which is no sign of a damaged file.
struct CheckedFile {
  // Returns false after an error, and if the file is too short.
  bool read(uint64_t offset, char* to, size_t size) {
    const absl::StatusOr<size_t> got = file.read_at(offset, to, size);
    error.Update(got.status());
    return got.ok() && *got == size;
  }
  env::File& file;
  absl::Status error;
};

class PageWalk {
 public:
  PageWalk(CheckedFile& file, uint64_t page_bytes, uint64_t pages)
      : file_(file), page_bytes_(page_bytes), pages_(pages) {}

  // Checks all pages of the tree below `root`. Returns false if one is missing or invalid.
  bool tree(uint64_t root, int depth) {
    if (root == kNoPage) return true;
    // No tree has more pages than the file. This ends loops in damaged files.
    if (depth > kTreeDepthMax || root >= pages_ || ++visited_ > pages_) return false;
    std::vector<char> page(page_bytes_);
    if (!file_.read(root * page_bytes_, page.data(), page.size()) || load<uint64_t>(page.data()) != root) return false;
    const uint16_t flags = load<uint16_t>(&page[kFlagsOffset]);
    const uint16_t lower = load<uint16_t>(&page[kLowerOffset]);
    if (lower < kPageHeaderBytes || lower > page_bytes_) return false;
    if ((flags & (kBranchPage | kLeafPage)) == 0) return false;
    for (size_t at = kPageHeaderBytes; at + 2 <= lower; at += 2) {
      const uint16_t node = load<uint16_t>(&page[at]);
      if (node + kNodeHeaderBytes > page_bytes_) return false;
      if (!(flags & kBranchPage ? branch(&page[node], depth) : leaf(page, node, depth))) return false;
    }
    return true;
  }

 private:
  bool branch(const char* node, int depth) {
    const uint64_t child = load<uint32_t>(node) | uint64_t{load<uint16_t>(node + 4)} << 32;
    return tree(child, depth + 1);
  }
  bool leaf(const std::vector<char>& page, size_t node, int depth) {
    const uint16_t flags = load<uint16_t>(&page[node + 4]);
    const size_t data = node + kNodeHeaderBytes + load<uint16_t>(&page[node + 6]);
    if (flags & kBigNode) return data + 8 <= page_bytes_ && overflow(load<uint64_t>(&page[data]));
    if (flags & kDatabaseNode)
      return data + kDatabaseBytes <= page_bytes_ && tree(load<uint64_t>(&page[data + kRootOffset]), depth + 1);
    return data <= page_bytes_;
  }
  bool overflow(uint64_t first) {
    char header[kPageHeaderBytes];
    if (first >= pages_) return false;
    return file_.read(first * page_bytes_, header, sizeof header) && load<uint64_t>(header) == first &&
           (load<uint16_t>(header + kFlagsOffset) & kOverflowPage) != 0 &&
           load<uint32_t>(header + kLowerOffset) <= pages_ - first;
  }

  CheckedFile& file_;
  const uint64_t page_bytes_;
  const uint64_t pages_;
  uint64_t visited_ = 0;
};

std::optional<LmdbMeta> read_meta(CheckedFile& file, uint64_t offset) {
  char bytes[kMetaBytes];
  if (!file.read(offset, bytes, sizeof bytes) || load<uint32_t>(bytes + kMetaOffset) != kLmdbMagic) return std::nullopt;
  return LmdbMeta{.page_bytes = load<uint32_t>(bytes + kDatabasesOffset),
                  .free_root = load<uint64_t>(bytes + kDatabasesOffset + kRootOffset),
                  .main_root = load<uint64_t>(bytes + kDatabasesOffset + kDatabaseBytes + kRootOffset),
                  .last_page = load<uint64_t>(bytes + kLastPageOffset),
                  .transaction = load<uint64_t>(bytes + kTransactionOffset),
                  .main_entries = load<uint64_t>(bytes + kDatabasesOffset + kDatabaseBytes + kEntriesOffset)};
}

absl::Status cut_off_or_damaged(const CheckedFile& file, const std::string& path, uint64_t size) {
  if (!file.error.ok()) return file.error;
  return absl::DataLossError(fmt::format("backend: {} is cut off or damaged ({} bytes)", path, size));
}

// The file must not be empty.
absl::StatusOr<LmdbMeta> newest_meta(env::File& file, const std::string& path, uint64_t size) {
  char head[kMetaOffset + 4] = {};
  RETURN_IF_ERROR(file.read_at(0, head, sizeof head).status());
  const uint32_t magic = load<uint32_t>(head + kMetaOffset);
  if (magic == kBoltMagic)
    return failed_precondition(fmt::format("backend: {} is a bbolt file, as etcd writes it", path));
  if (magic != kLmdbMagic) return failed_precondition(fmt::format("backend: {} is not a backend file", path));
  CheckedFile checked{file};
  const std::optional<LmdbMeta> first = read_meta(checked, 0);
  if (!first || first->page_bytes < kLmdbPageBytesMin || first->page_bytes > kLmdbPageBytesMax)
    return cut_off_or_damaged(checked, path, size);
  const std::optional<LmdbMeta> second = read_meta(checked, first->page_bytes);
  if (!second || second->page_bytes != first->page_bytes || size < 2 * first->page_bytes)
    return cut_off_or_damaged(checked, path, size);
  return second->transaction > first->transaction ? *second : *first;
}

// One of the databases in the file.
struct LmdbTree {
  uint64_t root = kNoPage;
  uint64_t entries = 0;
};

class LmdbFile final : public DatabaseFile {
 public:
  LmdbFile(std::unique_ptr<env::File> file, std::string path) : DatabaseFile(std::move(path)), file_(std::move(file)) {}
  absl::Status open();

  uint64_t bytes() const override { return pages_ * meta_.page_bytes; }
  std::unique_ptr<Cursor> cursor(Bucket bucket) override;

  uint64_t pages() const { return pages_; }
  // Reads page `id` and what follows it, `bytes` in all, but at least the page.
  absl::Status read(uint64_t id, uint64_t bytes, std::string& to);
  absl::Status damaged(uint64_t page, std::string_view what) const {
    return absl::DataLossError(fmt::format("backend: {} is cut off or damaged: page {} {}", path_, page, what));
  }

 private:
  absl::StatusOr<bool> is_intact() override;
  absl::Status read_state();
  absl::Status read_trees();
  absl::Status read_long_entries(const LmdbTree& tree);

  const std::unique_ptr<env::File> file_;
  bool has_lock_ = false;
  LmdbMeta meta_{};
  uint64_t pages_ = 0;
  std::array<LmdbTree, kBucketCount> trees_;
  std::array<std::map<std::string, std::string>, kBucketCount> long_entries_;
};

// Iterates over the leaves of one tree. Checks the order of the keys and their number, which also reveals most pages
// that were overwritten while someone copied the file.
class TreeCursor final : public DatabaseFile::Cursor {
 public:
  TreeCursor(LmdbFile& file, const LmdbTree& tree) : file_(file), tree_(tree) {}

  absl::StatusOr<bool> next() override {
    if (visited_ == 0 && tree_.root != kNoPage) RETURN_IF_ERROR(descend(tree_.root));
    while (!frames_.empty()) {
      Frame& frame = frames_.back();
      if (frame.at + 2 > frame.end) {
        frames_.pop_back();
        continue;
      }
      const size_t node = load<uint16_t>(&frame.bytes[frame.at]);
      frame.at += 2;
      if (node + kNodeHeaderBytes > frame.bytes.size()) return damaged("has a node outside of it");
      const std::string_view rest = std::string_view(frame.bytes).substr(node);
      if (frame.is_leaf) {
        RETURN_IF_ERROR(take_record(rest));
        return true;
      }
      RETURN_IF_ERROR(descend(load<uint32_t>(&rest[0]) | uint64_t{load<uint16_t>(&rest[4])} << 32));
    }
    if (entries_ == tree_.entries) return false;
    return damaged(fmt::format("leads to {} records instead of {}", entries_, tree_.entries));
  }
  absl::Status damaged(std::string_view what) const override {
    return file_.damaged(frames_.empty() ? tree_.root : frames_.back().page, what);
  }

 private:
  struct Frame {
    uint64_t page = 0;
    std::string bytes;
    bool is_leaf = false;
    size_t at = kPageHeaderBytes, end = 0;  // offsets in the list of nodes
  };

  absl::Status descend(uint64_t page) {
    if (frames_.size() > kTreeDepthMax || ++visited_ > file_.pages()) return damaged("is part of a loop");
    Frame frame{.page = page};
    RETURN_IF_ERROR(file_.read(page, 0, frame.bytes));
    const uint16_t type = load<uint16_t>(&frame.bytes[kFlagsOffset]) & (kBranchPage | kLeafPage | kOverflowPage);
    frame.is_leaf = type == kLeafPage;
    frame.end = load<uint16_t>(&frame.bytes[kLowerOffset]);
    if ((type != kLeafPage && type != kBranchPage) || frame.end > frame.bytes.size())
      return file_.damaged(page, "is no branch and no leaf");
    frames_.push_back(std::move(frame));
    return absl::OkStatus();
  }

  // `node` reaches to the end of the page.
  absl::Status take_record(std::string_view node) {
    const uint64_t value_bytes = load<uint32_t>(&node[0]);
    const bool is_big = (load<uint16_t>(node.data() + 4) & kBigNode) != 0;
    const size_t key_bytes = load<uint16_t>(node.data() + 6);
    node.remove_prefix(kNodeHeaderBytes);
    if (key_bytes + (is_big ? sizeof(uint64_t) : value_bytes) > node.size()) return damaged("has a node outside of it");
    key_ = node.substr(0, key_bytes);
    if (key_ <= last_key_) return damaged("has keys out of order");
    last_key_.assign(key_);
    ++entries_;
    bytes_ += key_bytes + value_bytes;
    if (bytes_ > file_.bytes()) return damaged("leads to more data than the file has");
    value_ = node.substr(key_bytes, value_bytes);
    if (!is_big) return absl::OkStatus();
    const auto first = load<uint64_t>(node.data() + key_bytes);
    RETURN_IF_ERROR(file_.read(first, kPageHeaderBytes + value_bytes, overflow_));
    if ((load<uint16_t>(&overflow_[kFlagsOffset]) & kOverflowPage) == 0) return file_.damaged(first, "holds no value");
    value_ = std::string_view(overflow_).substr(kPageHeaderBytes, value_bytes);
    return absl::OkStatus();
  }

  LmdbFile& file_;
  const LmdbTree tree_;
  std::vector<Frame> frames_;  // from the root down
  std::string last_key_, overflow_;
  uint64_t visited_ = 0, entries_ = 0, bytes_ = 0;
};

// Merges the records of a bucket's tree with those whose keys are too long for it.
class BucketCursor final : public DatabaseFile::Cursor {
 public:
  BucketCursor(LmdbFile& file, const LmdbTree& tree, const std::map<std::string, std::string>& long_entries)
      : tree_(file, tree), long_(long_entries.begin()), long_end_(long_entries.end()) {}

  absl::StatusOr<bool> next() override {
    if (!tree_waits_) {
      const absl::StatusOr<bool> more = tree_.next();
      if (!more.ok()) return more;
      tree_has_more_ = *more;
    }
    tree_waits_ = long_ != long_end_ && (!tree_has_more_ || long_->first < tree_.key());
    key_ = tree_waits_ ? long_->first : tree_.key();
    value_ = tree_waits_ ? long_->second : tree_.value();
    if (tree_waits_) ++long_;
    return tree_waits_ || tree_has_more_;
  }
  absl::Status damaged(std::string_view what) const override { return tree_.damaged(fmt::format("({})", what)); }

 private:
  TreeCursor tree_;
  bool tree_has_more_ = true, tree_waits_ = false;
  std::map<std::string, std::string>::const_iterator long_, long_end_;
};

absl::Status LmdbFile::open() {
  // On a file system without locks, only a file that doesn't change can be read.
  has_lock_ = file_->try_lock_shared(kPinRequestOffset).ok();
  RETURN_IF_ERROR(read_state());
  return pages_ == 0 ? absl::OkStatus() : confirm(read_trees());
}

// A meta page has no checksum, and may be half written. So it is read until it is the same twice.
absl::Status LmdbFile::read_state() {
  for (LmdbMeta before{};; before = meta_) {
    const auto size = file_->size();
    if (!size.ok() || *size == 0) return size.status();
    const auto meta = newest_meta(*file_, path_, *size);
    if (!meta.ok()) return meta.status();
    meta_ = *meta;
    pages_ = std::min(*size / meta_.page_bytes - 1, meta_.last_page) + 1;
    if (meta_ == before) return absl::OkStatus();
  }
}

absl::Status LmdbFile::read_trees() {
  std::map<std::string, LmdbTree, std::less<>> trees;
  TreeCursor names(*this, {meta_.main_root, meta_.main_entries});
  absl::StatusOr<bool> more;
  while ((more = names.next()).value_or(false)) {
    if (names.value().size() != kDatabaseBytes || trees.size() > 2 * kBucketCount) break;
    trees[std::string(names.key())] = {load<uint64_t>(names.value().data() + kRootOffset),
                                       load<uint64_t>(names.value().data() + kEntriesOffset)};
  }
  if (!more.ok()) return more.status();
  if (meta_.main_entries == 0) return absl::OkStatus();
  if (*more || !trees.contains(name(Bucket::key)))
    return failed_precondition(fmt::format("backend: {} is an LMDB file of another program", path_));
  for (const Bucket bucket : kBucketsByName) {
    const auto found = trees.find(name(bucket));
    if (found == trees.end()) return damaged(meta_.main_root, fmt::format("lacks the bucket \"{}\"", name(bucket)));
    trees_[static_cast<size_t>(bucket)] = found->second;
  }
  return read_long_entries(trees[kLongKeysName]);
}

absl::Status LmdbFile::read_long_entries(const LmdbTree& tree) {
  for (TreeCursor at(*this, tree);;) {
    const absl::StatusOr<bool> more = at.next();
    if (!more.value_or(false)) return more.status();
    const auto bucket = static_cast<uint8_t>(at.key().front());
    std::string_view key, value;
    if (bucket >= kBucketCount || !split_long_entry(at.value(), key, value))
      return at.damaged("has a malformed record");
    long_entries_[bucket].emplace(key, value);
  }
}

std::unique_ptr<DatabaseFile::Cursor> LmdbFile::cursor(Bucket bucket) {
  const auto i = static_cast<size_t>(bucket);
  return std::make_unique<BucketCursor>(*this, trees_[i], long_entries_[i]);
}

absl::Status LmdbFile::read(uint64_t id, uint64_t bytes, std::string& to) {
  bytes = std::max(bytes, meta_.page_bytes);
  if (id >= pages_ || bytes > (pages_ - id) * meta_.page_bytes) return damaged(id, "lies outside of the file");
  to.resize(bytes);
  const auto got = file_->read_at(id * meta_.page_bytes, to.data(), to.size());
  if (!got.ok()) return got.status();
  return *got == bytes && load<uint64_t>(to.data()) == id ? absl::OkStatus() : damaged(id, "is missing");
}

absl::StatusOr<bool> LmdbFile::is_intact() {
  if (pages_ == 0) return true;
  const std::optional<uint64_t> promise = has_lock_ ? file_->find_lock().value_or(std::nullopt) : std::nullopt;
  if (promise && *promise >= kPinPromiseOffset && *promise - kPinPromiseOffset <= meta_.transaction) return true;
  const auto now = newest_meta(*file_, path_, bytes());
  if (!now.ok()) return now.status();
  return now->transaction == meta_.transaction;
}

}  // namespace

absl::StatusOr<std::unique_ptr<DatabaseFile>> open_lmdb_file(env::FileSystem& files, const std::string& path) {
  auto file = files.open(path, env::OpenMode::read);
  if (!file.ok()) return file.status();
  auto database = std::make_unique<LmdbFile>(*std::move(file), path);
  RETURN_IF_ERROR(database->open());
  return database;
}

absl::Status check_lmdb_file(env::File& file, const std::string& path) {
  const auto size = file.size();
  if (!size.ok() || *size == 0) return size.status();
  const auto meta = newest_meta(file, path, *size);
  if (!meta.ok()) return meta.status();
  const uint64_t pages = *size / meta->page_bytes;
  if (meta->last_page < pages) return absl::OkStatus();
  CheckedFile checked{file};
  PageWalk walk(checked, meta->page_bytes, pages);
  if (walk.tree(meta->free_root, 0) && walk.tree(meta->main_root, 0)) return absl::OkStatus();
  return cut_off_or_damaged(checked, path, *size);
}

}  // namespace holdfast::backend
