#include "commands/families.h"
#include "exec/call/collections.h"
#include "exec/call/crossings.h"
#include "exec/call/hooks.h"
#include "exec/call/mode.h"
#include "exec/call/refuse.h"
#include "modules/acl/rights.h"
#include "modules/buckets/databases.h"

/* MOVE and SWAPDB. Both write each key anew in its other bucket, within one transaction. So WATCH, blocked clients,
 * client tracking, changefeeds and quotas see ordinary writes. */

enum { SWAP_KEYS_MAX = 100000, SWAP_BYTES_MAX = 16 << 20, STEPS_PER_KEY = 16 };

/* Exchanges what a key of `from` has with what it has in `to`; with `only_new`, only if that is nothing. Returns
 * whether it did. The parts of a replaced collection are removed later, so the second copy can still read them. */
static bool exchange(struct call *call, uint16_t from, uint16_t to, struct bytes key, bool only_new)
{
    const uint16_t selected = call->bucket, buckets[2] = {from, to};
    /* SWAPDB must find all that it has listed, also a hash whose fields have expired */
    bool is_listed = command_has(call->command, COMMAND_KEYSPACE), found[2] = {false, false};
    struct value values[2];
    for (int i = 0; i < 2 && call->answer.error == ANSWER_SOUND; i++) {
        call->bucket = buckets[i];
        found[i] = (is_listed ? call_get_stored : call_get_any)(call, key, &values[i]) == OK;
    }
    size_t before = answer_size(&call->answer);
    bool done = call->answer.error == ANSWER_SOUND && found[0] && !(only_new && found[1]);
    for (int i = 0; i < 2 && done; i++) {
        call->bucket = buckets[1 - i];
        done =
            found[i] ? call_copy(call, buckets[i], key, values + i, key) : call_delete(call, key);
    }
    call->bucket = selected;
    call_close_collections(call, before);
    return done && call->answer.error == ANSWER_SOUND;
}

static void run_move(struct call *call)
{
    uint8_t name[KEY_SIZE_MAX]; /* the call remembers the range of argument 1, for one bucket */
    struct bytes key =
        bytes_of(memcpy(name, call->argv[1].at, call->argv[1].size), call->argv[1].size);
    uint16_t source = call->bucket, target;
    int64_t number;
    if (!integer_argument(call, call->argv[2], &number) || !database_number(call, number, &target))
        return;
    if (!call_has(call, MODE_UNNAMED_KEYS)) {
        answer_error(&call->answer, ANSWER_NOT_IN_MODE, "MOVE needs a bucket of mode leader");
    } else if (source == target) {
        (void)refuse(call, "source and destination objects are the same");
    } else if (call_reaches_bucket(call, target, key)) {
        bool moved = exchange(call, source, target, key, true);
        if (moved) call_notify(call, NOTIFY_GENERIC, "move_from", key);
        call->bucket = target;
        if (moved) call_notify(call, NOTIFY_GENERIC, "move_to", key);
        call->bucket = source;
        if (call->answer.error == ANSWER_SOUND) answer_integer(&call->answer, moved);
    }
}

static struct plan parse_swap(struct call *call, uint16_t buckets_out[2])
{
    int64_t numbers[2];
    for (int i = 0; i < 2; i++) {
        if (bytes_integer(call->argv[1 + i], &numbers[i]) && numbers[i] == (int32_t)numbers[i])
            continue;
        return plan_refuse(
            ANSWER_WRONG, i == 0 ? "invalid first DB index" : "invalid second DB index");
    }
    PLAN_TRY(database_find(call, numbers[0], &buckets_out[0]));
    return database_find(call, numbers[1], &buckets_out[1]);
}

/* Passes if all keys of both buckets are in the call's range, or the node is alone. Otherwise has them gathered. */
static struct plan reach_both(struct call *call, const uint16_t buckets[2])
{
    uint16_t range = call->range != 0 ? call->range : node_bucket_range(call->node, call->bucket);
    for (int i = 0; i < 2; i++) {
        PLAN_TRY(plan_for_other_bucket(call, buckets[i]));
        if (range != 0 && node_bucket_range(call->node, buckets[i]) == range) continue;
        PLAN_TRY(plan_gather(call, buckets[i], SEVERAL_RANGES_TEXT));
        if (call->range != 0) return plan_refuse(ANSWER_SEVERAL_RANGES, SEVERAL_RANGES_TEXT);
    }
    return plan_of(PLAN_PASS);
}

