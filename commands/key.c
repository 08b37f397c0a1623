#include "commands/families.h"
#include "exec/call/collections.h"
#include "exec/call/mode.h"
#include "modules/acl/rights.h"
#include "modules/buckets/databases.h"
#include "modules/quota/quota.h"

/* Commands on keys of any type. */

static void run_del(struct call *call)
{
    int64_t deleted = 0;
    for (uint32_t i = 1; i < call->argc; i++) {
        struct value value;
        size_t mark = answer_size(&call->answer);
        enum err found = call_get_header(call, call->argv[i], &value);
        /* a damaged value is the one thing left to do with which is deleting it */
        if (found == ERR_REPLIED) answer_back(&call->answer, mark);
        if (found == ERR_NOT_FOUND) continue;
        if (!call_delete(call, call->argv[i])) return;
        call_notify(call, NOTIFY_GENERIC, "del", call->argv[i]);
        deleted++;
    }
    answer_integer(&call->answer, deleted);
}

static void run_exists(struct call *call)
{
    int64_t count = 0;
    for (uint32_t i = 1; i < call->argc; i++) {
        struct value value;
        enum err found = call_get_header(call, call->argv[i], &value);
        if (found == ERR_REPLIED) return;
        if (found == OK) count++;
    }
    answer_integer(&call->answer, count);
}

static void run_type(struct call *call)
{
    struct value value;
    enum err found = call_get_header(call, call->argv[1], &value);
    if (found == ERR_REPLIED) return;
    answer_status(&call->answer, found == OK ? type_name(value.flags) : "none");
}

enum { ONLY_NEW = 1 }; /* the variant of RENAMENX */

static void run_rename(struct call *call)
{
    bool only_new = call->command->variant == ONLY_NEW;
    struct value value, other;
    struct bytes from = call->argv[1], to = call->argv[2];
    enum err found = call_get_any(call, from, &value);
    if (found == ERR_REPLIED) return;
    if (found == ERR_NOT_FOUND) {
        reply_error(call, "no such key");
        return;
    }
    bool done = !bytes_equal(from, to);
    if (done && only_new) {
        enum err taken = call_get_header(call, to, &other);
        if (taken == ERR_REPLIED) return;
        if (taken == OK) done = false;
    }
    if (done && !call_move(call, from, &value, to)) return;
    if (done) {
        call_notify(call, NOTIFY_GENERIC, "rename_from", from);
        call_notify(call, NOTIFY_GENERIC, "rename_to", to);
    }
    if (only_new) {
        answer_integer(&call->answer, done);
    } else {
        reply_ok(call);
    }
}

static void run_copy(struct call *call)
{
    struct value value, other;
    bool replace = false;
    uint16_t source = call->bucket, target = call->bucket;
    for (uint32_t i = 3; i < call->argc; i++) {
        if (argument_is(call->argv[i], "replace")) {
            replace = true;
        } else if (argument_is(call->argv[i], "db") && i + 1 < call->argc) {
            int64_t number;
            if (!integer_argument(call, call->argv[++i], &number)) return;
            if (!database_number(call, number, &target)) return;
        } else {
            reply_syntax_error(call);
            return;
        }
    }
    if (source != target && call_has(call, MODE_LEASES)) {
        answer_error(&call->answer, ANSWER_NOT_IN_MODE,
            "keys cannot be copied between a directory bucket and others");
        return;
    }
    if (source == target && bytes_equal(call->argv[1], call->argv[2])) {
        reply_error(call, "source and destination objects are the same");
        return;
    }
    if (!call_reaches_bucket(call, target, call->argv[2])) return;
    enum err found = call_get_any(call, call->argv[1], &value);
    if (found == ERR_REPLIED) return;
    bool copied = found == OK;
    call->bucket = target;
    if (copied && !replace) {
        found = call_get_header(call, call->argv[2], &other);
        copied = found == ERR_NOT_FOUND;
    }
    if (copied && !call_copy(call, source, call->argv[1], &value, call->argv[2]))
        found = ERR_REPLIED;
    if (copied) call_notify(call, NOTIFY_GENERIC, "copy_to", call->argv[2]);
    call->bucket = source;
    if (found != ERR_REPLIED) answer_integer(&call->answer, copied);
}

/* OBJECT. Encodings are Redis's names for what the value looks like, not for how it is stored. */

static void show_encoding(struct call *call, struct value *value)
{
    enum { EMBEDDED_MAX = 44 };
    int64_t number;
    bool is_raw = value->flags == PAGED_STRING ||
        (value->flags == TYPE_STRING && value->bytes.size > EMBEDDED_MAX);
    if (!is_raw && !call_add_bytes(call, call->argv[2], value)) return;
    if (is_raw) {
        answer_text(&call->answer, "raw");
    } else if (value->flags != TYPE_STRING && !call_has(call, MODE_COLLECTIONS)) {
        answer_text(&call->answer, "hashtable"); /* a set of a gossip bucket */
    } else if (value->flags != TYPE_STRING) {
        struct collection *collection = call_open_value(call, call->argv[2], value);
        if (collection != NULL)
            answer_text(&call->answer, encoding_of(collection, &call->host->encodings));
    } else if (bytes_integer(value->bytes, &number)) {
        answer_text(&call->answer, "int");
    } else {
        answer_text(&call->answer, "embstr");
    }
}

