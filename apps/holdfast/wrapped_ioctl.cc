// Makes sockets non-blocking with fcntl(), so that the server runs under seccomp filters that forbid ioctl(), as etcd
// does. Boost.Asio calls ioctl(FIONBIO) and has no setting for this, so the linker redirects the calls (--wrap=ioctl).
#include <fcntl.h>
#include <sys/ioctl.h>

// NOLINTBEGIN: the linker prescribes the names, and libc the types.
extern "C" int __real_ioctl(int descriptor, unsigned long request, ...);

extern "C" int __wrap_ioctl(int descriptor, unsigned long request, void* argument) {
  if (request != FIONBIO) return __real_ioctl(descriptor, request, argument);
  const int flags = fcntl(descriptor, F_GETFL);
  if (flags < 0) return -1;
  return fcntl(descriptor, F_SETFL, *static_cast<const int*>(argument) != 0 ? flags | O_NONBLOCK : flags & ~O_NONBLOCK);
}
// NOLINTEND
