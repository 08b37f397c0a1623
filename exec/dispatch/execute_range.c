#include <stdio.h>

#include "base/check.h"
#include "cluster/node/buckets/regroup.h"
#include "cluster/node/level.h"
#include "cluster/node/membership/users.h"
#include "cluster/node/read/prefetch.h"
#include "exec/call/disk_wait.h"
#include "exec/call/mode.h"
#include "exec/call/module.h"
#include "exec/call/part_store.h"
#include "exec/dispatch/bucket_request.h"
#include "exec/dispatch/dispatch.h"
#include "exec/dispatch/execute.h"
#include "exec/dispatch/key_counts.h"
#include "exec/dispatch/keyspace.h"
#include "resp/glob.h"

/* What concerns a whole range: its share of KEYS, SCAN, DBSIZE, RANDOMKEY, FLUSHALL and of pages; names of buckets. */

enum { WALK_BYTES = 256 << 10 };

static bool fail_with(struct node_execution *execution, enum err err)
{
    char text[160];
    snprintf(text, sizeof text,
        err == ERR_CORRUPT ? "a stored value met by the scan is damaged: it fails its checksum"
                           : "the keys cannot be read: %s",
        err_text(err));
    return execution_fail(execution, ANSWER_DAMAGED, text);
}

struct walk {
    struct op_host *host;
    struct buffer *reply;
    struct bytes pattern;
    bool typed; /* only keys of this type are wanted: */
    uint8_t type;
    uint32_t visited, count;
    uint64_t work;
    bool is_listed;
};

static bool visit_key(void *ctx, struct bytes key, const struct value *value)
{
    struct walk *walk = ctx;
    walk->visited++;
    bool fits = !walk->typed || value_type(value->flags) == walk->type;
    if (fits && glob_match(walk->pattern, key, false, &walk->work)) {
        codec_put_text(walk->reply, key);
        walk->count++;
        walk->is_listed = true;
    }
    /* two at least: a place cannot be right behind the empty key */
    if (walk->visited < 2) return true;
    return walk->reply->size < WALK_BYTES && walk->work < GLOB_WORK_MAX &&
        (!walk_looks_at_clock(walk->visited, value) || op_in_time(walk->host));
}

/* True: the RPC is evaluated again when the first pages of its walk are in memory. */
static bool defers_walk(struct op_host *host, struct node_execution *execution, uint16_t bucket,
    const struct node_position *position, uint64_t count)
{
    enum { KEYS_AHEAD = 1000 };
    if (execution->late) return false;
    execution->awaits = node_awaits_read(
        node_prefetch_walk(host->node, bucket, position, count < KEYS_AHEAD ? count : KEYS_AHEAD));
    return execution->awaits != 0;
}

static bool answer_keys(struct op_host *host, uint16_t bucket, struct codec_reader *reader,
    struct node_execution *execution)
{
    uint32_t limit = codec_get_u32(reader);
    struct bytes pattern = codec_get_text(reader);
    bool resume = codec_get_u8(reader) != 0;
    struct bytes after = codec_get_text(reader);
    bool typed = !codec_at_end(reader);
    uint8_t type = typed ? codec_get_u8(reader) : 0;
    if (reader->failed || after.size > KEY_SIZE_MAX || limit == 0)
        return execution_malformed(execution);
    if (!op_in_time(host)) return false;
    struct buffer keys = {0};
    struct walk walk = {
        .host = host, .reply = &keys, .pattern = pattern, .typed = typed, .type = type};
    struct node_position position = {.only_range = execution->range};
    if (resume) position = node_position_behind(execution->range, after);
    position.keys_only = true;
    position.is_listed = &walk.is_listed;
    if (typed) position.unwanted_types = type < TYPE_COUNT ? ~(1u << type) : UINT32_MAX;
    if (defers_walk(host, execution, bucket, &position, limit)) return false;
    bool done = false;
    const struct mode_store *store = mode_of(host->node, bucket)->store;
    enum err err = store->walk(host, bucket, &position, limit, &done, visit_key, &walk);
    if (err == OK && keys.failed) err = ERR_NOMEM;
    if (err == OK) {
        struct buffer *reply = execution->reply;
        codec_put_u8(reply, FORWARD_DONE);
        codec_put_u8(reply, done);
        codec_put_text(reply, bytes_of(position.key, done ? 0 : position.key_size));
        codec_put_u32(reply, walk.visited);
        codec_put_u32(reply, walk.count);
        err = buffer_append(reply, keys.at, keys.size);
    }
    buffer_deinit(&keys);
    return err == OK ? true : fail_with(execution, err);
}

