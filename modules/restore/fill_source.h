#ifndef MODULES_RESTORE_FILL_SOURCE_H
#define MODULES_RESTORE_FILL_SOURCE_H

#include "base/array.h"
#include "modules/restore/fill.h"
#include "storage/archive/backup_format.h"

/* Selects and converts the entries of a backup for an online restore. Pure.
 *
 * The entries are read in several passes, always in the file's order. The first, with source_look(), finds what there
 * is. Then, when the cluster has the buckets, there is one with source_take() for each enum source_part, in order. */

enum source_part {
    SOURCE_DATA, /* keys and values, pages, Lua libraries, job sources and results, stored replies */
    SOURCE_LARGE, /* large values, after all their pages: from then on they may be read, and expire */
    SOURCE_JOBS, /* waiting jobs and GC tasks: they run on the data as soon as they are restored */
    SOURCE_PARTS
};

struct source_bucket {
    char name[NODE_BUCKET_NAME_MAX + 1]; /* empty: there is none */
    struct bucket_settings settings;
    struct bucket_quota quota;
    uint32_t generation; /* the generation in which the bucket got its id: node_bucket_state() */
    bool has_index_records;
    uint16_t there; /* its id in the target cluster; set by the caller */
    bool is_gathered; /* set by the caller: its entries get FILL_GATHERED */
};

/* How far one range has processed the messages of another. */
struct source_lane {
    uint16_t from, to;
    uint64_t number;
};

/* Zeroed, with `ranges` and `time_ms`; then source_deinit(). */
struct source {
    uint32_t ranges; /* of the old cluster */
    int64_t time_ms; /* the old cluster's time at the backup */
    struct source_bucket buckets[NODE_BUCKETS_MAX];
    struct bucket_set marked; /* buckets that a single node would gather before it grows */
    uint64_t fence, lead; /* the highest of any key, and of any range */
    bool collections; /* the backup needs LEVEL_COLLECTIONS */
    bool streams; /* or sorted sets with stale members: both may need level 6 */
    uint16_t type_level; /* the highest that the type of a key, or an index, needs */
    bool is_narrowed; /* by source_narrow() */
    struct buffer users; /* as users_restore() takes them */
    uint64_t parts[SOURCE_PARTS]; /* entries of each */
    ARRAY(struct source_lane) lanes;
    uint32_t generations[UINT16_MAX + 1]; /* by range: the generation of its keys' bucket ids */
};
void source_deinit(struct source *source);

/* ERR_NOMEM. */
enum err source_look(struct source *source, const struct backup_entry *entry) MUST_CHECK;
/* After the first pass: selects only this bucket, without users, functions, jobs and stored replies. The other buckets
 * lose their names. */
void source_narrow(struct source *source, uint16_t bucket);
/* After the first pass: returns an upper bound of the lease epochs that the old cluster has granted. */
uint64_t source_epoch(const struct source *source);

/* After the first pass: returns false for an entry of a data range that is in a staging area, or whose bucket is
 * gone. */
bool source_is_live(const struct source *source, const struct backup_entry *entry);

struct source_room {
    uint8_t key[KEY_SIZE_MAX + 2];
    struct buffer value; /* initially zeroed; the owner frees it */
};
/* Converts the entry for fill_add(); it may then borrow from `room`. ERR_NOT_FOUND: it does not belong to this pass, or
 * is not restored. ERR_NOMEM. */
enum err source_take(const struct source *source, enum source_part part, struct backup_entry *entry,
    struct source_room *room) MUST_CHECK;

#endif
