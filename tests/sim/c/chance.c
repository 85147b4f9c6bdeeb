/* Deterministic randomness and system clock for one simulation.
 *
 * All randomness in a process (hash map keys, tokio's select!, rand, ids) comes from getrandom(3),
 * and all time from clock_gettime(3). The definitions in this file override those of libc. If
 * SEALANE_SIM_CHANCE is set to a number, both depend only on that seed and on the number of calls
 * that the thread has made, so a run can be repeated. Otherwise they call the kernel.
 *
 * Simulated time belongs to tokio and turmoil, and does not pass through here. This clock only has
 * to advance, and to do so identically in every run.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <sys/types.h>
#include <time.h>
#include <unistd.h>

static int decided; /* 0: undecided, 1: use the kernel, 2: use the seed */
static uint64_t seed;
static __thread uint64_t asked;
static __thread uint64_t ticks;

static int ours(void) {
  if (decided == 0) {
    const char *s = getenv("SEALANE_SIM_CHANCE");
    seed = s ? strtoull(s, NULL, 10) : 0;
    decided = s ? 2 : 1;
  }
  return decided == 2;
}

/* SplitMix64. */
static uint64_t next(void) {
  uint64_t z = seed * 0xd1342543de82ef95ULL + ++asked * 0x9e3779b97f4a7c15ULL;
  z = (z ^ (z >> 30)) * 0xbf58476d1ce4e5b9ULL;
  z = (z ^ (z >> 27)) * 0x94d049bb133111ebULL;
  return z ^ (z >> 31);
}

ssize_t getrandom(void *buf, size_t len, unsigned int flags) {
  if (!ours()) return syscall(SYS_getrandom, buf, len, flags);
  unsigned char *out = buf;
  uint64_t word = 0;
  for (size_t i = 0; i < len; i++) {
    if (i % 8 == 0) word = next();
    out[i] = (unsigned char)(word >> (8 * (i % 8)));
  }
  return (ssize_t)len;
}

int clock_gettime(clockid_t clock, struct timespec *at) {
  if (!ours()) {
    long r = syscall(SYS_clock_gettime, clock, at);
    return (int)r;
  }
  uint64_t now = ++ticks * 1000;
  at->tv_sec = (time_t)(1767225600ULL + now / 1000000000ULL); /* 2026-01-01 */
  at->tv_nsec = (long)(now % 1000000000ULL);
  return 0;
}
