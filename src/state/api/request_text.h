// loggable() formats a request for log messages: like Go's protobuf text, but with the sizes of values instead of the
// values, and without passwords (GEN-13; etcd raft_internal_stringer.go).
#pragma once

#include <string>

#include "api/request_views.h"

namespace etcdserverpb {
class DeleteRangeRequest;
class TxnRequest;
}  // namespace etcdserverpb

namespace holdfast::api {

class ParsedRequest;

std::string loggable(const RangeView& request);
std::string loggable(const PutView& request);
std::string loggable(const etcdserverpb::DeleteRangeRequest& request);
std::string loggable(const etcdserverpb::TxnRequest& request);
// The request of a raft entry, with its header.
std::string loggable(const ParsedRequest& request);

}  // namespace holdfast::api
