#include <stdlib.h>

#include "base/progress.h"
#include "cluster/node/buckets/use_record.h"
#include "cluster/node/txn/marks.h"
#include "cluster/node/txn/txn_internal.h"

/* A transaction of many commands logs and holds only what it leaves. Compaction takes its effects out, and adds those
 * again that still matter. It drops an effect that a later one has superseded or a later clear hides, and the delete of
 * a record that only this transaction has put.
 *
 * A deleted large value needs no rule of its own: its GC task runs within the transaction (exec/call/scratch.h), and
 * turns its pages into such deletes. */

/* A client's key that was put and deleted keeps its delete, which changefeeds and tracking clients report. Beyond so
 * many keys it does not, so that temporary keys cannot add up to a limit. */
enum { NEEDLESS_DELETES_MAX = 1024 };
/* Likewise, so few bytes of writes before a clear are no reason to compact. */
enum { CLEARED_BYTES_MAX = 4096 };

static struct effect decode(const struct txn_effect *encoded)
{
    struct effect effect;
    enum err err = effect_next(&(struct bytes){encoded->at, encoded->size}, &effect);
    ASSERT(err == OK);
    return effect;
}

/* ---- what does not matter ---- */

static bool is_cleared_later(const struct node *node, const struct txn_effect *effect)
{
    if (node->txn.clears == 0 || effect->range == META_RANGE) return false;
    uint64_t order = effect->entry != NULL ? effect->entry->order : effect->clear_order;
    return order <
        pending_clear_order(&group_of(&node->host, effect->range)->pending, decode(effect).bucket);
}

static size_t cleared_bytes(const struct node *node, size_t first)
{
    size_t bytes = 0;
    for (size_t i = first; i < node->txn.effects.count; i++) {
        const struct txn_effect *effect = &node->txn.effects.at[i];
        if (effect->size > 0 && is_cleared_later(node, effect)) bytes += effect->size;
        progress_count(i);
    }
    return bytes;
}

/* Call when the pending view has only the effects before this one. */
static bool is_needless_delete(struct node *node, uint16_t bucket, const struct effect *effect)
{
    struct value value;
    size_t mark = node_values(node)->used;
    bool is_absent = effect->kind == EFFECT_DELETE &&
        read_as_stored(node, NODE_PENDING, effect->range, bucket, effect->key, &value) ==
            ERR_NOT_FOUND;
    value_arena_release(node_values(node), mark);
    return is_absent &&
        (bucket >= NODE_BUCKETS_MAX || ++node->txn.needless_deletes > NEEDLESS_DELETES_MAX);
}

/* ---- compaction ---- */

/* Copies the effects from `first` on into a new chunk. Superseded and cleared ones lose their memory. NULL: no
 * memory. */
static struct scratch *copy_live(struct node *node, size_t first, size_t cleared)
{
    struct txn_effect *end = node->txn.effects.at + node->txn.effects.count;
    size_t size = 0;
    for (const struct txn_effect *effect = node->txn.effects.at + first; effect < end; effect++)
        size += effect->size;
    struct scratch *chunk = malloc(sizeof *chunk + size - cleared);
    if (chunk == NULL) return NULL;
    *chunk = (struct scratch){.capacity = size - cleared};
    for (struct txn_effect *effect = node->txn.effects.at + first; effect < end; effect++) {
        uint8_t *at = chunk->at + chunk->used;
        progress_count((size_t)(end - effect));
        if (effect->size == 0 || is_cleared_later(node, effect)) {
            effect->at = NULL;
            continue;
        }
        ASSERT(effect->size <= chunk->capacity - chunk->used);
        progress_copy(at, effect->at, effect->size);
        effect->at = at;
        chunk->used += effect->size;
    }
    return chunk;
}

/* Adds an effect that txn_drop_effects() has taken out, so every table has room for it. The entries are filled anew,
 * or those that held only dropped effects would be logged empty. */
