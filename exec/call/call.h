#ifndef EXEC_CALL_CALL_H
#define EXEC_CALL_CALL_H

#include "cluster/node/bucket.h"
#include "cluster/node/request.h"
#include "cluster/node/txn.h"
#include "exec/call/host.h"

/* A call: one run of a command, and all that the command sees.
 *
 * The caller has checked name, arity and admission, has brought the call to its keys, and has begun a node transaction
 * for COMMAND_WRITE. The command reads through call_get(), writes through call_put() and call_delete(), and gives
 * exactly one answer. It never begins or commits. Inside EXEC all queued commands share one transaction. */

struct build_slice; /* exec/call/build.c */
struct call_collections; /* exec/call/collections.c */
struct call_wait; /* exec/call/wait.h */
struct staged_keys; /* modules/leaderless/staged.h */

struct call {
    struct op_host *host;
    struct op_client *client;
    struct node *node;
    struct node_execution
        *execution; /* the request that it is a part of; NULL: it runs for its client directly */
    const struct command *command;
    uint32_t argc;
    const struct bytes *argv;
    size_t size; /* of all arguments */
    struct answer answer;
    uint16_t bucket;
    uint16_t range; /* of all its keys; 0: of several, or not looked up */
    uint16_t first_range; /* of argument 1, once it was hashed */
    uint8_t mode; /* enum bucket_mode in which it runs: call_mode() */
    bool is_counted; /* an earlier run of its EXEC has put it into the statistics */
    bool may_start_over, is_later_in_batch; /* exec/call/disk_wait.h, like the next two */
    uint32_t pages_read, draws;
    uint16_t place; /* in a directory bucket: the range that has the keys and their right; else 0 */
    struct staged_keys *staged; /* in a bucket without leaders: its keys; else NULL */
    struct call_collections *collections; /* that it has opened; NULL: none */
    struct build_slice *build; /* it is a slice of a build (exec/call/build.h); else NULL */
    struct call_wait *wait; /* NULL: it cannot wait for keys */
    size_t effects_before; /* that its transaction had when it began to run */
    size_t outbox_before; /* likewise, bytes of op_host.outbox */
    uint64_t steps; /* of its work on collections */
    uint64_t *scripts_ns; /* inside EXEC: the time that its scripts have used; else NULL */
    uint64_t epoch; /* that the client has for its keys, and has not said itself; 0: none */
    uint64_t lease_hash; /* the lease that has this epoch; two leases may have the same one */
    enum node_view view;
    bool in_exec;
    bool in_script; /* then in_exec as well */
    bool in_series; /* the next command will find its collection open: exec/dispatch/series.h */
    bool replays; /* it repeats a write of the Redis that its bucket is locked for */
    bool overtaken; /* FORWARD_OVERTAKEN */
    bool scatters; /* COMMAND_KEYSPACE: the keys are not all here, so the ranges must be asked */
    bool read_pending; /* a pending record may have been read: the answer waits for its ticket */
    bool abort; /* there is no room, which was answered: the transaction is to be aborted */
    enum retry_reason retry; /* a command that may write sets it with call_retry() */
};

/* ---- keys (exec/call/call.c, strings.c) ---- */

/* Reads a key in the call's view: OK, ERR_NOT_FOUND, or ERR_REPLIED if the value cannot be read. Keys over
 * KEY_SIZE_MAX were refused already. */
