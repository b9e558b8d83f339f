// An LD_PRELOAD shim that injects faults into fsync and fdatasync, and traces file operations.
//
// QUORATE_FSYNC names a file with a fault: a delay in milliseconds, `EIO` to fail, `HANG` to block
// until the file changes, or `SKIP` to report success without syncing. A space and a shell pattern
// may follow, which limit the fault to matching paths. Each further line is another fault.
//
// QUORATE_FSYNC_TRACE names a file that gets a line for each completed operation below the
// directory QUORATE_DATA_DIR. tests/power-loss/fsync_trace.py reads it.
#define _GNU_SOURCE
#include <ctype.h>
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#define DETAIL_BYTES 4096
#define FAULT_BYTES 256
// The trace lists the markers in written data. A marker is this prefix and three digits.
#define MARKER "TRACED"
#define MARKER_BYTES (sizeof MARKER - 1 + 3)

static int trace_fd = -1;
static const char *data_dir;

__attribute__((constructor)) static void open_trace(void) {
  const char *path = getenv("QUORATE_FSYNC_TRACE");
  data_dir = getenv("QUORATE_DATA_DIR");
  if (path && data_dir) trace_fd = open(path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
}

static void path_of(int fd, char path[PATH_MAX]) {
  char link[32];
  snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
  ssize_t length = readlink(link, path, PATH_MAX - 1);
  path[length < 0 ? 0 : length] = 0;
}

static int is_traced(const char *path) {
  return trace_fd >= 0 && !strncmp(path, data_dir, strlen(data_dir));
}

static long trace_position(void) {
  struct stat status;
  return trace_fd < 0 || fstat(trace_fd, &status) ? 0 : status.st_size;
}

// `started` is the trace's length when the operation began.
static void trace(const char *operation, long started, ino_t inode, const char *path, const char *detail) {
  char line[PATH_MAX + DETAIL_BYTES + 128];
  int length = snprintf(line, sizeof line, "%s\t%ld\t%ld\t%lu\t%s\t%s\n", operation, started,
                        syscall(SYS_gettid), (unsigned long)inode, path, detail);
  syscall(SYS_write, trace_fd, line, length);
}

static void append(char detail[DETAIL_BYTES], const char *word, size_t length) {
  size_t used = strlen(detail);
  snprintf(detail + used, DETAIL_BYTES - used, "%.*s ", (int)length, word);
}

// Lists the entries of a directory as NAME=INODE. Lists nothing for another file.
static void list_entries(const char *path, char detail[DETAIL_BYTES]) {
  DIR *directory = opendir(path);
  if (!directory) return;
  for (struct dirent *entry; (entry = readdir(directory));) {
    char word[NAME_MAX + 32];
    append(detail, word, snprintf(word, sizeof word, "%s=%lu", entry->d_name, (unsigned long)entry->d_ino));
  }
  closedir(directory);
}

// Reads the first fault that applies to `path`, or an empty text.
static void read_fault(const char *path, char fault[FAULT_BYTES]) {
  const char *control = getenv("QUORATE_FSYNC");
  FILE *file = control ? fopen(control, "r") : 0;
  int applies = 0;
  while (file && !applies && fgets(fault, FAULT_BYTES, file)) {
    fault[strcspn(fault, "\n")] = 0;
    const char *pattern = strchr(fault, ' ');
    applies = !pattern || !fnmatch(pattern + 1, path, 0);
  }
  if (file) fclose(file);
  if (!applies) fault[0] = 0;
}

static int sync_file(long call, int fd) {
  char path[PATH_MAX], fault[FAULT_BYTES], entries[DETAIL_BYTES] = "";
  struct stat status;
  long started = trace_position();
  path_of(fd, path);
  if (is_traced(path)) list_entries(path, entries);
  do {
    read_fault(path, fault);
  } while (!strncmp(fault, "HANG", 4) && !usleep(20000));
  if (!strncmp(fault, "SKIP", 4)) return 0;
  if (!strncmp(fault, "EIO", 3)) {
    errno = EIO;
    return -1;
  }
  usleep(atoi(fault) * 1000);
  int result = syscall(call, fd);
  if (!result && is_traced(path) && !fstat(fd, &status)) trace("sync", started, status.st_ino, path, entries);
  return result;
}

int fdatasync(int fd) { return sync_file(SYS_fdatasync, fd); }
int fsync(int fd) { return sync_file(SYS_fsync, fd); }

static ssize_t trace_write(long started, int fd, const char *data, ssize_t written) {
  if (trace_fd < 0 || written <= 0) return written;
  char path[PATH_MAX], markers[DETAIL_BYTES] = "";
  struct stat status;
  path_of(fd, path);
  if (!is_traced(path) || fstat(fd, &status)) return written;
  const char *end = data + written;
  while ((data = memmem(data, end - data, MARKER, sizeof MARKER - 1)) && data + MARKER_BYTES <= end) {
    // Compression can replace the digits with any bytes.
    const unsigned char *number = (const unsigned char *)data + sizeof MARKER - 1;
    if (isdigit(number[0]) && isdigit(number[1]) && isdigit(number[2])) append(markers, data, MARKER_BYTES);
    data += MARKER_BYTES;
  }
  trace("write", started, status.st_ino, path, markers);
  return written;
}

ssize_t write(int fd, const void *data, size_t length) {
  long started = trace_position();
  return trace_write(started, fd, data, syscall(SYS_write, fd, data, length));
}

ssize_t pwrite64(int fd, const void *data, size_t length, off64_t offset) {
  long started = trace_position();
  return trace_write(started, fd, data, syscall(SYS_pwrite64, fd, data, length, offset));
}

int rename(const char *from, const char *to) {
  struct stat status = {0};
  long started = trace_position();
  if (is_traced(from)) lstat(from, &status);
  int result = renameat(AT_FDCWD, from, AT_FDCWD, to);
  if (!result && is_traced(to)) trace("rename", started, status.st_ino, to, "");
  return result;
}

int unlink(const char *path) {
  long started = trace_position();
  int result = unlinkat(AT_FDCWD, path, 0);
  if (!result && is_traced(path)) trace("unlink", started, 0, path, "");
  return result;
}
