// The data types of the raft protocol, with the names and meanings of etcd-io/raft v3.7.0 (raftpb/raft.proto): entries,
// hard state, snapshots, configuration changes and messages. encode() and decode_*() convert them to and from etcd's
// wire format. Other functions classify message types, measure and limit the size of entries, and convert between
// configuration changes and entries.
//
// Entries is an immutable sequence of log entries that is shared without copying. EntryBlock is an append-only array of
// entries that other threads may read while it grows.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <initializer_list>
#include <limits>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/status/statusor.h"
#include "base/check.h"
#include "base/shared_bytes.h"
#include "base/types.h"

namespace holdfast::raft {

enum class EntryType : uint8_t { normal = 0, conf_change = 1, conf_change_v2 = 2 };

struct Entry {
  Term term;
  Index index;
  EntryType type = EntryType::normal;
  // True if the encoding contains the type although it is the default, `normal`. That is so in all entries of etcd 3.4
  // to 3.6 and in entries that replace a rejected conf change. The two extra bytes count in encoded_size(), and so
  // affect how many entries fit within a size limit.
  bool type_is_encoded = false;
  SharedBytes data;  // nil in a new leader's first entry

  bool operator==(const Entry&) const = default;
};

struct HardState {
  Term term;
  MemberId vote;
  Index commit;

  bool operator==(const HardState&) const = default;
  bool empty() const { return *this == HardState{}; }
};

struct ConfState {
  std::vector<MemberId> voters;
  std::vector<MemberId> learners;
  std::vector<MemberId> voters_outgoing;
  std::vector<MemberId> learners_next;
  bool auto_leave = false;

  bool operator==(const ConfState&) const = default;
};

struct SnapshotMetadata {
  ConfState conf_state;
  Index index;
  Term term;

  bool operator==(const SnapshotMetadata&) const = default;
};

struct Snapshot {
  SharedBytes data;
  SnapshotMetadata metadata;

  bool empty() const { return metadata.index == Index(0); }
  bool operator==(const Snapshot&) const = default;
};

enum class ConfChangeType : uint8_t { add_node = 0, remove_node = 1, update_node = 2, add_learner_node = 3 };

// A single-step change, the only form that etcd proposes (RAL-13).
struct ConfChange {
  ConfChangeType type = ConfChangeType::add_node;
  MemberId node_id;
  SharedBytes context;
  uint64_t id = 0;

  bool operator==(const ConfChange&) const = default;
};

struct ConfChangeSingle {
  ConfChangeType type = ConfChangeType::add_node;
  MemberId node_id;

  bool operator==(const ConfChangeSingle&) const = default;
};

enum class ConfChangeTransition : uint8_t { automatic = 0, joint_implicit = 1, joint_explicit = 2 };

struct ConfChangeV2 {
  ConfChangeTransition transition = ConfChangeTransition::automatic;
  std::vector<ConfChangeSingle> changes;
  SharedBytes context;

  bool operator==(const ConfChangeV2&) const = default;
};

// An immutable sequence of consecutive log entries with shared storage. The unstable log, a Ready, the appends to all
// followers and the WAL writer share one array, so passing entries on costs one reference count per batch and copies
// nothing.
//
// As thread-safe as shared_ptr: any thread may read and destroy its own copy.
class Entries {
 public:
  using value_type = Entry;
  using const_iterator = const Entry*;

  Entries() = default;
  Entries(std::vector<Entry> entries)  // NOLINT(google-explicit-constructor)
      : size_(entries.size()) {
    if (size_ == 0) return;
    auto owner = std::make_shared<const std::vector<Entry>>(std::move(entries));
    first_ = std::shared_ptr<const Entry>(owner, owner->data());
  }
  Entries(std::initializer_list<Entry> entries) : Entries(std::vector<Entry>(entries)) {}
  Entries(const Entries&) = default;
  Entries& operator=(const Entries&) = default;
  // A moved-from object is empty.
  Entries(Entries&& other) noexcept : first_(std::move(other.first_)), size_(std::exchange(other.size_, 0)) {}
  Entries& operator=(Entries&& other) noexcept {
    first_ = std::move(other.first_);
    size_ = std::exchange(other.size_, 0);
    return *this;
  }
  ~Entries() = default;

  size_t size() const { return size_; }
  bool empty() const { return size_ == 0; }
  const Entry& operator[](size_t i) const { return first_.get()[i]; }
  const Entry& front() const { return (*this)[0]; }
  const Entry& back() const { return (*this)[size_ - 1]; }
  const Entry* begin() const { return first_.get(); }
  const Entry* end() const { return first_.get() + size_; }

