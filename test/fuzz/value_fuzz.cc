// Decodes a stored value as the console, `holdfastctl undo` and the client library do, or parses the rules for
// prefixes. The first byte selects the parser.
#include "base/check.h"
#include "base/kubernetes_magic.h"
#include "base/text.h"
#include "base/wire.h"
#include "client/async_naming.h"
#include "fmt/format.h"
#include "kubernetes/kubernetes_object.h"
#include "kubernetes/value_text.h"
#include "limits/prefix_rules.h"
#include "limits/write_room.h"

namespace {

using namespace holdfast;

// Replaces each "(content)" with the content's length and the content. So a mutation inside a nested protobuf message
// leaves the messages around it valid.
std::string with_lengths(std::string_view bytes) {
  std::string out;
  std::vector<size_t> starts;
  for (const char c : bytes) {
    if (c == '(') {
      starts.push_back(out.size());
    } else if (c == ')' && !starts.empty()) {
      std::string length;
      wire::Writer(length).varint(out.size() - starts.back());
      out.insert(starts.back(), length);
      starts.pop_back();
    } else {
      out += c;
    }
  }
  return out;
}

void check_text(std::string_view value) {
  const kubernetes::DecodedValue decoded = kubernetes::decode_value("", value, kubernetes::Secrets::hidden, 1000);
  CHECK(decoded.text.size() < 1100 && (decoded.kind != "v1 Secret" || decoded.text.empty()));
  for (std::string_view text : {std::string_view(decoded.kind), {decoded.text}})
    for (; !text.empty(); text.remove_prefix(utf8_length(text)))
      CHECK(utf8_length(text) != 0 && (static_cast<uint8_t>(text[0]) >= ' ' || text[0] == '\n' || text[0] == '\t'));
}

void check_object(std::string_view value) {
  for (const int64_t bytes : {100, 100'000})
    limits::classify({value, value, 100, bytes}, [](std::string_view) { return true; });
  const kubernetes::ObjectMeta meta = kubernetes::parse_meta(value);
  if (!kubernetes::is_protobuf_object(value)) return;
  const std::string orphan = kubernetes::without_owners(value);
  CHECK(kubernetes::parse_meta(orphan).owners.empty());
  const kubernetes::ObjectMeta adopted = kubernetes::parse_meta(kubernetes::with_owners_of(orphan, value));
  CHECK(adopted.uid == meta.uid && adopted.owners.size() >= meta.owners.size());
  kubernetes::volume_of_claim(value);
  kubernetes::parse_volume(value);
  kubernetes::allocations_of(value);
  kubernetes::with_node_port(value, 30080);
}

void check_rules(std::string_view text) {
  const auto rules = limits::PrefixRules::parse(text);
  if (!rules.ok()) return;
  for (const limits::PrefixRule& rule : rules->all()) {
    CHECK(rule.parts.size() != 1 || rules->find(rule.parts[0]) == &rule);
    CHECK(!rules->match(fmt::to_string(fmt::join(rule.parts, "a/"))).empty());
    rules->reserved_below(rule.parts[0]);
  }
}

void check_endpoint(std::string_view value) {
  const auto endpoint = client::decode_endpoint(value);
  if (!endpoint) return;
  const auto again = client::decode_endpoint(client::encode_endpoint(*endpoint).value());
  CHECK(again && again->address == endpoint->address && again->metadata == endpoint->metadata);
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  if (size == 0) return 0;
  const std::string_view bytes(reinterpret_cast<const char*>(data) + 1, size - 1);
  const int parser = data[0] % 6;
  if (parser == 0) check_text(bytes);
  if (parser == 1) check_text(std::string(kKubernetesProtobufMagic) + with_lengths(bytes));
  if (parser == 2) check_object(bytes);
  if (parser == 3) check_object(std::string(kKubernetesProtobufMagic) + with_lengths(bytes));
  if (parser == 4) check_rules(bytes);
  if (parser == 5) check_endpoint(bytes);
  return 0;
}
