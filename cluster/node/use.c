#include "cluster/node/use.h"

/* What a bucket uses in a range is a record of that range, written with each effect on the bucket. So it is replicated,
 * rolled back, moved and backed up with the keys, and a new leader has nothing to find out. The engine could not say it
 * instead: it has no bytes, and learns late whether a key is new, as that takes a search which only buckets with a
 * quota should pay for.
 *
 * A leader keeps up whatever record its range has, whether or not it has heard of the quota. A record begins with
 * nothing, and a walk adds what was there before; until that has ended, effects count only behind it.
 *
 *   u8 stage | u64 keys | u64 bytes | u64 bytes of parts | the next key of the walk
 *
 * Keys count as they are stored: also those that have expired, or are of an older bucket of this number. */

static enum err get(struct node *node, const struct group *group, enum node_view view,
    uint16_t bucket, struct bytes key, struct bytes *value_out)
{
    const struct pending_entry *entry;
    uint8_t stored[KEY_SIZE_MAX_STORED];
    struct value value;
    enum pending_found found = view == NODE_COMMITTED
        ? PENDING_MISS
        : pending_find(&group->pending, group->id, bucket, key, &entry);
    if (found == PENDING_GONE) return ERR_NOT_FOUND;
    if (found == PENDING_MISS) {
        TRY(engine_get(
            node->host.engine, group->id, effect_stored_key(stored, bucket, key), &value));
    }
    *value_out = found == PENDING_VALUE ? entry->effect.value : value.bytes;
    return OK;
}

/* ---- records ---- */

enum err use_read(
    struct node *node, const struct group *group, uint16_t bucket, struct use_record *record_out)
{
    uint8_t key[USE_KEY_SIZE];
    struct bytes value;
    store_u16_be(key, bucket);
    TRY(get(node, group, NODE_PENDING, USE_BUCKET, bytes_of(key, sizeof key), &value));
    if (value.size < USE_RECORD_HEAD || value.size > USE_RECORD_HEAD + KEY_SIZE_MAX ||
        value.at[0] > USE_COUNTED)
        return ERR_CORRUPT;
    for (size_t at = 1; at < USE_RECORD_HEAD; at += 8) {
        if (load_u64(value.at + at) > QUOTA_MAX) return ERR_CORRUPT;
    }
    *record_out = (struct use_record){.stage = value.at[0],
        .keys = (int64_t)load_u64(value.at + 1),
        .bytes = (int64_t)load_u64(value.at + 9),
        .part_bytes = (int64_t)load_u64(value.at + 17),
        .next = bytes_skip(value, USE_RECORD_HEAD)};
    return OK;
}

void use_encode(const struct use_record *record, uint8_t *at)
{
    at[0] = (uint8_t)record->stage;
    store_u64(at + 1, (uint64_t)record->keys);
    store_u64(at + 9, (uint64_t)record->bytes);
    store_u64(at + 17, (uint64_t)record->part_bytes);
    if (record->next.size > 0) memcpy(at + USE_RECORD_HEAD, record->next.at, record->next.size);
}

static bool note_record(void *ctx, struct bytes stored, const struct value *value)
{
    (void)value;
    if (load_u16_be(stored.at) != USE_BUCKET) return false;
    if (stored.size == 2 + USE_KEY_SIZE && load_u16_be(stored.at + 2) < NODE_BUCKETS_MAX)
        use_set_counts(ctx, load_u16_be(stored.at + 2), true);
    return true;
}

/* A leader writes nothing before it has applied all of earlier terms. */
void use_look(struct node *node, const struct group *group)
{
    struct lead *lead = &node->leads[group->id];
    struct engine *engine = node->host.engine;
    uint8_t first[2];
    lead->use_term = group->raft.term;
    memset(lead->counts, 0, sizeof lead->counts);
    if (group->id == META_RANGE || group->id > node->config.ranges ||
        engine_count_range(engine, group->id, USE_BUCKET) == 0)
        return;
    store_u16_be(first, USE_BUCKET);
    if (engine_scan(engine, group->id, bytes_of(first, sizeof first), false, note_record, lead) !=
        OK)
        memset(lead->counts, 0xff, sizeof lead->counts);
}

/* ---- effects ---- */

static void add(struct use_record *record, bool is_part, int64_t keys, int64_t bytes)
{
    record->keys += is_part ? 0 : keys;
    *(is_part ? &record->part_bytes : &record->bytes) += bytes;
}

static bool has_counted(const struct use_record *record, bool is_part, struct bytes key)
{
    enum use_stage stage = is_part ? USE_COUNTS_PARTS : USE_COUNTS_KEYS;
    return record->stage > stage ||
        (record->stage == stage && bytes_compare(key, record->next) < 0);
}