  // Returns the entries at positions [from, to), which are not log indices. The storage is shared.
  Entries slice(size_t from, size_t to) const {
    CHECK(from <= to && to <= size_, "slice [{}, {}) of {} entries", from, to, size_);
    return from == to ? Entries() : Entries(std::shared_ptr<const Entry>(first_, begin() + from), to - from);
  }

  friend bool operator==(const Entries& a, const Entries& b) {
    return std::equal(a.begin(), a.end(), b.begin(), b.end());
  }

 private:
  friend class EntryBlock;
  Entries(std::shared_ptr<const Entry> first, size_t size) : first_(std::move(first)), size_(size) {}

  std::shared_ptr<const Entry> first_;  // shares the owner of the whole array
  size_t size_ = 0;
};

// An array of entries with fixed capacity that grows while others read it. It only writes past the last entry, so
// views that were returned stay valid, and other threads may read them at the same time.
class EntryBlock {
 public:
  EntryBlock() = default;
  explicit EntryBlock(size_t capacity) : entries_(std::make_shared<std::vector<Entry>>()) {
    entries_->reserve(capacity);
  }

  size_t size() const { return entries_ ? entries_->size() : 0; }
  size_t capacity() const { return entries_ ? entries_->capacity() : 0; }
  bool full() const { return size() == capacity(); }
  const Entry& operator[](size_t i) const { return (*entries_)[i]; }
  void append(Entry entry) {
    CHECK(!full());
    entries_->push_back(std::move(entry));
  }
  // Returns the entries at positions [from, to), which share the block's storage.
  Entries view(size_t from, size_t to) const {
    CHECK(from <= to && to <= size());
    if (from == to) return {};
    return Entries(std::shared_ptr<const Entry>(entries_, entries_->data() + from), to - from);
  }

 private:
  std::shared_ptr<std::vector<Entry>> entries_;  // shared with the views that were returned
};

// "No member": there is no leader, or no vote was cast.
inline constexpr MemberId kNone{0};
// Addresses of the node's own storage threads, used with Config::async_storage_writes.
inline constexpr MemberId kLocalAppendThread{std::numeric_limits<uint64_t>::max()};
inline constexpr MemberId kLocalApplyThread{std::numeric_limits<uint64_t>::max() - 1};

inline constexpr bool is_local_target(MemberId id) { return id == kLocalAppendThread || id == kLocalApplyThread; }

// Message types with etcd's numbers (RAL-02). A newer member may send a number that is not listed here; it is ignored.
//
//   type                          fields besides from, to and term
//   hup, beat, check_quorum       none; local only
//   prop                          entries: one batch; the leader assigns term and index. The message's term is 0
//   app                           index, log_term: the entry before `entries`; entries; commit
//   app_resp                      accepted: index = highest index known to match the leader's log
//                                 to a leader of a lower term: index = 0; our term makes it step down
//                                 rejected: reject; index = that of the rejected app; reject_hint, log_term = index and
//                                 term of the last entry that may match
//   vote, pre_vote                index, log_term: the candidate's last entry. term = the term campaigned for.
//                                 vote: context = "CampaignTransfer" if the leader requested the election
//   vote_resp, pre_vote_resp      reject. term = that of the request if granted, otherwise the voter's own
//   snap                          snapshot
//   heartbeat                     commit; context = number of reads that an echo confirms (8 bytes, little endian), nil
//                                 if no read is waiting
//   heartbeat_resp                context: that of the heartbeat
//   unreachable                   from = the peer that can't be reached; local only
//   snap_status                   from = the peer that a snapshot was sent to; reject = it failed; local only
//   transfer_leader               from = the member that is to lead
//   timeout_now, forget_leader    none
//   read_index                    entries[0].data = the reader's context. The message's term is 0
//   read_index_resp               index = what must be applied before the read; entries[0].data = the reader's context
//   storage_append                to the append thread: term, vote, commit (all zero if unchanged); entries; snapshot;
//                                 responses = messages to deliver once the write is durable
//   storage_append_resp           index, log_term = last entry that is now stable (zero if none); snapshot
//   storage_apply                 to the apply thread: entries; responses
//   storage_apply_resp            entries
enum class MessageType : int32_t {
  hup = 0,
  beat = 1,
  prop = 2,
  app = 3,
  app_resp = 4,
  vote = 5,
  vote_resp = 6,
  snap = 7,
  heartbeat = 8,
  heartbeat_resp = 9,
  unreachable = 10,
  snap_status = 11,
  check_quorum = 12,
  transfer_leader = 13,
  timeout_now = 14,
  read_index = 15,
  read_index_resp = 16,
  pre_vote = 17,
  pre_vote_resp = 18,
  storage_append = 19,
  storage_append_resp = 20,
  storage_apply = 21,
  storage_apply_resp = 22,
  forget_leader = 23,
};
inline constexpr int kMessageTypes = 24;

// Context of a vote request in a leadership transfer. Members consider such a request although their leader's lease is
// still valid.
inline constexpr std::string_view kCampaignTransfer = "CampaignTransfer";

// Returns etcd's name of the type, as in its logs and metrics: "MsgApp". Other numbers give "MsgUnknown".
std::string_view name(MessageType type);

// Returns true for the types that a node only sends to itself. RawNode::step() rejects them from other members.
bool is_local_message(MessageType type);
// Returns true for responses. RawNode::step() rejects them from senders outside the configuration.
bool is_response_message(MessageType type);

// Messages of the raft protocol: those that members exchange, and those between a node and its own storage threads.
//
// A message is one flat struct, as on the wire (docs/decisions/0003). The table at MessageType says which fields each
// type uses. Unused fields are zero.
struct Message {
  MessageType type = MessageType::hup;
  bool reject = false;
  MemberId to;
  MemberId from;
  Term term;
  Term log_term;
  Index index;
  Index commit;
  MemberId vote;
  Index reject_hint;
  Entries entries;
  std::shared_ptr<const Snapshot> snapshot;  // immutable and shared; null if absent
  SharedBytes context;
  std::vector<Message> responses;

