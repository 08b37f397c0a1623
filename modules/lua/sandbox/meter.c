/* Work is counted in three places: Lua's hook counts instructions, the allocator counts what is allocated, and our own
 * functions count their loops. Each looks at the clock after METER_LOOK_STEPS.
 *
 * That leaves instructions, and functions of Lua's own library, that go through a long string or table and allocate
 * nothing: a < b, tonumber(), table.maxn(). None of them is worse than linear, and nothing is longer than the largest
 * block of the allocator. So the hook comes the more often the larger that is.
 *
 * Lua 5.1 does not collect when an allocation fails, and collects slowly behind a few large strings. So the allocator
 * has the hook make a whole collection when half of what is left of the limit is used. */
#include "modules/lua/sandbox/meter.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/progress.h"
#include "base/units.h"

enum {
    INTERVAL_BYTES = 16 << 20
}; /* that the instructions between two hooks may go through, about */

/* With so large a heap, the clock is read after at most so many allocations. */
enum { LARGE_HEAP_BYTES = 16 << 20, LARGE_HEAP_LOOK_BLOCKS = 8 };

uint64_t meter_elapsed_ns(const struct meter *meter)
{
    const struct clock *clock = meter->limits->clock;
    return clock->monotonic_ns(clock->ctx) - meter->began_ns;
}

static void note_end(struct meter *meter, enum meter_end end)
{
    if (meter->end == METER_RUNNING) meter->end = end;
    meter->look_at = -1;
}

static void check_time(struct meter *meter)
{
    const struct script_limits *limits = meter->limits;
    uint64_t elapsed_ns = meter_elapsed_ns(meter);
    if (elapsed_ns > limits->time_ns) note_end(meter, METER_TIME);
    if (elapsed_ns - meter->reported_ns < MILLISECOND) return;
    meter->reported_ns = elapsed_ns;
    if (limits->goes_on == NULL) {
        progress_report();
    } else if (!limits->goes_on(limits->ctx)) {
        note_end(meter, METER_STOPPED);
    }
}

static bool may_go_on(struct meter *meter)
{
    meter->look_at = meter->steps + METER_LOOK_STEPS;
    if (meter->end != METER_RUNNING) {
        note_end(meter, meter->end);
    } else if ((uint64_t)meter->steps > meter->limits->steps) {
        note_end(meter, METER_STEPS);
    } else {
        check_time(meter);
    }
    return meter->end == METER_RUNNING;
}

void meter_raise(struct meter *meter, enum meter_end end)
{
    note_end(meter, end);
    lua_pushnil(meter->thread); /* Lua keeps some places spare above every frame */
    (void)lua_error(meter->thread);
    UNREACHABLE();
}

void meter_look(struct meter *meter)
{
    if (!may_go_on(meter)) meter_raise(meter, meter->end);
}

static void on_hook(lua_State *lua, lua_Debug *debug);

static void set_hook(struct meter *meter)
{
    /* a limit of seconds need not be kept to the millisecond; keepalives must still be in time */
    enum { LAX_FACTOR = 8 };
    int count = meter->interval * (meter->limits->time_ns > SECOND ? LAX_FACTOR : 1);
    if (count > METER_LOOK_STEPS) count = METER_LOOK_STEPS;
    if (meter->used > meter->collect_at) count = 1;
    /* setting it forgets the instructions since it last came, so the clock is looked at instead */
    if (lua_gethookcount(meter->thread) == count) return;
    (void)lua_sethook(meter->thread, on_hook, LUA_MASKCOUNT, count);
    meter->look_at = -1;
}

static void on_hook(lua_State *lua, lua_Debug *debug)
{
    struct meter *meter = meter_of(lua);
    (void)debug;
    meter->steps += lua_gethookcount(lua);
    meter_look(meter);
    if (meter->used > meter->collect_at) {
        meter->steps += (int64_t)(meter->used / METER_STEP_BYTES);
        (void)lua_gc(lua, LUA_GCCOLLECT, 0);
        size_t half = (meter->used_max - meter->used) / 2, least = meter->limits->memory / 16;
        meter->collect_at = meter->used + (half > least ? half : least);
    }
    set_hook(meter);
}

static bool is_large(size_t size)
{
    return size > INTERVAL_BYTES / METER_LOOK_STEPS;
}

