// These functions replace the C library's old entry points for stat() and lstat(), which conda-forge's libstdc++ calls.
// The originals make system calls that aren't in the allow list of docs/hosts.md, so a seccomp filter would kill the member.
#include <fcntl.h>
#include <sys/stat.h>

// NOLINTBEGIN: the C library prescribes the names
extern "C" {

int __xstat(int, const char* path, struct stat* status) { return ::fstatat(AT_FDCWD, path, status, 0); }
int __lxstat(int, const char* path, struct stat* status) {
  return ::fstatat(AT_FDCWD, path, status, AT_SYMLINK_NOFOLLOW);
}
}
// NOLINTEND
