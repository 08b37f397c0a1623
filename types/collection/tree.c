#include "base/check.h"
#include "base/prefetch.h"
#include "types/collection/internal.h"

/* A B+tree whose pages are parts. Every child has the number of elements below it, so a position is found like a key.
 *
 * Exact counts would have each insertion write all pages above its leaf. Two things spare most of that:
 *
 * - In a tree that is not ranked the counts only serve tree_seek_random(). They are brought up to date when a leaf has
 *   more than twice of what is said of it, or is found with less than half.
 * - Queues change at their ends. What happens in the first and the last leaf is added up in the header (`shifts`), and
 *   to the counts on the way there as their pages are read. Pages in memory always have true counts. Before the shape
 *   of the tree changes, settle() has these pages written as they are.
 *
 * So most writes are one leaf and the header. A page that has become empty goes; a sparse one is merged with a
 * neighbour that has room, except at the ends, where queues drain it anyway.
 *
 * A small collection is a tree whose only leaf is never split. */

static struct work *work_of(const struct tree *tree)
{
    return tree->parts->work;
}

static struct item *item_at(const struct tree *tree, struct page *page, uint32_t index)
{
    return page_item(work_of(tree), page, index);
}

/* The item of the parent that names a page on the cursor's way. */
static struct item *link_to(const struct tree *tree, const struct page *page)
{
    return item_at(tree, page->parent, page->parent->index);
}

static uint64_t total_of(const struct tree *tree, struct page *page)
{
    return page_total(work_of(tree), page);
}

static void touch(struct tree *tree, struct page *page)
{
    if (!page->dirty) work_spend(work_of(tree), STEPS_TO_WRITE);
    page->dirty = true;
}

static struct page *new_page(struct tree *tree, uint8_t height)
{
    struct page *page = page_make(work_of(tree), height);
    if (page == NULL) return NULL;
    if (tree->parts->large) page->part = ++tree->parts->last;
    touch(tree, page);
    return page;
}

static void set_root(struct tree *tree, struct page *root)
{
    tree->root = root;
    tree->root_part = root == NULL ? 0 : root->part;
    if (root == NULL) return;
    root->parent = NULL;
    root->first = root->last = true;
}

bool tree_decode_small(struct tree *tree, struct bytes leaf)
{
    if (leaf.size == 0) return true;
    tree->root = page_decode(work_of(tree), leaf);
    if (tree->root != NULL) tree->count = tree->root->count;
    return tree->root != NULL && tree->root->height == 0;
}

void tree_shift_counts(const struct tree *tree, struct page *page, int64_t sign)
{
    if (page->height == 0) return;
    if (page->first && tree->shifts[FRONT] != 0)
        item_at(tree, page, 0)->count += (uint64_t)(sign * tree->shifts[FRONT]);
    if (page->last && tree->shifts[BACK] != 0)
        item_at(tree, page, page->count - 1)->count += (uint64_t)(sign * tree->shifts[BACK]);
}

/* ---- the way down ---- */

static void run_deferred(struct tree *tree);

static struct known_leaf *find_known(const struct tree *tree, uint64_t part)
{
    for (uint32_t i = 0; i < tree->known_count; i++) {
        if (tree->known[i].part == part) return &tree->known[i];
    }
    return NULL;
}

/* The leaf comes under the root. Returns it if a guess has read it already. */
static struct page *adopt(struct tree *tree, uint64_t part)
{
    struct known_leaf *known = find_known(tree, part);
    struct page *guessed = known != NULL ? known->guessed : NULL;
    if (known == NULL && tree->known_count < KNOWN_MAX) known = &tree->known[tree->known_count++];
    if (known != NULL) *known = (struct known_leaf){.part = part};
    return guessed;
}

/* In memory no page has the note, so it neither counts for a split nor moves with an item. */
static void take_note(struct tree *tree, struct page *root)
{
    if (tree->ranked || root->height == 0 || root->rest.size == 0 || root->rest.at[0] == 0) return;
    struct item *first = item_at(tree, root, 0);
    if (!first->whole) work_fail(work_of(tree), ERR_CORRUPT);
    tree->note = first->member;
    first->member = bytes_of("", 0);
}

