#include "backend/lmdb/unchecksummed_file.h"

#include <algorithm>
#include <map>
#include <optional>

#include "backend/lmdb/lmdb_state.h"
#include "base/errors.h"
#include "fmt/format.h"

namespace holdfast::backend {

namespace {

// The trees have today's names without lmdb::kFormatPrefix, and the values are stored as they are.
struct PlainState {
  lmdb::Pages pages;
  std::array<lmdb::Tree, lmdb::kTreeCount> trees = {};
  uint64_t transaction = 0;
};

// Returns nothing if the main tree has a name of the current format, and DataLoss if it has neither format.
absl::StatusOr<std::optional<PlainState>> read_plain_state(env::File& file, const lmdb::MetaPage& meta) {
  ASSIGN_OR_RETURN(const uint64_t size, file.size());
  PlainState state{.pages = {.file = &file, .page_bytes = meta.page_bytes, .count = size / meta.page_bytes},
                   .transaction = meta.transaction};
  std::array<bool, lmdb::kTreeCount> is_missing{};
  is_missing.fill(true);
  is_missing[lmdb::kIndexTree] = is_missing[static_cast<size_t>(Bucket::local)] = false;  // the first files lack them
  lmdb::TreeCursor names(state.pages, meta.main, lmdb::TreeCursor::Keys::names);
  uint64_t entries = 0;
  absl::StatusOr<bool> more;
  for (; (more = names.next()).value_or(false); ++entries) {
    if (names.key().starts_with(lmdb::kFormatPrefix) || names.key() == lmdb::kSummaryKey) return std::nullopt;
    ASSIGN_OR_RETURN(const std::string_view value, names.value());
    size_t tree = 0;
    while (tree < lmdb::kTreeCount && lmdb::tree_name(tree) != names.key()) ++tree;
    if (tree == lmdb::kTreeCount || !names.is_tree() || value.size() != lmdb::Tree::kBytes) break;
    state.trees[tree] = lmdb::Tree::parse(&value.front());
    is_missing[tree] = false;
  }
  RETURN_IF_ERROR(more.status());
  if (*more || entries != meta.main.entries || std::ranges::contains(is_missing, true))
    return lmdb::corrupt_page(meta.main.root, "has a wrong list of buckets");
  return state;
}

// Returns the newer of the file's two states, if it is intact and old. Without checksums, the older one can't stand in for it.
absl::StatusOr<std::optional<PlainState>> find_plain_state(env::File& file) {
  std::array<lmdb::MetaPage, lmdb::kMetaPages> metas = {};
  for (uint64_t slot = 0; slot < lmdb::kMetaPages; ++slot) {
    std::array<char, lmdb::MetaPage::kBytes> bytes = {};
    RETURN_IF_ERROR(file.read_at(slot * metas[0].page_bytes, bytes.data(), bytes.size()).status());
    const std::optional<lmdb::MetaPage> meta = lmdb::MetaPage::parse(bytes.data(), slot);
    if (!meta) return std::nullopt;
    metas[slot] = *meta;
  }
  std::ranges::sort(metas, {}, &lmdb::MetaPage::transaction);
  const auto& [older, newer] = metas;
  if (older.transaction + 1 != newer.transaction)
    return std::nullopt;  // one number is corrupt, so the order is unknown
  const auto superseded = read_plain_state(file, older);
  if (!absl::IsDataLoss(superseded.status())) RETURN_IF_ERROR(superseded.status());
  if (superseded.ok() && !superseded->has_value()) return std::nullopt;
  auto state = read_plain_state(file, newer);
  if (absl::IsDataLoss(state.status())) return std::nullopt;
  return state;
}

// Merges a bucket's own tree with its entries in the tree of long keys.
class PlainCursor final : public RecordCursor {
 public:
  PlainCursor(const PlainState& state, Bucket bucket, const std::string& path)
      : state_(state), tree_(static_cast<size_t>(bucket)), path_(path), cursor_(state.pages, state.trees[tree_]) {}

  absl::StatusOr<bool> next() override {
    const absl::StatusOr<bool> more = advance();
    return more.ok() ? more : lmdb::in_file(more.status(), path_);
  }
  absl::Status corrupted(std::string_view what) const override {
    return lmdb::in_file(lmdb::corrupt_page(cursor_.page(), what), path_);
  }

