#ifndef EXEC_CALL_CALL_H
#define EXEC_CALL_CALL_H

#include "cluster/node/buckets/bucket.h"
#include "cluster/node/rpc/request.h"
#include "cluster/node/txn/txn.h"
#include "exec/call/host.h"

/* A call: one run of a command, and all that the command sees.
 *
 * The caller has checked name, arity and admission, has routed the call to its keys, and has begun a node transaction
 * for COMMAND_WRITE. The command reads through call_get(), writes through call_put() and call_delete(), and gives
 * exactly one reply. It never begins or commits. Inside EXEC all queued commands share one transaction. */

struct build_slice; /* exec/call/build.c */
struct call_collections; /* exec/call/collections.c */
struct call_wait; /* exec/call/wait.h */
struct resp_queue; /* resp/resp_queue.h */
struct staged_keys; /* modules/leaderless/staged.h */

/* What a command has come to in a read phase (exec/dispatch/read_phase.h). */
struct phase_reply {
    struct bytes bytes;
    uint64_t spent_ns;
    uint32_t keys_found, keys_missed;
    bool is_pending; /* it has read the pending view */
};

struct call {
    struct op_host *host;
    struct op_client *client;
    struct node *node;
    struct node_execution
        *execution; /* the RPC that the call is part of; NULL: it runs for a local client */
    const struct command *command;
    uint32_t argc;
    const struct bytes *argv;
    size_t size; /* bytes of all arguments */
    const struct resp_queue *queue; /* the client's input, in which the command is first; or NULL */
    uint64_t input_end; /* resp_queue_first_end(); 0 without a queue */
    int64_t now_ms; /* with PLAN_RUN_FOLLOWER: the leader's time */
    /* In a read phase the command fills this in. On the loop it takes the place of the command's function. Or NULL. */
    struct phase_reply *phase_reply;
    struct answer answer;
    uint16_t bucket;
    uint16_t range; /* the range of all its keys; 0: several, or not looked up */
    uint16_t first_range; /* the range of argument 1, once it was hashed */
    uint8_t mode; /* enum bucket_mode in which it runs: call_mode() */
    bool is_counted; /* an earlier run of its EXEC has put it into the statistics */
    bool may_start_over, is_later_in_batch; /* see exec/call/disk_wait.h, also for the next two */
    uint32_t pages_read, draws;
    uint16_t place; /* directory bucket: the range with the keys and their lease; else 0 */
    struct staged_keys *staged; /* leaderless bucket: the call's keys; else NULL */
    struct call_collections *collections; /* those that the call has opened; NULL: none */
    struct build_slice *build; /* set in a slice of a build (exec/call/build.h); else NULL */
    const struct queued_command *queued; /* its place in the queue of an EXEC; else NULL */
    uint32_t *skipped_builds; /* in a script or EXEC, counts those (exec/call/build.h); else NULL */
    struct call_wait *wait; /* NULL: the command cannot block on keys */
    size_t effects_before; /* effects in the transaction when the call began */
    size_t outbox_before; /* bytes in op_host.outbox when the call began */
    uint64_t sliced_ns; /* its part of op_host.sliced_ns */
    uint64_t steps; /* work done on collections */
    uint64_t *scripts_ns; /* inside EXEC: the time that its scripts have used; else NULL */
    uint64_t epoch; /* lease epoch of the keys, if the client has not sent it itself; 0: none */
    uint64_t lease_hash; /* identifies the lease of `epoch`; two leases may have the same epoch */
    enum node_view view;
    bool in_exec;
    bool in_script; /* implies in_exec */
    bool in_series; /* the next command will find its collection open: exec/dispatch/series.h */
    bool replays; /* a migration replays a write of the Redis that the bucket is locked for */
    bool overtaken; /* later commands of the client may have run first: FORWARD_OVERTAKEN */
    bool is_part; /* FORWARD_PART */
    bool scatters; /* COMMAND_KEYSPACE: not all keys are here, so the ranges must be queried */
    bool read_pending; /* a pending record may have been read, so the reply waits for its ticket */
    bool abort; /* the transaction must be aborted for lack of space; the error reply is written */
    enum retry_reason retry; /* a command that may write sets it with call_retry() */
};

