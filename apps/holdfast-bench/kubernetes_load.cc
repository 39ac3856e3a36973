#include "apps/holdfast-bench/kubernetes_load.h"

#include <utility>

#include "fmt/format.h"
#include "rpc.pb.h"

namespace holdfast::bench {

namespace {

constexpr int64_t kPageKeys = 20;
constexpr int64_t kEventSeconds = 3600;  // Kubernetes' --event-ttl
constexpr size_t kObjectsPerEvent = 10;

template <class Message>
Message parse_response(std::string_view bytes) {
  Message message;
  if (!message.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()))) message.Clear();
  return message;
}

}  // namespace

KubernetesLoad::KubernetesLoad(uint64_t resource, uint64_t objects, uint64_t seed)
    : prefix_(fmt::format("bench/registry/resource-{}/", resource)),
      prefix_end_(prefix_.substr(0, prefix_.size() - 1) + '0'),
      random_(seed + resource),
      revisions_(objects) {}

std::string KubernetesLoad::watch_request() const {
  etcdserverpb::WatchRequest request;
  auto& create = *request.mutable_create_request();
  create.set_key(prefix_);
  create.set_range_end(prefix_end_);
  create.set_prev_kv(true);
  create.set_progress_notify(true);
  return request.SerializeAsString();
}

std::string KubernetesLoad::progress_request() {
  etcdserverpb::WatchRequest request;
  request.mutable_progress_request();
  return request.SerializeAsString();
}

KubernetesLoad::Kind KubernetesLoad::choose() {
  if (!continue_key_.empty()) return Kind::page;
  const uint64_t percent = random_.below(100);
  if (percent < 45) return Kind::write;
  if (percent < 48) return Kind::erase;
  if (percent < 96) return Kind::get;
  if (percent < 97) return Kind::grant;
  return percent < 98 && has_range_stream_ ? Kind::stream : Kind::page;
}

KubernetesLoad::Step KubernetesLoad::next(std::string_view value) {
  kind_ = choose();
  object_ = random_.below(revisions_.size());
  if (kind_ == Kind::write || kind_ == Kind::erase) return {"/etcdserverpb.KV/Txn", txn(value)};
  if (kind_ == Kind::page) return {"/etcdserverpb.KV/Range", list()};
  if (kind_ == Kind::stream) return {"/etcdserverpb.KV/RangeStream", list()};
  if (kind_ == Kind::grant) {
    etcdserverpb::LeaseGrantRequest grant;
    grant.set_ttl(kEventSeconds);
    return {"/etcdserverpb.Lease/LeaseGrant", grant.SerializeAsString()};
  }
  etcdserverpb::RangeRequest get;
  get.set_key(key());
  return {"/etcdserverpb.KV/Range", get.SerializeAsString(), random_.chance(1, 10)};
}

std::string KubernetesLoad::key() const { return fmt::format("{}default/object-{}", prefix_, object_); }

std::string KubernetesLoad::txn(std::string_view value) const {
  etcdserverpb::TxnRequest txn;
  auto& compare = *txn.add_compare();
  compare.set_key(key());
  compare.set_target(etcdserverpb::Compare::MOD);
  compare.set_mod_revision(revisions_[object_]);
  if (kind_ == Kind::erase) {
    txn.add_success()->mutable_request_delete_range()->set_key(compare.key());
  } else {
    auto& put = *txn.add_success()->mutable_request_put();
    put.set_key(compare.key());
    put.set_value(value.data(), value.size());
    if (object_ % kObjectsPerEvent == 0) put.set_lease(lease_);
  }
  txn.add_failure()->mutable_request_range()->set_key(compare.key());
  return txn.SerializeAsString();
}

std::string KubernetesLoad::list() {
  if (continue_key_.empty()) list_revision_ = 0;
  etcdserverpb::RangeRequest range;
  range.set_key(continue_key_.empty() ? prefix_ : std::exchange(continue_key_, {}));
  range.set_range_end(prefix_end_);
  range.set_revision(list_revision_);
  if (kind_ == Kind::page) range.set_limit(kPageKeys);
  return range.SerializeAsString();
}

void KubernetesLoad::on_response(std::string_view message) {
  if (kind_ == Kind::grant) {
    lease_ = parse_response<etcdserverpb::LeaseGrantResponse>(message).id();
  } else if (kind_ == Kind::page) {
    const auto page = parse_response<etcdserverpb::RangeResponse>(message);
    if (list_revision_ == 0) list_revision_ = page.header().revision();
    if (page.more() && !page.kvs().empty()) continue_key_ = page.kvs().rbegin()->key() + '\0';
  } else if (kind_ == Kind::write || kind_ == Kind::erase) {
    const auto txn = parse_response<etcdserverpb::TxnResponse>(message);
    revisions_[object_] = txn.succeeded() && kind_ == Kind::write ? txn.header().revision() : 0;
    for (const auto& response : txn.responses())
      for (const auto& current : response.response_range().kvs()) revisions_[object_] = current.mod_revision();
  }
}

absl::Status KubernetesLoad::on_finished(const absl::Status& status) {
  if (kind_ != Kind::stream || !absl::IsUnimplemented(status)) return status;
  has_range_stream_ = false;
  return absl::OkStatus();
}

}  // namespace holdfast::bench
