#include <stdlib.h>

#include "base/prng.h"
#include "base/progress.h"
#include "cluster/node/buckets/regroup.h"
#include "cluster/node/node_internal.h"
#include "cluster/node/read/prefetch.h"

/* Reading: the committed state of a range with, for the pending view, what is proposed but not committed over it. */

/* ---- reading ---- */

/* `committed` matters only for a renewal. */
static struct value pending_value(
    struct node *node, const struct pending_entry *entry, const struct value *committed)
{
    /* a transaction that has seen the version of its own write must keep that version */
    if (entry->lsn > group_of(&node->host, entry->effect.range)->raft.last)
        node->txn.shares = false;
    return (struct value){
        .bytes = pending_is_renewal(entry) ? committed->bytes : entry->effect.value,
        .expires_ms = entry->effect.expires_ms,
        .version = entry->lsn, /* the index it has in its range */
        .flags = entry->effect.flags,
    };
}

static inline enum err read_stored(struct node *node, enum node_view view, uint16_t range,
    uint16_t bucket, struct bytes key, bool is_header, struct value *value_out)
{
    ASSERT(key.size <= EFFECT_KEY_MAX); /* it is copied */
    bucket = stored_in(layout_of(node, range, bucket), bucket);
    const struct group *group = group_of(&node->host, range);
    const struct pending_entry *entry = NULL;
    if (view == NODE_PENDING && group != NULL &&
        pending_find(&group->pending, range, bucket, key, &entry) == PENDING_GONE)
        return ERR_NOT_FOUND;
    if (entry == NULL || pending_is_renewal(entry)) {
        uint8_t buffer[KEY_SIZE_MAX_STORED];
        TRY((is_header ? engine_get_header : engine_get)(
            node->host.engine, range, effect_stored_key(buffer, bucket, key), value_out));
    }
    if (entry != NULL) *value_out = pending_value(node, entry, value_out);
    return OK;
}

enum err read_as_stored(struct node *node, enum node_view view, uint16_t range, uint16_t bucket,
    struct bytes key, struct value *value_out)
{
    return read_stored(node, view, range, bucket, key, false, value_out);
}

enum err read_header_as_stored(struct node *node, enum node_view view, uint16_t range,
    uint16_t bucket, struct bytes key, struct value *value_out)
{
    return read_stored(node, view, range, bucket, key, true, value_out);
}

struct value_arena *node_values(struct node *node)
{
    return engine_values(node->host.engine);
}

static inline void prefetch_key(
    struct node *node, uint16_t bucket, struct bytes key, bool is_certain, bool is_header)
{
    uint16_t range = node_range_of(node, bucket, key);
    const struct group *group = group_of(&node->host, range);
    if (!is_certain && !node->membership.alone && (group == NULL || !group->leading)) return;
    bucket = node_stored_bucket(node, range, bucket);
    if (group != NULL) pending_prefetch(&group->pending, bucket, key);
    if (is_header) {
        engine_prefetch_header(node->host.engine, range, bucket, key);
    } else {
        engine_prefetch_add(node->host.engine, range, bucket, key, true);
    }
}

void node_prefetch_add(struct node *node, uint16_t bucket, struct bytes key, bool is_certain)
{
    prefetch_key(node, bucket, key, is_certain, false);
}

void node_prefetch_header(struct node *node, uint16_t bucket, struct bytes key, bool is_certain)
{
    prefetch_key(node, bucket, key, is_certain, true);
}

uint64_t node_prefetch(struct node *node)
{
    return engine_prefetch(node->host.engine);
}

uint64_t node_prefetch_walk(
    struct node *node, uint16_t bucket, const struct node_position *position, uint64_t count)
{
    uint8_t at[KEY_SIZE_MAX_STORED];
    uint16_t range = position->range != 0 ? position->range
        : position->only_range != 0       ? position->only_range
                                          : 1;
    if (range > node->config.ranges) return 0;
    struct bytes key = bytes_of(position->key, position->range != 0 ? position->key_size : 0);
    key = effect_stored_key(at, node_stored_bucket(node, range, bucket), key);
    /* a walk also reads the entries before and after those that it visits */
    if (position->keys_only && position->unwanted_types == 0)
        return engine_prefetch_keys(node->host.engine, range, key, count + 2);
    return engine_prefetch_walk(node->host.engine, range, key, count + 2);
}

