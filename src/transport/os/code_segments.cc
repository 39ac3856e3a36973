#include "os/code_segments.h"

#include <link.h>

#include <algorithm>
#include <span>
#include <string_view>

#include "fmt/format.h"

// cmake/static.ld defines these in static binaries. Otherwise they are null.
extern "C" {
[[gnu::weak]] extern const char holdfast_allocator_begin[], holdfast_allocator_end[];
[[gnu::weak]] extern const char holdfast_no_unwinding_begin[], holdfast_no_unwinding_end[];
}

namespace holdfast::os {

namespace {

std::string build_id_of(const dl_phdr_info& object) {
  const auto padded = [](size_t bytes) { return (bytes + 3) / 4 * 4; };
  std::string id;
  for (const Elf64_Phdr& header : std::span(object.dlpi_phdr, object.dlpi_phnum)) {
    if (header.p_type != PT_NOTE) continue;
    // NOLINTNEXTLINE(performance-no-int-to-ptr): the loader gives addresses as numbers
    const auto* notes = reinterpret_cast<const uint8_t*>(object.dlpi_addr + header.p_vaddr);
    for (size_t at = 0; at + sizeof(Elf64_Nhdr) <= header.p_memsz;) {
      const auto& note = *reinterpret_cast<const Elf64_Nhdr*>(notes + at);
      at += sizeof note + padded(note.n_namesz);
      if (note.n_type == NT_GNU_BUILD_ID && id.empty())
        for (const uint8_t byte : std::span(notes + at, note.n_descsz)) id += fmt::format("{:02x}", byte);
      at += padded(note.n_descsz);
    }
  }
  return id;
}

std::vector<CodeSegment> code_of(const char* begin, const char* end,
                                 std::initializer_list<std::string_view> libraries) {
  if (begin != nullptr) return {{.begin = reinterpret_cast<uintptr_t>(begin), .end = reinterpret_cast<uintptr_t>(end)}};
  std::vector<CodeSegment> segments = code_segments();
  std::erase_if(segments, [&](const CodeSegment& segment) {
    return std::ranges::none_of(libraries, [&](auto name) { return segment.path.contains(name); });
  });
  return segments;
}

}  // namespace

std::vector<CodeSegment> code_segments() {
  std::vector<CodeSegment> segments;
  dl_iterate_phdr(
      [](dl_phdr_info* object, size_t, void* found) {
        for (const Elf64_Phdr& header : std::span(object->dlpi_phdr, object->dlpi_phnum)) {
          if (header.p_type != PT_LOAD || (header.p_flags & PF_X) == 0) continue;
          const uintptr_t begin = object->dlpi_addr + header.p_vaddr;
          static_cast<std::vector<CodeSegment>*>(found)->push_back(
              {*object->dlpi_name == '\0' ? kOwnProgram : object->dlpi_name, build_id_of(*object), object->dlpi_addr,
               begin, begin + header.p_memsz, header.p_offset});
        }
        return 0;
      },
      &segments);
  return segments;
}

uintptr_t interrupted_address(const ucontext_t& context) {
#ifdef __aarch64__
  return context.uc_mcontext.pc;
#else
  return static_cast<uintptr_t>(context.uc_mcontext.gregs[REG_RIP]);
#endif
}

std::vector<CodeSegment> allocator_code() {
  return code_of(holdfast_allocator_begin, holdfast_allocator_end, {"libjemalloc"});
}

std::vector<CodeSegment> code_without_safe_unwinding() {
  return code_of(holdfast_no_unwinding_begin, holdfast_no_unwinding_end, {"libcrypto", "libgcc"});
}

}  // namespace holdfast::os
