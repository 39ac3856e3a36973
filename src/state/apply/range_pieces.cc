#include "apply/range_pieces.h"

#include <algorithm>
#include <deque>
#include <limits>
#include <map>
#include <optional>
#include <queue>
#include <utility>

#include "absl/container/flat_hash_map.h"
#include "apply/range.h"
#include "apply/serialize.h"
#include "backend/compression.h"
#include "base/check.h"
#include "base/coverage_probe.h"
#include "base/errors.h"
#include "base/wire.h"
#include "mvcc/pin.h"
#include "rpc.pb.h"

namespace holdfast::apply {

void append_pair(std::string& out, uint32_t field, const mvcc::KeyValueView& pair) {
  wire::Writer writer(out);
  // Otherwise the few bytes that follow a large pair would copy it again.
  constexpr size_t kOtherFieldsBytes = 32;
  if (pair.encoded.size() > out.capacity()) out.reserve(out.size() + pair.encoded.size() + kOtherFieldsBytes);
  if (!pair.encoded.empty()) return writer.put_bytes(field, pair.encoded);
  const size_t size = mvcc::encoded_size(pair);
  writer.begin_bytes(field, size);
  const size_t at = out.size();
  out.resize(at + size);
  mvcc::encode(pair, out.data() + at);
}

namespace {

namespace pb = etcdserverpb;
using mvcc::KeyValueView;
using mvcc::Pin;
using mvcc::RevisionPair;

size_t pair_field_size(const KeyValueView& pair) {
  const size_t size = pair.encoded.empty() ? mvcc::encoded_size(pair) : pair.encoded.size();
  return 1 + wire::varint_size(size) + size;
}

// A list of records is a string with two varints for each.
void append_record(std::string& list, RevisionPair record) {
  wire::Writer writer(list);
  writer.varint(static_cast<uint64_t>(record.main));
  writer.varint(static_cast<uint64_t>(record.sub));
}

RevisionPair consume_record(std::string_view& list) {
  uint64_t main = 0, sub = 0;
  CHECK(wire::consume_varint(list, main) && wire::consume_varint(list, sub));
  return {static_cast<int64_t>(main), static_cast<int64_t>(sub)};
}

// Sorts records as a request says, and keeps the first `limit`. Equal ones stay in the order of add().
class RecordSorter {
 public:
  RecordSorter(const api::RangeView& request, Pin::Reader& reader, limits::StopToken* stop)
      : request_(request),
        reader_(reader),
        stop_(stop),
        surplus_(static_cast<int64_t>(reader.thresholds().sort_surplus_pairs)) {}

  // If the target is the value, the reader must not release its records.
  void add(const KeyValueView& pair, RevisionPair record) {
    Entry entry{
        {.number = number_of(pair)}, static_cast<uint32_t>(pair.value.size()), static_cast<uint32_t>(list_.size())};
    if (request_.sort_target == pb::RangeRequest::VALUE) entry.value = pair.value.data();
    has_compressed_ |= request_.sort_target == pb::RangeRequest::VALUE && backend::is_compressible(pair.encoded);
    entries_.push_back(entry);
    append_record(list_, record);
    ++added_;
    if (request_.limit > 0 && (std::ssize(entries_) - surplus_) / 2 > request_.limit) sort_and_limit();
  }
  std::string take_list() {
    sort_and_limit();
    return std::move(list_);
  }

 private:
  // 16 bytes, because there is one for each pair.
  struct Entry {
    union {
      int64_t number;
      const char* value;
    };
    uint32_t value_size;
    uint32_t offset;  // in list_
  };

