// to_v2_put() encodes a PUT of etcd's v2 API, as members before 3.6 write it to the log.
#pragma once

#include <string>
#include <string_view>

#include "base/wire.h"

namespace holdfast::membership {

inline std::string to_v2_put(uint64_t id, std::string_view path, std::string_view value) {
  std::string out;
  wire::Writer writer(out);
  writer.put_uint64(1, id);
  writer.put_bytes(2, "PUT");
  writer.put_bytes(3, path);
  writer.put_bytes(4, value);
  writer.put_bool(5, false);  // gogo's proto2 also writes unset fields
  writer.put_bytes(6, "");
  return out;
}

}  // namespace holdfast::membership
