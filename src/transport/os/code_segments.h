// These functions locate the executable segments of this process, for profiles and crash reports. They work in both
// statically and dynamically linked binaries. Thread-safe, but not async-signal-safe.
#pragma once

#include <ucontext.h>

#include <cstdint>
#include <string>
#include <vector>

namespace holdfast::os {

// Still refers to the running binary after an upgrade has replaced its file.
inline constexpr const char* kOwnProgram = "/proc/self/exe";

// The code of the binary or of one library.
struct CodeSegment {
  std::string path;
  std::string build_id;  // hexadecimal; may be empty
  uintptr_t base = 0;    // added to the addresses in the file
  uintptr_t begin = 0, end = 0;
  uint64_t file_offset = 0;

  bool contains(uintptr_t address) const { return begin <= address && address < end; }
};

// Returns the binary's segments, and then those of the shared libraries.
std::vector<CodeSegment> code_segments();

// Returns the program counter at which a signal interrupted its thread. Unlike the other functions, it is safe in a
// signal handler.
uintptr_t interrupted_address(const ucontext_t& context);

// Returns the address ranges of jemalloc's code. Rely only on `begin` and `end` in the result.
std::vector<CodeSegment> allocator_code();
// Returns the address ranges of code from which a stack walk may crash: OpenSSL's assembly has handwritten unwind
// tables, and libgcc rewrites the stack while it throws an exception. Rely only on `begin` and `end` in the result.
std::vector<CodeSegment> code_without_safe_unwinding();

}  // namespace holdfast::os
