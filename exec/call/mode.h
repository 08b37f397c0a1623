#ifndef EXEC_CALL_MODE_H
#define EXEC_CALL_MODE_H

#include "exec/call/call.h"

/* The table of bucket modes: leader, directory, quorum and gossip.
 *
 * A row says which features a mode has, how a command reaches its keys, and how the keys of a range are read. Shared
 * code asks the row and knows no mode but leader, the default, in which a key is stored in the range that it hashes to
 * and that range's Raft leader runs the command. */

enum mode_feature {
    /* A Raft leader runs each command: MULTI, scripts, read-modify-write, keyspace events, client tracking. */
    MODE_LEADERS = 1 << 0,
    MODE_COLLECTIONS = 1 << 1, /* hashes, lists, sets, sorted sets and streams */
    MODE_PAGES = 1 << 2, /* collections that span several keys, and hash fields that expire */
    MODE_BLOCKING = 1 << 3, /* BLPOP and the like */
    MODE_VERSIONS = 1 << 4, /* conditions on a key's version, and exactly-once writes */
    MODE_UNNAMED_KEYS = 1 << 5, /* a command may read keys that are not among its arguments */
    MODE_LISTING = 1 << 6, /* the keys can be listed, and FLUSHALL deletes them */
    MODE_CHANGEFEED = 1 << 7,
    MODE_JOBS = 1 << 8, /* submitted jobs and executables */
    MODE_QUOTAS = 1 << 9,
    MODE_TOGETHER = 1 << 10, /* all keys can be kept in one range */
    MODE_LEADER_FEATURES = (1 << 11) - 1,

    MODE_LEASES = 1 << 11, /* a key moves to the range that has its lease; OWN and FENCE */
    MODE_MERGES = 1 << 12, /* replicas converge by merging, and each answers from its own data */
};

/* The keys of a command in a bucket with MODE_LEASES: they share one hash tag, and so one lease. */
struct key_lease {
    uint16_t bucket;
    struct bytes tag;
    uint64_t epoch; /* that the client holds or gives with FENCE; 0: none */
};

/* The functions for a bucket with MODE_LEASES. An error is returned with its text, and is not answered. */
struct mode_leases {
    /* Finds the lease that the call's command needs. */
    enum answer_error (*find)(
        const struct call *call, struct key_lease *lease_out, const char **text_out);
    /* At the client's node: sets call->range for a command, or for EXEC. If that range is led here and has the lease,
     * sets call->mode and call->place, and the call is to run here. Otherwise the call is to be forwarded with
     * call->epoch, which is for call->lease_hash. *home_out is the range to try first with FORWARD_NEW_KEY, or 0. */
    enum answer_error (*route)(struct call *call, uint16_t *home_out, const char **text_out);
    /* At the leader: acquires the lease for execution->range. ANSWER_SOUND: the caller runs the command and then calls
     * release(). ANSWER_AGAIN: the execution is to be evaluated again later, without a reply. */
    enum answer_error (*acquire)(struct op_host *host, const struct key_lease *lease,
        struct node_execution *execution, const char **text_out);
    void (*release)(struct op_host *host, const struct key_lease *lease, uint16_t range);
    /* At the leader of the key's home range: the lease was granted before. */
    bool (*exists)(struct op_host *host, const struct key_lease *lease);
    /* Called through op_client.leases: a reply has refused one of the client's epochs; the client closes. */
    void (*fenced)(struct op_client *client, uint64_t lease_hash, uint64_t epoch);
    void (*close_client)(struct op_client *client);
};