bool random_walk_visit(void *ctx, struct bytes key, const struct value *value)
{
    struct random_walk *walk = ctx;
    (void)value;
    ASSERT(!walk->found && key.size <= sizeof walk->key);
    if (walk->skip-- > 0) return true;
    if (key.size > 0) memcpy(walk->key, key.at, key.size);
    walk->key_size = key.size;
    walk->found = true;
    return false;
}

/* Among many keys, the first attempt starts at a random one. The second wraps around. If too many keys have expired
 * meanwhile, the third takes the first key. */
bool random_walk_next(struct random_walk *walk)
{
    enum { STEPS_FROM_RANDOM = 8 }; /* so the keys behind deleted ones share their chance */
    if (walk->found || walk->count == 0 || walk->attempts++ == 3) return false;
    walk->position = (struct node_position){.only_range = walk->only_range, .keys_only = true};
    if (walk->attempts == 3) walk->skip = 0;
    if (walk->attempts > 1) return true;
    bool many = walk->count > RANDOM_STEPS_MAX;
    walk->skip = walk->random % (many ? STEPS_FROM_RANDOM : walk->count);
    if (many) {
        walk->position =
            node_random_position(walk->host->node, walk->only_range, walk->bucket, walk->random);
    }
    return true;
}

static bool answer_random(struct op_host *host, uint16_t bucket, struct node_execution *execution)
{
    const struct mode_store *store = mode_of(host->node, bucket)->store;
    struct random_walk walk = {.host = host,
        .bucket = bucket,
        .only_range = execution->range,
        .count = mode_count_keys(host, execution->range, bucket),
        .random = execution_seed(host, execution)};
    while (random_walk_next(&walk)) {
        if (defers_walk(host, execution, bucket, &walk.position, RANDOM_STEPS_MAX)) return false;
        for (bool done = false; !done && !walk.found;) {
            enum err err = store->walk(
                host, bucket, &walk.position, RANDOM_STEPS_MAX, &done, random_walk_visit, &walk);
            if (err != OK) return fail_with(execution, err);
        }
    }
    codec_put_u8(execution->reply, FORWARD_DONE);
    codec_put_u8(execution->reply, walk.found);
    codec_put_text(execution->reply, bytes_of(walk.key, walk.key_size));
    return true;
}

static bool answer_clear(struct op_host *host, uint16_t bucket, struct node_execution *execution)
{
    struct node *node = host->node;
    uint16_t range = execution->range;
    enum { RECORD_SIZE = 4096 };
    ASSERT(bucket < NODE_BUCKETS_MAX || bucket == ALL_BUCKETS);
    enum err err = node_admit_removal(node, RECORD_SIZE);
    if (err != OK) return execution_refuse(execution, err);
    /* also buckets whose names this node has not heard of yet */
    uint32_t first = bucket == ALL_BUCKETS ? 0 : bucket;
    uint32_t end = bucket == ALL_BUCKETS ? NODE_BUCKETS_MAX : (uint32_t)bucket + 1;
    node_txn_begin(node);
    bool all = bucket == ALL_BUCKETS, room = modules_flushing(host, range, bucket);
    for (uint32_t id = first; id < end && room; id++) {
        if (all && !bucket_has(node, (uint16_t)id, MODE_LISTING)) continue;
        if (op_has_data(node, range, (uint16_t)id)) room = node_clear(node, (uint16_t)id, range);
    }
    if (!room) {
        node_txn_abort(node);
        return execution_fail(
            execution, ANSWER_NO_ROOM, "no space for this write; nothing was changed");
    }
    codec_put_u8(execution->reply, FORWARD_DONE);
    node_remember(node, execution);
    execution->ticket = node_txn_commit(node);
    return true;
}

struct page {
    struct op_host *host;
    uint16_t bucket;
    enum err err;
    struct buffer entries, types, string;
    uint32_t count, bytes;
    bool cut, keys_only;
    bool typed; /* not all are strings */
};

