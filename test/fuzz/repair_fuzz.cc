// Decodes arbitrary bytes as the messages with which members repair each other. What is accepted must be encoded again
// without loss. The checksum is appended here, because the fuzzer can't guess it.
#include <cstdint>
#include <string>

#include "base/check.h"
#include "base/crc32c.h"
#include "base/wire.h"
#include "cluster/repair_messages.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  using namespace holdfast;
  std::string bytes(reinterpret_cast<const char*>(data), size);
  wire::append_le64(bytes, crc32c(bytes));
  CHECK(size != 0 || cluster::decode_repair_response(bytes).has_value());
  if (const auto request = cluster::decode_repair_request(bytes)) {
    CHECK(request->keys.size() <= cluster::RepairRequest::kKeysMax);
    CHECK(encode(cluster::decode_repair_request(encode(*request)).value()) == encode(*request));
  }
  if (const auto response = cluster::decode_repair_response(bytes))
    CHECK(encode(cluster::decode_repair_response(encode(*response)).value()) == encode(*response));
  return 0;
}