/* NULL, here and below: there is none, or the work has ended. */
static struct page *root_of(struct tree *tree)
{
    if (tree->deferred_count > 0) run_deferred(tree);
    tree->leaf = tree->appended = NULL;
    if (work_of(tree)->err != OK) return NULL;
    if (tree->root == NULL && tree->root_part != 0) {
        struct page *root = parts_read_page(tree->parts, tree->root_part);
        if (root == NULL) return NULL;
        /* after a split, a guess must not read this leaf again */
        if (tree->known != NULL && root->height == 0) (void)adopt(tree, root->part);
        set_root(tree, root);
        take_note(tree, root);
        tree_shift_counts(tree, root, 1);
    }
    if (tree->root != NULL) set_root(tree, tree->root);
    return tree->root;
}

static struct page *child_at(struct tree *tree, struct page *page, uint32_t index)
{
    struct item *item = item_at(tree, page, index);
    if (tree->known != NULL && page->height == 1 && item->child == NULL)
        item->child = adopt(tree, item->child_part);
    bool reads = item->child == NULL;
    struct page *child = reads ? parts_read_page(tree->parts, item->child_part) : item->child;
    if (child == NULL) return NULL;
    if (child->height + 1 != page->height) {
        work_fail(work_of(tree), ERR_CORRUPT);
        return NULL;
    }
    item->child = child;
    child->parent = page;
    child->first = page->first && index == 0;
    child->last = page->last && index + 1 == page->count;
    if (reads) tree_shift_counts(tree, child, 1);
    return child;
}

/* Moves the cursor down by the page's index. The first few leaves that it only reads stay in memory, as a command
 * may come back to them; of all further ones, one at a time. */
static struct page *descend(struct tree *tree, struct page *page)
{
    struct item *item = item_at(tree, page, page->index), *lent = tree->lent;
    if (page->height == 1 && item->child == NULL && ++tree->leaves_read > tree->leaves_kept) {
        if (lent != NULL && lent->child != NULL && !lent->child->dirty) {
            page_recycle(work_of(tree), lent->child);
            lent->child = NULL;
        }
        tree->lent = item;
    }
    return child_at(tree, page, page->index);
}

/* How the item compares with a key. The rest of a long member is read only if its beginning does not decide. */
static int compare(struct tree *tree, struct item *item, double number, struct bytes member)
{
    if (tree->ranked && item->number != number) return item->number < number ? -1 : 1;
    if (!item->whole) {
        size_t size = member.size < PREFIX_SIZE ? member.size : PREFIX_SIZE;
        int order = bytes_compare(bytes_of(item->member.at, size), bytes_of(member.at, size));
        if (order != 0) return order;
        if (member.size <= PREFIX_SIZE || !parts_read_member(tree->parts, item)) return 1;
    }
    return bytes_compare(item->member, member);
}

/* Sets the index to the first item from `low` on that is not below the key. True: it is equal. */
static bool search(
    struct tree *tree, struct page *page, uint32_t low, double number, struct bytes member)
{
    struct page_search near = {.member = member,
        .number = number,
        .ranked = tree->ranked,
        .low = low,
        .high = page->count};
    page_search(work_of(tree), page, &near);
    uint32_t high = near.high;
    bool equal = near.equal;
    for (low = near.low; low < high && !equal;) { /* among long members */
        uint32_t middle = (low + high) / 2;
        int order = compare(tree, item_at(tree, page, middle), number, member);
        equal = order == 0;
        if (order <= 0) low = equal ? middle : middle + 1;
        if (order > 0) high = middle;
    }
    page->index = low;
    if (equal) (void)item_at(tree, page, low); /* callers take it from the array */
    return equal;
}

static bool seek_in_leaf(struct tree *tree, struct page *page, double number, struct bytes member)
{
    tree->leaf = page;
    if (page == NULL) return false;
    /* a way that was not gone right before is in no cache */
    if (page->part != tree->searched) work_spend(work_of(tree), STEPS_TO_READ);
    tree->searched = page->part;
    return search(tree, page, 0, number, member) && work_of(tree)->err == OK;
}

/* Items that arrive in order need no descent: the way to the last leaf is still as the one before has left it. */
static bool may_append(const struct tree *tree)
{
    return tree->appended != NULL && tree->deferred_count == 0 && work_of(tree)->err == OK;
}

static void seek_end(struct tree *tree)
{
    ASSERT(tree->appended->last && tree->appended->dirty);
    tree->leaf = tree->appended;
    tree->leaf->index = tree->leaf->count;
    tree->appended = NULL;
}

