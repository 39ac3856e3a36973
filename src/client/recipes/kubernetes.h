// Implements the storage operations that Kubernetes uses: single-key reads, paginated lists, and compare-and-swap
// writes.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "client/client.h"

namespace holdfast::recipes {

namespace pb = etcdserverpb;

class Kubernetes {
 public:
  // `client` must outlive the object.
  explicit Kubernetes(client::Client& client) : client_(client) {}

  struct Object {
    std::optional<mvccpb::KeyValue> kv;  // nullopt: the key doesn't exist
    int64_t revision = 0;                // of the store
  };
  // Revision 0 is the current one.
  [[nodiscard]] absl::StatusOr<Object> get(const std::string& key, int64_t revision = 0,
                                           const client::CallOptions& options = {});

  struct Page {
    int64_t revision = 0;     // 0: the current one
    int64_t limit = 0;        // 0: none
    std::string continue_at;  // the last key of the previous page with "\0" appended
  };
  [[nodiscard]] absl::StatusOr<pb::RangeResponse> list(const std::string& prefix, const Page& page,
                                                       const client::CallOptions& options = {});
  [[nodiscard]] absl::StatusOr<int64_t> count(const std::string& prefix, const client::CallOptions& options = {});

  // The result of put() and erase(). They succeed only if the key's mod revision equals `expected_revision`; 0 means
  // that the key must not exist.
  struct Written {
    bool succeeded = false;
    int64_t revision = 0;                     // of the store
    std::optional<mvccpb::KeyValue> current;  // if the write failed and the key exists
  };
  [[nodiscard]] absl::StatusOr<Written> put(const std::string& key, const std::string& value, int64_t expected_revision,
                                            int64_t lease = 0, const client::CallOptions& options = {});
  [[nodiscard]] absl::StatusOr<Written> erase(const std::string& key, int64_t expected_revision,
                                              const client::CallOptions& options = {});

 private:
  [[nodiscard]] absl::StatusOr<Written> write(const std::string& key, int64_t expected_revision,
                                              pb::RequestOp operation, const client::CallOptions& options);

  client::Client& client_;
};

}  // namespace holdfast::recipes
