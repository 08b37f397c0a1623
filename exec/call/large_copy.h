#ifndef EXEC_CALL_LARGE_COPY_H
#define EXEC_CALL_LARGE_COPY_H

#include "exec/call/call.h"

/* COPY, and RENAME to another hash slot, of a collection that is too large for one transaction. Only on a single node.
 *
 * The parts of a collection are stored under its hash slot, so they have to be copied. That is done ahead of the
 * command, in many small transactions, while the command and other writes to the key wait. The command then only
 * writes the header of the copy, so it stays atomic. */

enum { LARGE_COPIES_MAX = 16 }; /* for one command or transaction, including outdated ones */

enum large_copy_state {
    LARGE_COPY_NONE, /* the command copies the elements itself */
    LARGE_COPY_BEGUN, /* the call is aborted, and will be run again */
    LARGE_COPY_TAKEN, /* the command is to store *copy_out, which is valid until the command has ended */
};
/* For a command that copies `value` from a key of `from_bucket` to `to` in the call's bucket. */
enum large_copy_state large_copy_take(struct call *call, uint16_t from_bucket, struct bytes from,
    const struct value *value, struct bytes to, struct value *copy_out);

/* Begins the copy that a queued command will need. EXEC cannot be run again, so the row's prepare_queued() calls this
 * before. Returns whether the source is a large collection, which takes time to look at. */
bool large_copy_prepare(
    struct op_client *client, uint16_t bucket, struct bytes from, struct bytes to);
/* Called before a write, outside of any transaction, if op_host.large_copies has any. Continues the client's copies.
 * False: the write must wait for a copy. */
bool large_copies_allow(const struct call *call);

#endif
