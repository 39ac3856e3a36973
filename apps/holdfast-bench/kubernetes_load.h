// KubernetesLoad generates the calls that a kube-apiserver makes for one kind of resource: transactions that compare a
// mod_revision, reads of one object, lists in pages and as RangeStream, and leases for objects that expire. Pure; not
// thread-safe.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "base/random.h"

namespace holdfast::bench {

class KubernetesLoad {
 public:
  // `resource` selects the prefix of the keys.
  KubernetesLoad(uint64_t resource, uint64_t objects, uint64_t seed);

  // Serialized WatchRequests: for all objects with prev_kv, and for a progress notification.
  std::string watch_request() const;
  static std::string progress_request();

  struct Step {
    std::string_view method;  // "/package.Service/Method"
    std::string request;
    bool requests_progress = false;  // on the watch stream, like a consistent read from Kubernetes' cache
  };
  // Returns the next call, which may write `value`. The previous call must have finished.
  Step next(std::string_view value);
  void on_response(std::string_view message);
  // Returns the status to count. A server without RangeStream is no error: it gets lists in pages from then on.
  absl::Status on_finished(const absl::Status& status);

 private:
  enum class Kind : uint8_t { write, erase, get, page, stream, grant };
  Kind choose();
  std::string key() const;
  std::string txn(std::string_view value) const;
  std::string list();

  const std::string prefix_, prefix_end_;
  Random random_;
  std::vector<int64_t> revisions_;  // of each object; 0 if it doesn't exist
  Kind kind_ = Kind::get;           // of the current call
  size_t object_ = 0;               // of the current call
  std::string continue_key_;        // of the next page; empty if no list is in progress
  int64_t list_revision_ = 0;
  int64_t lease_ = 0;
  bool has_range_stream_ = true;
};

}  // namespace holdfast::bench
