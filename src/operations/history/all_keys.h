// covers_all_keys() recognizes a range that contains every key, however it is spelt, before `holdfastctl` deletes it.
#pragma once

#include <string>

#include "history/past_sources.h"

namespace holdfast::history {

// `key` and `range_end` are as in a request. A range whose bounds begin with the same byte names a part of the keys on
// purpose, and never counts. The keys of a wider one are counted. If that fails, only a range without an end counts.
bool covers_all_keys(LiveCluster& cluster, const std::string& key, const std::string& range_end);

}  // namespace holdfast::history
