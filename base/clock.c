#define _POSIX_C_SOURCE 200809L
#include <time.h>

#include "base/io.h"

uint64_t clock_now_ns(void)
{
    struct timespec now;
    clock_gettime(CLOCK_BOOTTIME, &now);
    return (uint64_t)now.tv_sec * 1000000000u + (uint64_t)now.tv_nsec;
}

static uint64_t real_monotonic_ns(void *ctx)
{
    (void)ctx;
    return clock_now_ns();
}

static int64_t real_wall_ns(void *ctx)
{
    (void)ctx;
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    return (int64_t)now.tv_sec * 1000000000 + now.tv_nsec;
}

static int64_t real_wall_ms(void *ctx)
{
    return real_wall_ns(ctx) / 1000000;
}

struct clock clock_real(void)
{
    return (struct clock){
        .monotonic_ns = real_monotonic_ns, .wall_ms = real_wall_ms, .wall_ns = real_wall_ns};
}