/* The functions for a bucket without MODE_LEADERS, where the client's node coordinates each command. */
struct mode_coordinator {
    /* Puts the command in flight (exec/dispatch/pipeline.h), or returns an error with its text. */
    enum answer_error (*start)(struct call *call, const char **text_out);
    /* The command may start while earlier commands of its client are in flight. */
    bool (*may_join)(const struct call *call);
    /* This node's replica of the range has caught up since it became a voter, so it can answer for MODE_MERGES. */
    bool (*has_caught_up)(struct op_host *host, uint16_t range);
    /* At the range's leader: fetches the writes that other replicas have acknowledged, from a majority or else from
     * those that are reachable. False: *done_out says whether an error was replied or the execution comes again. */
    bool (*sync)(
        struct op_host *host, struct node_execution *execution, bool majority, bool *done_out);
    /* At the range's leader: deletes the keys of all buckets without leaders from `first` to `last`. False as for
     * sync(), or the reply says that the work continues: then the requester retries with the same `id`, and with
     * `begun` once it has received FORWARD_CLEAR_BEGUN. */
    bool (*clear)(struct op_host *host, struct node_execution *execution, uint64_t id, bool begun,
        uint16_t first, uint16_t last, bool *done_out);
    /* The clear request has its last reply. Until then it may be evaluated again, and clear() says true at once. */
    void (*cleared)(struct op_host *host, const struct node_execution *execution, uint64_t id);
};

typedef bool key_visitor(void *ctx, struct bytes key, const struct value *value);

/* Reads this node's replica of a range: as node_count(), and node_walk() and node_page() in the committed view. */
struct mode_store {
    uint64_t (*count)(struct op_host *host, enum node_view view, uint16_t range, uint16_t bucket);
    enum err (*walk)(struct op_host *host, uint16_t bucket, struct node_position *position,
        uint64_t limit, bool *done_out, key_visitor *each, void *ctx);
    enum err (*page)(struct op_host *host, uint16_t range, uint16_t bucket, struct bytes prefix,
        struct bytes after, bool keys_only, uint64_t limit, bool *more_out, key_visitor *each,
        void *ctx);
};

/* The store of the modes whose keys are in the ranges' Raft logs. */
extern const struct mode_store mode_raft_store;

struct mode {
    enum bucket_mode id;
    uint32_t features; /* enum mode_feature */
    size_t key_max; /* bytes; node_key_max() may allow fewer */

    /* As call_look(), call_put_begin() and call_delete(), which call these. NULL: as in mode leader. */
    enum err (*get)(struct call *call, struct bytes key, struct value *value_out);
    uint8_t *(*put)(struct call *call, struct bytes key, const struct value *value);
    bool (*remove)(struct call *call, struct bytes key);
    /* Stores a string without copying it. False, or NULL: nothing was done, and put() is called. */
    bool (*put_borrowed)(struct call *call, struct bytes key, const struct value *value);

    const struct mode_store *store;
    const struct mode_leases *leases; /* not NULL exactly with MODE_LEASES */
    const struct mode_coordinator *coordinator; /* not NULL exactly without MODE_LEADERS */
};

#define FENCED_TEXT "this epoch does not hold the key's lease; nothing was changed"

/* By enum bucket_mode. Only mode_register() writes to it. */
extern const struct mode *mode_table[BUCKET_GOSSIP + 1];

/* Adds the row of a mode. Called before any other thread looks at the table. */
void mode_register(const struct mode *mode);
/* Returns the mode of a bucket that is not numbered; callers use mode_of(). */
const struct mode *mode_of_named(const struct node *node, uint16_t bucket);
/* Returns the mode of some bucket without leaders; NULL: this node knows of no such bucket. */
const struct mode *mode_any_leaderless(const struct node *node);

/* Counts the committed keys of a bucket of any mode in one range of this node, or (0) in all of them. */
uint64_t mode_count_keys(struct op_host *host, uint16_t range, uint16_t bucket);

/* Returns the mode of a bucket. Buckets that are numbered, hidden, dropped or not known yet have mode leader. */
static inline const struct mode *mode_of(const struct node *node, uint16_t bucket)
{
    return bucket < NODE_BUCKETS_NUMBERED ? mode_table[BUCKET_LEADER] : mode_of_named(node, bucket);
}

/* Returns the mode in which the call runs. It does not change if the bucket is dropped meanwhile. */
static inline const struct mode *call_mode(const struct call *call)
{
    return mode_table[call->mode];
}

static inline bool mode_has(const struct mode *mode, enum mode_feature feature)
{
    return (mode->features & feature) != 0;
}

static inline bool call_has(const struct call *call, enum mode_feature feature)
{
    return mode_has(call_mode(call), feature);
}

static inline bool bucket_has(const struct node *node, uint16_t bucket, enum mode_feature feature)
{
    return mode_has(mode_of(node, bucket), feature);
}

#endif
