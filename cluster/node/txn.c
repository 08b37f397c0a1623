#include <stdlib.h>

#include "cluster/map/map.h"
#include "cluster/node/chore.h"
#include "cluster/node/request_internal.h"
#include "cluster/node/use_record.h"

/* Transactions: effects collect side by side and become one entry of their range at commit. While this node is alone
 * they may touch several ranges: then the entries share one log record, which is there as a whole or not at all. */

enum {
    SCRATCH_BYTES = 256 * 1024,
    TIME_BYTES = 8,
    USUAL_RECEIPT = 64, /* bytes of its effect */
    /* Only the last write of a collection or page counts towards a transaction's size, until this much is saved. */
    SUPERSEDED_BYTES_MAX = 128 << 20,
    REFUSED_AGAIN_MS = 1000, /* refusals further apart are not of one shortage */
};

static size_t logged_size(const struct node *node, size_t size)
{
    size_t own = size + node->txn.spare + EFFECT_HEADER + ENTRY_RECORD_HEADER + 16;
    size_t all = own + node->host.proposals.bytes; /* those need room, too */
    size_t most = wal_record_size_max(engine_wal(node->host.engine));
    return own > most ? own : all < most ? all : most;
}

/* A backup looks for a moment at which nothing is written: soon writes are taken again. And blocked clients that
 * this turn had no time for are served before the next write, which could take their elements away. */
static bool is_held(const struct node *node)
{
    return node->backups.holding[0] || node->backups.holding[1] ||
        (node->stays.tries == STAY_TRIES_MAX && node->stays.queues.ready.count > 0);
}

/* A transaction is not admitted as a whole: what outgrows the WAL's free room waits there for a checkpoint. But no
 * checkpoint makes room for a record that is larger than the small slots of a new WAL. */
static bool fits_log(struct node *node, size_t size)
{
    struct wal *wal = engine_wal(node->host.engine);
    size_t heads = node->host.group_slots * (size_t)TXN_PART_HEAD;
    size_t total = logged_size(node, node->txn.bytes + size) + heads;
    return !wal_needs_full_slot(wal, total) || wal_admit_now(wal, total) != ERR_FULL;
}

enum err node_admit(struct node *node, size_t size)
{
    if (node->host.failed) return ERR_POISONED;
    if (is_held(node)) return ERR_AGAIN;
    if (node->host.drafting) {
        if (!fits_log(node, size)) return ERR_FULL;
        /* EXEC cannot be retried once it runs; the result comes again below */
        (void)!wal_admit_now(engine_wal(node->host.engine), logged_size(node, size));
    }
    enum err err = engine_admit(node->host.engine, logged_size(node, size));
    /* who waits for a log that the disk has no room for is refused as well, only later; and a node whose
     * writers have waited for long hands its ranges over, too */
    bool starved = err == ERR_AGAIN &&
        (wal_is_starved(engine_wal(node->host.engine)) || engine_is_stuck(node->host.engine));
    if (err != ERR_FULL && !starved) return err;
    if (node->host.now_mono_ms - node->host.log.refused_ms > REFUSED_AGAIN_MS ||
        node->host.log.refusing_since_ms == 0)
        node->host.log.refusing_since_ms = node->host.now_mono_ms;
    node->host.log.refused_ms = node->host.now_mono_ms;
    return err;
}

enum err node_admit_removal(struct node *node, size_t size)
{
    if (node->host.failed) return ERR_POISONED;
    if (is_held(node)) return ERR_AGAIN;
    return engine_admit_removal(node->host.engine, logged_size(node, size));
}

bool txn_can_grow(struct node *node, size_t size)
{
    enum { FULL_DISK_MAX = 1 << 20 };
    struct engine *engine = node->host.engine;
    enum err err = wal_admit(engine_wal(engine), logged_size(node, node->txn.bytes + size));
    return (err == OK || err == ERR_AGAIN) && (size <= FULL_DISK_MAX || !engine_is_full(engine));
}

void node_txn_begin(struct node *node)
{
    ASSERT(!node->host.drafting);
    node->host.drafting = true;
    node->txn.effects.count = 0;
    node->txn.touched_count = 0;
    node->use.notes.count = 0;
    node->txn.bytes = TIME_BYTES;
    node->txn.superseded_bytes = 0;
    node->txn.has_bases = false;
    node->txn.shares = false;
    node->txn.author = 0;
    node->txn.buckets_before = node->buckets.count;
    node->txn.bucket_reused = 0;
    node->txn.generation_before = node->buckets.generation;
    ASSERT(node->txn.scratch == NULL || node->txn.scratch->used == 0);
}

void node_txn_share(struct node *node)
{
    ASSERT(node->host.drafting && node->txn.effects.count == 0);
    node->txn.shares = true;
}

/* Memory for one encoded effect, or NULL. The first one lies in what becomes the entry if no more than a receipt
 * follows: most transactions write one key, and its value is copied here and then into the log, no more. */