/* ---- keys (exec/call/call.c, strings.c) ---- */

/* Reads a key in the call's view: OK, ERR_NOT_FOUND, or ERR_REPLIED if the value cannot be read. Keys over
 * KEY_SIZE_MAX were refused already. */
enum err call_get_any(struct call *call, struct bytes key, struct value *value_out);
/* Like call_get_any(), for a command that needs only type, expiry, version and size: see engine_get_header(). */
enum err call_get_header(struct call *call, struct bytes key, struct value *value_out);
/* Reads the bytes that call_get_header() has left out. False: an error reply was written. */
bool call_add_bytes(struct call *call, struct bytes key, struct value *value);
/* Like call_get_any(), but also finds a hash whose fields have all expired, until that is removed. For callers that
 * open the hash anyway. */
enum err call_get_stored(struct call *call, struct bytes key, struct value *value_out);
/* As call_get_any(), for a string. Another type gives ERR_REPLIED, after a WRONGTYPE error. */
enum err call_get(struct call *call, struct bytes key, struct value *value_out);
/* If call_get_any() has found a paged string, reads its pages and makes the value a plain string. */
bool call_read_whole(struct call *call, struct bytes key, struct value *value);
/* As call_get(); with ERR_NOT_FOUND the value is an empty string without expiry. */
enum err call_get_or_empty(struct call *call, struct bytes key, struct value *value_out);
/* Like call_get_stored(), but counts no hit or miss, writes no reply, and returns any error unchanged. */
enum err call_look(struct call *call, struct bytes key, struct value *value_out) MUST_CHECK;
/* Returns the time up to which keys and fields count as expired. */
static inline int64_t call_expiry_ms(const struct call *call)
{
    return node_expiry_ms(call->node, call->bucket);
}
/* Returns the range of one of the call's keys. */
uint16_t call_range_of(struct call *call, struct bytes key);
/* Returns whether the call may use keys of all ranges in one transaction. Only a single node runs such calls. */
bool call_spans_ranges(const struct call *call);
/* Checks that a key which the command does not name is in the range of argument 1, and may be read. False: an error
 * reply was written. */
bool call_reaches(struct call *call, struct bytes key);
/* Returns whether the call is, or wraps, a SORT with a pattern that may yield keys of other hash slots. */
bool call_sorts_across_slots(const struct call *call);
/* Reports to CLIENT TRACKING that the reply depends on a key that the client's command does not name. */
void call_note_derived(const struct call *call, struct bytes key);
/* Stores a string, with `expires_ms` as the key's new expiry (0: none). Without space, replies with an error and
 * returns false. The caller reports the keyspace event with call_notify(). */
bool call_put(struct call *call, struct bytes key, struct bytes value, int64_t expires_ms);
/* Checks that all members support collections, so that one may be stored. False: an error reply was written. */
bool call_allows_collections(struct call *call);
/* Like call_put(), for a value of any type. A large value must belong to this key already. */
bool call_put_value(struct call *call, struct bytes key, const struct value *value);
/* Like call_put_value(), but the WAL may get only what differs from `old`: the value that this command has read of the
 * key, as it is stored. NULL or empty: there is none. */
bool call_rewrite(
    struct call *call, struct bytes key, const struct value *value, const struct value *old);
/* Gives a key another expiry (0: none). `old` is what call_get_header() has returned for it. */
bool call_set_expiry(
    struct call *call, struct bytes key, const struct value *old, int64_t expires_ms);
/* Like call_rewrite(), for a plain string of which `value` has only size and expiry. Returns a buffer that the caller
 * fills at once. NULL: an error reply was written. */
uint8_t *call_put_begin(
    struct call *call, struct bytes key, const struct value *value, const struct value *old);
bool call_delete(struct call *call, struct bytes key);
/* Like call_put() and call_delete(), for an internal record in a hidden bucket. */
bool call_put_hidden(
    struct call *call, uint16_t bucket, struct bytes key, struct bytes value, int64_t expires_ms);
