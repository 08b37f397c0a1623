#include "modules/changefeed/changes.h"

#include "base/check.h"
#include "cluster/node/backup/past.h"
#include "cluster/node/backup/whole_values.h"
#include "cluster/node/buckets/regroup.h"
#include "cluster/node/level.h"
#include "exec/call/mode.h"
#include "exec/call/module.h"
#include "exec/call/part_store.h"
#include "exec/dispatch/execute.h"

enum { LOOKED_AT_MAX = 1 << 16 }; /* entries and effects for one reply */

struct collecting {
    struct op_host *host;
    uint16_t range;
    struct buffer string;
    const struct changes_request *request;
    struct changes_reply reply;
    struct buffer *out;
    uint32_t looked_at;
};

bool changes_note_flush(struct op_host *host, uint16_t range, uint16_t bucket)
{
    struct node *node = host->node;
    /* the removal of a bucket's keys is its own record */
    if (node_level(node) < LEVEL_PROGRAMS || !bucket_has(node, bucket, MODE_LEADERS) ||
        (bucket != ALL_BUCKETS && op_has_data(node, range, bucket)))
        return true;
    return node_clear(node, bucket == ALL_BUCKETS ? FLUSH_ALL_BUCKET : bucket, range);
}

/* False: it is none, or not one that is asked for. */
static bool change_of(
    const struct changes_request *request, const struct effect *effect, struct change *change)
{
    bool all = effect->bucket == FLUSH_ALL_BUCKET;
    /* an entry that is not staged has only live records, under whichever numbers these had then */
    struct stored_bucket stored = stored_decode(effect->bucket);
    if (stored.kind != NODE_KEY_BUCKETS && !all) return false;
    bool is_patch = effect->kind == EFFECT_PATCH_KEY;
    change->kind = effect->kind == EFFECT_PUT || is_patch ? CHANGE_PUT
        : effect->kind == EFFECT_DELETE                   ? CHANGE_DELETE
                                                          : CHANGE_CLEAR;
    change->type = change->kind == CHANGE_PUT ? value_shown_type(effect->flags) : 0;
    if (is_patch && change->type == TYPE_STRING)
        change->type = PAGED_STRING; /* the log lacks its value, too */
    change->bucket = all ? CHANGE_ALL_BUCKETS : stored.owner;
    change->key = effect->key;
    bool has_value = request->values && !is_patch && value_type(effect->flags) == TYPE_STRING;
    change->value = bytes_of(effect->value.at, has_value ? effect->value.size : 0);
    return request->bucket == CHANGE_ALL_BUCKETS ||
        change_concerns(change, request->bucket, request->prefix);
}

/* The tail asks for the changes of all keys, but needs the values only of those that some feed has marked. */
static bool is_value_wanted(const struct collecting *collecting, const struct change *change)
{
    struct node *node = collecting->host->node;
    return collecting->request->values &&
        (collecting->request->bucket != CHANGE_ALL_BUCKETS ||
            node_level(node) < LEVEL_FEED_VALUES ||
            node_is_watched(node, collecting->range, change->bucket, change->key));
}

/* Without a copy, the log has only the bytes that a write has changed. The store has the value while it is current. */
static void put_change(struct collecting *collecting, struct change change)
{
    struct node *node = collecting->host->node;
    struct value value;
    if (change.type == PAGED_STRING && node_bucket_settings(node, change.bucket) != NULL &&
        node_range_of(node, change.bucket, change.key) == collecting->range &&
        is_value_wanted(collecting, &change) &&
        node_get_in(node, NODE_COMMITTED, collecting->range, change.bucket, change.key, &value) ==
            OK &&
        value.version ==
            node_bucket_settings(node, change.bucket)->layout.version_base + change.place.index &&
        (value.flags != PAGED_STRING ||
            paged_string_show(
                collecting->host, change.bucket, change.key, &value, &collecting->string) == OK) &&
        value.flags == TYPE_STRING) {
        change.type = TYPE_STRING;
        change.value = value.bytes;
    }
    change_put(collecting->out, &change);
}

