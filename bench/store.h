#ifndef BENCH_STORE_H
#define BENCH_STORE_H

#include "base/err.h"
#include "cluster/node/node.h"

/* A single node without a server, for C programs: a thin layer over node.h that opens folder and disks, waits until
 * the node leads all ranges, ticks, and lets any thread call. The data folder is a node's: the same log, ranges and
 * checkpoints. The bench and the stress tests use it, so that they run what a server runs.
 *
 * All functions are thread-safe. Any number of threads call store_put(); their entries share one log write (group
 * commit), and each call returns when its own is durable and applied. For an event loop there is the submit form. Keys
 * are those of bucket 0. */

struct store;

struct store_config {
    const char *folder; /* created if it does not exist */
    size_t memory; /* bytes; 0: 512 MiB */
    enum log_io log_io;
    uint32_t ranges; /* 0: 64; fixed at creation */
    uint64_t log_bytes_max; /* 0: 4 GiB */
    bool no_checkpoint; /* for measurements only: memory and log without a limit */
};

/* Opens or creates the store and returns when it takes writes. Errors as those of folder_open(), disk_open() and
 * node_open(); ERR_AGAIN: it did not come to lead, because the folder is that of a member of a larger cluster. The
 * caller closes *store_out. */
enum err store_open(const struct store_config *config, struct store **store_out) MUST_CHECK;
/* Writes a checkpoint, closes and frees. No other call may be under way. */
void store_close(struct store *store);

/* Durable when it returns OK. The bytes are copied. ERR_TOO_LARGE, ERR_FULL, ERR_NOMEM: nothing was changed.
 * ERR_POISONED: the outcome is unknown, and the store must be closed. */
enum err store_put(struct store *store, struct bytes key, struct bytes value) MUST_CHECK;
/* The same for a delete; the key may be absent. */
enum err store_delete(struct store *store, struct bytes key) MUST_CHECK;
/* Copies up to `capacity` bytes; *size_out is the value's size. ERR_NOT_FOUND, ERR_CORRUPT, ERR_UNREADABLE. */
enum err store_get(
    struct store *store, struct bytes key, void *at, size_t capacity, size_t *size_out) MUST_CHECK;
/* Visits the keys of all ranges, in order within each; each() returns false to stop. Writers wait meanwhile.
 * ERR_CORRUPT: there was a damaged value (the walk went on). */
enum err store_scan(struct store *store,
    bool (*each)(void *ctx, struct bytes key, struct bytes value), void *ctx) MUST_CHECK;

/* Proposes without waiting; the write is durable once store_durable() >= *ticket_out. ERR_AGAIN: no room now; call
 * store_wait() first. Other errors as for store_put(). */
enum err store_submit(
    struct store *store, struct bytes key, struct bytes value, ticket_t *ticket_out) MUST_CHECK;
/* Starts the log write for what was submitted, unless one is in flight: then the next one takes it. */
void store_flush(struct store *store);
/* The same, and returns when everything up to the ticket is durable. If the log is idle the write is done in
 * this thread, while other threads wait: for a loop that is the store's only user. ERR_POISONED. */
enum err store_commit(struct store *store, ticket_t ticket) MUST_CHECK;
/* Waits until a ticket above `after` is durable. Returns the highest that is. *err_out: OK, or ERR_POISONED. */
ticket_t store_wait(struct store *store, ticket_t after, enum err *err_out);
/* The highest ticket up to which every write is durable. */
ticket_t store_durable(struct store *store);
/* Returns when everything written before the call is in the bottom store. */
enum err store_checkpoint(struct store *store) MUST_CHECK;
/* Counters since store_open(). */
void store_stats(struct store *store, struct engine_stats *stats_out);

#endif
