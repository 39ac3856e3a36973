#include "recipes/stm.h"

#include <algorithm>
#include <utility>

#include "base/errors.h"
#include "client/encoding.h"
#include "client/txn.h"

namespace holdfast::recipes {

absl::StatusOr<std::string> Stm::get(const std::string& key) {
  if (const auto written = writes_.find(key); written != writes_.end()) return written->second.value_or("");
  const auto found = read(key);
  if (!found.ok()) return found.status();
  return found->value;
}

absl::StatusOr<int64_t> Stm::revision(const std::string& key) {
  const auto found = read(key);
  if (!found.ok()) return found.status();
  return found->mod_revision;
}

void Stm::put(const std::string& key, const std::string& value) { writes_[key] = value; }
void Stm::erase(const std::string& key) { writes_[key] = std::nullopt; }

absl::StatusOr<Stm::Read> Stm::read(const std::string& key) {
  if (const auto known = reads_.find(key); known != reads_.end()) return known->second;
  const int64_t base = one_revision() && !reads_.empty() ? reads_.begin()->second.header_revision : 0;
  const auto current = current_.find(key);
  if (current != current_.end() && (base == 0 || base == current->second.header_revision))
    return reads_[key] = current->second;
  pb::RangeRequest request = client::uncached_get(key);
  request.set_revision(base);
  request.set_serializable(!one_revision());
  const auto response = client_.call(request, deadline_.left());
  read_error_.Update(response.status());
  if (!response.ok()) return response.status();
  Read read{.value = {}, .mod_revision = 0, .header_revision = response->header().revision()};
  if (base != 0) read.header_revision = base;
  if (response->kvs_size() != 0) {
    read.value = response->kvs(0).value();
    read.mod_revision = response->kvs(0).mod_revision();
  }
  return reads_[key] = std::move(read);
}

absl::StatusOr<std::optional<pb::TxnResponse>> Stm::commit() {
  client::Txn txn;
  int64_t first_revision = INT64_MAX - 1;
  for (const auto& [key, read] : reads_) {
    first_revision = std::min(first_revision, read.header_revision);
    if (isolation_ != Isolation::read_committed) txn.when(client::mod_revision_of(key) == read.mod_revision);
    txn.otherwise(client::op::get(key));
  }
  for (const auto& [key, value] : writes_) {
    if (isolation_ == Isolation::serializable_snapshot)
      txn.when(client::mod_revision_of(key) < client::revision_after(first_revision));
    txn.then(value ? client::op::put(key, *value) : client::op::erase(key));
  }
  auto response = client_.call(txn.request(), deadline_.left());
  if (!response.ok()) return response.status();
  if (response->succeeded()) return std::optional(*std::move(response));
  if (response->responses_size() != std::ssize(reads_)) return absl::InternalError("the response is incomplete");
  current_.clear();
  int next = 0;
  for (const auto& [key, read] : reads_) {
    const pb::RangeResponse& range = response->responses(next++).response_range();
    Read& now = current_[key];
    now.header_revision = response->header().revision();
    if (range.kvs_size() == 0) continue;
    now.value = range.kvs(0).value();
    now.mod_revision = range.kvs(0).mod_revision();
  }
  return std::optional<pb::TxnResponse>();
}

absl::StatusOr<pb::TxnResponse> run_stm(client::Client& client, const std::function<absl::Status(Stm&)>& function,
                                        const StmOptions& options) {
  Stm stm(client, options);
  while (true) {
    stm.reads_.clear();
    stm.writes_.clear();
    absl::Status status = function(stm);
    if (is(stm.read_error_, EtcdError::compacted)) {  // the revision of its first read is gone
      stm.read_error_ = {};
      stm.current_.clear();
      continue;
    }
    status.Update(stm.read_error_);
    RETURN_IF_ERROR(status);
    auto committed = stm.commit();
    if (!committed.ok()) return committed.status();
    if (*committed) return **std::move(committed);
  }
}

}  // namespace holdfast::recipes
