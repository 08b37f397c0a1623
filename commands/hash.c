#include <math.h>

#include "commands/elements.h"
#include "commands/families.h"
#include "commands/increment.h"

/* Hashes. A field that is set loses its expiry; one that is added to keeps it. */

static struct collection *open_hash(struct call *call)
{
    return call_open(call, call->argv[1], TYPE_HASH);
}

/* ---- reading ---- */

static void run_hget(struct call *call)
{
    struct element field;
    struct collection *hash = open_hash(call);
    if (hash != NULL) (void)reply_field(call, hash, call->argv[2], &field);
}

static void run_hmget(struct call *call)
{
    struct element field;
    size_t mark = answer_size(&call->answer);
    struct collection *hash = open_hash(call);
    if (hash == NULL) return;
    answer_array(&call->answer, call->argc - 2);
    for (uint32_t i = 2; i < call->argc && !call_too_long(call, mark); i++)
        (void)reply_field(call, hash, call->argv[i], &field);
}

static void run_hexists(struct call *call)
{
    struct collection *hash = open_hash(call);
    if (hash != NULL) answer_integer(&call->answer, collection_find(hash, call->argv[2], NULL));
}

static void run_hstrlen(struct call *call)
{
    struct element field;
    struct collection *hash = open_hash(call);
    if (hash == NULL) return;
    bool found = collection_find(hash, call->argv[2], &field);
    answer_integer(&call->answer, found ? (int64_t)field.value.size : 0);
}

static void run_get_all(struct call *call)
{
    uint32_t shown = call->command->variant;
    struct collection *hash = open_hash(call);
    if (hash == NULL) return;
    uint64_t count = collection_count(hash);
    (shown == (SHOW_MEMBER | SHOW_VALUE) ? answer_map : answer_array)(&call->answer, count);
    collection_walk(hash, 0, shown == SHOW_MEMBER ? WALK_NO_VALUES : 0);
    reply_walk(call, hash, count, shown);
}

/* ---- writing ---- */

enum { REPLIES_OK = 1 }; /* the variant of HMSET; HSET replies with the number of new fields */

static void run_hset(struct call *call)
{
    int64_t added = 0;
    if (call->argc % 2 != 0) {
        reply_wrong_arity(call);
        return;
    }
    struct collection *hash = open_hash(call);
    if (hash == NULL) return;
    for (uint32_t i = 2; i < call->argc; i += 2) {
        struct element field = {.member = call->argv[i], .value = call->argv[i + 1]};
        added += collection_put(hash, &field);
    }
    call_notify(call, NOTIFY_HASH, "hset", call->argv[1]);
    if (call->command->variant == REPLIES_OK) {
        reply_ok(call);
    } else {
        answer_integer(&call->answer, added);
    }
}

static void run_hsetnx(struct call *call)
{
    struct element field = {.member = call->argv[2], .value = call->argv[3]};
    struct collection *hash = open_hash(call);
    if (hash == NULL) return;
    answer_integer(
        &call->answer, !collection_find(hash, field.member, NULL) && collection_put(hash, &field));
    call_notify_changed(call, hash, NOTIFY_HASH, "hset");
}

static void run_hincrby(struct call *call)
{
    char text[INTEGER_TEXT_MAX];
    int64_t number = 0, amount;
    struct element field = {.member = call->argv[2]};
    if (!integer_argument(call, call->argv[3], &amount)) return;
    struct collection *hash = open_hash(call);
    if (hash == NULL) return;
    if (collection_find(hash, field.member, &field) && !bytes_integer(field.value, &number)) {
        reply_error(call, "hash value is not an integer");
        return;
    }
    field.value = increment_integer(call, &number, amount, text);
    if (field.value.size == 0) return;
    (void)collection_put(hash, &field);
    call_notify(call, NOTIFY_HASH, "hincrby", call->argv[1]);
    answer_integer(&call->answer, number);
}

static void run_hincrbyfloat(struct call *call)
{
    char text[FLOAT_TEXT_MAX];
    long double number = 0, amount;
    struct element field = {.member = call->argv[2]};
    if (!float_argument(call, call->argv[3], &amount)) return;
    if (isinf(amount)) {
        reply_error(call, "value is NaN or Infinity");
        return;
    }
    struct collection *hash = open_hash(call);
    if (hash == NULL) return;
    if (collection_find(hash, field.member, &field) && !float_of(field.value, &number)) {
        reply_error(call, "hash value is not a float");
        return;
    }
    field.value = increment_float(call, number, amount, text);
    if (field.value.size == 0) return;
    (void)collection_put(hash, &field);
    call_notify(call, NOTIFY_HASH, "hincrbyfloat", call->argv[1]);
    answer_bytes(&call->answer, field.value);
}

