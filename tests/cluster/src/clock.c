// Shifts the wall clock of a process. Loaded by LD_PRELOAD.
//
// The file that METASTORE_CLOCK_OFFSET names has the offset in seconds, as a native integer of 64
// bits. It is mapped, so a change takes effect at once.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static volatile const int64_t *offset;
static int (*next)(clockid_t, struct timespec *);

__attribute__((constructor)) static void map_offset(void) {
  const char *path = getenv("METASTORE_CLOCK_OFFSET");
  int file = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;
  void *page = file < 0 ? MAP_FAILED : mmap(NULL, sizeof *offset, PROT_READ, MAP_SHARED, file, 0);
  if (page == MAP_FAILED)
    abort();
  close(file);

  offset = page;
  next = (int (*)(clockid_t, struct timespec *))dlsym(RTLD_NEXT, "clock_gettime");
}

int clock_gettime(clockid_t clock, struct timespec *now) {
  // The allocator reads the time before the constructor has run, and dlsym may allocate.
  if (!next)
    return (int)syscall(SYS_clock_gettime, clock, now);

  int result = next(clock, now);
  if (result == 0 && (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE))
    now->tv_sec += *offset;
  return result;
}