struct node_position node_random_position(
    struct node *node, uint16_t only_range, uint16_t bucket, uint64_t seed)
{
    struct engine *engine = node->host.engine;
    struct prng prng;
    prng_init(&prng, seed);
    uint16_t range = only_range != 0 ? only_range : 1;
    uint64_t seen = 0;
    for (uint16_t other = 1; only_range == 0 && other <= node->config.ranges; other++) {
        uint64_t keys = engine_count_range(engine, other, node_stored_bucket(node, other, bucket));
        seen += keys;
        if (prng_double(&prng) * (double)seen < (double)keys) range = other;
    }
    struct node_position position = node_position_behind(
        range, engine_random_key(engine, range, node_stored_bucket(node, range, bucket), &prng));
    position.only_range = only_range;
    position.keys_only = true;
    return position;
}

void node_watch_faults(struct node *node)
{
    engine_watch_faults(node->host.engine);
}

bool node_is_cold(const struct node *node)
{
    return engine_is_cold(node->host.engine);
}

bool node_has_read(const struct node *node, uint64_t number)
{
    return engine_has_read(node->host.engine, number);
}

/* Every command asks. A record is committed before it locks a bucket, so the range's count is a cheap first test. */
enum node_lock node_bucket_lock(struct node *node, uint16_t bucket)
{
    bool all = bucket == NODE_ALL_BUCKETS;
    if (engine_count_range(node->host.engine, SHARED_RANGE, MIGRATION_BUCKET) == 0 ||
        (!node_has(node, SHARED_RANGE) && !node_serves(node, SHARED_RANGE)))
        return NODE_UNLOCKED;
    if (!all &&
        (node_bucket_range(node, bucket) != SHARED_RANGE || !node_is_database(node, bucket)))
        return NODE_UNLOCKED;
    struct value record;
    enum err err = read_with_expired(
        node, NODE_PENDING, SHARED_RANGE, MIGRATION_BUCKET, bytes_of_text(MIGRATION_KEY), &record);
    if (err == ERR_NOT_FOUND || node->config.decode_lock == NULL) return NODE_UNLOCKED;
    if (err != OK) return NODE_LOADING;
    return node->config.decode_lock(record.bytes, all ? bucket : node_database_of(node, bucket));
}

/* What is answered by this waits until the next leader will say so, too: node_read_ticket(). */
void node_note_expired(struct node *node, uint16_t range, int64_t expires_ms)
{
    struct group *group = group_of(&node->host, range);
    if (group == NULL || expires_ms <= group->told.applied_ms) return;
    if (tentative_read_gives_up() || expires_ms <= group->told.gone_ms) return;
    group->told.gone_ms = expires_ms;
    node->expiry.untold = true;
}

static bool has_expired(
    struct node *node, uint16_t range, uint16_t bucket, const struct value *value)
{
    if (bucket >= NODE_BUCKETS_DUE) return false; /* it stays */
    if (value->expires_ms == 0 || value->expires_ms > node_now_ms(node)) return false;
    if (node_bucket_lock(node, bucket) != NODE_UNLOCKED) return false;
    node_note_expired(node, range, value->expires_ms);
    bool is_large = (value->flags & VALUE_LARGE) != 0 || value->bytes.size >= EXPIRY_URGENT_BYTES;
    if (is_large && !tentative_read_gives_up()) node->expiry.urgent = true;
    return true;
}

static inline enum err read_shown(struct node *node, enum node_view view, uint16_t range,
    uint16_t bucket, struct bytes key, bool is_header, struct value *value_out)
{
    enum err err = OK;
    if (bucket >= NODE_BUCKETS_NUMBERED) err = numbers_look(node, view, range, bucket);
    if (err == OK) err = read_stored(node, view, range, bucket, key, is_header, value_out);
    if (err == OK) value_out->version += version_base(layout_of(node, range, bucket));
    if (err == OK || err == ERR_NOT_FOUND) return err;
    struct group *group = group_of(&node->host, range);
    (void)tentative_read_gives_up(); /* the leader may have a sound copy */
    if (group != NULL && !in_read_phase()) copy_note_damage(group, err);
    return err;
}

