#ifndef EXEC_CALL_CLIENT_H
#define EXEC_CALL_CLIENT_H

#include "base/list.h"
#include "cluster/node/rpc/request.h"
#include "exec/call/command.h"
#include "exec/call/retry.h"

/* Somebody whose commands follow each other, as those of a connection do, and the door it came through. */

struct client_epoch; /* modules/directory/own.c */
struct mode_leases; /* exec/call/mode.h */
struct op_host;
struct op_client;
struct stats_recorder; /* exec/call/stats.h */
struct uncounted_command; /* exec/call/stats.c */
struct user; /* modules/acl/users.h */

/* A command queued after MULTI: one allocation, arguments behind it. */
struct queued_command {
    struct queued_command *next;
    const struct command *command;
    uint16_t bucket; /* that it will run in; valid once the EXEC is dispatched */
    uint32_t argc;
    struct bytes argv[];
};

/* A client's transaction; all zero outside of one. */
struct multi {
    bool is_open; /* between MULTI and EXEC */
    bool spoiled; /* a queued command was refused: EXEC does not run them */
    uint32_t count;
    struct queued_command *first, *last;
    const struct queued_command *select; /* the last SELECT among them; NULL: none */
    uint64_t bytes; /* of the arguments */
    uint64_t memory; /* and what is around them */
};

#define QUEUE_EACH(client, queued)                                                                 \
    for (struct queued_command *queued = (client)->multi.first; queued != NULL;                    \
        queued = queued->next)

/* Where the log continues after a WATCH: exec/dispatch/watch_renewal.h. */
struct watch_point {
    uint64_t index; /* any later write of the key has at least this index; 0: not known */
    uint32_t switched; /* node_bucket_switched() */
    uint16_t range;
};

struct watched_key {
    uint16_t bucket;
    struct watch_point point;
    uint64_t version; /* at WATCH; 0: absent */
    uint64_t token; /* of the node that watches an absent key for us; 0: this one does */
    struct buffer key;
    struct watched_key *next;
};

/* The ReadIndex round that serves a client's reads: exec/dispatch/follower_read.h. */
struct client_read_index {
    uint64_t round; /* 0: none */
    uint64_t input_end; /* it serves the commands up to this resp_queue.fed; 0: only the one that has waited */
    uint16_t range; /* the one that a RETRY_READ_INDEX waits for */
    uint8_t mixed; /* so many more pipelines are forwarded, because a recent one had a write */
    bool spans_ranges; /* it waits for the whole round, so that the pipeline's replies leave in one write */
    bool forwards_batches; /* a script or EXEC has given up; the next would probably run twice too */
};

enum { CLIENT_PLACE_MAX = 192 };

/* What operations ask of a client's door. */
struct op_door {
    /* The answer that begins at `before` in client->out is complete. It may be told when `ticket` is done (0: it waits
     * for nothing of its own) and everything before it was told. Once for each command. */
    void (*answered)(struct op_client *client, size_t before, ticket_t ticket);
    /* The client is not `blocked` any more: its next command may come. */
    void (*resume)(struct op_client *client);
    /* There is no memory to go on with, and the client is `closing`: nothing more is sent or answered for it. The door
     * ends it, but not within this call: op_client_close(). */
    void (*give_up)(struct op_client *client);
    /* These three may be NULL: what a client keeps is of no concern, or it takes its answers.
     *
     * It keeps so many bytes more, modulo 2^64: may be less. */
    void (*keeps)(struct op_client *client, uint64_t bytes);
    /* It may not keep more than `held` bytes now. */
    bool (*greedy)(const struct op_client *client, uint64_t held);
    /* It does not take its answers, so nothing more is asked of others for it; the door calls op_client_flush() when it
     * has taken them. */
    bool (*crowded)(struct op_client *client);
    /* Its command has begun to wait for keys, which may take days (exec/dispatch/block.h). NULL: commands do not. */
    void (*waits)(struct op_client *client);
    /* Only for those that may be `direct`: writes where the client finds the leader of a key, by its number. False: not
     * through this kind of door. */
    bool (*place)(const struct op_client *client, uint16_t leader, struct bytes key,
        char text_out[CLIENT_PLACE_MAX]);
    /* NULL: nothing can be said to its clients unasked. As client_push(). */
    void (*push)(struct op_client *client, struct bytes message);
    /* For DURAMEN.WATCH: returns the bytes that wait to be sent, and whether some are pushes of this turn. */
    uint64_t (*unsent)(const struct op_client *client, bool *has_pushes_out);
    /* The command whose answer comes next has read these keys without naming them: texts as in base/codec.h.
     * Empty: too many to list. Only for a client with an `author`; may be NULL. */
    void (*derived)(struct op_client *client, struct bytes keys);
};

