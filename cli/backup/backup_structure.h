#ifndef CLI_BACKUP_BACKUP_STRUCTURE_H
#define CLI_BACKUP_BACKUP_STRUCTURE_H

#include "cluster/map/bucket_record.h"
#include "storage/archive/backup.h"

/* Checks the collections of a backup while the file is read. Each finding is a line on standard error. */

struct backup_structure_range;

/* Zeroed at first; then backup_structure_end(). */
struct backup_structure {
    struct backup_structure_range **ranges; /* by id; their entries alternate in the file */
    size_t memory;
    uint64_t broken; /* collections */
    struct bucket_set broken_in; /* the buckets of those collections */
    uint64_t orphans; /* pages */
    struct backup_point point; /* the caller gives this to the observer if it needs `locked` */
    struct bucket_set locked; /* buckets that were themselves being restored */
    struct {
        uint32_t bucket, lock;
    } generations[NODE_BUCKETS_MAX]; /* an older lock is that of a dropped bucket */
    bool is_partial; /* the cluster was itself being restored */
    /* The caller may set these: */
    bool refuses_partial;
    const struct backup_bucket *buckets; /* those of the observer */
    const char *only; /* the bucket that is restored; NULL: all */
};

/* For backup_read(): `structure` is a struct backup_structure. ERR_NOMEM, ERR_CORRUPT. */
enum err backup_structure_add(void *structure, struct bytes entries) MUST_CHECK;
/* The observer's accept(): warns of half restored data, or refuses it with ERR_INVALID. */
enum err backup_structure_accept(void *structure, char *detail, size_t detail_size) MUST_CHECK;
/* Ends a read of the backup that returned `err` and `detail`: completes the counts, frees all memory, and warns if
 * `key` was not needed. False: `err` was printed. */
bool backup_structure_end(struct backup_structure *structure, enum err err, const char *detail,
    const struct encryption_key *key, const struct backup_info *info);
/* Sums up the findings of a backup that was `restored` or only read, and returns the exit code. */
int backup_structure_complain(const struct backup_structure *structure, bool restored);

#endif