static uint8_t *effect_take(struct node *node, size_t size)
{
    if (node->txn.effects.count == 0) {
        ASSERT(node->txn.only == NULL);
        size_t behind = node->txn.spare > 0 ? USUAL_RECEIPT : 0;
        node->txn.only = entry_new(0, 0, ENTRY_EFFECTS, TIME_BYTES + size + behind);
        return node->txn.only == NULL ? NULL : node->txn.only->data + TIME_BYTES;
    }
    struct scratch *scratch = node->txn.scratch;
    if (scratch == NULL || scratch->capacity - scratch->used < size) {
        size_t capacity = size > SCRATCH_BYTES ? size : SCRATCH_BYTES;
        struct scratch *fresh = malloc(sizeof *fresh + capacity);
        if (fresh == NULL) return NULL;
        fresh->next = scratch;
        fresh->capacity = capacity;
        fresh->used = 0;
        node->txn.scratch = scratch = fresh;
    }
    ASSERT(size <= scratch->capacity - scratch->used);
    uint8_t *at = scratch->at + scratch->used;
    scratch->used += size;
    return at;
}

/* forgets the transaction's memory, but keeps one ordinary chunk for the next */
static void scratch_reset(struct node *node)
{
    free(node->txn.only);
    node->txn.only = NULL;
    while (node->txn.scratch != NULL &&
        (node->txn.scratch->next != NULL || node->txn.scratch->capacity > SCRATCH_BYTES)) {
        struct scratch *next = node->txn.scratch->next;
        free(node->txn.scratch);
        node->txn.scratch = next;
    }
    if (node->txn.scratch != NULL) node->txn.scratch->used = 0;
}

void txn_deinit(struct node *node)
{
    scratch_reset(node);
    free(node->txn.scratch);
    free(node->txn.touched);
    free(node->txn.effects.at);
    free(node->use.notes.at);
}

/* room for one more effect of the transaction in every table; false: refuse it */
static bool reserve_effect(struct node *node, struct group *group, size_t size)
{
    size_t heads = (node->txn.touched_count + 1) * (size_t)TXN_PART_HEAD;
    size_t most = wal_record_size_max(engine_wal(node->host.engine));
    if (node->txn.bytes + node->txn.spare + size + heads > most) return false;
    if (!fits_log(node, size)) return false;
    return ARRAY_ROOM(&node->txn.effects, 1) && pending_reserve(&group->pending) == OK;
}

static void touch(struct node *node, uint16_t range)
{
    for (uint32_t i = node->txn.touched_count; i-- > 0;) {
        if (node->txn.touched[i] == range) return;
    }
    ASSERT(node->txn.touched_count < node->host.group_slots);
    node->txn.touched[node->txn.touched_count++] = range;
}

/* Commands on one collection write the same pages again and again, and only the last effect on a key need be logged.
 * The memory of the one before may still be borrowed. It stays until the transaction ends, so there is a limit. */
static void supersede(struct node *node, struct txn_effect *newest)
{
    struct node_txn *txn = &node->txn;
    size_t place = (size_t)(newest - txn->effects.at), before = newest->entry->txn_place;
    newest->entry->txn_place = place;
    if (before >= place || txn->effects.at[before].entry != newest->entry ||
        txn->superseded_bytes > SUPERSEDED_BYTES_MAX)
        return;
    newest->superseded = before;
    newest->superseded_size = txn->effects.at[before].size;
    txn->bytes -= txn->effects.at[before].size;
    txn->superseded_bytes += txn->effects.at[before].size;
    txn->effects.at[before].size = 0;
}

static uint8_t *append(
    struct node *node, struct group *group, struct effect *effect, size_t value_size)
{
    uint16_t bucket = effect->bucket;
    size_t size = effect_size(effect->key.size, value_size);
    if (!reserve_effect(node, group, size)) return NULL;
    uint8_t *at = effect_take(node, size);
    if (at == NULL) return NULL;
    effect->bucket = stored_in(layout_of(node, effect->range, bucket), bucket);
    uint8_t *value = effect_encode(at, effect, value_size);
    effect->key = bytes_of(at + EFFECT_HEADER, effect->key.size);
    effect->value = bytes_of(value, value_size);
    touch(node, effect->range);
    uint64_t index = group->raft.last + 1;
    if (node_is_of_collections(bucket)) lead_of(group)->parts_index = index;
    struct txn_effect *entry = &node->txn.effects.at[node->txn.effects.count++];
    *entry = (struct txn_effect){.at = at, .size = size, .range = effect->range};
    if (effect->kind == EFFECT_CLEAR_BUCKET) {
        pending_clear(&group->pending, effect->bucket, index);
        node->txn.shares = false;
    } else {
        entry->entry = pending_add(&group->pending, effect, index);
        if (node_is_of_collections(bucket) || bucket == USE_BUCKET || bucket >= NODE_SIZE_BUCKETS ||
            type_is_collection(value_type(effect->flags)))
            supersede(node, entry);
    }
    effect->bucket = bucket;
    node->txn.bytes += size;
    return value;
}

