#include "cluster/node/chore.h"
#include "cluster/node/txn/txn_internal.h"
#include "storage/index_id.h"
#include "storage/orphans.h"

/* A range's leader deletes the pages that its scrub has found with neither a key nor a garbage collection task. */

enum { ORPHAN_PAGES = 128, ORPHAN_BYTES = 1 << 20, ORPHANS_NS = 2000000 };

struct page_list {
    uint8_t keys[ORPHAN_PAGES][DELETED_KEY_SIZE];
    size_t count, bytes;
};

static bool list_page(void *ctx, struct bytes key, const struct value *page)
{
    struct page_list *list = ctx;
    if (key.size == sizeof *list->keys) memcpy(list->keys[list->count++], key.at, key.size);
    list->bytes += page->bytes.size;
    return list->bytes < ORPHAN_BYTES;
}

/* Deletes the next pages in one entry. False: none is left, or they cannot be deleted now; the scrub then finds them
 * again. */
static bool delete_orphaned(struct node *node, struct orphan *orphan)
{
    uint16_t range = orphan->range;
    ASSERT(!is_index_record(bytes_of(orphan->id, VALUE_ID_SIZE)));
    if (!node_serves(node, range)) return false;
    uint16_t bucket = node_stored_bucket(node, range, NODE_PART_BUCKETS + orphan->bucket);
    if (!node_is_of_collections(bucket)) return false; /* a regrouping clears that set */
    struct page_list list = {0};
    uint8_t after[DELETED_KEY_SIZE];
    bool more;
    memcpy(after, orphan->id, VALUE_ID_SIZE);
    store_u64_be(after + VALUE_ID_SIZE, orphan->last_page);
    enum err err = node_page(node, range, bucket, bytes_of(after, VALUE_ID_SIZE),
        bytes_of(after, sizeof after), ORPHAN_PAGES, &more, list_page, &list);
    if (err != OK || list.count == 0) return false;
    orphan->last_page = load_u64_be(list.keys[list.count - 1] + VALUE_ID_SIZE);
    bool deleted = true;
    node_txn_begin(node);
    for (size_t i = 0; i < list.count && deleted; i++) {
        struct bytes key = bytes_of(list.keys[i], sizeof *list.keys);
        /* orphans_next() knows only what is applied, and a restore may have proposed to put the page again */
        deleted =
            !read_is_changing(node, range, bucket, key) && node_delete_in(node, range, bucket, key);
    }
    (void)node_txn_end(node, deleted);
    return deleted;
}

void txn_delete_orphans(struct node *node)
{
    struct orphans *orphans = engine_orphans(node->host.engine);
    struct orphan *orphan = orphans_next(orphans);
    if (orphan == NULL) return;
    uint64_t until_ns = host_clock_ns(&node->host) + ORPHANS_NS;
    while (orphan != NULL && host_clock_ns(&node->host) < until_ns &&
        node_admit_removal(node, ORPHAN_PAGES * effect_size(DELETED_KEY_SIZE, 0)) == OK) {
        if (!delete_orphaned(node, orphan)) orphans_drop(orphans);
        orphan = orphans_next(orphans);
    }
}
