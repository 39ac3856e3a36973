// Encodes watch events and the responses that carry them, once for all watchers that receive the same events.
// WatchEvents is a batch of encoded events, EventsByKey is an index of one, WatchEventsPool recycles the batches, and
// WatchResponses builds the responses.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "absl/container/flat_hash_map.h"
#include "absl/functional/function_ref.h"
#include "absl/status/statusor.h"
#include "base/mutex.h"
#include "base/shared_bytes.h"
#include "mvcc/store.h"

namespace holdfast::watch {

// A batch of watch events, each encoded once for all watchers. An event is stored as field 11 of a WatchResponse, which
// contains an mvccpb.Event (1 type, 2 kv), so that any number of responses can copy it (WAT-14). Events are stored one
// after the other: a run of them can be copied at once. One thread writes a batch, then many threads read it.
class WatchEvents {
 public:
  struct Event {
    size_t body;  // start of the event's message, after its tag and length
    uint32_t body_size;
    uint32_t key_size;
    uint32_t key_offset;  // from the start of the body
    uint32_t revision;    // index in revisions()
    bool deleted;
    bool created;        // a put that created the key: there is no previous pair
    uint8_t frame_size;  // size of the tag and length
  };
  // The events of one revision: [first, first + count).
  struct OfRevision {
    Revision revision;
    size_t first;
    size_t count;
  };

  // Changes of the same revision must follow each other, and revisions must ascend. `previous` (an encoded KeyValue) becomes
  // the event's prev_kv unless it is empty.
  void add(const mvcc::Change& change, std::string_view previous = {});

  bool empty() const { return events_.empty(); }
  size_t size() const { return events_.size(); }
  const Event& operator[](size_t i) const { return events_[i]; }
  std::string_view body(const Event& e) const { return {bytes_.get() + e.body, e.body_size}; }
  // The encoded fields 11 of the events from `first` to `last`, both included.
  std::string_view framed(size_t first, size_t last) const {
    const size_t begin = events_[first].body - events_[first].frame_size;
    return {bytes_.get() + begin, events_[last].body + events_[last].body_size - begin};
  }
  // Appends event `i` as field 11, with `previous` (an encoded KeyValue) as its prev_kv unless that is empty.
  void append_to(std::string& out, size_t i, std::string_view previous) const;
  std::string_view key(const Event& e) const { return {bytes_.get() + e.body + e.key_offset, e.key_size}; }
  const std::vector<OfRevision>& revisions() const { return revisions_; }
  Revision revision_of(size_t i) const { return revisions_[events_[i].revision].revision; }
  // Removes all events but keeps the memory for the next ones.
  void clear();
  size_t capacity_bytes() const { return capacity_ + events_.capacity() * sizeof(Event); }
  // Approximate number of bytes in use.
  size_t memory_bytes() const { return size_ + events_.size() * sizeof(Event); }

 private:
  // Returns the end of the used bytes, with space for at least `bytes` more.
  char* space_for(size_t bytes);

  // Not a std::string: that would write each byte twice, on the apply thread and for every put.
  std::unique_ptr<char[]> bytes_;
  size_t size_ = 0;
  size_t capacity_ = 0;
  std::vector<Event> events_;
  std::vector<OfRevision> revisions_;
};

// Finds the events of a key range in a part of a batch, by binary search. `events` must outlive it.
class EventsByKey {
 public:
  EventsByKey(const WatchEvents& events, size_t first, size_t count);

  // Return the indices of the events, ordered by key. `end` is as in RangeOptions.
  std::span<const uint32_t> puts(std::string_view key, std::string_view end) const { return find(puts_, key, end); }
  std::span<const uint32_t> deletes(std::string_view key, std::string_view end) const {
    return find(deletes_, key, end);
  }

 private:
  std::string_view key_of(uint32_t event) const { return events_.key(events_[event]); }
  std::span<const uint32_t> find(std::span<const uint32_t> sorted, std::string_view key, std::string_view end) const;

