#ifndef EXEC_CALL_BUILD_H
#define EXEC_CALL_BUILD_H

#include "exec/call/module.h"
#include "exec/call/part_store.h"
#include "exec/call/plan.h"

/* Builds: how a command on collections does more work than fits one turn or one transaction, and stays atomic.
 *
 * The command's transaction is aborted, and its client waits. The leader then prepares the result in *slices*, one in
 * each turn: a new collection that no key refers to yet, or a reply in memory. Writes that name a source wait, and
 * reads go on. Then the command runs again, with its EXEC or script, and only stores the header of the result.
 *
 * A slice calls the command's own function, with call->build set. The function opens the same sources, continues from
 * its state, and does not reply. Commands begin and take builds through exec/call/collections.h. */

enum { BUILD_STATE_SIZE = 96 };

/* Returns the key of the GC task that owns an unfinished collection. No page has this number, so the key is unique. */
static inline struct bytes build_chore_key(
    const uint8_t id[VALUE_ID_SIZE], uint8_t at[PART_KEY_SIZE])
{
    memcpy(at, id, VALUE_ID_SIZE);
    store_u64_be(at + VALUE_ID_SIZE, UINT64_MAX);
    return bytes_of(at, PART_KEY_SIZE);
}

/* ---- within a slice ---- */

/* Spends `steps`. Returns false when the slice is over: never in its first two calls, and never outside of a slice. */
bool build_goes_on(struct call *call, uint64_t steps);
/* Returns memory that lasts as long as the build. NULL: the slice has failed. */
void *build_allocate(struct call *call, size_t size);
/* Opens the result, which begins empty and is meant for `key`. The slice saves it. NULL: the slice has failed. */
struct collection *build_target(struct call *call, struct bytes key, uint8_t type);
/* Like build_target(), but the result begins as a copy of the first source. Also NULL while that is being copied. */
struct collection *build_target_copy(struct call *call, struct bytes key);
/* Marks this slice as the last. The memory of build_allocate() is freed, unless the reply needs it. */
void build_finish(struct call *call, bool keeps_memory);

/* ---- for exec/call/collections.c ---- */

/* What a build is for. */
struct build_request {
    const struct command *command; /* NULL: a copy of the source, for the key in argv[0] */
    uint32_t argc;
    const struct bytes *argv;
};

/* Returns the finished build for the request, if its sources are unchanged in the call's view; else NULL. The time of
 * its slices then counts for the call. */
struct build *build_find(struct call *call, struct build_request request);
/* Returns the command's state, which begins zeroed. A slice that runs out of space is repeated with the state that it
 * began with, so a slice that writes must keep the memory of build_allocate() valid for that repeat. */
void *build_state(struct build *build);
/* Gives the result to the open transaction, which must store it. An empty result has no bytes. False: no space. */
bool build_take(const struct build *build, struct value *value_out);
/* Appends a key to the sources of build_begin(). */
void build_add_source(struct buffer *sources, uint16_t bucket, struct bytes key);
/* Returns false if the command has to run without a build, for example because its build has failed. */
bool build_may_begin(const struct call *call, struct build_request request);
/* Returns whether the command runs in one piece although it could have a build. build_begin() then only counts it. */
bool build_is_skipped(const struct call *call);
/* Returns true if a build has begun or must be waited for. The command then runs again later. */
bool build_begin(
    const struct call *call, struct build_request request, const struct buffer *sources);

/* ---- for the dispatcher and the GC tasks ---- */

extern struct module build_module;

struct builds {
    /* The builds of one client or RPC, and a placeholder for each other client or RPC that is queued. */
    struct list all;
    uint32_t memory; /* bytes of build_allocate() */
    uint8_t count; /* without placeholders */
    uint8_t rest_turns; /* turns until another build may begin */
};

static inline struct builds *builds_of(const struct op_host *host)
{
    return &MODULE_STATE(host, build_module, struct builds);
}
/* Returns whether the key is a source of a build. If so, neither the key nor its pages should change. */
bool builds_hold(const struct op_host *host, uint16_t bucket, struct bytes key);
/* Call before a command runs while there are builds. Returns false if the command must wait: for its own build, for a
 * source of another build, or in the queue. */
bool builds_allow(const struct call *call);
/* Call when a transaction exceeds a limit after it has skipped so many builds. True: builds may help, so it must be
 * aborted with RETRY_BUILD, and skips none when it runs again. */
bool builds_start_over(const struct call *call, uint32_t skipped);
/* Call after a script or EXEC has stored a small result, or had no room for it. Its first run may then exceed the limit
 * by what builds of such results would save. False: it has gone beyond that. */
bool builds_may_help(const struct call *call, size_t written);
/* Call at the end of a script or EXEC. True: it is over the limit, and must be aborted with RETRY_BUILD. */
bool builds_are_needed(const struct call *call);
/* Ends the builds of an RPC that has its reply. A local client's builds end with its command. */
void builds_end(struct op_host *host, const struct node_execution *execution);

#endif