static bool visit_entry(void *ctx, struct bytes key, const struct value *stored)
{
    struct page *page = ctx;
    struct value copy = *stored, *value = &copy;
    ASSERT(!page->cut);
    if (page->keys_only) {
        value->bytes = bytes_of("", 0);
    } else {
        page->err = paged_string_show(page->host, page->bucket, key, value, &page->string);
    }
    if (page->err != OK) return false;
    struct bytes shown = value->flags == TYPE_STRING ? value->bytes : bytes_of("", 0);
    if (page->count > 0 && page->entries.size + shown.size > page->bytes) {
        page->cut = true;
        return false;
    }
    struct forward_entry entry = {
        .key = key, .value = shown, .version = value->version, .expires_ms = value->expires_ms};
    forward_put_entry(&page->entries, &entry);
    codec_put_u8(&page->types, value_shown_type(value->flags));
    page->typed = page->typed || value->flags != TYPE_STRING;
    page->count++;
    return true;
}

static bool answer_page(struct op_host *host, uint16_t bucket, struct codec_reader *reader,
    struct node_execution *execution)
{
    uint32_t limit = codec_get_u32(reader);
    struct page page = {.host = host, .bucket = bucket, .bytes = codec_get_u32(reader)};
    struct bytes prefix = codec_get_text(reader);
    struct bytes after = codec_get_text(reader);
    /* an empty one is the start, unless it is said that the empty key was shown */
    bool resume = (!codec_at_end(reader) && codec_get_u8(reader) != 0) || after.size > 0;
    /* an older version does not read this, and tells the keys that are in the range at the moment */
    bool objects = !codec_at_end(reader) && codec_get_u8(reader) != 0;
    page.keys_only = !codec_at_end(reader) && codec_get_u8(reader) != 0;
    if (reader->failed || limit == 0) return execution_malformed(execution);
    if (!resume) after.at = NULL;
    bool more = false;
    const struct mode *mode = mode_of(host->node, bucket);
    bool homes = objects && bucket < NODE_BUCKETS_MAX && mode_has(mode, MODE_LEADERS);
    uint16_t stored = (uint16_t)(bucket + (homes ? NODE_HOME_BUCKETS : 0));
    struct bytes first = resume ? after : prefix;
    if (first.size <= KEY_SIZE_MAX) {
        struct node_position position = node_position_behind(execution->range, first);
        position.keys_only = page.keys_only;
        if (defers_walk(host, execution, stored, &position, limit)) return false;
    }
    enum err err = mode->store->page(host, execution->range, stored, prefix, after, page.keys_only,
        limit, &more, visit_entry, &page);
    if (err == OK) err = page.err;
    if (err == OK && page.typed) err = buffer_append(&page.entries, page.types.at, page.types.size);
    if (err == OK && (page.entries.failed || page.types.failed)) err = ERR_NOMEM;
    ASSERT(page.count <= limit);
    if (err == OK) {
        codec_put_u8(execution->reply, FORWARD_DONE);
        codec_put_u8(execution->reply, more || page.cut);
        codec_put_u32(execution->reply, page.count);
        err = buffer_append(execution->reply, page.entries.at, page.entries.size);
    }
    buffer_deinit(&page.entries);
    buffer_deinit(&page.types);
    buffer_deinit(&page.string);
    return err == OK ? true : fail_with(execution, err);
}

/* Returns false. The RPCs that free ids must not queue behind one that waits for an id. */
static bool wait_for_buckets(const struct node *node, struct node_execution *execution)
{
    if (node_lacks_ids(node)) execution->awaits = NODE_AWAITS_ID;
    return false;
}

