#ifndef CLI_MIGRATION_TARGET_H
#define CLI_MIGRATION_TARGET_H

#include <stdatomic.h>

#include "base/array.h"
#include "cli/common/operator.h"
#include "modules/migration/record.h"

/* The cluster that an import or a follower writes to. Commands are sent in batches, and a batch whose outcome is not
 * known is sent again, through any node. A function that returns false has printed an error, unless a signal has
 * interrupted it. */

/* Set by SIGINT and SIGTERM, from target_open() on. */
extern atomic_bool migration_interrupted;

/* A position in a stream of commands. */
struct stream_mark {
    uint64_t offset, database;
};

/* Encoded commands. */
struct commands {
    struct buffer bytes;
    uint64_t words;
};

/* Commands of a batch that are applied together: a transaction, or a single one. */
struct unit {
    size_t end; /* these two count from the start of the batch */
    uint64_t words;
    struct stream_mark mark; /* the position after the unit */
};

/* Reads encoded commands. The owner sets `rest`, and frees `argv`. */
struct command_reader {
    struct bytes rest;
    uint64_t database;
    ARRAY(struct bytes) argv;
};

enum { SENT_MAX = 16 };

struct target {
    struct operator_input *input;
    struct client_resp resp;
    double patience_s; /* timeout for a cluster that does not respond */
    const char *advice; /* ends the error message for a refused command */
    /* The record, as of target_read(). The owner changes it, and the next batch stores it. */
    struct migration state;
    struct buffer stored; /* the record as it was read */
    char request[64]; /* of MIGRATION REQUEST */
    uint64_t databases; /* the cluster's number of databases */
    uint64_t value_max; /* the cluster's size limit for one argument */
    uint64_t next_stamp;
    double stored_s; /* when the record was last written */
    bool is_lost; /* the cluster has timed out */
    bool fenced; /* another process has written the record */
    /* True: buckets are locked, and commands run exactly once in MIGRATION APPLY. False: they are sent as they are, so
     * they must be idempotent. */
    bool locks;
    struct stream_mark *mark; /* within state.position: advances with the units. May be NULL */
    struct commands batch;
    ARRAY(struct unit) units;
    /* Both may be NULL. inspect() sees the commands of a batch before they are committed. If the cluster refuses a
     * unit, recover() gets the commands from there on, and runs them with target_try(). */
    bool (*inspect)(void *ctx, struct bytes commands);
    bool (*recover)(void *ctx, struct bytes commands);
    void *ctx;
    /* Without `locks`: */
    uint64_t database; /* selected by the batch */
    struct sent_batch {
        struct buffer bytes;
        size_t replies;
    } sent[SENT_MAX]; /* a ring of the batches whose replies are outstanding */
    uint64_t sent_count, settled_count;
};

/* Connects, and reads the record. */
bool target_open(struct target *target, struct operator_input *input);
void target_close(struct target *target);
/* Reads the request, and `with_state` the record. The texts of the older record are no longer valid then. */
bool target_read(struct target *target, bool with_state);
/* Takes the record over: a process that has run before cannot write from then on. adopt() sees the current record in
 * target->state, and may change it or refuse. It may be called several times. */
bool target_claim(struct target *target, bool (*adopt)(void *ctx), void *ctx);
/* Runs an idempotent command with one more argument, which may be NULL. Its reply is in target->resp. */
bool target_ask(struct target *target, const char *command, const char *argument);
/* Sends commands, and lets take() receive their replies. Both are repeated after a temporary error. */
bool target_exchange(struct target *target, const struct buffer *request,
    enum client_outcome (*take)(struct client_resp *resp, void *ctx), void *ctx);
/* Sends one idempotent command, and prints no error: after a failure target->resp.detail has it. */
bool target_attempt(struct target *target, const struct buffer *request);
/* Sends one command to each known node, once. take() gets its reply, or the error in resp->detail. */
void target_ask_each(const struct target *target, const struct buffer *request,
    void (*take)(const struct client_resp *resp, bool is_done, void *ctx), void *ctx);
bool target_count_keys(struct target *target, uint64_t bucket, uint64_t *keys_out);
bool target_check_empty(struct target *target, uint64_t bucket, const char *advice);

/* A bucket's quota. All zero: it has none, or the user may not see it. */
struct bucket_usage {
    uint64_t keys, bytes, keys_max, bytes_max;
    bool evicts;
};
bool target_usage(struct target *target, uint64_t bucket, struct bucket_usage *usage_out);

static inline bool usage_exceeds(const struct bucket_usage *usage, uint64_t percent)
{
    return (usage->keys_max != 0 && usage->keys * 100 > usage->keys_max * percent) ||
        (usage->bytes_max != 0 && usage->bytes * 100 > usage->bytes_max * percent);
}

static inline bool target_has_locked(const struct target *target, uint64_t bucket)
{
    return bucket < DATABASES_MAX && bucket_set_has(&target->state.locked, (uint16_t)bucket);
}
/* Gathers an empty bucket with the layout AUTO, unless the cluster is set up to keep its buckets spread. */
bool target_gather(struct target *target, uint64_t bucket);
/* Gathers and locks an empty bucket, unless it is locked. */
bool target_lock(struct target *target, uint64_t bucket);

/* Appends a command for MIGRATION APPLY; one that empties each locked bucket. */
void commands_add(
    struct commands *commands, uint64_t bucket, size_t argc, const struct bytes *argv);
void commands_add_flushes(struct commands *commands, const struct target *target);
/* False at the end, and after printing an out-of-memory error, which leaves `rest` unchanged. */
bool commands_next(struct command_reader *reader);
/* Moves the commands, which may be none, into the batch as one unit. A full batch is sent. */
bool target_add_unit(struct target *target, struct commands *commands, struct stream_mark mark);
/* Like target_add_unit(), for one command outside of a stream. It also works without `locks`. */
bool target_add(struct target *target, uint64_t bucket, size_t argc, const struct bytes *argv);
/* Commits the batch and the record. A batch that fails is dropped. */
bool target_commit(struct target *target);
/* Commits the commands in target->batch as one unit. With `error_out`, a command that cannot run on its key is no
 * failure, and sets that to the error. */
bool target_try(struct target *target, const char **error_out);
/* Empties the locked buckets, removes the functions if the migration owns them, and commits the record. */
bool target_clear(struct target *target);
/* Unlocks the buckets, and ends the migration. */
bool target_finish(struct target *target);

/* Appends a command: the words of `before`, then `key` unless that is NULL, then the words of `after`. */
void request_add(
    struct buffer *request, const char *before, const struct bytes *key, const char *after);
/* Consumes one value of a reply, with all that is nested in it, and returns its first element. */
struct answer_piece reply_skip(struct bytes *rest);
/* Returns one value of a reply whose first element is followed by names and values; all zero if it has no such name. */
struct answer_piece reply_value_of(struct bytes rest, const char *field);
struct figure figure_of(uint64_t number);
/* The beginning of a key, for messages. */
struct key_name {
    char text[200];
};
struct key_name key_name_of(struct bytes key);

#endif
