#include "cluster/node/buckets/regroup.h"
#include "cluster/node/level.h"
#include "exec/call/hooks.h"
#include "modules/acl/rights.h"
#include "modules/buckets/databases.h"
#include "modules/buckets/layout.h"
#include "modules/lua/eval.h"
#include "modules/migration/migration.h"

/* The rows of MIGRATION, and its small subcommands. COMMAND_CATALOG routes a command to the record's range. */

static_assert((int)SHARED_RANGE == (int)CATALOG_RANGE && SHARED_SLOT == 0,
    "one range has the record, the functions and the gathered buckets");

#define REQUEST_KEY "request"

/* A request ends soon after the command that repeats it. */
enum { REQUEST_KEEP_MS = 2000 };

bool migration_put(
    struct call *call, uint16_t range, struct bytes key, struct buffer *record, int64_t expires_ms)
{
    struct value value = {.bytes = buffer_view(record), .expires_ms = expires_ms};
    bool put = !record->failed && value.bytes.size <= VALUE_SIZE_MAX &&
        node_put_value(call->node, range, MIGRATION_BUCKET, key, &value);
    buffer_deinit(record);
    if (!put) reply_no_room(call);
    return put;
}

static void run_get(struct call *call)
{
    static const char *const keys[] = {MIGRATION_KEY, REQUEST_KEY};
    struct value values[2] = {{.bytes = bytes_of("", 0)}, {.bytes = bytes_of("", 0)}};
    for (size_t i = 0; i < 2; i++) {
        enum err err = node_get_in(call->node, call->view, SHARED_RANGE, MIGRATION_BUCKET,
            bytes_of_text(keys[i]), &values[i]);
        if (err == OK || err == ERR_NOT_FOUND) continue;
        reply_unreadable(call, err);
        return;
    }
    answer_array(&call->answer, 2);
    answer_bytes(&call->answer, values[0].bytes);
    answer_bytes(&call->answer, values[1].bytes);
}

static void run_request(struct call *call)
{
    struct buffer record = {0};
    codec_put_bytes(&record, call->argv[2]);
    if (migration_put(call, SHARED_RANGE, bytes_of_text(REQUEST_KEY), &record,
            node_now_ms(call->node) + REQUEST_KEEP_MS))
        reply_ok(call);
}

static bool bucket_argument(struct call *call, uint16_t *bucket_out)
{
    int64_t number;
    return integer_argument(call, call->argv[2], &number) &&
        database_number(call, number, bucket_out);
}

static void run_count(struct call *call)
{
    uint16_t bucket;
    if (bucket_argument(call, &bucket)) {
        answer_integer(
            &call->answer, (int64_t)node_count(call->node, call->view, SHARED_RANGE, bucket));
    }
}

static void run_gather(struct call *call)
{
    uint16_t bucket;
    if (!bucket_argument(call, &bucket)) return;
    struct bucket_op *op =
        bucket_place(call->client, call->argv[2], LAYOUT_AUTO, SHARED_SLOT, bucket_op_reply);
    waiter_block(call, op, op != NULL);
}

static struct plan receive(struct call *call)
{
    /* the commands of a migration do not follow MOVED, and count all keys at one node */
    call->client->direct = call->client->adds_up = false;
    call->client->migrates = true;
    if (!node_knows_level(call->node)) return plan_await_level(call);
    if (node_level(call->node) >= LEVEL_MIGRATION) return plan_of(PLAN_PASS);
    return plan_refuse(ANSWER_WRONG, "no migration can begin until all nodes run the new version");
}

/* A batch may change the libraries of functions. */
static struct plan prepare_apply(
    struct call *call, const struct command *command, uint32_t argc, const struct bytes *argv)
{
    return eval_hooks.prepare(call, command, argc, argv);
}

static const struct command_hooks hooks = {.receive = receive};
static const struct command_hooks apply_hooks = {.receive = receive, .prepare = prepare_apply};

static bool may_regroup(struct op_host *host, uint16_t range, uint16_t bucket)
{
    return range != SHARED_RANGE || node_bucket_lock(host->node, bucket) == NODE_UNLOCKED;
}

struct module migration_module = {.may_regroup = may_regroup, .decode_lock = migration_decode_lock};

enum { AT_RECORD = COMMAND_ADMIN | COMMAND_NO_MULTI | COMMAND_NAMES | COMMAND_CATALOG };
#define WRITE_FOR_ADMINS                                                                           \
    .categories = "@write @admin @slow @dangerous", .check_permissions = rights_check_everywhere
#define FOR_ADMINS                                                                                 \
    .categories = "@admin @slow @dangerous", .check_permissions = rights_check_everywhere

const struct command commands_migration[] = {
    {CONTAINER_ROW(
        "migration", "1.0.0", "Internal commands of `duramen import` and `duramen follow`")},
    {"migration|apply", -4, AT_RECORD | COMMAND_WRITE | COMMAND_PUBLISHES | COMMAND_MANY, NO_KEYS,
        migration_run_apply, "stamp record [bucket count argument...]...", "1.0.0",
        "That of the commands", "Replay commands of a Redis, and store the new offset with them",
        WRITE_FOR_ADMINS, .hooks = &apply_hooks},
    {"migration|count", 3, AT_RECORD | COMMAND_READ | COMMAND_COUNTS, NO_KEYS, run_count, "bucket",
        "1.0.0", "O(1)", "Count the keys of a locked bucket", FOR_ADMINS, .hooks = &hooks},
    {"migration|gather", 3, COMMAND_ADMIN | COMMAND_NO_MULTI, NO_KEYS, run_gather, "bucket",
        "1.0.0", "O(N) for N ranges", "Gather a bucket into the range in which it can be locked",
        FOR_ADMINS, .hooks = &hooks},
    {"migration|get", 2, AT_RECORD | COMMAND_READ, NO_KEYS, run_get, "", "1.0.0", "O(1)",
        "Get the record of the migration, and the current request", FOR_ADMINS, .hooks = &hooks},
    {HELP_ROW("migration|help", "1.0.0")},
    {"migration|piece", -6, COMMAND_WRITE, SPECS(KEY_AT(2, OVERWRITE)), migration_run_piece,
        "key token number piece [expires-ms]", "1.0.0", "O(size of the piece)",
        "Load a piece of a collection from an RDB file", WRITE_FOR_ADMINS, .hooks = &hooks},
    {"migration|request", 3, AT_RECORD | COMMAND_WRITE, NO_KEYS, run_request, "request", "1.0.0",
        "O(1)", "Leave a request for the running `duramen follow`", WRITE_FOR_ADMINS,
        .hooks = &hooks},
    {.name = NULL},
};
