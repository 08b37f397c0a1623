#include "modules/restore/fill.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "cluster/node/level.h"
#include "modules/leaderless/leaderless.h"
#include "modules/restore/fill_internal.h"

/* The side that asks. A filling begins with a look at all ranges, so that a cluster with keys is refused before
 * anything is written, and a filling that was broken off is known again: by any range that has keys. If none has, or
 * some range has forgotten it, somebody has cleared the cluster or a part of it, and it starts from its beginning.
 *
 * What is for buckets without leaders no range can write in a transaction. Its range is asked all the same whether the
 * filling goes on, and then this node writes it. So it does with keys of directory buckets to which a client has had
 * the right meanwhile: these have moved, and their range says which they are. */

/* The entries of one range, in the form of struct forward_entry with their bucket. */
struct part {
    struct buffer entries;
    uint32_t count;
    bool records; /* there are some of this range, too */
    bool has_gathered; /* some bucket is together in this range */
};

struct fill {
    struct fill_request request;
    uint8_t id[FILL_ID_MAX];
    enum fill_step step, wanted; /* the running one, and that of fill_start() */
    bool is_repeated;
    struct answer_failure refusal; /* that FILL_CANCEL follows */
    bool keys; /* some range has keys */
    bool foreign; /* some range has keys that are not of this filling */
    bool
        forgotten; /* some range knows nothing of it: it has not begun there, or was cleared since */
    bool unfinished; /* some range that has keys does not know of the end */
    uint64_t done;
    size_t bytes;
    struct scatter scatter;
    struct fill_found found;
    struct fill_direct direct;
    uint32_t ranges;
    struct part parts[]; /* by range */
};

static struct fill *fill_of(const struct scatter *scatter)
{
    return CONTAINER_OF(scatter, struct fill, scatter);
}

struct fill *fill_new(const struct fill_request *request)
{
    uint32_t ranges = node_ranges(request->host->node);
    struct fill *fill = calloc(1, sizeof *fill + (ranges + 1) * sizeof fill->parts[0]);
    if (fill == NULL) return NULL;
    ASSERT(request->id.size > 0 && request->id.size <= FILL_ID_MAX);
    fill->request = *request;
    memcpy(fill->id, request->id.at, request->id.size);
    fill->request.id.at = fill->id;
    fill->ranges = ranges;
    fill->bytes = sizeof *fill + (ranges + 1) * sizeof fill->parts[0];
    fill->direct = (struct fill_direct){.host = request->host, .found = &fill->found};
    fill->found.node = request->host->node;
    for (uint16_t bucket = 0; bucket < node_bucket_count(request->host->node); bucket++)
        fill->parts[node_bucket_range(request->host->node, bucket)].has_gathered = true;
    return fill;
}

void fill_free(struct fill *fill)
{
    if (fill == NULL) return;
    scatter_cancel(&fill->scatter);
    for (uint32_t range = 0; range <= fill->ranges; range++)
        buffer_deinit(&fill->parts[range].entries);
    fill_direct_deinit(&fill->direct);
    free(fill);
}

size_t fill_bytes(const struct fill *fill)
{
    return fill == NULL ? 0 : fill->bytes;
}

/* ---- what became of entries ---- */

const char *fill_bucket_name(const struct node *node, uint16_t bucket)
{
    if (node_is_of_collections(bucket)) bucket = stored_decode(bucket).owner;
    const char *name = bucket < NODE_BUCKETS_MAX ? node_bucket_name(node, bucket) : NULL;
    return name != NULL ? name : bucket < NODE_BUCKETS_MAX ? "(dropped)" : "(hidden)";
}

void fill_note(struct fill_found *found, uint16_t bucket, struct bytes key, enum fill_fate fate)
{
    if (bucket < NODE_BUCKETS_MAX && found->keys > 0) found->keys--;
    if (fate == FILL_EXPIRED || found->wrong++ > 0) return;
    if (node_is_of_collections(bucket)) key = bytes_of_text("(a page of a collection)");
    snprintf(found->first, sizeof found->first, "'%.*s' of bucket %s %s",
        key.size < 64 ? (int)key.size : 64, (const char *)key.at,
        fill_bucket_name(found->node, bucket),
        fate == FILL_MISSING ? "is not there" : "has another value");
}