enum err call_get_any(struct call *call, struct bytes key, struct value *value_out);
/* The same, but finds a hash whose fields have all expired, until that is removed: for those who open it anyway. */
enum err call_get_stored(struct call *call, struct bytes key, struct value *value_out);
/* As call_get_any(), for a string. Another type gives ERR_REPLIED, after a WRONGTYPE error. */
enum err call_get(struct call *call, struct bytes key, struct value *value_out);
/* If call_get_any() has found a string in pages, reads it into the value, which is then a plain one. */
bool call_read_whole(struct call *call, struct bytes key, struct value *value);
/* As call_get(); with ERR_NOT_FOUND the value is an empty string without expiry. */
enum err call_get_or_empty(struct call *call, struct bytes key, struct value *value_out);
/* As call_get_stored(), but neither counts nor answers, and returns any error as it is. */
enum err call_look(struct call *call, struct bytes key, struct value *value_out) MUST_CHECK;
/* Keys and fields with an expiry up to this time are gone. */
static inline int64_t call_expiry_ms(const struct call *call)
{
    return node_expiry_ms(call->node, call->bucket);
}
/* The range that has a key of the call. */
uint16_t call_range_of(struct call *call, struct bytes key);
/* The call is bound to no range and may use keys of all, in one transaction. Only a single node runs such calls. */
bool call_spans_ranges(const struct call *call);
/* A key that the call does not name is where its argument 1 is, and may be read. False: an error is answered. */
bool call_reaches(struct call *call, struct bytes key);
/* The call is, or wraps, a SORT with a pattern that may yield keys of other hash slots. */
bool call_sorts_across_slots(const struct call *call);
/* The reply depends on a key that the client's command does not name: CLIENT TRACKING must learn of it. */
void call_note_derived(const struct call *call, struct bytes key);
/* Stores a string; without room, answers an error and returns false. `expires_ms` replaces the key's expiry (0: none).
 * The caller reports the keyspace event with call_notify(). */
bool call_put(struct call *call, struct bytes key, struct bytes value, int64_t expires_ms);
/* Collections may be stored: all members know them. False: an error is answered. */
bool call_allows_collections(struct call *call);
/* As call_put(), for a value of any type; a large one is the key's own. */
bool call_put_value(struct call *call, struct bytes key, const struct value *value);
/* Returns room for a value of `size` bytes, which the caller fills at once; NULL: an error is answered. */
uint8_t *call_put_begin(struct call *call, struct bytes key, size_t size, int64_t expires_ms);
bool call_delete(struct call *call, struct bytes key);
/* The same for a record of this program's own in a hidden bucket. */
bool call_put_hidden(
    struct call *call, uint16_t bucket, struct bytes key, struct bytes value, int64_t expires_ms);
bool call_delete_hidden(struct call *call, uint16_t bucket, struct bytes key);
/* For the rows of modes: call_put_begin() and call_delete() as in mode leader, in the range call_range_of(). */
uint8_t *call_put_in_range(struct call *call, struct bytes key, const struct value *value);
bool call_delete_in_range(struct call *call, struct bytes key);
/* Answers what it means that node_admit() has said `err`, or a put has failed, and has the transaction aborted. */
void call_refuse_no_room(struct call *call, enum err err);
/* Aborts the transaction, so that the command runs again. The reply is TRYAGAIN, for callers that cannot repeat it. */
void call_retry(struct call *call, enum retry_reason reason);
/* A key of the call may be used in another bucket, too, where it may belong to another range; false: an error is
 * answered. */
bool call_reaches_bucket(struct call *call, uint16_t bucket, struct bytes key);
/* Counts a hit or miss of a command that writes as well, which call_get() does not count. */
void count_lookup(struct call *call, struct bytes key, enum err found);
/* Checks the size of a value that is put together; false: an error is answered. */
bool value_fits(struct call *call, uint64_t size);

/* ---- cursors of other nodes (exec/call/cursor.c) ---- */

/* True: the command has a cursor of another node, which is being asked for its position. Try again in a later turn. */
bool call_awaits_cursor(const struct call *call);

/* ---- keyspace events ---- */

enum notify_class {
    NOTIFY_KEYSPACE = 1 << 0, /* these two say on which channels */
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
    NOTIFY_MODULE = 1 << 13, /* it can be set, and has no events */
};

/* For call_notify(). */
void call_notify_now(struct call *call, uint32_t class, const char *event, struct bytes key);

/* Says what the command does to a key, in Redis' word. Subscribers hear of it if it is committed. "new", and "del" for
 * a collection that becomes empty, need not be said. */
static inline void call_notify(
    struct call *call, uint32_t class, const char *event, struct bytes key)
{
    if ((call->host->notifies & class) != 0) call_notify_now(call, class, event, key);
}

