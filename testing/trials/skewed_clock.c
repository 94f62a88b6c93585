// A library for LD_PRELOAD that sets the wall clock of a process $CLOCK_SKEW_SECONDS ahead.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdlib.h>
#include <time.h>

static time_t skew;

__attribute__((constructor)) static void read_skew(void) {
    const char *seconds = getenv("CLOCK_SKEW_SECONDS");
    skew = seconds ? atol(seconds) : 0;
}

int clock_gettime(clockid_t clock, struct timespec *now) {
    static __typeof__(clock_gettime) *_Atomic real;
    if (!real) {
        real = dlsym(RTLD_NEXT, "clock_gettime");
    }
    int result = real(clock, now);
    if (result == 0 && (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE)) {
        now->tv_sec += skew;
    }
    return result;
}
