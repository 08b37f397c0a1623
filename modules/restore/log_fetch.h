#ifndef MODULES_RESTORE_LOG_FETCH_H
#define MODULES_RESTORE_LOG_FETCH_H

#include "exec/call/module.h"

/* Reads committed entries of all ranges for a continuous backup: from this node's replicas, and else from the leaders.
 * One fetch returns about `bytes`, and perhaps nothing while a WAL is searched. The caller then fetches again. */

struct log_fetch;

enum { LOG_FETCH_MAX = 2 << 20 }; /* of `bytes`: more than a page of the WAL */

/* Appends entries (storage/archive/piece.h) to `out`. `wanted` is from point_put_wanted().
 *
 * ERR_AGAIN: done() follows in a later turn, with one of the other results. ERR_GAP: there is nothing to give, since
 * entries have left the WAL. ERR_CLOSED: a range does not respond. ERR_INVALID, ERR_NOMEM. In any case *fetch_out is to
 * be freed. */
enum err log_fetch_start(struct op_host *host, struct bytes wanted, size_t bytes,
    struct buffer *out, void (*done)(void *ctx, enum err err), void *ctx,
    struct log_fetch **fetch_out) MUST_CHECK;
/* Cancels a running fetch. NULL is fine. */
void log_fetch_free(struct log_fetch *fetch);

/* These effects of range 0 end a `restore --replace` of a quorum or gossip bucket. No log has that bucket's keys, and
 * an earlier full backup has only some or none of them. */
bool log_replaces_leaderless(struct bytes effects);
/* Returns whether the command of 0.9.0, or without `reads_pages` that of 0.8.0, can restore these fetched entries. */
bool log_suits_older(struct bytes entries, bool reads_pages);
/* Returns whether the effects change nothing, or only the record of a continuous backup's progress. */
bool log_is_idle(struct bytes effects);

extern struct module log_fetch_module;

#endif