bool txn_put_size(struct node *node, uint16_t range, uint16_t bucket, const struct use_size *size)
{
    bool stays = size->bytes != 0;
    struct effect effect = {.kind = stays ? EFFECT_PUT : EFFECT_DELETE,
        .flags = stays ? TYPE_STRING : DELETE_BRIEF,
        .range = range,
        .bucket = NODE_SIZE_BUCKETS + bucket,
        .key = bytes_of(size->id, sizeof size->id)};
    uint8_t *at = append(node, group_of(&node->host, range), &effect, stays ? sizeof(uint64_t) : 0);
    if (at != NULL && stays) store_u64(at, (uint64_t)size->bytes);
    return at != NULL;
}

/* `change` NULL: deletes the bucket's record. False: no room. */
static bool append_change(
    struct node *node, struct group *group, uint16_t bucket, const struct use_change *change)
{
    uint8_t key[USE_KEY_SIZE];
    store_u16_be(key, bucket);
    struct effect count = {.kind = change != NULL ? EFFECT_PUT : EFFECT_DELETE,
        .range = group->id,
        .bucket = USE_BUCKET,
        .key = bytes_of(key, sizeof key)};
    struct effect clear = {
        .kind = EFFECT_CLEAR_BUCKET, .range = group->id, .bucket = NODE_SIZE_BUCKETS + bucket};
    if (change == NULL) return append(node, group, &count, 0) != NULL;
    if (change->clears_sizes && append(node, group, &clear, 0) == NULL) return false;
    if (change->resizes && !txn_put_size(node, group->id, bucket, &change->size)) return false;
    if (!change->rewrites) return true;
    uint8_t *at = append(node, group, &count, use_encoded_size(&change->record));
    if (at != NULL) use_encode(&change->record, at);
    return at != NULL;
}

/* With the records that count the bucket: all or none. One that cannot be kept up goes, and is made anew. */
static uint8_t *append_counted(
    struct node *node, struct group *group, struct effect *effect, size_t value_size)
{
    struct use_change change;
    effect->value.size = value_size;
    enum err err = use_follow(node, group, effect, &change);
    if (err == ERR_NOT_FOUND) return append(node, group, effect, value_size);
    struct node_savepoint before = node_txn_savepoint(node);
    uint8_t *at = ARRAY_ROOM(&node->use.notes, 1) ? append(node, group, effect, value_size) : NULL;
    if (at == NULL ||
        !append_change(
            node, group, effect->bucket % NODE_BUCKETS_MAX, err == OK ? &change : NULL)) {
        node_txn_rollback(node, &before);
        return NULL;
    }
    if (err == OK) use_note(node, &change.note);
    return at;
}

static uint8_t *txn_add_effect(struct node *node, struct effect *effect, size_t value_size)
{
    ASSERT(node->host.drafting);
    struct group *group = group_of(&node->host, effect->range);
    ASSERT(group != NULL);
    if (effect->bucket >= NODE_BUCKETS_NUMBERED &&
        !numbers_enter(node, effect->range, effect->bucket))
        return NULL;
    if (!together_admits(node, effect)) return NULL;
    return use_concerns(node, group, effect->bucket)
        ? append_counted(node, group, effect, value_size)
        : append(node, group, effect, value_size);
}

/* ---- large values ---- */

/* The range may have parts or chores of the bucket, which is one of clients. Cheap: all writes ask. */
static bool has_hidden(const struct node *node, uint16_t range, uint16_t bucket, uint16_t first)
{
    if (bucket >= NODE_BUCKETS_MAX || range == META_RANGE || range > node->config.ranges)
        return false;
    const struct group *group = group_of(&node->host, range);
    uint16_t stored = stored_in(layout_of(node, range, bucket), (uint16_t)(first + bucket));
    return lead_of(group)->parts_index > group->applied ||
        engine_count_range(node->host.engine, range, stored) > 0;
}

/* Removes the chore for the expiring fields of a hash that has lost its key. False: no room. */
static bool remove_field_expiry(
    struct node *node, uint16_t range, uint16_t bucket, struct bytes key)
{
    uint8_t at[FIELD_EXPIRY_KEY_SIZE];
    struct value value;
    struct effect effect = {.kind = EFFECT_DELETE,
        .flags = DELETE_BRIEF,
        .range = range,
        .bucket = (uint16_t)(NODE_CHORE_BUCKETS + bucket),
        .key = chore_field_expiry_key(node, bucket, key, at)};
    return node_get_in(node, NODE_PENDING, range, effect.bucket, effect.key, &value) ==
        ERR_NOT_FOUND ||
        txn_add_effect(node, &effect, 0) != NULL;
}

/* Adds an effect on a key, and a chore for the large value that the key loses by it, expired or not. The parts of one
 * that is damaged stay until the bucket is cleared. The caller sets the field expiry of a new hash. */