  const WatchEvents& events_;
  std::vector<uint32_t> puts_, deletes_;
};

// Recycles batches of events. A batch returns to the pool when its last reader releases it. The writer then gets memory
// that is still in its cache, and memory isn't allocated on one thread and freed on another. Thread-safe.
class WatchEventsPool : public std::enable_shared_from_this<WatchEventsPool> {
 public:
  // Returns an empty batch for its writer and readers to share.
  std::shared_ptr<WatchEvents> take();

 private:
  void give_back(std::unique_ptr<WatchEvents> events);

  Mutex mutex_;
  std::vector<std::unique_ptr<WatchEvents>> free_ ABSL_GUARDED_BY(mutex_);
};

// Field numbers of WatchResponse.
namespace watch_field {
inline constexpr uint32_t kWatchId = 2, kCreated = 3, kCanceled = 4, kCompactRevision = 5, kCancelReason = 6,
                          kFragment = 7, kEvents = 11;
}

// The field `fragment` with the value true.
inline constexpr std::string_view kMoreFragments = "\x38\x01";
static_assert(kMoreFragments[0] == watch_field::kFragment << 3);

// Whether events include prev_kv: the key-value pair as it was before the change.
enum class PreviousPairs : uint8_t { no, yes };

// Builds serialized etcdserverpb.WatchResponse messages with events, once for all watchers that receive the same
// events. Only the watch id differs between them: a few bytes at the front. The rest (header and events) is one shared
// buffer. Private to watch/.
class WatchResponses {
 public:
  // Returns the encoded pair of a key at a revision, or an empty string if it isn't available any more (WAT-13).
  using FindPair = std::function<absl::StatusOr<std::string>(std::string_view key, Revision at)>;
  // Appends the response header (field 1) for the events whose indices are in `list`. Must outlive this object.
  using Header = absl::FunctionRef<void(std::string& out, std::span<const uint32_t> list)>;
  // For `count` events from index `first` on. `events` and `thresholds` must outlive this object.
  WatchResponses(const WatchEvents& events, size_t first, size_t count, Header header, FindPair find_pair,
                 const Thresholds& thresholds);

  const WatchEvents& events() const { return events_; }
  // Reads the previous pairs. Returns false if one of them is corrupt or isn't in memory, or if a response with these events
  // would take too much memory. With PreviousPairs::yes, only lists that have passed may be used below.
  bool can_build(std::span<const uint32_t> list, PreviousPairs previous);
  // Returns a response with these events (ascending indices), without the watch id.
  SharedBytes body(std::span<const uint32_t> list, PreviousPairs previous);
  // Like body(), but passes the response to `send`, split into fragments as etcd's sendFragments does: a fragment with
  // more than one event is smaller than `bytes_max`, including the `id_size` bytes of the watch id.
  void fragments(std::span<const uint32_t> list, PreviousPairs previous, size_t id_size, size_t bytes_max,
                 absl::FunctionRef<void(SharedBytes)> send);

 private:
  struct Bodies {
    std::vector<SharedBytes> of_one;  // by event index - first_
    absl::flat_hash_map<std::vector<uint32_t>, SharedBytes> of_many;
  };
  const std::string& previous_of(uint32_t event);
  size_t framed_size(uint32_t event, PreviousPairs previous);
  void append_event(std::string& out, uint32_t event, PreviousPairs previous);
  SharedBytes build(std::span<const uint32_t> list, PreviousPairs previous);

  const WatchEvents& events_;
  const size_t first_;
  const size_t count_;
  const Header header_;
  const FindPair find_pair_;
  const Thresholds& thresholds_;
  Bodies bodies_[2];   // without and with previous pairs
  std::string built_;  // buffer for build(), kept to reuse its memory
  struct Previous {
    bool known = false, has_failed = false;
    std::string encoded;
  };
  std::vector<Previous> previous_;  // by event index - first_
};

}  // namespace holdfast::watch