bool tree_seek(struct tree *tree, double number, struct bytes member)
{
    struct page *last = may_append(tree) ? tree->appended : NULL;
    if (last != NULL && compare(tree, item_at(tree, last, last->count - 1), number, member) < 0) {
        seek_end(tree);
        return false;
    }
    struct page *page = root_of(tree);
    for (; page != NULL && page->height > 0; page = descend(tree, page)) {
        if (!search(tree, page, 1, number, member)) page->index--;
    }
    return seek_in_leaf(tree, page, number, member);
}

/* Only a guessed leaf's own keys prove that the key of the last search belongs there. */
static bool is_between_keys(const struct page *leaf)
{
    return leaf != NULL && leaf->index > 0 && leaf->index < leaf->count;
}

static struct guess guess_for(struct tree *tree, struct bytes member)
{
    /* leaves that were read before the first guess are not known */
    if (tree->known == NULL && tree->root == NULL && tree->count > LEAF_ITEMS)
        tree->known = work_take(work_of(tree), KNOWN_MAX * sizeof *tree->known);
    if (tree->known == NULL || tree->known_count == KNOWN_MAX) return (struct guess){0};
    return hints_guess(tree->parts, tree->root_part, member);
}

/* Returns a leaf without its parents. NULL also if it is the root, or under the root already. */
static struct page *guessed_leaf(struct tree *tree, uint64_t part)
{
    const struct known_leaf *known = find_known(tree, part);
    if (known != NULL) return known->guessed;
    if (part == 0 || part == tree->root_part || tree->known_count == KNOWN_MAX) return NULL;
    struct page *leaf = parts_try_page(tree->parts, part);
    if (leaf == NULL || leaf->height > 0) return NULL;
    tree->known[tree->known_count++] = (struct known_leaf){.part = part, .guessed = leaf};
    return leaf;
}

/* Returns the leaf that the stored bytes of the guessed parent name for the member, or NULL. The work may have changed
 * that parent, but not the count of a leaf that is not under the root, whose range of keys can only have grown.
 * *is_proven_out: the leaf is between two others, so the member cannot belong under another parent. */
static struct page *ask_parent(struct tree *tree, struct bytes member, bool *is_proven_out)
{
    struct page *parent = parts_try_page(tree->parts, tree->guessed_parent), *leaf = NULL;
    if (parent == NULL || parent->height != 1) return NULL;
    if (!search(tree, parent, 1, 0, member)) parent->index--;
    const struct item *link = item_at(tree, parent, parent->index);
    if (work_of(tree)->err == OK) leaf = guessed_leaf(tree, link->child_part);
    if (leaf != NULL) leaf->counted = link->count;
    *is_proven_out = parent->index > 0 && parent->index + 1 < parent->count;
    page_recycle(work_of(tree), parent);
    return leaf;
}

bool tree_find(struct tree *tree, struct bytes member)
{
    ASSERT(!tree->ranked);
    struct guess guess = guess_for(tree, member);
    struct page *leaf = guessed_leaf(tree, guess.leaf);
    bool equal = leaf != NULL && search(tree, leaf, 0, 0, member);
    bool is_proven = equal || is_between_keys(leaf);
    tree->guessed_for = member;
    tree->guessed_parent = guess.parent;
    if (leaf != NULL && !is_proven) {
        struct page *named = ask_parent(tree, member, &is_proven);
        if (named != NULL && named != leaf) {
            hints_forget(tree->parts, guess.parent);
            equal = search(tree, named, 0, 0, member);
        }
        leaf = named;
    }
    if (leaf != NULL && is_proven) {
        tree->leaf = leaf;
        return equal && work_of(tree)->err == OK;
    }
    equal = tree_seek(tree, 0, member);
    if (guess.leaf != 0 && tree->leaf != NULL && tree->leaf->part != guess.leaf)
        hints_correct(tree->parts, tree->leaf, member);
    return equal;
}

static bool is_guessed(const struct tree *tree, const struct page *leaf)
{
    return leaf != NULL && leaf->parent == NULL && leaf != tree->root;
}

/* Reads the parents of the cursor's leaf, if it was guessed. False: the work has ended. */
static bool attach(struct tree *tree)
{
    struct page *leaf = tree->leaf;
    if (is_guessed(tree, leaf)) {
        uint32_t index = leaf->index;
        (void)tree_seek(tree, 0, tree->guessed_for);
        if (tree->leaf != leaf) work_fail(work_of(tree), ERR_CORRUPT);
        leaf->index = index;
    }
    return work_of(tree)->err == OK;
}