static uint8_t *replace(struct node *node, struct effect *effect, struct bytes bytes)
{
    struct value old;
    uint16_t range = effect->range, bucket = effect->bucket;
    bool found = (has_hidden(node, range, bucket, NODE_PART_BUCKETS) ||
                     has_hidden(node, range, bucket, NODE_CHORE_BUCKETS)) &&
        read_with_expired(node, NODE_PENDING, range, bucket, effect->key, &old) == OK;
    bool lost = found && (old.flags & VALUE_LARGE) != 0 && old.bytes.size >= VALUE_ID_SIZE;
    if (lost && (effect->flags & VALUE_LARGE) != 0)
        lost = !bytes_have_prefix(bytes, bytes_of(old.bytes.at, VALUE_ID_SIZE));
    uint8_t *at = txn_add_effect(node, effect, bytes.size);
    if (at != NULL && found && value_type(old.flags) == TYPE_HASH &&
        (effect->kind == EFFECT_DELETE || value_type(effect->flags) != TYPE_HASH) &&
        !remove_field_expiry(node, range, bucket, effect->key))
        return NULL;
    if (at == NULL || !lost) return at;
    uint8_t key[DELETED_KEY_SIZE];
    struct effect chore = {.kind = EFFECT_PUT,
        .flags = old.flags,
        .range = range,
        .bucket = (uint16_t)(NODE_CHORE_BUCKETS + bucket),
        .expires_ms = node->now_ms,
        .key = chore_deleted_key(old.bytes.at, key)};
    uint8_t *room = txn_add_effect(node, &chore, old.bytes.size);
    if (room == NULL) return NULL;
    memcpy(room, old.bytes.at, old.bytes.size);
    return at;
}

/* The index tells ids of one range apart, and the serial number those of one entry. A restored cluster counts its
 * entries anew, but its time goes on. */
void node_new_id(struct node *node, uint16_t range, uint16_t slot, uint8_t id_out[VALUE_ID_SIZE])
{
    uint64_t index = group_of(&node->host, range)->raft.last + 1;
    uint32_t serial = node->txn.ids++;
    store_u16_be(id_out, slot);
    store_u64_be(id_out + 2, (uint64_t)node->now_ms << 16 | index >> 32);
    store_u64_be(id_out + 10, index << 32 | serial);
}

/* ---- effects ---- */

uint8_t *node_put_as(
    struct node *node, uint16_t range, uint16_t bucket, struct bytes key, const struct value *value)
{
    ASSERT(key.size <= EFFECT_KEY_MAX && value->bytes.size <= VALUE_SIZE_MAX);
    struct effect effect = {
        .kind = EFFECT_PUT,
        .flags = value->flags,
        .range = range,
        .bucket = bucket,
        .expires_ms = value->expires_ms,
        .key = key,
        .value = value->bytes,
    };
    size_t front = range == node_local_range(node) ? EFFECT_KEY_MAX - KEY_SIZE_MAX : 0;
    bool is_new = value->flags != TYPE_STRING || key.size > front + KEY_SIZE_SHORT;
    bool may_claim =
        value_type(value->flags) == TYPE_STREAM && node_level(node) >= LEVEL_STREAM_CLAIMS;
    bool purges = value->flags == CHORE_PURGES && node_is_of_collections(bucket);
    uint16_t level = may_claim ? LEVEL_STREAM_CLAIMS : LEVEL_COLLECTIONS;
    if (is_new && !level_note_use(node, range, purges ? LEVEL_BULK : level)) return NULL;
    return replace(node, &effect, value->bytes);
}

bool node_put_value(
    struct node *node, uint16_t range, uint16_t bucket, struct bytes key, const struct value *value)
{
    uint8_t *at = node_put_as(node, range, bucket, key, value);
    if (at != NULL && value->bytes.size > 0) memcpy(at, value->bytes.at, value->bytes.size);
    return at != NULL;
}

uint8_t *node_put_in(struct node *node, uint16_t range, uint16_t bucket, struct bytes key,
    size_t value_size, int64_t expires_ms)
{
    struct value value = {.bytes.size = value_size, .expires_ms = expires_ms};
    return node_put_as(node, range, bucket, key, &value);
}

bool txn_put_u32(
    struct node *node, uint16_t range, uint16_t bucket, struct bytes key, uint32_t number)
{
    uint8_t *at = node_put_in(node, range, bucket, key, sizeof number, 0);
    if (at != NULL) store_u32(at, number);
    return at != NULL;
}

uint8_t *node_put(
    struct node *node, uint16_t bucket, struct bytes key, size_t value_size, int64_t expires_ms)
{
    return node_put_in(node, node_range_of(node, bucket, key), bucket, key, value_size, expires_ms);
}

bool node_delete_in(struct node *node, uint16_t range, uint16_t bucket, struct bytes key)
{
    ASSERT(key.size <= EFFECT_KEY_MAX);
    struct effect effect = {.kind = EFFECT_DELETE, .range = range, .bucket = bucket, .key = key};
    const struct named_bucket *known = bucket_known(node, bucket);
    bool evicts = known != NULL && quota_evicts(&known->settings.quota) && range != META_RANGE &&
        range <= node->config.ranges;
    if (evicts || node_is_of_collections(bucket)) effect.flags = DELETE_BRIEF;
    return replace(node, &effect, bytes_of(NULL, 0)) != NULL;
}

bool node_forget_in(struct node *node, uint16_t range, uint16_t bucket, struct bytes key)
{
    struct effect effect = {.kind = EFFECT_DELETE, .range = range, .bucket = bucket, .key = key};
    return txn_add_effect(node, &effect, 0) != NULL &&
        (!has_hidden(node, range, bucket, NODE_CHORE_BUCKETS) ||
            remove_field_expiry(node, range, bucket, key));
}

