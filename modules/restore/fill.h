#ifndef MODULES_RESTORE_FILL_H
#define MODULES_RESTORE_FILL_H

#include "exec/dispatch/once.h"
#include "exec/dispatch/scatter.h"
#include "modules/jobs/job.h"

/* Filling an empty cluster with the keys of a backup, through any node, whatever ranges there are.
 *
 * Each range remembers which filling it takes part in, and how far that is known to have come: beside its keys, so that
 * the record is replicated and moved with them. A range that has keys joins no other filling, and takes entries only
 * from its own one until that is over. The entries are absolute puts, so whatever was not acknowledged is sent again:
 * after the end of a client, or of any node, the same filling goes on. */

enum fill_step {
    FILL_LOOK = 1, /* may it begin? This changes nothing */
    FILL_BEGIN, /* all ranges join */
    FILL_PUT, /* entries */
    FILL_END, /* all is there: what is still under way from earlier tries is refused from now on */
    FILL_CHECK, /* entries again: whether they are here as they were put */
    FILL_CANCEL, /* some range has refused FILL_BEGIN, so the others take their lock back */
};

enum { FILL_ID_MAX = 64 };
/* A filling whose id begins with this, a bucket's number and a dash needs and touches only that bucket. */
#define FILL_SCOPE_PREFIX "bucket-"
/* Returns that bucket, or NODE_ALL_BUCKETS. */
uint16_t fill_scope(struct bytes id);
/* Begins the name of a bucket that is filled in order to replace another. */
#define FILL_SPARE_PREFIX "duramen-restore."
/* Is added to the bucket of an entry that was gathered in the backup. Its parts and chores have the bucket's slot, and
 * do not name their key, so a spread bucket cannot take them. */
enum { FILL_GATHERED = 1 << 15 };

/* Returns whether an entry of an online restore may have this bucket. */
static inline bool fill_takes(uint16_t bucket)
{
    enum on_online_restore rule = stored_rules(bucket)->online;
    return (rule == ON_ONLINE_COPY || rule == ON_ONLINE_LAST) && !stored_decode(bucket).staged;
}

/* The entry is a collection, or belongs to one. */
static inline bool fill_is_of_collections(uint16_t bucket, uint8_t flags)
{
    return node_is_of_collections(bucket) || value_is_collection(flags);
}

/* Why none begins. */
#define FILL_HOLDS_KEYS                                                                            \
    "the cluster holds keys, and nothing is restored over data; take an empty one, or clear it: "  \
    "FLUSHALL, and BUCKET DROP for buckets of mode directory"
#define FILL_BUCKET_HOLDS_KEYS                                                                     \
    "the bucket holds keys; restore over them with --replace, or beside them with --as NAME"

struct fill;

struct fill_answer {
    uint64_t done; /* of FILL_BEGIN: where to go on; 0: from the beginning */
    uint64_t keys; /* of FILL_CHECK: clients' keys that are here, as they were put */
};

struct fill_request {
    struct op_host *host;
    struct bytes id; /* which filling: 1 to FILL_ID_MAX bytes; copied */
    uint64_t
        done; /* how far it is known to have come: a number of the client's, which only grows */
    uint32_t ranges; /* of the cluster that the entries come from; 0: as many as here */
    /* Of FILL_BEGIN, each may be 0: time and highest epoch of that cluster, which this one goes on from. */
    int64_t time_ms;
    uint64_t epoch;
    uint32_t level; /* that the entries to come need */
    bool locks; /* clients cannot use the buckets from FILL_BEGIN to FILL_END; both steps say so */
    /* failure NULL: the step is done, and committed. */
    void (*answered)(
        void *ctx, const struct answer_failure *failure, const struct fill_answer *answer);
    void *ctx;
};

/* NULL: no memory. */
struct fill *fill_new(const struct fill_request *request);
/* An entry for FILL_PUT or FILL_CHECK, which is copied: a value, or a record of a key without a leader (TYPE_RECORD),
 * whatever mode the bucket has here. Collections get the slot of a bucket that is
 * together here. ERR_MISMATCH: it is a collection that this bucket cannot have; ERR_AGAIN: the bucket is
 * not known here yet; ERR_UNSUPPORTED: the key is too long for the bucket, or for the cluster's level;
 * ERR_BUSY: the entry needs a gathered bucket, and its gather has not ended; ERR_CLOSED: likewise, and none runs;
 * ERR_TOO_LARGE, ERR_CORRUPT, ERR_NOMEM. */
enum err fill_add(
    struct fill *fill, uint16_t bucket, struct bytes key, const struct value *value) MUST_CHECK;
/* Once. answered() comes later, never from within. ERR_NOT_FOUND: there are no entries and there is nothing to do.
 * ERR_NOMEM. */
enum err fill_start(struct fill *fill, enum fill_step step) MUST_CHECK;
/* For messages; never NULL. */
const char *fill_bucket_name(const struct node *node, uint16_t bucket);
/* Memory that it takes. */
size_t fill_bytes(const struct fill *fill);
/* Also while it runs. NULL is fine. */
void fill_free(struct fill *fill);

/* In the open transaction, which clears the bucket, or all: no filling of it goes on in the range. False: no room. */
bool fill_forget(struct op_host *host, uint16_t range, uint16_t bucket);
/* Likewise, but also if the range has no keys: removes the lock of a restore of this one bucket, or of each. */
bool fill_unlock(struct op_host *host, uint16_t range, uint16_t bucket);
/* See exec_hooks.is_restoring. */
bool fill_is_locked(struct op_host *host, uint16_t range, uint16_t bucket);
/* See exec_hooks.is_filling and lacks_pages. */
bool fill_is_filling(struct op_host *host, uint16_t range, uint16_t bucket);
bool fill_lacks_pages(struct op_host *host, uint16_t range, uint16_t bucket);
/* This key and value of ONCE_BUCKET say that a restore has begun in their range and not ended: the range may have
 * parts whose headers are still to come. */
bool fill_is_unfinished(struct bytes key, struct bytes record);
/* Of a backup's entry, with its stored key. True: it locks *scope_out, a bucket or NODE_ALL_BUCKETS. The lock of one
 * bucket counts only in the cluster with that id, and not for a bucket that got its number after *generation_out. */
bool fill_entry_locks(struct bytes key, const struct value *record, const uint8_t cluster_id[16],
    uint16_t *scope_out, uint32_t *generation_out);
extern struct module restore_module;

#endif
