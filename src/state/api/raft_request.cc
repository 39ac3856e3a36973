#include "api/raft_request.h"

#include <utility>

#include "api/entry_references.h"
#include "api/go_protobuf.h"
#include "base/wire.h"
#include "google/protobuf/arena.h"
#include "raft_internal.pb.h"

namespace holdfast::api {

namespace {

namespace pb = etcdserverpb;
using wire::Field;
using wire::Type;

constexpr uint32_t kIdField = 1;
constexpr uint32_t kHeaderField = 100;

// Size of the block that the arena keeps between two entries, so that most entries need no allocation.
constexpr size_t kArenaBlockBytes = 16 * 1024;

}  // namespace

ParsedRequest::ParsedRequest() {
  google::protobuf::ArenaOptions options;
  options.start_block_size = kArenaBlockBytes;
  arena_ = std::make_unique<google::protobuf::Arena>(options);
}
ParsedRequest::~ParsedRequest() = default;

bool ParsedRequest::parse(std::string_view data, bool may_be_old) {
  if (message_ != nullptr) {
    message_ = nullptr;
    arena_->Reset();
  }
  bytes_ = data;
  has_wire_fault_ = false;
  v2_request_.reset();
  if (parse_fast()) return true;  // it has a header
  if (parse_v2()) return true;

  auto* message = google::protobuf::Arena::CreateMessage<pb::InternalRaftRequest>(arena_.get());
  message_ = message;
  const google::protobuf::Descriptor& type = *pb::InternalRaftRequest::descriptor();
  has_wire_fault_ = may_be_old && find_wire_fault(data, type) != WireFault::none;
  if (has_wire_fault_ || !parse_nested(data, *message)) {
    // The message may contain unknown fields in an encoding that only Go accepts, from a client of an etcd member.
    const std::optional<std::string> known = without_malformed_unknown_fields(data, type);
    if (!known || !parse_nested(*known, *message)) return false;
  }
  id_ = message->id() != 0 ? message->id() : message->header().id();
  caller_.username = message->header().username();
  caller_.revision = message->header().auth_revision();
  command_ = Command::none;
  for (const CommandRow& row : commands()) {
    if (!(message->*row.is_set)()) continue;
    command_ = row.command;
    break;
  }
  if (command_ == Command::put) put_ = view_of(message->put());
  return id_ != 0 || message->has_header();
}

// Converts a v2 request to the command of later versions, like v2ToV3Request in etcd 3.6.
bool ParsedRequest::parse_v2() {
  v2_request_ = membership::parse_v2_request(bytes_);
  if (!v2_request_) return false;
  const auto& request = v2_request_;
  id_ = request->id;
  forget_caller();
  command_ = Command::v2;
  auto* message = google::protobuf::Arena::CreateMessage<pb::InternalRaftRequest>(arena_.get());
  message_ = message;
  if (request->method != "PUT") return true;
  if (request->path == membership::kV2VersionPath) {
    message->mutable_cluster_version_set()->set_ver(std::string(request->value));
    command_ = Command::cluster_version_set;
  } else if (const auto member = membership::parse_v2_attributes_path(request->path)) {
    const auto attributes = membership::parse_attributes(request->value);
    if (!attributes) return true;
    auto* set = message->mutable_cluster_member_attr_set();
    set->set_member_id(member->value);
    set->mutable_member_attributes()->set_name(attributes->name);
    for (const std::string& url : attributes->client_urls) set->mutable_member_attributes()->add_client_urls(url);
    command_ = Command::cluster_member_attr_set;
  }
  return true;
}

// Parses the usual form of a put: one header and one put. Returns false for everything else.
bool ParsedRequest::parse_fast() {
  id_ = 0;
  forget_caller();
  command_ = Command::none;
  put_ = {};
  uint64_t old_id = 0;
  bool has_header = false;
  wire::Reader reader(bytes_);
  Field field;
  while (reader.next(field)) {
    if (field.number == kHeaderField && field.type == Type::bytes && !has_header) {
      has_header = true;
      if (!parse_header(field.bytes)) return false;
    } else if (field.number == static_cast<uint32_t>(Command::put) && field.type == Type::bytes &&
               command_ == Command::none) {
      command_ = Command::put;
      const auto put = parse_put(field.bytes);
      if (!put) return false;
      put_ = *put;
    } else if (field.number == kIdField && field.type == Type::varint) {
      old_id = field.varint;
    } else {
      return false;
    }
  }
  if (old_id != 0) id_ = old_id;
  return reader.ok() && has_header && command_ == Command::put;
}

bool ParsedRequest::parse_header(std::string_view bytes) {
  wire::Reader reader(bytes);
  Field field;
  while (reader.next(field)) {
    if (field.number == 1 && field.type == Type::varint)
      id_ = field.varint;
    else if (field.number == 2 && field.type == Type::bytes)
      caller_.username.assign(field.bytes);
    else if (field.number == 3 && field.type == Type::varint)
      caller_.revision = field.varint;
  }
  return reader.ok();
}

SharedBytes internal_raft_request(uint64_t id, const auth::Caller& caller, Command command, std::string_view request) {
  const auto tag = [](uint32_t field) { return field << 3 | static_cast<uint32_t>(wire::Type::bytes); };
  char front_bytes[2 * wire::kVarintBytesMax];
  const std::string_view front(
      front_bytes,
      wire::write_varint(wire::write_varint(front_bytes, tag(static_cast<uint32_t>(command))), request.size()));
  const size_t name_size = caller.username.size();
  const size_t header_size = (id == 0 ? 0 : 1 + wire::varint_size(id)) +
                             (name_size == 0 ? 0 : 1 + wire::varint_size(name_size) + name_size) +
                             (caller.revision == 0 ? 0 : 1 + wire::varint_size(caller.revision));
  std::string back;
  back.reserve(2 + wire::varint_size(header_size) + header_size);
  wire::Writer back_writer(back);
  back_writer.begin_bytes(kHeaderField, header_size);
  back_writer.put_nonzero_uint64(1, id);
  back_writer.put_nonempty_bytes(2, caller.username);
  back_writer.put_nonzero_uint64(3, caller.revision);
  // Fields are in ascending order, as Go writes them. So the header, field 100, follows a command below 100 and
  // precedes one above.
  return static_cast<uint32_t>(command) < kHeaderField ? SharedBytes::concat(front, request, back)
                                                       : SharedBytes::concat(back, front, request);
}

namespace {

constexpr uint32_t kKeyField = 1;         // PutRequest.key, DeleteRangeRequest.key
constexpr uint32_t kCompareField = 1;     // TxnRequest.compare
constexpr uint32_t kCompareKeyField = 3;  // Compare.key

std::string_view first_bytes(std::string_view message, uint32_t number) {
  wire::Reader reader(message);
  for (Field field; reader.next(field);)
    if (field.number == number && field.type == Type::bytes) return field.bytes;
  return {};
}

}  // namespace

std::string_view expected_key(std::string_view entry) {
  wire::Reader reader(entry);
  for (Field field; reader.next(field);) {
    if (field.type != Type::bytes) continue;
    switch (static_cast<Command>(field.number)) {
      case Command::put:
      case Command::delete_range:
        return first_bytes(field.bytes, kKeyField);
      case Command::txn:
        return first_bytes(first_bytes(field.bytes, kCompareField), kCompareKeyField);
      default:
        break;
    }
  }
  return {};
}

std::vector<PutReference> put_references(const ParsedRequest& request) {
  if (request.command() == Command::put) return {{request.put().key, request.put().value, request.put().lease}};
  std::vector<PutReference> puts;
  std::vector<const pb::TxnRequest*> txns;
  if (request.command() == Command::txn) txns.push_back(&request.message().txn());
  for (size_t i = 0; i < txns.size(); ++i)
    for (const auto* branch : {&txns[i]->success(), &txns[i]->failure()})
      for (const pb::RequestOp& op : *branch) {
        if (op.has_request_txn()) txns.push_back(&op.request_txn());
        if (op.has_request_put())
          puts.push_back({op.request_put().key(), op.request_put().value(), LeaseId(op.request_put().lease())});
      }
  return puts;
}

std::vector<LeaseReference> lease_references(const ParsedRequest& request) {
  if (request.command() == Command::lease_grant)
    return {{LeaseId(request.message().lease_grant().id()), request.message().lease_grant().ttl()}};
  if (request.command() == Command::lease_revoke) return {{LeaseId(request.message().lease_revoke().id())}};
  std::vector<LeaseReference> leases;
  for (const PutReference& put : put_references(request))
    if (put.lease) leases.push_back({put.lease});
  return leases;
}

}  // namespace holdfast::api
