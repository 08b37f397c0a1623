#define _GNU_SOURCE
#include <sys/resource.h>
#include <unistd.h>

#include "base/prng.h"
#include "storage/lmdb/kv_lmdb_internal.h"

/* Where a walk goes on: LMDB has no call for that, but the branches above a page say it.
 *
 * Reading ahead. The leaves of a range lie anywhere in the file, and LMDB meets each by a page fault. A backup, a check
 * or a new replica that reads what is not in memory would wait some 50 us for every 4 KiB. So a walk that had to wait
 * for the disk asks for the leaves that follow, at first for a few, then for more; until it finds them in memory. A
 * walk that never waits pays for one question to the kernel in 32 leaves.
 *
 * LMDB has no call to search for several keys at once either, so a batch of lookups reads the pages in the same way. */

enum {
    AHEAD_FIRST = 8, /* leaves */
    AHEAD_MAX = 128,
    REST_FIRST = 2, /* leaves between two questions whether the walk has waited */
    REST_MAX = 32,
};

/* A range or an index as this snapshot has it, and the pages that it is on. Within a guarded section. */
static int tree_of(MDB_txn *txn, const struct kv *kv, uint32_t tree, struct lmdb_pages *pages_out,
    struct lmdb_tree *tree_out)
{
    char text[16];
    enum other index = tree == KV_EXPIRY_INDEX ? OTHER_EXPIRY : OTHER_MARKERS;
    lmdb_database_name(kv, tree < KV_EXPIRY_INDEX ? tree : kv->range_count + index, text);
    MDB_val name = val_of(bytes_of_text(text)), record;
    int code = mdb_get(txn, kv->main, &name, &record);
    if (code != MDB_SUCCESS) return code;
    MDB_envinfo info;
    mdb_env_info(kv->env, &info);
    lmdb_pages_around(kv->file, record.mv_data, info.me_last_pgno, pages_out);
    lmdb_tree_named(bytes_of_val(record), tree_out);
    return MDB_SUCCESS;
}

bool lmdb_find_map(struct kv_read *read)
{
    struct lmdb_tree tree;
    struct fault_guard guard;
    if (read->pages.map != NULL) return true;
    if (FAULT_CAUGHT(&guard)) return false;
    (void)tree_of(read->txn, read->kv, 0, &read->pages, &tree);
    fault_guard_end(&guard);
    return read->pages.map != NULL;
}

int lmdb_walk_behind(MDB_txn *txn, const struct kv *kv, uint16_t range, struct bytes key,
    uint8_t at[KEY_SIZE_MAX_STORED], size_t *size_out)
{
    if (lmdb_is_long(key)) { /* the page may be one of pieces */
        *size_out = lmdb_behind_head(key, at);
        return *size_out > 0 ? MDB_SUCCESS : MDB_NOTFOUND;
    }
    struct fault_guard guard;
    if (FAULT_CAUGHT(&guard)) return MDB_CORRUPTED;
    struct lmdb_pages pages;
    struct lmdb_tree tree;
    int code = tree_of(txn, kv, range, &pages, &tree);
    if (code == MDB_SUCCESS) {
        struct bytes behind = lmdb_tree_behind(&pages, &tree, key);
        bool rises = bytes_compare(behind, key) > 0 && behind.size <= KEY_SIZE_MAX_STORED;
        if (rises) {
            memmove(at, behind.at, behind.size);
            *size_out = behind.size;
        }
        if (!rises) code = MDB_NOTFOUND;
    }
    fault_guard_end(&guard);
    return code;
}

/* Within a guarded section. */
static void get_together(
    struct kv_read *read, struct kv_lookup *lookups, size_t count, const struct kv_gate *gate)
{
    struct lmdb_search searches[KV_BATCH_MAX];
    struct lmdb_pages *pages = &read->pages;
    struct lmdb_tree tree;
    uint64_t id = mdb_txn_id(read->txn);
    for (size_t i = 0; i < count; i++) {
        struct lmdb_root *root = &read->roots[lookups[i].range];
        if (pages->map == NULL || root->txn != id) {
            if (tree_of(read->txn, read->kv, lookups[i].range, pages, &tree) != MDB_SUCCESS) return;
            *root = (struct lmdb_root){.txn = id, .page = tree.root, .depth = tree.depth};
        }
        searches[i] =
            (struct lmdb_search){.key = lookups[i].key, .root = root->page, .depth = root->depth};
    }
    pages->txn = id;
    lmdb_search_all(pages, searches, count, gate);
    for (size_t i = 0; i < count; i++) {
        struct kv_lookup *lookup = &lookups[i];
        lookup->found =
            kv_value_decode(lookup->range, lookup->key, searches[i].data, &lookup->value) == OK &&
            lmdb_unpack(read, NULL, &lookup->value) == OK;
    }
}

void lmdb_get_batch(
    struct kv_read *read, struct kv_lookup *lookups, size_t count, const struct kv_gate *gate)
{
    lmdb_count_access();
    ASSERT(read->active && count > 0 && count <= KV_BATCH_MAX);
    struct fault_guard guard;
    if (FAULT_CAUGHT(&guard)) return; /* get() will meet the damage, and report it */
    get_together(read, lookups, count, gate);
    fault_guard_end(&guard);
}

void lmdb_fetch(const struct kv *kv, struct kv_extent extent, bool waits)
{
    uint8_t last;
    if (waits)
        (void)!pread(kv->file, &last, 1, (off_t)(extent.offset + extent.size) - 1);
    else
        lmdb_fetch_extent(kv->file, extent);
}