/* ---- arguments and replies (exec/call/reply.c); false: an error is answered ---- */

bool integer_argument(struct call *call, struct bytes argument, int64_t *value_out);
/* An integer from `min` to `max`. `complaint` is the error for all else; NULL: Redis' usual ones. */
bool bounded_argument(struct call *call, struct bytes argument, int64_t min, int64_t max,
    const char *complaint, int64_t *value_out);
/* How many to pop: not negative. */
bool count_argument(struct call *call, struct bytes argument, int64_t *count_out);
/* A timeout in milliseconds: not negative, and its end fits the clock. */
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
/* Answers ANSWER_WRONG (Redis' ERR) with a printf-formatted text, and yields false. */
#define reply_error(call, ...) answer_error(&(call)->answer, ANSWER_WRONG, __VA_ARGS__)
void reply_unreadable(struct call *call, enum err err);
/* Answers that there is no room for a write, and has the transaction aborted. */
void reply_no_room(struct call *call);
/* Refuses the arguments of a subcommand, and refers to the HELP of its container. */
void reply_wrong_subcommand(struct call *call);
/* Does that and returns false if the call has more than `most` arguments, counting the two names. */
static inline bool subcommand_has_at_most(struct call *call, uint32_t most)
{
    if (call->argc > most) reply_wrong_subcommand(call);
    return call->argc <= most;
}
/* Lists the subcommands beside this one, from their rows. The row of a HELP subcommand has this as its `run`. */
void reply_help(struct call *call);
/* The answer since `mark` is too long. A command that may find much stops then. */
bool call_too_long(const struct call *call, size_t mark);
/* The same for a reply of this size that another node has made. */
bool client_reply_is_too_long(const struct op_client *client, size_t size);
/* Puts the error in the place of what was answered since `mark`. */
void call_refuse_long(struct call *call, size_t mark);

/* The arguments for "%.*s" in an error that quotes the client: cut as Redis does. */
#define QUOTED(text) (int)((text).size < 128 ? (text).size : 128), (const char *)(text).at

/* Members of a map: the name, and a text, bytes, a number or the head of an inner map. */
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

/* ---- for those who run commands (exec/call/run.c) ---- */

/* Returns where the client's next answer goes. */
struct answer client_answer(const struct op_client *client);
/* Returns an answer that another node has written, without what that has put before it for this one. */
struct bytes client_unwrap(struct op_client *client, struct bytes written);
/* Returns a call of the client's, of which range and view are still open. `command` may be NULL. */
struct call client_call(struct op_client *client, const struct command *command, uint32_t argc,
    const struct bytes *argv);
/* Returns the call's command, or the one behind its FENCE: that decides whether it writes and needs room. */
const struct command *call_fenced(const struct call *call);
/* Runs call->command: the one place that counts and times. Neither begins nor commits. */
void call_run(struct call *call);
/* Likewise, for an answer that stands by itself: one that is too long becomes an error. */
void call_run_limited(struct call *call);
/* Adds a command that has run to the statistics; its reply begins at `before`. */
void call_count(const struct call *call, size_t before, uint64_t spent_ns);
/* Runs `inner`, the command that the call's COMMAND_WRAPS has among its arguments, as a part of the call. */
void call_run_inner(struct call *call, const struct command *inner);
/* Runs a command that may write in a transaction of its own, for which there is room, and says what its answer waits
 * for. False: there is no room after all; nothing was changed or answered. */
bool call_transact(struct call *call, ticket_t *ticket_out);
/* All that commands have done in the open transaction up to some moment, and the way back to there. */
struct call_savepoint {
    struct node_savepoint node;
    size_t outbox;
};
struct call_savepoint call_savepoint(const struct call *call);
void call_rollback(const struct call *call, const struct call_savepoint *savepoint);
/* Returns what an answer waits for that wrote nothing and has read call->range (0: several, or all) in `view`. */
ticket_t call_read_ticket(const struct call *call, enum node_view view);

#endif