  int64_t number_of(const KeyValueView& pair) const {
    if (request_.sort_target == pb::RangeRequest::VERSION) return pair.version;
    if (request_.sort_target == pb::RangeRequest::CREATE) return pair.create_revision.value;
    if (request_.sort_target == pb::RangeRequest::MOD) return pair.mod_revision.value;
    return added_;  // keys are added in order
  }
  bool is_before(const Entry& a, const Entry& b) const {
    const auto order = request_.sort_target == pb::RangeRequest::VALUE
                           ? std::string_view(a.value, a.value_size) <=> std::string_view(b.value, b.value_size)
                           : a.number <=> b.number;
    if (std::is_eq(order)) return a.offset < b.offset;
    return std::is_gt(order) == (request_.sort_order == pb::RangeRequest::DESCEND);
  }
  // Reads the entry's value again, into `copy` if the reader won't keep it. After a failure, the value is empty.
  void load(Entry& entry, std::string& copy) {
    std::string_view record = std::string_view(list_).substr(entry.offset);
    const bool has_stopped = stop_.step(1 + entry.value_size / mvcc::kBytesPerStep);
    const KeyValueView pair = has_stopped ? KeyValueView() : reader_.get(consume_record(record));
    entry.value = backend::is_compressible(pair.encoded) ? copy.assign(pair.value).data() : pair.value.data();
    entry.value_size = static_cast<uint32_t>(pair.value.size());
  }
  // Copies of all compressed values could fill the memory. So it sorts runs of them, and merges those.
  void merge_sort() {
    struct Run {
      std::deque<Entry>::iterator next, end;
      std::string copy = {};  // of the next value
    };
    const size_t run_bytes = 16 * reader_.thresholds().response_copied_bytes;
    std::deque<Run> runs;
    const auto is_later = [this](const Run* a, const Run* b) { return is_before(*b->next, *a->next); };
    std::priority_queue<Run*, std::vector<Run*>, decltype(is_later)> heads(is_later);
    const auto add_head = [&](Run& run) { load(*run.next, run.copy), heads.push(&run); };
    for (auto begin = entries_.begin(), end = begin; begin != entries_.end(); begin = end) {
      std::deque<std::string> copies;
      for (size_t bytes = 0; end != entries_.end() && bytes <= run_bytes;
           bytes += sizeof(std::string) + copies.back().size())
        load(*end++, copies.emplace_back());
      std::sort(begin, end, [this](const Entry& a, const Entry& b) { return is_before(a, b); });
      add_head(runs.emplace_back(Run{begin, end}));
    }
    std::deque<Entry> merged;
    while (!heads.empty()) {
      Run& run = *heads.top();
      heads.pop();
      merged.push_back(*run.next++);
      if (run.next != run.end) add_head(run);
    }
    entries_ = std::move(merged);
  }
  void sort_and_limit() {
    if (has_compressed_)
      merge_sort();
    else
      std::sort(entries_.begin(), entries_.end(), [this](const Entry& a, const Entry& b) { return is_before(a, b); });
    if (request_.limit > 0 && std::ssize(entries_) > request_.limit)
      entries_.resize(static_cast<size_t>(request_.limit));
    std::string sorted;
    sorted.reserve(list_.size());
    for (Entry& entry : entries_) {
      std::string_view record = std::string_view(list_).substr(entry.offset);
      entry.offset = static_cast<uint32_t>(sorted.size());
      append_record(sorted, consume_record(record));
    }
    list_ = std::move(sorted);
  }

  const api::RangeView& request_;
  Pin::Reader& reader_;
  limits::StopToken stop_;
  bool has_compressed_ = false;  // then Entry::value is valid only after load()
  const int64_t surplus_;
  std::deque<Entry> entries_;  // a vector would need twice the memory to grow
  std::string list_;
  int64_t added_ = 0;
};

// The pairs of a range. It finds them again by scanning the index or, where that is impossible, in a list of records.
// For a compaction, it lists all its records, and copies only those that the compaction deletes.
class RangePieces final : public mvcc::PinnedPieces {
 public:
  RangePieces(mvcc::TxnRead& txn, const api::RangeView& request, uint32_t field)
      : request_(request),
        field_(field),
        at_(request.revision > 0 ? Revision(request.revision) : txn.result_revision()),
        pin_(txn.pin(std::min(at_, txn.revision()))),
        // Later changes of an open transaction get the same revision, so a second scan would see them.
        listed_(!request.has_default_order() || at_ > txn.revision()),
        from_(request.key),
        end_(request.range_end) {
    request_.bytes = request_.key = request_.range_end = {};
  }

