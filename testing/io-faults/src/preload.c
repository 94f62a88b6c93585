// A library for LD_PRELOAD that counts the libc calls on the files of one directory, and fails one of them with EIO.
//
// readlink("/io-faults/N/DIRECTORY") returns the count so far as text, and starts a new count whose Nth call fails.
// Without a directory, nothing is counted.
//
// All wrapped functions take at most six integers or pointers, so one signature serves for all. That is why this file
// includes none of the headers that declare them.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

int dirfd(void *);
int dprintf(int, const char *, ...);
int fileno(void *);
int snprintf(char *, size_t, const char *, ...);
long readlinkat(int, const char *, char *, size_t);
unsigned alarm(unsigned);

enum { AT_FDCWD = -100, MAX_PATH = 4096, TIMEOUT_SECONDS = 300 };

static const char CONTROL_PREFIX[] = "/io-faults/";

// Never freed, because another thread may still read it.
static const char *_Atomic directory;
static atomic_long calls, failing_call;

long readlink(const char *path, char *target, size_t size) {
    if (strncmp(path, CONTROL_PREFIX, strlen(CONTROL_PREFIX)) != 0) {
        return readlinkat(AT_FDCWD, path, target, size);
    }
    // Ends a test that hangs after an error.
    alarm(TIMEOUT_SECONDS);
    char *rest;
    directory = NULL;
    long counted = atomic_exchange(&calls, 0);
    failing_call = strtol(path + strlen(CONTROL_PREFIX), &rest, 10);
    directory = *rest ? strdup(rest) : NULL;
    return snprintf(target, size, "%ld", counted);
}

// Counts a call on `path` if that is absolute, and otherwise on the file `fd`. Returns whether the call must fail.
static int must_fail(const char *function, int fd, const char *path) {
    const char *prefix = directory;
    if (!prefix) {
        return 0;
    }
    char link[32], resolved[MAX_PATH];
    if (!path || path[0] != '/') {
        int saved = errno;
        snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
        long length = readlinkat(AT_FDCWD, link, resolved, sizeof resolved - 1);
        resolved[length < 0 ? 0 : length] = 0;
        path = resolved;
        errno = saved;
    }
    if (strncmp(path, prefix, strlen(prefix)) != 0 || ++calls != failing_call) {
        return 0;
    }
    dprintf(2, "call %ld fails: %s %s\n", (long)failing_call, function, path);
    errno = EIO;
    return 1;
}

typedef long (*function)(long, long, long, long, long, long);

#define WRAP(name, fd, path, failure)                                                       \
    long name(long a, long b, long c, long d, long e, long f) {                             \
        static _Atomic function real;                                                       \
        if (!real) {                                                                        \
            real = (function)dlsym(RTLD_NEXT, #name);                                       \
        }                                                                                   \
        return must_fail(#name, fd, (const char *)path) ? failure : real(a, b, c, d, e, f); \
    }
#define ON_PATH(name) WRAP(name, AT_FDCWD, a, -1)
#define ON_PATH_AT(name) WRAP(name, a, b, -1)
#define ON_FILE(name) WRAP(name, a, NULL, -1)

ON_PATH(access) ON_PATH(stat) ON_PATH(stat64) ON_PATH(lstat) ON_PATH(lstat64) ON_PATH_AT(statx)
ON_PATH(open) ON_PATH(open64) ON_PATH_AT(openat) ON_PATH_AT(openat64)
ON_PATH(link) ON_PATH_AT(linkat) ON_PATH(unlink) ON_PATH_AT(unlinkat) ON_PATH(rename) ON_PATH(mkdir) ON_PATH(rmdir)
ON_FILE(read) ON_FILE(pread) ON_FILE(pread64) ON_FILE(fstat) ON_FILE(fstat64)
ON_FILE(write) ON_FILE(writev) ON_FILE(pwrite) ON_FILE(pwrite64)
ON_FILE(ftruncate) ON_FILE(ftruncate64) ON_FILE(fallocate) ON_FILE(fsync) ON_FILE(fdatasync) ON_FILE(sync_file_range)
WRAP(opendir, AT_FDCWD, a, 0)
WRAP(readdir, dirfd((void *)a), NULL, 0)
WRAP(readdir64, dirfd((void *)a), NULL, 0)
WRAP(fread_unlocked, fileno((void *)d), NULL, 0)
