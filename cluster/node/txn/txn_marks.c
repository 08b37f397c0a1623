#include "cluster/node/txn/marks.h"
#include "cluster/node/txn/txn_internal.h"

/* The marks of a transaction are in one buffer:   u16 bucket | u16 size of the key | u8 only_expiry | key */

enum { ONLY_EXPIRY_AT = 4, MARK_HEADER = 5 };

uint64_t node_catalog_epoch(const struct node *node)
{
    return 1 + node->host.stats.leader_changes + node->buckets.closings +
        node->indexed.catalog_writes;
}

bool txn_mark(struct node *node, const struct effect *effect)
{
    struct node_txn *txn = &node->txn;
    if (!ARRAY_ROOM(&txn->marks, MARK_HEADER + effect->key.size)) return false;
    uint8_t *at = txn->marks.at + txn->marks.count;
    store_u16(at, effect->bucket);
    store_u16(at + 2, (uint16_t)effect->key.size);
    at[ONLY_EXPIRY_AT] = false;
    (void)bytes_put(at + MARK_HEADER, effect->key);
    txn->last_mark = txn->marks.count;
    txn->marks.count += MARK_HEADER + effect->key.size;
    return true;
}

static struct key_mark mark_at(const struct node *node, size_t offset)
{
    ASSERT(offset + MARK_HEADER <= node->txn.marks.count);
    const uint8_t *at = node->txn.marks.at + offset;
    return (struct key_mark){
        load_u16(at), at[ONLY_EXPIRY_AT] != 0, bytes_of(at + MARK_HEADER, load_u16(at + 2))};
}

bool node_txn_has_marks(const struct node *node)
{
    return node->txn.marks_taken < node->txn.marks.count;
}

struct key_mark node_txn_first_mark(const struct node *node)
{
    return mark_at(node, node->txn.marks_taken);
}

void node_txn_take_mark(struct node *node)
{
    node->txn.marks_taken += MARK_HEADER + node_txn_first_mark(node).key.size;
}

void node_txn_drop_marks(struct node *node)
{
    node->txn.marks_taken = node->txn.marks.count;
}

void node_txn_mark_only_expiry(struct node *node, struct bytes key)
{
    size_t last = node->txn.last_mark;
    if (last < node->txn.marks.count && bytes_equal(mark_at(node, last).key, key))
        node->txn.marks.at[last + ONLY_EXPIRY_AT] = true;
}

bool node_txn_has_written_catalog(const struct node *node)
{
    return node->host.drafting && node->txn.has_written_catalog;
}
