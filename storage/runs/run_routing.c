#include "storage/runs/run_routing.h"

#include "base/stored.h"

enum {
    VALUE_MAX = KV_PAGE_SIZE, /* a larger value costs more than its leaf */
    KEYS_PER_ENTRY_MAX = 4096, /* of the tree: all runs of a stack would save hardly a leaf */
    SAMPLES = 16,
    NEIGHBOURS = 4, /* so many keys on one leaf are written to it */
};

static const uint8_t *note_leaf(void *ctx, const struct kv_page *page)
{
    if (page->kind == KV_BRANCH) return page->at;
    *(uint64_t *)ctx = page->extent.offset;
    return NULL;
}

/* Reads only branches. */
static uint64_t leaf_of(const struct run_source *source, const struct memtable_entry *entry)
{
    uint64_t offset = 0;
    source->ops->probe(
        source->read, entry->range, entry->key, 1, &(struct kv_gate){note_leaf, &offset});
    return offset;
}

static bool is_scattered(
    const struct routing *routing, struct kv_read *read, struct memtable_cursor cursor)
{
    struct run_source source = runs_source(read);
    struct memtable_entry entry;
    uint64_t stride = NEIGHBOURS + memtable_range_count(cursor.memtable, routing->range) / SAMPLES;
    uint64_t count = 0, samples = 0, together = 0, leaf = 0, keys;
    for (; memtable_cursor_get(&cursor, &entry) && load_u16_be(entry.key.at) == routing->bucket;
        count++) {
        if (count % stride == 0) leaf = leaf_of(&source, &entry);
        if (count % stride == NEIGHBOURS - 1) {
            samples++;
            together += leaf_of(&source, &entry) == leaf;
        }
        memtable_cursor_next(&cursor);
    }
    return count >= routing->limits->batch_min && 2 * together <= samples &&
        source.ops->count(read, routing->range, routing->bucket, &keys) == OK &&
        count * KEYS_PER_ENTRY_MAX >= keys;
}

static bool prefers_run(
    struct routing *routing, struct kv_read *read, const struct memtable_cursor *cursor)
{
    const struct run_set *set = runs_of(read);
    bool is_new = run_set_stack(set, routing->range, routing->bucket) == NULL;
    if (!routing->may_choose || routing->range == 0 || routing->range > routing->data_ranges ||
        stored_decode(routing->bucket).kind != NODE_KEY_BUCKETS ||
        (is_new && (set != NULL ? set->stacks.count : 0) + routing->new_stacks >= RUN_STACKS_MAX) ||
        !is_scattered(routing, read, *cursor))
        return false;
    routing->new_stacks += is_new;
    return routing->has_chosen = true;
}

bool routing_takes_run(struct routing *routing, struct kv_read *read,
    const struct memtable_cursor *cursor, const struct memtable_entry *entry)
{
    if (entry->key.size < 2 || entry->key.size > RUN_KEY_MAX) return false;
    uint16_t bucket = load_u16_be(entry->key.at);
    if (!routing->is_decided || routing->range != entry->range || routing->bucket != bucket) {
        routing->is_decided = true;
        routing->range = entry->range;
        routing->bucket = bucket;
        routing->prefers_run = prefers_run(routing, read, cursor);
    }
    return (routing->prefers_run && entry->value.bytes.size <= VALUE_MAX) ||
        runs_may_have(read, entry->range, entry->key, 0);
}
