// With LD_PRELOAD, a process sees as many cores as GOMAXPROCS gives to etcd. Emulating them would take hours.
#define _GNU_SOURCE
#include <sched.h>
#include <stdlib.h>
#include <string.h>

// RocksDB asks this function, through the library of C++.
int get_nprocs(void) { return atoi(getenv("GOMAXPROCS")); }

// Rust and jemalloc ask this one.
int sched_getaffinity(pid_t process, size_t bytes, cpu_set_t *cores) {
  memset(cores, 0, bytes);
  for (int core = get_nprocs() - 1; core >= 0; core--) CPU_SET_S(core, bytes, cores);
  return 0;
}
