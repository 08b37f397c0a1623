#include "cluster/node/chore.h"
#include "cluster/node/txn/txn_internal.h"

/* The garbage collection tasks that a transaction has added, so that it can run them itself (exec/call/scratch.h). */

void txn_note_hidden(struct node *node, uint16_t bucket, const struct txn_effect *added)
{
    struct node_txn *txn = &node->txn;
    struct bytes key = added->entry->effect.key;
    bool puts = added->entry->effect.kind == EFFECT_PUT;
    if (!node_is_of_collections(bucket)) return;
    if (!puts && added->superseded_size != 0) txn->deletes_own_page = true;
    if (!puts || added->superseded_size != 0) return;
    if (stored_decode(bucket).kind == NODE_PART_BUCKETS) {
        txn->pages++;
        return;
    }
    /* a postponed task owns an unfinished value */
    if (added->entry->effect.expires_ms > node->now_ms) return;
    /* without memory, the task runs after the commit */
    if (key.size != DELETED_KEY_SIZE || txn->pages == 0 || !ARRAY_ROOM(&txn->gc_tasks, 1)) return;
    struct node_gc_task *task = &txn->gc_tasks.at[txn->gc_tasks.count++];
    *task = (struct node_gc_task){
        .range = added->range, .bucket = bucket, .new_pages = txn->pages - txn->pages_before_task};
    memcpy(task->key, key.at, sizeof task->key);
    txn->pages_before_task = txn->pages;
}

bool node_txn_take_gc_task(struct node *node, struct node_gc_task *task_out)
{
    if (node->txn.gc_tasks.count == 0) return false;
    *task_out = node->txn.gc_tasks.at[--node->txn.gc_tasks.count];
    return true;
}

bool node_txn_has_made(const struct node *node, uint16_t range, const uint8_t id[VALUE_ID_SIZE])
{
    uint32_t index = (uint32_t)(load_u64_be(id + VALUE_ID_SIZE - sizeof(uint64_t)) >> 32);
    return node->host.drafting && index == (uint32_t)group_of(&node->host, range)->raft.last + 1;
}