  // A message of 3.4 to 3.6 carries an empty snapshot where 3.7 carries none (RAL-01).
  bool has_snapshot() const { return snapshot != nullptr && !snapshot->empty(); }
};
// Compares the contents. An absent snapshot equals an empty one.
bool operator==(const Message& a, const Message& b);

// Encodes and decodes raft's messages, log entries and snapshots in etcd's wire format (proto2; raft v3.7.0
// raftpb/raft.proto). The WAL, snapshot files and the peer protocol use it.
//
// Encoding: fields in ascending order of number. Zero values are left out, except those that every etcd version writes:
// all of HardState, the metadata of a snapshot, auto_leave, and type and node of a conf change (RAL-01).
// Decoding: an absent field is zero, unknown fields are skipped, and the last of repeated values wins, so that data of
// etcd 3.4 to 3.7 can be read. Malformed input gives an error and is never read beyond its end. The memory that a
// message makes us allocate is bounded by a small multiple of its size.

// Returns true if the encoding contains the entry's type.
inline bool has_type(const Entry& entry) { return entry.type != EntryType::normal || entry.type_is_encoded; }

// Returns the number of bytes that encode() appends.
size_t encoded_size(const Entry& entry);
uint64_t encoded_size(const Entries& entries);  // the sum, without the framing in a message
uint64_t payload_size(const Entries& entries);
// Returns the longest prefix whose encoding fits in max_size bytes, but at least one entry.
Entries limit_size(const Entries& entries, uint64_t max_size);

// Append the encoding to `out`.
void encode(const Entry& entry, std::string& out);
void encode(const HardState& state, std::string& out);
void encode(const ConfState& state, std::string& out);
void encode(const Snapshot& snapshot, std::string& out);
void encode(const ConfChange& change, std::string& out);
void encode(const ConfChangeV2& change, std::string& out);
void encode(const Message& message, std::string& out);

template <class T>
std::string encoded(const T& value) {
  std::string out;
  encode(value, out);
  return out;
}

// Decode a whole value. They copy payloads out of `bytes`. Errors: InvalidArgument.
absl::StatusOr<Entry> decode_entry(std::string_view bytes);
absl::StatusOr<HardState> decode_hard_state(std::string_view bytes);
absl::StatusOr<ConfState> decode_conf_state(std::string_view bytes);
absl::StatusOr<Snapshot> decode_snapshot(std::string_view bytes);
absl::StatusOr<ConfChange> decode_conf_change(std::string_view bytes);
absl::StatusOr<ConfChangeV2> decode_conf_change_v2(std::string_view bytes);
absl::StatusOr<Message> decode_message(std::string_view bytes);

// Returns the change in a conf_change or conf_change_v2 entry.
absl::StatusOr<ConfChangeV2> conf_change_of(const Entry& entry);

// Return the log entry that proposes a change. leave_joint_entry() has no payload, so the limit on uncommitted entries
// never rejects it.
Entry conf_change_entry(const ConfChange& change);
Entry conf_change_entry(const ConfChangeV2& change);
Entry leave_joint_entry();

// decode_message() rejects a message with more entries. A MsgApp of 1 MiB has a quarter of this at most.
inline constexpr size_t kMessageEntriesMax = 1 << 20;

}  // namespace holdfast::raft