size_t node_txn_effects(const struct node *node)
{
    return node->txn.effects.count;
}

bool node_delete(struct node *node, uint16_t bucket, struct bytes key)
{
    return node_delete_in(node, node_range_of(node, bucket, key), bucket, key);
}

bool node_clear(struct node *node, uint16_t bucket, uint16_t range)
{
    bool all = range == NODE_ALL_RANGES;
    uint32_t first = all ? 1 : range, last = all ? node->config.ranges : range;
    for (uint32_t id = first; id <= last; id++) {
        struct effect effect = {
            .kind = EFFECT_CLEAR_BUCKET, .range = (uint16_t)id, .bucket = bucket};
        if (txn_add_effect(node, &effect, 0) == NULL) return false;
        static const uint16_t hidden[] = {NODE_PART_BUCKETS, NODE_CHORE_BUCKETS};
        for (size_t i = 0; i < sizeof hidden / sizeof *hidden; i++) {
            effect.bucket = (uint16_t)(hidden[i] + bucket);
            if (has_hidden(node, effect.range, bucket, hidden[i]) &&
                txn_add_effect(node, &effect, 0) == NULL)
                return false;
        }
    }
    return true;
}

/* ---- savepoints ---- */

struct node_savepoint node_txn_savepoint(const struct node *node)
{
    const struct node_txn *txn = &node->txn;
    ASSERT(node->host.drafting);
    return (struct node_savepoint){.effects = txn->effects.count,
        .bytes = txn->bytes,
        .superseded_bytes = txn->superseded_bytes,
        .scratch = txn->scratch,
        .scratch_used = txn->scratch == NULL ? 0 : txn->scratch->used,
        .touched = txn->touched_count,
        .buckets = node->buckets.count};
}

void node_txn_rollback(struct node *node, const struct node_savepoint *savepoint)
{
    struct node_txn *txn = &node->txn;
    ASSERT(node->host.drafting && savepoint->effects <= txn->effects.count);
    ASSERT(savepoint->buckets == node->buckets.count);
    while (txn->effects.count > savepoint->effects) {
        const struct txn_effect *last = &txn->effects.at[--txn->effects.count];
        pending_undo_last(&group_of(&node->host, last->range)->pending);
        if (last->superseded_size != 0)
            txn->effects.at[last->superseded].size = last->superseded_size;
    }
    use_undo(node, savepoint->effects);
    txn->bytes = savepoint->bytes;
    txn->superseded_bytes = savepoint->superseded_bytes;
    txn->touched_count = savepoint->touched;
    while (txn->scratch != savepoint->scratch) {
        struct scratch *next = txn->scratch->next;
        free(txn->scratch);
        txn->scratch = next;
    }
    if (txn->scratch != NULL) txn->scratch->used = savepoint->scratch_used;
    if (txn->effects.count > 0) return;
    free(txn->only);
    txn->only = NULL;
}

/* ---- commit ---- */

/* pending entries point into the entry's memory from now on */
static void repoint(struct txn_effect *effect, uint8_t *at)
{
    if (effect->entry == NULL) return;
    /* if the key was written twice in this transaction, its last effect is what counts; an earlier
     * one of another size is repaired by the later one's turn */
    size_t key_size = effect->entry->effect.key.size;
    effect->entry->effect.key.at = at + EFFECT_HEADER;
    effect->entry->effect.value.at = at + EFFECT_HEADER + key_size;
}

/* the entry will be proposed in this turn */
static void put_time(struct group *group, struct entry *entry)
{
    store_u64(entry->data, (uint64_t)node_of(group->host)->now_ms);
    group->told.proposed_ms = node_of(group->host)->now_ms;
}

/* Returns the entry that is logged for `whole`, and owns it. That is `whole` itself if patches save nothing, or
 * without memory for them. */
static struct entry *with_patches(struct node *node, uint16_t range, struct entry *whole)
{
    uint8_t *at = effect_take(node, whole->size);
    struct entry *entry = NULL;
    if (at != NULL) {
        memcpy(at, whole->data, TIME_BYTES);
        size_t size = TIME_BYTES + txn_encode_patched(&node->txn, range, at + TIME_BYTES);
        ASSERT(size <= whole->size);
        if (size == whole->size) return whole;
        entry = entry_copy(0, whole->term, ENTRY_EFFECTS, bytes_of(at, size));
    }
    if (entry == NULL) return whole;
    entry->author = whole->author;
    entry->whole = whole;
    return entry;
}

/* Copies the range's effects to `at`, from the one with the number `first` on. Returns their end. */
static uint8_t *copy_effects(struct node_txn *txn, uint16_t range, size_t first, uint8_t *at)
{
    for (size_t i = first; i < txn->effects.count; i++) {
        struct txn_effect *effect = &txn->effects.at[i];
        if (effect->range != range) continue;
        memcpy(at, effect->at, effect->size);
        repoint(effect, at);
        at += effect->size;
    }
    return at;
}

/* Bytes to allocate for a shared entry of this size. It cannot move, because the pending view points into it. So it
 * gets room for somewhat more writes than its range has lately had in one WAL record. */
