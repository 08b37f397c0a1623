#ifndef CLUSTER_OP_COMMAND_H
#define CLUSTER_OP_COMMAND_H

#include "cluster/codec/answer.h"
#include "cluster/node/node.h"

/* The command table and what a command sees.
 *
 * Whoever runs a command has checked name, arity and admission, and has begun a node transaction for COMMAND_WRITE; the
 * command reads through call_get(), writes through call_put(), call_delete() or node_clear(), and gives exactly one
 * answer. It never begins or commits. Inside EXEC all queued commands share one transaction. */

enum command_flags {
    COMMAND_WRITE = 1,
    COMMAND_READ = 2,
    COMMAND_FAST = 4,
    COMMAND_ADMIN = 8,
    COMMAND_NO_AUTH = 16, /* allowed before AUTH */
    COMMAND_NO_MULTI = 32, /* refused inside MULTI */
    COMMAND_IN_MULTI = 64, /* runs at once inside MULTI instead of being queued */
    COMMAND_LOADING = 128,
    COMMAND_KEYS = 256, /* has keys, at first_key..last_key by step */
    COMMAND_KEYSPACE = 512, /* is about all keys: with several nodes all ranges are asked */
    COMMAND_WRAPS =
        1024, /* runs the command that starts at argument `step`, whose keys are its own */
    COMMAND_MANY = 2048, /* takes any number of arguments, though they are not keys */
    COMMAND_COUNTS = 4096, /* node_counted() has said yes when it runs */
    COMMAND_REMOVES = 8192, /* a write that can only remove: a full disk does not refuse it */
    COMMAND_SPREADS = 16384, /* its keys may be in several ranges: each does its part */
    COMMAND_COUNTED = 32768, /* its keys follow their number, which stands before first_key */
    COMMAND_NAMES = 65536, /* its keys are names, in no bucket of the client's */
    COMMAND_JOB = 131072, /* runs a job, whose name is its argument JOB_NAME */
    COMMAND_FOLLOWS =
        262144, /* sees only what is committed: what its client has written before is, when it runs */
};

enum { COMMAND_NAME_MAX = 24 };

/* Arguments, the names among them, of a command that does not take any number of keys. Some do work for each. */
enum { COMMAND_OPTIONS_MAX = 256 };

struct op_host;
struct op_client;
struct command;
struct leaderless_command; /* cluster/op/leaderless.c */

struct call {
    struct op_host *host;
    struct op_client *client;
    struct node *node;
    const struct command *command;
    uint32_t argc;
    const struct bytes *argv;
    size_t size; /* of all arguments */
    struct answer answer;
    uint16_t bucket;
    uint16_t range; /* of all its keys; 0: of several, or it has none */
    uint16_t
        place; /* of a directory bucket: the range that has the right to the keys, and them; else 0 */
    struct leaderless_command
        *leaderless; /* in a bucket without leaders: what has its keys; else NULL */
    uint64_t epoch; /* that the client has for its keys, and has not said itself; 0: none */
    enum node_view view;
    bool in_exec;
    bool read_pending; /* a pending record may have been read: the answer waits for its ticket */
    bool abort; /* there is no room, which was answered: the transaction is to be aborted */
    bool in_turns; /* KEYS: there are too many for one turn; range by range then */
    bool
        retry; /* run the command again soon: with abort, there will be room; else, it had no time to end */
};

struct command {
    const char *name; /* lower case; "client|setname" for subcommands */
    int arity; /* as Redis: negative is "at least" */
    uint32_t flags;
    int first_key, last_key, step;
    void (*run)(struct call *call);
    const char *group; /* string, generic, transactions, connection, server */
    const char *since;
    const char *complexity;
    const char *summary;
    const char *categories; /* "@read @string @fast" */
};

/* The tables that make up the one of this program, each ending with a NULL name, and NULL at the end. Every program
 * that links commands has its own list: a server adds what concerns connections. */
extern const struct command *const command_families[];
extern const struct command commands_string[];
extern const struct command commands_key[];
extern const struct command commands_expire[];
extern const struct command commands_transaction[];
extern const struct command commands_once[];
extern const struct command commands_own[];
extern const struct command commands_bucket[];
extern const struct command commands_gossip[];
extern const struct command commands_job[];

/* NULL if unknown. Case-insensitive. */
const struct command *command_find(struct bytes name);
const struct command *command_table(uint32_t *count_out);
/* Finds the command that the arguments name, subcommands included ("client|setname"), and checks the
 * number of arguments. NULL: Redis's error for it (unknown command or subcommand, arity) was answered. */
const struct command *command_resolve(
    uint32_t argc, const struct bytes *argv, struct answer *answer);
bool command_is_subcommand_of(const struct command *command, const struct command *container);
bool command_is_top_level(const struct command *command);