  // Must be called once, before the transaction continues. Errors: those of `stop`, and corruption.
  absl::Status select(limits::StopToken* stop, SelectedPairs& selected);

  Pin& pin() { return *pin_; }
  size_t size() const override { return left_; }
  size_t memory_bytes() const override { return sizeof *this + from_.size() + end_.size() + list_.size(); }
  bool save(Revision at, limits::MemoryBudget& memory) override;

 private:
  absl::Status produce(std::string& out) override;
  bool scan_keys(Pin::Reader& reader, std::string& from, Pin::Reader::KeyVisitor visit) const {
    return reader.scan_keys(from, end_, at_, visit, oldest_match(request_));
  }
  // Appends the next pair of the list.
  void append_listed(Pin::Reader& reader, std::string& out);
  // The two steps of save(). They return false if there is no memory.
  bool list_some(Pin::Reader& reader);
  bool copy_some(Pin::Reader& reader);
  // Returns the record at `offset` in the list, and advances `offset`.
  RevisionPair next_record(size_t& offset) const {
    std::string_view rest = std::string_view(list_).substr(offset);
    const RevisionPair record = consume_record(rest);
    offset = list_.size() - rest.size();
    return record;
  }
  // Returns a pair as it appears in the response (KV-07).
  KeyValueView pair_for_response(Pin::Reader& reader, RevisionPair record) const {
    KeyValueView pair = reader.get(record);
    if (request_.keys_only) pair.value = pair.encoded = {};
    return pair;
  }
  KeyValueView pair_for_response(Pin::Reader& reader, const KeyValueView& indexed, RevisionPair record) const {
    return request_.keys_only && indexed.lease != mvcc::kSomeLease ? indexed : pair_for_response(reader, record);
  }

  api::RangeView request_;  // without its strings
  const uint32_t field_;
  const Revision at_;
  const std::shared_ptr<Pin> pin_;  // shared with the store
  const bool listed_;
  std::string from_;
  const std::string end_;
  std::string list_;
  size_t read_ = 0;       // offset in list_
  int64_t unlisted_ = 0;  // pairs that follow those of the list, starting at from_
  size_t left_ = 0;

