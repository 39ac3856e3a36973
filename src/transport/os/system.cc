#include "os/system.h"

#include <fcntl.h>
#include <sys/random.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstddef>
#include <cstdlib>
#include <cstring>
#include <ctime>
#include <utility>

#include "base/check.h"

namespace holdfast::os {

namespace {
int64_t read_clock(clockid_t id) {
  timespec t;
  clock_gettime(id, &t);
  return static_cast<int64_t>(t.tv_sec) * 1'000'000'000 + t.tv_nsec;
}
}  // namespace

env::Instant SystemClock::now() const { return {read_clock(CLOCK_MONOTONIC)}; }
int64_t SystemClock::unix_nanoseconds() const { return read_clock(CLOCK_REALTIME); }

void SystemSecretRandom::fill(void* bytes, size_t size) {
  auto* next = static_cast<char*>(bytes);
  while (size > 0) {
    ssize_t got = getrandom(next, size, 0);
    if (got < 0 && (errno == ENOSYS || errno == EPERM)) {
      static const int device = open("/dev/urandom", O_RDONLY | O_CLOEXEC);
      got = read(device, next, size);
    }
    if (got < 0 && errno == EINTR) continue;
    CHECK(got > 0, "neither getrandom nor /dev/urandom is available: errno {}", errno);
    next += got;
    size -= static_cast<size_t>(got);
  }
}

namespace {
uint64_t kernel_seed() {
  uint64_t seed;
  SystemSecretRandom().fill(&seed, sizeof(seed));
  return seed;
}
}  // namespace

SystemRandom::SystemRandom() : random_(kernel_seed()) {}

uint64_t SystemRandom::next() {
  MutexLock lock(mutex_);
  return random_.next();
}

void ProcessExit::die(std::string_view message) {
  logger_.fatal(message);
  if (flush_) flush_();
  _exit(1);
}

void ProcessExit::restart(std::string_view message) {
  if (!start_again_) die(message);
  logger_.audited(Audited::restart, LogLevel::error, message);
  if (flush_) flush_();
  start_again_();
  _exit(1);
}

void notify_systemd(std::string_view state) {
  const char* path = std::getenv("NOTIFY_SOCKET");
  if (path == nullptr || (path[0] != '/' && path[0] != '@')) return;
  sockaddr_un address{};
  address.sun_family = AF_UNIX;
  const size_t length = std::strlen(path);
  if (length >= sizeof address.sun_path) return;
  std::memcpy(address.sun_path, path, length);
  if (path[0] == '@') address.sun_path[0] = '\0';  // the abstract namespace
  const int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
  if (fd < 0) return;
  (void)sendto(fd, state.data(), state.size(), MSG_NOSIGNAL, reinterpret_cast<sockaddr*>(&address),
               static_cast<socklen_t>(offsetof(sockaddr_un, sun_path) + length));
  close(fd);
}

void set_systemd_status(std::string_view text) {
  constexpr size_t kBytesMax = 2000;  // systemd drops messages above PIPE_BUF
  std::string state = "STATUS=" + std::string(text.substr(0, kBytesMax));
  // The text can come from a peer. A newline would begin another command, and systemd ignores invalid UTF-8.
  std::ranges::replace_if(state, [](unsigned char byte) { return byte < ' ' || byte > '~'; }, '?');
  static Mutex mutex;
  static std::string previous;
  const MutexLock lock(mutex);
  if (std::exchange(previous, state) != state) notify_systemd(state);
}

}  // namespace holdfast::os
