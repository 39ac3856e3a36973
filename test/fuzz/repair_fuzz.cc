// Decodes arbitrary bytes as the messages with which members repair each other. What is accepted must be encoded again
// without loss, and is then used as a member would use it. The checksum is appended here, because the fuzzer can't guess it.
#include <cstdint>
#include <string>

#include "base/check.h"
#include "base/crc32c.h"
#include "base/wire.h"
#include "cluster/repair_messages.h"

namespace {

using namespace holdfast;

void respond_to(const cluster::RepairRequest& request) {
  const auto response = donate_records(request, {}, [](const backend::Gap& gap, backend::Visitor visit) {
    if (visit(gap.from, "a")) visit(gap.to, "b");
  });
  CHECK(cluster::decode_repair_response(encode(response)).value().records.size() == response.records.size());
}

// A log that counts as complete must have no gap, whatever the peer has sent.
void recover_log(const cluster::RepairResponse& response) {
  const raft::EntryId base{.term = Term(1), .index = Index(1)};
  wal::LogFragments fragments;
  fragments.merge(response.fragments);
  for (const wal::LogEnd end : {wal::LogEnd::intact, wal::LogEnd::corrupt}) {
    const auto plan = cluster::plan_log_recovery({MemberId(1), Term(2), base, end}, {&response.summary, 1});
    for (const raft::EntryId target : plan.targets) {
      raft::EntryId last = base;
      for (const raft::Entry& entry : fragments.trace(base, target).entries) {
        CHECK(entry.index == last.index + 1);
        last = {.term = entry.term, .index = entry.index};
      }
      CHECK(last == base || last == target);
    }
  }
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  std::string bytes(reinterpret_cast<const char*>(data), size);
  cluster::decode_repair_request(bytes);
  wire::append_le64(bytes, crc32c(bytes));
  CHECK(size != 0 || cluster::decode_repair_response(bytes).has_value());
  if (const auto request = cluster::decode_repair_request(bytes)) {
    CHECK(request->keys.size() <= cluster::RepairRequest::kKeysMax);
    CHECK(encode(cluster::decode_repair_request(encode(*request)).value()) == encode(*request));
    respond_to(*request);
  }
  if (const auto response = cluster::decode_repair_response(bytes)) {
    CHECK(encode(cluster::decode_repair_response(encode(*response)).value()) == encode(*response));
    recover_log(*response);
  }
  return 0;
}