enum err read_with_expired(struct node *node, enum node_view view, uint16_t range, uint16_t bucket,
    struct bytes key, struct value *value_out)
{
    return read_shown(node, view, range, bucket, key, false, value_out);
}

enum err node_get_header(struct node *node, enum node_view view, uint16_t range, uint16_t bucket,
    struct bytes key, struct value *value_out)
{
    TRY(read_shown(node, view, range, bucket, key, true, value_out));
    return has_expired(node, range, bucket, value_out) ? ERR_NOT_FOUND : OK;
}

enum err node_get_in(struct node *node, enum node_view view, uint16_t range, uint16_t bucket,
    struct bytes key, struct value *value_out)
{
    struct value value;
    TRY(read_with_expired(node, view, range, bucket, key, &value));
    if (has_expired(node, range, bucket, &value)) return ERR_NOT_FOUND;
    *value_out = value;
    return OK;
}

enum err read_u32(struct node *node, enum node_view view, uint16_t range, uint16_t bucket,
    struct bytes key, uint32_t *number_out)
{
    struct value value;
    *number_out = 0;
    enum err err = node_get_in(node, view, range, bucket, key, &value);
    if (err == ERR_NOT_FOUND) return OK;
    if (err == OK && value.bytes.size != sizeof(uint32_t)) err = ERR_CORRUPT;
    if (err == OK) *number_out = load_u32(value.bytes.at);
    return err;
}

bool node_has_expired(struct node *node, uint16_t range, uint16_t bucket, struct bytes key)
{
    struct value value;
    return read_shown(node, NODE_PENDING, range, bucket, key, true, &value) == OK &&
        has_expired(node, range, bucket, &value);
}

enum err node_get(struct node *node, enum node_view view, uint16_t bucket, struct bytes key,
    struct value *value_out)
{
    if (key.size > KEY_SIZE_MAX) return ERR_TOO_LARGE;
    return node_get_in(node, view, node_range_of(node, bucket, key), bucket, key, value_out);
}

/* ---- walking ---- */

struct walk {
    struct node *node;
    enum node_view view;
    uint16_t range;
    uint16_t bucket, stored;
    uint64_t version_base;
    struct node_position *position;
    uint64_t left;
    bool stopped; /* by limit or by each() */
    bool (*each)(void *ctx, struct bytes key, const struct value *value);
    void *ctx;
};

static bool walk_committed(void *ctx, struct bytes stored, const struct value *value)
{
    struct walk *walk = ctx;
    if (load_u16_be(stored.at) != walk->stored) return false;
    if (walk->left == 0) {
        walk->stopped = true;
        return false;
    }
    walk->left--;
    struct bytes key = bytes_of(stored.at + 2, stored.size - 2);
    walk->position->range = walk->range;
    walk->position->key_size = (uint16_t)key.size;
    memcpy(walk->position->key, key.at, key.size);
    if (value == NULL) return true;
    struct value shown; /* a copy would stall on the stores that have just made the value */
    if (walk->view == NODE_PENDING) {
        const struct pending_entry *entry;
        const struct group *group = group_of(&walk->node->host, walk->range);
        switch (pending_find(&group->pending, walk->range, walk->stored, key, &entry)) {
        case PENDING_GONE:
            return true;
        case PENDING_VALUE:
            shown = pending_value(walk->node, entry, value);
            value = &shown;
            break;
        case PENDING_MISS:
            break;
        }
    }
    if (has_expired(walk->node, walk->range, walk->bucket, value)) return true;
    if (walk->version_base != 0) {
        shown = *value;
        shown.version += walk->version_base;
        value = &shown;
    }
    if (!walk->each(walk->ctx, key, value)) walk->stopped = true;
    return !walk->stopped;
}