  Revision saving_for_;
  size_t checked_ = 0;  // offset in list_; the records before it survive the compaction at saving_for_
  std::map<size_t, std::string> copies_;  // encoded fields, by their offsets in list_
  std::optional<limits::MemoryBudget::Reservation> reserved_;
};

absl::Status RangePieces::select(limits::StopToken* stop, SelectedPairs& selected) {
  const bool sorted = !request_.has_default_order();
  const bool by_value = request_.sort_target == pb::RangeRequest::VALUE;
  const auto or_all = [](int64_t limit) { return limit > 0 ? limit : std::numeric_limits<int64_t>::max(); };
  const int64_t taken_max = or_all(sorted ? fetch_limit(request_) : request_.limit);
  // Reading the records in sorted order is slow. If all of them are returned, their sizes can be added up before.
  const bool measures_early = request_.limit <= 0 && !request_.keys_only;
  bool going = true;
  const auto step = [&](size_t steps) {
    going = stop == nullptr || !stop->step(steps);
    return going;
  };
  Pin::Reader reader(*pin_);
  if (sorted ? by_value || measures_early : !request_.keys_only) reader.expect_records(taken_max);
  RecordSorter sorter(request_, reader, stop);
  int64_t passed = 0, skipped = 0;
  const auto take = [&](const KeyValueView& indexed, RevisionPair record) {
    if (!passes_filters(request_, indexed)) return ++skipped % mvcc::kSkippedKeysPerStep != 0 || step(1);
    if (++passed > taken_max) return false;
    if (sorted) {
      const KeyValueView pair = by_value || measures_early ? reader.get(record) : indexed;
      if (measures_early) left_ += pair_field_size(pair);
      sorter.add(pair, record);
      return step(1 + pair.value.size() / mvcc::kBytesPerStep);
    }
    left_ += pair_field_size(pair_for_response(reader, indexed, record));
    if (listed_) append_record(list_, record);
    if (!listed_) ++unlisted_;
    return step(1);
  };
  selected.count = reader.count_keys(from_, end_, at_, stop);
  std::string from = takes_last_keys(request_) ? reader.start_of_last(from_, end_, at_, taken_max, stop) : from_;
  while (step(1) && scan_keys(reader, from, take) && passed <= taken_max)
    if (!by_value) reader.release_records();
  if (sorted && going) {
    coverage_probe<"apply.sorted_range_in_pieces">();
    list_ = sorter.take_list();
    step(1);  // a sorter that was stopped leaves a wrong order
    for (std::string_view rest = list_; !measures_early && !rest.empty() && step(1);)
      left_ += pair_field_size(pair_for_response(reader, consume_record(rest)));
  }
  if (listed_ && !sorted) coverage_probe<"apply.pieces_with_own_changes">();
  selected.more = passed > or_all(request_.limit);
  return going ? reader.status() : stop->status();
}

absl::Status RangePieces::produce(std::string& out) {
  Pin::Reader reader(*pin_);
  RETURN_IF_ERROR(reader.status());
  const size_t end = out.size() + left_;
  const size_t full = std::min(end, out.size() + reader.thresholds().piece_bytes);
  bool more = true;
  if (read_ < list_.size()) {
    for (size_t i = 0; i < reader.thresholds().index_step_keys && out.size() < full && read_ < list_.size(); ++i)
      append_listed(reader, out);
  } else {
    more = unlisted_ > 0 && scan_keys(reader, from_, [&](const KeyValueView& indexed, RevisionPair record) {
             if (out.size() >= full) return false;
             if (!passes_filters(request_, indexed)) return true;
             append_pair(out, field_, pair_for_response(reader, indexed, record));
             unlisted_ -= 1;
             return true;
           });
  }
  RETURN_IF_ERROR(reader.status());
  if (out.size() > end || (out.size() < end && !more)) return response_has_changed();
  left_ = end - out.size();
  return absl::OkStatus();
}

// Including its node in the map.
size_t copy_bytes(const std::string& copy) { return copy.size() + 96; }

void RangePieces::append_listed(Pin::Reader& reader, std::string& out) {
  const auto copy = copies_.extract(read_);
  const RevisionPair record = next_record(read_);
  if (!copy) return append_pair(out, field_, pair_for_response(reader, record));
  out.append(copy.mapped());
  if (reserved_) reserved_->release(copy_bytes(copy.mapped()));
}

bool RangePieces::save(Revision at, limits::MemoryBudget& memory) {
  Pin::Reader reader(*pin_, Pin::Reader::For::saving);
  if (!reader.status().ok() || pin_->revision() >= at) return false;
  if (!reserved_) reserved_.emplace(memory);
  checked_ = std::exchange(saving_for_, at) == at ? std::max(checked_, read_) : read_;
  if (unlisted_ > 0) return list_some(reader);
  if (checked_ < list_.size()) return copy_some(reader);
  pin_->advance(at);
  return true;
}

bool RangePieces::list_some(Pin::Reader& reader) {
  std::string from = from_, records;
  int64_t unlisted = unlisted_;
  const bool more = scan_keys(reader, from, [&](const KeyValueView& indexed, RevisionPair record) {
    if (passes_filters(request_, indexed)) {
      append_record(records, record);
      --unlisted;
    }
    return unlisted > 0;
  });
  if (!reserved_ || !reserved_->try_add(2 * records.size())) return false;  // a string doubles its capacity
  list_.append(records);
  from_ = std::move(from);
  unlisted_ = more ? unlisted : 0;
  return true;
}

bool RangePieces::copy_some(Pin::Reader& reader) {
  const Thresholds& thresholds = reader.thresholds();
  size_t copied = 0;
  for (size_t i = 0; i < thresholds.index_step_keys && copied < thresholds.piece_bytes && checked_ < list_.size();
       ++i) {
    size_t next = checked_;
    const RevisionPair record = next_record(next);
    if (!copies_.contains(checked_)) {
      const KeyValueView pair = pair_for_response(reader, record);
      if (!reader.status().ok()) return false;
      if (reader.find(pair.key, saving_for_) != record) {
        std::string copy;
        append_pair(copy, field_, pair);
        if (!reserved_ || !reserved_->try_add(copy_bytes(copy))) return i > 0;
        copied += copy.size();
        copies_.emplace(checked_, std::move(copy));
      }
    }
    checked_ = next;
  }
  return true;
}

// Inserts pairs into the serialized messages that lack them. Fields stay in the order of their numbers.
class PairInserter {
 public:
  explicit PairInserter(DeferredPairsList& left_out) {
    for (DeferredPairs& each : left_out) by_message_[each.message] = &each;
  }