static void add_again(struct node *node, struct txn_effect dropped)
{
    struct node_txn *txn = &node->txn;
    struct group *group = group_of(&node->host, dropped.range);
    struct effect effect = decode(&dropped);
    uint16_t bucket = node_stored_bucket(node, dropped.range, effect.bucket);
    if (dropped.superseded_size != 0 && is_needless_delete(node, bucket, &effect)) return;
    if (bucket != RECEIPT_BUCKET && txn_must_split(node, dropped.size)) {
        txn->number++;
        txn->entry_bytes = TIME_BYTES;
    }
    uint64_t index = group->raft.last + 1 + txn->number;
    struct txn_effect *added = &txn->effects.at[txn->effects.count++];
    *added = dropped;
    added->superseded_size = 0;
    added->number = txn->number;
    if (dropped.base_age != 0) added->base_age = dropped.base_age - dropped.number + txn->number;
    if (node_is_of_collections(bucket) && lead_of(group)->parts_index < index)
        lead_of(group)->parts_index = index;
    txn->bytes += dropped.size;
    txn->entry_bytes += dropped.size;
    if (effect.kind == EFFECT_CLEAR_BUCKET) {
        added->clear_order = pending_clear(&group->pending, effect.bucket, index);
    } else {
        added->entry = pending_add(&group->pending, &effect, index);
        if (effect_is_patch(&effect)) txn_show_renewal(added->entry);
        txn_supersede(node, added);
    }
}

/* No rollback ends behind the savepoint any more, so its quota notes can be added up. */
static void merge_notes(struct node_use *use, size_t effects)
{
    size_t first = use->notes.count;
    while (first > 0 && use->notes.at[first - 1].effects >= effects)
        first--;
    size_t end = first;
    for (size_t i = first; i < use->notes.count; i++) {
        struct use_note note = use->notes.at[i];
        size_t same = first;
        while (same < end &&
            (use->notes.at[same].bucket != note.bucket ||
                use->notes.at[same].counted != note.counted))
            same++;
        if (same < end) quota_add(&note.growth, use->notes.at[same].growth, 1);
        note.effects = effects;
        use->notes.at[same] = note;
        end += same == end;
    }
    use->notes.count = end;
}

static void compact(struct node *node, struct node_savepoint *savepoint, size_t cleared)
{
    struct node_txn *txn = &node->txn;
    size_t count = txn->effects.count;
    struct scratch *live = copy_live(node, savepoint->effects, cleared);
    if (live == NULL) return;
    txn_drop_effects(node, savepoint);
    live->next = txn->scratch;
    txn->scratch = live;
    for (size_t i = savepoint->effects; i < count; i++) {
        if (txn->effects.at[i].at != NULL) add_again(node, txn->effects.at[i]);
        progress_count(i);
    }
    savepoint->compacted = txn->superseded_bytes;
    merge_notes(&node->use, savepoint->effects);
}

void node_txn_compact(struct node *node, struct node_savepoint *savepoint)
{
    /* Cleared effects count against the limits until they are dropped, so fewer of them are tolerated. */
    enum { SUPERSEDED_SHARE = 2, CLEARED_SHARE = 16 };
    const struct node_txn *txn = &node->txn;
    ASSERT(txn->keeps_last && txn->superseded_bytes >= savepoint->compacted);
    if (!node_txn_has_marks(node)) node->txn.marks.count = node->txn.marks_taken = savepoint->marks;
    size_t garbage = txn->superseded_bytes - savepoint->compacted;
    bool is_due = garbage > txn->bytes / SUPERSEDED_SHARE && garbage >= node->config.entry_bytes;
    if (!is_due && savepoint->clears == txn->clears) return;
    savepoint->clears = txn->clears;
    size_t cleared = cleared_bytes(node, savepoint->effects);
    if (!is_due && cleared <= CLEARED_BYTES_MAX) return;
    if (is_due || cleared > txn->bytes / CLEARED_SHARE) compact(node, savepoint, cleared);
}

void txn_compact_all(struct node *node)
{
    struct node_savepoint start = {.bytes = TIME_BYTES, .entry_bytes = TIME_BYTES};
    size_t cleared = node->txn.clears > 0 ? cleared_bytes(node, 0) : 0;
    /* a watched string whose pages are cleared can have no copy, so its put must go */
    if (cleared > (node->txn.copy != NULL ? 0 : CLEARED_BYTES_MAX) || node->txn.deletes_own_page ||
        node->txn.needless_deletes > NEEDLESS_DELETES_MAX)
        compact(node, &start, cleared);
}
