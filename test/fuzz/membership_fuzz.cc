// Parses what members before 3.7 send about the cluster: v2 requests, the JSON of a v2 store and the JSON of members.
// Whatever is accepted must stay the same when it is written and read again. The first byte selects the parser.
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

#include "base/check.h"
#include "membership/cluster.h"
#include "membership/v2_store.h"
#include "test/state/membership/v2_put.h"

namespace {

using namespace holdfast::membership;

void check_v2_request(std::string_view bytes) {
  const auto request = parse_v2_request(bytes);
  if (!request) return;
  const std::string again = to_v2_put(request->id, request->path, request->value);
  const auto read = parse_v2_request(again);
  CHECK(read && read->id == request->id && read->method == "PUT" && read->path == request->path &&
        read->value == request->value);
  if (const auto member = parse_v2_attributes_path(request->path))
    CHECK(parse_v2_attributes_path(v2_attributes_path(*member)) == member);
}

void check_member(std::string_view bytes) {
  const auto member = parse_member(bytes);
  if (!member) return;
  CHECK(parse_member(to_json(*member)) == member);
}

void check_context(std::string_view bytes) {
  const auto context = parse_conf_change_context(bytes);
  if (!context) return;
  CHECK(parse_conf_change_context(to_json(*context)) == context);
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  if (size == 0) return 0;
  const std::string_view bytes(reinterpret_cast<const char*>(data) + 1, size - 1);
  switch (data[0] % 5) {
    case 0:
      check_v2_request(bytes);
      break;
    case 1:
      check_member(bytes);
      break;
    case 2:
      check_context(bytes);
      break;
    case 3:
      (void)holds_v2_user_data(bytes);
      if (const auto cluster = from_v2_store_json(bytes, holdfast::ClusterId(1)))
        CHECK(from_v2_store_json(to_v2_store_json(*cluster), holdfast::ClusterId(1)).has_value());
      break;
    default:
      (void)parse_members(bytes);
      (void)parse_attributes(bytes);
      (void)parse_downgrade(bytes);
      if (const auto state = parse_conf_state(bytes)) CHECK(parse_conf_state(to_json(*state)) == state);
      if (const auto id = parse_member_key(bytes)) CHECK(parse_member_key(member_key(*id)) == id);
      if (const auto version = parse_version_or_major_minor(bytes))
        CHECK(parse_version(version->to_string()) == version);
  }
  return 0;
}
