#ifndef EXEC_CALL_WAIT_H
#define EXEC_CALL_WAIT_H

#include "exec/call/call.h"

/* Commands that wait for keys (COMMAND_BLOCKS). Such a command finds nothing, says call_wait(), and returns without an
 * answer. It is run again, over the pending view, when one of its keys was written: here, or by whoever leads them
 * then. If its time is over first, the answer is a null array, and it is not run.
 *
 * What a command writes before it waits is kept the first time, and dropped when it is run again and waits on. It may
 * be written more than once, so it must do no harm then. */

enum { WAIT_KEYS_MAX = 16384, WAIT_REPLY_KEY_MAX = 160 };

struct wait_terms {
    uint32_t first, count; /* its keys, among the arguments */
    uint8_t type; /* it is run again when one is written, and has this type afterwards */
    bool notices_loss; /* and when one is deleted, has expired, or has another type */
    /* Of arguments; may be empty. When one of a group waits on, others of it that wait for the same key are not run. */
    struct bytes group;
    uint64_t variant; /* what `group` says holds only among commands where this is equal */
    int64_t retry_ms; /* it is run again after this time, even if no key is written; 0: never */
    int64_t timeout_ms; /* 0: for ever */
};

/* Of a call that can wait; whoever runs it has this. */
struct call_wait {
    const struct bytes *argv; /* of the whole command, which may wrap the one that waits */
    bool has_waited;
    bool is_over; /* it is not to be run any more */
    bool waits; /* it has said call_wait(), with: */
    struct wait_terms terms;
    struct buffer pins; /* {u32 argument, text}, ascending */
    /* Under DURAMEN.ONCE: the key of the stored replies, where another copy of the command may put this one's. */
    uint8_t reply_key[WAIT_REPLY_KEY_MAX];
    size_t reply_key_size;
};

/* True: the command returns; it waits, or an error is answered. False: it cannot wait, as in EXEC, in a script or
 * over HTTP, and answers that there is nothing. */
bool call_wait(struct call *call, const struct wait_terms *terms);
/* Before call_wait(): when the command is run again, this is its argument `index`. Indexes ascend. */
void call_pin(struct call *call, uint32_t index, struct bytes argument);

/* The command has waited, and is run again. */
static inline bool call_has_waited(const struct call *call)
{
    return call->wait != NULL && call->wait->has_waited;
}

/* It has waited, and must go on waiting without a look at its keys, because they are being restored. */
bool call_is_held(const struct call *call);

/* The command has just said that it waits. */
static inline bool call_waits(const struct call *call)
{
    return call->wait != NULL && call->wait->waits && call->answer.error == ANSWER_SOUND;
}

#endif