/* ---- entries ---- */

static enum err add(
    struct fill *fill, uint16_t range, uint16_t bucket, struct bytes key, const struct value *value)
{
    struct part *part = &fill->parts[range];
    ASSERT(range >= 1 && range <= fill->ranges);
    struct forward_entry entry = {.key = key,
        .value = value->bytes,
        .version = value->flags,
        .expires_ms = value->expires_ms};
    size_t before = part->entries.capacity;
    codec_put_u16(&part->entries, bucket);
    forward_put_entry(&part->entries, &entry);
    if (part->entries.failed) return ERR_NOMEM;
    part->count++;
    fill->bytes += part->entries.capacity - before;
    return OK;
}

/* A range remembers its clients, and the keys that they wrote may be in any of those that it is here, or in
 * that of a bucket which is together. */
static enum err add_client(struct fill *fill, struct bytes key, const struct value *value)
{
    uint32_t here = fill->ranges, there = fill->request.ranges;
    uint8_t at[KEY_SIZE_MAX];
    struct bytes client;
    char front = once_front(key, &client);
    if (front == '\0') return ERR_CORRUPT;
    uint32_t count = there == 0 || here <= there ? 1 : here / there;
    uint32_t first =
        (node_range_of(fill->request.host->node, ONCE_BUCKET, key) - 1u) / count * count + 1;
    for (uint32_t range = 1; range <= here; range++) {
        if ((range < first || range >= first + count) && !fill->parts[range].has_gathered) continue;
        size_t size = once_key(fill->request.host, (uint16_t)range, front, client, at);
        TRY(add(fill, (uint16_t)range, ONCE_BUCKET, bytes_of(at, size), value));
    }
    return OK;
}

static enum err add_job(struct fill *fill, struct bytes id, const struct value *value)
{
    uint8_t at[KEY_SIZE_MAX];
    struct op_host *host = fill->request.host;
    struct bytes here = job_id_here(host, id, value->bytes, at), record = value->bytes;
    struct buffer renewed = {0};
    struct value waiting = *value;
    uint32_t generation;
    if (!job_take_generation(&record, &generation)) return ERR_CORRUPT;
    enum err err = job_put_record(&renewed, record, node_bucket_generation(host->node));
    waiting.bytes = buffer_view(&renewed);
    if (err == OK)
        err = add(fill, node_range_of(host->node, JOB_WAITING_BUCKET, here), JOB_WAITING_BUCKET,
            here, &waiting);
    buffer_deinit(&renewed);
    return err;
}

/* A large value, a part or a chore: each begins with its slot, which has to be that of its key here. */
static enum err add_slotted(
    struct fill *fill, uint16_t bucket, struct bytes key, const struct value *value)
{
    const struct node *node = fill->request.host->node;
    uint16_t owner = stored_decode(bucket).owner;
    const struct bucket_settings *settings = node_bucket_settings(node, owner);
    bool hidden = bucket >= NODE_BUCKETS_MAX, large = (value->flags & VALUE_LARGE) != 0;
    if ((hidden && key.size < VALUE_ID_SIZE) || (large && value->bytes.size < VALUE_ID_SIZE))
        return ERR_CORRUPT;
    if (!bucket_has(node, owner, MODE_PAGES)) return ERR_MISMATCH;
    uint16_t range = node_bucket_range(node, owner);
    if (range == 0) {
        if (large && load_u16_be(value->bytes.at) != node_slot_of(node, bucket, key))
            return ERR_CORRUPT;
        return add(fill, node_range_of(node, bucket, key), bucket, key, value);
    }
    struct buffer header = {0};
    struct value moved = *value;
    uint8_t at[KEY_SIZE_MAX];
    if (hidden) {
        memcpy(at, key.at, key.size);
        key.at = at;
        /* the chore for fields that expire has a slot, but no id */
        if (key.size > VALUE_ID_SIZE) node_move_id(at, settings->slot);
        store_u16_be(at, settings->slot);
    }
    if (large) {
        TRY(buffer_append(&header, value->bytes.at, value->bytes.size));
        node_move_id(header.at, settings->slot);
        moved.bytes = buffer_view(&header);
    }
    enum err err = add(fill, range, bucket, key, &moved);
    buffer_deinit(&header);
    return err;
}