static void count_large(struct meter *meter, size_t before, size_t size)
{
    if (is_large(before)) meter->large[63 - __builtin_clzll(before)]--;
    if (is_large(size)) meter->large[63 - __builtin_clzll(size)]++;
    meter->interval = METER_LOOK_STEPS;
    for (int power = 0; power < 64; power++) {
        if (meter->large[power] == 0) continue;
        size_t interval = (size_t)INTERVAL_BYTES >> power;
        if (interval < METER_LOOK_STEPS) meter->interval = interval > 0 ? (int)interval : 1;
    }
    if (meter->limits != NULL) set_hook(meter);
}

static bool may_grow(struct meter *meter, size_t more)
{
    if (more > meter->used_max - meter->used) {
        note_end(meter, METER_MEMORY);
        return false;
    }
    meter->steps += (int64_t)(1 + more / METER_STEP_BYTES);
    /* After a large collection each malloc() may sort freed blocks for milliseconds. It holds a lock meanwhile that
     * the watchdog needs, so this thread must send the keepalives itself. */
    if (meter->used > LARGE_HEAP_BYTES) meter->look_at -= METER_LOOK_STEPS / LARGE_HEAP_LOOK_BLOCKS;
    return meter->steps <= meter->look_at || may_go_on(meter);
}

/* Lua fills a block without a pause, and page faults are most of that time. */
static void fault_in(volatile uint8_t *block, size_t from, size_t size)
{
    enum { PAGE = 4096 };
    for (size_t offset = from; offset < size; offset += PAGE) {
        block[offset] = 0;
        progress_count(offset / PAGE);
    }
}

static void *allocate(void *ctx, void *block, size_t before, size_t size)
{
    struct meter *meter = ctx;
    if (size == 0) {
        free(block);
        progress_count(meter->freed++); /* a whole collection may take a second */
        meter->used -= before;
        if (is_large(before)) count_large(meter, before, 0);
        return NULL;
    }
    bool metered = size > before && meter->limits != NULL;
    void *moved = NULL;
    if (!metered || may_grow(meter, size - before))
        moved = block == NULL ? malloc(size) : realloc(block, size);
    if (moved == NULL && size > before) {
        note_end(meter, METER_MEMORY);
        meter->refused = true;
        return NULL;
    }
    if (size > before + PROGRESS_BYTES) fault_in(moved, before, size);
    meter->used += size - before;
    if (is_large(before) || is_large(size)) count_large(meter, before, size);
    if (metered && meter->used > meter->collect_at) set_hook(meter);
    return moved != NULL ? moved : block; /* Lua counts on it that shrinking does not fail */
}

/* An allocation failed for a suspended coroutine, as when its stack grows for the arguments of a resume. That coroutine
 * has no error handler, and Lua would end the process. The error goes to the thread that called resume: a jump to any
 * other thread would leave the threads in between with jump buffers of C frames that are gone. */
static int on_panic(lua_State *lua)
{
    struct meter *meter = meter_of(lua);
    ASSERT(meter->limits != NULL && lua == meter->thread && meter->resumer != NULL);
    meter->thread = meter->resumer;
    meter_raise(meter, METER_MEMORY);
}

bool meter_open(struct meter *meter)
{
    *meter = (struct meter){.interval = METER_LOOK_STEPS};
    meter->main = meter->thread = lua_newstate(allocate, meter);
    if (meter->main != NULL) (void)lua_atpanic(meter->main, on_panic);
    return meter->main != NULL;
}

void meter_begin(struct meter *meter, const struct script_limits *limits)
{
    ASSERT(meter->limits == NULL && limits->memory <= SIZE_MAX / 2);
    meter->limits = limits;
    meter->end = METER_RUNNING;
    meter->refused = false;
    meter->began_ns = limits->clock->monotonic_ns(limits->clock->ctx);
    meter->reported_ns = 0;
    meter->steps = 0;
    meter->look_at = METER_LOOK_STEPS;
    meter->used_max = meter->used + limits->memory;
    meter->collect_at = meter->used + limits->memory / 2;
    (void)lua_sethook(meter->main, on_hook, LUA_MASKCOUNT, meter->interval);
}

enum meter_end meter_finish(struct meter *meter)
{
    meter->limits = NULL;
    meter->thread = meter->main;
    return meter->end;
}

void meter_switch(struct meter *meter, lua_State *thread, lua_State *resumer)
{
    meter->resumer = resumer;
    meter->thread = thread;
    set_hook(meter);
}
