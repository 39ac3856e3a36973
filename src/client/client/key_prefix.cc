#include "client/key_prefix.h"

#include <string>
#include <vector>

#include "base/errors.h"
#include "rpc.pb.h"

namespace holdfast::client {
namespace {

namespace pb = etcdserverpb;

// For all messages with the fields key and range_end.
template <class Message>
void add_to_range(const std::string& prefix, Message& message) {
  message.set_key(prefix + message.key());
  if (message.range_end() == std::string(1, '\0'))
    message.set_range_end(prefix_end(prefix));
  else if (!message.range_end().empty())
    message.set_range_end(prefix + message.range_end());
}

absl::Status add_to(const std::string& prefix, pb::RequestOp& operation);

absl::Status add_to(const std::string& prefix, pb::TxnRequest& txn) {
  for (pb::Compare& compare : *txn.mutable_compare()) add_to_range(prefix, compare);
  absl::Status status;
  for (pb::RequestOp& operation : *txn.mutable_success()) status.Update(add_to(prefix, operation));
  for (pb::RequestOp& operation : *txn.mutable_failure()) status.Update(add_to(prefix, operation));
  return status;
}

absl::Status add_to(const std::string& prefix, pb::RequestOp& operation) {
  if (operation.has_request_range()) return add_prefix(prefix, *operation.mutable_request_range());
  if (operation.has_request_put()) return add_prefix(prefix, *operation.mutable_request_put());
  if (operation.has_request_delete_range()) return add_prefix(prefix, *operation.mutable_request_delete_range());
  if (operation.has_request_txn()) return add_to(prefix, *operation.mutable_request_txn());
  return absl::OkStatus();
}

void remove_from(const std::string& prefix, mvccpb::KeyValue& kv) {
  if (kv.key().starts_with(prefix)) kv.mutable_key()->erase(0, prefix.size());
}

void remove_from(const std::string& prefix, pb::TxnResponse& response) {
  for (pb::ResponseOp& operation : *response.mutable_responses()) {
    if (operation.has_response_range()) remove_prefix(prefix, *operation.mutable_response_range());
    if (operation.has_response_put()) remove_prefix(prefix, *operation.mutable_response_put());
    if (operation.has_response_delete_range()) remove_prefix(prefix, *operation.mutable_response_delete_range());
    if (operation.has_response_txn()) remove_from(prefix, *operation.mutable_response_txn());
  }
}

void remove_from(const std::string& prefix, pb::LeaseTimeToLiveResponse& response) {
  std::vector<std::string> ours;
  for (const std::string& key : response.keys())
    if (key.starts_with(prefix)) ours.push_back(key.substr(prefix.size()));
  response.mutable_keys()->Assign(ours.begin(), ours.end());
}

}  // namespace

std::string prefix_end(std::string prefix) {
  while (!prefix.empty() && prefix.back() == '\xff') prefix.pop_back();
  if (prefix.empty()) return std::string(1, '\0');
  prefix.back() = static_cast<char>(static_cast<unsigned char>(prefix.back()) + 1);
  return prefix;
}

bool in_range(const std::string& key, const std::string& first, const std::string& range_end) {
  if (range_end.empty()) return key == first;
  return key >= first && (key < range_end || range_end == std::string(1, '\0'));
}

absl::Status add_prefix(const std::string& prefix, google::protobuf::MessageLite& request) {
  if (prefix.empty()) return absl::OkStatus();
  if (auto* range = dynamic_cast<pb::RangeRequest*>(&request)) {
    if (range->key().empty()) return error(EtcdError::empty_key);
    add_to_range(prefix, *range);
  } else if (auto* put = dynamic_cast<pb::PutRequest*>(&request)) {
    if (put->key().empty()) return error(EtcdError::empty_key);
    put->set_key(prefix + put->key());
  } else if (auto* erase = dynamic_cast<pb::DeleteRangeRequest*>(&request)) {
    if (erase->key().empty()) return error(EtcdError::empty_key);
    add_to_range(prefix, *erase);
  } else if (auto* txn = dynamic_cast<pb::TxnRequest*>(&request)) {
    return add_to(prefix, *txn);
  } else if (auto* watch = dynamic_cast<pb::WatchCreateRequest*>(&request)) {
    add_to_range(prefix, *watch);
  }
  return absl::OkStatus();
}

void remove_prefix(const std::string& prefix, google::protobuf::MessageLite& response) {
  if (prefix.empty()) return;
  if (auto* range = dynamic_cast<pb::RangeResponse*>(&response)) {
    for (mvccpb::KeyValue& kv : *range->mutable_kvs()) remove_from(prefix, kv);
  } else if (auto* stream = dynamic_cast<pb::RangeStreamResponse*>(&response)) {
    remove_prefix(prefix, *stream->mutable_range_response());
  } else if (auto* put = dynamic_cast<pb::PutResponse*>(&response)) {
    if (put->has_prev_kv()) remove_from(prefix, *put->mutable_prev_kv());
  } else if (auto* erase = dynamic_cast<pb::DeleteRangeResponse*>(&response)) {
    for (mvccpb::KeyValue& kv : *erase->mutable_prev_kvs()) remove_from(prefix, kv);
  } else if (auto* txn = dynamic_cast<pb::TxnResponse*>(&response)) {
    remove_from(prefix, *txn);
  } else if (auto* watch = dynamic_cast<pb::WatchResponse*>(&response)) {
    for (mvccpb::Event& event : *watch->mutable_events()) {
      if (event.has_kv()) remove_from(prefix, *event.mutable_kv());
      if (event.has_prev_kv()) remove_from(prefix, *event.mutable_prev_kv());
    }
  } else if (auto* lease = dynamic_cast<pb::LeaseTimeToLiveResponse*>(&response)) {
    remove_from(prefix, *lease);
  }
}

}  // namespace holdfast::client