bool tree_seek_near(struct tree *tree, struct bytes member)
{
    struct page *leaf = tree->leaf;
    if (leaf == NULL || (!leaf->first && compare(tree, item_at(tree, leaf, 0), 0, member) > 0) ||
        (!leaf->last && compare(tree, item_at(tree, leaf, leaf->count - 1), 0, member) < 0))
        return tree_seek(tree, 0, member);
    return search(tree, leaf, 0, 0, member) && work_of(tree)->err == OK;
}

/* Spares a queue the sum over all children of a page in a ranked tree. False: the position is not in the last one. */
static bool enter_last_child(struct tree *tree, struct page *page, uint64_t *position)
{
    uint64_t total = page->parent == NULL ? tree->count : link_to(tree, page)->count;
    if (total - *position > LEAF_ITEMS) return false;
    uint64_t last = item_at(tree, page, page->count - 1)->count;
    if (last > total || *position < total - last) return false;
    *position -= total - last;
    page->index = page->count - 1;
    return true;
}

/* The leaf that has the position, by what is said of the children. *position becomes one within it. */
static struct page *leaf_with(struct tree *tree, uint64_t *position)
{
    struct page *page = root_of(tree);
    for (; page != NULL && page->height > 0; page = descend(tree, page)) {
        if (!tree->ranked || !enter_last_child(tree, page, position))
            page->index = page_child_with(work_of(tree), page, position);
    }
    return page;
}

void tree_seek_position(struct tree *tree, uint64_t position)
{
    ASSERT(position <= tree->count && (tree->ranked || position == 0));
    bool behind = position == tree->count;
    if (behind && may_append(tree)) {
        seek_end(tree);
        return;
    }
    struct page *leaf = leaf_with(tree, &position);
    if (leaf == NULL) return;
    if (behind ? position != leaf->count : position >= leaf->count) {
        work_fail(work_of(tree), ERR_CORRUPT);
        return;
    }
    leaf->index = (uint32_t)position;
    tree->leaf = leaf;
}

/* A leaf is chosen by what is said of it, which is at least half of what it has; then one of twice as many places. If
 * nothing is there, all begins again: so each item has the same chance (Olken 1993). */
void tree_seek_random(struct tree *tree)
{
    struct collection_store *store = tree->parts->store;
    struct page *root;
    while ((root = root_of(tree)) != NULL && work_spend(work_of(tree), STEPS_TO_FIND)) {
        uint64_t position = store->random(store, total_of(tree, root));
        struct page *leaf = leaf_with(tree, &position);
        if (leaf == NULL) return;
        if (!tree->ranked && leaf->parent != NULL)
            position = store->random(store, 2 * link_to(tree, leaf)->count);
        if (position >= leaf->count) continue;
        leaf->index = (uint32_t)position;
        tree->leaf = leaf;
        return;
    }
}

uint64_t tree_position(const struct tree *tree)
{
    if (tree->leaf == NULL) return 0;
    uint64_t position = tree->leaf->index;
    for (struct page *page = tree->leaf->parent; page != NULL; page = page->parent)
        position += page_sum(work_of(tree), page, page->index);
    return position;
}

/* Moves the cursor to the near end of the neighbouring leaf. False: there is none. */
static bool cross(struct tree *tree, int side)
{
    struct page *page = tree->leaf->parent;
    while (page != NULL && page->index == (side == FRONT ? 0 : page->count - 1))
        page = page->parent;
    if (page != NULL) page->index = side == FRONT ? page->index - 1 : page->index + 1;
    while (page != NULL && page->height > 0) {
        page = descend(tree, page);
        if (page != NULL) page->index = side == BACK ? 0 : page->count - (page->height > 0);
    }
    tree->leaf = page;
    return page != NULL;
}

struct item *tree_next(struct tree *tree)
{
    if (tree->leaf == NULL || (tree->leaf->index == tree->leaf->count && !cross(tree, BACK)))
        return NULL;
    struct item *item = item_at(tree, tree->leaf, tree->leaf->index++);
    return work_of(tree)->err == OK ? item : NULL;
}

struct item *tree_previous(struct tree *tree)
{
    if (tree->leaf == NULL || (tree->leaf->index == 0 && !cross(tree, FRONT))) return NULL;
    struct item *item = item_at(tree, tree->leaf, --tree->leaf->index);
    return work_of(tree)->err == OK ? item : NULL;
}

