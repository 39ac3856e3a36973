#include "grpc/call_pool.h"

#include <cstdlib>
#include <cstring>
#include <utility>

namespace holdfast::grpc {

BlockCache::BlockCache() {
  allocator_.mem_user_data = this;
  allocator_.malloc = [](size_t size, void* self) { return static_cast<BlockCache*>(self)->take(size); };
  allocator_.free = [](void* block, void* self) { static_cast<BlockCache*>(self)->give_back(block); };
  allocator_.calloc = [](size_t count, size_t size, void* self) -> void* {
    if (size != 0 && count > SIZE_MAX / size) return nullptr;
    void* block = static_cast<BlockCache*>(self)->take(count * size);
    if (block) memset(block, 0, count * size);
    return block;
  };
  allocator_.realloc = [](void* block, size_t size, void* self) {
    return static_cast<BlockCache*>(self)->resize(block, size);
  };
}

BlockCache::~BlockCache() {
  for (Header* first : free_) {
    while (first != nullptr) {
      Header* next = first->next;
      std::free(first);
      first = next;
    }
  }
}

void* BlockCache::take(size_t size) {
  size_t size_class = size == 0 ? 0 : (size - 1) / kStep;
  if (size_class < kClasses && free_[size_class] != nullptr) {
    Header* header = free_[size_class];
    free_[size_class] = header->next;
    --kept_[size_class];
    return header + 1;
  }
  size_t block_capacity = size_class < kClasses ? (size_class + 1) * kStep : size;
  if (block_capacity > SIZE_MAX - sizeof(Header)) return nullptr;
  auto* header = static_cast<Header*>(std::malloc(sizeof(Header) + block_capacity));
  if (header == nullptr) return nullptr;
  header->size_class = size_class < kClasses ? size_class : kClasses;
  header->size = size;
  if (size_class >= kClasses) large_bytes_ += size;
  return header + 1;
}

void BlockCache::give_back(void* block) {
  if (block == nullptr) return;
  Header* header = static_cast<Header*>(block) - 1;
  size_t size_class = header->size_class;
  if (size_class == kClasses || kept_[size_class] == kKept) {
    if (size_class == kClasses) large_bytes_ -= header->size;
    std::free(header);
    return;
  }
  header->next = free_[size_class];
  free_[size_class] = header;
  ++kept_[size_class];
}

void* BlockCache::resize(void* block, size_t size) {
  if (block == nullptr) return take(size);
  Header* header = static_cast<Header*>(block) - 1;
  if (header->size_class == kClasses && size > kClasses * kStep) {
    auto* moved = static_cast<Header*>(std::realloc(header, sizeof(Header) + size));
    if (moved == nullptr) return nullptr;
    large_bytes_ += size - std::exchange(moved->size, size);
    return moved + 1;
  }
  if (header->size_class < kClasses && size <= (header->size_class + 1) * kStep) return block;
  void* other = take(size);
  if (other == nullptr) return nullptr;
  // A block without a size class only gets here to shrink, so `size` bytes may be copied.
  size_t old_capacity = header->size_class < kClasses ? (header->size_class + 1) * kStep : size;
  memcpy(other, block, old_capacity < size ? old_capacity : size);
  give_back(block);
  return other;
}

template <class T>
typename CallPool<T>::List& CallPool<T>::list() {
  thread_local List calls;
  return calls;
}

template <class T>
CallPool<T>::List::~List() {
  for (T* call : calls) delete call;
}

template <class T>
T* CallPool<T>::take() {
  auto& calls = list().calls;
  if (calls.empty()) return new T();
  T* call = calls.back();
  calls.pop_back();
  return call;
}

template <class T>
void CallPool<T>::give_back(T* call) {
  bool large = call->fields_.text.capacity() > kRequestBytesKept;
  if constexpr (std::is_same_v<T, UnaryCall>) {
    large = large || call->request_.capacity() > kRequestBytesKept;
    call->request_.clear();
  }
  auto& calls = list().calls;
  if (large || calls.size() >= kKept) {
    delete call;
  } else {
    calls.push_back(call);
  }
}

template class CallPool<UnaryCall>;
template class CallPool<StreamCall>;

}  // namespace holdfast::grpc
