// Each installed header includes this one first. Debian's Abseil includes <ciso646>, of which recent versions of
// libstdc++ warn, but only the first time.
#pragma once

#if __has_include(<ciso646>)
#pragma GCC diagnostic push
#pragma GCC diagnostic ignored "-Wcpp"
#include <ciso646>
#pragma GCC diagnostic pop
#endif
