// Parses requests and the entries made from them. Exactly the requests that Go's protobuf accepts must be accepted, and
// all parsers must read the same. The first byte selects the message.
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "api/checks.h"
#include "api/entry_references.h"
#include "api/go_protobuf.h"
#include "api/raft_request.h"
#include "api/request_views.h"
#include "api/txn_meaning.h"
#include "base/check.h"
#include "membership/v2_store.h"
#include "monitor/traffic.h"
#include "raft_internal.pb.h"

namespace {

namespace pb = etcdserverpb;
using namespace holdfast;

// Shorter than anything nested too deeply for protobuf's default.
constexpr size_t kShallowBytes = 100;

// Checks run on requests as they come; they must stand anything that can be parsed.
void check_fields(const pb::InternalRaftRequest& message) {
  if (api::check_txn_request(message.txn(), 128).ok()) (void)api::check_txn_meaning(message.txn());
  (void)api::find_overlaps(message.txn(), 1);
  (void)api::check_range_stream_request(api::view_of(message.range()));
  (void)api::check_put_request(api::view_of(message.put()));
}

// The message that Go reads; nothing if it refuses the bytes.
template <class Message>
std::optional<Message> as_go_reads(std::string_view bytes) {
  const google::protobuf::Descriptor& type = *Message::descriptor();
  if (api::find_wire_fault(bytes, type) != api::WireFault::none) return std::nullopt;
  const std::string known = api::without_unknown_fields(bytes, type);
  Message message, whole;
  CHECK(message.ParseFromString(known) || known.size() > kShallowBytes);  // protobuf's default depth is 100
  if (known.size() <= kShallowBytes) CHECK(api::is_canonical(api::canonical(bytes, type), type));
  if (whole.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()))) {
    whole.DiscardUnknownFields();
    CHECK(whole.SerializeAsString() == message.SerializeAsString());
  }
  return message;
}

void check_entry(std::string_view bytes) {
  api::ParsedRequest parsed;
  parsed.parse(bytes, /*may_be_old=*/false);  // a member reuses the object
  const bool understood = parsed.parse(bytes);
  CHECK(bytes.find(api::expected_key(bytes)) != std::string_view::npos);
  if (membership::parse_v2_request(bytes)) return;
  const auto message = as_go_reads<pb::InternalRaftRequest>(bytes);
  // Names that are no UTF-8 are no concern of the short way.
  if (!message) return;
  check_fields(*message);
  CHECK(understood == (message->id() != 0 || message->has_header()));
  if (!understood) return;
  (void)api::lease_references(parsed);
  CHECK(parsed.id() == (message->id() != 0 ? message->id() : message->header().id()));
  CHECK(parsed.caller().username == message->header().username());
  CHECK(parsed.caller().revision == message->header().auth_revision());
  if (parsed.command() != api::Command::put) return;
  CHECK(message->has_put());
  const api::PutView& put = parsed.put();
  const pb::PutRequest& wanted = message->put();
  CHECK(put.key == wanted.key() && put.value == wanted.value() && put.lease.value == wanted.lease());
  CHECK(put.prev_kv == wanted.prev_kv() && put.ignore_value == wanted.ignore_value() &&
        put.ignore_lease == wanted.ignore_lease());
}

void check_put(std::string_view bytes) {
  const auto message = as_go_reads<pb::PutRequest>(bytes);
  const auto view = api::parse_put(bytes);
  CHECK(view.has_value() == message.has_value());
  if (!view) return;
  CHECK(view->bytes == bytes && view->key == message->key() && view->value == message->value());
  CHECK(api::is_canonical(*view) == (message->ByteSizeLong() == bytes.size()));
  CHECK(view->lease.value == message->lease() && view->prev_kv == message->prev_kv());
  CHECK(view->ignore_value == message->ignore_value() && view->ignore_lease == message->ignore_lease());
}

void check_range(std::string_view bytes) {
  const auto message = as_go_reads<pb::RangeRequest>(bytes);
  const auto view = api::parse_range(bytes);
  CHECK(view.has_value() == message.has_value());
  if (!view) return;
  api::RangeView expected = api::view_of(*message);
  expected.bytes = bytes;
  CHECK(*view == expected);
}

// A request that the door lets in becomes an entry that every member reads as the same.
void check_spliced(std::string_view bytes) {
  const auto message = as_go_reads<pb::TxnRequest>(bytes);
  if (!message) return;
  const SharedBytes entry = api::internal_raft_request(7, {}, api::Command::txn, bytes);
  const auto read = as_go_reads<pb::InternalRaftRequest>(entry.view());
  CHECK(read && read->txn().SerializeAsString() == message->SerializeAsString());
  api::ParsedRequest parsed;
  CHECK(parsed.parse(entry.view()) && parsed.command() == api::Command::txn && parsed.id() == 7);
}

// The counts by prefix also read requests that were rejected as malformed.
void check_counted_keys(std::string_view bytes) {
  monitor::RequestKind kind{};
  for (const std::string_view key : {monitor::key_of_request(bytes), monitor::key_of_txn(bytes, kind)})
    CHECK(bytes.find(key) != std::string_view::npos && key.starts_with(monitor::prefix_of(key, 2)));
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  if (size == 0) return 0;
  const std::string_view bytes(reinterpret_cast<const char*>(data) + 1, size - 1);
  check_counted_keys(bytes);
  switch (data[0] % 6) {
    case 0:
      check_entry(bytes);
      break;
    case 1:
      check_put(bytes);
      break;
    case 2:
      check_range(bytes);
      break;
    case 3:
      check_spliced(bytes);
      break;
    case 4:
      (void)as_go_reads<pb::WatchRequest>(bytes);
      break;
    default:
      (void)as_go_reads<pb::MemberAddRequest>(bytes);
  }
  return 0;
}