/* ---- counts ---- */

static void recount(struct tree *tree, struct page *page)
{
    uint64_t more = page->parent == NULL ? 0 : total_of(tree, page) - link_to(tree, page)->count;
    for (; page->parent != NULL; page = page->parent) {
        link_to(tree, page)->count += more;
        touch(tree, page->parent);
    }
}

/* The leaf has `more` items than before, and stays where it is. */
static void note_count(struct tree *tree, struct page *leaf, int64_t more)
{
    if (leaf->parent == NULL || more == 0) return;
    if (!tree->ranked) {
        uint64_t said = link_to(tree, leaf)->count;
        if (leaf->count > 2 * said || 2 * (uint64_t)leaf->count < said) recount(tree, leaf);
    } else if (leaf->first || leaf->last) {
        tree->shifts[leaf->first ? FRONT : BACK] += more;
        for (struct page *page = leaf; page->parent != NULL; page = page->parent)
            link_to(tree, page)->count += (uint64_t)more;
    } else {
        recount(tree, leaf);
    }
}

/* Comes before every change of shape. False: the work has ended. */
static bool settle(struct tree *tree)
{
    tree->lent = NULL; /* items will move */
    for (int side = FRONT; side <= BACK; side++) {
        struct page *page = tree->shifts[side] != 0 ? tree->root : NULL;
        while (page != NULL && page->height > 0) {
            touch(tree, page);
            page = page->height == 1 ? NULL
                                     : child_at(tree, page, side == FRONT ? 0 : page->count - 1);
        }
    }
    tree->shifts[FRONT] = tree->shifts[BACK] = 0;
    return work_of(tree)->err == OK;
}

/* ---- growing ---- */

static uint32_t items_max(const struct tree *tree, const struct page *page)
{
    if (page->height == 0) return LEAF_ITEMS;
    return tree->wide ? INNER_ITEMS_WIDE : INNER_ITEMS;
}

static size_t bytes_max(const struct tree *tree, const struct page *page)
{
    if (page->height > 0) return INNER_BYTES;
    return tree->leaf_bytes != 0 ? tree->leaf_bytes : LEAF_BYTES;
}

static bool is_overfull(const struct tree *tree, struct page *page)
{
    return page->count > items_max(tree, page) ||
        (page->count > 1 && page_weight(page) > bytes_max(tree, page));
}

/* The item has the key of `from`, which has none any more. */
static void move_key(struct item *item, struct item *from)
{
    item->member = from->member;
    item->member_part = from->member_part;
    item->number = from->number;
    item->numbered = from->numbered;
    item->whole = from->whole;
    *from = (struct item){
        .child = from->child, .child_part = from->child_part, .count = from->count, .whole = true};
}

/* The shortest key that is above `left`, and not above `right`. */
static struct item separator_of(struct tree *tree, struct item *left, struct item *right)
{
    struct item separator = {.numbered = tree->ranked && right->numbered, .whole = true};
    if (separator.numbered) separator.number = right->number;
    if (right->member.size == 0 || (separator.numbered && left->number != right->number))
        return separator;
    if (!parts_read_member(tree->parts, left) || !parts_read_member(tree->parts, right))
        return separator;
    size_t same = 0;
    while (same < left->member.size && same + 1 < right->member.size &&
        left->member.at[same] == right->member.at[same])
        same++;
    separator.member = bytes_of(right->member.at, same + 1);
    parts_place_member(tree->parts, &separator);
    return separator;
}

static bool add_root(struct tree *tree)
{
    struct page *old = tree->root, *root = new_page(tree, (uint8_t)(old->height + 1));
    struct item link = {.child = old, .child_part = old->part, .whole = true};
    if (root == NULL || !page_insert(work_of(tree), root, 0, &link)) return false;
    set_root(tree, root);
    old->parent = root;
    return true;
}

