// CallPool reuses call objects: their strings and vectors have grown to the usual sizes after a few requests, so a
// unary call needs no allocation of its own. BlockCache reuses the small memory blocks that nghttp2 allocates.
#pragma once

#include <nghttp2/nghttp2.h>

#include <cstddef>
#include <memory>
#include <vector>

#include "grpc/grpc_call.h"

namespace holdfast::grpc {

// Caches freed memory blocks for nghttp2, which allocates and frees about ten small blocks for each request. Reusing
// them avoids malloc. Not thread-safe: one cache for each connection.
class BlockCache {
 public:
  BlockCache();
  BlockCache(const BlockCache&) = delete;
  BlockCache& operator=(const BlockCache&) = delete;
  ~BlockCache();

  // Pass it to nghttp2_session_server_new3(). The cache must outlive the session.
  nghttp2_mem* allocator() { return &allocator_; }
  // The bytes in use in blocks that are too large to be kept, such as long header fields that wait to be sent.
  size_t large_bytes() const { return large_bytes_; }

 private:
  // Blocks of up to kClasses * kStep bytes are kept; larger ones are rare.
  static constexpr size_t kStep = 64;
  static constexpr size_t kClasses = 9;
  // Blocks kept for each size class, so that a connection frees memory after many concurrent streams. The limit for all
  // 9 classes, of at most 576 bytes each, is 189 KiB.
  static constexpr size_t kKept = 64;
  // Precedes each block, and keeps malloc's alignment.
  struct alignas(16) Header {
    size_t size_class;  // kClasses: freed instead of kept
    union {
      Header* next;  // of a free block
      size_t size;   // of a large one
    };
  };

  void* take(size_t size);
  void give_back(void* block);
  void* resize(void* block, size_t size);

  nghttp2_mem allocator_;
  Header* free_[kClasses] = {};
  size_t kept_[kClasses] = {};
  size_t large_bytes_ = 0;
};

// Each thread has its own free list, so there are no locks. A call that is returned on another thread (because its I/O
// thread has exited) joins that thread's list.
template <class T>
class CallPool {
 public:
  // Free calls kept for each thread. Further calls are deleted, so a larger burst of concurrent calls allocates again.
  static constexpr size_t kKept = 1024;
  // Calls with a larger buffer are deleted, so that a large request doesn't occupy memory permanently.
  static constexpr size_t kRequestBytesKept = 16 * 1024;

  // Returns a free call object, or a new one. T is UnaryCall or StreamCall.
  static T* take();
  static void give_back(T* call);

 private:
  struct List {
    std::vector<T*> calls;
    ~List();
  };
  static List& list();
};

extern template class CallPool<UnaryCall>;
extern template class CallPool<StreamCall>;

}  // namespace holdfast::grpc
