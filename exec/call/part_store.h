#ifndef EXEC_CALL_PART_STORE_H
#define EXEC_CALL_PART_STORE_H

#include "exec/call/host.h"
#include "types/collection/collection.h"

/* The node as the store of collections: their pages (*parts*) and GC tasks (*chores*) in one range and bucket. Writes
 * go to the node's open transaction. */

struct part_store {
    struct collection_store store; /* must be the first member */
    struct op_host *host;
    enum node_view view;
    uint16_t range, bucket;
    struct bytes key; /* the collection's key; new ids get its hash slot */
    uint64_t highest_read; /* the highest page number read; new pages have higher ones */
    uint64_t last_read, next_ahead; /* for part_must_wait() */
    size_t written; /* bytes */
    /* If this call may start over, reading a page that is not in memory gives ERR_BUSY. May be NULL. */
    struct call *waiter;
    struct purge *purge; /* the purge pass that a GC task has continued; else NULL */
};

struct part_store part_store_of(
    struct op_host *host, enum node_view view, uint16_t range, uint16_t bucket, struct bytes key);
/* Returns the steps that background work on one collection may take in a turn: 2 to 4 ms. */
static inline uint64_t slice_steps(const struct op_host *host)
{
    return host->slice_steps != 0 ? host->slice_steps : 1 << 15;
}
/* Returns the steps above which a command does not even try to run without a build. */
static inline uint64_t direct_steps(const struct op_host *host)
{
    return host->slice_steps != 0 ? 4 * host->slice_steps : WORK_STEPS_MAX;
}
/* Returns whether all fields of the hash have expired, so that its key counts as absent. False if they are
 * unreadable. */
bool hash_has_expired(struct part_store *parts, const struct value *value);
/* For listings and changefeeds. Turns a committed paged string into a plain one, with its bytes in `room`, unless it is
 * longer than VALUE_SIZE_MAX. Leaves other values as they are. */
enum err paged_string_show(struct op_host *host, uint16_t bucket, struct bytes key,
    struct value *value, struct buffer *room) MUST_CHECK;
/* Schedules the GC task for the key's fields no later than `due_ms`; 0 cancels it. `flags` is CHORE_PURGES or 0. False:
 * no space. */
bool chore_expire_fields(const struct part_store *parts, int64_t due_ms, uint8_t flags);
/* Runs a slice of a GC task in the open transaction, for about `most` pages or fields. False: there is no such task, or
 * it has failed; its effects must be dropped. */
bool chore_run(
    struct op_host *host, uint16_t range, uint16_t bucket, struct bytes key, uint32_t most);
/* Restarts every purge, because a restore brings back older pages under the same ids. */
void chore_forget_purges(struct op_host *host);

extern struct module chore_module;

#endif