static bool answer_bucket(
    struct op_host *host, struct codec_reader *reader, struct node_execution *execution)
{
    enum { RECORD_SIZE = 512 };
    struct node *node = host->node;
    enum bucket_ask what = (enum bucket_ask)codec_get_u8(reader);
    struct bytes name = codec_get_text(reader);
    struct bucket_settings settings = {0};
    if (what == BUCKET_CREATE || what == BUCKET_MAKE) {
        settings.mode = codec_get_u8(reader);
        settings.policy = codec_get_u8(reader);
        settings.tree = codec_get_u8(reader);
        settings.together = !codec_at_end(reader) && codec_get_u8(reader) != 0;
        if (!codec_at_end(reader) && !quota_decode(codec_get_text(reader), &settings.quota))
            reader->failed = true;
    }
    uint16_t bucket = 0;
    if (reader->failed || execution->range != META_RANGE || what > BUCKET_DROP)
        return execution_malformed(execution);
    enum err err = node_bucket_find_current(node, name, &bucket);
    if (err == ERR_AGAIN) return wait_for_buckets(node, execution);
    bool finds = what == BUCKET_FIND || what == BUCKET_MAKE;
    if (finds && (err == OK || (err == ERR_NOT_FOUND && what == BUCKET_FIND))) {
        execution->ticket = node_read_ticket(node, META_RANGE, NODE_PENDING);
        codec_put_u8(execution->reply, FORWARD_DONE);
        codec_put_u16(execution->reply, err == OK ? bucket : BUCKET_ABSENT);
        codec_put_u64(execution->reply, node_table_version(node));
        codec_put_u64(execution->reply, buckets_made(node));
        codec_put_u8(execution->reply, err == OK && node_bucket_range(node, bucket) != 0);
        codec_put_u64(execution->reply, node_users_version(node));
        return true;
    }
    err = (what == BUCKET_DROP ? node_admit_removal : node_admit)(node, RECORD_SIZE);
    if (err != OK) return execution_refuse(execution, err);
    node_txn_begin(node);
    if (what == BUCKET_DROP)
        err = node_bucket_find(node, name, &bucket);
    else
        err = node_bucket_create(node, name, &settings, &bucket);
    if (err == OK && what == BUCKET_DROP) err = node_bucket_drop(node, bucket);
    if (err != OK) {
        char text[160];
        node_txn_abort(node);
        if (err == ERR_AGAIN) return wait_for_buckets(node, execution);
        if (err == ERR_EXISTS)
            snprintf(text, sizeof text, BUCKET_EXISTS);
        else if (err == ERR_NOT_FOUND)
            snprintf(text, sizeof text, BUCKET_NOT_THERE);
        else if (err == ERR_FULL && node_level(node) < LEVEL_NUMBERS)
            snprintf(text, sizeof text,
                "no id is left for another bucket until all nodes run the new version");
        else if (err == ERR_FULL)
            snprintf(text, sizeof text, "too many buckets: %d at most", NODE_BUCKETS_MAX);
        else
            snprintf(text, sizeof text, "the bucket cannot be changed: %s", err_text(err));
        return execution_fail(execution, ANSWER_WRONG, text);
    }
    ASSERT(bucket >= NODE_BUCKETS_NUMBERED && bucket < NODE_BUCKETS_MAX);
    codec_put_u8(execution->reply, FORWARD_DONE);
    codec_put_u16(execution->reply, bucket);
    node_remember(node, execution);
    execution->ticket = node_txn_commit(node);
    if (execution->ticket == 0)
        execution->ticket = node_read_ticket(node, META_RANGE, NODE_PENDING);
    return true;
}

static enum err begin_emptying(struct op_host *host, uint16_t range, uint16_t first, uint16_t last)
{
    enum { RECORD_SIZE = 4096 };
    TRY(node_admit_removal(host->node, RECORD_SIZE));
    node_txn_begin(host->node);
    for (uint16_t id = first; id <= last; id++) {
        if (bucket_has(host->node, id, MODE_LEADERS) || modules_emptying(host, range, id)) continue;
        node_txn_abort(host->node);
        return ERR_FULL;
    }
    (void)node_txn_commit(host->node);
    return OK;
}

/* FLUSHDB and FLUSHALL: deletes the keys without leaders one by one, and then all others in one transaction. */
static bool clear_range(struct op_host *host, uint16_t bucket, struct codec_reader *reader,
    struct node_execution *execution)
{
    struct node *node = host->node;
    bool all = bucket == ALL_BUCKETS, done;
    const struct mode *mode = all ? mode_any_leaderless(node) : mode_of(node, bucket);
    const struct mode_coordinator *coordinator = mode == NULL ? NULL : mode->coordinator;
    /* an older version sends no id and would not ask again, so its FLUSHALL skips buckets without leaders */
    uint64_t id = codec_at_end(reader) ? 0 : codec_get_u64(reader);
    uint64_t made = codec_at_end(reader) ? 0 : codec_get_u64(reader);
    bool begun = !codec_at_end(reader) && codec_get_u8(reader) != 0;
    begun = begun || execution->resent; /* the reply that said so may have been lost */
    if (all && buckets_made(node) < made) return false;
    if (!all && coordinator != NULL && id == 0) {
        return execution_fail(execution, ANSWER_NOT_IN_MODE,
            "a bucket without leaders cannot be emptied at once: drop it");
    }
    uint16_t first = all ? NODE_BUCKETS_NUMBERED : bucket;
    uint16_t last = all ? (uint16_t)(node_bucket_count(node) - 1) : bucket;
    if (id != 0 && coordinator != NULL) {
        enum err err = begun ? OK : begin_emptying(host, execution->range, first, last);
        if (err != OK) return execution_refuse(execution, err);
        if (!coordinator->clear(host, execution, id, begun, first, last, &done)) return done;
    }
    if (!answer_clear(host, bucket, execution)) return false;
    if (coordinator != NULL) coordinator->cleared(host, execution, id);
    modules_flushed(host);
    if (execution->ticket == 0)
        execution->ticket = node_read_ticket(node, execution->range, NODE_PENDING);
    return true;
}

