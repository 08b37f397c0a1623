#ifndef EXEC_CALL_COMMAND_H
#define EXEC_CALL_COMMAND_H

#include "cluster/node/node.h"
#include "exec/call/key_spec.h"
#include "resp/answer.h"

/* The command table. A row describes its command whole: the code that checks, routes and documents commands reads the
 * row, not the command's name or grammar. Decision 29 lists the exceptions. */

enum command_flags {
    COMMAND_WRITE = 1 << 0, /* may change data */
    COMMAND_READ = 1 << 1, /* reads data and changes none */
    COMMAND_FAST = 1 << 2, /* takes constant or logarithmic time */
    COMMAND_ADMIN = 1 << 3, /* is for operators; MONITOR does not show it */
    COMMAND_NO_AUTH = 1 << 4, /* is allowed before AUTH, and needs no permission */
    COMMAND_LOADING = 1 << 5, /* COMMAND INFO reports Redis' flag `loading` */
    COMMAND_MANY = 1 << 6, /* takes any number of arguments that are not keys */

    /* keys */
    COMMAND_KEYS = 1 << 7, /* has a SPEC_KEY; set by command_table_add() */
    COMMAND_SPREADS = 1 << 8, /* its keys may be in several ranges, each of which runs its part */
    COMMAND_NAMES = 1 << 9, /* works on names of jobs or scripts, not on the client's bucket */
    COMMAND_REMOVES = 1 << 10, /* only removes data, so a full disk does not refuse it */
    COMMAND_DELETES = 1 << 11, /* deletes whole keys, which needs no leader */
    COMMAND_KEYSPACE = 1 << 12, /* works on all keys of the bucket: see call.scatters */
    COMMAND_ALL_BUCKETS = 1 << 13, /* concerns all buckets, not only the selected one */
    COMMAND_COUNTS = 1 << 14, /* needs the number of keys: waits for node_counted_keys() */
    COMMAND_FOLLOWS = 1 << 15, /* sees only committed state, so it waits for its client's writes */
    COMMAND_BLOCKS = 1 << 16, /* may block until one of its keys changes */

    /* connections and transactions */
    COMMAND_NO_MULTI = 1 << 17, /* is refused inside MULTI */
    COMMAND_IN_MULTI = 1 << 18, /* runs at once inside MULTI instead of being queued */
    COMMAND_SETS_STATE = 1 << 19, /* changes only the state of its connection */
    COMMAND_EXEC = 1 << 20, /* runs the queued commands */
    COMMAND_SELECTS = 1 << 21, /* selects the bucket of argument 1, a number or a name */
    COMMAND_VERSIONED = 1 << 22, /* is internal: only nodes and a client_is_versioned() see it */

    /* commands that run other commands */
    COMMAND_WRAPS = 1 << 23, /* runs the command at argument `inner_at`, and has its keys */
    COMMAND_JOB = 1 << 24, /* runs or submits the job that its argument JOB_NAME names */
    COMMAND_SCRIPT = 1 << 25, /* runs a script, which may use undeclared keys */
    COMMAND_IN_SCRIPT = 1 << 26, /* is allowed in scripts although it has no keys */
    COMMAND_CATALOG = 1 << 27, /* reads or changes the stored scripts and functions */

    /* pub/sub */
    COMMAND_PUBSUB = 1 << 28, /* works on channels */
    COMMAND_PUBLISHES = 1 << 29, /* publishes a message when its transaction commits */
    COMMAND_SUBSCRIBED = 1 << 30, /* is allowed for a subscribed RESP 2 client */
};

/* Properties that only a few commands have, and that exclude each other. */
enum command_kind {
    KIND_PLAIN,
    KIND_EDIT, /* uses its only key through call_open() or string_open() alone, and may run in a series */
    KIND_LOOKUP, /* the same, for a command that reads one element */
    KIND_HEADER, /* reads its keys with call_get_header() */
    KIND_SCAN, /* takes a cursor: after its key, if it has one */
    KIND_SORT, /* may read keys that it derives from patterns */
    KIND_INDEX, /* its "key" names a search index; it checks the permissions for keys itself */
    KIND_STREAM_READ, /* reads streams, and at most notes which entries are pending */
    KIND_FENCE, /* a wrapper whose first argument is an epoch of ownership */
    KIND_JOB_RUN, /* runs its job at once, and allows it to write */
    KIND_SCRIPT_TEXT, /* has the text of a script as an argument */
    KIND_FUNCTION_CALL, /* its script is a function of a library */
    KIND_SCRIPT_FLUSH, /* drops all scripts */
    KIND_FUNCTION_FLUSH, /* drops all functions */
    KIND_CLIENT, /* manages connections, and leaves a preceding CLIENT CACHING in force */
    KIND_CLIENT_CACHING, /* the same, and decides whether the next command is tracked */
};

