// Support code that lets a statically linked binary run on any distribution (docs/decisions/0102). cmake/link-static
// redirects the functions below to their __wrap_ versions.
#include <fcntl.h>
#include <netdb.h>
#include <openssl/crypto.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <unwind.h>

#include <cerrno>

#include "os/system.h"

namespace {

bool can_unwind = false;

[[gnu::constructor(101)]] void prepare_static_program() {
  can_unwind = true;
  // The machine's openssl.cnf is meant for another OpenSSL, and may request modules. etcd doesn't read it either.
  OPENSSL_init_crypto(OPENSSL_INIT_NO_LOAD_CONFIG, nullptr);
}

}  // namespace

// NOLINTBEGIN: the linker prescribes the names
extern "C" {

// jemalloc tries the unwinder at the first allocation. That is before the C library can find the unwind tables.
_Unwind_Reason_Code __real__Unwind_Backtrace(_Unwind_Trace_Fn visit, void* argument);
_Unwind_Reason_Code __wrap__Unwind_Backtrace(_Unwind_Trace_Fn visit, void* argument) {
  return can_unwind ? __real__Unwind_Backtrace(visit, argument) : _URC_END_OF_STACK;
}

// The C library falls back to clone, which etcd uses, only if clone3 fails with ENOSYS. Older seccomp filters, such as
// Docker's before 20.10.10, return EPERM or kill the process.
int __wrap___clone3(void*, size_t, int (*)(void*), void*) {
  errno = ENOSYS;
  return -1;
}

// The only writable file mapping is LMDB's table of readers, which no other process uses (backend/page_pin.h). Some
// file systems, such as 9p without a cache, can't write such a mapping back.
void* __real_mmap(void* address, size_t bytes, int protection, int flags, int file, off_t offset);
void* __wrap_mmap(void* address, size_t bytes, int protection, int flags, int file, off_t offset) {
  constexpr size_t kTableBytesMax = 256 << 10;
  void* const map = __real_mmap(address, bytes, protection, flags, file, offset);
  if (map != MAP_FAILED || flags != MAP_SHARED || (protection & PROT_WRITE) == 0 || bytes > kTableBytesMax) return map;
  return __real_mmap(address, bytes, protection, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
}

// Boost.Asio makes sockets non-blocking with ioctl(), which a seccomp filter for etcd may forbid.
int __real_ioctl(int descriptor, unsigned long request, ...);
int __wrap_ioctl(int descriptor, unsigned long request, void* argument) {
  if (request != FIONBIO) return __real_ioctl(descriptor, request, argument);
  const int flags = fcntl(descriptor, F_GETFL);
  if (flags < 0) return -1;
  return fcntl(descriptor, F_SETFL, *static_cast<const int*>(argument) != 0 ? flags | O_NONBLOCK : flags & ~O_NONBLOCK);
}

// On a recent kernel, OpenSSL doesn't fall back to /dev/urandom.
int __wrap_getentropy(void* bytes, size_t size) {
  holdfast::os::SystemSecretRandom().fill(bytes, size);
  return 0;
}

// OpenSSL and c-ares refer to these, for features that Holdfast doesn't use. They would load the machine's modules,
// which crash when combined with another version of the C library.
void* __wrap_dlopen(const char*, int) { return nullptr; }
int __wrap_getaddrinfo(const char*, const char*, const addrinfo*, addrinfo**) { return EAI_FAIL; }
void __wrap_freeaddrinfo(addrinfo*) {}
int __wrap_getnameinfo(const sockaddr*, socklen_t, char*, socklen_t, char*, socklen_t, int) { return EAI_FAIL; }
hostent* __wrap_gethostbyname(const char*) { return nullptr; }
servent* __wrap_getservbyname(const char*, const char*) { return nullptr; }
int __wrap_getservbyname_r(const char*, const char*, servent*, char*, size_t, servent** found) {
  *found = nullptr;
  return 0;
}
int __wrap_getservbyport_r(int, const char*, servent*, char*, size_t, servent** found) {
  *found = nullptr;
  return 0;
}
}
// NOLINTEND
