// Separate from check.cc, which the simulator replaces.
#include "base/check.h"

namespace holdfast {

#if defined(__OPTIMIZE__) && !defined(HOLDFAST_SANITIZED)
constinit bool checks_invariants = false;
#else
constinit bool checks_invariants = true;
#endif

}  // namespace holdfast