  // `bytes` is the serialized `message`. Returns null if nothing was left out of it.
  std::unique_ptr<Pieces> complete(const google::protobuf::MessageLite& message, std::string_view bytes) {
    if (const auto* txn = dynamic_cast<const pb::TxnResponse*>(&message)) return complete_txn(*txn, bytes);
    const auto found = by_message_.find(&message);
    if (found == by_message_.end()) return nullptr;
    std::string_view behind = bytes;
    wire::Reader reader(bytes);
    for (wire::Field field; reader.next(field) && field.number < found->second->field;) behind = reader.rest();
    auto joined = std::make_unique<JoinedPieces>();
    joined->append(std::string(bytes.substr(0, bytes.size() - behind.size())));
    joined->append(std::move(found->second->pairs));
    joined->append(std::string(behind));
    return joined;
  }

 private:
  static const google::protobuf::MessageLite& response_in(const pb::ResponseOp& operation) {
    if (operation.has_response_range()) return operation.response_range();
    if (operation.has_response_put()) return operation.response_put();
    if (operation.has_response_delete_range()) return operation.response_delete_range();
    return operation.response_txn();
  }

  std::unique_ptr<Pieces> complete_txn(const pb::TxnResponse& txn, std::string_view bytes) {
    auto joined = std::make_unique<JoinedPieces>();
    const char* unchanged = bytes.data();  // the first byte that isn't in `joined`
    auto operation = txn.responses().begin();
    wire::Reader reader(bytes);
    wire::Field field, response;
    for (const char* begin = bytes.data(); reader.next(field); begin = reader.rest().data()) {
      if (field.number != pb::TxnResponse::kResponsesFieldNumber) continue;
      const auto& message = response_in(*operation++);
      std::unique_ptr<Pieces> inner =
          wire::Reader(field.bytes).next(response) ? complete(message, response.bytes) : nullptr;
      if (inner == nullptr) continue;
      std::string before(unchanged, begin);
      wire::Writer writer(before);
      writer.begin_bytes(field.number, 1 + wire::varint_size(inner->size()) + inner->size());
      writer.begin_bytes(response.number, inner->size());
      joined->append(std::move(before));
      joined->append(std::move(inner));
      unchanged = reader.rest().data();
    }
    if (joined->size() == 0) return nullptr;
    joined->append(std::string(unchanged, bytes.data() + bytes.size()));
    return joined;
  }

  absl::flat_hash_map<const google::protobuf::MessageLite*, DeferredPairs*> by_message_;
};

}  // namespace

absl::StatusOr<SelectedPairs> select_pairs(mvcc::TxnRead& txn, const api::RangeView& request, uint32_t field,
                                           limits::StopToken* stop) {
  auto pairs = std::make_unique<RangePieces>(txn, request, field);
  SelectedPairs selected;
  RETURN_IF_ERROR(pairs->select(stop, selected));
  Pin& pin = pairs->pin();
  selected.pairs = pin.protect(std::move(pairs));
  return selected;
}

absl::StatusOr<api::EncodedResponse> serialize_response(const google::protobuf::MessageLite& response,
                                                        DeferredPairsList left_out) {
  absl::StatusOr<std::string> bytes = serialize(response);
  if (!bytes.ok()) return bytes.status();
  api::EncodedResponse reply{*std::move(bytes)};
  if (left_out.empty()) return reply;
  reply.pieces = PairInserter(left_out).complete(response, reply.bytes);
  CHECK(reply.pieces != nullptr, "the pairs belong to another response");
  if (reply.size() > kMessageBytesMax) return response_too_large(reply.size());
  return reply;
}

}  // namespace holdfast::apply