static bool is_type(uint16_t bucket, uint8_t flags)
{
    if (!value_is_collection(flags))
        return flags == TYPE_STRING || (flags == TYPE_RECORD && bucket < NODE_BUCKETS_MAX);
    return bucket < NODE_BUCKETS_MAX || stored_decode(bucket).kind == NODE_CHORE_BUCKETS;
}

enum err fill_add(struct fill *fill, uint16_t bucket, struct bytes key, const struct value *value)
{
    const struct node *node = fill->request.host->node;
    bool was_gathered = bucket >= FILL_GATHERED;
    bucket %= FILL_GATHERED;
    if (!fill_takes(bucket) || !is_type(bucket, value->flags)) return ERR_CORRUPT;
    uint16_t owner = stored_decode(bucket).owner;
    uint16_t range = node_range_of(node, bucket, key);
    char number[24];
    struct value shown = *value;
    const struct mode *mode = mode_of(node, bucket);
    ASSERT(fill->step == 0);
    if (key.size > mode->key_max || key.size > node_key_max(node)) return ERR_UNSUPPORTED;
    if (bucket == ONCE_BUCKET) return add_client(fill, key, value);
    if (bucket == JOB_WAITING_BUCKET) return add_job(fill, key, value);
    bool slotted = node_is_of_collections(bucket),
         typed = fill_is_of_collections(bucket, value->flags);
    if (bucket >= NODE_BUCKETS_MAX && !slotted) return add(fill, range, bucket, key, value);
    if (node_bucket_name(node, owner) == NULL) return ERR_AGAIN;
    if (was_gathered && node_bucket_range(node, owner) == 0)
        return node_bucket_settings(node, owner)->layout.attempt != 0 ? ERR_BUSY : ERR_CLOSED;
    if (typed &&
        (node_level(node) < LEVEL_COLLECTIONS ||
            node_level(node) < value_type_row(value->flags)->level))
        return ERR_UNSUPPORTED;
    if (node_needs_large(bucket, value) && node_level(node) < LEVEL_LARGE) return ERR_UNSUPPORTED;
    fill->found.keys += !slotted;
    if (slotted || (value->flags & VALUE_LARGE) != 0) return add_slotted(fill, bucket, key, value);
    if (typed)
        return mode_has(mode, MODE_COLLECTIONS) ? add(fill, range, bucket, key, value)
                                                : ERR_MISMATCH;
    if (!mode_has(mode, MODE_LEADERS)) {
        fill->parts[range].records = true;
        fill->bytes += key.size + value->bytes.size;
        return fill_direct_add_leaderless(&fill->direct, bucket, key, value);
    }
    if (value->flags == TYPE_RECORD &&
        !leaderless_value(value->bytes, node_now_ms(node), number, &shown)) {
        fill_note(&fill->found, bucket, key, FILL_EXPIRED);
        return OK;
    }
    return shown.flags == TYPE_SET ? ERR_MISMATCH : add(fill, range, bucket, key, &shown);
}

/* ---- asking the ranges ---- */

static bool has_entries(enum fill_step step)
{
    return step == FILL_PUT || step == FILL_CHECK;
}

static bool wanted(const struct scatter *scatter, uint16_t range)
{
    const struct fill *fill = fill_of(scatter);
    const struct part *part = &fill->parts[range];
    return !has_entries(fill->step) || part->count > 0 || part->records;
}

