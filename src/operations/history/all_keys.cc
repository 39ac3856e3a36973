#include "history/all_keys.h"

namespace holdfast::history {

bool covers_all_keys(LiveCluster& cluster, const std::string& key, const std::string& range_end) {
  const std::string zero(1, '\0');  // the first key, and as an end, none
  const bool is_open = range_end == zero;
  if (key.empty() || range_end.empty() || (!is_open && key[0] == range_end[0])) return false;
  if (is_open && key == zero) return true;
  pb::RangeRequest request;
  request.set_count_only(true);
  request.set_key(key);
  request.set_range_end(range_end);
  const auto inside = cluster.range(request);
  if (!inside.ok()) return is_open;
  if (inside->count() == 0) return false;
  request.set_key(zero);
  request.set_range_end(zero);
  request.set_revision(inside->header().revision());
  const auto all = cluster.range(request);
  return all.ok() ? all->count() == inside->count() : is_open;
}

}  // namespace holdfast::history
