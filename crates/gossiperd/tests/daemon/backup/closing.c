// A preloaded library that stands in for a network volume whose upload fails in close(2), as that of `rclone mount` can.
// It affects the written files whose paths match $PATTERN. $FAULT says what happens to such a file:
//
//   error   close fails with EIO
//   drop    close succeeds, but the file is gone
//   shorten close succeeds, but the file has lost its last byte

#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

int close(int fd) {
  const char *pattern = getenv("PATTERN"), *fault = getenv("FAULT");
  char link[64], path[4096] = "";
  snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
  int matches = readlink(link, path, sizeof path - 1) > 0 && fnmatch(pattern, path, 0) == 0;
  int is_written = (fcntl(fd, F_GETFL) & O_ACCMODE) != O_RDONLY;
  if (!matches || !is_written) return syscall(SYS_close, fd);

  if (strcmp(fault, "drop") == 0 && unlink(path) != 0) abort();
  if (strcmp(fault, "shorten") == 0 && ftruncate(fd, lseek(fd, 0, SEEK_END) - 1) != 0) abort();
  int result = syscall(SYS_close, fd);
  if (strcmp(fault, "error") != 0) return result;
  errno = EIO;
  return -1;
}
