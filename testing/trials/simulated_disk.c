// A library for LD_PRELOAD that replaces the syncs of a process with those of a simulated cloud volume.
// simulated_disk.py describes the model. Syncs do not reach the real disk, so the data is not durable.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

enum { OPERATION_BYTES = 256 << 10, NANOSECONDS = 1000000000 };

// The file $SIMULATED_DISK. simulated_disk.py sets the first two fields, and reads the others.
static struct {
    _Atomic uint64_t operation_nanoseconds, latency_nanoseconds, syncs, operations;
} *disk;

// Bytes that were written to files, and that no sync has been charged for yet.
static _Atomic uint64_t uncharged_bytes;
// When the disk can start its next operation.
static _Atomic uint64_t free_at;

__attribute__((constructor)) static void map_disk(void) {
    const char *path = getenv("SIMULATED_DISK");
    int fd = open(path ? path : "", O_RDWR);
    disk = fd < 0 ? MAP_FAILED : mmap(NULL, sizeof *disk, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    if (disk == MAP_FAILED) {
        perror("cannot map the file $SIMULATED_DISK");
        _exit(1);
    }
    close(fd);
}

// Returns the number of whole operations in the uncharged bytes, and leaves the remainder.
static uint64_t take_written_operations(void) {
    uint64_t bytes = uncharged_bytes;
    while (!atomic_compare_exchange_weak(&uncharged_bytes, &bytes, bytes % OPERATION_BYTES)) {
    }
    return bytes / OPERATION_BYTES;
}

// Queues operations behind those of all other threads, and returns when the last of them starts.
static uint64_t enqueue(uint64_t operations) {
    struct timespec clock;
    clock_gettime(CLOCK_MONOTONIC, &clock);
    uint64_t now = (uint64_t)clock.tv_sec * NANOSECONDS + clock.tv_nsec;
    uint64_t each = disk->operation_nanoseconds, earliest = free_at, start;
    do {
        start = earliest > now ? earliest : now;
    } while (!atomic_compare_exchange_weak(&free_at, &earliest, start + operations * each));
    return start + (operations - 1) * each;
}

int fsync(int fd) {
    (void)fd;
    uint64_t operations = 1 + take_written_operations();
    uint64_t end = enqueue(operations) + disk->latency_nanoseconds;
    struct timespec until = {.tv_sec = end / NANOSECONDS, .tv_nsec = end % NANOSECONDS};
    while (clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &until, NULL) == EINTR) {
    }
    disk->syncs += 1;
    disk->operations += operations;
    return 0;
}

int fdatasync(int fd) {
    return fsync(fd);
}

// RocksDB starts writeback with this. The next sync is charged for the bytes.
int sync_file_range(int fd, off64_t offset, off64_t bytes, unsigned flags) {
    (void)fd, (void)offset, (void)bytes, (void)flags;
    return 0;
}

static ssize_t count_written(int fd, ssize_t bytes) {
    struct stat status;
    if (bytes > 0 && fstat(fd, &status) == 0 && S_ISREG(status.st_mode)) {
        uncharged_bytes += bytes;
    }
    return bytes;
}

#define COUNTED(name, parameters, arguments)      \
    ssize_t name parameters {                     \
        static __typeof__(name) *_Atomic real;    \
        if (!real) {                              \
            real = dlsym(RTLD_NEXT, #name);       \
        }                                         \
        return count_written(fd, real arguments); \
    }

COUNTED(write, (int fd, const void *data, size_t size), (fd, data, size))
COUNTED(writev, (int fd, const struct iovec *parts, int count), (fd, parts, count))
COUNTED(pwrite, (int fd, const void *data, size_t size, off_t offset), (fd, data, size, offset))
COUNTED(pwrite64, (int fd, const void *data, size_t size, off64_t offset), (fd, data, size, offset))
