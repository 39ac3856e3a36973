#include "recipes/kubernetes.h"

#include <utility>

#include "client/txn.h"

namespace holdfast::recipes {

absl::StatusOr<Kubernetes::Object> Kubernetes::get(const std::string& key, int64_t revision,
                                                   const client::CallOptions& options) {
  pb::RangeRequest request = client::uncached_get(key);
  request.set_revision(revision);
  const auto response = client_.call(request, options);
  if (!response.ok()) return response.status();
  Object object{.kv = {}, .revision = response->header().revision()};
  if (response->kvs_size() != 0) object.kv = response->kvs(0);
  return object;
}

absl::StatusOr<pb::RangeResponse> Kubernetes::list(const std::string& prefix, const Page& page,
                                                   const client::CallOptions& options) {
  pb::RangeRequest request;
  request.set_key(page.continue_at.empty() ? prefix : page.continue_at);
  request.set_range_end(client::prefix_end(prefix));
  request.set_revision(page.revision);
  request.set_limit(page.limit);
  return client_.call(request, options);
}

absl::StatusOr<int64_t> Kubernetes::count(const std::string& prefix, const client::CallOptions& options) {
  pb::RangeRequest request;
  request.set_key(prefix);
  request.set_range_end(client::prefix_end(prefix));
  request.set_count_only(true);
  const auto response = client_.call(request, options);
  if (!response.ok()) return response.status();
  return response->count();
}

absl::StatusOr<Kubernetes::Written> Kubernetes::write(const std::string& key, int64_t expected_revision,
                                                      pb::RequestOp operation, const client::CallOptions& options) {
  const auto response = client_.call(client::Txn()
                                         .when(client::mod_revision_of(key) == expected_revision)
                                         .then(std::move(operation))
                                         .otherwise(client::op::get(key))
                                         .request(),
                                     options);
  if (!response.ok()) return response.status();
  if (response->responses().empty()) return absl::InternalError("the response is incomplete");
  Written written{.succeeded = response->succeeded(), .revision = response->header().revision(), .current = {}};
  if (!written.succeeded && response->responses(0).response_range().kvs_size() != 0)
    written.current = response->responses(0).response_range().kvs(0);
  return written;
}

absl::StatusOr<Kubernetes::Written> Kubernetes::put(const std::string& key, const std::string& value,
                                                    int64_t expected_revision, int64_t lease,
                                                    const client::CallOptions& options) {
  return write(key, expected_revision, client::op::put(key, value, lease), options);
}

absl::StatusOr<Kubernetes::Written> Kubernetes::erase(const std::string& key, int64_t expected_revision,
                                                      const client::CallOptions& options) {
  return write(key, expected_revision, client::op::erase(key), options);
}

}  // namespace holdfast::recipes
