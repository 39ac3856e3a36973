// Parses what an object store may send: the content of a log object, XML, names and URLs.
#include <cstdlib>

#include "backup/repository.h"
#include "json/struct_codec.h"
#include "s3/s3_store.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  using namespace holdfast;
  const std::string_view bytes(reinterpret_cast<const char*>(data), size);
  if (const auto batch = backup::decode_batch(bytes, Index(1));
      batch && !batch->entries.empty() && batch->time_index.back().index < batch->entries.back().index)
    std::abort();
  backup::timeline_number(bytes);
  backup::ObjectInfo::parse({}, "", std::string(bytes));
  json::read_record<backup::Manifest>(bytes);
  s3::parse_xml(bytes);
  if (const auto url = s3::parse_bucket_url(bytes); url.ok()) s3::parse_service_url(url->endpoint).IgnoreError();
  return 0;
}
