// A Lineage says which history a member's data belongs to (docs/decisions/0170). Raft assumes that an index and a term
// name one entry, but members that are rolled back use both again. So a lineage has a row for each term, with its last
// index and a tag: the checksum of its first request, whose ID is unique. All members derive the same rows from the
// log, under etcd leaders too. It is a value, and does no I/O.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "raft/raft_log.h"

namespace holdfast::membership {

class Lineage {
 public:
  static constexpr size_t kTermsMax = 100;  // about 1 kB; the oldest are dropped

  Lineage() = default;  // of an empty log
  // Decodes the lineage that is stored with the state at `applied`. If it is missing, or etcd has applied entries
  // since, only the last entry is known.
  static Lineage of_state(std::string_view stored, raft::EntryId applied);
  // Returns an empty lineage, which proves nothing, if `bytes` is malformed.
  static Lineage decode(std::string_view bytes);
  std::string encode() const;

  // Adds an entry after end(). If entries are skipped, what depends on them becomes unknown.
  void add(raft::EntryId entry, std::string_view payload);
  raft::EntryId end() const { return end_; }
  bool empty() const { return rows_.empty(); }

  // True if a term has had two leaders. This proves a rollback even if the entries aren't committed.
  bool reuses_term_of(const Lineage& other) const;
  // True if no log can have both as prefixes.
  bool diverges_from(const Lineage& other) const;
  // True if `other` is known to be a prefix of this one.
  bool contains(const Lineage& other) const;

 private:
  static constexpr uint64_t kNoRequest = 0, kUnknownTag = 1;  // other tags are higher
  struct Row {
    Term term;
    Index last;
    uint64_t tag = kNoRequest;
  };
  bool has_entry_missing_in(const Lineage& other) const;

  std::vector<Row> rows_;  // of all terms from the first row's on, except term 1, which no leader has written
  raft::EntryId end_;
};

}  // namespace holdfast::membership