/* A value of refused_watch. It is even, so no repeated WATCH matches it. */
enum { WATCH_FAILED = 2 };

struct op_client {
    struct op_host *host;
    const struct op_door *door; /* NULL: of another node's client */
    struct buffer *out; /* answers, in the form of: */
    int dialect;
    uint64_t id;
    const char *address, *name; /* for people */
    uint16_t bucket;
    uint16_t database; /* the number of `bucket`, if that is a database from 16 on; else 0 */
    uint32_t generation; /* there was when it was selected: node_bucket_state() */
    bool lacks_id; /* `database` has no id, so `bucket` is not its own */
    bool select_refused; /* commands with keys are refused until a SELECT succeeds */
    struct user *user; /* held: client_set_user(). NULL: a stranger, or no client of a door */
    bool known; /* it has said who it is; before, it may run few commands */
    bool is_internal; /* it submits the commands of a job that runs here */
    bool is_cli; /* the connection began with the probe of duramen's own commands */
    bool refuses_new_fields; /* its library fails on fields of XINFO STREAM that it does not know */
    bool is_sentinel; /* it came through the Sentinel port, which has its own channels */
    bool closing; /* nobody waits for answers any more */
    bool blocked; /* from client_block() to client_unblock(): it submits no command */
    bool in_flight; /* other nodes evaluate commands for it (exec/dispatch/pipeline.h) */
    enum retry_reason retry; /* why op_submit() has not taken its last command */
    bool bucket_checked; /* for that command: together_check() */
    bool is_counted; /* that command: crossings_check_command() */
    bool migrates; /* it is `duramen import` or `duramen follow` */
    bool takes_stale; /* it reads what this node happens to have */
    bool no_touch; /* CLIENT NO-TOUCH: its reads do not count for eviction */
    bool reads_all; /* in a bucket of mode gossip it reads what all members have */
    bool runs_singly; /* its queued commands form no series, because a rate limit counts each */
    struct node_reruns reruns; /* of the client's next command */
    struct client_read_index read_index;
    /* exec/dispatch/read_phase.h */
    uint32_t read_ns; /* the average time of its recent reads */
    uint32_t phase_job; /* the number of its job + 1, while it takes the replies; else 0 */
    uint32_t skipped_phases; /* that are still to come */
    uint64_t disk_read; /* it waits for this disk read now; 0: for none */
    uint64_t random_seed; /* of that command: call_random(); 0: it has none yet */
    uint64_t paced_ns; /* when that command first got RETRY_WRITE; 0: it has not */
    enum write_wait write_wait; /* the cause of its last RETRY_WRITE */
    enum limit limit; /* its command was refused, and this setting would lift the limit */
    uint64_t reply_size; /* with LIMIT_REPLY: the reply has at least this size */
    struct pool_entry reply_entry;
    uint64_t wrote_ns; /* other nodes last took a write for it; 0: none did */
    uint64_t written_ranges; /* range_bit() of each whose replicas may lack a write of it */
    bool wrote_quorum, wrote_gossip; /* no leader knows which replicas have those writes */
    bool direct; /* it asks leaders itself, and is told where they are instead of being forwarded */
    bool adds_up; /* it asks every node how many keys it has, or which, and adds up the answers */
    bool awaits_own; /* what it has written is not all committed, or what it has read */
    bool withheld; /* nothing leaves for it yet; who ends that gives client_push() no bytes */
    bool
        read_nothing; /* it has an `author`, and the answer at hand is of a script that has read no key */
    bool
        script_error; /* an answer has had answer.script_error; a door that cares clears it first */
    struct multi multi;
    struct watched_key *watched;
    uint64_t watched_bytes; /* memory of these */
    uint64_t last_watch; /* hash of the arguments of the latest WATCH */
    uint64_t refused_watch; /* the same of a refused WATCH, which makes EXEC fail; 0: none */
    uint32_t listens; /* to so many sources of pushes: it is not idle */
    uint32_t subscriptions; /* to channels and patterns: in RESP 2 it may give few commands then */
    uint64_t last_parcel; /* of what it has published: modules/pubsub/outbox.c */
    uint64_t
        author; /* what it writes is signed with this, to be known again among changes; 0: not */
    struct buffer *derived; /* call_note_derived()'s, while a command with an `author` runs */
    struct stats_recorder *recorder; /* of a stand-in, if its own node counts its commands */
    struct uncounted_command *uncounted; /* stats_begin(); NULL: none */
    uint64_t ran_ns; /* spent in its commands since it was last given the loop */
    const struct command *last_command; /* NULL: none yet */
    struct list waiters; /* what it waits for: exec/call/waiter.h */
    struct client_epoch *epochs; /* of the rights that it has */
    const struct mode_leases *leases; /* of the mode that keeps `epochs`; NULL: none so far */
    uint16_t exec_range; /* on a single node: where its EXEC would run in a cluster */
    uint16_t written_range; /* where its last write would run in a spread bucket */
    uint16_t key_pattern; /* of its user's, the one to try first: modules/acl/rights.c */
};