static void walk_pending(void *ctx, const struct pending_entry *entry)
{
    struct walk *walk = ctx;
    if (walk->stopped || entry->effect.kind != EFFECT_PUT || pending_is_renewal(entry)) return;
    struct value value;
    /* what the committed state has was visited there, with its pending value */
    if (read_stored(walk->node, NODE_COMMITTED, entry->effect.range, walk->bucket,
            entry->effect.key, true, &value) == OK)
        return;
    value = pending_value(walk->node, entry, &value);
    if (has_expired(walk->node, entry->effect.range, walk->bucket, &value)) return;
    value.version += walk->version_base;
    if (!walk->each(walk->ctx, entry->effect.key, &value)) walk->stopped = true;
}

enum err node_walk(struct node *node, enum node_view view, uint16_t bucket,
    struct node_position *position, uint64_t limit, bool *done_out,
    bool (*each)(void *ctx, struct bytes key, const struct value *value), void *ctx)
{
    struct walk walk = {.node = node,
        .view = view,
        .bucket = bucket,
        .position = position,
        .left = limit,
        .each = each,
        .ctx = ctx};
    const struct engine_keys keys = {node_now_ms(node), position->unwanted_types, position->is_listed};
    enum err damage = OK;
    *done_out = false;
    uint8_t buffer[KEY_SIZE_MAX_STORED];
    bool after = position->range != 0;
    uint32_t only = position->only_range;
    uint32_t first = after ? position->range : only != 0 ? only : 1;
    uint32_t last = only != 0 ? only : node->config.ranges;
    const struct bucket_layout *layout = layout_of(node, (uint16_t)last, bucket);
    walk.stored = stored_in(layout, bucket);
    walk.version_base = version_base(layout);
    for (uint32_t range = first; range <= last; range++) {
        if (group_of(&node->host, (uint16_t)range) == NULL) continue;
        enum err shown = numbers_look(node, view, (uint16_t)range, bucket);
        if (shown == ERR_NOT_FOUND) continue;
        if (shown != OK) return shown;
        bool here = after && range == first;
        struct bytes from = effect_stored_key(
            buffer, walk.stored, bytes_of(position->key, here ? position->key_size : 0));
        walk.range = (uint16_t)range;
        enum err err = engine_scan_keys(node->host.engine, walk.range, from, here,
            position->keys_only ? &keys : NULL, walk_committed, &walk);
        if (err == ERR_CORRUPT) damage = err;
        if (err != OK && err != ERR_CORRUPT) return err;
        if (walk.stopped) return damage;
    }
    for (uint32_t range = 1; range <= node->config.ranges && view == NODE_PENDING; range++) {
        const struct group *group = group_of(&node->host, (uint16_t)range);
        if (group == NULL || (only != 0 && range != only) ||
            numbers_look(node, view, (uint16_t)range, bucket) != OK)
            continue;
        pending_each(&group->pending, walk.stored, walk_pending, &walk);
    }
    *done_out = true;
    return damage;
}

/* ---- pages in key order: a heap of one cursor a range ---- */

struct page_source {
    struct engine_cursor *cursor;
    uint16_t range, bucket;
    struct bytes key; /* stored form */
    struct value value;
    enum err err; /* OK or ERR_CORRUPT for this key */
};

static void sift_down(struct page_source **heap, size_t count, size_t at)
{
    for (;;) {
        size_t least = at;
        for (size_t child = 2 * at + 1; child <= 2 * at + 2 && child < count; child++) {
            if (bytes_compare(heap[child]->key, heap[least]->key) < 0) least = child;
        }
        if (least == at) return;
        struct page_source *swap = heap[at];
        heap[at] = heap[least];
        heap[least] = swap;
        at = least;
    }
}

/* the source's next key that still has the prefix; false at its end */
static bool source_next(struct page_source *source, struct bytes prefix, enum err *failed)
{
    for (size_t deleted = 0;; progress_count(deleted++)) {
        source->err = engine_cursor_next(source->cursor, &source->key, &source->value);
        if (source->err != ERR_AGAIN) break;
        if (!bytes_have_prefix(source->key, prefix)) return false;
    }
    if (source->err != OK && source->err != ERR_CORRUPT) {
        if (source->err != ERR_NOT_FOUND) *failed = source->err;
        return false;
    }
    return bytes_have_prefix(source->key, prefix);
}

