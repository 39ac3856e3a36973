// Replaces two libc functions for the server's libraries, so that it runs under seccomp filters that etcd runs under.
// The libraries have no settings for this, so the linker redirects their calls (--wrap).
#include <fcntl.h>
#include <sys/ioctl.h>

#include <cstddef>

#include "os/system.h"

// NOLINTBEGIN: the linker prescribes the names, and libc the types.
extern "C" int __real_ioctl(int descriptor, unsigned long request, ...);

// Boost.Asio makes sockets non-blocking with ioctl(), which a filter may forbid.
extern "C" int __wrap_ioctl(int descriptor, unsigned long request, void* argument) {
  if (request != FIONBIO) return __real_ioctl(descriptor, request, argument);
  const int flags = fcntl(descriptor, F_GETFL);
  if (flags < 0) return -1;
  return fcntl(descriptor, F_SETFL, *static_cast<const int*>(argument) != 0 ? flags | O_NONBLOCK : flags & ~O_NONBLOCK);
}

// On a recent kernel, OpenSSL doesn't fall back to /dev/urandom. This reaches it only if it is linked statically.
extern "C" int __wrap_getentropy(void* bytes, size_t size) {
  holdfast::os::SystemSecretRandom().fill(bytes, size);
  return 0;
}
// NOLINTEND