/* What arrives at an end of the tree leaves a full page behind; others are halved. */
static bool split(struct tree *tree, struct page *page)
{
    if (page->parent == NULL && !add_root(tree)) return false;
    struct page *parent = page->parent, *right = new_page(tree, page->height);
    ASSERT(parent != NULL);
    if (right == NULL) return false;
    bool at_back = page->last && page->index + 1 == page->count;
    uint32_t kept = at_back               ? page->count - 1
        : page->first && page->index == 0 ? 1
                                          : page->count / 2;
    if (!page_move(work_of(tree), right, page, kept)) return false;
    if (page->index <
        kept) { /* the changed half becomes the new part, so the stored one only loses items */
        uint64_t fresh = right->part;
        right->part = page->part;
        right->stored = page->stored;
        link_to(tree, page)->child_part = page->part = fresh;
        page->stored = (struct value){0};
    }
    struct item item = {0};
    if (page->height == 0) {
        item = separator_of(tree, item_at(tree, page, kept - 1), item_at(tree, right, 0));
    } else {
        move_key(&item, item_at(tree, right, 0));
    }
    item.child = right;
    item.child_part = right->part;
    item.count = total_of(tree, right);
    link_to(tree, page)->count = total_of(tree, page);
    touch(tree, parent);
    if (!page_insert(work_of(tree), parent, parent->index + 1, &item)) return false;
    parent->index += at_back;
    return true;
}

/* The leaf at the cursor has `more` items, or a larger one. */
static void grown(struct tree *tree, int64_t more)
{
    struct page *page = tree->leaf;
    bool splits = tree->parts->large && is_overfull(tree, page);
    touch(tree, page);
    if (splits && !attach(tree)) return;
    tree->leaf = tree->appended = NULL;
    tree->count += (uint64_t)more;
    if (!splits) {
        if (more > 0 && page->last && page->index + 1 == page->count) tree->appended = page;
        note_count(tree, page, more);
        return;
    }
    if (!settle(tree)) return;
    do {
        if (!split(tree, page)) return;
        page = page->parent;
    } while (is_overfull(tree, page));
    recount(tree, page);
}

/* The cursor's leaf was guessed, and can take an item without a new count in its parent. That count is at least half of
 * the leaf's, so an odd number of items leaves room for one. */
static bool takes_one_more(struct tree *tree, const struct item *item)
{
    struct page *leaf = tree->leaf;
    bool is_proven;
    if (!is_guessed(tree, leaf) || work_of(tree)->err != OK) return false;
    if (leaf->count % 2 == 1) return true;
    bool splits = page_weight(leaf) + item->member.size + item->value.size > bytes_max(tree, leaf);
    if (leaf->counted == 0 && !splits) (void)ask_parent(tree, tree->guessed_for, &is_proven);
    return leaf->count < 2 * leaf->counted;
}

void tree_insert(struct tree *tree, struct item item)
{
    if (!takes_one_more(tree, &item) && !attach(tree)) return;
    if (tree->root == NULL && tree->leaf == NULL) {
        tree->leaf = new_page(tree, 0);
        if (tree->leaf == NULL) return;
        set_root(tree, tree->leaf);
    }
    parts_place_member(tree->parts, &item);
    parts_place_value(tree->parts, &item);
    if (page_insert(work_of(tree), tree->leaf, tree->leaf->index, &item)) grown(tree, 1);
}

void tree_update(struct tree *tree, const struct item *item)
{
    if (work_of(tree)->err != OK) return;
    ASSERT(tree->leaf->index < tree->leaf->count);
    struct item *old = item_at(tree, tree->leaf, tree->leaf->index);
    old->number = item->number;
    old->numbered = item->numbered;
    if (old->value.at != item->value.at || old->value.size != item->value.size) {
        parts_drop(tree->parts, old->value_part, old->value.size);
        old->value = item->value;
        old->value_part = item->value_part;
        parts_place_value(tree->parts, old);
    }
    tree->leaf->size = 0;
    grown(tree, 0);
}

/* ---- shrinking ---- */

static bool is_sparse(const struct tree *tree, const struct page *page)
{
    return page->parent != NULL && !page->first && !page->last &&
        page->count < items_max(tree, page) / 4 && page_size(page) < bytes_max(tree, page) / 4;
}

static void drop_page(struct tree *tree, const struct page *page)
{
    if (page->stored.bytes.size > 0) parts_drop(tree->parts, page->part, 0);
}

static void drop_key(struct tree *tree, struct item *item)
{
    struct item key = {0};
    move_key(&key, item);
    parts_drop(tree->parts, key.member_part, key.member.size);
}

static void remove_child(struct tree *tree, struct page *page, uint32_t index)
{
    drop_key(tree, item_at(tree, page, index));
    page_remove(work_of(tree), page, index, 1);
    if (index == 0 && page->count > 0) drop_key(tree, item_at(tree, page, 0));
}

