#include "cluster/node/backup/whole_values.h"
#include "cluster/node/txn/txn_internal.h"

/* The log has only the changed pages of a string. So for changefeeds, the commit adds a copy of each watched string
 * that the transaction leaves in pages, as far as there is room.
 *
 * The copy is the value of a delete in FEED_COPY_BUCKET, so no replica or restore of any release stores it. The header
 * is put again as the next effect of the same entry, whose index is the string's version. */

void node_txn_want_copies(struct node *node, node_copy_fn *copy, void *ctx)
{
    ASSERT(node->host.drafting);
    node->txn.copy = copy;
    node->txn.copier = ctx;
}

bool node_txn_wants_copies(const struct node *node)
{
    return node->txn.copy != NULL;
}

uint8_t *node_put_copy(struct node *node, struct effect header, size_t size)
{
    struct group *group = group_of(&node->host, header.range);
    struct effect copy = {.kind = EFFECT_DELETE,
        .range = header.range,
        .bucket = FEED_COPY_BUCKET,
        .key = bytes_of_text("copy")};
    struct bytes value = header.value;
    size_t both = effect_size(copy.key.size, size) + effect_size(header.key.size, value.size);
    ASSERT(header.flags == PAGED_STRING && size <= VALUE_SIZE_MAX);
    ASSERT(!node->txn.keeps_last); /* or a copy would supersede the one before */
    if (!txn_can_grow(node, both) || !txn_make_room(node, both, false)) return NULL;
    bool may_split = node->txn.may_split;
    node->txn.may_split = false;
    uint8_t *at = txn_append(node, group, &copy, size);
    uint8_t *header_at = at != NULL ? txn_append(node, group, &header, value.size) : NULL;
    node->txn.may_split = may_split;
    if (header_at == NULL) return NULL;
    memcpy(header_at, value.at, value.size);
    return at;
}

void txn_add_copies(struct node *node)
{
    struct node_txn *txn = &node->txn;
    txn->keeps_last = false;
    for (size_t i = 0, count = txn->effects.count; i < count; i++) {
        const struct pending_entry *last = txn->effects.at[i].entry;
        if (last == NULL || last->effect.flags != PAGED_STRING || last->txn_place != i) continue;
        struct effect header = last->effect;
        header.bucket = node_stored_bucket(node, header.range, header.bucket);
        struct node_savepoint before = node_txn_savepoint(node);
        size_t mark = node_values(node)->used;
        if (!txn->copy(txn->copier, &header)) node_txn_rollback(node, &before);
        value_arena_release(node_values(node), mark);
    }
}