/* Adds what a key has after the effect, less what it has in the view. */
static enum err add_change(struct node *node, const struct group *group, enum node_view view,
    const struct effect *effect, size_t value_size, struct use_record *record)
{
    bool is_part = effect->bucket >= NODE_BUCKETS_MAX;
    struct bytes old;
    enum err err = get(node, group, view, effect->bucket, effect->key, &old);
    if (err == OK) add(record, is_part, -1, -(int64_t)(effect->key.size + old.size));
    if (effect->kind == EFFECT_PUT)
        add(record, is_part, 1, (int64_t)(effect->key.size + value_size));
    return err == ERR_NOT_FOUND ? OK : err;
}

enum err use_follow(struct node *node, const struct group *group, const struct effect *effect,
    size_t value_size, struct use_record *record_out, struct use_note *note_out)
{
    uint16_t bucket = effect->bucket % NODE_BUCKETS_MAX;
    bool is_part = effect->bucket != bucket, clears = effect->kind == EFFECT_CLEAR_BUCKET;
    struct use_record before;
    TRY(use_read(node, group, bucket, &before));
    struct use_record after = before;
    if (clears) {
        add(&after, is_part, -after.keys, is_part ? -after.part_bytes : -after.bytes);
    } else {
        TRY(add_change(node, group, NODE_PENDING, effect, value_size, &after));
    }
    *note_out = (struct use_note){.effects = node->txn.effects.count,
        .bucket = bucket,
        .counted = clears || has_counted(&before, is_part, effect->key),
        .growth = use_amount(&after)};
    quota_add(&note_out->growth, use_amount(&before), -1);
    *record_out = note_out->counted ? after : before;
    return OK;
}

void use_note(struct node *node, const struct use_note *note)
{
    struct node_use *use = &node->use;
    ASSERT(use->notes.count < use->notes.capacity);
    use->notes.at[use->notes.count++] = *note;
    quota_add(&use->drift[note->bucket], note->growth, note->counted);
}

void use_undo(struct node *node, size_t effects)
{
    struct node_use *use = &node->use;
    while (use->notes.count > 0 && use->notes.at[use->notes.count - 1].effects >= effects) {
        const struct use_note *note = &use->notes.at[--use->notes.count];
        quota_add(&use->drift[note->bucket], note->growth, -(int64_t)note->counted);
    }
}

/* ---- what was there before ---- */

/* The keys from `from` on, and before `until` unless the bucket ends there. */
struct slice {
    struct node *node;
    const struct group *group;
    uint16_t bucket;
    struct bytes from, until;
    bool ends;
    struct use_record *record;
    enum err err;
};

/* A damaged value has no size that anybody knows. Whatever replaces it has the bucket counted anew. */
static enum err add_committed(struct slice *slice, uint32_t limit, uint8_t *room)
{
    enum { SLICE_BYTES = 4 << 20 };
    struct engine_cursor *cursor;
    struct bytes from = effect_stored_key(room, slice->bucket, slice->from), stored;
    enum err err;
    TRY(engine_cursor_open(slice->node->host.engine, slice->group->id, from, false, &cursor));
    for (size_t bytes = 0;; limit--) {
        struct value value = {0};
        err = engine_cursor_next(cursor, &stored, &value);
        if ((err != OK && err != ERR_CORRUPT) || load_u16_be(stored.at) != slice->bucket) break;
        struct bytes key = bytes_skip(stored, 2);
        if (limit == 0 || bytes > SLICE_BYTES) {
            slice->until = bytes_of(memcpy(room, key.at, key.size), key.size);
            slice->ends = false;
            break;
        }
        size_t size = key.size + (err == OK ? value.bytes.size : 0);
        add(slice->record, slice->bucket >= NODE_BUCKETS_MAX, 1, (int64_t)size);
        bytes += size;
    }
    engine_cursor_close(cursor);
    return err == ERR_NOT_FOUND || err == ERR_CORRUPT ? OK : err;
}

static void add_pending(void *ctx, const struct pending_entry *entry)
{
    struct slice *slice = ctx;
    const struct effect *effect = &entry->effect;
    if (bytes_compare(effect->key, slice->from) < 0 ||
        (!slice->ends && bytes_compare(effect->key, slice->until) >= 0) || slice->err != OK)
        return;
    slice->err = add_change(
        slice->node, slice->group, NODE_COMMITTED, effect, effect->value.size, slice->record);
}

enum err use_count(struct node *node, const struct group *group, uint16_t bucket, uint32_t limit,
    struct use_record *record, uint8_t room[KEY_SIZE_MAX_STORED])
{
    while (record->stage != USE_COUNTED) {
        struct slice slice = {.node = node,
            .group = group,
            .bucket = record->stage == USE_COUNTS_KEYS ? bucket : NODE_PART_BUCKETS + bucket,
            .from = record->next,
            .ends = true,
            .record = record};
        if (pending_cleared(&group->pending, slice.bucket)) return ERR_AGAIN;
        TRY(add_committed(&slice, limit, room));
        pending_each(&group->pending, slice.bucket, add_pending, &slice);
        record->next = slice.until;
        if (slice.err != OK || !slice.ends) return slice.err;
        record->stage++;
    }
    return OK;
}
