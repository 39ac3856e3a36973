// A deterministic random number generator (xoshiro256**, seeded through splitmix64). The same seed gives the same
// sequence on every platform; simulation depends on it. Not for secrets. Not thread-safe.
#pragma once

#include <cstdint>

namespace holdfast {

class Random {
 public:
  explicit Random(uint64_t seed);

  uint64_t next();
  // Returns a uniformly distributed number in [0, bound). bound must be > 0.
  uint64_t below(uint64_t bound);
  // Returns a uniformly distributed number in [low, high].
  int64_t between(int64_t low, int64_t high);
  // Returns true with probability numerator / denominator.
  bool chance(uint64_t numerator, uint64_t denominator) { return below(denominator) < numerator; }
  // Returns a new generator, whose sequence doesn't depend on further use of this one.
  Random fork() { return Random(next()); }

 private:
  uint64_t state_[4];
};

}  // namespace holdfast
