#ifndef MODULES_RESTORE_FILL_SOURCE_H
#define MODULES_RESTORE_FILL_SOURCE_H

#include "base/array.h"
#include "modules/restore/fill.h"
#include "storage/archive/backup_format.h"

/* What of a backup goes into a running cluster, and in which form. Pure.
 *
 * Its entries are gone through several times, always in the file's order: once to learn what there is, with
 * source_look(); then, when the cluster has the buckets, with source_take() for each kind of content, in the order of
 * enum source_part. */

enum source_part {
    SOURCE_DATA, /* keys with their values, parts, programs, and what is remembered of numbered writes */
    SOURCE_LARGE, /* large values, when all their parts are there: from then on they may be read, and expire */
    SOURCE_JOBS, /* that wait, and chores: they are done as soon as they are there, over the data */
    SOURCE_PARTS
};

struct source_bucket {
    char name[NODE_BUCKET_NAME_MAX + 1]; /* empty: there is none */
    struct bucket_settings settings;
    struct bucket_quota quota;
    uint32_t generation; /* of numbers, in which it got this one: node_bucket_state() */
    uint16_t there; /* its number in the other cluster: to be filled in */
    bool is_gathered; /* likewise: its entries get FILL_GATHERED */
};

/* How far one range has taken what another sent. */
struct source_lane {
    uint16_t from, to;
    uint64_t number;
};

/* Zeroed, with `ranges` and `time_ms`; then source_deinit(). */
struct source {
    uint32_t ranges; /* of the old cluster */
    int64_t time_ms; /* of it at the moment of the backup */
    struct source_bucket buckets[NODE_BUCKETS_MAX];
    struct bucket_set marked; /* that a single node would gather before it grows */
    uint64_t fence, lead; /* the highest of any key, and of any range */
    bool collections; /* it has something that needs LEVEL_COLLECTIONS */
    bool streams; /* or sorted sets with stale members: both may need level 6 */
    bool is_narrowed; /* by source_narrow() */
    struct buffer users; /* as users_restore() takes them */
    uint64_t parts[SOURCE_PARTS]; /* entries of each */
    ARRAY(struct source_lane) lanes;
    uint32_t generations[UINT16_MAX + 1]; /* by range: that its keys are of */
};
void source_deinit(struct source *source);

/* ERR_NOMEM. */
enum err source_look(struct source *source, const struct backup_entry *entry) MUST_CHECK;
/* After all: only this bucket goes over, without users, functions, jobs and stored replies. The others lose their
 * names. */
void source_narrow(struct source *source, uint16_t bucket);
/* After all: no epoch that the old cluster gave is higher. */
uint64_t source_epoch(const struct source *source);

/* After all: returns false for an entry of a data range that is in a staging area, or whose bucket is gone. */
bool source_is_live(const struct source *source, const struct backup_entry *entry);

struct source_room {
    uint8_t key[KEY_SIZE_MAX + 2];
    struct buffer value; /* zeroed at first; freed by who has it */
};
/* The entry is now as fill_add() takes it, and may borrow from `room`. ERR_NOT_FOUND: it is not of this part, or does
 * not go over. ERR_NOMEM. */
enum err source_take(const struct source *source, enum source_part part, struct backup_entry *entry,
    struct source_room *room) MUST_CHECK;

#endif
