// Reads and writes InternalRaftRequest, the payload of raft entries (etcd raft_internal.proto). ParsedRequest reads a
// put, the most common command, directly from the bytes. It parses all others with protobuf, on an arena that is reused
// for the next entry. expected_key() returns the first key that an entry will look up, for prefetching.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string_view>

#include "api/command.h"
#include "api/request_views.h"
#include "auth/permissions.h"
#include "base/shared_bytes.h"
#include "membership/v2_store.h"

namespace google::protobuf {
class Arena;
}

namespace holdfast::api {

class ParsedRequest {
 public:
  ParsedRequest();
  ~ParsedRequest();
  ParsedRequest(const ParsedRequest&) = delete;
  ParsedRequest& operator=(const ParsedRequest&) = delete;

  // Parses an entry's payload, which must not be empty. The result points into `data` until the next parse(). Returns
  // false if `data` isn't an InternalRaftRequest, or has neither an id nor a header; etcd panics then. The v2 requests
  // by which members before 3.6 set the cluster's version and their attributes are converted to the commands of later
  // versions (MEM-10). Set `may_be_old` if an etcd release before 3.7 may have proposed the entry. An extra pass then
  // looks for the malformed unknown fields that those releases let through, which C++ protobuf can misread
  // (field 2^29 + 1 as field 1).
  bool parse(std::string_view data, bool may_be_old = true);

  uint64_t id() const { return id_; }  // the request id that the proposing member assigned (PUT-05)
  const auth::Caller& caller() const { return caller_; }
  Command command() const { return command_; }
  const PutView& put() const { return put_; }  // only if command() is put
  // For all other commands.
  const etcdserverpb::InternalRaftRequest& message() const { return *message_; }
  std::string_view bytes() const { return bytes_; }
  // True if the entry is malformed in a way that only etcd releases before 3.7 tolerate (VD-51). Always false if
  // parse() was called with `may_be_old` false.
  bool has_wire_fault() const { return has_wire_fault_; }
  // The entry's v2 request, if it is one. command() is then the one that later versions use instead.
  const std::optional<membership::V2Request>& v2_request() const { return v2_request_; }

 private:
  bool parse_fast();
  bool parse_v2();
  bool parse_header(std::string_view bytes);
  void forget_caller() {
    caller_.username.clear();
    caller_.revision = 0;
  }

  std::unique_ptr<google::protobuf::Arena> arena_;
  std::string_view bytes_;
  bool has_wire_fault_ = false;
  uint64_t id_ = 0;
  auth::Caller caller_;
  Command command_ = Command::none;
  std::optional<membership::V2Request> v2_request_;
  PutView put_;
  const etcdserverpb::InternalRaftRequest* message_ = nullptr;  // in arena_
};

// Encodes an InternalRaftRequest with this command and header. `request` is copied in unchanged. Fields are in
// ascending order, as Go writes them; the header is field 100.
SharedBytes internal_raft_request(uint64_t id, const auth::Caller& caller, Command command, std::string_view request);

// Returns the first key that an entry will look up, as a view into `entry`, so that it can be loaded into the cache
// before the entry is applied: the key of a put or a delete, or that of a txn's first compare. Returns an empty view
// for other commands and for malformed entries. Use it only to improve speed: the key isn't checked.
std::string_view expected_key(std::string_view entry);

}  // namespace holdfast::api
