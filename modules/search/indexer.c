#include "cluster/node/txn/marks.h"
#include "exec/call/collections.h"
#include "exec/call/hooks.h"
#include "modules/search/search.h"
#include "modules/search/store.h"

/* Updates the indexes for the keys that the open transaction has marked. */

enum { BATCH_STEPS = 1 << 16 }; /* of one search, which keeps the pages that it changes in memory */

static bool has_mark_in(const struct node *node, uint16_t bucket)
{
    return node_txn_has_marks(node) && node_txn_first_mark(node).bucket == bucket;
}

/* The index of a bucket that is being restored has only half arrived. It knows when its keys expire. */
static enum err skip_mark(struct node *node)
{
    struct key_mark mark = node_txn_first_mark(node);
    struct value value;
    node_txn_take_mark(node);
    bool has_expired =
        node_get(node, NODE_PENDING, mark.bucket, mark.key, &value) == ERR_NOT_FOUND &&
        node_get(node, NODE_COMMITTED, mark.bucket, mark.key, &value) == ERR_NOT_FOUND;
    return has_expired || node_txn_flag_stale(node, mark.bucket) ? OK : ERR_AGAIN;
}

static void index_batch(struct search *search, const struct bucket_store *store)
{
    struct node *node = store->host->node;
    struct catalog catalog;
    if (!catalog_load(search, &catalog)) return;
    size_t count = catalog.indexes.count;
    struct index **open = work_take_zeroed(search->work, count + 1, sizeof(struct index *));
    do {
        struct key_mark mark = node_txn_first_mark(node);
        for (size_t i = 0; i < count && search_spend(search, 1); i++) {
            if (!catalog_entry_covers(&catalog.indexes.at[i], mark.key)) continue;
            if (open[i] == NULL) open[i] = index_open(search, &catalog.indexes.at[i]);
            if (open[i] != NULL) index_update(open[i], mark.key, mark.only_expiry);
        }
        node_txn_take_mark(node);
    } while (has_mark_in(node, store->bucket) && search_ok(search) &&
        search_steps(search) < BATCH_STEPS);
    for (size_t i = 0; i < count && search_ok(search); i++) {
        if (open[i] == NULL) continue;
        index_save(open[i]);
        search_note_write(store->host, store->bucket, index_fresh_weight(open[i]));
    }
}

/* `call` may be NULL. After an error the transaction has a part of the updates. */
static enum err index_marked(struct op_host *host, struct call *call, size_t *written)
{
    struct node *node = host->node;
    struct work_limits limits = call != NULL ? call_work_limits(call) : (struct work_limits){0};
    while (node_txn_has_marks(node)) {
        struct search search;
        struct bucket_store store =
            bucket_store_of(host, NODE_PENDING, node_txn_first_mark(node).bucket);
        store.call = call;
        if (exec_hooks.lacks_pages(host, store.range, store.bucket)) {
            TRY(skip_mark(node));
            continue;
        }
        if (!bucket_search_begin(&search, &store, call != NULL ? &limits : NULL)) return ERR_NOMEM;
        struct scratch_mark mark = scratch_mark(&search);
        index_batch(&search, &store);
        enum err err = search_error(&search);
        scratch_release(&search, mark);
        search_end(&search);
        TRY(err);
        *written += store.written;
    }
    return OK;
}

void search_index_command(struct call *call, size_t before)
{
    size_t written = 0;
    if (call->abort || call->answer.error != ANSWER_SOUND) return;
    enum err err = index_marked(call->host, call, &written);
    enum err room = call_admit_written(call, written);
    if (err == OK && room == OK) return;
    answer_back(&call->answer, before);
    if (err != OK) {
        call_refuse_work(call, err);
    } else {
        call_refuse_no_room(call, room);
    }
    call->abort = true;
}

bool search_index_before_commit(struct op_host *host)
{
    return index_marked(host, NULL, &(size_t){0}) == OK;
}

/* Only the counts of the catalog stay valid. False: it cannot be read. */
static bool read_catalog(struct op_host *host, uint16_t bucket, struct catalog *catalog_out)
{
    struct bucket_store store = bucket_store_of(host, NODE_PENDING, bucket);
    struct search search;
    if (!bucket_search_begin(&search, &store, NULL)) return false;
    bool is_read = catalog_load(&search, catalog_out);
    search_end(&search);
    return is_read;
}

bool search_has_index(struct op_host *host, uint16_t bucket)
{
    struct catalog catalog;
    return !read_catalog(host, bucket, &catalog) || catalog.indexes.count > 0;
}

bool search_has_garbage(struct op_host *host, uint16_t bucket)
{
    struct catalog catalog;
    uint16_t range = node_bucket_range(host->node, bucket);
    return range != 0 && node_serves(host->node, range) &&
        search_upkeep_error(host, bucket) == OK && read_catalog(host, bucket, &catalog) &&
        catalog.dropped.count > 0;
}
