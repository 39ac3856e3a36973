// Implements the small interfaces of env/ with the operating system: clock, random numbers, and process exit. Also
// notifies systemd.
#pragma once

#include <functional>
#include <string_view>

#include "base/log.h"
#include "base/mutex.h"
#include "base/random.h"
#include "env/clock.h"
#include "env/process.h"

namespace holdfast::os {

// Implements env::Clock with CLOCK_MONOTONIC and CLOCK_REALTIME. Thread-safe; has no state.
class SystemClock final : public env::Clock {
 public:
  env::Instant now() const override;
  int64_t unix_nanoseconds() const override;
};

// Random numbers from the kernel. SystemRandom is a fast generator that the kernel only seeds, so it isn't for secrets.
// SystemSecretRandom returns the kernel's own random bytes. Both are thread-safe, and terminate the process if the
// kernel gives no randomness.
class SystemRandom final : public env::RandomSource {
 public:
  SystemRandom();
  uint64_t next() override;

 private:
  Mutex mutex_;
  Random random_ ABSL_GUARDED_BY(mutex_);
};

class SystemSecretRandom final : public env::SecretRandom {
 public:
  void fill(void* bytes, size_t size) override;
};

// Implements env::Process: logs a fatal error and exits with code 1. Destructors and exit handlers don't run, because
// the state in memory can't be trusted and other threads still run. Thread-safe.
class ProcessExit final : public env::Process {
 public:
  // die() calls `flush` after it logged the message, so that a buffering logger can write it. `flush` may be empty.
  explicit ProcessExit(Logger& logger, std::function<void()> flush = {}) : logger_(logger), flush_(std::move(flush)) {}
  [[noreturn]] void die(std::string_view message) override;
  [[noreturn]] void restart(std::string_view message) override;
  // Sets the function that restart() calls, after logging, to start the server again. If `start_again` returns or was
  // never set, the process exits with code 1. Call restart_with() before other threads use this object.
  void restart_with(std::function<void()> start_again) { start_again_ = std::move(start_again); }

 private:
  Logger& logger_;
  const std::function<void()> flush_;
  std::function<void()> start_again_;
};

// Notifies systemd about the state of the service (OPS-18): sends one datagram to $NOTIFY_SOCKET. `state` has
// sd_notify's format: "READY=1", "STOPPING=1". Does nothing if $NOTIFY_SOCKET isn't set, and ignores errors.
void notify_systemd(std::string_view state);
// Sets the line that `systemctl status` shows, unless it is unchanged. Thread-safe.
void set_systemd_status(std::string_view text);

}  // namespace holdfast::os