static void ask(struct scatter_slot *slot, struct buffer *body)
{
    struct fill *fill = fill_of(slot->scatter);
    struct part *part = &fill->parts[slot->range];
    forward_put_head(body, FORWARD_FILL);
    codec_put_u8(body, (uint8_t)fill->step);
    codec_put_text(body, fill->request.id);
    codec_put_u64(body, fill->step == FILL_BEGIN ? fill->done : fill->request.done);
    if (fill->step == FILL_BEGIN) {
        codec_put_u64(body, (uint64_t)fill->request.time_ms);
        codec_put_u64(body, fill->request.epoch);
        codec_put_u8(body, fill->request.locks);
    }
    if (!has_entries(fill->step)) return;
    codec_put_u32(body, part->count);
    codec_put_bytes(body, buffer_view(&part->entries));
}

static void take_look(struct fill *fill, struct codec_reader *reader)
{
    bool keys = codec_get_u8(reader) != 0;
    bool own = codec_get_u8(reader) != 0;
    bool ended = codec_get_u8(reader) != 0;
    uint64_t done = codec_get_u64(reader);
    fill->forgotten = fill->forgotten || !own;
    if (keys) {
        fill->keys = true;
        fill->foreign = fill->foreign || !own;
        fill->unfinished = fill->unfinished || !ended;
    }
    if (own && !ended) fill->unfinished = true; /* an empty range may still have its lock */
    if (own && done > fill->done) fill->done = done;
}

/* The range names those of its entries of which there is something to say, in their order. */
static void take_fates(struct fill *fill, struct part *part, struct codec_reader *reader)
{
    struct codec_reader entries = {.rest = buffer_view(&part->entries)};
    struct forward_entry entry;
    uint16_t bucket = 0;
    uint32_t at = 0;
    for (uint32_t left = codec_get_u32(reader); left > 0 && !reader->failed; left--) {
        uint32_t index = codec_get_u32(reader);
        enum fill_fate fate = (enum fill_fate)codec_get_u8(reader);
        if (index < at || index >= part->count) reader->failed = true;
        for (; at <= index && !reader->failed; at++) {
            bucket = codec_get_u16(&entries);
            forward_get_entry(&entries, &entry);
        }
        if (reader->failed) return;
        struct value value = fill_value_of(&entry);
        if (fate != FILL_ELSEWHERE)
            fill_note(&fill->found, bucket, entry.key, fate);
        else if (fill_direct_add(&fill->direct, bucket, entry.key, &value) != OK)
            reader->failed = true;
    }
}

static bool take(struct scatter_slot *slot, struct codec_reader *reader)
{
    struct fill *fill = fill_of(slot->scatter);
    struct part *part = &fill->parts[slot->range];
    if (fill->step == FILL_LOOK) take_look(fill, reader);
    /* a node of an older version has nothing to say */
    if (has_entries(fill->step) && !codec_at_end(reader)) take_fates(fill, part, reader);
    if (has_entries(fill->step)) buffer_deinit(&part->entries);
    return true;
}

static void on_done(struct scatter *scatter, const struct answer_failure *failure);

static enum err run(struct fill *fill, enum fill_step step)
{
    ASSERT(fill->scatter.running == 0);
    fill->step = step;
    /* not as what writes: a range may be asked twice, and what one of them says is told as it is */
    fill->scatter = (struct scatter){.host = fill->request.host,
        .first = 1,
        .last = (uint16_t)fill->ranges,
        .wanted = wanted,
        .ask = ask,
        .take = take,
        .done = on_done};
    return scatter_start(&fill->scatter);
}

/* Every range has said what it has: NULL if the filling may begin or go on. */
static const char *judge(struct fill *fill)
{
    ASSERT_IF(fill->foreign, fill->keys && fill->forgotten);
    /* whatever was there was cleared, or a part of it */
    if (!fill->keys) fill->done = 0;
    if (fill->forgotten) fill->done = 0;
    if (node_level(fill->request.host->node) < fill->request.level)
        return "the backup has what older versions cannot store, and some nodes run one: upgrade "
               "them first";
    if (fill_scope(fill->request.id) != NODE_ALL_BUCKETS &&
        (fill->foreign || (fill->keys && !fill->unfinished)))
        return FILL_BUCKET_HOLDS_KEYS;
    if (fill->foreign) return FILL_HOLDS_KEYS;
    if (fill->keys && !fill->unfinished)
        return "the cluster holds keys: the same backup was restored into it before";
    return NULL;
}

