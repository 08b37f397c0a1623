#ifndef STORAGE_LMDB_LMDB_PAGES_H
#define STORAGE_LMDB_LMDB_PAGES_H

#include <stdbool.h>

#include "base/bytes.h"
#include "base/err.h"
#include "storage/kv/kv.h"

/* Checks LMDB's pages before LMDB changes them.
 *
 * LMDB copies pages and edits the copies, using offsets stored in them. With a damaged page it writes outside of
 * the copy, over other memory of the process: memtables, replies. So kv_lmdb.c has every page checked here that a
 * change is going to touch, in the state in which the transaction began: pages made since then were made from
 * checked ones. Checked are a page's place, kind, bounds and order, and that its keys are within the limits that
 * its parent gives; not the values, which have checksums. Nothing is allocated, and most is read through LMDB's
 * map: callers must guard themselves against faults (fault.h). The format is that of LMDB 0.9, data version 1.
 *
 * Functions that return an error: ERR_UNREADABLE if a page is damaged.  */

enum { LMDB_DEPTH_MAX = 32, LMDB_KEY_MAX = 511 };

struct lmdb_pages {
    int file; /* data.mdb, which the caller keeps open */
    const uint8_t *map;
    size_t size; /* of the file: behind it the map has no pages */
    uint64_t last; /* page of the state that is checked */
    uint64_t txn; /* that made this state; only lmdb_search_all() needs it */
    uint64_t free_root, main_root;
    uint16_t free_depth, main_depth;
};

/* A tree of that state, and the part of it that was found sound last. */
struct lmdb_tree {
    uint64_t root; /* LMDB_EMPTY: no page */
    uint16_t depth;
    bool has_overflow; /* values on pages of their own */
    bool subs; /* of databases: the main one */
    bool is_swept; /* a writer goes through it in order, so lmdb_tree_path() reads ahead */
    bool sound; /* the keys from `low` to before `high` */
    bool siblings; /* and the leaves beside theirs */
    struct bytes low, high; /* in the map; without bytes: no bound */
    const uint8_t *leaf; /* theirs */
    bool leaf_has_overflow;
    uint64_t checked[LMDB_DEPTH_MAX]; /* pages, by level */
};
#define LMDB_EMPTY UINT64_MAX

/* Makes an empty store of an empty file, or of one with other pages than ours, which has no data. LMDB takes the size
 * of pages from what it finds: so it is the same on all machines, whatever pages their memory has. */
enum err lmdb_pages_create(int file, bool *made_out) MUST_CHECK;
/* Where the page of this machine's memory begins that has the byte: what madvise() and mincore() want to be told. */
uint8_t *lmdb_memory_page(const void *at);
/* kv_ops.is_in_memory */
bool lmdb_is_in_memory(const void *at);
/* Starts to read a part of the file into the page cache. Errors are left to the reader that needs it. */
void lmdb_fetch_extent(int file, struct kv_extent extent);
/* The same for pages, whose numbers it sorts. False: a sample of them is in memory, and nothing was done. */
bool lmdb_pages_fetch(const struct lmdb_pages *pages, uint64_t *numbers, size_t count);
/* kv_ops.read_ahead(), one level of the tree after the other, for keys in order. Pages are not checked. */
void lmdb_tree_fetch(const struct lmdb_pages *pages, const struct lmdb_tree *tree,
    const struct kv_ahead *keys, size_t count, bool waits);

/* For a write transaction that has just begun; `txn`: id of the transaction whose state it starts from. ERR_UNREADABLE:
 * the head of the file or its list of free pages is damaged. `inside` points into a leaf in LMDB's map. */
enum err lmdb_pages_begin(
    struct lmdb_pages *pages, int file, const uint8_t *inside, uint64_t txn) MUST_CHECK;
/* A named database, from its record in the main one (an empty record: a new database); and the main one. */
void lmdb_tree_named(struct bytes record, struct lmdb_tree *tree_out);
void lmdb_tree_main(const struct lmdb_pages *pages, struct lmdb_tree *tree_out);
/* Checks the pages from the root to where `key` is or would be, and those of its value; `removes`: also their
 * neighbours, which LMDB may merge with them. Very fast if the key is on the same leaf as the last one. */
enum err lmdb_tree_path(const struct lmdb_pages *pages, struct lmdb_tree *tree, struct bytes key,
    bool removes) MUST_CHECK;
/* For a reader: the pages of the map that `inside` points into, up to page `last`. Nothing has to be given back. */
void lmdb_pages_around(
    int file, const uint8_t *inside, uint64_t last, struct lmdb_pages *pages_out);
/* For a reader, with a tree of its snapshot: the first key after the lowest page on the way to `key`, as far as branch
 * pages can be read; empty: there is none. It borrows from the map. */
struct bytes lmdb_tree_behind(
    const struct lmdb_pages *pages, const struct lmdb_tree *tree, struct bytes key);
/* The same reader: the leaves after the one of `key`, in order, at most `most`; how many. Only branch pages are read,
 * and it ends at a damaged one. */
size_t lmdb_tree_ahead(const struct lmdb_pages *pages, const struct lmdb_tree *tree,
    struct bytes key, uint64_t *leaves_out, size_t most);
/* One search of lmdb_search_all(). */
struct lmdb_search {
    struct bytes key;
    uint64_t root;
    uint16_t depth;
    struct bytes data; /* the result, in the map or in the gate's copy; without bytes: not found */
    const uint8_t *page; /* NULL: the search has ended */
    uint64_t number; /* of that page; 0: it is the root */
    unsigned low, high; /* the key is at or behind node `low`, and before `high` */
};
/* The same reader: runs the searches in lock step, so that their cache misses overlap. Pages are not checked, so the
 * caller verifies the checksum of a result. Values on pages of their own are not found. `gate`, unless NULL, is asked
 * about the pages below the root, also those of such values. */
void lmdb_search_all(const struct lmdb_pages *pages, struct lmdb_search *searches, size_t count,
    const struct kv_gate *gate);
/* The same reader: kv_ops.probe(). */
void lmdb_tree_probe(const struct lmdb_pages *pages, const struct lmdb_tree *tree,
    struct bytes from, uint64_t count, const struct kv_gate *gate);
/* The same reader: kv_ops.random_key(). */
struct bytes lmdb_tree_random_key(const struct lmdb_pages *pages, const struct lmdb_tree *tree,
    struct bytes low, struct bytes high, struct prng *prng, const struct kv_gate *gate);
/* Checks every page that LMDB reads to free the whole tree. */
enum err lmdb_tree_whole(const struct lmdb_pages *pages, const struct lmdb_tree *tree) MUST_CHECK;

#endif