/* Where the command begins that a COMMAND_WRAPS runs. */
static inline uint32_t command_wrapped(const struct command *command)
{
    return (uint32_t)command->step;
}
/* Where the keys are among the arguments, one every *step_out; false: it has none. */
bool command_keys(const struct command *command, uint32_t argc, const struct bytes *argv,
    uint32_t *first_out, uint32_t *last_out, uint32_t *step_out);
/* It is about keys and their values, or names, whoever runs it; others are about a connection, or this node. */
bool command_is_of_keys(const struct command *command);
/* No key of the command is over KEY_SIZE_MAX. */
bool command_keys_fit(const struct command *command, uint32_t argc, const struct bytes *argv);
/* The one range of all keys; 0: there are none. False: they are in several. */
bool command_range(struct node *node, const struct command *command, uint32_t argc,
    const struct bytes *argv, uint16_t *range_out);
/* Asks node_admit() or node_admit_removal(), as fits the command. */
enum err command_admit(struct node *node, const struct command *command, size_t size) MUST_CHECK;
/* What it means that this was not OK, nor ERR_AGAIN. */
enum answer_error command_refusal(enum err err, const char **text_out);
#define SEVERAL_RANGES_TEXT "Keys in request don't hash to the same slot"
#define BUCKET_GONE_TEXT "the selected bucket was dropped; SELECT another one"

/* ---- running ---- */

/* Where the client's next answer goes. */
struct answer client_answer(const struct op_client *client);
/* A call of the client's, of which range and view are still open. `command` may be NULL. */
struct call client_call(struct op_client *client, const struct command *command, uint32_t argc,
    const struct bytes *argv);
/* Runs call->command: the one place that counts and times. Neither begins nor commits. */
void call_run(struct call *call);
/* Likewise, for an answer that stands by itself: one that is too long becomes an error. */
void call_run_limited(struct call *call);
/* Runs a command that may write in a transaction of its own, for which there is room, and says what its answer waits
 * for. False: there is no room after all; nothing was changed or answered. */
bool call_transact(struct call *call, ticket_t *ticket_out);
/* What an answer waits for that wrote nothing and has read this range (0: several, or all) in `view`. */
ticket_t op_read_ticket(struct node *node, uint16_t range, enum node_view view);
/* The same for call->range. */
ticket_t call_read_ticket(const struct call *call, enum node_view view);
/* The answer since `mark` is too long. A command that may find much stops then. */
bool call_too_long(const struct call *call, size_t mark);
/* Puts the error in the place of what was answered since `mark`. */
void call_refuse_long(struct call *call, size_t mark);

/* ---- for commands ---- */

/* The value of a key in the call's view: OK, or ERR_NOT_FOUND, or (an error was answered)
 * ERR_CORRUPT. Keys over KEY_SIZE_MAX were refused already. */
enum err call_get(struct call *call, struct bytes key, struct value *value_out);
/* Stores bytes; on lack of room answers an error and returns false. */
bool call_put(struct call *call, struct bytes key, struct bytes value, int64_t expires_ms);
bool call_delete(struct call *call, struct bytes key);
/* The same for a record of this program's own in a hidden bucket. */
bool call_put_hidden(
    struct call *call, uint16_t bucket, struct bytes key, struct bytes value, int64_t expires_ms);
bool call_delete_hidden(struct call *call, uint16_t bucket, struct bytes key);
/* Room for a value of `size` bytes to be filled in by the caller at once; NULL: error answered. */
uint8_t *call_put_begin(struct call *call, struct bytes key, size_t size, int64_t expires_ms);
/* Case-insensitive comparison of an argument with a lower-case word. */
bool argument_is(struct bytes argument, const char *word);
/* An integer as every command takes it: bytes_integer(). */
static inline bool argument_integer(struct bytes argument, int64_t *value_out)
{
    return bytes_integer(argument, value_out);
}
/* Answers the error and returns false if it is not one. */
bool integer_argument(struct call *call, struct bytes argument, int64_t *value_out);
/* The bucket of a Redis database number; false: an error was answered. */
bool database_number(struct call *call, int64_t number, uint16_t *bucket_out);
void reply_ok(struct call *call);
void reply_syntax_error(struct call *call);
void reply_not_integer(struct call *call);
void reply_wrong_arity(struct call *call);
/* The help text of a container: a NULL-terminated list of lines. */
void reply_help(struct call *call, const char *const *lines);

/* What SCAN was asked for; false: an error was answered. */
struct scan_arguments {
    uint64_t cursor;
    int64_t count;
    struct bytes pattern;
    bool strings, sets; /* keys of this type are wanted; only buckets of mode gossip have sets */
};
bool scan_arguments(struct call *call, struct scan_arguments *scan_out);
/* FLUSHDB and FLUSHALL take SYNC or ASYNC; false: an error was answered. */
bool flush_options(struct call *call);

#endif
