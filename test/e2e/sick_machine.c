// For LD_PRELOAD. Syncing takes 100 ms while the file $MACHINE.slow exists, blocks with $MACHINE.stuck, and fails with
// $MACHINE.broken. The wall clock is ahead by $CLOCK_AHEAD seconds.
#define _GNU_SOURCE
#include <errno.h>
#include <limits.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static int disk_is(const char* state) {
  char path[PATH_MAX];
  snprintf(path, sizeof path, "%s.%s", getenv("MACHINE"), state);
  return access(path, F_OK) == 0;
}

int fdatasync(int fd) {
  if (disk_is("slow")) poll(NULL, 0, 100);
  while (disk_is("stuck")) poll(NULL, 0, 20);
  if (disk_is("broken")) return errno = EIO, -1;
  return syscall(SYS_fdatasync, fd);
}

int clock_gettime(clockid_t clock, struct timespec* time) {
  const int result = syscall(SYS_clock_gettime, clock, time);
  if (clock == CLOCK_REALTIME && getenv("CLOCK_AHEAD") != NULL) time->tv_sec += atoi(getenv("CLOCK_AHEAD"));
  return result;
}