/* A change is written when it is known whether it is the entry's last. */
static bool take_entry(void *ctx, const struct past_entry *entry)
{
    struct collecting *collecting = ctx;
    struct place *to = &collecting->reply.to;
    struct change change = {.place.index = entry->index, .author = entry->author}, before = {0};
    struct bytes rest = effects_are_staged(entry->effects) ? bytes_of("", 0) : entry->effects;
    struct effect effect, previous = {0};
    bool flushes_all = false;
    ASSERT(entry->index == to->index);
    if (entry->time_ms != 0) collecting->reply.time_ms = entry->time_ms;
    /* what was applied can be read */
    for (; !flushes_all && effect_next(&rest, &effect) == OK; change.place.effect++) {
        flushes_all = effect.bucket == FLUSH_ALL_BUCKET; /* the rest is how that is done */
        if (previous.bucket == FEED_COPY_BUCKET) {
            ASSERT(effect.flags == PAGED_STRING);
            effect.flags = TYPE_STRING;
            effect.value = previous.value;
        }
        previous = effect;
        if (change.place.effect < to->effect || !change_of(collecting->request, &effect, &change))
            continue;
        if (before.kind != 0) put_change(collecting, before);
        *to = change.place;
        if (collecting->out->size >= CHANGES_REPLY_BYTES) return false;
        before = change;
    }
    before.ends_entry = true;
    if (before.kind != 0) put_change(collecting, before);
    *to = (struct place){.index = entry->index + 1};
    collecting->looked_at += change.place.effect + 1;
    return entry->index < collecting->request->last &&
        collecting->out->size < CHANGES_REPLY_BYTES && collecting->looked_at < LOOKED_AT_MAX;
}

struct changes_reply changes_collect(
    struct op_host *host, uint16_t range, const struct changes_request *request, struct buffer *out)
{
    struct node *node = host->node;
    uint64_t applied = node_applied(node, range);
    uint64_t last = request->last < applied ? request->last : applied;
    struct place from = request->from.index != 0 ? request->from : (struct place){applied + 1, 0};
    struct collecting collecting = {.host = host,
        .range = range,
        .request = request,
        .reply = {.table = node_table_version(node), .from = from, .to = from},
        .out = out};
    static const uint8_t head[1 + CHANGES_REPLY_HEAD] = {FORWARD_DONE};
    ASSERT(out->size == 0);
    enum err err = buffer_append(out, head, sizeof head);
    if (err == OK && from.index <= last)
        err = node_past(node, range, from.index, false, take_entry, &collecting);
    if (err == ERR_AGAIN && op_in_time(host))
        err = node_past(node, range, from.index, true, take_entry, &collecting);
    buffer_deinit(&collecting.string);
    if (err == ERR_NOMEM) out->failed = true;
    struct changes_reply *reply = &collecting.reply;
    reply->found = err == ERR_GAP ? CHANGES_GONE
        : reply->to.index > last  ? CHANGES_ALL
                                  : CHANGES_SOME;
    if (out->failed) return *reply;
    changes_put_reply(out->at + 1, reply);
    reply->changes = bytes_skip(buffer_view(out), sizeof head);
    return *reply;
}

bool changes_mark(struct node *node, uint16_t range, struct bytes marks)
{
    bool are_committed = true;
    for (struct codec_reader in = {.rest = marks}; in.rest.size > 0;) {
        uint16_t bucket = codec_get_u16(&in);
        struct bytes prefix = codec_get_text(&in);
        if (in.failed || bucket >= NODE_BUCKETS_MAX) break;
        are_committed = node_mark_prefix(node, range, bucket, prefix) && are_committed;
    }
    return are_committed;
}

bool changes_execute(
    struct op_host *host, struct codec_reader *reader, struct node_execution *execution)
{
    struct changes_request request;
    uint16_t range = execution->range;
    changes_get_request(reader, &request);
    if (reader->failed || range == 0 || range > node_ranges(host->node))
        return execution_malformed(execution);
    /* A feed begins behind its marks. If the range takes no writes, it begins without them, and is reset if it lacks
     * a value. */
    if (!changes_mark(host->node, range, request.marks) && request.from.index == 0 &&
        !execution->late) {
        enum err err = node_store_marks(host->node, range);
        if (err == OK) execution->awaits = node_await_entry(host->node, range);
        if (err == OK || err == ERR_AGAIN) return false;
    }
    bool nothing = request.from.index > node_applied(host->node, range);
    if (nothing && request.waits && !execution->late) {
        execution->awaits = node_await_entry(host->node, range);
        return false;
    }
    (void)changes_collect(host, range, &request, execution->reply);
    if (execution->reply->failed) {
        buffer_deinit(execution->reply);
        return execution_fail(execution, ANSWER_FAILED, "out of memory");
    }
    /* What is committed is true, whoever says it. That there is no more, only a leader knows. */
    if ((nothing || request.from.index == 0) && !execution->copy)
        execution->ticket = node_read_ticket(host->node, range, NODE_COMMITTED);
    return true;
}
