#ifndef EXEC_CALL_HOST_H
#define EXEC_CALL_HOST_H

#include "base/prng.h"
#include "base/table.h"
#include "base/tentative_read.h"
#include "cluster/node/membership/membership.h"
#include "cluster/node/read/read.h"
#include "exec/call/client.h"
#include "exec/call/encoding.h"

/* What operations ask of the process they run in, and what they keep between calls. One for each node, in its
 * thread. */

struct acl_user;
struct call;
struct module; /* exec/call/module.h */
struct plan; /* exec/call/plan.h */
struct refusal; /* modules/acl/rights.h */
struct stats_sink; /* exec/call/stats.h */

/* The Redis release whose commands these are; clients and scripts look at it to know what they may send. */
#define REDIS_COMPATIBLE_VERSION "7.4.0"

enum { MODULES_MAX = 48, MODULE_STATES_SIZE = 288 << 10, TIMER_SLOTS = 1024 };

/* The waiters that sleep: exec/call/waiter.c. */
struct timers {
    uint64_t due_ns; /* no deadline is earlier */
    uint64_t table_seen; /* node_table_version() at the last pass */
    uint64_t slot; /* of the last pass, not yet modulo TIMER_SLOTS */
    struct list wheel[TIMER_SLOTS];
};

/* A long command: exec/call/busy.h. */
struct busy {
    /* Called from within the command, to answer what needs no data; and after it. Both may be NULL. */
    void (*serve)(void *ctx);
    void (*ended)(void *ctx);
    const struct command *script; /* that is running; NULL: none */
    uint32_t polls; /* on the stack; serve() would enter them again, so no script begins */
    uint64_t most_held; /* the highest pool_held() before any serve() of this command */
    bool has_begun, is_serving;
};

/* What a command changes even if it only reads. Each thread of a read phase has its own, in separate cache lines. */
enum { HOST_SCRATCH_SIZE = 128 };
union host_scratch {
    struct {
        size_t items; /* for progress_count(): keys that were read, and elements of replies */
        void *spare_work; /* memory for the next work on collections */
        void *spare_search[2]; /* the same for search_begin() */
        struct prng random; /* op_random()'s */
        uint64_t due_ns; /* in a read phase: when the running command gives up */
    };
    uint8_t padding[HOST_SCRATCH_SIZE];
};

struct op_host {
    struct node *node;
    uint64_t seed;
    void *ctx;
    const struct clock *clock;
    uint64_t (*turn_ns)(void *ctx); /* its monotonic time when this turn began */
    uint64_t (*processor_ns)(void); /* that its thread has used; NULL: as much as has passed */
    int64_t script_timeout_ms; /* limits of one script */
    size_t script_memory;
    size_t work_memory; /* of one command on collections; 0: WORK_BYTES_MAX */
    uint32_t
        plain_string_max; /* bytes above which an edit puts a string in pages; 0: the default */
    struct busy busy;
    uint32_t busy_threshold_ms; /* for host_leader_is_busy(); 0: never */
    const char *redis_version; /* NULL: REDIS_COMPATIBLE_VERSION */
    uint64_t gather_limit; /* bytes of a bucket that may gather itself into one range */
    uint32_t regroup_slice; /* bytes that a source reads for one round of copies; 0: the default */
    uint32_t slice_steps; /* of background work on a collection in one turn; 0: the default */
    uint64_t deadline_ns; /* of what other nodes are asked for */
    uint64_t level_due_ns; /* until when long keys wait for node_knows_level(); 0: none has yet */
    void (*wake)(void *ctx); /* there is to be another turn soon */
    /* The longest answer to one command or transaction now. What is longer becomes an error in its place, before
     * anything is changed. */
    uint64_t (*answer_max)(void *ctx);
    struct client_pool *pool; /* NULL: no reply waits for memory */
    uint64_t reply_limit; /* with a pool: what answer_max() is at most */
    /* A client has been refused at a limit. May be NULL. */
    void (*limited)(void *ctx, enum limit limit);
    const struct stats_sink *stats; /* NULL: leaders count the commands that this node forwards */
    /* The three are for statistics; an answer begins at `before`. A command has run: */
    void (*ran)(void *ctx, const struct call *call, size_t before, uint64_t spent_ns);
    /* The answer is an error that no command gave; `command` (NULL: unknown, or it has run) was not run. */
    void (*refused)(void *ctx, const struct op_client *client, const struct command *command,
        const struct buffer *out, size_t before);
    /* A client, maybe of another node, is refused for lack of a right. NULL: nobody wants to know. */
    void (*forbidden)(void *ctx, const struct op_client *client, const struct refusal *refusal);
    /* A reply from another node carries that node's `denials` for this client. May be NULL. */
    void (*denied)(void *ctx, const struct op_client *client, struct bytes denials);
    /* The answer came from another node. */
    void (*relayed)(
        void *ctx, const struct op_client *client, const struct buffer *out, size_t before);
    /* A client gives a command, which is not looked up yet; told once, however often it has to come again. NULL:
     * nobody wants to know. */
    void (*given)(void *ctx, const struct call *call);
    /* A client may give this command, and the next answer that it gets is to that; told each time that it comes. Any
     * plan but PLAN_PASS holds the command back. NULL: likewise. */
    struct plan (*admitted)(void *ctx, const struct call *call);
    /* Set together with `admitted`: the command must be reported there, so it is not sent behind others in flight. */
    bool (*needs_admission)(const struct call *call);
    /* The rules of a user that somebody holds have changed from `before`, or it is deleted. May be NULL. */
    void (*user_changed)(void *ctx, struct user *user, const struct acl_user *before);
    struct users *users; /* modules/acl/users.h; NULL: no client logs in here */
    bool users_unsure; /* nobody is served: users_state() */
    bool has_password; /* the node has one of its own, for `default` */
    char plan_text[320]; /* of the last plan_refusef() */
    uint32_t turn; /* counts the turns of the node's thread */
    uint32_t walk_turn; /* the one that `walk_until_ns` is about */
    uint64_t walk_until_ns;
    uint64_t sliced_ns; /* grows by the time of a build's slices when a call finds that build */
    uint64_t keys_found, keys_missed;
    uint64_t follower_reads; /* commands that have run with PLAN_RUN_FOLLOWER */
    uint64_t keys_expired; /* by commands; node_expired_count() has the others */
    uint64_t fields_expired;
    uint64_t throttled; /* times that a command had to wait for room */
    struct list waiters; /* exec/call/waiter.h */
    uint64_t hash_seed; /* op_hash_seed()'s; 0: not drawn yet */
    struct read_phases *phases; /* exec/dispatch/read_phase.h; NULL: it has none */
    struct encoding_limits encodings; /* for OBJECT ENCODING */
    struct {
        bool used; /* some command has waited for keys */
        uint64_t count; /* of this node's clients that wait now */
        uint64_t arrival; /* the last stamp that was given to a parked RPC */
    } blocks; /* exec/dispatch/block.c's */
    struct buffer outbox; /* what the commands that run now will publish: modules/pubsub/outbox.c */
    /* ACL LOG entries of the running command, if its client is on another node. They travel with the reply. */
    struct buffer denials;
    uint32_t notifies; /* enum notify_class: the events that are published */
    uint32_t depth; /* so many calls run, each within the other */
    /* While a front end runs commands back to back: when the last one ended, and so the next one begins. Else 0. */
    uint64_t lap_ns;
    struct quotas *quotas; /* modules/quota/quota.h's; NULL: no bucket has one */
    uint32_t forget_after_ms; /* for buckets without leaders; 0: their default */
    union host_scratch scratch[1 + READ_PHASE_THREADS_MAX];
    struct timers timers;
    alignas(uint64_t) unsigned char module_states[MODULE_STATES_SIZE]; /* exec/call/module.h */
};

