#include "base/check.h"
#include "types/collection/internal.h"

/* Stores the pages of a tree that a work has changed. */

/* NOLINTNEXTLINE(misc-no-recursion): as deep as the tree is high */
static void write_branch(struct tree *tree, struct page *page, bool first, bool last)
{
    for (uint32_t i = page->intact; page->height > 0 && i < page->located; i++) {
        if (page_has_decoded(page, i) && page->items[i].child != NULL)
            write_branch(tree, page->items[i].child, first && i == 0, last && i + 1 == page->count);
    }
    if (!page->dirty) return;
    page->first = first;
    page->last = last;
    tree_shift_counts(tree, page, -1);
    parts_write_page(tree->parts, page);
}

/* What was cut off is written too: the sweep finds strings and pages only through the pages that name them. */
static void write_cut_off(struct tree *tree)
{
    struct parts *parts = tree->parts;
    size_t size = 0;
    for (const struct page *page = tree->cut_off; page != NULL; page = page->next)
        size += sizeof(uint64_t);
    uint8_t key[PART_KEY_SIZE], *chore = work_take(parts->work, size), *at = chore;
    if (chore == NULL) return;
    for (struct page *page = tree->cut_off; page != NULL; page = page->next) {
        write_branch(tree, page, false, false);
        store_u64(at, page->part);
        at += sizeof(uint64_t);
    }
    if (parts->work->err == OK &&
        !parts->store->sweep_later(
            parts->store, parts_key(parts, tree->cut_off->part, key), bytes_of(chore, size)))
        work_fail(parts->work, ERR_AGAIN);
}

void tree_write(struct tree *tree)
{
    tree_finish(tree);
    if (tree->parts->work->err != OK) return;
    if (tree->root != NULL) write_branch(tree, tree->root, true, true);
    for (uint32_t i = 0; i < tree->known_count; i++) {
        if (tree->known[i].guessed != NULL)
            write_branch(tree, tree->known[i].guessed, false, false);
    }
    if (tree->cut_off != NULL) write_cut_off(tree);
}

/* Goes from the back. False: it has met a leaf that is not in memory, or has not changed. */
/* NOLINTNEXTLINE(misc-no-recursion): as deep as the tree is high */
static bool write_leaves(struct tree *tree, struct page *page, bool last)
{
    for (uint32_t i = page->count; i-- > 0; last = false) {
        struct page *child = page_has_decoded(page, i) ? page->items[i].child : NULL;
        if (child == NULL || (child->height > 0 ? !write_leaves(tree, child, last) : !child->dirty))
            return false;
        if (child->height > 0 || last) continue;
        parts_write_page(tree->parts, child);
        page_recycle(tree->parts->work, child);
        page->items[i].child = NULL;
    }
    return true;
}

void tree_write_leaves(struct tree *tree)
{
    ASSERT(tree->ranked && tree->deferred_count == 0);
    tree->leaf = NULL;
    if (tree->root != NULL && tree->root->height > 0) (void)write_leaves(tree, tree->root, true);
}
