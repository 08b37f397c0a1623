#include "base/text.h"
#include "exec/call/busy.h"
#include "exec/call/collections.h"
#include "exec/call/plan.h"
#include "exec/call/scratch.h"
#include "modules/buckets/databases.h"
#include "modules/migration/migration.h"
#include "modules/search/search.h"
#include "types/bloom/bloom.h"
#include "types/collection/stream.h"
#include "types/hll.h"

/* MIGRATION APPLY runs at the leader of SHARED_RANGE, which has the record, all locked buckets and the functions. So
 * its commands need no routing. A source propagates only commands that have succeeded: any error here means that the
 * two sides differ, and aborts the transaction. */

enum { FIRST_COMMAND = 4, ENDED_KEEP_MS = 60000 };

/* ---- writes that only a Redis makes ---- */

/* Redis' PFCOUNT caches its result in the string. */
static void replay_pfcount(struct call *call)
{
    struct hll hll = {0};
    struct value old;
    if (call_get(call, call->argv[1], &old) != OK || !hll_is_one(old.bytes) ||
        hll_merge(&hll, old.bytes) != OK)
        return;
    uint8_t *at = call_put_begin(call, call->argv[1], &old, NULL);
    if (at != NULL) hll_cache_count(memcpy(at, old.bytes.at, old.bytes.size), hll_count(&hll));
}

/* XIDMPRECORD key producer iid id */
static void replay_xidmprecord(struct call *call)
{
    struct bytes ms, sequence = call->argv[4];
    struct stream_id id;
    if (!text_cut(&sequence, '-', &ms) || !bytes_decimal(ms, UINT64_MAX, &id.ms) ||
        !bytes_decimal(sequence, UINT64_MAX, &id.sequence)) {
        reply_syntax_error(call);
        return;
    }
    struct collection *stream = call_open(call, call->argv[1], TYPE_STREAM);
    if (stream == NULL || !collection_exists(stream)) return;
    struct stream_dedup dedup = stream_dedup_get(stream);
    dedup.added += stream_dedup_add(stream, &dedup, call->argv[2], call->argv[3], &id);
    stream_dedup_put(stream, &dedup);
}

/* These rows are not in the command table, so they have no statistics and do not go through call_run(). */
static const struct command own_rows[] = {
    {"pfcount", 2, COMMAND_WRITE, .run = replay_pfcount, .only_key = 1},
    {"xidmprecord", 5, COMMAND_WRITE, .run = replay_xidmprecord, .only_key = 1},
};

const struct command *migration_resolve(uint32_t argc, const struct bytes *argv)
{
    enum {
        NEVER = COMMAND_SCRIPT | COMMAND_WRAPS | COMMAND_JOB | COMMAND_VERSIONED |
            COMMAND_NO_MULTI | COMMAND_EXEC | COMMAND_ALL_BUCKETS
    };
    const struct command *command = command_resolve(argc, argv, NULL);
    if (command != NULL && command_has(command, COMMAND_WRITE | COMMAND_PUBLISHES))
        return command_has(command, NEVER) ? NULL : command;
    for (size_t i = 0; i < sizeof own_rows / sizeof *own_rows; i++) {
        if (argument_is(argv[0], own_rows[i].name) && argc == (uint32_t)own_rows[i].arity)
            return &own_rows[i];
    }
    return NULL;
}

/* ---- the commands ---- */

static void run_one(struct call *one, bool is_locked)
{
    one->command = migration_resolve(one->argc, one->argv);
    if (one->command == NULL) {
        reply_error(one, "the command cannot be replayed");
    } else if (!command_keys_fit(one->command, one->argc, one->argv, KEY_SIZE_MAX)) {
        reply_error(one, KEY_TOO_LONG_TEXT);
    } else if (!command_has(one->command, COMMAND_CATALOG | COMMAND_PUBLISHES) && !is_locked) {
        reply_error(one, "its bucket is not locked");
    } else if (one->command->summary == NULL) {
        one->command->run(one);
        call_close_collections(one, 0);
    } else {
        call_run_limited(one);
    }
}

/* Every master of a Redis Cluster deletes the same library. */
static bool is_repeated_delete(const struct call *one)
{
    return one->answer.error == ANSWER_WRONG && one->command != NULL &&
        strcmp(one->command->name, "function|delete") == 0;
}

/* Redis propagates BF.ADD also if the filter was full. */
static bool is_refused_item(const struct call *one, struct bytes reply)
{
    struct bytes text;
    return one->command != NULL && strcmp(one->command->name, "bf.add") == 0 &&
        answer_error_in(reply, &text) && bytes_is_word(text, BLOOM_FULL_TEXT);
}

bool migration_is_in_effect(struct bytes command, struct bytes error)
{
    static const char *const harmless[] = {"index already exists", "unknown index name",
        "duplicate field in schema", "alias already exists", "alias does not exist"};
    if (!text_take_prefix(&command, "ft.")) return false;
    for (size_t i = 0; i < sizeof harmless / sizeof *harmless; i++) {
        if (text_take_prefix(&error, harmless[i])) return true;
    }
    return false;
}

static bool is_repeated_definition(const struct call *one, struct bytes reply)
{
    struct bytes text;
    return answer_error_in(reply, &text) && migration_is_in_effect(one->argv[0], text);
}