static void page_merge(struct node *node, struct page_source **heap, size_t count,
    struct bytes prefix, uint64_t limit, bool *more_out, enum err *err,
    bool (*each)(void *ctx, struct bytes key, const struct value *value), void *ctx)
{
    for (size_t i = count / 2; i-- > 0;)
        sift_down(heap, count, i);
    while (count > 0 && (*err == OK || *err == ERR_CORRUPT)) {
        struct page_source *source = heap[0];
        if (source->err == ERR_CORRUPT) {
            *err = ERR_CORRUPT;
        } else if (!has_expired(node, source->range, source->bucket, &source->value)) {
            source->value.version += version_base(layout_of(node, source->range, source->bucket));
            struct bytes key = bytes_of(source->key.at + 2, source->key.size - 2);
            if (limit == 0 || !each(ctx, key, &source->value)) {
                *more_out = true;
                return;
            }
            limit--;
        }
        if (!source_next(source, prefix, err)) heap[0] = heap[--count];
        sift_down(heap, count, 0);
    }
}

static enum err read_page(struct node *node, uint16_t only_range, uint16_t bucket,
    struct bytes prefix, struct bytes after, const struct engine_keys *keys, uint64_t limit,
    bool *more_out,
    bool (*each)(void *ctx, struct bytes key, const struct value *value), void *ctx)
{
    if (prefix.size > KEY_SIZE_MAX || after.size > KEY_SIZE_MAX) return ERR_TOO_LARGE;
    uint8_t prefix_buffer[KEY_SIZE_MAX_STORED], from_buffer[KEY_SIZE_MAX_STORED];
    uint16_t stored = node_stored_bucket(node, only_range != 0 ? only_range : 1, bucket);
    struct bytes stored_prefix = effect_stored_key(prefix_buffer, stored, prefix);
    bool resume = after.at != NULL && bytes_compare(after, prefix) >= 0;
    struct bytes from = effect_stored_key(from_buffer, stored, resume ? after : prefix);
    *more_out = false;

    uint32_t ranges = node->config.ranges;
    struct page_source *sources = calloc(ranges, sizeof *sources);
    struct page_source **heap = calloc(ranges, sizeof *heap);
    enum err err = sources == NULL || heap == NULL ? ERR_NOMEM : OK;
    size_t opened = 0, count = 0;
    for (uint32_t range = 1; range <= ranges && err == OK; range++) {
        if (only_range != 0 && range != only_range) continue;
        err = numbers_look(node, NODE_COMMITTED, (uint16_t)range, bucket);
        if (err != OK) {
            if (err == ERR_NOT_FOUND) err = OK;
            continue;
        }
        struct page_source *source = &sources[opened];
        source->range = (uint16_t)range;
        source->bucket = bucket;
        err = engine_cursor_open_keys(
            node->host.engine, (uint16_t)range, from, resume, keys, &source->cursor);
        if (err != OK) break;
        opened++;
        if (source_next(source, stored_prefix, &err)) heap[count++] = source;
    }
    if (err == OK) page_merge(node, heap, count, stored_prefix, limit, more_out, &err, each, ctx);
    for (size_t i = 0; i < opened; i++)
        engine_cursor_close(sources[i].cursor);
    free(sources);
    free(heap);
    return err;
}

enum err node_page(struct node *node, uint16_t only_range, uint16_t bucket, struct bytes prefix,
    struct bytes after, uint64_t limit, bool *more_out,
    bool (*each)(void *ctx, struct bytes key, const struct value *value), void *ctx)
{
    return read_page(node, only_range, bucket, prefix, after, NULL, limit, more_out, each, ctx);
}

enum err node_page_keys(struct node *node, uint16_t only_range, uint16_t bucket,
    struct bytes prefix, struct bytes after, uint64_t limit, bool *more_out,
    bool (*each)(void *ctx, struct bytes key, const struct value *value), void *ctx)
{
    const struct engine_keys keys = {.now_ms = node_now_ms(node)};
    return read_page(node, only_range, bucket, prefix, after, &keys, limit, more_out, each, ctx);
}

/* ---- counting ---- */

struct count {
    struct node *node;
    const struct group *group;
    uint16_t bucket;
    int64_t keys;
};