enum { MEMBER_LAST = 1 }; /* for command.member_at: options come first */

enum { CATALOG_RANGE = 1 }; /* where a COMMAND_CATALOG runs */

enum { COMMANDS_MAX = 512, COMMAND_NAME_MAX = 33 };

/* Arguments, the names among them, of a command that does not take any number of keys. Some do work for each. */
enum { COMMAND_OPTIONS_MAX = 256 };

struct call; /* exec/call/call.h */
struct command_hooks;
struct op_client; /* exec/call/client.h */
struct permission_check; /* modules/acl/rights.h */
struct queued_command;

struct command {
    const char *name; /* lower case; "client|setname" for subcommands */
    int arity; /* as Redis: negative is "at least" */
    uint32_t flags;
    struct key_spec specs[KEY_SPECS_MAX];
    void (*run)(struct call *call); /* NULL: it only has subcommands */
    /* The arguments, for help and COMMAND DOCS. A word in lower case is a value, any other stands for itself. [a] is
     * optional, a... repeats, and a|b is a choice that reaches to the enclosing brackets or parentheses. */
    const char *syntax;
    const char *since; /* the version of Redis that added it; "1.0.0" if Redis lacks it */
    const char *complexity;
    const char *summary;

    /* The following fields are optional; a row sets them by name. */
    enum command_kind kind; /* a subcommand that sets none has that of its container */
    uint32_t variant; /* tells a shared `run` which command it runs, such as LEFT for LPOP */
    /* For prefetching: the argument that it searches in its only key, or MEMBER_LAST. */
    uint32_t member_at;
    uint32_t inner_at; /* see COMMAND_WRAPS */
    bool allow_busy; /* needs no data, and may run within another client's long command (busy.h) */
    bool allow_busy_sentinel; /* the same, but only on the Sentinel port */
    const char *group; /* for COMMAND DOCS, such as "generic"; NULL: that of its family */
    /* All ACL categories, such as "@read @string @fast", where they do not follow from flags and group. */
    const char *categories;
    /* Completes keys->runs where the specs are not enough: finds the keys among the options, or lowers an access
     * that depends on options. False: the arguments are malformed. */
    bool (*find_keys)(const struct command *command, struct key_list *keys);
    /* For a COMMAND_BLOCKS that blocks only with a certain option: whether the arguments have it. */
    bool (*may_block)(uint32_t argc, const struct bytes *argv);
    /* Replaces rights_check_specs() for a command whose options reach further keys or buckets. */
    bool (*check_permissions)(const struct permission_check *check);
    /* ACL rules cannot name a COMMAND_VERSIONED: it is allowed if this command is. */
    const char *permitted_as;
    const char *read_only_form; /* the row for READONLY clients when nothing is written */
    /* With this lower-case option a COMMAND_READ writes. command_lookup() then returns `writing_form`. */
    const char *writes_with;
    const struct command_hooks *hooks; /* what its module does before the command runs */

    /* Set by command_table_add(): */
    uint32_t only_key; /* the position of the key, if the command always has exactly one; else 0 */
    uint32_t subcommands; /* how many it has */
    const struct command *writing_form; /* a copy of the row, with COMMAND_WRITE; or NULL */
    uint16_t place; /* command_place() */
    uint8_t name_size;
    bool top_level; /* it is no subcommand */
};

/* The required fields of a command that only has subcommands, and of its subcommand HELP. */
#define CONTAINER_ROW(name, since, summary)                                                        \
    name, -2, 0, NO_KEYS, NULL, "", since, "Depends on subcommand.", summary
#define HELP_ROW(name, since)                                                                      \
    name, 2, COMMAND_LOADING, NO_KEYS, reply_help, "", since, "O(1)",                              \
        "Show helpful text about the different subcommands"

/* Adds a family: rows up to one with a NULL name. `group` is for the rows that state none. Called before any other
 * thread looks at the table. */
void command_table_add(const struct command *family, const char *group);
/* NULL if unknown. Case-insensitive. */
const struct command *command_find(struct bytes name);
const struct command *command_table(uint32_t *count_out);
/* The index of a row in the table. */
uint32_t command_place(const struct command *command);
/* Finds the command that the arguments name, subcommands included ("client|setname"), and checks the
 * number of arguments. NULL: Redis's error for it (unknown command or subcommand, arity) was answered. */