static size_t shared_room(const struct group *group, size_t size)
{
    enum { ROOM_MAX = 4096 };
    size_t writes =
        group->writes_now > group->writes_before ? group->writes_now : group->writes_before;
    if (writes < 2 || size > ROOM_MAX / 2) return size;
    size_t room = size * (writes + writes / 2);
    return room < ROOM_MAX ? room : ROOM_MAX;
}

/* the range's effects, in order, as its next entry; NULL: no memory */
static struct entry *gather(struct node *node, struct group *group)
{
    struct node_txn *txn = &node->txn;
    size_t size = TIME_BYTES, first = txn->effects.at[0].size;
    for (size_t i = 0; i < txn->effects.count; i++) {
        if (txn->effects.at[i].range == group->id) size += txn->effects.at[i].size;
    }
    size_t room = txn->shares ? shared_room(group, size) : size;
    bool in_block = txn->has_bases || room > size;
    bool in_place = txn->touched_count == 1 && first > 0 && size <= txn->only->size && !in_block;
    struct entry *entry = in_place ? txn->only
        : in_block                 ? cache_new_entry(&node->host.cache, size, room)
                                   : entry_new(0, 0, ENTRY_EFFECTS, size);
    if (entry == NULL) return NULL;
    if (in_place) txn->only = NULL;
    entry->term = group->raft.term;
    entry->author = txn->author;
    entry->shared = txn->shares;
    entry->size = (uint32_t)size;
    put_time(group, entry);
    const uint8_t *end = in_place
        ? copy_effects(txn, group->id, 1, entry->data + TIME_BYTES + first)
        : copy_effects(txn, group->id, 0, entry->data + TIME_BYTES);
    ASSERT(end == entry->data + entry->size);
    return txn->has_bases ? with_patches(node, group->id, entry) : entry;
}

/* The ticket waits for the range's next entry, which is proposed at once. False: no memory. */
static bool await_next(struct group *group, ticket_t ticket)
{
    const struct waiting *last = RING_LAST(&group->writes);
    ASSERT_IF(last != NULL, last->index <= group->raft.last); /* they are answered in this order */
    pending_keep(&group->pending);
    group->last_write = ticket;
    struct waiting *waiting = RING_ADD(&group->writes);
    if (waiting == NULL) return false;
    *waiting = (struct waiting){.ticket = ticket, .index = group->raft.last + 1};
    return true;
}

/* Adds the transaction to the newest entry of its range, if that is not logged yet, has room,
 * and has none of its keys: a key's version is the index of its entry, and must grow with each write. */
static bool join_proposed(struct node *node, struct group *group)
{
    struct entry *entry = group->proposed;
    size_t size = node->txn.bytes - TIME_BYTES;
    /* only writes that could have shared one entry earn the next one room, or a hot key would waste it all */
    bool may_join =
        entry != NULL && entry->shared && !pending_rewrites(&group->pending, entry->index);
    if (entry != NULL && !may_join) group->writes_now = group->writes_before = 0;
    group->writes_now++;
    if (!may_join || size > entry->spare) return false;
    pending_join(&group->pending, entry->index);
    put_time(group, entry);
    const uint8_t *end = copy_effects(&node->txn, group->id, 0, proposals_extend(group, size));
    ASSERT(end == entry->data + entry->size);
    pending_keep(&group->pending);
    return true;
}

/* Returns the transaction's ticket; 0: no memory. */
static ticket_t propose(struct node *node)
{
    struct node_txn *txn = &node->txn;
    struct group *group = group_of(&node->host, txn->touched[0]);
    proposals_make_room(&node->host, txn->bytes + txn->touched_count * (size_t)TXN_PART_HEAD);
    txn->shares = txn->shares && txn->touched_count == 1 && txn->author == 0 && !txn->has_bases;
    if (txn->shares && join_proposed(node, group)) return group->last_write;
    ticket_t ticket = ticket_new(&node->host, (uint16_t)txn->touched_count);
    for (uint32_t i = 0; i < txn->touched_count; i++) {
        group = group_of(&node->host, txn->touched[i]);
        struct entry *entry = gather(node, group);
        if (entry == NULL || !await_next(group, ticket) || !group_propose(group, entry)) return 0;
    }
    proposals_make_room(&node->host, 0);
    return ticket;
}

static void note_awaited_keys(struct node *node)
{
    for (size_t i = 0; i < node->txn.effects.count; i++) {
        const struct pending_entry *entry = node->txn.effects.at[i].entry;
        if (entry == NULL) {
            queues_note_clear(&node->stays.queues);
            continue;
        }
        uint16_t bucket = node_stored_bucket(node, entry->effect.range, entry->effect.bucket);
        if (bucket < NODE_BUCKETS_MAX || bucket == ONCE_BUCKET)
            queues_note_key(&node->stays.queues, bucket, entry->effect.key);
    }
}

bool node_txn_follow(
    struct node *node, void (*on_end)(void *ctx, bool committed, ticket_t ticket), void *ctx)
{
    ASSERT(node->txn.on_end == NULL);
    if (!node->host.drafting) return false;
    node->txn.on_end = on_end;
    node->txn.follower = ctx;
    return true;
}

