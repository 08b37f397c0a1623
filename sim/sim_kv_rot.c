#include "base/prng.h"
#include "sim/sim_kv.h"
#include "sim/sim_kv_internal.h"
#include "storage/runs/run.h"

/* Flips bits in the values of a simulated store. */

/* The damage is on the disk: snapshots that share the node see it too. */
static void node_rot(const struct map_node *node, uint64_t bit)
{
    uint8_t *value = (uint8_t *)(uintptr_t)sim_map_value(node).at;
    bit %= node->value_size * 8;
    value[bit / 8] ^= (uint8_t)(1u << (bit % 8));
}

enum err sim_kv_rot(
    struct sim_kv_world *world, const char *name, uint16_t range, struct bytes key, uint64_t bit)
{
    const struct map_node *node = map_get(sim_kv_root(world, name), range, key);
    if (node == NULL) return ERR_NOT_FOUND;
    node_rot(node, bit);
    return OK;
}

/* Flips a bit of the first value in a block of a run. False: the node is no such block. Pages of the tree and keys of
 * runs do not rot here, because only a real store can be condemned. */
static bool rot_run(const struct map_node *node, struct prng *prng)
{
    uint64_t number = space_of(node) == SPACE_BLOCKS ? load_u64_be(user_key(node).at) : UINT64_MAX;
    if (number % (1U << RUN_BLOCK_BITS) >= run_index_block(0)) return false;
    uint8_t *page = (uint8_t *)(uintptr_t)sim_map_value(node).at;
    size_t size = load_u16(page + RUN_PAGE_FRONT + 2);
    if (size == 0) return false;
    uint64_t bit = prng_below(prng, size * 8);
    page[RUN_PAGE_FRONT + load_u16(page + sizeof(uint32_t)) + bit / 8] ^= (uint8_t)(1U << bit % 8);
    return true;
}

enum err sim_kv_rot_any(struct sim_kv_world *world, const char *name, struct prng *prng,
    uint16_t *range_out, struct bytes *key_out)
{
    const struct map_node *root = sim_kv_root(world, name);
    uint8_t end_at[NAME_MAX_BYTES];
    struct bytes end = name_of(end_at, SPACE_META, bytes_of("", 0));
    uint64_t values = 0;
    *range_out = 0;
    *key_out = bytes_of(NULL, 0);
    for (int tries = 0; root != NULL && tries < 8; tries++) {
        if (rot_run(sim_map_at(root, prng_below(prng, sim_map_count(root))), prng)) return OK;
    }
    /* values come before everything else; count them by their place */
    for (const struct map_node *node = root; node != NULL;) {
        if (bytes_compare(sim_map_key(node), end) < 0) {
            values += sim_map_count(node->left) + 1;
            node = node->right;
        } else {
            node = node->left;
        }
    }
    if (values == 0) return ERR_NOT_FOUND;
    const struct map_node *node = sim_map_at(root, prng_below(prng, values));
    node_rot(node, prng_next(prng));
    *range_out = (uint16_t)space_of(node);
    *key_out = user_key(node);
    return OK;
}
