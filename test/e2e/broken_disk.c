// For LD_PRELOAD: while the file named by BROKEN_DISK exists, syncing fails with EIO. If SYNC_MICROSECONDS is set,
// each sync takes that much longer.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <stdlib.h>
#include <sys/types.h>
#include <unistd.h>

static int broken(void) {
  const char* path = getenv("BROKEN_DISK");
  return path != NULL && access(path, F_OK) == 0;
}

static int sync_with(const char* function, int fd) {
  const char* delay = getenv("SYNC_MICROSECONDS");
  if (delay != NULL) usleep(atoi(delay));
  if (!broken()) return ((int (*)(int))dlsym(RTLD_NEXT, function))(fd);
  errno = EIO;
  return -1;
}

int fsync(int fd) { return sync_with("fsync", fd); }
int fdatasync(int fd) { return sync_with("fdatasync", fd); }