static void count_pending(void *ctx, const struct pending_entry *entry)
{
    struct count *count = ctx;
    uint8_t buffer[KEY_SIZE_MAX_STORED];
    struct bytes key = effect_stored_key(buffer, count->bucket, entry->effect.key);
    bool before = !pending_cleared(&count->group->pending, count->bucket) &&
        engine_has(count->node->host.engine, entry->effect.range, key);
    count->keys += (entry->effect.kind == EFFECT_PUT ? 1 : 0) - (before ? 1 : 0);
}

/* what the pending effects of a range add to its number of keys */
static int64_t pending_count(struct node *node, uint16_t range, uint16_t bucket)
{
    const struct group *group = group_of(&node->host, range);
    if (group == NULL) return 0;
    struct count count = {.node = node, .group = group, .bucket = bucket};
    if (pending_cleared(&group->pending, bucket))
        count.keys = -(int64_t)engine_count_range(node->host.engine, range, bucket);
    pending_each(&group->pending, bucket, count_pending, &count);
    return count.keys;
}

bool node_counted(struct node *node)
{
    if (engine_settle(node->host.engine)) return true;
    if (node_counting_read(node) == 0 && node->config.wake != NULL)
        node->config.wake(node->config.ctx);
    node->requests.lacks_counts = true;
    return false;
}

uint64_t node_estimate(struct node *node, uint16_t only_range, uint16_t bucket, uint64_t count)
{
    uint16_t first = only_range == 0 ? 1 : only_range, stored = node_stored_bucket(node, first, bucket);
    uint32_t last = only_range == 0 ? node->config.ranges : only_range;
    uint64_t wrong = 0;
    for (uint32_t range = first; range <= last && count > 0; range++)
        wrong += engine_guesses(node->host.engine, (uint16_t)range, stored).wrong;
    return count > wrong ? count - wrong : count > 0;
}

bool node_counted_keys(struct node *node, uint16_t bucket)
{
    struct engine *engine = node->host.engine;
    /* the running checkpoint may guess while the memtables are settled */
    if (engine_count_runs(engine, bucket) && node_counted(node) && engine_count_runs(engine, bucket)) return true;
    node->requests.lacks_counts = true;
    return false;
}

bool node_counted_roughly(struct node *node)
{
    enum { READS_MAX = 1024 };
    uint64_t keys;
    if (!node_counted(node) &&
        (engine_settle_read(node->host.engine, &keys) == 0 || keys <= READS_MAX))
        return false;
    node->requests.lacks_counts = false;
    return true;
}

uint64_t node_counting_read(const struct node *node)
{
    uint64_t keys;
    return engine_settle_read(node->host.engine, &keys);
}

uint64_t node_count(struct node *node, enum node_view view, uint16_t only_range, uint16_t bucket)
{
    struct engine *engine = node->host.engine;
    uint16_t first = only_range == 0 ? 1 : only_range;
    uint16_t stored = node_stored_bucket(node, first, bucket);
    int64_t keys = (int64_t)(only_range == 0 ? engine_count(engine, stored)
                                             : engine_count_range(engine, only_range, stored));
    /* a range may still have the keys of an older bucket with the same id */
    bool may_have_older = keys > 0 && bucket >= NODE_BUCKETS_NUMBERED;
    if (!may_have_older && view == NODE_COMMITTED) return (uint64_t)keys;
    uint32_t last = node->config.ranges;
    if (only_range != 0 && only_range < last) last = only_range;
    for (uint16_t range = first; range <= last; range++) {
        enum err shown = numbers_look(node, view, range, bucket);
        if (shown == ERR_NOT_FOUND && may_have_older)
            keys -= (int64_t)engine_count_range(engine, range, stored);
        if (shown == OK && view == NODE_PENDING) keys += pending_count(node, range, stored);
    }
    return keys < 0 ? 0 : (uint64_t)keys;
}

bool read_is_changing(struct node *node, uint16_t range, uint16_t bucket, struct bytes key)
{
    const struct pending_entry *entry;
    const struct group *group = group_of(&node->host, range);
    ASSERT(group != NULL);
    uint16_t stored = node_stored_bucket(node, range, bucket);
    return pending_find(&group->pending, range, stored, key, &entry) != PENDING_MISS;
}
