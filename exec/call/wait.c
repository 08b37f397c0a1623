#include "exec/call/wait.h"

#include "base/check.h"
#include "exec/call/hooks.h"
#include "exec/call/mode.h"
#include "exec/wire/wire.h"

enum { RESTORE_POLL_MS = 100 }; /* the end of a restore writes no key that would wake the client */

/* The place of the call's argument among those of the whole command. */
static uint32_t whole_index(const struct call *call, uint32_t index)
{
    return (uint32_t)(call->argv - call->wait->argv) + index;
}

bool call_is_held(const struct call *call)
{
    return call_has_waited(call) && call_is_restoring(call);
}

bool call_wait(struct call *call, const struct wait_terms *terms)
{
    ASSERT(command_has(call->command, COMMAND_BLOCKS) && terms->timeout_ms >= 0);
    ASSERT(terms->count > 0 && terms->first + terms->count <= call->argc);
    if (!call_has(call, MODE_BLOCKING) && !call->in_exec) {
        answer_error(&call->answer, ANSWER_NOT_IN_MODE,
            "a command can block on keys only in a bucket of mode leader");
    } else if (call->wait == NULL) {
        return false;
    } else if (terms->count > WAIT_KEYS_MAX) {
        reply_error(call, "a command can block on up to %d keys", (int)WAIT_KEYS_MAX);
    } else if (call->wait->pins.failed) {
        reply_no_memory(call);
    } else {
        call->wait->waits = true;
        call->wait->terms = *terms;
        call->wait->terms.first = whole_index(call, terms->first);
        if (call_is_held(call)) call->wait->terms.retry_ms = RESTORE_POLL_MS;
    }
    return true;
}

void call_pin(struct call *call, uint32_t index, struct bytes argument)
{
    if (call->wait == NULL) return;
    codec_put_u32(&call->wait->pins, whole_index(call, index));
    codec_put_text(&call->wait->pins, argument);
}
