#ifndef CLUSTER_CALL_COMMAND_H
#define CLUSTER_CALL_COMMAND_H

#include "cluster/codec/answer.h"
#include "cluster/node/node.h"

/* The command table. A row says all that is needed to check a command and to bring it to its keys: nothing on the way
 * looks at its name. */

enum command_flags {
    COMMAND_WRITE = 1 << 0,
    COMMAND_READ = 1 << 1,
    COMMAND_FAST = 1 << 2,
    COMMAND_ADMIN = 1 << 3,
    COMMAND_NO_AUTH = 1 << 4, /* allowed before AUTH */
    COMMAND_LOADING = 1 << 5,
    COMMAND_MANY = 1 << 6, /* takes any number of arguments, though they are not keys */
    COMMAND_CONTAINS = 1 << 7, /* has subcommands, although it has a run() of its own */

    /* keys */
    COMMAND_KEYS = 1 << 8, /* has keys, at first_key..last_key by step */
    COMMAND_COUNTED = 1 << 9, /* its keys follow their number, which stands before first_key */
    COMMAND_SPREADS = 1 << 10, /* its keys may be in several ranges: each does its part */
    COMMAND_NAMES = 1 << 11, /* its keys are names, in no bucket of the client's */
    /* A further key takes its result. With COMMAND_COUNTED: argument 1. Else the one behind the last STORE or STOREDIST
     * among its options, which begin at argument `step`. */
    COMMAND_STORES = 1 << 12,
    COMMAND_REMOVES = 1 << 13, /* a write that can only remove: a full disk does not refuse it */
    COMMAND_DELETES = 1 << 14, /* deletes the keys that exist: this needs no leader */
    COMMAND_KEYSPACE = 1 << 15, /* is about all keys: see call.scatters */
    COMMAND_ALL_BUCKETS = 1 << 16, /* and about those of all buckets */
    COMMAND_COUNTS = 1 << 17, /* node_counted() has said yes when it runs */
    COMMAND_FOLLOWS = 1 << 18, /* sees only committed state: waits for its client's writes */

    /* transactions */
    COMMAND_NO_MULTI = 1 << 19, /* refused inside MULTI */
    COMMAND_IN_MULTI = 1 << 20, /* runs at once inside MULTI instead of being queued */
    COMMAND_SETS_STATE = 1 << 21, /* changes only the state of its connection: op_sets_state() */
    COMMAND_EXEC = 1 << 22, /* runs the queued commands */
    COMMAND_SELECTS = 1 << 23, /* changes the bucket of the commands behind it */

    /* commands that run others */
    COMMAND_WRAPS = 1 << 24, /* runs the command that starts at argument `step`, with its keys */
    COMMAND_FENCES = 1 << 25, /* if the epoch in its first argument has the right to these */
    COMMAND_JOB = 1 << 26, /* names a job in its argument JOB_NAME */
    COMMAND_JOB_RUN = 1 << 27, /* and runs it now, whatever it does */

    COMMAND_VERSIONED =
        1 << 28, /* only for nodes and a client_is_versioned(); others do not see the row */
    COMMAND_CURSOR = 1 << 29, /* takes the cursor of a scan: behind its key, if it has one */
    COMMAND_WHOLE_VALUE =
        1 << 30, /* gives its second key the value of its first: cluster/call/large_copy.h */
};

/* Further flags, for which an enum is too narrow. */
#define COMMAND_BLOCKS (UINT64_C(1) << 32) /* may wait for one of its keys to change */

#define COMMAND_STREAMS                                                                            \
    (UINT64_C(1) << 36) /* its keys are the first half of what follows STREAMS */

#define COMMAND_SCRIPT (UINT64_C(1) << 40) /* runs a script, which may use further keys */
#define COMMAND_NO_SCRIPT (UINT64_C(1) << 41) /* refused in scripts, although it has keys */
#define COMMAND_IN_SCRIPT (UINT64_C(1) << 42) /* allowed there, although it has none */
#define COMMAND_TEXT (UINT64_C(1) << 43) /* brings the text of a script */
#define COMMAND_FUNCTION (UINT64_C(1) << 44) /* its script is a function of a library */
#define COMMAND_CATALOG (UINT64_C(1) << 45) /* is about the data of cluster/op/catalog.h */
enum { CATALOG_RANGE = 1 };

#define COMMAND_PUBLISHES (UINT64_C(1) << 48) /* what it says leaves if its transaction commits */
#define COMMAND_PUBSUB (UINT64_C(1) << 49) /* is about channels */
#define COMMAND_SUBSCRIBED (UINT64_C(1) << 50) /* a subscriber may give it, also in RESP 2 */
#define COMMAND_SHARD (UINT64_C(1) << 51) /* cluster clients take its channels for keys */

/* Rights (cluster/op/rights.h). Without these a command needs the right to read its keys, or, with COMMAND_WRITE, to
 * read and write them; COMMAND_KEYSPACE needs that for all keys. */
#define COMMAND_PEEKS (UINT64_C(1) << 52) /* tells no value: either right will do */
#define COMMAND_BLIND (UINT64_C(1) << 53) /* writes, and tells no value: it need not read */
#define COMMAND_INTO_FIRST (UINT64_C(1) << 54) /* its further keys are only read */
#define COMMAND_COPIES (UINT64_C(1) << 55) /* its first key is only read, the other only written */
#define COMMAND_MOVES (UINT64_C(1) << 56) /* its second key is only written */
#define COMMAND_VARIES (UINT64_C(1) << 57) /* options decide, as of SET or BITFIELD */
#define COMMAND_PATTERNS (UINT64_C(1) << 58) /* takes patterns for keys or channels */
#define COMMAND_SUBSCRIBES (UINT64_C(1) << 59) /* its arguments are channels */
#define COMMAND_LISTS (UINT64_C(1) << 60) /* shows any keys, but only those in its client's sight */
#define COMMAND_ALL_KEYS (UINT64_C(1) << 61) /* as COMMAND_KEYSPACE, for rights alone */
#define COMMAND_OF_KEY (UINT64_C(1) << 62) /* argument 1 is a key, for rights alone */
#define COMMAND_OF_BUCKET (UINT64_C(1) << 63) /* argument 2 names the bucket that it is about */

