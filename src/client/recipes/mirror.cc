#include "recipes/mirror.h"

#include "client/encoding.h"
#include "client/txn.h"

namespace holdfast::recipes {
namespace {

constexpr int64_t kKeysOfPage = 1000;  // CNC-09

}  // namespace

absl::StatusOr<pb::RangeResponse> Mirror::next_page(const client::CallOptions& options) {
  if (ended_) return pb::RangeResponse();
  pb::RangeRequest request;
  request.set_key(!next_key_.empty() ? next_key_ : prefix_.empty() ? std::string(1, '\0') : prefix_);
  request.set_range_end(client::prefix_end(prefix_));
  request.set_revision(revision_);
  request.set_limit(kKeysOfPage);
  auto response = client_.call(request, options);
  if (!response.ok()) return response;
  if (revision_ == 0) revision_ = response->header().revision();
  ended_ = !response->more();
  if (response->kvs_size() != 0) next_key_ = response->kvs(response->kvs_size() - 1).key() + '\0';
  return response;
}

client::Stream<pb::WatchResponse> Mirror::changes(const client::CallOptions& options) {
  return client_.watch(client::watch_prefix(prefix_, client::revision_after(revision_)), options);
}

}  // namespace holdfast::recipes