 private:
  // Moves `cursor`. The tree's counters are all that can reveal lost records, or values that share their pages.
  absl::StatusOr<bool> step(lmdb::TreeCursor& cursor, size_t tree, uint64_t& count) {
    ASSIGN_OR_RETURN(const bool more, cursor.next());
    if (more) bytes_ += cursor.value_bytes();
    if (bytes_ > state_.pages.count * state_.pages.page_bytes)
      return lmdb::corrupt_page(cursor.page(), "leads to more data than the file has");
    if (more ? ++count <= state_.trees[tree].entries : count == state_.trees[tree].entries) return more;
    return corruption_error(fmt::format("the bucket \"{}\" doesn't have the {} records that it counts",
                                        lmdb::tree_name(tree), state_.trees[tree].entries));
  }

  absl::Status read_long_entries() {
    lmdb::TreeCursor cursor(state_.pages, state_.trees[lmdb::kLongKeysTree]);
    uint64_t count = 0;
    absl::StatusOr<bool> more;
    while ((more = step(cursor, lmdb::kLongKeysTree, count)).value_or(false)) {
      ASSIGN_OR_RETURN(const std::string_view entry, cursor.value());
      std::string_view key, value;
      const size_t tree = cursor.key().empty() ? kBucketCount : static_cast<uint8_t>(cursor.key().front());
      if (tree >= kBucketCount || !lmdb::split_long_entry(entry, key, value) || key.size() <= lmdb::kKeyBytesMax)
        return lmdb::corrupt_page(cursor.page(), "has a malformed long key");
      if (tree == tree_) long_entries_.emplace(key, value);
    }
    return more.status();
  }

  absl::StatusOr<bool> advance() {
    if (!std::exchange(has_started_, true)) RETURN_IF_ERROR(read_long_entries());
    if (std::exchange(must_step_, false)) {
      ASSIGN_OR_RETURN(tree_has_more_, step(cursor_, tree_, count_));
    }
    if (!long_entries_.empty() && (!tree_has_more_ || long_entries_.begin()->first < cursor_.key())) {
      long_entry_ = long_entries_.extract(long_entries_.begin());
      key_ = long_entry_.key();
      value_ = long_entry_.mapped();
      return true;
    }
    if (!tree_has_more_) return false;
    must_step_ = true;
    key_ = cursor_.key();
    ASSIGN_OR_RETURN(value_, cursor_.value());
    // No client chooses these values, so a checksum among them proves that the file has lost its summary.
    if (std::string_view stored = value_;
        tree_ == static_cast<size_t>(Bucket::meta) && lmdb::verify_record(tree_, key_, stored))
      return lmdb::corrupt_page(cursor_.page(), "has checksums, but the file has no summary");
    return true;
  }

  const PlainState& state_;
  const size_t tree_;
  const std::string& path_;
  lmdb::TreeCursor cursor_;
  std::map<std::string, std::string> long_entries_;  // those that haven't been returned
  std::map<std::string, std::string>::node_type long_entry_;
  uint64_t count_ = 0, bytes_ = 0;
  bool has_started_ = false, must_step_ = true, tree_has_more_ = false;
};

class UnchecksummedFile final : public DatabaseFile {
 public:
  UnchecksummedFile(std::unique_ptr<env::File> file, const PlainState& state, std::string path)
      : DatabaseFile(std::move(path)), file_(std::move(file)), state_(state) {}

  uint64_t bytes() const override { return state_.pages.count * state_.pages.page_bytes; }
  std::unique_ptr<Cursor> cursor(Bucket bucket) override {
    return std::make_unique<PlainCursor>(state_, bucket, path_);
  }

 private:
  // The versions that wrote this format keep no pages for other readers.
  absl::StatusOr<bool> is_intact() override {
    ASSIGN_OR_RETURN(const uint64_t now, lmdb::newest_transaction(*file_, state_.pages.page_bytes));
    return now == state_.transaction;
  }

  const std::unique_ptr<env::File> file_;
  const PlainState state_;
};

}  // namespace

absl::StatusOr<bool> is_unchecksummed(env::File& file) {
  ASSIGN_OR_RETURN(const std::optional<PlainState> state, find_plain_state(file));
  return state.has_value();
}

absl::StatusOr<std::unique_ptr<DatabaseFile>> open_unchecksummed_file(env::FileSystem& files, const std::string& path) {
  ASSIGN_OR_RETURN(auto file, files.open(path, env::OpenMode::read));
  ASSIGN_OR_RETURN(const std::optional<PlainState> state, find_plain_state(*file));
  if (!state) return nullptr;
  return std::make_unique<UnchecksummedFile>(std::move(file), *state, path);
}

absl::Status import_unchecksummed_file(DatabaseFile& file, Engine& engine) {
  RETURN_IF_ERROR(file.for_each(Bucket::local, [&](const DatabaseFile::Cursor& at) {
    return engine.commit([&](Engine::Writer& writer) { writer.put(Bucket::local, at.key(), at.value()); });
  }));
  return file.confirm(import_database(file, engine));
}

}  // namespace holdfast::backend
