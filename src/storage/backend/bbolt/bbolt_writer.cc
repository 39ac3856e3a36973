#include "backend/bbolt/bbolt_writer.h"

#include <algorithm>
#include <cstring>
#include <deque>
#include <vector>

#include "backend/compression.h"
#include "backend/database_file.h"
#include "base/check.h"

namespace holdfast::backend {

using bbolt::kPageBytes;

namespace {

constexpr uint64_t kFreelistPageId = 2;
constexpr uint64_t kFirstPage = 3;

// A leaf that begins with an element above kLargeElementBytes may have up to kLargeRunBytes instead of one page. If
// each large record had its own pages, half of its last page would be wasted on average.
constexpr size_t kLargeElementBytes = 1024;
constexpr size_t kLargeRunBytes = 32 << 10;
constexpr size_t kRunElementsMax = 1024;  // far below the maximum of PageHeader::count

struct Element {
  std::string_view key;
  std::string_view value;
  uint32_t flags = 0;
  size_t bytes() const { return bbolt::kElementHeaderBytes + key.size() + value.size(); }
};

uint64_t pages_for(size_t bytes) { return (bytes + kPageBytes - 1) / kPageBytes; }

void append_leaf(std::string& out, uint64_t id, const std::vector<Element>& elements, size_t bytes) {
  const size_t begin = out.size();
  const uint64_t pages = pages_for(bytes);
  out.reserve(begin + pages * kPageBytes);
  bbolt::append_header(
      out, {id, bbolt::kLeafPage, static_cast<uint16_t>(elements.size()), static_cast<uint32_t>(pages - 1)});
  size_t position = elements.size() * bbolt::kElementHeaderBytes;
  for (const Element& e : elements) {
    bbolt::append32(out, e.flags);
    bbolt::append32(out, static_cast<uint32_t>(position));
    bbolt::append32(out, static_cast<uint32_t>(e.key.size()));
    bbolt::append32(out, static_cast<uint32_t>(e.value.size()));
    position += e.key.size() + e.value.size() - bbolt::kElementHeaderBytes;
  }
  for (const Element& e : elements) {
    out.append(e.key);
    out.append(e.value);
  }
  out.resize(begin + pages * kPageBytes);
}

struct Child {
  std::string key;
  uint64_t page;
};

void append_branch(std::string& out, uint64_t id, const std::vector<Child>& children, size_t bytes) {
  const size_t begin = out.size();
  const uint64_t pages = pages_for(bytes);
  bbolt::append_header(
      out, {id, bbolt::kBranchPage, static_cast<uint16_t>(children.size()), static_cast<uint32_t>(pages - 1)});
  size_t position = children.size() * bbolt::kElementHeaderBytes;
  for (const Child& c : children) {
    bbolt::append32(out, static_cast<uint32_t>(position));
    bbolt::append32(out, static_cast<uint32_t>(c.key.size()));
    bbolt::append64(out, c.page);
    position += c.key.size() - bbolt::kElementHeaderBytes;
  }
  for (const Child& c : children) out.append(c.key);
  out.resize(begin + pages * kPageBytes);
}

std::string bucket_value(uint64_t root) {
  std::string value;
  bbolt::append64(value, root);
  bbolt::append64(value, 0);
  return value;
}

}  // namespace

// One scan over all buckets. It produces one run of pages after the other, either to count the pages or to write them.
class BboltWriter::Walk {
 public:
  enum class Purpose : uint8_t { count, write };
  Walk(Engine::Reader& state, Purpose purpose) : state_(state), purpose_(purpose) {}

  // Does the next step, and appends the finished pages to `out` if writing. Returns false after the root page,
  // and after an error.
  bool step(std::string& out) {
    if (done_) return false;
    if (bucket_ == kBucketsByName.size()) {
      write_root(out);
      done_ = true;
      return true;
    }
    const bool has_leaf = gather();
    if (!status_.ok()) return false;
    if (!has_leaf) {
      finish_bucket(out);
      return true;
    }
    const uint64_t page = take_pages(bytes_);
    if (purpose_ == Purpose::write) append_leaf(out, page, elements_, bytes_);
    add_child(0, std::string(elements_.empty() ? std::string_view() : elements_.front().key), page, out);
    return true;
  }

  uint64_t next_page() const { return next_page_; }
  const absl::Status& status() const { return status_; }

 private:
  struct Level {
    std::vector<Child> children;
    size_t bytes = bbolt::kPageHeaderBytes;
  };

  // Collects the elements of the next leaf. An empty bucket has one leaf without elements. Returns false if there are
  // no more leaves.
  bool gather() {
    copies_.clear();
    elements_.clear();
    bytes_ = bbolt::kPageHeaderBytes;
    if (levels_.empty()) {
      using enum Engine::Reader::Values;
      cursor_ = state_.cursor(kBucketsByName[bucket_], purpose_ == Purpose::write ? verified : sizes_only);
      advance();
    } else if (!has_record_) {
      return false;
    }
    for (size_t free_bytes = kPageBytes; has_record_; advance()) {
      Element e{cursor_->key(), cursor_->value()};
      if (elements_.empty()) {
        free_bytes = e.bytes() > kLargeElementBytes ? kLargeRunBytes : kPageBytes;
      } else if (bytes_ + e.bytes() > free_bytes || elements_.size() == kRunElementsMax) {
        break;
      }
      if (purpose_ == Purpose::write) digest_.add(kBucketsByName[bucket_], e.key, e.value);
      if (purpose_ == Purpose::write && is_compressible(e.value)) e.value = copies_.emplace_back(e.value);
      elements_.push_back(e);
      bytes_ += e.bytes();
    }
    return true;
  }

