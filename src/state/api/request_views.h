// PutView and RangeView read the fields of a Put or Range request directly from its wire format. These two requests are
// by far the most frequent, and this avoids building a protobuf object. The views point into the request's bytes, which
// the caller must keep alive. All other requests are used as protobuf messages.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "base/types.h"

namespace etcdserverpb {
class PutRequest;
class RangeRequest;
}  // namespace etcdserverpb

namespace holdfast::api {

struct PutView {
  std::string_view bytes;  // the whole serialized PutRequest; empty if the view wasn't parsed
  std::string_view key;
  std::string_view value;
  LeaseId lease;
  bool prev_kv = false;
  bool ignore_value = false;
  bool ignore_lease = false;
};

struct RangeView {
  std::string_view bytes;  // the whole serialized RangeRequest; empty if the view wasn't parsed
  std::string_view key;
  std::string_view range_end;
  int64_t limit = 0;
  int64_t revision = 0;
  int sort_order = 0;   // RangeRequest.SortOrder, unchecked
  int sort_target = 0;  // RangeRequest.SortTarget, unchecked
  bool serializable = false;
  bool keys_only = false;
  bool count_only = false;
  int64_t min_mod_revision = 0;
  int64_t max_mod_revision = 0;
  int64_t min_create_revision = 0;
  int64_t max_create_revision = 0;

  bool operator==(const RangeView&) const = default;
  bool has_revision_filters() const {
    return min_mod_revision != 0 || max_mod_revision != 0 || min_create_revision != 0 || max_create_revision != 0;
  }
  // True if the request wants ascending order by key. Any other target is sorted, with or without an order (KV-11).
  bool has_default_order() const { return sort_target == 0 && sort_order != 2; }
};

// parse_put() and parse_range() return nullopt if the bytes aren't a valid message. They accept what Go's protobuf
// accepts. That is slightly less than C++ accepts: Go rejects numbers of more than 64 bits.
std::optional<PutView> parse_put(std::string_view bytes);
std::optional<RangeView> parse_range(std::string_view bytes);

// True if `view.bytes` contains nothing but the view's fields, so that all etcd releases parse it identically. This
// holds for almost all requests. A faster version of is_canonical() in go_protobuf.h.
bool is_canonical(const PutView& view);

// Return a view of `request`, which must outlive the view. `bytes` stays empty.
PutView view_of(const etcdserverpb::PutRequest& request);
RangeView view_of(const etcdserverpb::RangeRequest& request);

}  // namespace holdfast::api
