// The headers that are precompiled for all libraries and binaries (docs/decisions/0111). A change to any of them
// rebuilds everything. Source files must still include what they use: clang-tidy runs without this file.
#pragma once

#include <algorithm>
#include <array>
#include <atomic>
#include <charconv>
#include <chrono>
#include <condition_variable>
#include <deque>
#include <functional>
#include <future>
#include <list>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <thread>
#include <variant>
#include <vector>

#include "absl/container/btree_map.h"
#include "absl/container/btree_set.h"
#include "absl/container/flat_hash_map.h"
#include "absl/container/flat_hash_set.h"
#include "absl/status/statusor.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_split.h"
#include "base/check.h"
#include "base/errors.h"
#include "base/log.h"
#include "base/mutex.h"
#include "base/pieces.h"
#include "base/shared_bytes.h"
#include "base/task.h"
#include "base/text.h"
#include "base/types.h"
#include "base/wire.h"
#include "env/clock.h"
#include "env/executor.h"
#include "env/file_system.h"
#include "env/metrics.h"
#include "env/process.h"
#include "fmt/format.h"
#include "fmt/ranges.h"
#include "google/protobuf/wire_format.h"
#include "raft_internal.pb.h"

// base/fmt_library.cc instantiates these. Otherwise each user of fmt::format_to or fmt::join would compile them again.
#if FMT_VERSION == 90100
namespace fmt::detail {
extern template void vformat_to(buffer<char>&, string_view, format_args, locale_ref);
extern template appender write_escaped_string(appender, string_view);
}  // namespace fmt::detail
#endif

#if defined(__clang__)
namespace holdfast::precompiled {

// clang stores template instantiations in the precompiled header. These functions are never called; they only
// instantiate the templates that most libraries use.
template <class T>
absl::StatusOr<T> instantiate(T value) {
  std::vector<T> vector{value};
  vector.push_back(value);
  vector.push_back(T());
  vector = std::vector<T>(vector);
  std::optional<T> optional = value;
  optional = T();
  std::set<T> set{value};
  set.insert(value);
  std::map<std::string, T> map;
  map[fmt::format("{}", value)] = value;
  if (set.contains(value)) return absl::UnknownError("");
  return value;
}

inline void instantiate_common_templates() {
  instantiate(std::string()).IgnoreError();
  instantiate(std::string_view()).IgnoreError();
  instantiate(int64_t()).IgnoreError();
  instantiate(uint64_t()).IgnoreError();
}

}  // namespace holdfast::precompiled
#endif