/* Returns that of the calling thread. */
static inline union host_scratch *host_scratch(struct op_host *host)
{
    return &host->scratch[tentative_read.phase_thread];
}

/* Constant during one turn of the event loop, unlike op_clock_ns(). */
static inline uint64_t op_turn_ns(const struct op_host *host)
{
    return host->turn_ns(host->ctx);
}
static inline uint64_t op_clock_ns(const struct op_host *host)
{
    return host->clock->monotonic_ns(host->clock->ctx);
}
/* A write of the client's was taken by other nodes, now. */
static inline void op_client_writes(struct op_client *client)
{
    client->wrote_ns = client->host->turn_ns(client->host->ctx);
}
/* Other nodes have taken a write for the client so lately that this one's copies may lack it. */
static inline bool op_client_wrote(const struct op_client *client)
{
    const struct op_host *host = client->host;
    return client->wrote_ns != 0 && host->turn_ns(host->ctx) - client->wrote_ns < host->deadline_ns;
}
static inline struct bytes client_address(const struct op_client *client)
{
    return bytes_of_text(client->address != NULL ? client->address : "-");
}
/* Logs a flush of a bucket, or of all if that is NODE_BUCKETS_MAX or more. */
void flush_log(const struct node *node, uint16_t bucket, struct bytes client, bool complete);
/* Walks over many keys, of all clients together, get 0.5 ms of a turn: whether some of it is left. If not, the host is
 * woken for another turn. */
bool op_in_time(struct op_host *host);
/* A number below `most`, or 0. */
uint64_t op_random(struct op_host *host, uint64_t most);
/* Returns the seed of hash tables whose keys clients choose. */
uint64_t op_hash_seed(struct op_host *host);
/* A bucket with leaders has keys in the pending view, or parts without keys; only_range as in node_count(). */
bool op_has_data(struct node *node, uint16_t only_range, uint16_t bucket);

/* ---- cursors of SCAN (exec/call/cursor.c) ---- */

/* Remembers the place and returns its cursor, never 0; 0: no memory. */
uint64_t cursor_keep(struct op_host *host, uint16_t bucket, const struct node_position *position);
/* False: no such cursor (any more), or of another bucket. If the bucket was regrouped since, the position is its start:
 * a SCAN may repeat keys, but must not miss any. */
bool cursor_find(
    struct op_host *host, uint16_t bucket, uint64_t id, struct node_position *position_out);
extern struct module cursor_module;

/* The version of Redis that clients and scripts are told. */
static inline const char *op_redis_version(const struct op_host *host)
{
    return host->redis_version != NULL ? host->redis_version : REDIS_COMPATIBLE_VERSION;
}

#endif