/* Ranges share these bits, so WAIT may ask more of them than it must. */
static inline uint64_t range_bit(uint16_t range)
{
    return range == 0 ? 0 : UINT64_C(1) << range % 64;
}

/* It gives the versioned commands, one at a time, and no others. */
static inline bool client_is_versioned(const struct op_client *client)
{
    return client->dialect == RESP_VERSIONED;
}

/* Returns whether its next reads probably run on this node's replicas, whichever node leads them. */
static inline bool client_reads_replica(const struct op_client *client)
{
    return client->takes_stale || client->read_index.round != 0;
}

static inline bool client_is_in_subscribed_mode(const struct op_client *client)
{
    return client->subscriptions > 0 && client->dialect == 2;
}

static inline bool client_takes_pushes(const struct op_client *client)
{
    return client->door != NULL && client->door->push != NULL;
}

/* Gives a client that takes pushes a whole message in its dialect, at any time, also while a command of its own runs.
 * It is told behind all answers so far and that of such a command, and before the answer to the next command that is
 * taken from it. One who is too far behind is `closing` afterwards, and ended later, not within this call. */
static inline void client_push(struct op_client *client, struct bytes message)
{
    if (!client->closing) client->door->push(client, message);
}

/* Marks the client as `closing`. Its door closes it later, not within this call. */
static inline void client_disconnect(struct op_client *client)
{
    if (client->closing) return;
    client->closing = true;
    client->door->give_up(client);
}

static inline bool client_is_greedy(const struct op_client *client, uint64_t held)
{
    const struct op_door *door = client->door;
    return door != NULL && door->greedy != NULL && door->greedy(client, held);
}

static inline bool client_is_crowded(struct op_client *client)
{
    return client->door->crowded != NULL && client->door->crowded(client);
}

#define OVER_BUDGET                                                                                \
    "command refused: connections have reached their memory limit; raise client-memory"

#endif
