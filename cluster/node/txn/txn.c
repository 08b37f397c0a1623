#include <stdlib.h>

#include "base/progress.h"
#include "cluster/node/buckets/use_record.h"
#include "cluster/node/txn/txn_internal.h"

/* Transactions: effects collect side by side and become one entry of their range at commit. While this node is alone
 * they may touch several ranges: then the entries share one log record, which is there as a whole or not at all.
 *
 * A large transaction becomes several entries in each of its ranges (cluster/replica/partial.c). A key's version is the
 * index of its entry, so each effect gets its entry when it is added. */

enum {
    SCRATCH_BYTES = 256 * 1024,
    USUAL_RECEIPT = 64, /* bytes of its effect */
    EFFECTS_KEPT = 1 << 16, /* places in the array, for the next transaction */
};

void node_txn_begin(struct node *node)
{
    ASSERT(!node->host.drafting && !in_read_phase());
    node->host.drafting = true;
    node->txn.effects.count = 0;
    node->txn.touched_count = 0;
    node->use.notes.count = 0;
    node->txn.bytes = node->txn.entry_bytes = TIME_BYTES;
    node->txn.number = 0;
    node->txn.may_split = node->txn.keeps_last = false;
    node->txn.superseded_bytes = node->txn.clears = node->txn.needless_deletes = 0;
    node->txn.gc_tasks.count = node->txn.pages = node->txn.pages_before_task = 0;
    node->txn.deletes_own_page = false;
    node->txn.has_bases = false;
    node->txn.has_written_catalog = false;
    node->txn.shares = false;
    node->txn.author = 0;
    node->txn.copy = NULL;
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

void node_txn_allow_large(struct node *node)
{
    ASSERT(node->host.drafting);
    node->txn.may_split = node_level(node) >= LEVEL_LARGE;
}

void node_txn_keep_last(struct node *node)
{
    node->txn.keeps_last = true;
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
    node->txn.lacks_disk = false;
    node->txn.overdraft = 0;
    node->txn.marks.count = node->txn.marks_taken = 0;
    node->txn.last_mark = SIZE_MAX;
    if (node->txn.effects.capacity <= EFFECTS_KEPT) return;
    free(node->txn.effects.at);
    memset(&node->txn.effects, 0, sizeof node->txn.effects);
    free(node->txn.marks.at);
    memset(&node->txn.marks, 0, sizeof node->txn.marks);
}

void txn_deinit(struct node *node)
{
    txn_scratch_reset(node);
    free(node->txn.scratch);
    free(node->txn.touched);
    free(node->txn.effects.at);
    free(node->txn.gc_tasks.at);
    free(node->txn.marks.at);
    free(node->use.notes.at);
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
 * The memory of the one before may still be borrowed. It stays until the transaction ends or is compacted. */
void txn_supersede(struct node *node, struct txn_effect *newest)
{
    struct node_txn *txn = &node->txn;
    size_t place = (size_t)(newest - txn->effects.at), before = newest->entry->txn_place;
    newest->entry->txn_place = place;
    if (before >= place || txn->effects.at[before].entry != newest->entry) return;
    if (txn->effects.at[before].number == txn->number)
        txn->entry_bytes -= txn->effects.at[before].size;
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
    bool is_receipt = bucket == RECEIPT_BUCKET && size <= RECEIPT_ROOM;
    if (!txn_make_room(node, size, is_receipt) || !ARRAY_ROOM(&node->txn.effects, 1) ||
        pending_reserve(&group->pending) != OK)
        return NULL;
    progress_count(node->txn.effects.count);
    uint8_t *at = txn_effect_take(node, size);
    if (at == NULL) return NULL;
    effect->bucket = stored_in(layout_of(node, effect->range, bucket), bucket);
    uint8_t *value = effect_encode(at, effect, value_size);
    effect->key = bytes_of(at + EFFECT_HEADER, effect->key.size);
    effect->value = bytes_of(value, value_size);
    touch(node, effect->range);
    uint64_t index = group->raft.last + 1 + node->txn.number;
    bool is_hidden = bucket >= NODE_BUCKETS_MAX; /* most effects need no decoding */
    if (is_hidden && node_is_of_collections(bucket)) lead_of(group)->parts_index = index;
    struct txn_effect *entry = &node->txn.effects.at[node->txn.effects.count++];
    *entry = (struct txn_effect){
        .at = at, .size = size, .number = node->txn.number, .range = effect->range};
    if (effect->kind == EFFECT_CLEAR_BUCKET) {
        entry->clear_order = pending_clear(&group->pending, effect->bucket, index);
        node->txn.clears++;
        node->txn.shares = false;
    } else {
        entry->entry = pending_add(&group->pending, effect, index);
        if (node->txn.keeps_last || (is_hidden && is_often_rewritten(bucket)) ||
            value_is_collection(effect->flags))
            txn_supersede(node, entry);
        if (is_hidden && node->txn.keeps_last) txn_note_hidden(node, bucket, entry);
    }
    effect->bucket = bucket;
    node->txn.bytes += size;
    node->txn.entry_bytes += size;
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
        .compacted = txn->superseded_bytes,
        .clears = txn->clears,
        .entry_bytes = txn->entry_bytes,
        .number = txn->number,
        .scratch = txn->scratch,
        .scratch_used = txn->scratch == NULL ? 0 : txn->scratch->used,
        .marks = txn->marks.count,
        .marks_taken = txn->marks_taken,
        .touched = txn->touched_count,
        .buckets = node->buckets.count};
}

void txn_drop_effects(struct node *node, const struct node_savepoint *savepoint)
{
    struct node_txn *txn = &node->txn;
    ASSERT(node->host.drafting && savepoint->effects <= txn->effects.count);
    while (txn->effects.count > savepoint->effects) {
        const struct txn_effect *last = &txn->effects.at[--txn->effects.count];
        pending_undo_last(&group_of(&node->host, last->range)->pending);
        if (last->superseded_size != 0)
            txn->effects.at[last->superseded].size = last->superseded_size;
    }
    txn->bytes = savepoint->bytes;
    txn->superseded_bytes = savepoint->superseded_bytes;
    txn->number = savepoint->number;
    txn->entry_bytes = savepoint->entry_bytes;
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

void node_txn_rollback(struct node *node, const struct node_savepoint *savepoint)
{
    ASSERT(savepoint->buckets == node->buckets.count);
    txn_drop_effects(node, savepoint);
    use_undo(node, savepoint->effects);
    node->txn.touched_count = savepoint->touched;
    node->txn.marks.count = savepoint->marks;
    node->txn.marks_taken = savepoint->marks_taken;
    node->txn.last_mark = SIZE_MAX;
}
