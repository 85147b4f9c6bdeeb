// Counts the bytes that a program hashes, encrypts or decrypts, and copies.
//
// This library is preloaded into a program that runs under Valgrind, which redirects the innermost functions of the
// cryptographic libraries to the wrappers below ("Function wrapping" in its manual). So no caller can avoid being
// counted, and the program itself has no counters. The counts are kept in the file that SEALANE_COUNTERS names.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>
#include <valgrind/valgrind.h>

// probe.rs reads the counts in this order.
enum { HASHED, CIPHERED, COPIED, COUNTERS };

static uint64_t unshared[COUNTERS];
static uint64_t *counts = unshared;

// Valgrind runs one thread at a time, but may switch between a load and its store.
static void count(int counter, uint64_t bytes) { __atomic_fetch_add(&counts[counter], bytes, __ATOMIC_RELAXED); }

__attribute__((constructor)) static void share_counts(void) {
    int file = open(getenv("SEALANE_COUNTERS"), O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    if (file < 0 || ftruncate(file, sizeof unshared) != 0) abort();
    counts = mmap(NULL, sizeof unshared, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (counts == MAP_FAILED) abort();
    close(file);
}

// Wraps the functions of up to six arguments whose symbols match `pattern`, in which Za stands for * and Zu for _.
#define WRAP(pattern, counter, bytes)                                                                                  \
    long I_WRAP_SONAME_FNNAME_ZZ(NONE, pattern)(long a1, long a2, long a3, long a4, long a5, long a6) {                \
        OrigFn original;                                                                                               \
        long result;                                                                                                   \
        VALGRIND_GET_ORIG_FN(original);                                                                                \
        count(counter, bytes);                                                                                         \
        CALL_FN_W_6W(result, original, a1, a2, a3, a4, a5, a6);                                                        \
        return result;                                                                                                 \
    }

// The block functions of AWS-LC, and of the crate sha2. Their third argument is the number of blocks.
WRAP(ZaZusha1ZublockZudataZuorderZuZa, HASHED, a3 * 64)
WRAP(ZaZusha256ZublockZudataZuorderZuZa, HASHED, a3 * 64)
WRAP(ZaZusha512ZublockZudataZuorderZuZa, HASHED, a3 * 128)
WRAP(Zasha25611compress25617hZa, HASHED, a3 * 64)
WRAP(Zasha51211compress51217hZa, HASHED, a3 * 128)
// AES-GCM of AWS-LC, which TLS and the volumes use. The fifth argument is the length.
WRAP(ZaZuCRYPTOZugcm128ZuencryptZa, CIPHERED, a5)
WRAP(ZaZuCRYPTOZugcm128ZudecryptZa, CIPHERED, a5)

// The dynamic linker prefers these two to those of the C library.
void *memmove(void *to, const void *from, size_t bytes) {
    static void *(*original)(void *, const void *, size_t);
    if (!original) original = dlsym(RTLD_NEXT, "memmove");
    count(COPIED, bytes);
    return original(to, from, bytes);
}

void *memcpy(void *to, const void *from, size_t bytes) __attribute__((alias("memmove")));
