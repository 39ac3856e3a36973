// Decodes the streams between peers. The result must not depend on how the bytes are split, and at most one frame may
// be buffered. After a first byte of 128 or more, the input is instead the body or the headers of another peer message.
#include <cstddef>
#include <cstdint>
#include <string_view>
#include <vector>

#include "absl/strings/str_split.h"
#include "api/etcd_rules.h"
#include "base/check.h"
#include "peer/dialer.h"
#include "peer/headers.h"
#include "peer/lease_forwarder.h"
#include "peer/peer_endpoints.h"
#include "peer/peer_status.h"
#include "peer/remote_calls.h"
#include "peer/stream_codec.h"

using namespace holdfast;  // NOLINT(google-build-using-namespace)

namespace {

template <class Decoder>
void cut(Decoder whole, Decoder pieces, std::string_view bytes, size_t piece) {
  std::vector<raft::Message> at_once, bit_by_bit;
  const bool understood = whole.feed(bytes, at_once).ok();
  bool still = true;
  for (size_t at = 0; still && at < bytes.size(); at += piece)
    still = pieces.feed(bytes.substr(at, piece), bit_by_bit).ok();
  CHECK(understood == still);
  CHECK(at_once == bit_by_bit);
  CHECK(whole.held_bytes() <= bytes.size());
}

void check_bodies(std::string_view bytes) {
  using namespace peer;
  if (const auto id = decode_renew_request(bytes)) CHECK(decode_renew_request(encode_renew_request(*id)) == id);
  if (const auto renewed = decode_renew_response(bytes))
    CHECK(decode_renew_response(encode_renew_response(renewed->id, renewed->ttl)).value().ttl == renewed->ttl);
  if (const auto request = decode_lookup_request(bytes))
    CHECK(decode_lookup_request(encode_lookup_request(*request)).value().id == request->id);
  if (const auto found = decode_lookup_response(bytes))
    CHECK(decode_lookup_response(encode_lookup_response(found->id, found->info)).value().id == found->id);
  if (const auto revision = parse_hash_request(bytes))
    CHECK(parse_hash_request(hash_request_json(*revision)) == revision);
  if (const auto hash = parse_hash_response(bytes)) CHECK(parse_hash_response(hash_response_json(*hash)).has_value());
  if (const auto time = parse_health(bytes); time > 0) CHECK(parse_health(health_json(*time)) == time);
  parse_versions(bytes);
}

// Each line is the value of one header.
void check_headers(const std::string& text) {
  const peer::Identity self{MemberId(1), ClusterId(2), {"http://a:1"}};
  http::HttpRequest request{.fields = peer::introduction(self)};
  const std::vector<std::string> values = absl::StrSplit(text, absl::MaxSplits('\n', 5));
  request.fields.resize(values.size());
  for (size_t i = 0; i < values.size(); ++i) request.fields[i].second = values[i];
  NullLogger log;
  CHECK(peer::refusal(request, self, log) || request.field("X-Etcd-Cluster-Id") == "2");
  peer::parse_incarnation(request.field(peer::kIncarnationField));
  api::parse_release(request.field("X-Server-Version").value_or(""));
  if (const auto sender = peer::introduced(request))
    for (const std::string& url : sender->peer_urls) peer::parse_address(url);
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  if (size == 0) return 0;
  const size_t piece = 1 + data[0] % 32;
  const std::string_view bytes(reinterpret_cast<const char*>(data) + 1, size - 1);
  if (data[0] >= 128) {
    data[0] % 2 == 0 ? check_bodies(bytes) : check_headers(std::string(bytes));
    return 0;
  }
  cut(peer::MessageDecoder(), peer::MessageDecoder(), bytes, piece);
  cut(peer::MsgAppDecoder(MemberId(1), MemberId(2)), peer::MsgAppDecoder(MemberId(1), MemberId(2)), bytes, piece);
  return 0;
}
