#include "backend/bbolt/bbolt_reader.h"

#include <algorithm>

#include "base/errors.h"
#include "fmt/format.h"

namespace holdfast::backend {

using namespace bbolt;

namespace {

// Maximum depth of a tree. A branch page has at least two children, so no real file is deeper.
constexpr size_t kDepthMax = 64;
constexpr size_t kBucketsMax = 64;
constexpr size_t kPassedLeavesMax = 1 << 16;
constexpr uint32_t kPageBytesMin = 1024;
constexpr uint32_t kPageBytesMax = 64 << 10;

absl::Status read_exactly(env::File& file, uint64_t offset, char* to, size_t size, std::string_view path) {
  auto n = file.read_at(offset, to, size);
  if (!n.ok()) return n.status();
  if (*n == size) return absl::OkStatus();
  return make_status(absl::StatusCode::kDataLoss,
                     fmt::format("bbolt file {}: ends at offset {}, in the middle of a page", path, offset + *n));
}

std::string_view describe(MetaFault fault) {
  switch (fault) {
    case MetaFault::none:
      return "unusable sizes";
    case MetaFault::magic:
      return "not a bbolt file (wrong magic number)";
    case MetaFault::version:
      return "unknown version of the format";
    case MetaFault::checksum:
      return "wrong checksum";
  }
  return "";
}

}  // namespace

absl::Status BboltFile::corrupted(uint64_t page, std::string_view what) const {
  return corruption_error(
      fmt::format("bbolt file {}: page {} at offset {}: {}", path_, page, page * meta_.page_bytes, what));
}

absl::StatusOr<std::unique_ptr<BboltFile>> BboltFile::open(std::unique_ptr<env::File> file, std::string path) {
  auto self = std::unique_ptr<BboltFile>(new BboltFile(std::move(file), std::move(path)));
  RETURN_IF_ERROR(self->read_meta());
  RETURN_IF_ERROR(self->read_digest());
  RETURN_IF_ERROR(self->read_buckets());
  return self;
}

// Returns true if there is a valid meta page at `offset`. Stores it in meta_ if it is the newest so far.
absl::StatusOr<bool> BboltFile::try_meta(uint64_t offset, MetaFault& fault) {
  constexpr size_t kBytes = kPageHeaderBytes + kMetaBytes + kDigestLinkBytes;
  if (offset + kBytes > file_bytes_) return false;
  char head[kBytes];
  RETURN_IF_ERROR(read_exactly(*file_, offset, head, kBytes, path_));
  Meta meta;
  const MetaFault found = decode_meta(std::string_view(head + kPageHeaderBytes, kMetaBytes), meta);
  if (offset == 0) fault = found;
  if (found != MetaFault::none) return false;
  const bool sound = meta.page_bytes >= kPageBytesMin && meta.page_bytes <= kPageBytesMax &&
                     (meta.page_bytes & (meta.page_bytes - 1)) == 0 && meta.pages > 2 && meta.root_page > 1 &&
                     meta.root_page < meta.pages;
  if (!sound) return false;
  if (found_ && meta.page_bytes != meta_.page_bytes) return false;
  if (!found_ || meta.transaction > meta_.transaction) {
    meta_ = meta;
    digest_offset_ = decode_digest_link(head + kPageHeaderBytes);
  }
  found_ = true;
  return true;
}

absl::Status BboltFile::read_meta() {
  auto size = file_->size();
  if (!size.ok()) return size.status();
  file_bytes_ = *size;
  MetaFault fault = MetaFault::magic;
  auto first = try_meta(0, fault);
  if (!first.ok()) return first.status();
  if (*first) {
    if (auto second = try_meta(meta_.page_bytes, fault); !second.ok()) return second.status();
  } else {
    for (uint64_t page_bytes = kPageBytesMin; page_bytes <= kPageBytesMax && !found_; page_bytes *= 2) {
      auto second = try_meta(page_bytes, fault);
      if (!second.ok()) return second.status();
      if (*second && meta_.page_bytes != page_bytes) found_ = false;
    }
  }
  if (!found_)
    return make_status(absl::StatusCode::kDataLoss,
                       fmt::format("bbolt file {}: page 0 at offset 0: {}", path_, describe(fault)));
  if (meta_.pages > file_bytes_ / meta_.page_bytes)
    return make_status(absl::StatusCode::kDataLoss,
                       fmt::format("bbolt file {}: is truncated: {} bytes instead of {} pages of {} bytes", path_,
                                   file_bytes_, meta_.pages, meta_.page_bytes));
  return absl::OkStatus();
}

absl::Status BboltFile::read_digest() {
  if (digest_offset_ == 0) return absl::OkStatus();
  if (digest_offset_ > bytes() - kDigestBytes) return corrupted(0, "the digest lies outside of the file");
  char stored[kDigestBytes];
  RETURN_IF_ERROR(read_exactly(*file_, digest_offset_, stored, sizeof stored, path_));
  set_digest(RecordsDigest{load64(stored)});
  return absl::OkStatus();
}

absl::Status BboltFile::store_digest(RecordsDigest digest) {
  for (const uint64_t offset : {kPageHeaderBytes, meta_.page_bytes + kPageHeaderBytes}) {
    std::string meta(kMetaBytes, '\0');
    RETURN_IF_ERROR(read_exactly(*file_, offset, meta.data(), meta.size(), path_));
    append_digest_link(meta, offset + kMetaBytes + kDigestLinkBytes);
    append64(meta, digest.value);
    RETURN_IF_ERROR(file_->write_at(offset, meta));
  }
  return absl::OkStatus();
}

absl::StatusOr<BboltFile::Root> BboltFile::decode_root(uint64_t page, std::string_view value) const {
  if (value.size() < kBucketHeaderBytes) return corrupted(page, "a bucket's header is truncated");
  Root root{.page = load64(value.data()), .inline_page = {}};
  if (root.page == 0) {
    root.inline_page = value.substr(kBucketHeaderBytes);
    if (root.inline_page.size() < kPageHeaderBytes) return corrupted(page, "a bucket's inline page is truncated");
  }
  return root;
}

absl::Status BboltFile::read_buckets() {
  BboltCursor cursor(*this, {.page = meta_.root_page, .inline_page = {}});
  cursor.holds_ = kBucketElement;
  while (true) {
    auto more = cursor.next();
    if (!more.ok()) return more.status();
    if (!*more) return absl::OkStatus();
    const uint64_t page = cursor.frames_.back().page;
    if (buckets_.size() == kBucketsMax) return corrupted(page, "too many buckets");
    auto root = decode_root(page, cursor.value());
    if (!root.ok()) return root.status();
    Named named{std::string(cursor.key()), *std::move(root)};
    if (std::none_of(kBucketsByName.begin(), kBucketsByName.end(), [&](Bucket b) { return name(b) == named.name; })) {
      RETURN_IF_ERROR(refuse_unknown(named));
      continue;
    }
    buckets_.push_back(std::move(named));
  }
}

absl::Status BboltFile::refuse_unknown(const Named& bucket) {
  BboltCursor cursor(*this, bucket.root);
  auto more = cursor.next();
  if (!more.ok()) return more.status();
  if (!*more) return absl::OkStatus();
  return make_status(absl::StatusCode::kFailedPrecondition,
                     fmt::format("bbolt file {}: bucket \"{}\" isn't an etcd bucket", path_, bucket.name));
}

absl::Status BboltFile::read_run(uint64_t id, std::string& run) {
  if (id < 2 || id >= meta_.pages) return corrupted(id, "lies outside of the file");
  run.resize(meta_.page_bytes);
  const uint64_t offset = id * meta_.page_bytes;
  RETURN_IF_ERROR(read_exactly(*file_, offset, run.data(), run.size(), path_));
  const PageHeader header = decode_header(run.data());
  if (header.id != id) return corrupted(id, fmt::format("says that it is page {}", header.id));
  if (header.overflow >= meta_.pages - id)
    return corrupted(id, fmt::format("{} overflow pages reach beyond the end", header.overflow));
  const uint64_t bytes = (uint64_t{header.overflow} + 1) * meta_.page_bytes;
  if (bytes > kBboltRunBytesMax) return corrupted(id, fmt::format("{} overflow pages are too many", header.overflow));
  run.resize(bytes);
  return read_exactly(*file_, offset + meta_.page_bytes, run.data() + meta_.page_bytes, bytes - meta_.page_bytes,
                      path_);
}

std::unique_ptr<DatabaseFile::Cursor> BboltFile::cursor_near(Bucket bucket, const std::string& key) {
  const auto named = std::ranges::find(buckets_, name(bucket), &Named::name);
  std::unique_ptr<BboltCursor> cursor(new BboltCursor(*this, named == buckets_.end() ? Root() : named->root));
  cursor->started_ = named == buckets_.end();
  cursor->near_ = key;
  return cursor;
}

// The last leaf stays, because cursor_near() reads it again if it has the last imported record.
absl::Status BboltFile::punch_passed_pages(Cursor& cursor) {
  auto& passed = static_cast<BboltCursor&>(cursor).passed_;
  if (passed.size() < 2) return absl::OkStatus();
  const auto last = passed.end() - 1;
  for (auto leaf = passed.begin(); leaf != last;) {
    auto [offset, bytes] = *leaf;
    for (++leaf; leaf != last && leaf->first == offset + bytes; ++leaf) bytes += leaf->second;
    RETURN_IF_ERROR(file_->punch_hole(offset, bytes));
  }
  passed.erase(passed.begin(), last);
  return absl::OkStatus();
}

// The pages that a commit frees may be overwritten by the next one, which may have begun.
absl::StatusOr<bool> BboltFile::is_intact() {
  for (const uint64_t offset : {uint64_t{0}, uint64_t{meta_.page_bytes}}) {
    char bytes[kMetaBytes];
    RETURN_IF_ERROR(read_exactly(*file_, offset + kPageHeaderBytes, bytes, sizeof bytes, path_));
    Meta meta;
    if (decode_meta({bytes, sizeof bytes}, meta) == MetaFault::none && meta.transaction > meta_.transaction &&
        meta.page_bytes == meta_.page_bytes)
      return false;
  }
  return true;
}

// --- cursor ---

absl::Status BboltCursor::corrupted(std::string_view what) const { return file_->corrupted(frames_.back().page, what); }

absl::Status BboltCursor::descend(uint64_t page) {
  Frame frame;
  frame.page = page;
  RETURN_IF_ERROR(file_->read_run(page, frame.run));
  return enter(std::move(frame));
}

// Checks a page's header and makes it the current page. The elements are checked later, one by one.
absl::Status BboltCursor::enter(Frame frame) {
  frame.header = decode_header(frame.run.data());
  const PageHeader& header = frame.header;
  if (header.flags != kBranchPage && header.flags != kLeafPage)
    return file_->corrupted(frame.page, fmt::format("is of type {:#x}, neither a branch nor a leaf", header.flags));
  if (frames_.size() == kDepthMax) return file_->corrupted(frame.page, "the tree is too deep");
  // A loop would lead to more visits than there are pages.
  visited_ += uint64_t{header.overflow} + 1;
  if (visited_ > file_->meta_.pages) return file_->corrupted(frame.page, "the tree has a loop");
  if (kPageHeaderBytes + header.count * kElementHeaderBytes > frame.run.size())
    return file_->corrupted(frame.page, fmt::format("has no room for {} elements", header.count));
  if (header.flags == kBranchPage && header.count == 0)
    return file_->corrupted(frame.page, "is a branch without children");
  frames_.push_back(std::move(frame));
  return absl::OkStatus();
}

absl::StatusOr<uint64_t> BboltCursor::take_child(Frame& frame) {
  const auto element = [&](size_t child) { return kPageHeaderBytes + child * kElementHeaderBytes; };
  const auto key_of = [&](size_t child) -> std::optional<std::string_view> {
    const uint64_t begin = element(child) + uint64_t{load32(frame.run.data() + element(child))};
    const uint64_t bytes = load32(frame.run.data() + element(child) + 4);
    if (begin + bytes > frame.run.size()) return std::nullopt;
    return std::string_view(frame.run).substr(begin, bytes);
  };
  for (; !near_.empty() && frame.position + 1u < frame.header.count; ++frame.position)
    if (const auto next = key_of(frame.position + 1); !next || *next > near_) break;
  if (!key_of(frame.position))
    return file_->corrupted(frame.page, fmt::format("the key of child {} lies outside of the page", frame.position));
  return load64(frame.run.data() + element(frame.position++) + 8);
}

absl::Status BboltCursor::take_leaf_element(Frame& frame) {
  const size_t at = kPageHeaderBytes + frame.position * kElementHeaderBytes;
  const char* element = frame.run.data() + at;
  const uint64_t begin = at + uint64_t{load32(element + 4)};
  const uint64_t key_bytes = load32(element + 8);
  const uint64_t value_bytes = load32(element + 12);
  auto wrong = [&](std::string_view what) {
    return file_->corrupted(frame.page, fmt::format("element {}: {}", frame.position, what));
  };
  if (begin + key_bytes + value_bytes > frame.run.size()) return wrong("lies outside of the page");
  const std::string_view bytes(frame.run);
  const std::string_view key = bytes.substr(begin, key_bytes);
  if (key.empty()) return wrong("has no key");
  const std::string_view before = frame.position == 0 ? std::string_view(last_key_) : key_;
  if (key <= before) return wrong("its key is not above the one before");
  if (load32(element) != holds_)
    return wrong(holds_ == kBucketElement ? "is no bucket" : "is a bucket inside a bucket");
  key_ = key;
  value_ = bytes.substr(begin + key_bytes, value_bytes);
  ++frame.position;
  return absl::OkStatus();
}

absl::StatusOr<bool> BboltCursor::next() {
  if (!started_) {
    started_ = true;
    absl::Status entered;
    if (root_.page != 0) {
      entered = descend(root_.page);
    } else {
      Frame frame;
      frame.run = std::move(root_.inline_page);
      entered = enter(std::move(frame));
      if (entered.ok() && frames_.back().header.flags != kLeafPage)
        entered = file_->corrupted(0, "an inline page isn't a leaf");
    }
    if (!entered.ok()) return entered;
  }
  while (!frames_.empty()) {
    Frame& frame = frames_.back();
    if (frame.position == frame.header.count) {
      if (frame.header.flags == kLeafPage && frame.header.count > 0) {
        last_key_.assign(key_);
        if (passed_.size() == kPassedLeavesMax) passed_.clear();
        if (frame.page != 0) passed_.emplace_back(frame.page * file_->meta_.page_bytes, frame.run.size());
      }
      frames_.pop_back();
      continue;
    }
    if (frame.header.flags == kLeafPage) {
      RETURN_IF_ERROR(take_leaf_element(frame));
      return true;
    }
    auto child = take_child(frame);
    if (!child.ok()) return child.status();
    RETURN_IF_ERROR(descend(*child));
  }
  return false;
}

}  // namespace holdfast::backend
