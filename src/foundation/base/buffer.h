// clear_buffer() clears a reusable string and frees its memory if its capacity has grown too large.
#pragma once

#include <cstddef>
#include <string>

namespace holdfast {

// Empties `buffer`, and frees its memory if its capacity exceeds `kept_max` bytes. std::string::clear() would keep the
// capacity, unnoticed by the server's memory budget, which counts only the contents of buffers.
inline void clear_buffer(std::string& buffer, size_t kept_max = 4096) {
  if (buffer.capacity() > kept_max) std::string().swap(buffer);
  buffer.clear();
}

}  // namespace holdfast
