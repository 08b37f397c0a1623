#ifndef EXEC_CALL_BACKPRESSURE_H
#define EXEC_CALL_BACKPRESSURE_H

#include "exec/call/call.h"

/* How a command waits, and how it is refused at a limit. cluster/node/backpressure.h lists the causes. */

/* For a write that the node has just told to wait: notes the cause in the client, and returns RETRY_WRITE. */
enum retry_reason call_write_wait(const struct call *call);
/* Like node_txn_refusal(), and notes the setting in the client. */
const char *call_txn_refusal(const struct call *call);

/* Notes the setting in the client, and returns the text of the ANSWER_NO_ROOM for a client that is over its budget. */
static inline const char *client_over_budget_text(struct op_client *client)
{
    client->limit = LIMIT_CLIENT_MEMORY;
    return OVER_BUDGET;
}

/* Notes that the reply needs at least `size` bytes, more than answer_max(). */
void client_note_long_reply(struct op_client *client, uint64_t size);
/* Returns whether the reply was too long only because other clients held memory. */
bool call_lacks_memory(const struct call *call);
/* Call after a command or transaction has run, before its commit; its reply or refusal has `size` bytes. True: take it
 * back, and run it again with RETRY_MEMORY. */
bool call_awaits_memory(const struct call *call, size_t size);
/* Counts the refusal that the client has noted, if any. Call it when the command will not run again. */
void client_report_limit(struct op_client *client);

#endif
