#ifndef MODULES_SEARCH_SEARCH_H
#define MODULES_SEARCH_SEARCH_H

#include "exec/call/call.h"
#include "exec/call/module.h"

/* Indexes of hashes and JSON documents, and the FT commands (docs/SEARCH.md). */

enum { SEARCH_MODULE_VERSION = 21020 }; /* in MODULE LIST */

extern const struct command commands_search[];
extern struct module search_module;

/* ---- indexer.c ---- */

/* Updates the indexes for the keys that the open transaction has marked. *written is raised by the bytes that this
 * takes. After an error the transaction has a part of these writes, and must be rolled back. */
enum err search_index_marked(struct op_host *host, struct call *call, size_t *written) MUST_CHECK;
/* The same for a transaction that is about to commit, whatever happens. If an index cannot be updated, it is marked as
 * stale, and rebuilt. False: there is no space even for that, and the transaction must be aborted. */
bool search_index_before_commit(struct op_host *host);

/* ---- upkeep.c: backfills, flushes, merges and garbage collection, at the leader ---- */

/* The bucket has work, at the latest after so many milliseconds. */
void search_schedule(struct op_host *host, uint16_t bucket, uint64_t delay_ms);
/* Has the upkeep delete the documents of an index, for as long as this is called again and again. */
void search_request_purge(struct op_host *host, uint16_t bucket, uint32_t index);

#endif
