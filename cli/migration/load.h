#ifndef CLI_MIGRATION_LOAD_H
#define CLI_MIGRATION_LOAD_H

#include "cli/migration/key_set.h"
#include "cli/migration/target.h"
#include "cluster/map/map.h"
#include "exec/call/command.h"
#include "types/rdb/file.h"

/* Turns RDB files (load.c) and streams of commands (replay.c) into batches for the target.
 *
 * ERR_CLOSED means that a function has printed an error, or that a signal has arrived. */

struct database_counts {
    uint64_t keys, bytes; /* a quota counts at least this many bytes */
    uint64_t *expiring; /* a histogram of the keys' times to live; NULL: none expires */
    bool knows_evictions;
    uint64_t evictions; /* from its bucket, before the import */
};

/* The keys that --merge will replace. The first pass looks them up in the buckets that have keys and a quota. */
struct overlap {
    struct target *target;
    struct bucket_set seen, limited;
    struct buffer request; /* looks up `count` keys of `database`; the owner frees it */
    uint64_t database, count;
    uint64_t keys[DATABASES_MAX], bytes[DATABASES_MAX];
};

struct loader {
    struct target *target; /* NULL: the input is only checked and counted */
    const char *name; /* of the input, for messages */
    bool lists; /* prints what Duramen cannot take, and continues */
    bool skips; /* leaves out what Duramen cannot take */
    bool may_evict; /* --allow-eviction */
    bool follows; /* the input is a running server */
    bool keeps_expired; /* commands follow the RDB file, and may renew its keys */
    struct overlap *overlap; /* NULL without --merge, or without a cluster */
    uint64_t databases; /* number of databases in the cluster */
    /* Called before each write, also for a library, with DATABASES_MAX. */
    bool (*prepare)(struct loader *loader, uint64_t bucket);
    /* What has been read: */
    uint64_t fingerprint; /* of the RDB file's metadata and first key */
    uint64_t stream_database; /* in which the commands after an RDB file begin */
    struct bucket_set buckets; /* the databases that are written */
    struct database_counts counts[DATABASES_MAX];
    uint64_t expired, commands;
    uint64_t unsupported; /* calls of load_reject() */
    struct key_set
        skipped; /* keys that the source has and the target lacks; only kept if commands follow */
    uint64_t skipped_others; /* further keys, records and commands */
    struct key_set libraries;
    uint64_t found; /* keys in the buckets, after count_result() */
    uint64_t flushes; /* of count_note_flushes() */
    bool has_slot_marks;
    uint64_t slots[MAP_SLOTS / 64]; /* without a target: a bit for each hash slot with a key */
    bool is_damaged; /* the printed error was about damaged input */
    uint64_t token; /* of the collection that is being loaded */
    int64_t began_ms;
    struct bins *bins; /* keys that are not sent yet */
};

/* Other errors are those of the input's read(). */
enum err load_rdb(struct loader *loader, struct rdb_input *input) MUST_CHECK;
/* After a pass without a target: the keys are those of one shard of a Redis Cluster. */
bool load_is_of_shard(const struct loader *loader);
/* Frees the sets and the counts, and leaves them empty. */
void load_deinit(struct loader *loader);

#define DATABASE_ADVICE "raise the setting `databases` on all nodes"
#define FEWER_DATABASES_TEXT "the cluster has fewer databases (" DATABASE_ADVICE ")"

bool load_use(struct loader *loader, uint64_t bucket);
/* Reports something that Duramen cannot take. False: that ends the loading. */
bool load_reject(struct loader *loader, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
/* Prints an error that the input is damaged. Returns ERR_CLOSED. */
enum err load_damaged(struct loader *loader, const char *how);

/* ---- count.c ---- */

bool count_key(struct loader *loader, const struct rdb_item *item);
uint64_t count_all(const struct loader *loader);
/* Checks that the keys fit into the bucket's quota: before an RDB file is loaded, or before a bucket is unlocked. */
bool count_check_quota(const struct loader *loader, struct target *target, uint64_t bucket);
/* For count_verify(), before the first key is sent to an open bucket. */
bool count_note_evictions(struct loader *loader, uint64_t bucket);
/* Compares the number of keys in each bucket with that of the RDB file. `before`: what the buckets had, or NULL. */
bool count_verify(struct loader *loader, const uint64_t *before);
/* For count_result(): call before clients can flush keys that have been counted. */
void count_note_flushes(struct loader *loader);
/* After the buckets are unlocked: takes the keys that have expired or were evicted out of the counts. */
bool count_result(struct loader *loader);

/* ---- skip.c ---- */

#define TOO_LARGE_TEXT "is larger than the cluster's client-memory allows"

/* Bytes of one value; without a cluster, the most that any takes. */
static inline uint32_t load_value_max(const struct loader *loader)
{
    return loader->target != NULL ? (uint32_t)loader->target->value_max : STRING_SIZE_MAX;
}

/* Bytes of all arguments of one command. */
static inline uint64_t load_command_max(const struct loader *loader)
{
    return (uint64_t)load_value_max(loader) + VALUE_SIZE_MAX;
}

/* A command of the source. */
struct write {
    const struct command *command; /* NULL: it cannot be replayed */
    uint32_t argc;
    const struct bytes *argv;
    uint64_t databases[2]; /* of its first key and of the others, or those of SWAPDB */
};

struct write write_of(uint64_t database, uint32_t argc, const struct bytes *argv);
/* Appends the write, or what is left of it without the keys that do not fit. */
bool skip_filter(struct loader *loader, const struct write *write, struct commands *out);
/* The source has emptied one database, or all. */
void skip_flush(struct loader *loader, bool all, uint64_t database);
/* For target.recover, with the loader as `ctx`. */
bool skip_refused(void *ctx, struct bytes commands);

/* ---- libraries.c ---- */

/* Notes that the input has this library. */
bool libraries_add(struct loader *loader, struct bytes text);
/* Appends the commands that replay a subcommand of FUNCTION. */
bool libraries_replay(struct loader *loader, const struct write *write, struct commands *out);
/* Adds the libraries in a reply to FUNCTION LIST. */
bool libraries_parse(struct bytes reply, struct key_set *set);
/* Returns a library that only the first set has, or NULL. */
const struct key_entry *libraries_extra(const struct key_set *one, const struct key_set *other);

/* ---- indexes.c ---- */

/* Creates the search index of an RDB file, with its aliases. */
bool indexes_load(struct loader *loader, const struct rdb_item *item);
/* Returns whether the command changes the definition or the aliases of an index. */
bool indexes_have_command(uint32_t argc, const struct bytes *argv);
/* Appends what replays such a command. */
bool indexes_replay(struct loader *loader, uint64_t database, uint32_t argc,
    const struct bytes *argv, struct commands *out);

/* ---- replay.c ---- */

/* An append-only file, or a replication stream. */
struct replay {
    struct loader *loader;
    struct rdb_input input;
    bool is_shard; /* one master of several, so its flushes concern only some of the keys */
    uint64_t database;
    uint64_t complete; /* the offset after the last unit */
    bool is_split; /* `complete` is within a transaction */
    uint64_t writes; /* commands that have changed data */
    struct resp_parser parser;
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
