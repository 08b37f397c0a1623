#ifndef EXEC_DISPATCH_PREFETCH_H
#define EXEC_DISPATCH_PREFETCH_H

#include "exec/call/call.h"
#include "exec/call/leaf_hints.h"

/* Fetches the keys of commands before they run: into the CPU's cache, and from the disk. */

/* Notes the keys that a coming command will read here. leaf_hints_flush() and node_prefetch() end a batch of
 * such calls. `is_certain` is as in node_prefetch_add(). */
void op_prefetch_add(struct op_host *host, struct leaf_batch *leaves, uint16_t bucket,
    uint32_t argc, const struct bytes *argv, bool is_certain);
/* For a call that is about to run here, while node_is_cold(). True: a key is on disk, and the call must be dispatched
 * again when the read client->disk_read has ended. After false, a page of a collection may still be on disk; the
 * command then sets call->retry. */
bool prefetch_must_wait(struct call *call);

#endif
