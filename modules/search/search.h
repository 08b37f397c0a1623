#ifndef MODULES_SEARCH_SEARCH_H
#define MODULES_SEARCH_SEARCH_H

#include "exec/call/call.h"
#include "exec/call/module.h"

/* Indexes of hashes and JSON documents, and the FT commands (docs/SEARCH.md). */

enum { SEARCH_MODULE_VERSION = 21020 }; /* in MODULE LIST */

extern const struct command commands_search[];
extern struct module search_module;

/* ---- indexer.c ---- */

/* As index_command() and index_before_commit() of struct exec_hooks. */
void search_index_command(struct call *call, size_t before);
bool search_index_before_commit(struct op_host *host);
/* Returns whether a bucket that this node leads has an index in the pending view, or cannot tell. */
bool search_has_index(struct op_host *host, uint16_t bucket);
/* Returns whether this node is deleting the records of a dropped index of the bucket. */
bool search_has_garbage(struct op_host *host, uint16_t bucket);

/* ---- upkeep.c: backfills, flushes, merges and garbage collection, at the leader ---- */

/* The bucket has work, at the latest after so many milliseconds. */
void search_schedule(struct op_host *host, uint16_t bucket, uint64_t delay_ms);
/* Returns why the last slices have failed, or OK. */
enum err search_upkeep_error(const struct op_host *host, uint16_t bucket);
/* Schedules a flush after a write: at once if `fresh`, the index_fresh_weight(), is large, else when writes pause. */
void search_note_write(struct op_host *host, uint16_t bucket, uint64_t fresh);
/* Has the upkeep delete the documents of an index, for as long as this is called again and again. */
void search_request_purge(struct op_host *host, uint16_t bucket, uint32_t index);

#endif
