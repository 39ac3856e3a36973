// An immutable, reference-counted byte string. The raft log, the WAL writer, the peers' send queues and apply hold a
// raft entry's payload at the same time; sharing the buffer avoids copies.
//
// A default-constructed value is nil. Nil and empty differ, because an absent field and an empty one have different
// encodings (TRP-47). Copies may be made and destroyed on several threads at once, as with shared_ptr.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <string_view>
#include <utility>

namespace holdfast {

class SharedBytes {
 public:
  SharedBytes() = default;  // nil
  // Copies `bytes` into a new buffer. The result is never nil, even if it is empty.
  explicit SharedBytes(std::string_view bytes);
  // Concatenates the parts into one new buffer, with one allocation.
  static SharedBytes concat(std::string_view a, std::string_view b, std::string_view c = {});

  SharedBytes(const SharedBytes& other) : block_(other.block_) { retain(); }
  SharedBytes(SharedBytes&& other) noexcept : block_(std::exchange(other.block_, nullptr)) {}
  SharedBytes& operator=(const SharedBytes& other) {
    if (block_ != other.block_) {
      release();
      block_ = other.block_;
      retain();
    }
    return *this;
  }
  SharedBytes& operator=(SharedBytes&& other) noexcept {
    std::swap(block_, other.block_);
    return *this;
  }
  ~SharedBytes() { release(); }

  bool is_nil() const { return block_ == nullptr; }
  size_t size() const { return block_ ? block_->size : 0; }
  bool empty() const { return size() == 0; }
  std::string_view view() const { return block_ ? std::string_view(data(block_), block_->size) : std::string_view(); }
  operator std::string_view() const { return view(); }

  // Compares the contents. Nil equals empty.
  friend bool operator==(const SharedBytes& a, const SharedBytes& b) { return a.view() == b.view(); }

 private:
  struct Block {
    std::atomic<uint32_t> references;
    size_t size;
  };
  static char* data(Block* block) { return reinterpret_cast<char*>(block + 1); }
  static Block* allocate(size_t size);
  static void free_block(Block* block);
  void retain() {
    if (block_) block_->references.fetch_add(1, std::memory_order_relaxed);
  }
  void release() {
    if (block_ && block_->references.fetch_sub(1, std::memory_order_acq_rel) == 1) free_block(block_);
  }

  Block* block_ = nullptr;
};

}  // namespace holdfast