static ticket_t tell_end(struct node *node, bool committed, ticket_t ticket)
{
    void (*on_end)(void *, bool, ticket_t) = node->txn.on_end;
    if (on_end == NULL) return ticket;
    node->txn.on_end = NULL;
    on_end(node->txn.follower, committed, ticket);
    return ticket;
}

ticket_t node_txn_commit(struct node *node)
{
    ASSERT(node->host.drafting);
    node->host.drafting = false;
    if (node->txn.effects.count == 0) return tell_end(node, true, 0);
    node->backups.commits++;
    if (node->stays.count > 0) note_awaited_keys(node);
    ASSERT(node->txn.touched_count == 1 || node->membership.alone);
    ticket_t ticket = node->host.failed ? 0 : propose(node);
    scratch_reset(node);
    if (ticket == 0 || node->host.failed) {
        /* the log has no memory although it admitted the write: stop rather than answer wrongly. The
         * ticket is never fulfilled, so no reply leaves */
        host_fail(&node->host, "no memory for a log record");
        return tell_end(node, false, UINT64_MAX);
    }
    return tell_end(node, true, ticket);
}

void node_txn_abort(struct node *node)
{
    ASSERT(node->host.drafting);
    node->host.drafting = false;
    for (uint32_t i = 0; i < node->txn.touched_count; i++)
        pending_undo_all(&group_of(&node->host, node->txn.touched[i])->pending);
    use_undo(node, 0);
    node->buckets.count = node->txn.buckets_before;
    node->buckets.generation = node->txn.generation_before;
    if (node->txn.bucket_reused != 0)
        node->buckets.named[node->txn.bucket_reused - 1] = node->txn.bucket_before;
    scratch_reset(node);
    (void)tell_end(node, false, 0);
}

/* An entry that changes nothing but the time. */
static void propose_time(struct group *group)
{
    struct node *node = node_of(group->host);
    proposals_make_room(&node->host, TXN_PART_HEAD);
    struct entry *entry = entry_new(0, group->raft.term, ENTRY_EFFECTS, TIME_BYTES);
    if (entry != NULL) put_time(group, entry);
    if (entry == NULL || !await_next(group, ticket_new(&node->host, 1)) ||
        !group_propose(group, entry))
        host_fail(&node->host, "no memory for a log record");
    proposals_make_room(&node->host, 0);
}

void txn_seal(struct node *node, uint16_t range)
{
    struct group *group = group_of(&node->host, range);
    const struct entry *last = entries_get(&group->entries, group->raft.last);
    bool changes = last != NULL && last->kind == ENTRY_EFFECTS && last->size > TIME_BYTES;
    if (changes && group->applied == last->index && node_admit(node, TIME_BYTES) == OK)
        propose_time(group);
}

/* ---- what replies that wrote nothing wait for ---- */

/* What was read here may have called keys gone by a time that no committed entry has. True: the answer waits for what
 * is proposed, which has that time now. */
static bool awaits_time(struct group *group)
{
    struct node *node = node_of(group->host);
    if (group->told.gone_ms <= group->told.applied_ms) return false;
    if (!group_serves(group)) return false; /* its answer is refused */
    if (group->told.gone_ms <= group->told.proposed_ms) return true;
    ASSERT(!node->host.drafting && group->told.gone_ms <= node->now_ms);
    propose_time(group);
    return true;
}

static ticket_t range_read_ticket(struct node *node, uint16_t range, enum node_view view)
{
    struct group *group = group_of(&node->host, range);
    ASSERT(group != NULL);
    bool waits = awaits_time(group) || view == NODE_PENDING;
    uint64_t index = waits ? group->raft.last : 0;
    bool pending = index > group->applied;
    /* the time is taken now, after the evaluation: nobody else led before this moment */
    if (raft_is_sole_voter(&group->raft) || node->requests.vouched ||
        (node->config.leases && raft_lease_valid(&group->raft, host_lease_ms(&node->host))))
        return pending && group->writes.count > 0 ? group->last_write : 0;
    if (group->turn_read == 0) {
        group->turn_read = ticket_new(&node->host, 1);
        group->turn_read_index = 0;
        /* a hand-over that came to nothing may have started the round of this turn's earlier reads */
        if (!group->reading) {
            ASSERT(node->host.turn.reading_count < node->host.group_slots);
            node->host.turn.reading[node->host.turn.reading_count++] = range;
        }
        group->reading = true;
    }
    if (pending && index > group->turn_read_index) group->turn_read_index = index;
    return group->turn_read;
}

static ticket_t all_ranges_read_ticket(struct node *node, enum node_view view)
{
    if (!node->membership.alone) return 0;
    bool untold = false;
    for (uint32_t i = 0; i < node->host.group_slots && node->expiry.untold; i++)
        untold = (node->host.groups[i] != NULL && awaits_time(node->host.groups[i])) || untold;
    node->expiry.untold = untold;
    if (!untold && view == NODE_COMMITTED) return 0;
    /* tickets of a lone node are done in order: all its ranges share one log */
    ticket_t last = node->host.tickets.base + node->host.tickets.ring.count - 1;
    return node_ticket(node, last) == TICKET_WAITING ? last : 0;
}

