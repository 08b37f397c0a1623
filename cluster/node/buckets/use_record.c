#include "cluster/node/buckets/use_record.h"

/* What a bucket uses in a range is a record of that range, written with each effect on the bucket. So it is replicated,
 * rolled back, moved and backed up with the keys, and a new leader has nothing to find out. The engine could not say it
 * instead: it has no bytes, and learns late whether a key is new, as that takes a search which only buckets with a
 * quota should pay for.
 *
 * A leader keeps up whatever record its range has, whether or not it has heard of the quota. A record begins with
 * nothing, and a walk adds what was there before; until that has ended, effects count only behind it.
 *
 * Keys count as they are stored: also those that have expired, or are of an older bucket of this number.
 *
 * The parts of a deleted collection are removed later, and must stop counting at once. So each large collection has a
 * size record with the bytes of its parts. The chore that its deletion leaves takes that away, and parts without a size
 * record do not count. The size is not in the header, because buckets without a quota would pay for keeping it there.
 *
 * Stored replies and jobs are in buckets that all buckets share. Each counts through a charge: a record in a hidden
 * bucket of the one that it is charged to, which has its size and expires with it.
 *
 * docs/formats/store.md has the bytes. */

/* The first byte of a record is its stage and these flags. A legacy record has none, and ends at stage 2. */
enum { STAGE_MASK = 0x0f, FLAG_CURRENT = 0x10, FLAG_UPGRADING = 0x20, LEGACY_COUNTED = 2 };
/* How many u64 follow that byte. */
enum { LEGACY_FIGURES = 3, FIGURES = 2 + USE_KINDS };

/* ---- records ---- */

static size_t head_size(bool legacy)
{
    return 1 + sizeof(uint64_t) * (legacy ? LEGACY_FIGURES : FIGURES);
}

enum err use_read(struct node *node, const struct group *group, enum node_view view,
    uint16_t bucket, struct use_record *record_out)
{
    uint8_t key[USE_KEY_SIZE];
    int64_t figures[FIGURES] = {0};
    struct value stored;
    store_u16_be(key, bucket);
    TRY(read_as_stored(node, view, group->id, USE_BUCKET, bytes_of(key, sizeof key), &stored));
    struct bytes value = stored.bytes;
    if (value.size == 0) return ERR_CORRUPT;
    bool legacy = value.at[0] <= LEGACY_COUNTED;
    size_t head = head_size(legacy);
    int stage = value.at[0] == LEGACY_COUNTED ? USE_KINDS : value.at[0] & STAGE_MASK;
    if (value.size < head || value.size > head + KEY_SIZE_MAX || stage > USE_KINDS ||
        (!legacy && (value.at[0] & ~(STAGE_MASK | FLAG_UPGRADING)) != FLAG_CURRENT))
        return ERR_CORRUPT;
    for (size_t i = 0; 1 + 8 * i < head; i++) {
        if (load_u64(value.at + 1 + 8 * i) > QUOTA_MAX) return ERR_CORRUPT;
        figures[i] = (int64_t)load_u64(value.at + 1 + 8 * i);
    }
    *record_out = (struct use_record){.legacy = legacy,
        .upgrading = (value.at[0] & FLAG_UPGRADING) != 0,
        .stage = (enum use_kind)stage,
        .keys = figures[0],
        .exempt = figures[FIGURES - 1],
        .next = bytes_skip(value, head)};
    memcpy(record_out->bytes, figures + 1, sizeof record_out->bytes);
    return OK;
}

size_t use_encoded_size(const struct use_record *record)
{
    return head_size(record->legacy) + record->next.size;
}

void use_encode(const struct use_record *record, uint8_t *at)
{
    int64_t figures[FIGURES] = {record->keys, [FIGURES - 1] = record->exempt};
    size_t head = head_size(record->legacy);
    memcpy(figures + 1, record->bytes, sizeof record->bytes);
    if (record->legacy) {
        at[0] = record->stage == USE_KINDS ? LEGACY_COUNTED : (uint8_t)record->stage;
    } else {
        at[0] = (uint8_t)(record->stage | FLAG_CURRENT | (record->upgrading ? FLAG_UPGRADING : 0));
    }
    for (size_t i = 0; 1 + 8 * i < head; i++)
        store_u64(at + 1 + 8 * i, (uint64_t)figures[i]);
    if (record->next.size > 0) memcpy(at + head, record->next.at, record->next.size);
}