void lmdb_read_ahead(
    struct kv_read *read, uint32_t tree, const struct kv_ahead *keys, size_t count, bool waits)
{
    ASSERT(read->active);
    struct lmdb_pages pages;
    struct lmdb_tree found;
    struct fault_guard guard;
    if (FAULT_CAUGHT(&guard)) return; /* the write will meet the damage, and report it */
    if (tree_of(read->txn, read->kv, tree, &pages, &found) == MDB_SUCCESS)
        lmdb_tree_fetch(&pages, &found, keys, count, waits);
    fault_guard_end(&guard);
}

void lmdb_probe(struct kv_read *read, uint32_t tree, struct bytes from, uint64_t count,
    const struct kv_gate *gate)
{
    ASSERT(read->active);
    struct lmdb_pages pages;
    struct lmdb_tree found;
    uint8_t name[KEY_NAME_MAX];
    struct fault_guard guard;
    if (FAULT_CAUGHT(&guard)) return; /* the reader will meet the damage, and report it */
    if (tree_of(read->txn, read->kv, tree, &pages, &found) == MDB_SUCCESS)
        lmdb_tree_probe(&pages, &found, lmdb_name(from, name), count, gate);
    fault_guard_end(&guard);
}

struct bytes lmdb_random_key(struct kv_read *read, uint16_t range, struct bytes low,
    struct bytes high, struct prng *prng, const struct kv_gate *gate)
{
    ASSERT(read->active);
    struct lmdb_pages pages;
    struct lmdb_tree tree;
    struct fault_guard guard;
    if (FAULT_CAUGHT(&guard)) return bytes_of(NULL, 0);
    struct bytes key = tree_of(read->txn, read->kv, range, &pages, &tree) == MDB_SUCCESS
        ? lmdb_tree_random_key(&pages, &tree, low, high, prng, gate)
        : bytes_of(NULL, 0);
    fault_guard_end(&guard);
    return key;
}

static const uint8_t *admit_branch(void *ctx, const struct kv_page *page)
{
    (void)ctx;
    return page->kind == KV_BRANCH ? page->at : NULL;
}

/* Within a guarded section. */
static double sample_scatter(
    const struct lmdb_pages *pages, const struct lmdb_tree *tree, uint16_t bucket)
{
    enum { SAMPLES = 32, LEAVES = 9 };
    uint8_t end[16];
    struct prng prng;
    uint64_t leaves[LEAVES], pairs = 0, apart = 0;
    memset(end, UINT8_MAX, sizeof end);
    store_u16_be(end, bucket);
    prng_init(&prng, 1);
    for (int i = 0; i < SAMPLES; i++) {
        struct bytes key = lmdb_tree_random_key(pages, tree, bytes_of(end, sizeof bucket),
            bytes_of(end, sizeof end), &prng, &(struct kv_gate){.admit = admit_branch});
        size_t count = lmdb_tree_ahead(pages, tree, key, leaves, LEAVES);
        for (size_t n = 1; n < count; n++, pairs++)
            apart += leaves[n] != leaves[n - 1] + 1;
    }
    return pairs > 0 ? (double)apart / (double)pairs : 0;
}

double lmdb_scatter(struct kv_read *read, uint16_t range, uint16_t bucket)
{
    ASSERT(read->active);
    struct lmdb_pages pages;
    struct lmdb_tree tree;
    struct fault_guard guard;
    if (FAULT_CAUGHT(&guard)) return 0; /* the merge will meet the damage, and report it */
    double share = tree_of(read->txn, read->kv, range, &pages, &tree) == MDB_SUCCESS
        ? sample_scatter(&pages, &tree, bucket)
        : 0;
    fault_guard_end(&guard);
    return share;
}

int lmdb_direct_file(const struct kv *kv)
{
    return kv->direct_file;
}

/* Whether this thread has waited for a page since the last call with this counter. */
static bool has_waited(long *waits)
{
    struct rusage usage;
    if (getrusage(RUSAGE_THREAD, &usage) != 0) return false;
    bool waited = usage.ru_majflt != *waits;
    *waits = usage.ru_majflt;
    return waited;
}

bool lmdb_has_waited(struct kv_read *read)
{
    return has_waited(&read->waits);
}

/* Asks for the leaves after the one of `key` that the last call has not asked for. False: they are in memory, or there
 * are none. */
static bool read_ahead(
    struct lmdb_walk *walk, MDB_txn *txn, const struct kv *kv, uint16_t range, struct bytes key)
{
    struct lmdb_pages pages;
    struct lmdb_tree tree;
    uint64_t leaves[AHEAD_MAX];
    size_t known = walk->ahead / 2, count = 0;
    walk->ahead = walk->ahead == 0 ? AHEAD_FIRST : walk->ahead * 2;
    if (walk->ahead > AHEAD_MAX) walk->ahead = AHEAD_MAX;
    struct fault_guard guard;
    if (FAULT_CAUGHT(&guard)) return false; /* the walk itself will come to it */
    if (tree_of(txn, kv, range, &pages, &tree) == MDB_SUCCESS)
        count = lmdb_tree_ahead(&pages, &tree, key, leaves, walk->ahead);
    bool wanted = count > known && lmdb_pages_fetch(&pages, leaves + known, count - known);
    fault_guard_end(&guard);
    return wanted;
}

void lmdb_walk_on(
    struct lmdb_walk *walk, MDB_txn *txn, const struct kv *kv, uint16_t range, struct bytes key)
{
    bool waits = walk->ahead > 0 || (has_waited(&walk->waits) && walk->rest > 0);
    if (waits && read_ahead(walk, txn, kv, range, key)) {
        walk->next = walk->ahead / 2;
        return;
    }
    if (walk->ahead > 0) *walk = (struct lmdb_walk){0};
    walk->rest = walk->rest == 0 ? REST_FIRST : walk->rest * 2;
    if (walk->rest > REST_MAX) walk->rest = REST_MAX;
    walk->next = walk->rest;
}