/* Runs the command at argument *at, and moves that behind it. False: an error is answered. */
static bool replay(
    struct call *call, const struct bucket_set *locked, uint32_t *at, struct buffer *reply)
{
    uint64_t database, count;
    if (call->argc - *at < 3 || !bytes_decimal(call->argv[*at], DATABASES_MAX - 1, &database) ||
        !bytes_decimal(call->argv[*at + 1], call->argc - *at - 2, &count) || count == 0)
        return reply_error(call, "syntax error");
    struct call one = client_call(call->client, NULL, (uint32_t)count, call->argv + *at + 2);
    *at += 2 + one.argc;
    ASSERT(*at <= call->argc);
    reply->size = 0;
    one.answer.out = reply;
    one.execution = call->execution;
    if (!database_number(call, (int64_t)database, &one.bucket)) return false;
    one.range = SHARED_RANGE;
    one.view = NODE_PENDING;
    one.effects_before = node_txn_effects(call->node);
    one.outbox_before = call->host->outbox.size;
    one.in_exec = one.replays = true;
    run_one(&one, bucket_set_has(locked, (uint16_t)database));
    call->abort = one.abort;
    call->retry = one.retry;
    if (one.answer.error == ANSWER_SOUND || is_repeated_delete(&one) ||
        is_refused_item(&one, buffer_view(reply)) ||
        is_repeated_definition(&one, buffer_view(reply)))
        return true;
    struct bytes text = bytes_of_text("out of memory"), key = one.argv[one.argc > 1];
    (void)answer_error_in(buffer_view(reply), &text);
    if (one.command != NULL && one.command->only_key != 0) key = one.argv[one.command->only_key];
    return answer_error(&call->answer, one.answer.error, "in %.*s %.*s: %.*s", QUOTED(one.argv[0]),
        QUOTED(key), (int)text.size, text.at);
}

/* ---- the record ---- */

/* A bucket is locked only while it is empty, so a migration never overwrites or removes what clients have written. */
static struct plan check_lock(struct call *call, uint16_t database, const struct migration *old)
{
    struct node *node = call->node;
    struct migration committed;
    uint16_t bucket;
    PLAN_TRY(database_find(call, database, &bucket));
    if (old->phase == MIGRATION_NONE) return plan_refuse(ANSWER_WRONG, "no migration has begun");
    if (node_bucket_range(node, bucket) != SHARED_RANGE ||
        node_bucket_settings(node, bucket)->layout.attempt != 0)
        return plan_refusef(call, ANSWER_AGAIN, "bucket %u is not gathered yet", database);
    /* node_bucket_lock() relies on a committed record */
    if (migration_read(node, NODE_COMMITTED, &committed) != OK || committed.stamp != old->stamp)
        return plan_wait(RETRY_ORDER);
    if (search_has_index(call->host, bucket)) {
        return plan_refusef(call, ANSWER_WRONG,
            "bucket %u has a search index, but must be empty; empty it with FLUSHDB", database);
    }
    if (node_count(node, NODE_PENDING, SHARED_RANGE, bucket) == 0) return plan_of(PLAN_PASS);
    PLAN_TRY(plan_wait_if(!node_counted_keys(node, bucket), RETRY_TIME));
    return plan_refusef(call, ANSWER_WRONG, "bucket %u is not empty", database);
}

static void apply(struct call *call, const struct migration *old, struct migration *new)
{
    ASSERT(old->stamp != new->stamp); /* a repeated batch must not run again */
    /* no lock expires with its record */
    ASSERT_IF(new->phase == MIGRATION_NONE, bucket_set_is_empty(&new->locked));
    struct buffer record = {0}, reply = {0};
    for (uint16_t database = 0; database < (uint16_t)DATABASES_MAX; database++) {
        if (bucket_set_has(&new->locked, database) && !bucket_set_has(&old->locked, database) &&
            !call_passes(call, check_lock(call, database, old)))
            return;
    }
    uint64_t ran_ns = call->client->ran_ns;
    bool sound = true;
    struct node_savepoint start = node_txn_savepoint(call->node);
    node_txn_keep_last(call->node);
    for (uint32_t at = FIRST_COMMAND; at < call->argc && sound;) {
        sound = replay(call, &old->locked, &at, &reply) && call_goes_on(call);
        scratch_free(call->host, &start);
    }
    call->client->ran_ns = ran_ns; /* the batch is counted as a whole */
    buffer_deinit(&reply);
    if (!sound) return;
    new->updated_ms = node_now_ms(call->node);
    migration_encode(new, &record);
    if (migration_put(call, SHARED_RANGE, bytes_of_text(MIGRATION_KEY), &record,
            new->phase == MIGRATION_NONE ? new->updated_ms + ENDED_KEEP_MS : 0))
        reply_ok(call);
}

void migration_run_apply(struct call *call)
{
    struct migration old, new;
    uint64_t stamp;
    enum err err = migration_read(call->node, NODE_PENDING, &old);
    if (!bytes_decimal(call->argv[2], UINT64_MAX, &stamp) ||
        !migration_decode(call->argv[3], &new)) {
        reply_syntax_error(call);
    } else if (err != OK) {
        reply_unreadable(call, err);
    } else if (old.stamp == new.stamp) {
        reply_ok(call);
    } else if (old.stamp != stamp) {
        answer_error(&call->answer, ANSWER_FENCED, "another command has taken the migration over");
    } else {
        apply(call, &old, &new);
    }
}