enum { COMMAND_NAME_MAX = 33 };

/* Arguments, the names among them, of a command that does not take any number of keys. Some do work for each. */
enum { COMMAND_OPTIONS_MAX = 256 };

struct acl_table; /* cluster/acl/acl.h */
struct call; /* cluster/call/call.h */

struct command {
    const char *name; /* lower case; "client|setname" for subcommands */
    int arity; /* as Redis: negative is "at least" */
    uint64_t flags;
    int first_key, last_key, step;
    void (*run)(struct call *call);
    const char *group; /* string, generic, transactions, connection, server */
    const char *since;
    const char *complexity;
    const char *summary;
    const char *categories; /* "@read @string @fast" */
};

/* Adds a family: rows up to one with a NULL name. Called before any other thread looks at the table. */
void command_table_add(const struct command *family);
/* NULL if unknown. Case-insensitive. */
const struct command *command_find(struct bytes name);
const struct command *command_table(uint32_t *count_out);
/* The table as the rules of users see it (cluster/acl/acl.h), and the place of a row in both. */
const struct acl_table *command_acl_table(void);
uint32_t command_place(const struct command *command);
/* Finds the command that the arguments name, subcommands included ("client|setname"), and checks the
 * number of arguments. NULL: Redis's error for it (unknown command or subcommand, arity) was answered. */
const struct command *command_resolve(
    uint32_t argc, const struct bytes *argv, struct answer *answer);
/* Answers that there is no such command. Returns NULL. */
const struct command *command_refuse_unknown(
    uint32_t argc, const struct bytes *argv, struct answer *answer);
bool command_is_subcommand_of(const struct command *command, const struct command *container);
bool command_is_top_level(const struct command *command);

static inline bool command_has(const struct command *command, uint64_t flags)
{
    return (command->flags & flags) != 0;
}
/* Returns the command that a COMMAND_WRAPS runs (NULL: it names none), any other one itself. *skipped_out: the
 * argument where it begins. */
const struct command *command_inner(
    const struct command *command, uint32_t argc, const struct bytes *argv, uint32_t *skipped_out);
/* Where the keys are among the arguments, one every *step_out, but for command_skipped(); false: it has none. */
bool command_keys(const struct command *command, uint32_t argc, const struct bytes *argv,
    uint32_t *first_out, uint32_t *last_out, uint32_t *step_out);
/* The argument between its keys that is none, but their number; 0: there is none such. */
uint32_t command_skipped(const struct command *command, uint32_t argc, const struct bytes *argv);
/* It is about keys and their values, or names, whoever runs it; others are about a connection, or this node. */
bool command_is_of_keys(const struct command *command);
/* No key of the command is over `most` bytes. */
bool command_keys_fit(
    const struct command *command, uint32_t argc, const struct bytes *argv, size_t most);
/* Its keys are names, or those of the command that it wraps are. */
bool command_takes_names(const struct command *command, uint32_t argc, const struct bytes *argv);
/* The one range of all its keys in this bucket; 0: there are none. False: they are in several. A script without keys
 * has that of a bucket that is together. */
bool command_range(struct node *node, uint16_t bucket, const struct command *command, uint32_t argc,
    const struct bytes *argv, uint16_t *range_out);
/* Asks node_admit() or node_admit_removal(), as fits the command; OK for one that does not write. */
enum err command_admit(struct node *node, const struct command *command, size_t size) MUST_CHECK;
/* What it means that this was not OK, nor ERR_AGAIN. */
enum answer_error command_refusal(enum err err, const char **text_out);
size_t arguments_size(uint32_t argc, const struct bytes *argv);
/* Copies arguments to `copy`, which has room for arguments_size() bytes behind its `argc` elements. */
void arguments_copy(struct bytes *copy, uint32_t argc, const struct bytes *argv);
/* Compares an argument with a lower-case word, ignoring case. */
static inline bool argument_is(struct bytes argument, const char *word)
{
    return bytes_is_word(argument, word);
}

#define WRONG_TYPE_TEXT "Operation against a key holding the wrong kind of value"
#define KEY_TOO_LONG_TEXT "key is longer than 4096 bytes"
#define KEY_NOT_SHORT_TEXT "key is longer than 400 bytes"
#define KEY_NOT_OWNED_TEXT KEY_NOT_SHORT_TEXT ", the limit in a directory bucket"
#define SEVERAL_RANGES_TEXT "Keys in request don't hash to the same slot"
#define BUCKET_CLOSED_TEXT "the bucket is being put together in one range; nothing was changed"
#define JUST_STARTED_TEXT                                                                          \
    "this node has just started, and has yet to hear of the others; nothing was changed"
#define SCRIPTS_NEED_LEADER_TEXT "scripts need a leader: use a bucket of mode leader or directory"
#define BUCKET_GONE_TEXT "the selected bucket was dropped; SELECT another one"
#define SELECT_REFUSED_TEXT "the last SELECT was refused; SELECT a bucket again"

#endif
