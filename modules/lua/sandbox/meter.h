#ifndef MODULES_LUA_SANDBOX_METER_H
#define MODULES_LUA_SANDBOX_METER_H

#include <lua5.1/lua.h>

#include "modules/lua/sandbox/script.h"

/* Counts the steps, time and memory of one Lua state, and ends a run that has used them up. Private to this directory.
 *
 * The end is a Lua error, so it unwinds the callers of any function here that "raises". It is also remembered, so that
 * code which catches errors can raise it again. */

enum meter_end {
    METER_RUNNING,
    METER_TIME,
    METER_STEPS,
    METER_MEMORY,
    METER_ANSWER,
    METER_STOPPED,
};

enum {
    METER_LOOK_STEPS = 1000, /* at most, between two reads of the clock */
    METER_STEP_BYTES = 32, /* copying or comparing so many bytes is one step */
};

struct meter {
    lua_State *main;
    lua_State *thread; /* the one that runs */
    lua_State *resumer; /* the thread that is starting `thread`; NULL once a resume has returned */
    size_t used; /* bytes */
    size_t freed; /* blocks */
    uint32_t large[64]; /* how many large blocks there are, by the highest bit of their size */
    int interval; /* instructions between two hooks */

    const struct script_limits *limits; /* NULL between runs; the fields below are then unused */
    enum meter_end end;
    bool refused; /* an allocation of Lua has failed */
    uint64_t began_ns;
    uint64_t reported_ns; /* the elapsed time at the last goes_on() */
    int64_t steps, look_at;
    size_t used_max, collect_at;
};

/* Makes meter->main, which lua_close() frees. The meter must not move. False: no memory. */
bool meter_open(struct meter *meter);
void meter_begin(struct meter *meter, const struct script_limits *limits);
enum meter_end meter_finish(struct meter *meter);
/* Another coroutine runs from now on. `resumer` is NULL when a resume returns to `thread`. */
void meter_switch(struct meter *meter, lua_State *thread, lua_State *resumer);
uint64_t meter_elapsed_ns(const struct meter *meter);

/* Raises the error for `end`, or for an earlier end if there is one. */
[[noreturn]] void meter_raise(struct meter *meter, enum meter_end end);
/* Raises the end if a limit is passed. */
void meter_look(struct meter *meter);

static inline struct meter *meter_of(lua_State *lua)
{
    void *meter;
    (void)lua_getallocf(lua, &meter);
    return meter;
}

/* Call after catching a Lua error. */
static inline void meter_raise_again(struct meter *meter)
{
    if (meter->end != METER_RUNNING) meter_raise(meter, meter->end);
}

/* Counts work that is done in C. May raise. */
static inline void meter_spend(struct meter *meter, size_t steps)
{
    meter->steps += (int64_t)steps;
    if (meter->steps > meter->look_at) meter_look(meter);
}

/* Like meter_spend(), for a call or a comparison whose cost only Lua knows: at most that of the costliest
 * instruction. */
static inline void meter_spend_call(struct meter *meter)
{
    meter->look_at -= METER_LOOK_STEPS / meter->interval;
    meter_spend(meter, 4);
}

#endif
