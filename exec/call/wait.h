#ifndef EXEC_CALL_WAIT_H
#define EXEC_CALL_WAIT_H

#include "exec/call/call.h"

/* Blocking commands (COMMAND_BLOCKS). Such a command finds nothing, calls call_wait(), and returns without a reply.
 * When one of its keys is written, the command runs again on the pending view, at the node that leads the keys by then.
 * If it times out first, it does not run, and the reply is a null array.
 *
 * What a command writes before it blocks is kept on the first run, and dropped on a later run that blocks again. The
 * first run may be repeated, so those writes must be idempotent. */

enum { WAIT_KEYS_MAX = 16384, WAIT_REPLY_KEY_MAX = 160 };

struct wait_terms {
    uint32_t first, count; /* the command's keys, among its arguments */
    uint8_t type; /* the command runs again when a write leaves a key with this type */
    bool notices_loss; /* it also runs when a key is deleted, expires, or changes its type */
    /* A consumer group, from the arguments; may be empty. If one command of a group stays blocked, the others of that
     * group that wait for the same key are not run. */
    struct bytes group;
    uint64_t variant; /* the rule of `group` applies only among commands with an equal variant */
    int64_t retry_ms; /* the command runs again after this time, even without a write; 0: never */
    int64_t timeout_ms; /* 0: no timeout */
};

/* The state of a call that can block. The code that runs the call owns it. */
struct call_wait {
    const struct bytes *argv; /* of the whole command, which may wrap the blocking one */
    bool has_waited;
    bool is_over; /* the wait has ended: the command must not run again */
    bool waits; /* the command has called call_wait(), with `terms` */
    struct wait_terms terms;
    struct buffer pins; /* from call_pin(): {u32 argument, text}, ascending */
    /* Under DURAMEN.ONCE: the key of the stored replies, to which a duplicate of the command may write its reply. */
    uint8_t reply_key[WAIT_REPLY_KEY_MAX];
    size_t reply_key_size;
};

/* True: the command must return; it is blocked, or an error reply was written. False: it cannot block, as in EXEC, in a
 * script or over HTTP, and must give its empty reply. */
bool call_wait(struct call *call, const struct wait_terms *terms);
/* Call before call_wait(). Replaces argument `index` in later runs of the command. Indexes must ascend. */
void call_pin(struct call *call, uint32_t index, struct bytes argument);

/* Returns whether the command was blocked and is now running again. */
static inline bool call_has_waited(const struct call *call)
{
    return call->wait != NULL && call->wait->has_waited;
}

/* Returns whether the command was blocked and must stay so without reading its keys, because they are being
 * restored. */
bool call_is_held(const struct call *call);

/* Returns whether the command has just called call_wait(), without an error. */
static inline bool call_waits(const struct call *call)
{
    return call->wait != NULL && call->wait->waits && call->answer.error == ANSWER_SOUND;
}

#endif
