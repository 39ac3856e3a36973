// CountingRandom is a deterministic env::RandomSource for fuzz targets. It returns 1, 2, 3 and so on.
#pragma once

#include <cstdint>

#include "env/process.h"

namespace holdfast {

struct CountingRandom final : env::RandomSource {
  uint64_t next() override { return ++count; }
  uint64_t count = 0;
};

}  // namespace holdfast