ticket_t node_read_ticket(struct node *node, uint16_t range, enum node_view view)
{
    return range == NODE_ALL_RANGES ? all_ranges_read_ticket(node, view)
                                    : range_read_ticket(node, range, view);
}

/* ---- expiry ---- */

enum { EXPIRED_PER_RECORD = 256, EXPIRED_ROUNDS = 20, EXPIRED_NS = 2000000 };
/* Longer than the entry of a chore's slice usually takes to be applied. */
enum { CHORES_NS = 100000000 };

struct expiring {
    struct node *node;
    size_t count, keys_size;
    struct {
        uint16_t range, bucket, size;
        const uint8_t *key; /* in `keys` */
    } at[EXPIRED_PER_RECORD];
    uint8_t keys[EXPIRED_PER_RECORD * ENGINE_EXPIRED_KEY + KEY_SIZE_MAX];
};

static void note_expired(void *ctx, uint16_t range, struct bytes stored)
{
    struct expiring *expiring = ctx;
    if (!node_serves(expiring->node, range)) return; /* its leader does it */
    struct bytes key = bytes_of(stored.at + 2, stored.size - 2);
    size_t i = expiring->count++;
    ASSERT(i < EXPIRED_PER_RECORD);
    expiring->at[i].range = range;
    expiring->at[i].bucket = node_stored_bucket(expiring->node, range, load_u16_be(stored.at));
    expiring->at[i].size = (uint16_t)key.size;
    ASSERT(key.size <= sizeof expiring->keys - expiring->keys_size);
    expiring->at[i].key = memcpy(expiring->keys + expiring->keys_size, key.at, key.size);
    expiring->keys_size += key.size;
}

static int by_range(const void *a, const void *b)
{
    return (int)load_u16(a) - (int)load_u16(b);
}

/* Takes those out that are not to be removed, and tells of them. */
static void tell_due(struct expiring *expiring)
{
    struct node *node = expiring->node;
    const struct node_config *config = &node->config;
    size_t left = 0;
    for (size_t i = 0; i < expiring->count; i++) {
        uint16_t range = expiring->at[i].range, bucket = expiring->at[i].bucket;
        struct bytes key = bytes_of(expiring->at[i].key, expiring->at[i].size);
        if (node_is_of_collections(bucket))
            node->expiry.chores_until_ns = node->host.now_ns + CHORES_NS;
        if (node_bucket_lock(node, bucket) != NODE_UNLOCKED) continue;
        if (bucket < NODE_BUCKETS_DUE)
            expiring->at[left++] = expiring->at[i];
        else if (config->due != NULL && !read_is_changing(node, range, bucket, key))
            config->due(config->ctx, range, bucket, key);
    }
    expiring->count = left;
}

static void tell_expired(struct node *node, uint16_t range, uint16_t bucket, struct bytes key)
{
    const struct node_config *config = &node->config;
    node->expiry.removed++;
    if (config->expired != NULL && bucket < NODE_BUCKETS_MAX && range != META_RANGE &&
        range <= config->ranges)
        config->expired(config->ctx, bucket, key);
}

/* one entry for each range that has some of them */
static void remove_noted(struct expiring *expiring)
{
    struct node *node = expiring->node;
    tell_due(expiring);
    qsort(expiring->at, expiring->count, sizeof expiring->at[0], by_range);
    for (size_t i = 0; i < expiring->count;) {
        uint16_t range = expiring->at[i].range;
        node_txn_begin(node);
        for (; i < expiring->count && expiring->at[i].range == range; i++) {
            struct bytes key = bytes_of(expiring->at[i].key, expiring->at[i].size);
            if (read_is_changing(node, range, expiring->at[i].bucket, key)) continue;
            if (node_delete_in(node, range, expiring->at[i].bucket, key))
                tell_expired(node, range, expiring->at[i].bucket, key);
        }
        node_txn_commit(node);
    }
}

void txn_remove_expired(struct node *node)
{
    static _Thread_local struct expiring expiring;
    node->expiry.urgent = false;
    size_t each = effect_size(ENGINE_EXPIRED_KEY, 0);
    size_t most = wal_record_size_max(engine_wal(node->host.engine)) / 2 / each;
    if (most > EXPIRED_PER_RECORD) most = EXPIRED_PER_RECORD;
    if (most == 0 || (node->host.now_ns < node->expiry.held_until_ns && node_alone(node))) return;
    uint64_t started_ns = host_clock_ns(&node->host);
    node->expiry.more = true;
    for (uint32_t round = 0; round < EXPIRED_ROUNDS && node->expiry.more; round++) {
        if (node_admit_removal(node, most * each + KEY_SIZE_MAX) != OK) return;
        expiring.node = node;
        expiring.count = expiring.keys_size = 0;
        node->expiry.more = engine_expired(
            node->host.engine, node->now_ms, (uint32_t)most, note_expired, &expiring);
        remove_noted(&expiring);
        if (node->host.failed || host_clock_ns(&node->host) - started_ns > EXPIRED_NS) return;
    }
}
