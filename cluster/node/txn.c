#include <stdlib.h>

#include "cluster/node/txn_internal.h"
#include "cluster/node/use_record.h"

/* Transactions: effects collect side by side and become one entry of their range at commit. While this node is alone
 * they may touch several ranges: then the entries share one log record, which is there as a whole or not at all. */

enum {
    SCRATCH_BYTES = 256 * 1024,
    USUAL_RECEIPT = 64, /* bytes of its effect */
    /* Only the last write of a collection or page counts towards a transaction's size, until this much is saved. */
    SUPERSEDED_BYTES_MAX = 128 << 20,
};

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
uint8_t *txn_effect_take(struct node *node, size_t size)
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
void txn_scratch_reset(struct node *node)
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
    txn_scratch_reset(node);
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
    if (!txn_fits_log(node, size)) return false;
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

/* Returns whether one transaction may write a record of this hidden bucket many times. */
static bool is_often_rewritten(uint16_t bucket)
{
    return stored_is_moved(bucket) || bucket == USE_BUCKET ||
        stored_decode(bucket).kind == NODE_SIZE_BUCKETS;
}

uint8_t *txn_append(
    struct node *node, struct group *group, struct effect *effect, size_t value_size)
{
    uint16_t bucket = effect->bucket;
    size_t size = effect_size(effect->key.size, value_size);
    if (!reserve_effect(node, group, size)) return NULL;
    uint8_t *at = txn_effect_take(node, size);
    if (at == NULL) return NULL;
    effect->bucket = stored_in(layout_of(node, effect->range, bucket), bucket);
    uint8_t *value = effect_encode(at, effect, value_size);
    effect->key = bytes_of(at + EFFECT_HEADER, effect->key.size);
    effect->value = bytes_of(value, value_size);
    touch(node, effect->range);
    uint64_t index = group->raft.last + 1;
    bool is_hidden = bucket >= NODE_BUCKETS_MAX; /* most effects need no decoding */
    if (is_hidden && node_is_of_collections(bucket)) lead_of(group)->parts_index = index;
    struct txn_effect *entry = &node->txn.effects.at[node->txn.effects.count++];
    *entry = (struct txn_effect){.at = at, .size = size, .range = effect->range};
    if (effect->kind == EFFECT_CLEAR_BUCKET) {
        pending_clear(&group->pending, effect->bucket, index);
        node->txn.shares = false;
    } else {
        entry->entry = pending_add(&group->pending, effect, index);
        if ((is_hidden && is_often_rewritten(bucket)) ||
            type_is_collection(value_type(effect->flags)))
            supersede(node, entry);
    }
    effect->bucket = bucket;
    node->txn.bytes += size;
    return value;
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
