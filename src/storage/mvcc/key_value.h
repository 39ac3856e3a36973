// KeyValue and KeyValueView are key-value pairs; encode() and decode() convert them to and from stored records.
// RevisionHash computes the hash of these records, which members compare to detect differences between their stores.
// KeptRevisions is a sorted list of the revisions that a compaction keeps.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "backend/engine.h"
#include "base/crc32c.h"
#include "base/types.h"

namespace holdfast::mvcc {

using backend::RevisionKey;
using backend::RevisionPair;

// A key-value pair, and its stored form. The stored form is the protobuf message mvccpb.KeyValue, byte for byte as Go
// encodes it, because HashKV and snapshots compare the bytes (BKT-02, BKT-17, TRP-57).
// Fields: 1 key, 2 create_revision, 3 mod_revision, 4 version, 5 value, 6 lease. Zero and empty fields are left out. A
// tombstone is stored with its key only.
struct KeyValue {
  std::string key;
  std::string value;
  Revision create_revision;
  Revision mod_revision;
  int64_t version = 0;
  LeaseId lease;
  bool operator==(const KeyValue&) const = default;
};

// A KeyValue that doesn't own its bytes. `encoded` is the stored record, a complete mvccpb.KeyValue message that a
// response can copy. It is empty if the pair came from the index alone (KV-07).
struct KeyValueView {
  std::string_view key;
  std::string_view value;
  Revision create_revision;
  Revision mod_revision;
  int64_t version = 0;
  LeaseId lease;
  std::string_view encoded;

  KeyValue copy() const {
    return {std::string(key), std::string(value), create_revision, mod_revision, version, lease};
  }
};

// Returns the size of the stored form in bytes. Ignores kv.encoded.
size_t encoded_size(const KeyValueView& kv);
// Writes exactly encoded_size(kv) bytes to `to`. Returns the same pair with views into them.
KeyValueView encode(const KeyValueView& kv, char* to);
std::string encode(const KeyValueView& kv);

// The views in `kv` point into `bytes`. Returns false if the message is malformed. Skips unknown fields.
bool decode(std::string_view bytes, KeyValueView& kv);

// Decodes a record of Bucket::key. Returns false if it is corrupt.
bool decode_record(std::string_view key, std::string_view value, RevisionKey& id, KeyValueView& pair);

// A sorted list of revisions. Calls of contains() must have ascending arguments.
class KeptRevisions {
 public:
  // Sorts `revisions`, which must outlive this object.
  explicit KeptRevisions(std::vector<RevisionPair>& revisions);
  bool contains(RevisionPair revision) {
    while (next_ < revisions_.size() && revisions_[next_] < revision) ++next_;
    if (next_ == revisions_.size() || revisions_[next_] != revision) return false;
    ++found_;
    ++next_;
    return true;
  }
  bool has_found_all() const { return found_ == revisions_.size(); }
  bool empty() const { return revisions_.empty(); }

 private:
  const std::vector<RevisionPair>& revisions_;
  size_t next_ = 0, found_ = 0;
};

// The CRC-32C and the size of consecutive records of Bucket::key, each as its key followed by its value.
struct RecordsChecksum {
  static RecordsChecksum of(const RevisionKey& key, std::string_view value) {
    const backend::RevisionKeyBytes key_bytes(key);
    return {crc32c_extend(crc32c(key_bytes), value), key_bytes.view().size() + value.size()};
  }
  void append(const RecordsChecksum& next) { *this = {crc32c_concat(crc, next.crc, next.bytes), bytes + next.bytes}; }

  uint32_t crc = 0;
  uint64_t bytes = 0;
};

// Computes the hash over the records of Bucket::key. Members compare it to find differences between their stores
// (BKT-13, TRP-57; etcd server/storage/mvcc/hash.go). No I/O.
//
// Adds records to the hash, in ascending order, up to `revision`. Of the records up to `compact_revision`, only the
// kept ones are hashed; if none is kept, all of them are, as in etcd. A tombstone exactly at `compact_revision` is
// never hashed, because older etcd releases delete it in the compaction.
class RevisionHash {
 public:
  RevisionHash(int64_t compact_revision, int64_t revision)
      : compact_revision_(compact_revision), revision_(revision), crc_(crc32c(backend::name(backend::Bucket::key))) {}

  // `is_kept`: the record is among the KeptRevisions of a compaction at `revision`. `nothing_kept`: that list is empty.
  bool includes(const RevisionKey& key, bool is_kept, bool nothing_kept) const {
    const int64_t main = key.revision.main;
    return main <= revision_ && (main > compact_revision_ || nothing_kept || is_kept) &&
           !(main == compact_revision_ && key.tombstone);
  }
  void add(const RevisionKey& key, std::string_view value, bool is_kept, bool nothing_kept) {
    if (includes(key, is_kept, nothing_kept))
      crc_ = crc32c_extend(crc32c_extend(crc_, backend::RevisionKeyBytes(key)), value);
  }
  // Adds records for which includes() is true.
  void add(const RecordsChecksum& records) { crc_ = crc32c_concat(crc_, records.crc, records.bytes); }
  uint32_t value() const { return crc_; }

 private:
  int64_t compact_revision_;
  int64_t revision_;
  uint32_t crc_;
};

}  // namespace holdfast::mvcc