/* Only INFO asks for the counts of all buckets. */
static bool has_counts(struct node *node, enum forward_kind kind, uint16_t bucket)
{
    if (kind == FORWARD_COUNT && bucket != ALL_BUCKETS) return node_counted_keys(node, bucket);
    return (kind != FORWARD_COUNT && kind != FORWARD_RANDOM) || node_counted_roughly(node);
}

bool op_execute_range(struct op_host *host, enum forward_kind kind, struct codec_reader *reader,
    struct node_execution *execution)
{
    struct node *node = host->node;
    bool done = true;
    if (kind == FORWARD_BUCKET) return answer_bucket(host, reader, execution);
    uint16_t bucket = codec_get_u16(reader);
    if (reader->failed || (bucket >= NODE_BUCKETS_MAX && bucket != ALL_BUCKETS))
        return execution_malformed(execution);
    enum node_bucket_state state = node_bucket_state(node, bucket, execution->generation);
    /* who has not heard of a bucket would leave its keys */
    if (bucket == ALL_BUCKETS && execution->generation > node_bucket_generation(node))
        state = NODE_BUCKET_UNHEARD;
    if (state == NODE_BUCKET_UNHEARD) return false;
    if (state == NODE_BUCKET_GONE) return execution_fail(execution, ANSWER_WRONG, BUCKET_GONE_TEXT);
    if (bucket != ALL_BUCKETS || kind == FORWARD_CLEAR) {
        struct plan plan = dispatch_check_layout(node, execution, bucket);
        /* once SHARED_RANGE has accepted a FLUSHALL, a new lock must not stop it halfway */
        if (plan.action == PLAN_PASS && (bucket != ALL_BUCKETS || execution->range == SHARED_RANGE))
            plan = plan_for_lock(node, bucket, kind == FORWARD_CLEAR);
        if (plan.action == PLAN_PASS)
            plan = plan_for_restore(host, execution->range, bucket, kind == FORWARD_CLEAR);
        if (plan.action == PLAN_WAIT) return false;
        if (plan.action == PLAN_REFUSE) return execution_fail(execution, plan.error, plan.text);
    }
    if (!has_counts(node, kind, bucket)) return false;
    if (kind == FORWARD_CLEAR) return clear_range(host, bucket, reader, execution);
    const struct mode *mode = mode_of(node, bucket);
    bool merges = mode_has(mode, MODE_MERGES);
    if (mode->coordinator != NULL && !mode->coordinator->sync(host, execution, !merges, &done))
        return done;
    enum node_view view = NODE_COMMITTED;
    switch (kind) {
    case FORWARD_COUNT:
        if (bucket == ALL_BUCKETS) {
            done = key_counts_reply(host, execution->range, execution->reply);
            break;
        }
        codec_put_u8(execution->reply, FORWARD_DONE);
        if (!codec_at_end(reader) && mode_has(mode, MODE_LEADERS)) view = NODE_PENDING;
        codec_put_u64(execution->reply, mode->store->count(host, view, execution->range, bucket));
        break;
    case FORWARD_KEYS:
        done = answer_keys(host, bucket, reader, execution);
        break;
    case FORWARD_RANDOM:
        done = answer_random(host, bucket, execution);
        break;
    case FORWARD_PAGE:
        done = answer_page(host, bucket, reader, execution);
        break;
    default:
        UNREACHABLE();
    }
    /* what merges is each copy's own */
    if (done && !merges) execution->ticket = node_read_ticket(node, execution->range, view);
    return done;
}