bool call_delete_hidden(struct call *call, uint16_t bucket, struct bytes key);
/* For the tables of bucket modes: call_put_begin() and call_delete() as in mode leader, in call_range_of(). */
uint8_t *call_put_in_range(struct call *call, struct bytes key, const struct value *value);
bool call_delete_in_range(struct call *call, struct bytes key);
/* Replies with the error for `err`, from node_admit() or a failed put, and marks the transaction to be aborted. */
void call_refuse_no_room(struct call *call, enum err err);
/* Aborts the transaction, so that the command runs again. The reply is TRYAGAIN, for callers that cannot repeat it. */
void call_retry(struct call *call, enum retry_reason reason);

/* Returns whether the call must commit together with others. A forwarded pipeline has `in_exec` too, but can be cut. */
static inline bool call_is_in_transaction(const struct call *call)
{
    return call->queued != NULL || call->in_script || call->replays;
}

/* Checks that a key of the call may also be used in another bucket, where it may belong to another range. False: an
 * error reply was written. */
bool call_reaches_bucket(struct call *call, uint16_t bucket, struct bytes key);
/* Counts a hit or miss of a command that writes as well, which call_get() does not count. */
void count_lookup(struct call *call, struct bytes key, enum err found);
/* Checks the size of a value that is being assembled. False: an error reply was written. */
bool value_fits(struct call *call, uint64_t size);

/* ---- cursors of other nodes (exec/call/cursor.c) ---- */

/* Returns true if the command has a cursor of another node, whose position is being fetched. Retry in a later turn. */
bool call_awaits_cursor(const struct call *call);

/* ---- keyspace events ---- */

enum notify_class {
    NOTIFY_KEYSPACE = 1 << 0, /* these two select the channels */
    NOTIFY_KEYEVENT = 1 << 1,
    NOTIFY_GENERIC = 1 << 2,
    NOTIFY_STRING = 1 << 3,
    NOTIFY_LIST = 1 << 4,
    NOTIFY_SET = 1 << 5,
    NOTIFY_HASH = 1 << 6,
    NOTIFY_ZSET = 1 << 7,
    NOTIFY_STREAM = 1 << 8,
    NOTIFY_EXPIRED = 1 << 9,
    NOTIFY_NEW = 1 << 10,
    NOTIFY_MISS = 1 << 11,
    NOTIFY_EVICTED = 1 << 12,
    NOTIFY_MODULE = 1 << 13, /* JSON documents and Bloom filters */
};

/* For call_notify(). */
void call_notify_now(struct call *call, uint32_t class, const char *event, struct bytes key);

/* Reports a keyspace event, by Redis' name for it. It is published if the transaction commits. "new", and "del" for a
 * collection that becomes empty, are reported automatically. */
static inline void call_notify(
    struct call *call, uint32_t class, const char *event, struct bytes key)
{
    if ((call->host->notifies & class) != 0) call_notify_now(call, class, event, key);
}

/* ---- arguments and replies (exec/call/reply.c); false: an error reply was written ---- */

bool integer_argument(struct call *call, struct bytes argument, int64_t *value_out);
/* Parses an integer from `min` to `max`. `complaint` is the error message for anything else; NULL: as in Redis. */
bool bounded_argument(struct call *call, struct bytes argument, int64_t min, int64_t max,
    const char *complaint, int64_t *value_out);
/* Parses the count of a pop command, which must not be negative. */
bool count_argument(struct call *call, struct bytes argument, int64_t *count_out);
/* Parses a timeout in milliseconds, which must not be negative or overflow the clock. */
bool timeout_ms_argument(struct call *call, struct bytes argument, int64_t *ms_out);
/* Turns the `amount` of SET, GETEX or SETEX into a time in ms. */
enum expiry_unit { EXPIRY_SECONDS = 1, EXPIRY_ABSOLUTE = 2 };
bool expiry_argument(
    struct call *call, struct bytes amount, uint32_t unit, int64_t *expires_ms_out);
