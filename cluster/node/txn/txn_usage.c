#include "cluster/node/buckets/use_record.h"
#include "cluster/node/txn/txn_internal.h"

/* Quota counting: an effect on a counted bucket updates its usage records in the same transaction. */

bool txn_put_size(struct node *node, uint16_t range, uint16_t bucket, const struct use_size *size)
{
    bool stays = size->bytes != 0;
    struct effect effect = {.kind = stays ? EFFECT_PUT : EFFECT_DELETE,
        .flags = stays ? TYPE_STRING : DELETE_BRIEF,
        .range = range,
        .bucket = NODE_SIZE_BUCKETS + bucket,
        .key = bytes_of(size->id, sizeof size->id)};
    uint8_t *at =
        txn_append(node, group_of(&node->host, range), &effect, stays ? sizeof(uint64_t) : 0);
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
    if (change == NULL) return txn_append(node, group, &count, 0) != NULL;
    if (change->clears_sizes && txn_append(node, group, &clear, 0) == NULL) return false;
    if (change->resizes && !txn_put_size(node, group->id, bucket, &change->size)) return false;
    if (!change->rewrites) return true;
    uint8_t *at = txn_append(node, group, &count, use_encoded_size(&change->record));
    if (at != NULL) use_encode(&change->record, at);
    return at != NULL;
}

/* With the records that count the bucket: all or none. One that cannot be kept up goes, and is made anew. */
uint8_t *txn_append_counted(
    struct node *node, struct group *group, struct effect *effect, size_t value_size)
{
    struct use_change change;
    effect->value.size = value_size;
    enum err err = use_follow(node, group, effect, &change);
    if (err == ERR_NOT_FOUND) return txn_append(node, group, effect, value_size);
    struct node_savepoint before = node_txn_savepoint(node);
    uint8_t *at =
        ARRAY_ROOM(&node->use.notes, 1) ? txn_append(node, group, effect, value_size) : NULL;
    if (at == NULL ||
        !append_change(
            node, group, stored_decode(effect->bucket).owner, err == OK ? &change : NULL)) {
        node_txn_rollback(node, &before);
        return NULL;
    }
    if (err == OK) use_note(node, &change.note);
    return at;
}
