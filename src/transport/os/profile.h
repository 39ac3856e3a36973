// Samples the stacks of this process, and encodes profiles for the tool pprof (docs/decisions/0078).
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "env/clock.h"

namespace holdfast::os {

struct Profile {
  struct Type {
    std::string name, unit;
  };
  // The innermost function first. A caller's address is inside its call instruction.
  using Stack = std::vector<uintptr_t>;

  std::vector<Type> sample_types;
  Type period_type;
  int64_t period = 0;  // between two samples
  int64_t unix_nanoseconds = 0;
  env::Duration duration{};
  bool hides_allocator = false;                   // omit the memory allocator's stack frames
  std::map<Stack, std::vector<int64_t>> samples;  // one value for each sample type
};

// Returns pprof's message Profile, not compressed. The addresses must be of this process. Blocks while it reads the
// names of functions from the binary, its libraries, and their files in /usr/lib/debug. Any thread.
std::string encode_pprof(const Profile& profile);

// While it exists, records the stack of the running thread after each 10 ms of CPU time that the process uses. It owns
// the signal SIGPROF, so only one may exist at a time. Not thread-safe.
class CpuSampler {
 public:
  CpuSampler();
  ~CpuSampler();
  CpuSampler(const CpuSampler&) = delete;
  CpuSampler& operator=(const CpuSampler&) = delete;

  // Adds the new samples to the profile and returns it. Call collect() every kCollectInterval; otherwise samples may be
  // dropped.
  static constexpr env::Duration kCollectInterval = std::chrono::milliseconds(100);
  const Profile& collect();

  struct Buffer;

 private:
  const std::unique_ptr<Buffer> buffer_;
  Profile profile_;
};

}  // namespace holdfast::os
