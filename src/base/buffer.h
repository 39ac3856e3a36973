// clear_buffer() clears a reusable string and frees its memory if its capacity has grown too large.
#pragma once

#include <cstddef>
#include <string>

namespace holdfast {

// Frees the memory if it exceeds `kept_max` bytes. Neither clear() nor assigning an empty string does that, and the
// memory budget counts only what buffers contain.
inline void clear_buffer(std::string& buffer, size_t kept_max = 4096) {
  if (buffer.capacity() > kept_max) std::string().swap(buffer);
  buffer.clear();
}

}  // namespace holdfast
