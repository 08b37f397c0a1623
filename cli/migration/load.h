#ifndef CLI_MIGRATION_LOAD_H
#define CLI_MIGRATION_LOAD_H

#include "cli/migration/target.h"
#include "cluster/map/map.h"
#include "types/rdb/file.h"

/* Turns RDB files (load.c) and streams of commands (replay.c) into batches for the target.
 *
 * ERR_CLOSED means that a function has complained, or that a signal has come. */

struct database_counts {
    uint64_t keys, expiring; /* the second are among the first */
    int64_t earliest_ms; /* none of them has expired before this time */
};

struct loader {
    struct target *target; /* NULL: the input is only checked and counted */
    const char *name; /* of the input, for messages */
    bool lists; /* prints what Duramen cannot take, and goes on */
    bool skips; /* leaves that out */
    uint64_t databases; /* that the cluster has */
    bool keeps_expired; /* commands follow the RDB file, and may renew its keys */
    /* Called before each write, also for a library, with DATABASES_MAX. */
    bool (*prepare)(struct loader *loader, uint64_t bucket);
    /* What has been read: */
    uint64_t fingerprint; /* of the RDB file's metadata and first key */
    uint64_t stream_database; /* in which the commands behind an RDB file begin */
    struct bucket_set buckets; /* the databases that are written */
    struct database_counts counts[DATABASES_MAX];
    uint64_t expired, unsupported, libraries, commands;
    uint64_t slots[MAP_SLOTS / 64]; /* without a target: a bit for each hash slot with a key */
    bool is_damaged; /* the complaint was about that */
    uint64_t token; /* of the collection that is being loaded */
    int64_t began_ms;
    struct bins *bins; /* keys that are not sent yet */
};

/* Other errors are those of the input's read(). */
enum err load_rdb(struct loader *loader, struct rdb_input *input) MUST_CHECK;
/* After a pass without a target: the keys are those of one shard of a Redis Cluster. */
bool load_is_of_shard(const struct loader *loader);
/* Compares the number of keys in each bucket with that of the file. `more`: bounds those from elsewhere, or NULL. */
bool load_verify(struct loader *loader, const uint64_t *more);

#define DATABASE_ADVICE "raise the setting `databases` on all nodes"

/* For replay.c: */
bool load_use(struct loader *loader, uint64_t bucket);
/* Reports something that Duramen cannot take. False: that ends the loading. */
bool load_reject(struct loader *loader, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
/* Complains that the input is damaged. Returns ERR_CLOSED. */
enum err load_damaged(struct loader *loader, const char *how);

/* An append-only file, or a replication stream. */
struct replay {
    struct loader *loader;
    struct rdb_input input;
    bool is_shard; /* one master of several, so its flushes concern only some of the keys */
    uint64_t database;
    uint64_t complete; /* the offset behind the last unit */
    bool is_split; /* that is within a transaction */
    uint64_t writes; /* commands that have changed data */
    struct resp_parser parser;
    char name[32]; /* of the command that has arrived in part */
    bool in_multi;
    struct commands unit;
};

/* Begins to parse where the input is. The struct is zeroed, or has been used. */
void replay_begin(struct replay *replay, struct stream_mark mark);
void replay_deinit(struct replay *replay);
/* Takes one command. ERR_TRUNCATED: the input has ended. ERR_GAP: only a new full copy can follow this command. After
 * an error of the input's read() it may be called again. */
enum err replay_next(struct replay *replay) MUST_CHECK;

#endif