void reply_ok(struct call *call);
void reply_syntax_error(struct call *call);
void reply_not_integer(struct call *call);
void reply_wrong_arity(struct call *call);
void reply_wrong_type(struct call *call);
void reply_no_memory(struct call *call);
/* Replies with ANSWER_WRONG (Redis' ERR) and a printf-formatted text, and yields false. */
#define reply_error(call, ...) answer_error(&(call)->answer, ANSWER_WRONG, __VA_ARGS__)
void reply_unreadable(struct call *call, enum err err);
/* Replies that there is no space for a write, and marks the transaction to be aborted. */
void reply_no_room(struct call *call);
/* Refuses the arguments of a subcommand, and refers to the HELP of its container. */
void reply_wrong_subcommand(struct call *call);
/* Calls reply_wrong_subcommand() and returns false if there are more than `most` arguments, counting the two names. */
static inline bool subcommand_has_at_most(struct call *call, uint32_t most)
{
    if (call->argc > most) reply_wrong_subcommand(call);
    return call->argc <= most;
}
/* Lists the subcommands beside this one, from their rows. The row of a HELP subcommand has this as its `run`. */
void reply_help(struct call *call);
/* Returns whether the reply written since `mark` is too long. A command with a large result should then stop.
 * The result stays true until that reply is taken back: the limit moves, and a cut reply must never be sent. */
bool call_too_long(struct call *call, size_t mark);
/* The same for a reply of this size, before it is written. */
bool call_would_be_too_long(const struct call *call, size_t size);
/* Like call_too_long(), for a reply of this size from another node. */
bool client_reply_is_too_long(const struct op_client *client, size_t size);
/* Replaces the reply written since `mark` with the error for a reply that is too long. */
void call_refuse_long(struct call *call, size_t mark);

/* The arguments for "%.*s" in an error that quotes the client: cut as Redis does. */
#define QUOTED(text) (int)((text).size < 128 ? (text).size : 128), (const char *)(text).at

/* Each writes one field of a map: the name, and then a text, bytes, a number or the header of an inner map. */
static inline void reply_text_field(struct call *call, const char *name, const char *value)
{
    answer_text(&call->answer, name);
    answer_text(&call->answer, value);
}
static inline void reply_bytes_field(struct call *call, const char *name, struct bytes value)
{
    answer_text(&call->answer, name);
    answer_bytes(&call->answer, value);
}
static inline void reply_integer_field(struct call *call, const char *name, int64_t value)
{
    answer_text(&call->answer, name);
    answer_integer(&call->answer, value);
}
static inline void reply_map_field(struct call *call, const char *name, uint64_t count)
{
    answer_text(&call->answer, name);
    answer_map(&call->answer, count);
}

/* ---- for the code that runs commands (exec/call/run.c) ---- */

/* Returns the writer for the client's next reply. */
struct answer client_answer(const struct op_client *client);
/* Processes the notes and messages that another node has put in front of a reply, and returns the reply itself. */
struct bytes client_unwrap(struct op_client *client, struct bytes written);
/* Returns a call for the client, with range and view not yet chosen. `command` may be NULL. */
struct call client_call(struct op_client *client, const struct command *command, uint32_t argc,
    const struct bytes *argv);
/* Returns the call's command, or the one that its FENCE wraps. That one decides whether it writes and needs space. */
const struct command *call_fenced(const struct call *call);
/* Runs call->command. Only this function counts and times commands. It neither begins nor commits a transaction. */
void call_run(struct call *call);
/* Runs only the command's function, on a thread of a read phase. call_run() does the rest, with the reply. */
void call_run_in_phase(struct call *call);
/* Like call_run(), for a top-level reply: one that is too long becomes an error. */
void call_run_limited(struct call *call);
/* Adds a command that has run to the statistics; its reply begins at `before`. */
void call_count(const struct call *call, size_t before, uint64_t spent_ns);
/* Runs `inner`, the command that the call's COMMAND_WRAPS has among its arguments, as a part of the call. */
void call_run_inner(struct call *call, const struct command *inner);
/* Runs an admitted write command in a transaction of its own, and sets the ticket that its reply waits for. False: the
 * command must run again, for the reason in call->retry; nothing was changed, and there is no reply. */
bool call_transact(struct call *call, ticket_t *ticket_out);
/* A savepoint marks what commands have done in the open transaction so far. call_rollback() returns to it. */
struct call_savepoint {
    struct node_savepoint node;
    size_t outbox;
};
struct call_savepoint call_savepoint(const struct call *call);
void call_rollback(const struct call *call, const struct call_savepoint *savepoint);
/* Returns the ticket for a reply that wrote nothing and has read call->range (0: several, or all) in `view`. */
ticket_t call_read_ticket(const struct call *call, enum node_view view);

#endif