struct quota_amount use_amount(const struct use_record *record)
{
    int64_t bytes = -record->exempt;
    for (int kind = 0; kind < USE_KINDS; kind++)
        bytes += record->bytes[kind];
    return (struct quota_amount){{record->keys, bytes}};
}

/* The value of a charge or a size record. */
static enum err decode_size(struct bytes value, int64_t *bytes_out)
{
    if (value.size != sizeof(uint64_t) || value.at == NULL || load_u64(value.at) > QUOTA_MAX)
        return ERR_CORRUPT;
    *bytes_out = (int64_t)load_u64(value.at);
    return OK;
}

enum err use_weigh(enum use_kind kind, struct bytes key, struct bytes value, int64_t *bytes_out)
{
    if (kind == USE_CHARGES) return decode_size(value, bytes_out);
    if (kind == USE_PARTS && key.size < VALUE_ID_SIZE) return ERR_CORRUPT;
    bool is_sweep = kind == USE_FIELD_EXPIRIES && key.size != FIELD_EXPIRY_KEY_SIZE;
    *bytes_out = is_sweep ? 0 : (int64_t)(key.size + value.size);
    return OK;
}

enum err use_read_size(struct node *node, const struct group *group, enum node_view view,
    uint16_t bucket, const uint8_t id[VALUE_ID_SIZE], int64_t *bytes_out)
{
    struct value value;
    struct bytes key = bytes_of(id, VALUE_ID_SIZE);
    TRY(read_as_stored(node, view, group->id, NODE_SIZE_BUCKETS + bucket, key, &value));
    return decode_size(value.bytes, bytes_out);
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

static void add(struct use_record *record, enum use_kind kind, struct quota_amount growth)
{
    int64_t bytes = growth.of[QUOTA_BYTES];
    record->keys += kind == USE_KEYS ? growth.of[QUOTA_KEYS] : 0;
    record->bytes[kind] += bytes;
    /* the exemption ends as field expiries go, so it never makes the usage rise */
    if (kind == USE_FIELD_EXPIRIES && bytes < 0)
        record->exempt = record->exempt + bytes > 0 ? record->exempt + bytes : 0;
}

static bool has_counted(const struct use_record *record, enum use_kind kind, struct bytes key)
{
    return record->stage > kind || (record->stage == kind && bytes_compare(key, record->next) < 0);
}

/* What a key has after the effect, less what it has in the view. */
static enum err growth_by(struct node *node, const struct group *group, enum node_view view,
    const struct effect *effect, struct quota_amount *growth_out)
{
    enum use_kind kind = use_kind_of(effect->bucket);
    bool puts = effect->kind == EFFECT_PUT;
    int64_t before = 0, after = 0;
    struct value old;
    enum err found = (kind == USE_CHARGES ? read_as_stored : read_header_as_stored)(
        node, view, group->id, effect->bucket, effect->key, &old);
    if (found != OK && found != ERR_NOT_FOUND) return found;
    if (found == OK) TRY(use_weigh(kind, effect->key, old.bytes, &before));
    if (puts) TRY(use_weigh(kind, effect->key, effect->value, &after));
    *growth_out = (struct quota_amount){{puts - (found == OK), after - before}};
    return OK;
}

/* Adds parts to their collection's size, in *size. ERR_NOT_FOUND: they do not count, because the collection is
 * deleted. */
static enum err resize(
    struct node *node, const struct group *group, uint16_t bucket, struct use_size *size)
{
    uint8_t key[DELETED_KEY_SIZE];
    struct value chore;
    int64_t before = 0;
    enum err err = use_read_size(node, group, NODE_PENDING, bucket, size->id, &before);
    if (err == ERR_NOT_FOUND && size->bytes > 0) {
        err = read_as_stored(node, NODE_PENDING, group->id, NODE_CHORE_BUCKETS + bucket,
            chore_deleted_key(size->id, key), &chore);
        if (err == OK) return ERR_NOT_FOUND;
        if (err == ERR_NOT_FOUND) err = OK;
    }
    TRY(err);
    size->bytes += before;
    return size->bytes < 0 ? ERR_CORRUPT : OK;
}

static bool deletes_collection(const struct effect *effect)
{
    uint8_t key[DELETED_KEY_SIZE];
    return use_kind_of(effect->bucket) == USE_FIELD_EXPIRIES && effect->kind == EFFECT_PUT &&
        effect->key.size == sizeof key &&
        bytes_equal(effect->key, chore_deleted_key(effect->key.at, key));
}

/* Of an effect on one key: adds to *after, and fills in the change of a size record. */
static enum err follow_key(struct node *node, const struct group *group,
    const struct effect *effect, struct use_record *after, struct use_change *change)
{
    uint16_t bucket = change->note.bucket;
    enum use_kind kind = use_kind_of(effect->bucket);
    struct quota_amount growth = {0};
    enum err err = OK;
    if (deletes_collection(effect)) {
        int64_t bytes = 0;
        err = use_read_size(node, group, NODE_PENDING, bucket, effect->key.at, &bytes);
        kind = USE_PARTS;
        growth.of[QUOTA_BYTES] = -bytes;
        change->resizes = err == OK;
    } else {
        TRY(growth_by(node, group, NODE_PENDING, effect, &growth));
        change->note.counted = has_counted(after, kind, effect->key);
        change->resizes = kind == USE_PARTS && !after->legacy && change->note.counted &&
            growth.of[QUOTA_BYTES] != 0;
        change->size.bytes = growth.of[QUOTA_BYTES];
    }
    if (change->resizes) memcpy(change->size.id, effect->key.at, VALUE_ID_SIZE);
    if (change->resizes && change->size.bytes != 0)
        err = resize(node, group, bucket, &change->size);
    if (err == OK) add(after, kind, growth);
    change->resizes = change->resizes && err == OK;
    return err == ERR_NOT_FOUND ? OK : err;
}

enum err use_follow(struct node *node, const struct group *group, const struct effect *effect,
    struct use_change *change_out)
{
    uint16_t bucket = stored_decode(effect->bucket).owner;
    enum use_kind kind = use_kind_of(effect->bucket);
    struct use_change change = {
        .note = {.effects = node->txn.effects.count, .bucket = bucket, .counted = true}};
    TRY(use_read(node, group, NODE_PENDING, bucket, &change.record));
    struct use_record before = change.record, after = before;
    if (effect->kind == EFFECT_CLEAR_BUCKET) {
        add(&after, kind, (struct quota_amount){{-after.keys, -after.bytes[kind]}});
        change.clears_sizes = kind == USE_PARTS && !after.legacy;
    } else if (!before.legacy || kind <= USE_PARTS) {
        TRY(follow_key(node, group, effect, &after, &change));
    }
    change.note.growth = use_amount(&after);
    quota_add(&change.note.growth, use_amount(&before), -1);
    if (change.note.counted) change.record = after;
    change.rewrites = change.note.counted &&
        (after.keys != before.keys || memcmp(after.bytes, before.bytes, sizeof after.bytes) != 0);
    *change_out = change;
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
    struct use_found *found;
    bool by_collection; /* the keys are parts, and are summed in found->sizes */
    enum err err;
};

static enum err add_found(struct slice *slice, struct bytes key, struct quota_amount amount)
{
    struct use_record *record = slice->record;
    if (!slice->by_collection) {
        record->keys += record->stage == USE_KEYS ? amount.of[QUOTA_KEYS] : 0;
        record->bytes[record->stage] += amount.of[QUOTA_BYTES];
        if (record->stage == USE_FIELD_EXPIRIES && record->upgrading)
            record->exempt += amount.of[QUOTA_BYTES];
        return OK;
    }
    size_t i = slice->found->sizes.count;
    while (
        i > 0 && !bytes_have_prefix(key, bytes_of(slice->found->sizes.at[i - 1].id, VALUE_ID_SIZE)))
        i--;
    if (i == 0) {
        if (key.size < VALUE_ID_SIZE) return OK;
        if (!ARRAY_ROOM(&slice->found->sizes, 1)) return ERR_NOMEM;
        i = ++slice->found->sizes.count;
        slice->found->sizes.at[i - 1].bytes = 0;
        memcpy(slice->found->sizes.at[i - 1].id, key.at, VALUE_ID_SIZE);
    }
    slice->found->sizes.at[i - 1].bytes += amount.of[QUOTA_BYTES];
    return OK;
}

/* A damaged value has no size that anybody knows. Whatever replaces it has the bucket counted anew. */
static enum err add_committed(struct slice *slice, uint32_t limit, uint8_t *room)
{
    enum { SLICE_BYTES = 4 << 20 };
    struct use_found *found = slice->found;
    struct engine_cursor *cursor;
    struct bytes from = effect_stored_key(room, slice->bucket, slice->from), stored;
    enum err err;
    TRY(engine_cursor_open_keys(
        slice->node->host.engine, slice->group->id, from, false, NULL, &cursor));
    for (size_t bytes = 0; slice->err == OK; limit--) {
        struct value value = {0};
        err = engine_cursor_next(cursor, &stored, &value);
        bool has_key = err == OK || err == ERR_CORRUPT || err == ERR_AGAIN;
        if (!has_key && err != ERR_NOT_FOUND) slice->err = err;
        if (!has_key || load_u16_be(stored.at) != slice->bucket) break;
        struct bytes key = bytes_skip(stored, 2);
        bool is_expiry =
            slice->record->stage == USE_FIELD_EXPIRIES && key.size == FIELD_EXPIRY_KEY_SIZE;
        if (limit == 0 || bytes > SLICE_BYTES ||
            (slice->by_collection && found->sizes.count == USE_FOUND_MAX) ||
            (is_expiry && found->expiry_count == USE_FOUND_MAX)) {
            slice->until = bytes_of(memcpy(room, key.at, key.size), key.size);
            slice->ends = false;
            break;
        }
        if (err == ERR_AGAIN) continue; /* a deleted key */
        if (is_expiry) memcpy(found->expiries[found->expiry_count++], key.at, key.size);
        struct quota_amount amount = {{1, 0}};
        if (err != OK) value.bytes.size = 0;
        (void)!use_weigh(slice->record->stage, key, value.bytes, &amount.of[QUOTA_BYTES]);
        slice->err = add_found(slice, key, amount);
        bytes += key.size + value.bytes.size;
    }
    engine_cursor_close(cursor);
    return slice->err;
}

static void add_pending(void *ctx, const struct pending_entry *entry)
{
    struct slice *slice = ctx;
    struct effect live = entry->effect;
    const struct effect *effect = &live;
    struct quota_amount growth;
    live.bucket = node_stored_bucket(slice->node, live.range, live.bucket);
    if (bytes_compare(effect->key, slice->from) < 0 ||
        (!slice->ends && bytes_compare(effect->key, slice->until) >= 0) || slice->err != OK)
        return;
    slice->err = growth_by(slice->node, slice->group, NODE_COMMITTED, effect, &growth);
    if (slice->err == OK) slice->err = add_found(slice, effect->key, growth);
}

/* Turns the sums of a slice into size records, and leaves out deleted collections. */
static enum err add_sizes(const struct slice *slice, uint16_t bucket)
{
    size_t kept = 0;
    for (size_t i = 0; i < slice->found->sizes.count; i++) {
        struct use_size size = slice->found->sizes.at[i];
        int64_t found = size.bytes;
        enum err err = resize(slice->node, slice->group, bucket, &size);
        if (err == ERR_NOT_FOUND) continue;
        TRY(err);
        slice->record->bytes[USE_PARTS] += found;
        slice->found->sizes.at[kept++] = size;
    }
    slice->found->sizes.count = kept;
    return OK;
}

enum err use_count(struct node *node, const struct group *group, uint16_t bucket, uint32_t limit,
    struct use_record *record, struct use_found *found, uint8_t room[KEY_SIZE_MAX_STORED])
{
    while (record->stage != USE_KINDS) {
        bool of_parts = record->stage == USE_PARTS;
        struct slice slice = {.node = node,
            .group = group,
            .bucket = node_stored_bucket(node, group->id, use_bucket_of(record->stage, bucket)),
            .from = record->next,
            .ends = true,
            .record = record,
            .found = found,
            .by_collection = of_parts && !record->legacy};
        if (pending_cleared(&group->pending, slice.bucket)) return ERR_AGAIN;
        TRY(add_committed(&slice, limit, room));
        pending_each(&group->pending, slice.bucket, add_pending, &slice);
        TRY(slice.err);
        if (slice.by_collection) TRY(add_sizes(&slice, bucket));
        record->next = slice.until;
        if (!slice.ends) return OK;
        record->stage = of_parts && record->legacy ? USE_KINDS : record->stage + 1;
    }
    record->upgrading = false;
    return OK;
}