#define ONE "O(log N) with N fields"
#define EACH "O(log N) for each field"
#define ALL "O(N) with N fields"

const struct command commands_hash[] = {
    {"hdel", -3, COMMAND_WRITE | COMMAND_FAST | COMMAND_MANY | COMMAND_REMOVES, ONE_KEY(DELETE),
        run_remove_members, "key field...", "2.0.0", EACH, "Delete fields of a hash",
        .variant = TYPE_HASH, .kind = KIND_EDIT, .member_at = 2},
    {"hexists", 3, COMMAND_READ | COMMAND_FAST, ONE_KEY(METADATA), run_hexists, "key field",
        "2.0.0", ONE, "Determine whether a hash has a field", .member_at = 2, .kind = KIND_LOOKUP},
    {"hget", 3, COMMAND_READ | COMMAND_FAST, ONE_KEY(READ), run_hget, "key field", "2.0.0", ONE,
        "Get the value of a field", .member_at = 2, .kind = KIND_LOOKUP},
    {"hgetall", 2, COMMAND_READ, ONE_KEY(READ), run_get_all, "key", "2.0.0", ALL,
        "Get all fields and values of a hash", .variant = SHOW_MEMBER | SHOW_VALUE},
    {"hincrby", 4, COMMAND_WRITE | COMMAND_FAST, ONE_KEY(READ_WRITE), run_hincrby,
        "key field amount", "2.0.0", ONE,
        "Increment the integer value of a field by the given amount", .kind = KIND_EDIT,
        .member_at = 2},
    {"hincrbyfloat", 4, COMMAND_WRITE | COMMAND_FAST, ONE_KEY(READ_WRITE), run_hincrbyfloat,
        "key field increment", "2.6.0", ONE,
        "Increment the float value of a field by the given amount", .member_at = 2,
        .kind = KIND_EDIT},
    {"hkeys", 2, COMMAND_READ, ONE_KEY(READ), run_get_all, "key", "2.0.0", ALL,
        "Get all fields of a hash", .variant = SHOW_MEMBER},
    {"hlen", 2, COMMAND_READ | COMMAND_FAST, ONE_KEY(METADATA), run_length, "key", "2.0.0", "O(1)",
        "Get the number of fields of a hash", .variant = TYPE_HASH},
    {"hmget", -3, COMMAND_READ | COMMAND_FAST | COMMAND_MANY, ONE_KEY(READ), run_hmget,
        "key field...", "2.0.0", EACH, "Get the values of the given fields", .member_at = 2},
    {"hmset", -4, COMMAND_WRITE | COMMAND_FAST | COMMAND_MANY, ONE_KEY(WRITE), run_hset,
        "key (field value)...", "2.0.0", EACH, "Set the values of fields", .variant = REPLIES_OK,
        .kind = KIND_EDIT, .member_at = 2},
    {"hrandfield", -2, COMMAND_READ, ONE_KEY(READ), run_random_members, "key [count [WITHVALUES]]",
        "6.2.0", EACH, "Get fields of a hash at random", .variant = TYPE_HASH},
    {"hset", -4, COMMAND_WRITE | COMMAND_FAST | COMMAND_MANY, ONE_KEY(WRITE), run_hset,
        "key (field value)...", "2.0.0", EACH, "Set the values of fields", .kind = KIND_EDIT,
        .member_at = 2},
    {"hsetnx", 4, COMMAND_WRITE | COMMAND_FAST, ONE_KEY(INSERT), run_hsetnx, "key field value",
        "2.0.0", ONE, "Set the value of a field, only if the field does not exist",
        .kind = KIND_EDIT, .member_at = 2},
    {"hstrlen", 3, COMMAND_READ | COMMAND_FAST, ONE_KEY(METADATA), run_hstrlen, "key field",
        "3.2.0", ONE, "Get the length of the value of a field", .member_at = 2,
        .kind = KIND_LOOKUP},
    {"hvals", 2, COMMAND_READ, ONE_KEY(READ), run_get_all, "key", "2.0.0", ALL,
        "Get all values of a hash", .variant = SHOW_VALUE},
    {.name = NULL},
};