static void show_frequency(struct call *call)
{
    struct heat_use use;
    if (quota_key_use(call, call->argv[2], &use)) {
        answer_integer(&call->answer, use.frequency);
        return;
    }
    reply_error(call,
        "An LFU maxmemory policy is not selected, access frequency not tracked. "
        "Please note that when switching between policies at runtime LRU and LFU "
        "data will take some time to adjust.");
}

/* Only in a bucket that evicts do reads leave a trace. */
static void show_idle(struct call *call)
{
    struct heat_use use = {0};
    (void)quota_key_use(call, call->argv[2], &use);
    answer_integer(&call->answer, (int64_t)(use.idle_ns / 1000000000));
}

enum { OBJECT_ENCODING, OBJECT_FREQ, OBJECT_IDLETIME, OBJECT_REFCOUNT };

static void run_object(struct call *call)
{
    struct value value;
    uint32_t subcommand = call->command->variant;
    enum err found = call_get_header(call, call->argv[2], &value);
    if (found == ERR_NOT_FOUND) answer_null(&call->answer);
    if (found != OK) return;
    if (subcommand == OBJECT_ENCODING) show_encoding(call, &value);
    if (subcommand == OBJECT_FREQ) show_frequency(call);
    if (subcommand == OBJECT_IDLETIME) show_idle(call);
    if (subcommand == OBJECT_REFCOUNT) answer_integer(&call->answer, 1);
}

/* COPY ... DB also needs permission for the target bucket. */
static bool check_copy(const struct permission_check *check)
{
    if (!rights_check_specs(check)) return false;
    for (uint32_t i = 3; i + 1 < check->attempt.argc; i++) {
        if (argument_is(check->attempt.argv[i], "db") && !rights_check_bucket(check, ++i))
            return false;
    }
    return true;
}

#define PER_KEY "O(N) where N is the number of keys"

const struct command commands_key[] = {
    {"copy", -3, COMMAND_WRITE, SPECS(KEY_AT(1, READ), KEY_AT(2, OVERWRITE)), run_copy,
        "source target [DB bucket] [REPLACE]", "6.2.0", "O(size of the value)", "Copy a key",
        .check_permissions = check_copy},
    {"del", -2, COMMAND_WRITE | COMMAND_SPREADS | COMMAND_REMOVES | COMMAND_DELETES,
        SPECS(KEY_RANGE(1, -1, WRITE)), run_del, "key...", "1.0.0", PER_KEY, "Delete keys",
        .kind = KIND_HEADER},
    {"exists", -2, COMMAND_READ | COMMAND_FAST | COMMAND_SPREADS, SPECS(KEY_RANGE(1, -1, METADATA)),
        run_exists, "key...", "1.0.0", PER_KEY, "Count how many of the keys exist",
        .kind = KIND_HEADER},
    {CONTAINER_ROW("object", "2.2.3", "Commands that describe a key")},
    {"object|encoding", 3, COMMAND_READ, SPECS(KEY_AT(2, METADATA)), run_object, "key", "2.2.3",
        "O(1)", "Inspect the internal encoding of an object", .variant = OBJECT_ENCODING},
    {"object|freq", 3, COMMAND_READ, SPECS(KEY_AT(2, METADATA)), run_object, "key", "4.0.0", "O(1)",
        "Get the logarithmic access frequency counter of an object", .variant = OBJECT_FREQ},
    {HELP_ROW("object|help", "6.2.0")},
    {"object|idletime", 3, COMMAND_READ, SPECS(KEY_AT(2, METADATA)), run_object, "key", "2.2.3",
        "O(1)", "Get the time since an object was last accessed", .variant = OBJECT_IDLETIME},
    {"object|refcount", 3, COMMAND_READ, SPECS(KEY_AT(2, METADATA)), run_object, "key", "2.2.3",
        "O(1)", "Get the number of references to the value of the key", .variant = OBJECT_REFCOUNT},
    {"rename", 3, COMMAND_WRITE, SPECS(KEY_AT(1, READ_DELETE), KEY_AT(2, OVERWRITE)), run_rename,
        "source target", "1.0.0", "O(size of the value)", "Rename a key"},
    {"renamenx", 3, COMMAND_WRITE | COMMAND_FAST, SPECS(KEY_AT(1, READ_DELETE), KEY_AT(2, CREATE)),
        run_rename, "source target", "1.0.0", "O(size of the value)",
        "Rename a key, only if the new key does not exist", .variant = ONLY_NEW},
    {"touch", -2, COMMAND_READ | COMMAND_FAST | COMMAND_SPREADS, SPECS(KEY_RANGE(1, -1, METADATA)),
        run_exists, "key...", "3.2.1", PER_KEY,
        "Count how many of the keys exist, and mark them as used", .kind = KIND_HEADER},
    {"type", 2, COMMAND_READ | COMMAND_FAST, ONE_KEY(METADATA), run_type, "key", "1.0.0", "O(1)",
        "Get the type of a key's value", .kind = KIND_HEADER},
    {"unlink", -2,
        COMMAND_WRITE | COMMAND_FAST | COMMAND_SPREADS | COMMAND_REMOVES | COMMAND_DELETES,
        SPECS(KEY_RANGE(1, -1, WRITE)), run_del, "key...", "4.0.0", PER_KEY,
        "Delete keys, like DEL", .kind = KIND_HEADER},
    {.name = NULL},
};
