// Memory allocator for small objects, only for the simulator, which allocates them all the time and spent an eighth of
// its time in malloc. It keeps free lists by size and finds an object's size by its address. Larger objects use malloc.
// Not used with sanitizers, because these check malloc.
#ifndef HOLDFAST_SANITIZED

#include <sys/mman.h>

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <cstdlib>
#include <new>

namespace {

constexpr size_t kStep = 16;
constexpr size_t kLargest = 1024;
constexpr size_t kChunk = 64 * 1024;
// Limits the reserved address space, not the used memory. When it is used up, malloc takes over.
constexpr size_t kChunks = 256 * 1024;

struct Piece {
  Piece* next;
};

// Free lists by size class. Each thread has its own. An object may be freed on another thread than it was allocated on.
thread_local Piece* free_pieces[kLargest / kStep + 1];

std::atomic<size_t> chunks_taken;
uint8_t step_of_chunk[kChunks];

char* reserve_space() {
  void* const at =
      mmap(nullptr, kChunks * kChunk, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
  if (at == MAP_FAILED) return nullptr;
  madvise(at, kChunks * kChunk, MADV_HUGEPAGE);
  return static_cast<char*>(at);
}

char* space() {
  static char* const begin = reserve_space();
  return begin;
}
// Start of the address space, for looking up objects. Set before the first allocation.
char* space_begin;

// Splits a new chunk into objects. Returns null if there is none left.
Piece* cut_chunk(size_t step) {
  char* const begin = space();
  if (begin == nullptr) return nullptr;
  space_begin = begin;
  const size_t chunk = chunks_taken.fetch_add(1, std::memory_order_relaxed);
  if (chunk >= kChunks) return nullptr;
  step_of_chunk[chunk] = static_cast<uint8_t>(step);
  Piece* list = nullptr;
  char* const at = begin + chunk * kChunk;
  for (size_t i = kChunk / (step * kStep); i-- > 0;) list = new (at + i * step * kStep) Piece{list};
  return list;
}

void* large(size_t size) {
  if (void* const at = std::malloc(size == 0 ? 1 : size)) return at;
  throw std::bad_alloc();
}

}  // namespace

void* operator new(size_t size) {
  if (size > kLargest) return large(size);
  const size_t step = (size + kStep - 1) / kStep + (size == 0 ? 1 : 0);
  Piece* piece = free_pieces[step];
  if (__builtin_expect(piece == nullptr, 0)) {
    piece = cut_chunk(step);
    if (piece == nullptr) return large(size);
  }
  free_pieces[step] = piece->next;
  // Prefetches the next free object. The next call for this size reads it, and it may not be in the cache.
  __builtin_prefetch(piece->next);
  return piece;
}

void operator delete(void* at) noexcept {
  const auto offset = static_cast<size_t>(static_cast<char*>(at) - space_begin);
  if (space_begin == nullptr || offset >= kChunks * kChunk) return std::free(at);
  Piece*& list = free_pieces[step_of_chunk[offset / kChunk]];
  list = new (at) Piece{list};
}

void operator delete(void* at, size_t) noexcept { operator delete(at); }

#endif
