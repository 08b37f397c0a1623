#include "cluster/node/marks.h"
#include "cluster/node/txn_internal.h"
#include "storage/index_id.h"

/* The marks of a transaction are in one buffer:   u16 bucket | u16 size of the key | u8 only_expiry | key */

enum { ONLY_EXPIRY_AT = 4, MARK_HEADER = 5 };

uint64_t node_catalog_epoch(const struct node *node)
{
    return 1 + node_lead_changes(node) + node->buckets.closings + node->indexed.catalog_writes;
}

/* Every write asks, so the answer is cached. A catalog that cannot be read counts as present. */
static bool has_catalog(struct node *node, uint16_t range, uint16_t bucket)
{
    struct node_indexed *indexed = &node->indexed;
    if (indexed->epoch != node_catalog_epoch(node)) {
        *indexed = (struct node_indexed){
            .catalog_writes = indexed->catalog_writes, .epoch = node_catalog_epoch(node)};
    }
    if (bucket_set_has(&indexed->known, bucket)) return bucket_set_has(&indexed->buckets, bucket);
    uint16_t own = node_bucket_range(node, bucket), parts = NODE_PART_BUCKETS + bucket;
    if (own == 0 && node_bucket_settings(node, bucket) != NULL)
        bucket_set_add(&indexed->known, bucket);
    if (own != range || own == 0) return false;
    uint8_t at[INDEX_RECORD_KEY_SIZE];
    struct bytes key = index_meta_key(node_bucket_settings(node, bucket)->slot, META_CATALOG, at);
    struct value catalog;
    enum err err = node_get_header(node, NODE_PENDING, range, parts, key, &catalog);
    if ((err == OK || err == ERR_NOT_FOUND) && !read_is_changing(node, range, parts, key)) {
        bucket_set_add(&indexed->known, bucket);
        if (err == OK) bucket_set_add(&indexed->buckets, bucket);
    }
    return err != ERR_NOT_FOUND;
}

static void note_catalog(struct node *node, const struct effect *effect)
{
    if (effect->kind == EFFECT_CLEAR_BUCKET || !is_catalog_or_stale_flag(effect->key) ||
        stored_decode(effect->bucket).kind != NODE_PART_BUCKETS)
        return;
    node->indexed.catalog_writes++;
    node->txn.has_written_catalog = true;
}

bool txn_mark(struct node *node, const struct effect *effect)
{
    struct node_txn *txn = &node->txn;
    if (effect->bucket >= NODE_BUCKETS_MAX) {
        note_catalog(node, effect);
        return true;
    }
    if (!has_catalog(node, effect->range, effect->bucket)) return true;
    if (effect->kind == EFFECT_CLEAR_BUCKET) {
        node->indexed.catalog_writes++; /* the catalog goes with the keys */
        return true;
    }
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

bool node_txn_flag_stale(struct node *node, uint16_t bucket)
{
    uint8_t at[INDEX_RECORD_KEY_SIZE];
    uint16_t range = node_bucket_range(node, bucket);
    ASSERT(range != 0);
    struct bytes key = index_meta_key(node_bucket_settings(node, bucket)->slot, META_STALE, at);
    return txn_put_u32(node, range, NODE_PART_BUCKETS + bucket, key, 1);
}

bool node_txn_has_written_catalog(const struct node *node)
{
    return node->host.drafting && node->txn.has_written_catalog;
}

bool txn_settle_marks(struct node *node)
{
    node_txn_allow_large(node);
    struct node_savepoint before = node_txn_savepoint(node);
    if (node->config.marked != NULL && node->config.marked(node->config.ctx)) {
        ASSERT(!node_txn_has_marks(node));
        return true;
    }
    node_txn_rollback(node, &before);
    struct bucket_set flagged = {0};
    for (; node_txn_has_marks(node); node_txn_take_mark(node)) {
        uint16_t bucket = node_txn_first_mark(node).bucket;
        if (!bucket_set_has(&flagged, bucket) && !node_txn_flag_stale(node, bucket)) return false;
        bucket_set_add(&flagged, bucket);
    }
    return true;
}