  void advance() {
    const absl::StatusOr<bool> more = cursor_->next();
    status_.Update(more.status());
    has_record_ = more.value_or(false);
  }

  uint64_t take_pages(size_t bytes) {
    const uint64_t page = next_page_;
    next_page_ += pages_for(bytes);
    return page;
  }

  // Adds `page` to the unfinished branch page of `level`. If that is full, it is written first.
  void add_child(size_t level, std::string key, uint64_t page, std::string& out) {
    if (level == levels_.size()) levels_.emplace_back();
    const size_t more = bbolt::kElementHeaderBytes + key.size();
    // At least two children, however long the keys are: otherwise a level might not be smaller than the one below.
    if (levels_[level].children.size() >= 2 && levels_[level].bytes + more > kPageBytes) write_branch(level, out);
    levels_[level].bytes += more;
    levels_[level].children.push_back({std::move(key), page});
  }

  void write_branch(size_t level, std::string& out) {
    Level& l = levels_[level];
    const uint64_t page = take_pages(l.bytes);
    if (purpose_ == Purpose::write) append_branch(out, page, l.children, l.bytes);
    std::string first = std::move(l.children.front().key);
    l = {};
    add_child(level + 1, std::move(first), page, out);
  }

  void finish_bucket(std::string& out) {
    for (size_t level = 0; level < levels_.size(); ++level) {
      const Level& l = levels_[level];
      if (level + 1 == levels_.size() && l.children.size() == 1) break;
      if (!l.children.empty()) write_branch(level, out);
    }
    roots_.push_back(levels_.back().children.front().page);
    levels_.clear();
    ++bucket_;
  }

  void write_root(std::string& out) {
    std::vector<std::string> values;
    for (const uint64_t root : roots_) values.push_back(bucket_value(root));
    elements_.clear();
    bytes_ = bbolt::kPageHeaderBytes;
    for (size_t i = 0; i < roots_.size(); ++i) {
      elements_.push_back({name(kBucketsByName[i]), values[i], bbolt::kBucketElement});
      bytes_ += elements_.back().bytes();
    }
    CHECK(bytes_ + bbolt::kDigestBytes <= kPageBytes);
    const uint64_t page = take_pages(bytes_);
    if (purpose_ == Purpose::count) return;
    append_leaf(out, page, elements_, bytes_);
    out.resize(out.size() - bbolt::kDigestBytes);
    bbolt::append64(out, digest_.value);
  }

  Engine::Reader& state_;
  const Purpose purpose_;
  uint64_t next_page_ = kFirstPage;
  size_t bucket_ = 0;  // index in kBucketsByName
  std::unique_ptr<RecordCursor> cursor_;
  bool has_record_ = false;  // that isn't in a leaf yet
  absl::Status status_;
  std::vector<Element> elements_;  // of the current leaf; bytes_ is its size
  size_t bytes_ = 0;
  std::deque<std::string> copies_;  // of the values that the cursor overwrites
  std::vector<Level> levels_;       // of this bucket, the lowest first
  std::vector<uint64_t> roots_;     // of the finished buckets
  RecordsDigest digest_;
  bool done_ = false;
};

BboltWriter::BboltWriter(Engine::Reader& state) : state_(state) {
  Walk count(state_, Walk::Purpose::count);
  std::string nothing;
  while (count.step(nothing)) {
  }
  pages_ = count.next_page();
  status_ = count.status();
  begin();
}

BboltWriter::BboltWriter(Engine::Reader& state, const BboltWriter& other)
    : state_(state), pages_(other.pages_), status_(other.status_) {
  begin();
}

void BboltWriter::begin() {
  left_ = size();
  walk_ = std::make_unique<Walk>(state_, Walk::Purpose::write);

  // bbolt writes the meta page of transaction n to page n % 2. So page 1 gets the older transaction, and the next one
  // will overwrite it.
  constexpr uint64_t kTransaction = 2;
  for (uint64_t page = 0; page < 2; ++page) {
    bbolt::append_header(ready_, {page, bbolt::kMetaPage, 0, 0});
    bbolt::append_meta(ready_, {.root_page = pages_ - 1,
                                .freelist_page = kFreelistPageId,
                                .pages = pages_,
                                .transaction = kTransaction - page});
    bbolt::append_digest_link(ready_, size() - bbolt::kDigestBytes);
    ready_.resize((page + 1) * kPageBytes);
  }
  // An empty freelist. Without one, bbolt would scan the whole file when it opens it for writing.
  bbolt::append_header(ready_, {kFreelistPageId, bbolt::kFreelistPage, 0, 0});
  ready_.resize(kFirstPage * kPageBytes);
}

BboltWriter::~BboltWriter() = default;

absl::StatusOr<size_t> BboltWriter::read(std::span<char> buffer) {
  if (!status_.ok()) return status_;
  size_t filled = 0;
  while (filled < buffer.size()) {
    if (ready_begin_ == ready_.size()) {
      ready_.clear();
      ready_begin_ = 0;
      const bool more = walk_->step(ready_);
      if (!more) break;
      continue;
    }
    const size_t n = std::min(buffer.size() - filled, ready_.size() - ready_begin_);
    std::memcpy(buffer.data() + filled, ready_.data() + ready_begin_, n);
    ready_begin_ += n;
    filled += n;
  }
  status_ = walk_->status();
  if (filled > left_ || (filled == 0 && left_ != 0))
    status_.Update(corruption_error("the database has changed while it was read"));
  if (!status_.ok()) return status_;
  left_ -= filled;
  return filled;
}

}  // namespace holdfast::backend
