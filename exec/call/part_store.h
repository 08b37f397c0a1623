#ifndef EXEC_CALL_PART_STORE_H
#define EXEC_CALL_PART_STORE_H

#include "exec/call/host.h"
#include "types/collection/collection.h"

/* A node as the store of collections: their parts and chores in one range and bucket. Writes go to the node's open
 * transaction. */

struct part_store {
    struct collection_store store; /* first */
    struct op_host *host;
    enum node_view view;
    uint16_t range, bucket;
    struct bytes key; /* of the collection; its slot is that of new ids */
    uint64_t highest_read; /* number of a part; those of new parts are higher */
    uint64_t last_read, next_ahead; /* for part_must_wait() */
    size_t written; /* bytes */
    /* If this call may start over, reading a page that is not in memory gives ERR_BUSY. May be NULL. */
    struct call *waiter;
    struct purge *purge; /* the pass that a chore has continued; else NULL */
};

struct part_store part_store_of(
    struct op_host *host, enum node_view view, uint16_t range, uint16_t bucket, struct bytes key);
/* Returns the steps that background work on one collection may take in a turn: 2 to 4 ms. */
static inline uint64_t slice_steps(const struct op_host *host)
{
    return host->slice_steps != 0 ? host->slice_steps : 1 << 15;
}
/* Returns the steps above which a command does not even try to do its work in one piece. */
static inline uint64_t direct_steps(const struct op_host *host)
{
    return host->slice_steps != 0 ? 4 * host->slice_steps : WORK_STEPS_MAX;
}
/* All fields of the hash have expired, so its key counts as absent. False also if they cannot be read. */
bool hash_has_expired(struct part_store *parts, const struct value *value);
/* For listings and changefeeds. Makes a committed string in pages a plain one, with its bytes in `room`, unless it is
 * longer than VALUE_SIZE_MAX. Leaves other values as they are. */
enum err paged_string_show(struct op_host *host, uint16_t bucket, struct bytes key,
    struct value *value, struct buffer *room) MUST_CHECK;
/* Sees to it that the key's fields are looked at no later than `due_ms`; 0: never. `flags`: CHORE_PURGES or
 * 0. False: no room. */
bool chore_expire_fields(const struct part_store *parts, int64_t due_ms, uint8_t flags);
/* Makes every purge begin anew: a restore brings back older pages under the same ids. */
void chore_forget_purges(struct op_host *host);

extern struct module chore_module;

#endif