/* Makes one of the child at `index` and the next, if that leaves room. */
static void merge(struct tree *tree, struct page *parent, uint32_t index)
{
    struct page *left = child_at(tree, parent, index), *right = child_at(tree, parent, index + 1);
    if (left == NULL || right == NULL ||
        left->count + right->count > items_max(tree, left) * 3 / 4 ||
        page_size(left) + page_size(right) > bytes_max(tree, left) * 3 / 4)
        return;
    if (right->height > 0) move_key(item_at(tree, right, 0), item_at(tree, parent, index + 1));
    if (!page_move(work_of(tree), left, right, 0)) return;
    touch(tree, left);
    item_at(tree, parent, index)->count = total_of(tree, left);
    drop_page(tree, right);
    remove_child(tree, parent, index + 1);
}

/* The page on the cursor's way has lost items: mends it, and all above. */
static void shrink(struct tree *tree, struct page *page)
{
    for (struct page *parent; (parent = page->parent) != NULL; page = parent) {
        touch(tree, parent);
        link_to(tree, page)->count = total_of(tree, page);
        if (page->count == 0) {
            drop_page(tree, page);
            remove_child(tree, parent, parent->index);
        } else if (parent->count > 1 && is_sparse(tree, page)) {
            merge(tree, parent, parent->index > 0 ? parent->index - 1 : 0);
        }
    }
    while (page != NULL && page->count <= (page->height > 0 ? 1u : 0u)) {
        drop_page(tree, page);
        page = page->count == 0 ? NULL : child_at(tree, page, 0);
        set_root(tree, page);
    }
}

static void remove_items(struct tree *tree, uint32_t count)
{
    struct page *leaf = tree->leaf;
    tree->leaf = tree->appended = NULL;
    for (uint32_t i = leaf->index; i < leaf->index + count; i++) {
        const struct item *item = item_at(tree, leaf, i);
        parts_drop(tree->parts, item->member_part, item->member.size);
        parts_drop(tree->parts, item->value_part, item->value.size);
    }
    page_remove(work_of(tree), leaf, leaf->index, count);
    touch(tree, leaf);
    tree->count -= count;
    if (leaf->count > 0 && !is_sparse(tree, leaf)) {
        note_count(tree, leaf, -(int64_t)count);
    } else if (settle(tree)) {
        shrink(tree, leaf);
    }
}

/* The cursor's leaf was guessed, and can lose an item without its parent. A count there that is too high only makes
 * tree_seek_random() draw again, so it is looked at with every fourth item. */
static bool spares_one(struct tree *tree)
{
    struct page *leaf = tree->leaf;
    return work_of(tree)->err == OK && is_guessed(tree, leaf) && leaf->count % 4 != 1 &&
        page_weight(leaf) > bytes_max(tree, leaf) / 3;
}

void tree_remove(struct tree *tree)
{
    if (spares_one(tree) || attach(tree)) remove_items(tree, 1);
}

/* Takes a branch on the cursor's way out of the tree. */
static void cut_off(struct tree *tree, struct page *branch)
{
    struct page *parent = branch->parent;
    ASSERT(parent != NULL);
    tree->leaf = NULL;
    if (!settle(tree)) return;
    tree->count -= total_of(tree, branch);
    branch->next = tree->cut_off;
    tree->cut_off = branch;
    remove_child(tree, parent, parent->index);
    touch(tree, parent);
    shrink(tree, parent);
}

void tree_cut(struct tree *tree, uint64_t first, uint64_t count)
{
    ASSERT(tree->ranked && first <= tree->count && count <= tree->count - first);
    uint64_t left = tree->count - count;
    while (tree->count > left && work_spend(work_of(tree), STEPS_TO_FIND)) {
        uint64_t most = tree->count - left;
        tree_seek_position(tree, first);
        if (tree->leaf == NULL) return;
        struct page *branch = tree->leaf; /* the largest that begins here, and goes as a whole */
        for (struct page *page = tree->leaf;
            page->parent != NULL && page->index == 0 && total_of(tree, page) <= most;
            page = page->parent)
            branch = page;
        uint32_t here = tree->leaf->count - tree->leaf->index;
        if (total_of(tree, branch) > tree->leaf->count) {
            cut_off(tree, branch);
        } else {
            remove_items(tree, most < here ? (uint32_t)most : here);
        }
    }
}

/* ---- deferred changes ---- */

/* Reads the pages on the ways to the keys, one level at a time, so that the cache misses of a level overlap. Sets
 * each change's path, and returns true; false if it has read nothing. */
