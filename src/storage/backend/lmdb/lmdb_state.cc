#include "backend/lmdb/lmdb_state.h"

#include <algorithm>
#include <bit>
#include <utility>
#include <vector>

#include "backend/corruption.h"
#include "backend/lmdb/unchecksummed_file.h"
#include "base/crc32c.h"
#include "base/errors.h"
#include "base/mutant.h"
#include "base/wire.h"
#include "fmt/format.h"

namespace holdfast::backend::lmdb {

namespace {

// Offsets in a meta page (mdb.c: MDB_meta). The size of pages is the first field of the free list's tree.
constexpr size_t kMetaTypeOffset = 10, kMagicOffset = 16, kVersionOffset = 20, kAddressOffset = 24;
constexpr size_t kFreeTreeOffset = 40, kMainTreeOffset = 88, kLastPageOffset = 136, kTransactionOffset = 144;
constexpr uint16_t kMetaPage = 8, kIntegerKeys = 8, kNoSubdirectory = 0x4000;
constexpr uint32_t kLmdbMagic = 0xBEEFC0DE, kBoltMagic = 0xED0CDAED, kLmdbVersion = 1;
constexpr uint64_t kLmdbPageBytesMin = 4096, kLmdbPageBytesMax = 32 << 10;
constexpr size_t kSummaryBytes = 8 * (1 + 3 * kTreeCount + 1);

absl::Status parse_summary(std::string_view bytes, FileState& state) {
  if (bytes.size() != kSummaryBytes ||
      crc32c(bytes.substr(0, kSummaryBytes - 8)) != wire::read_le64(&bytes[kSummaryBytes - 8]))
    return corrupt_page(state.meta.main.root, "has a corrupt summary");
  const auto number = [&](size_t i) { return wire::read_le64(&bytes[8 * i]); };
  if (number(0) != state.meta.transaction && !mutant("backend.trusts_meta_page"))
    return corrupt_page(state.meta.main.root,
                        fmt::format("belongs to transaction {}, not {}", number(0), state.meta.transaction));
  for (size_t i = 0; i < kTreeCount; ++i) state.digests[i] = {number(1 + 3 * i), number(2 + 3 * i), number(3 + 3 * i)};
  return absl::OkStatus();
}

// Reads all records of a tree through `cursor`.
absl::Status check_tree(const FileState& state, size_t tree, TreeCursor& cursor,
                        absl::FunctionRef<absl::Status(std::string_view key, uint64_t page)> on_corrupt_value) {
  Digest found;
  uint64_t raw_bytes = 0;
  absl::StatusOr<bool> more;
  while ((more = cursor.next()).value_or(false)) {
    absl::StatusOr<std::string_view> stored = cursor.value();
    if (!stored.ok()) return stored.status();
    found += Digest::of(tree, cursor.key(), *stored);
    raw_bytes += cursor.value_bytes();
    if (raw_bytes > state.pages.count * state.pages.page_bytes)
      return corrupt_page(cursor.page(), "leads to more data than the file has");
    if (verify_record(tree, cursor.key(), *stored) || tree == kIndexTree) continue;
    RETURN_IF_ERROR(tree == kKeyTree ? on_corrupt_value(cursor.key(), cursor.page())
                                     : corrupt_record(tree, cursor.key(), cursor.page()));
  }
  if (!more.ok()) return more.status();
  return compare_digests(tree, found, state.digests[tree]);
}

absl::Status check_parts(const FileState& state, Needed needed) {
  if (needed == Needed::summary) return absl::OkStatus();
  if (needed == Needed::small_parts) RETURN_IF_ERROR(check_page_count(state));
  for (size_t tree = 0; tree < kTreeCount; ++tree) {
    if (needed == Needed::meta_bucket && tree != static_cast<size_t>(Bucket::meta)) continue;
    TreeCursor cursor(state.pages, state.trees[tree]);
    RETURN_IF_ERROR(has_repairable_values(tree)
                        ? cursor.previous().status()
                        : check_tree(state, tree, cursor, [](std::string_view, uint64_t) { return absl::OkStatus(); }));
  }
  return absl::OkStatus();
}

absl::Status visit_free_entries(const FileState& state, TreeCursor& cursor,
                                absl::FunctionRef<bool(uint64_t transaction, std::string_view pages)> visit) {
  uint64_t entries = 0, before = 0;
  absl::StatusOr<bool> more;
  for (; (more = cursor.next()).value_or(false); ++entries) {
    const absl::StatusOr<std::string_view> list = cursor.value();
    if (!list.ok()) return list.status();
    const uint64_t transaction = cursor.key().size() == 8 ? load<uint64_t>(cursor.key()) : 0;
    if (transaction <= before || transaction > state.meta.transaction || list->size() < 8 ||
        load<uint64_t>(*list) >= list->size() / 8)
      return corrupt_page(cursor.page(), "has a malformed entry of the free list");
    before = transaction;
    if (!visit(transaction, list->substr(8, 8 * load<uint64_t>(*list)))) return absl::OkStatus();
  }
  if (!more.ok() || entries == state.meta.free.entries) return more.status();
  return corrupt_page(state.meta.free.root, "leads to a free list of the wrong length");
}

// The beginnings of the two meta pages, as far as they could be read.
struct MetaPages {
  std::array<std::array<char, MetaPage::kBytes>, 2> bytes{};
  std::array<std::optional<MetaPage>, 2> parsed;
  absl::Status unreadable;  // the first error of a bad sector
  uint32_t magic(size_t slot) const { return load<uint32_t>(&bytes[slot][kMagicOffset]); }
};

absl::StatusOr<MetaPages> read_meta_pages(env::File& file) {
  MetaPages pages;
  const auto read = [&](size_t slot, uint64_t offset) {
    pages.bytes[slot] = {};
    const absl::Status status = file.read_at(offset, pages.bytes[slot].data(), MetaPage::kBytes).status();
    pages.parsed[slot] = MetaPage::parse(pages.bytes[slot].data(), slot);
    pages.unreadable.Update(status);
    return absl::IsDataLoss(status) ? absl::OkStatus() : status;  // the other one may be readable
  };
  RETURN_IF_ERROR(read(0, 0));
  const uint64_t claimed = pages.parsed[0].value_or(MetaPage{.page_bytes = kLmdbPageBytesMin}).page_bytes;
  // The first page may not tell where the second one is.
  for (uint64_t offset = kLmdbPageBytesMin; offset <= kLmdbPageBytesMax; offset *= 2) {
    RETURN_IF_ERROR(read(1, offset));
    if (pages.parsed[1].value_or(MetaPage()).page_bytes != offset) continue;
    if (claimed != offset) pages.parsed[0].reset();
    return pages;
  }
  RETURN_IF_ERROR(read(1, claimed));
  pages.parsed[1].reset();
  return pages;
}

absl::StatusOr<FoundState> choose_state(env::File& file, const MetaPages& metas, Needed needed) {
  const absl::StatusOr<uint64_t> size = file.size();
  if (!size.ok()) return size.status();
  const auto& [first, second] = metas.parsed;
  const auto is_new = [](const std::optional<MetaPage>& meta) {
    return meta && meta->transaction == 0 && meta->main.root == kNoPage && meta->last_page + 1 == kMetaPages;
  };
  if (is_new(first) && is_new(second)) return FoundState{{.meta = first.value_or(MetaPage())}};
  const size_t newer = !first || (second && second->transaction > first->transaction) ? 1 : 0;
  absl::Status failure, refusal;
  size_t foreign = 0;
  for (const size_t slot : {newer, 1 - newer}) {
    const std::optional<MetaPage>&meta = metas.parsed[slot], &other = metas.parsed[1 - slot];
    absl::StatusOr<FileState> state = corrupt_page(slot, "isn't a valid meta page");
    if (meta && meta->transaction % 2 == slot && meta->main.root != kNoPage)
      state = read_state({.file = &file, .page_bytes = meta->page_bytes, .count = *size / meta->page_bytes}, *meta);
    absl::Status status = state.ok() ? check_parts(*state, needed) : state.status();
    if (status.ok()) {
      if (failure.ok() && (!other || other->transaction + 1 != state->meta.transaction))
        failure = corrupt_page(1 - slot, "isn't a valid meta page");
      return FoundState{*std::move(state), failure};
    }
    // A corrupt meta page may lead to any leaf. So both must agree that the file is another program's.
    if (absl::IsFailedPrecondition(status)) {
      ++foreign;
      const bool both_agree = foreign == 2 && meta && other && other->transaction == meta->transaction + 1;
      if (both_agree || (other && other->main.root == kNoPage)) return status;
      refusal = status;
      status = corrupt_page(slot, "leads to no list of buckets");
    }
    if (!is_corruption(status) || mutant("backend.no_older_meta_page")) return status;
    failure.Update(status);
  }
  if (refusal.ok()) return failure;
  // A file without checksums needs only its newer state.
  ASSIGN_OR_RETURN(const bool is_old, is_unchecksummed(file));
  return is_old ? refusal : failure;
}

absl::StatusOr<FoundState> follow_meta_pages(env::File& file, const std::string& path, Needed needed) {
  // A running member may be writing a meta page. So they are read until they are the same twice.
  absl::StatusOr<MetaPages> metas = read_meta_pages(file);
  for (MetaPages before; metas.ok() && metas->bytes != before.bytes; metas = read_meta_pages(file)) before = *metas;
  if (!metas.ok()) return metas.status();
  if (metas->magic(0) == kBoltMagic)
    return failed_precondition(fmt::format("backend: {} is a bbolt file, as etcd writes it", path));
  if (metas->magic(0) != kLmdbMagic && metas->magic(1) != kLmdbMagic)
    return as_corruption(metas->unreadable.ok()
                             ? failed_precondition(fmt::format("backend: {} is not a backend file", path))
                             : metas->unreadable);
  absl::StatusOr<FoundState> found = choose_state(file, *metas, Needed::small_parts);
  for (const Needed less : {Needed::meta_bucket, Needed::summary})
    if (is_corruption(found.status()) && less <= needed) found = choose_state(file, *metas, less);
  if (absl::IsFailedPrecondition(found.status()))
    return failed_precondition(fmt::format("backend: {} {}", path, message(found.status())));
  if (!found.ok()) return in_file(found.status(), path);
  for (const auto& bytes : metas->bytes)
    found->newest_transaction = std::max(found->newest_transaction, load<uint64_t>(&bytes[kTransactionOffset]));
  return found;
}

// Returns the newest state whose main tree is intact, without using the meta pages. That tree is always a single leaf.
std::optional<FileState> search_state(const Pages& pages) {
  std::optional<FileState> newest;
  std::string buffer;
  for (uint64_t page = kMetaPages; page < pages.count; ++page) {
    const std::string_view bytes = pages.read(page, 0, buffer).value_or("");
    if (bytes.empty() || load<uint64_t>(bytes) != page) continue;
    const auto try_summary = [&](std::string_view, std::string_view summary) {
      if (summary.size() != kSummaryBytes) return;
      const MetaPage meta{.page_bytes = pages.page_bytes,
                          .free = {.entries = 1},  // reads as corrupt, because the free list is unknown
                          .main = {.depth = 1, .pages = 1, .entries = kTreeCount + 1, .root = page},
                          .last_page = pages.count - 1,
                          .transaction = load<uint64_t>(summary)};
      const absl::StatusOr<FileState> state = read_state(pages, meta);
      if (state.ok() && (!newest || meta.transaction > newest->meta.transaction)) newest = *state;
    };
    visit_leaf_nodes(pages, bytes, page, [](std::string_view key) { return key.ends_with(kSummaryKey); }, try_summary);
    // A client's value could imitate pages.
    if (const uint64_t run = overflow_pages(bytes); run != 0 && page + run <= pages.count) page += run - 1;
  }
  return newest;
}

}  // namespace

std::string_view tree_name(size_t tree) { return tree == kLongKeysTree ? "~long" : name(static_cast<Bucket>(tree)); }

bool split_long_entry(std::string_view entry, std::string_view& key, std::string_view& value) {
  if (entry.size() < 4 || entry.size() - 4 < load<uint32_t>(entry)) return false;
  key = entry.substr(4, load<uint32_t>(entry));
  value = entry.substr(4 + key.size());
  return true;
}

uint32_t record_checksum(size_t tree, std::string_view key, std::string_view value) {
  return crc32c_extend(crc32c_extend(static_cast<uint32_t>(tree) + 1, key), value);
}

bool verify_record(size_t tree, std::string_view key, std::string_view& stored) {
  if (stored.size() < kChecksumBytes) return false;
  stored.remove_suffix(kChecksumBytes);
  return load<uint32_t>(stored.data() + stored.size()) == record_checksum(tree, key, stored) ||
         mutant("backend.ignores_checksums");
}

absl::Status corrupt_record(size_t tree, std::string_view key, uint64_t page) {
  RevisionKey id;
  if (tree == kKeyTree && parse_revision_key(key, id))
    return corruption_error(fmt::format("the record of revision {}.{} in page {} fails its checksum", id.revision.main,
                                        id.revision.sub, page));
  return corruption_error(
      fmt::format("a record of the bucket \"{}\" in page {} fails its checksum", tree_name(tree), page));
}

Digest Digest::of(size_t tree, std::string_view key, std::string_view stored) {
  const bool needs_checksum = !has_repairable_values(tree) && stored.size() >= kChecksumBytes;
  return of(tree, key, stored.size(), needs_checksum ? load<uint32_t>(&stored[stored.size() - kChecksumBytes]) : 0);
}

Digest Digest::of(size_t tree, std::string_view key, size_t stored_bytes, uint32_t checksum) {
  const size_t value_bytes = stored_bytes - std::min(stored_bytes, kChecksumBytes);
  const uint64_t detail = has_repairable_values(tree) || stored_bytes < kChecksumBytes ? stored_bytes : checksum;
  // The mixing keeps two changes from cancelling each other in the sum.
  uint64_t hash = (uint64_t{crc32c(key)} << 32 | detail) * 0x9E3779B97F4A7C15u;
  hash = (hash ^ hash >> 32) * 0xD6E8FEB86659FD93u;
  return {1, key.size() + value_bytes, hash ^ hash >> 32};
}

Digest& Digest::operator+=(const Digest& other) {
  return *this = {records + other.records, bytes + other.bytes, hash + other.hash};
}

Digest& Digest::operator-=(const Digest& other) {
  return *this = {records - other.records, bytes - other.bytes, hash - other.hash};
}

absl::Status compare_digests(size_t tree, const Digest& found, const Digest& expected) {
  if (found == expected) return absl::OkStatus();
  if (found.records == expected.records)
    return corruption_error(fmt::format("the bucket \"{}\" has other records than were written", tree_name(tree)));
  return corruption_error(
      fmt::format("the bucket \"{}\" has {} records instead of {}", tree_name(tree), found.records, expected.records));
}

std::string encode_summary(uint64_t transaction, const Digests& digests) {
  std::string bytes;
  wire::append_le64(bytes, transaction);
  for (const Digest& digest : digests)
    for (const uint64_t number : {digest.records, digest.bytes, digest.hash}) wire::append_le64(bytes, number);
  wire::append_le64(bytes, crc32c(bytes));
  return bytes;
}

std::optional<MetaPage> MetaPage::parse(const char* page, uint64_t slot) {
  const MetaPage meta{.page_bytes = load<uint32_t>(page + kFreeTreeOffset),
                      .free = Tree::parse(page + kFreeTreeOffset),
                      .main = Tree::parse(page + kMainTreeOffset),
                      .last_page = load<uint64_t>(page + kLastPageOffset),
                      .transaction = load<uint64_t>(page + kTransactionOffset)};
  const bool is_valid = load<uint64_t>(page) == slot && load<uint16_t>(page + kMetaTypeOffset) == kMetaPage &&
                        load<uint32_t>(page + kMagicOffset) == kLmdbMagic &&
                        load<uint32_t>(page + kVersionOffset) == kLmdbVersion &&
                        load<uint64_t>(page + kAddressOffset) == 0 && meta.main.flags == 0 &&
                        (meta.free.flags & ~kNoSubdirectory) == kIntegerKeys && std::has_single_bit(meta.page_bytes) &&
                        meta.page_bytes >= kLmdbPageBytesMin && meta.page_bytes <= kLmdbPageBytesMax;
  return is_valid ? std::optional(meta) : std::nullopt;
}

std::string MetaPage::as_previous(const char* page) {
  const uint64_t transaction = load<uint64_t>(page + kTransactionOffset) - 1;
  std::string bytes;
  wire::append_le64(bytes, transaction % 2);
  bytes.append(page + 8, kTransactionOffset - 8);
  wire::append_le64(bytes, transaction);
  return bytes;
}

uint64_t FileState::used_pages() const {
  uint64_t used = kMetaPages + meta.free.pages + meta.main.pages;
  for (const Tree& tree : trees) used += tree.pages;
  return used;
}

absl::StatusOr<FileState> read_state(Pages pages, const MetaPage& meta) {
  // LMDB doesn't write pages that a transaction has both allocated and freed, so the file may be shorter than it
  // counts.
  if (meta.last_page < pages.count) pages.count = meta.last_page + 1;
  FileState state{.meta = meta, .pages = pages};
  TreeCursor names(pages, meta.main, TreeCursor::Keys::names);
  std::array<bool, kTreeCount> named{};
  uint64_t entries = 0, foreign = 0, prefixed = 0;
  bool has_summary = false;
  absl::StatusOr<bool> more;
  for (; (more = names.next()).value_or(false); ++entries) {
    const absl::StatusOr<std::string_view> value = names.value();
    if (!value.ok()) return value.status();
    const bool has_prefix = names.key().starts_with(kFormatPrefix);
    const std::string_view name = names.key().substr(has_prefix ? kFormatPrefix.size() : 0);
    prefixed += has_prefix;
    size_t tree = 0;
    while (tree < kTreeCount && tree_name(tree) != name) ++tree;
    if (name == kSummaryKey) {
      RETURN_IF_ERROR(parse_summary(*value, state));
      has_summary = true;
    } else if (tree < kTreeCount && names.is_tree() && value->size() == Tree::kBytes) {
      state.trees[tree] = Tree::parse(&value->front());
      state.trees[tree].has_compression = tree == kKeyTree && has_prefix;
      named[tree] = true;
    } else {
      ++foreign;
    }
  }
  if (!more.ok()) return more.status();
  if (entries == meta.main.entries && foreign == entries)
    return failed_precondition("is an LMDB file of another program, or of a later version of Holdfast");
  if (entries != meta.main.entries || foreign != 0 || (prefixed != 0 && (prefixed != entries || !has_summary)))
    return corrupt_page(meta.main.root, "has a wrong list of buckets");
  if (!has_summary) return failed_precondition("has no checksums");
  for (size_t i = 0; i < kTreeCount; ++i) {
    const Tree& tree = state.trees[i];
    if (!named[i] || tree.flags != 0 || (tree.root == kNoPage) != (tree.entries == 0) ||
        (tree.root == kNoPage) != (tree.depth == 0) || tree.entries != state.digests[i].records)
      return corrupt_page(meta.main.root, fmt::format("has a wrong entry for the bucket \"{}\"", tree_name(i)));
  }
  return state;
}

absl::Status visit_free_pages(const FileState& state,
                              absl::FunctionRef<bool(uint64_t transaction, std::string_view pages)> visit,
                              std::function<void(uint64_t first, uint64_t count)> on_pages) {
  TreeCursor cursor(state.pages, state.meta.free, TreeCursor::Keys::numbers);
  cursor.on_pages = std::move(on_pages);
  return visit_free_entries(state, cursor, visit);
}

absl::Status check_page_count(const FileState& state) {
  uint64_t count = state.used_pages(), own_pages = 0;
  bool is_sorted = true;
  const auto count_entry = [&](uint64_t, std::string_view pages) {
    uint64_t before = state.meta.last_page + 1;
    for (size_t at = 0; at < pages.size(); at += 8, ++count) {
      const auto page = load<uint64_t>(&pages[at]);
      is_sorted = is_sorted && page >= kMetaPages && page < std::exchange(before, page);
    }
    return is_sorted;
  };
  RETURN_IF_ERROR(visit_free_pages(state, count_entry, [&](uint64_t, uint64_t pages) { own_pages += pages; }));
  if (!is_sorted || own_pages != state.meta.free.pages)
    return corrupt_page(state.meta.free.root, "leads to a free list with impossible pages");
  if (count == state.meta.last_page + 1) return absl::OkStatus();
  return corruption_error(
      fmt::format("{} pages are used or free, but the meta page counts {}", count, state.meta.last_page + 1));
}

absl::Status check_index(const FileState& state) {
  TreeCursor cursor(state.pages, state.trees[kIndexTree]);
  return check_tree(state, kIndexTree, cursor, [](std::string_view, uint64_t) { return absl::OkStatus(); });
}

absl::Status check_everything(const FileState& state,
                              absl::FunctionRef<absl::Status(std::string_view key, uint64_t page)> on_corrupt_value) {
  if (state.pages.count == 0) return absl::OkStatus();
  std::vector<bool> taken(state.pages.count);
  uint64_t total = kMetaPages;
  absl::Status status;
  const auto take = [&](uint64_t first, uint64_t count) {
    total += count;
    for (uint64_t page = first; status.ok() && page < std::min<uint64_t>(first + count, taken.size()); ++page) {
      if (taken[page]) status = corrupt_page(page, "has two uses");
      taken[page] = true;
    }
  };
  for (size_t tree = 0; tree < kTreeCount; ++tree) {
    TreeCursor cursor(state.pages, state.trees[tree]);
    cursor.on_pages = take;
    RETURN_IF_ERROR(check_tree(state, tree, cursor, on_corrupt_value));
  }
  TreeCursor names(state.pages, state.meta.main, TreeCursor::Keys::names);
  TreeCursor free(state.pages, state.meta.free, TreeCursor::Keys::numbers);
  names.on_pages = free.on_pages = take;
  absl::StatusOr<bool> more = true;
  while (more.value_or(false)) more = names.next();
  RETURN_IF_ERROR(more.status());
  RETURN_IF_ERROR(visit_free_entries(state, free, [&](uint64_t, std::string_view pages) {
    for (size_t at = 0; at < pages.size(); at += 8) take(load<uint64_t>(&pages[at]), 1);
    return true;
  }));
  if (!status.ok() || total == state.meta.last_page + 1) return status;
  return corruption_error(
      fmt::format("{} pages were found, but the meta page counts {}", total, state.meta.last_page + 1));
}

absl::StatusOr<FoundState> find_state(env::File& file, const std::string& path, Needed needed) {
  const absl::StatusOr<uint64_t> size = file.size();
  if (!size.ok()) return size.status();
  if (*size == 0) return FoundState();
  absl::StatusOr<FoundState> found = follow_meta_pages(file, path, needed);
  if (needed != Needed::any_summary || !is_corruption(found.status())) return found;
  for (uint64_t bytes = kLmdbPageBytesMin; bytes <= kLmdbPageBytesMax; bytes *= 2)
    if (const auto state = search_state({.file = &file, .page_bytes = bytes, .count = *size / bytes}))
      return FoundState{*state, found.status(), newest_transaction(file, bytes).value_or(0)};
  return found;
}

absl::StatusOr<uint64_t> newest_transaction(env::File& file, uint64_t page_bytes) {
  uint64_t newest = 0;
  for (const uint64_t page : {uint64_t{0}, page_bytes}) {
    char bytes[8] = {};
    absl::Status status = file.read_at(page + kTransactionOffset, bytes, sizeof bytes).status();
    if (!status.ok() && !absl::IsDataLoss(status)) return status;
    newest = std::max(newest, load<uint64_t>(bytes));
  }
  return newest;
}

absl::Status in_file(const absl::Status& status, std::string_view path) {
  if (!is_corruption(status)) return status;
  return corruption_error(fmt::format("backend: {} is truncated or corrupt: {}", path, message(status)));
}

}  // namespace holdfast::backend::lmdb
