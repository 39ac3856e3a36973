#include "membership/lineage.h"

#include <algorithm>

#include "base/crc32c.h"
#include "base/wire.h"

namespace holdfast::membership {

Lineage Lineage::of_state(std::string_view stored, raft::EntryId applied) {
  if (Lineage lineage = decode(stored); lineage.end_ == applied) return lineage;
  Lineage lineage;
  lineage.end_ = applied;
  if (applied.term > Term(1)) lineage.rows_ = {{applied.term, applied.index, kUnknownTag}};
  return lineage;
}

Lineage Lineage::decode(std::string_view bytes) {
  Lineage lineage;
  for (Row row; !bytes.empty(); lineage.end_ = {row.term, row.last}) {
    if (!wire::consume_varint(bytes, row.term.value) || !wire::consume_varint(bytes, row.last.value) ||
        !wire::consume_varint(bytes, row.tag) || row.term <= lineage.end_.term || row.last <= lineage.end_.index ||
        lineage.rows_.size() == kTermsMax)
      return {};
    lineage.rows_.push_back(row);
  }
  return lineage;
}

std::string Lineage::encode() const {
  std::string bytes;
  wire::Writer writer(bytes);
  for (const Row& row : rows_)
    for (const uint64_t number : {row.term.value, row.last.value, row.tag}) writer.varint(number);
  return bytes;
}

void Lineage::add(raft::EntryId entry, std::string_view payload) {
  // etcd 3.4 doesn't store the term.
  const bool follows = entry.index == end_.index + 1 && (end_.term || !end_.index);
  end_ = entry;
  if (entry.term <= Term(1)) return;
  if (rows_.empty() || rows_.back().term != entry.term) {
    if (!follows) rows_.clear();
    if (rows_.size() == kTermsMax) rows_.erase(rows_.begin());
    rows_.push_back({.term = entry.term, .last = {}});
  }
  Row& row = rows_.back();
  row.last = entry.index;
  if (row.tag != kNoRequest) return;
  if (!follows)
    row.tag = kUnknownTag;
  else if (!payload.empty())
    row.tag = kUnknownTag + 1 + crc32c(payload);
}

bool Lineage::reuses_term_of(const Lineage& other) const {
  return std::ranges::any_of(rows_, [&](const Row& own) {
    const auto theirs = std::ranges::find(other.rows_, own.term, &Row::term);
    return theirs != other.rows_.end() && std::min(own.tag, theirs->tag) > kUnknownTag && own.tag != theirs->tag;
  });
}

// Only entries that `other` would have to know of count: those from its first row to its end.
bool Lineage::has_entry_missing_in(const Lineage& other) const {
  return std::ranges::any_of(rows_, [&](const Row& own) {
    if (own.term < other.rows_.front().term) return false;
    const auto theirs = std::ranges::lower_bound(other.rows_, own.term, {}, &Row::term);
    if (theirs == other.rows_.end()) return own.last <= other.end_.index;
    return theirs->term != own.term || (own.last > theirs->last && own.term != other.end_.term);
  });
}

bool Lineage::diverges_from(const Lineage& other) const {
  return !empty() && !other.empty() &&
         (reuses_term_of(other) || has_entry_missing_in(other) || other.has_entry_missing_in(*this));
}

bool Lineage::contains(const Lineage& other) const {
  if (other.empty()) return true;
  if (end_ < other.end_ || diverges_from(other)) return false;
  const auto own = std::ranges::find(rows_, other.end_.term, &Row::term);
  return own != rows_.end() && own->tag != kUnknownTag && other.rows_.back().tag != kUnknownTag;
}

}  // namespace holdfast::membership