/* ---- the end of a step ---- */

static void answer(struct fill *fill, const struct answer_failure *failure)
{
    struct fill_found *found = &fill->found;
    ASSERT(fill->scatter.running == 0 && fill->direct.running == 0);
    struct answer_failure wrong = {.error = ANSWER_WRONG};
    if (failure == NULL && found->wrong > 0) {
        char more[64] = "";
        if (found->wrong > 1)
            snprintf(
                more, sizeof more, ", and %llu more differ", (unsigned long long)found->wrong - 1);
        snprintf(wrong.text, sizeof wrong.text, "%.100s%.60s; has a client written there?",
            found->first, more);
        failure = &wrong;
    }
    fill->request.answered(fill->request.ctx, failure,
        &(struct fill_answer){
            .done = fill->done, .keys = fill->step == FILL_CHECK ? found->keys : 0});
}

static void on_direct_done(struct fill_direct *direct)
{
    struct fill *fill = CONTAINER_OF(direct, struct fill, direct);
    ASSERT(has_entries(fill->step));
    answer(fill, direct->failure.error != ANSWER_SOUND ? &direct->failure : NULL);
}

/* Starts what must follow a change of the lock, if anything does. A step that has succeeded is repeated, which tells
 * the followers that it is committed. */
static bool follows_up_lock(struct fill *fill, const struct answer_failure *failure)
{
    if (!fill->request.locks || fill->is_repeated ||
        (fill->step != FILL_BEGIN && fill->step != FILL_END))
        return false;
    fill->is_repeated = failure == NULL;
    if (failure == NULL) return run(fill, fill->step) == OK;
    fill->refusal = *failure;
    return fill->step == FILL_BEGIN && failure->error == ANSWER_WRONG && !fill->keys &&
        run(fill, FILL_CANCEL) == OK;
}

static void on_done(struct scatter *scatter, const struct answer_failure *failure)
{
    struct fill *fill = fill_of(scatter);
    struct answer_failure refusal;
    if (follows_up_lock(fill, failure)) return;
    if (failure == NULL && fill->step == FILL_CANCEL) failure = &fill->refusal;
    if (failure == NULL && has_entries(fill->step)) {
        fill_direct_run(&fill->direct);
        return;
    }
    if (failure != NULL && failure->error == ANSWER_UNAVAILABLE) {
        refusal =
            answer_failure_of(ANSWER_UNAVAILABLE, "not every range can be reached; send it again");
        failure = &refusal;
    }
    if (failure == NULL && node_level(fill->request.host->node) < LEVEL_RESTORE) {
        refusal = answer_failure_of(ANSWER_UNAVAILABLE, /* or this node has only just joined */
            "some nodes run an older version, so nothing can be restored yet: upgrade them first");
        failure = &refusal;
    }
    if (failure == NULL && fill->step == FILL_LOOK) {
        const char *why = judge(fill);
        if (why == NULL && fill->wanted == FILL_LOOK) {
            answer(fill, NULL);
            return;
        }
        if (why == NULL && run(fill, FILL_BEGIN) == OK) return;
        refusal = why == NULL ? answer_failure_of(ANSWER_FAILED, "out of memory")
                              : answer_failure_of(ANSWER_WRONG, why);
        failure = &refusal;
    }
    answer(fill, failure);
}

enum err fill_start(struct fill *fill, enum fill_step step)
{
    size_t entries = fill->direct.entries.count;
    ASSERT(fill->scatter.running == 0 && fill->step == 0);
    fill->wanted = step;
    fill->direct.done = on_direct_done;
    fill->direct.checks = step == FILL_CHECK;
    for (uint32_t range = 1; range <= fill->ranges; range++)
        entries += fill->parts[range].count;
    if (has_entries(step) && entries == 0) return ERR_NOT_FOUND;
    return run(fill, step == FILL_BEGIN ? FILL_LOOK : step);
}
