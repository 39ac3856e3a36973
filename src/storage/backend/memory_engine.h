// A storage engine in memory, for unit tests and for dry runs. A MemoryImage stands for the disk, and outlives the
// engine. After a simulated crash it still holds what was committed, but not the batches that were pending
// or only sealed. Commits are atomic, as LMDB's are. One thread only.
#pragma once

#include <array>
#include <atomic>
#include <functional>
#include <map>
#include <memory>
#include <string>

#include "absl/status/status.h"
#include "backend/engine.h"

namespace holdfast::backend {

class MemoryImage {
 public:
  struct State {
    std::array<std::map<std::string, std::string, std::less<>>, kBucketCount> buckets;
    int64_t bytes = 0;
  };
  // Readers share this state with the image. If a reader holds it, the next commit writes to a copy.
  std::shared_ptr<State> state = std::make_shared<State>();
  std::atomic<uint64_t> reads = 0;         // calls of the readers
  std::atomic<uint64_t> records_read = 0;  // of Bucket::key
  bool is_cold = false;                    // get() then needs Reader::may_block
  uint64_t commits = 0;
  uint64_t engine_replacements = 0;  // how often another engine took over (installed snapshots)
  // Called before each commit if set. An error makes the commit fail (to simulate a full or broken disk).
  std::function<absl::Status()> before_commit;
};

std::unique_ptr<Engine> make_memory_engine(std::shared_ptr<MemoryImage> image);

}  // namespace holdfast::backend
