#include "base/hash.h"
#include "sim/sim_kv_internal.h"

/* The blocks of a simulated store. */

static struct bytes block_name(uint8_t at[8], uint64_t number)
{
    store_u64_be(at, number);
    return bytes_of(at, 8);
}

enum err sim_block_get(struct kv_read *read, uint64_t number, struct bytes *block_out)
{
    ASSERT(read->active);
    uint8_t at[8];
    const struct map_node *node = map_get(read->root, SPACE_BLOCKS, block_name(at, number));
    if (node == NULL) return ERR_NOT_FOUND;
    *block_out = sim_map_value(node);
    return OK;
}

enum err sim_block_seek(struct kv_read *read, uint64_t *number)
{
    ASSERT(read->active);
    uint8_t at[8], name[NAME_MAX_BYTES];
    const struct map_node *node =
        sim_map_from(read->root, name_of(name, SPACE_BLOCKS, block_name(at, *number)), false);
    if (node == NULL || space_of(node) != SPACE_BLOCKS) return ERR_NOT_FOUND;
    *number = load_u64_be(user_key(node).at);
    return OK;
}

const uint8_t *sim_block_admit(
    struct kv_read *read, struct bytes part, enum kv_page_kind kind, const struct kv_gate *gate)
{
    (void)read;
    struct kv_page page = {
        .kind = kind, .extent = {hash64(0, part) * KV_PAGE_SIZE, KV_PAGE_SIZE}, .at = part.at};
    return gate->admit(gate->ctx, &page);
}

enum err sim_block_put(struct kv_write *write, uint64_t number, struct bytes block)
{
    uint8_t at[8];
    if (!write->active) return write->failed;
    ASSERT(map_get(write->root, SPACE_BLOCKS, block_name(at, number)) == NULL);
    map_put(&write->root, SPACE_BLOCKS, block_name(at, number), block);
    return OK;
}

enum err sim_block_del(struct kv_write *write, uint64_t number)
{
    uint8_t at[8];
    if (!write->active) return write->failed;
    map_del(&write->root, SPACE_BLOCKS, block_name(at, number));
    return OK;
}