static bool read_ways(struct tree *tree, struct deferred *changes, uint32_t count)
{
    struct collection_store *store = tree->parts->store;
    struct page *pages[DEFERRED_MAX], *root = root_of(tree);
    uint32_t indexes[DEFERRED_MAX];
    uint8_t keys[DEFERRED_MAX][PART_KEY_SIZE];
    if (root == NULL || count < 2 || store->prefetch == NULL) return false;
    for (uint32_t i = 0; i < count; i++)
        pages[i] = root;
    while (work_of(tree)->err == OK && pages[0]->height > 0) {
        size_t missing = 0;
        for (uint32_t i = 0; i < count; i++) {
            bool equal = search(tree, pages[i], 1, changes[i].number, changes[i].member);
            indexes[i] = pages[i]->index - !equal;
            changes[i].path[pages[i]->height % PATH_LEVELS] = (uint8_t)indexes[i];
            prefetch_bytes(&pages[i]->items[indexes[i]], CACHE_LINE);
        }
        for (uint32_t i = 0; i < count; i++) {
            const struct item *link = item_at(tree, pages[i], indexes[i]);
            if (link->child == NULL)
                (void)parts_key(tree->parts, link->child_part, keys[missing++]);
        }
        store->prefetch(store, keys[0], missing);
        for (uint32_t i = 0; i < count; i++)
            pages[i] = child_at(tree, pages[i], indexes[i]);
    }
    return true;
}

/* As tree_seek(), but first tries the change's path, which a split or merge may have made wrong. */
static bool seek_by_path(struct tree *tree, const struct deferred *change)
{
    struct page *page = root_of(tree);
    for (; page != NULL && page->height > 0; page = descend(tree, page)) {
        uint32_t index = change->path[page->height % PATH_LEVELS];
        page->index = index < page->count ? index : page->count - 1;
    }
    return seek_in_leaf(tree, page, change->number, change->member) ||
        (!is_between_keys(page) && tree_seek(tree, change->number, change->member));
}

static void run_deferred(struct tree *tree)
{
    const struct deferred *end = tree->deferred + tree->deferred_count;
    uint64_t count = tree->count;
    tree->deferred_count = 0;
    bool has_paths = read_ways(tree, tree->deferred, (uint32_t)(end - tree->deferred));
    for (const struct deferred *change = tree->deferred; change < end; change++) {
        bool found = has_paths ? seek_by_path(tree, change)
                               : tree_seek(tree, change->number, change->member);
        if (found != change->removes) work_fail(work_of(tree), ERR_CORRUPT);
        if (change->removes) {
            tree_remove(tree);
        } else {
            tree_insert(tree,
                (struct item){
                    .member = change->member, .number = change->number, .numbered = true});
        }
    }
    tree->count = count;
}

void tree_defer(struct tree *tree, struct deferred change)
{
    ASSERT(tree->ranked);
    if (tree->deferred_count == DEFERRED_MAX) run_deferred(tree);
    if (tree->deferred == NULL)
        tree->deferred = work_take(work_of(tree), DEFERRED_MAX * sizeof *tree->deferred);
    if (change.removes && tree->count == 0) work_fail(work_of(tree), ERR_CORRUPT);
    if (work_of(tree)->err != OK) return;
    tree->deferred[tree->deferred_count++] = change;
    tree->count = change.removes ? tree->count - 1 : tree->count + 1;
    tree->leaf = NULL;
}

/* ---- the note ---- */

struct bytes tree_note(struct tree *tree)
{
    ASSERT(!tree->ranked);
    (void)root_of(tree);
    return tree->note;
}

void tree_set_note(struct tree *tree, struct bytes note)
{
    ASSERT(!tree->ranked && (tree->root != NULL || tree->root_part == 0));
    tree->note = note;
    if (tree->root != NULL && tree->root->height > 0) touch(tree, tree->root);
}

/* A leaf has no place for the note, and so gets a root above it. */
static void put_note(struct tree *tree)
{
    if (tree->root->height == 0) {
        if (!add_root(tree)) return;
        item_at(tree, tree->root, 0)->count = tree->count;
    }
    item_at(tree, tree->root, 0)->member = tree->note;
}

void tree_finish(struct tree *tree)
{
    if (tree->deferred_count > 0) run_deferred(tree);
    if (tree->note.size > 0 && tree->root != NULL) put_note(tree);
}