const struct command *command_resolve(
    uint32_t argc, const struct bytes *argv, struct answer *answer);
enum command_lookup { LOOKUP_FOUND, LOOKUP_UNKNOWN, LOOKUP_ARITY, LOOKUP_TOO_MANY };
/* As command_resolve(), and tells why it returns NULL. */
const struct command *command_lookup(
    uint32_t argc, const struct bytes *argv, struct answer *answer, enum command_lookup *why_out);
/* Answers that there is no such command. Returns NULL. */
const struct command *command_refuse_unknown(
    uint32_t argc, const struct bytes *argv, struct answer *answer);
bool command_is_subcommand_of(const struct command *command, const struct command *container);

static inline bool command_has(const struct command *command, uint32_t flags)
{
    return (command->flags & flags) != 0;
}
/* Returns the command that a COMMAND_WRAPS runs (NULL: it names none), any other one itself. *skipped_out: the
 * argument where it begins. */
const struct command *command_inner(
    const struct command *command, uint32_t argc, const struct bytes *argv, uint32_t *skipped_out);
/* Finds the keys of a command, or of the command that it wraps. False: it has none, or they are malformed. */
bool command_keys(const struct command *command, uint32_t argc, const struct bytes *argv,
    struct key_list *keys_out);
/* Whether the command must have keys, but its arguments name none. It then only replies with an error. */
static inline bool command_miscounts_keys(
    const struct command *command, uint32_t argc, const struct bytes *argv)
{
    struct key_list keys;
    return command->only_key == 0 && command_has(command, COMMAND_KEYS) &&
        !command_has(command, COMMAND_JOB | COMMAND_SCRIPT) &&
        !command_keys(command, argc, argv, &keys);
}
/* Whether the node that runs the command checks permissions, and so must be told the client's user. */
static inline bool command_needs_user(const struct command *command)
{
    return command_has(command, COMMAND_SCRIPT | COMMAND_WRAPS | COMMAND_JOB | COMMAND_NAMES) ||
        command->specs[0].target == SPEC_VISIBLE_KEYS || command->kind == KIND_SORT ||
        command->kind == KIND_INDEX;
}
/* Returns whether the command does nothing but read the keys that it names or derives, so that any replica can run
 * it. */
static inline bool command_reads_keys(const struct command *command)
{
    const uint32_t wanted = COMMAND_READ | COMMAND_KEYS;
    const uint32_t others = COMMAND_WRITE | COMMAND_NAMES | COMMAND_JOB | COMMAND_WRAPS;
    return (command->flags & (wanted | others)) == wanted;
}
/* Whether the command, or the one that it wraps, may block with these arguments. */
bool command_may_block(const struct command *command, uint32_t argc, const struct bytes *argv);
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
/* Compares an argument with a word, ignoring case. */
static inline bool argument_is(struct bytes argument, const char *word)
{
    return bytes_is_word(argument, word);
}
/* Returns the index of the argument among `words`, which end with NULL, ignoring case; -1: it is none of them. */
int argument_index(struct bytes argument, const char *const *words);
/* Whether one of the arguments from position `from` on is this lower-case word. */
bool arguments_have(uint32_t argc, const struct bytes *argv, uint32_t from, const char *word);

#define WRONG_TYPE_TEXT "Operation against a key holding the wrong kind of value"
#define KEY_TOO_LONG_TEXT "key is longer than 4096 bytes"
#define KEY_NOT_SHORT_TEXT "key is longer than 400 bytes"
#define KEY_NOT_OWNED_TEXT KEY_NOT_SHORT_TEXT ", the limit in a directory bucket"
#define SEVERAL_RANGES_TEXT "Keys in request don't hash to the same slot"
#define BUCKET_CLOSED_TEXT "the bucket's keys are moving to other ranges; nothing was changed"
#define KEYS_UNREACHED_TEXT "some of the keys cannot be reached yet; nothing was changed"
#define JUST_STARTED_TEXT                                                                          \
    "this node has just started, and has not reached the other nodes yet; nothing was changed"
#define SCRIPTS_NEED_LEADER_TEXT "scripts need a leader: use a bucket of mode leader or directory"
#define BUCKET_GONE_TEXT "the selected bucket was dropped; SELECT another one"
#define SELECT_REFUSED_TEXT "the last SELECT was refused; SELECT a bucket again"

#endif
