#define _GNU_SOURCE
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <unistd.h>

#include "storage/kv_lmdb_internal.h"

/* Where a walk goes on: LMDB has no call for that, but the branches above a page say it.
 *
 * Reading ahead. The leaves of a range lie anywhere in the file, and LMDB meets each by a page fault. A backup, a check
 * or a new replica that reads what is not in memory would wait some 50 us for every 4 KiB. So a walk that had to wait
 * for the disk asks for the leaves that follow, at first for a few, then for more; until it finds them in memory. A
 * walk that never waits pays for one question to the kernel in 32 leaves.
 *
 * LMDB has no call to search for several keys at once either, so a batch of lookups reads the pages in the same way. */

enum {
    PAGE = 4096,
    AHEAD_FIRST = 8, /* leaves */
    AHEAD_MAX = 128,
    REST_FIRST = 2, /* leaves between two questions whether the walk has waited */
    REST_MAX = 32,
    LOOKS = 4,
    PIECE = 32, /* leaves; of a longer piece the system may read only the begin */
};

/* The tree of a range as this snapshot has it, and the pages that it is on. Within a guarded section. */
static int tree_of(MDB_txn *txn, const struct kv *kv, uint16_t range, struct lmdb_pages *pages_out,
    struct lmdb_tree *tree_out)
{
    char text[16];
    lmdb_database_name(kv, range, text);
    MDB_val name = val_of(bytes_of_text(text)), record;
    int code = mdb_get(txn, kv->main, &name, &record);
    if (code != MDB_SUCCESS) return code;
    MDB_envinfo info;
    mdb_env_info(kv->env, &info);
    lmdb_pages_around(record.mv_data, info.me_last_pgno, pages_out);
    lmdb_tree_named(bytes_of_val(record), tree_out);
    return MDB_SUCCESS;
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
            kv_value_decode(lookup->range, lookup->key, searches[i].data, &lookup->value) == OK;
    }
}

void lmdb_get_batch(
    struct kv_read *read, struct kv_lookup *lookups, size_t count, const struct kv_gate *gate)
{
    ASSERT(read->active && count > 0 && count <= KV_BATCH_MAX);
    struct fault_guard guard;
    if (FAULT_CAUGHT(&guard)) return; /* get() will meet the damage, and report it */
    get_together(read, lookups, count, gate);
    fault_guard_end(&guard);
}

bool lmdb_is_in_memory(const void *at)
{
    unsigned char there = 0;
    return mincore(lmdb_memory_page(at), 1, &there) != 0 || (there & 1) != 0;
}

/* Errors are left to the reader that needs the page. */
void lmdb_fetch(const struct kv *kv, struct kv_extent extent, bool waits)
{
    const uint64_t end = extent.offset + extent.size, piece = (uint64_t)PIECE * PAGE;
    if (waits) {
        uint8_t last;
        (void)!pread(kv->pages.file, &last, 1, (off_t)end - 1);
        return;
    }
    for (uint64_t at = extent.offset; at < end; at += piece) {
        (void)posix_fadvise(kv->pages.file, (off_t)at, (off_t)(end - at < piece ? end - at : piece),
            POSIX_FADV_WILLNEED);
    }
}

int lmdb_direct_file(const struct kv *kv)
{
    return kv->direct_file;
}

static bool are_in_memory(const struct lmdb_pages *pages, const uint64_t *leaves, size_t count)
{
    for (size_t i = 0; i < LOOKS; i++) {
        uint64_t leaf = leaves[(count - 1) * i / (LOOKS - 1)];
        if (leaf <= pages->last && !lmdb_is_in_memory(pages->map + leaf * PAGE)) return false;
    }
    return true;
}

/* The disk reads them while the walk goes on; neighbours in one piece. */
static void ask_for(const struct kv *kv, const uint64_t *leaves, size_t count)
{
    for (size_t first = 0, end; first < count; first = end) {
        end = first + 1;
        while (end < count && leaves[end] == leaves[end - 1] + 1)
            end++;
        lmdb_fetch(kv, (struct kv_extent){leaves[first] * PAGE, (end - first) * PAGE}, false);
    }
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
    bool wanted = count > known && !are_in_memory(&pages, leaves + known, count - known);
    if (wanted) ask_for(kv, leaves + known, count - known);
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