/* By itself SWAPDB goes to the range of its first bucket. MULTI and scripts run it in that of the selected one. */
static struct plan route_swapdb(struct call *call)
{
    uint16_t buckets[2] = {0};
    PLAN_TRY(parse_swap(call, buckets));
    if (buckets[0] == buckets[1]) return plan_of(PLAN_RUN);
    call->bucket = buckets[0];
    PLAN_TRY(reach_both(call, buckets));
    if (node_alone(call->node)) return plan_of(PLAN_RUN);
    call->range = node_bucket_range(call->node, call->bucket);
    return plan_of(node_serves(call->node, call->range) ? PLAN_RUN : PLAN_FORWARD);
}

struct listing {
    struct buffer keys;
    size_t count, bytes;
};

static bool list_key(void *ctx, struct bytes key, const struct value *value)
{
    struct listing *listing = ctx;
    codec_put_text(&listing->keys, key);
    listing->bytes += key.size + value->bytes.size;
    return ++listing->count <= SWAP_KEYS_MAX && listing->bytes <= SWAP_BYTES_MAX;
}

/* Moves the keys that only the first bucket has, and then exchanges those of the second. */
static enum err swap(struct call *call, const uint16_t buckets[2], struct listing *listing)
{
    size_t first_count = 0;
    for (int i = 0; i < 2; i++) {
        struct node_position position = {.only_range = node_bucket_range(call->node, buckets[i])};
        bool done = false;
        crossings_count_refusal(call, buckets[i]);
        first_count = listing->count;
        while (!done) { /* deleted and expired keys use up visits too */
            TRY(node_walk(call->node, call->view, buckets[i], &position, SWAP_KEYS_MAX, &done,
                list_key, listing));
            if (listing->count > SWAP_KEYS_MAX || listing->bytes > SWAP_BYTES_MAX)
                return ERR_TOO_LARGE;
        }
    }
    TRY(listing->keys.failed ? ERR_NOMEM : node_admit(call->node, listing->bytes));
    struct codec_reader reader = {.rest = buffer_view(&listing->keys)};
    uint64_t steps_max = call->steps + WORK_STEPS_MAX;
    for (size_t i = 0; i < listing->count && call->answer.error == ANSWER_SOUND; i++) {
        bool first = i < first_count;
        if ((call->steps += STEPS_PER_KEY) > steps_max) return ERR_TOO_LARGE;
        (void)exchange(call, buckets[!first], buckets[first], codec_get_text(&reader), first);
    }
    return OK;
}

static void run_swapdb(struct call *call)
{
    uint16_t buckets[2] = {0};
    struct listing listing = {0};
    if (call_passes(call, parse_swap(call, buckets)) && buckets[0] != buckets[1] &&
        call_passes(call, reach_both(call, buckets))) {
        uint32_t notifies = call->host->notifies;
        call->host->notifies = 0; /* Redis has no events for SWAPDB */
        enum err err = swap(call, buckets, &listing);
        call->host->notifies = notifies;
        if (err == ERR_TOO_LARGE) {
            answer_error(&call->answer, ANSWER_TOO_LARGE,
                "the databases are too large for SWAPDB, which rewrites them in one transaction; "
                "nothing was changed");
        } else if (err != OK) {
            (err == ERR_CORRUPT ? reply_unreadable : call_refuse_no_room)(call, err);
        }
    }
    buffer_deinit(&listing.keys);
    if (call->answer.error == ANSWER_SOUND) {
        reply_ok(call);
    } else if (node_txn_effects(call->node) != call->effects_before) {
        call->abort = true; /* half a swap must not stay in a transaction that goes on */
    }
}

/* The user also needs permission for the buckets among the arguments. */
static bool check_buckets(const struct permission_check *check)
{
    return rights_check_specs(check) && rights_check_bucket(check, 2) &&
        (check->attempt.command->only_key != 0 || rights_check_bucket(check, 1));
}

const struct command commands_database[] = {
    {"move", 3, COMMAND_WRITE | COMMAND_FAST, ONE_KEY(READ_WRITE), run_move, "key bucket", "1.0.0",
        "O(size of the value)", "Move a key to another database",
        .check_permissions = check_buckets},
    {"swapdb", 3, COMMAND_WRITE | COMMAND_FAST | COMMAND_KEYSPACE, SPECS(ALL_KEYS(READ_WRITE)),
        run_swapdb, "bucket other-bucket", "4.0.0", "O(size of both databases)",
        "Swap two databases", .categories = "@keyspace @write @fast @dangerous", .group = "server",
        .check_permissions = check_buckets,
        .hooks = &(const struct command_hooks){.route = route_swapdb}},
    {.name = NULL},
};
