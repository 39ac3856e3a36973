#include "watch/watch_events.h"

#include <algorithm>
#include <cstring>
#include <utility>

#include "base/coverage_probe.h"
#include "base/wire.h"
#include "mvcc/key_index.h"

namespace holdfast::watch {

namespace {

// Field tags of WatchResponse, Event and KeyValue.
constexpr char kEventTag = 11 << 3 | 2;
constexpr char kTypeTag = 1 << 3 | 0, kPairTag = 2 << 3 | 2;
constexpr char kKeyTag = 1 << 3 | 2, kModRevisionTag = 3 << 3 | 0;
// Maximum size of an event without its key or its pair.
constexpr size_t kFramingBytesMax = 6 + 4 * wire::kVarintBytesMax;
constexpr size_t kBytesMin = 1024;
// The pool keeps at most 1 MiB. Usually a batch has a few hundred puts, and two are in use: one being written and one
// being read.
constexpr size_t kSpares = 4;
constexpr size_t kSpareBytesMax = 256 * 1024;

constexpr uint32_t kPrevKvField = 3;  // of Event

size_t bytes_field_size(size_t size) { return 1 + wire::varint_size(size) + size; }

}  // namespace

char* WatchEvents::space_for(size_t bytes) {
  if (size_ + bytes > capacity_) {
    const size_t capacity = std::max({capacity_ * 2, size_ + bytes, kBytesMin});
    std::unique_ptr<char[]> grown(new char[capacity]);
    if (size_ != 0) std::memcpy(grown.get(), bytes_.get(), size_);
    bytes_ = std::move(grown);
    capacity_ = capacity;
  }
  return bytes_.get() + size_;
}

void WatchEvents::clear() {
  size_ = 0;
  events_.clear();
  revisions_.clear();
}

void WatchEvents::add(const mvcc::Change& change, std::string_view previous) {
  const Revision revision(change.revision.main);
  if (revisions_.empty() || revisions_.back().revision != revision) revisions_.push_back({revision, events_.size(), 0});
  ++revisions_.back().count;

  const std::string_view key = change.pair.key;
  const std::string_view encoded = change.pair.encoded;
  Event event{.body = 0,
              .body_size = 0,
              .key_size = static_cast<uint32_t>(key.size()),
              .key_offset = 0,
              .revision = static_cast<uint32_t>(revisions_.size() - 1),
              .deleted = change.deleted,
              .created = !change.deleted && change.pair.create_revision == revision,
              .frame_size = 0};
  const size_t previous_size = previous.empty() ? 0 : bytes_field_size(previous.size());
  char* const frame = space_for(kFramingBytesMax + previous_size + (change.deleted ? key.size() : encoded.size()));
  char* begin = frame;
  char* end = frame;
  // Writes the event's tag and length. Must be called first, with the size of the body.
  const auto begin_body = [&](size_t size) {
    *end++ = kEventTag;
    begin = end = wire::write_varint(end, size + previous_size);
  };
  const auto append = [&end](std::string_view bytes) {
    std::memcpy(end, bytes.data(), bytes.size());
    end += bytes.size();
  };
  if (change.deleted) {
    // The stored record of a delete lacks mod_revision.
    const auto mod_revision = static_cast<uint64_t>(revision.value);
    const size_t pair_size = 1 + wire::varint_size(key.size()) + key.size() + 1 + wire::varint_size(mod_revision);
    begin_body(3 + wire::varint_size(pair_size) + pair_size);
    *end++ = kTypeTag;
    *end++ = 1;
    *end++ = kPairTag;
    end = wire::write_varint(end, pair_size);
    *end++ = kKeyTag;
    end = wire::write_varint(end, key.size());
    event.key_offset = static_cast<uint32_t>(end - begin);
    append(key);
    *end++ = kModRevisionTag;
    end = wire::write_varint(end, mod_revision);
  } else {
    begin_body(1 + wire::varint_size(encoded.size()) + encoded.size());
    *end++ = kPairTag;
    end = wire::write_varint(end, encoded.size());
    // The pair's views point into `encoded`.
    event.key_offset = static_cast<uint32_t>((end - begin) + (key.data() - encoded.data()));
    append(encoded);
  }
  if (!previous.empty()) {
    *end++ = kPrevKvField << 3 | 2;
    end = wire::write_varint(end, previous.size());
    append(previous);
  }
  event.body = size_ + static_cast<size_t>(begin - frame);
  event.body_size = static_cast<uint32_t>(end - begin);
  event.frame_size = static_cast<uint8_t>(begin - frame);
  size_ += static_cast<size_t>(end - frame);
  events_.push_back(event);
}

void WatchEvents::append_to(std::string& out, size_t i, std::string_view previous) const {
  if (previous.empty()) {
    out.append(framed(i, i));
    return;
  }
  wire::Writer writer(out);
  writer.begin_bytes(watch_field::kEvents, events_[i].body_size + bytes_field_size(previous.size()));
  out.append(body(events_[i]));
  writer.put_bytes(kPrevKvField, previous);
}

// --- index ---

EventsByKey::EventsByKey(const WatchEvents& events, size_t first, size_t count) : events_(events) {
  for (size_t i = first; i < first + count; ++i)
    (events[i].deleted ? deletes_ : puts_).push_back(static_cast<uint32_t>(i));
  const auto by_key = [this](uint32_t a, uint32_t b) { return key_of(a) < key_of(b); };
  // The largest revisions delete a range or a lease, and are sorted already.
  for (std::vector<uint32_t>* list : {&puts_, &deletes_})
    if (!std::ranges::is_sorted(*list, by_key)) std::ranges::stable_sort(*list, by_key);
}

std::span<const uint32_t> EventsByKey::find(std::span<const uint32_t> sorted, std::string_view key,
                                            std::string_view end) const {
  const auto first = std::ranges::partition_point(sorted, [&](uint32_t event) { return key_of(event) < key; });
  return {first, std::partition_point(first, sorted.end(), [&](uint32_t event) {
            return end.empty() ? key_of(event) == key : mvcc::before_end(key_of(event), end);
          })};
}

// --- pool ---

std::shared_ptr<WatchEvents> WatchEventsPool::take() {
  std::unique_ptr<WatchEvents> events;
  {
    MutexLock lock(mutex_);
    if (!free_.empty()) {
      events = std::move(free_.back());
      free_.pop_back();
    }
  }
  if (events == nullptr) events = std::make_unique<WatchEvents>();
  // Shared by the writer and the readers. Every batch in use also shares the pool.
  return {events.release(),
          [pool = shared_from_this()](WatchEvents* e) { pool->give_back(std::unique_ptr<WatchEvents>(e)); }};
}

void WatchEventsPool::give_back(std::unique_ptr<WatchEvents> events) {
  if (events->capacity_bytes() > kSpareBytesMax) return;
  events->clear();
  MutexLock lock(mutex_);
  if (free_.size() < kSpares) free_.push_back(std::move(events));
}

WatchResponses::WatchResponses(const WatchEvents& events, size_t first, size_t count, Header header, FindPair find_pair,
                               const Thresholds& thresholds)
    : events_(events),
      first_(first),
      count_(count),
      header_(header),
      find_pair_(std::move(find_pair)),
      thresholds_(thresholds) {}

const std::string& WatchResponses::previous_of(uint32_t event) {
  if (previous_.empty()) previous_.resize(count_);
  Previous& previous = previous_[event - first_];
  if (previous.known) return previous.encoded;
  previous.known = true;
  if (!events_[event].created) {
    // The previous pair is the one at the revision before.
    const Revision at = events_.revision_of(event) - 1;
    absl::StatusOr<std::string> found = find_pair_(events_.key(events_[event]), at);
    previous.has_failed = !found.ok();
    previous.encoded = std::move(found).value_or("");
  }
  return previous.encoded;
}

size_t WatchResponses::framed_size(uint32_t event, PreviousPairs previous) {
  size_t size = events_[event].body_size;
  if (previous == PreviousPairs::yes)
    if (const std::string& pair = previous_of(event); !pair.empty()) size += bytes_field_size(pair.size());
  return bytes_field_size(size);
}

bool WatchResponses::can_build(std::span<const uint32_t> list, PreviousPairs previous) {
  const size_t bytes_max = thresholds_.watch_response_bytes * (previous == PreviousPairs::yes ? 1 : 3);
  if (previous == PreviousPairs::no && events_.memory_bytes() <= bytes_max) return true;
  size_t bytes = 0;
  return std::ranges::all_of(list, [&](uint32_t event) {
    bytes += framed_size(event, previous);
    return (bytes <= bytes_max || list.size() == 1) &&
           (previous == PreviousPairs::no || !previous_[event - first_].has_failed);
  });
}

void WatchResponses::append_event(std::string& out, uint32_t event, PreviousPairs previous) {
  events_.append_to(out, event, previous == PreviousPairs::yes ? previous_of(event) : std::string_view());
}

SharedBytes WatchResponses::build(std::span<const uint32_t> list, PreviousPairs previous) {
  built_.clear();
  header_(built_, list);
  if (previous == PreviousPairs::no && list.back() - list.front() + 1 == list.size())
    return SharedBytes::concat(built_, events_.framed(list.front(), list.back()));
  for (const uint32_t event : list) append_event(built_, event, previous);
  return SharedBytes(built_);
}

SharedBytes WatchResponses::body(std::span<const uint32_t> list, PreviousPairs previous) {
  Bodies& bodies = bodies_[previous == PreviousPairs::yes];
  if (list.size() == 1) {
    if (bodies.of_one.empty()) bodies.of_one.resize(count_);
    SharedBytes& known = bodies.of_one[list[0] - first_];
    if (known.is_nil()) known = build(list, previous);
    return known;
  }
  std::vector<uint32_t> key(list.begin(), list.end());
  if (const auto found = bodies.of_many.find(key); found != bodies.of_many.end()) return found->second;
  SharedBytes made = build(list, previous);
  if (bodies.of_many.size() < thresholds_.watch_cached_lists) {
    bodies.of_many.emplace(std::move(key), made);
  } else {
    coverage_probe<"watch.watch_response_cache_full">();
  }
  return made;
}

void WatchResponses::fragments(std::span<const uint32_t> list, PreviousPairs previous, size_t id_size, size_t bytes_max,
                               absl::FunctionRef<void(SharedBytes)> send) {
  std::string header;
  header_(header, list);
  size_t at = 0;
  while (at < list.size()) {
    const size_t first = at;
    size_t size = id_size + header.size() + kMoreFragments.size();
    std::string events;
    while (at < list.size()) {
      size += framed_size(list[at], previous);
      if (at > first && size >= bytes_max) break;
      append_event(events, list[at], previous);
      ++at;
    }
    const std::string_view more = at < list.size() ? kMoreFragments : std::string_view();
    send(SharedBytes::concat(header, more, events));
  }
}

}  // namespace holdfast::watch
