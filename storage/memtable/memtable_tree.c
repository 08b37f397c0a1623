#include <stdlib.h>

#include "base/check.h"
#include "base/prefetch.h"
#include "base/radix_sort.h"
#include "base/tentative_read.h"
#include "storage/memtable/memtable_internal.h"
#include "storage/random_descent.h"

/* ---- nodes */

static inline uint64_t prefix_of(struct bytes key, size_t skip)
{
    if (key.size >= skip + 8) return load_u64_be(key.at + skip);
    uint8_t padded[8] = {0};
    if (key.size > skip) memcpy(padded, key.at + skip, key.size - skip);
    return load_u64_be(padded);
}

static size_t common_size(struct bytes a, struct bytes b)
{
    size_t least = a.size < b.size ? a.size : b.size;
    size_t i = 0;
    while (i + 8 <= least) {
        uint64_t differ = load_u64(a.at + i) ^ load_u64(b.at + i);
        if (differ != 0) return i + (size_t)__builtin_ctzll(differ) / 8;
        i += 8;
    }
    if (i > 0) { /* the last word overlaps the one before */
        uint64_t differ = load_u64(a.at + least - 8) ^ load_u64(b.at + least - 8);
        return differ != 0 ? least - 8 + (size_t)__builtin_ctzll(differ) / 8 : least;
    }
    while (i < least && a.at[i] == b.at[i])
        i++;
    return i;
}

static inline struct node **children_of(struct node *node)
{
    ASSERT(!node->leaf);
    return ((struct inner *)(void *)node)->children;
}

static struct node *node_new(struct memtable *memtable, bool leaf)
{
    record_ref ignored;
    size_t size = leaf ? sizeof(struct node) : round_up(sizeof(struct inner), 64);
    struct node *node = (struct node *)(void *)memtable_take(memtable, size, 64, &ignored);
    if (node == NULL) return NULL;
    memset(node, 0, offsetof(struct node, prefixes));
    node->leaf = leaf;
    return node;
}

static inline void node_prefetch(const struct node *node)
{
    const char *at = (const char *)node;
    for (size_t line = 0; line < sizeof(struct node); line += 64)
        prefetch_line(at + line);
}

/* the bytes that all keys of the node share */
static struct bytes node_shared(const struct memtable *memtable, const struct node *node)
{
    if (node->skip <= SHARED_INLINE) return bytes_of(node->shared, node->skip);
    return bytes_of(record_at(memtable, node->refs[0])->key, node->skip);
}

static void node_set_shared(struct node *node, struct bytes key, size_t skip)
{
    node->skip = (uint16_t)skip;
    memcpy(node->shared, key.at, skip < SHARED_INLINE ? skip : SHARED_INLINE);
}

/* How many keys of the node are less than `key` or, with `or_equal`, not greater. */
static inline unsigned node_search(
    const struct memtable *memtable, const struct node *node, struct bytes key, bool or_equal)
{
    unsigned count = node->count;
    if (count == 0) return 0;
    size_t skip = node->skip;
    if (skip > 0) {
        struct bytes shared = node_shared(memtable, node);
        size_t same = common_size(key, shared);
        if (same < skip) return same == key.size || key.at[same] < shared.at[same] ? 0 : count;
    }
    uint64_t prefix = prefix_of(key, skip);
    const uint64_t *base = node->prefixes;
    unsigned left = count;
    while (left > 1) {
        unsigned half = left / 2;
        base = base[half - 1] < prefix ? base + half : base;
        left -= half;
    }
    unsigned low = (unsigned)(base - node->prefixes) + (*base < prefix);
    unsigned high = low;
    while (high < count && node->prefixes[high] == prefix)
        high++;
    while (low < high) {
        unsigned middle = (low + high) / 2;
        int order = bytes_compare(record_key(record_at(memtable, node->refs[middle])), key);
        if (order < 0 || (order == 0 && or_equal)) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

/* Makes the node skip fewer bytes. No record is read but one: the bytes that join a prefix are the
 * shared ones. */
static void node_shrink(const struct memtable *memtable, struct node *node, size_t skip)
{
    struct bytes shared = node_shared(memtable, node);
    size_t back = shared.size - skip;
    uint64_t front = prefix_of(shared, skip);
    for (unsigned i = 0; i < node->count; i++)
        node->prefixes[i] = front | (back >= 8 ? 0 : node->prefixes[i] >> (8 * back));
    node->skip = (uint16_t)skip;
}

/* After a split the keys may share more. Worth it only if much is won, as all records are read. */
static void node_regrow(const struct memtable *memtable, struct node *node)
{
    if (node->count == 0) return;
    uint64_t differ = node->prefixes[0] ^ node->prefixes[node->count - 1];
    if (differ != 0 && __builtin_clzll(differ) / 8 < REGROW_LEAST) return;
    for (unsigned i = 0; i < node->count; i++)
        prefetch_line(record_at(memtable, node->refs[i])->key);
    struct bytes first = record_key(record_at(memtable, node->refs[0]));
    struct bytes last = record_key(record_at(memtable, node->refs[node->count - 1]));
    size_t skip = common_size(first, last);
    ASSERT(skip >= node->skip);
    if (skip == node->skip) return;
    node_set_shared(node, first, skip);
    for (unsigned i = 0; i < node->count; i++)
        node->prefixes[i] = prefix_of(record_key(record_at(memtable, node->refs[i])), skip);
}

/* Makes room at `index` and puts the record there. */
static void node_insert(const struct memtable *memtable, struct node *node, unsigned index,
    record_ref ref, struct bytes key)
{
    ASSERT(node->count < FANOUT);
    if (node->count == 0) {
        node_set_shared(node, key, key.size);
    } else {
        size_t common = common_size(node_shared(memtable, node), key);
        if (common < node->skip) node_shrink(memtable, node, common);
    }
    size_t after = node->count - index;
    memmove(node->prefixes + index + 1, node->prefixes + index, after * sizeof *node->prefixes);
    memmove(node->refs + index + 1, node->refs + index, after * sizeof *node->refs);
    node->prefixes[index] = prefix_of(key, node->skip);
    node->refs[index] = ref;
    node->count++;
}

void memtable_cut_leaf(struct node *node, unsigned from, unsigned to)
{
    ASSERT(from <= to && to <= node->count);
    size_t after = node->count - to;
    memmove(node->prefixes + from, node->prefixes + to, after * sizeof *node->prefixes);
    memmove(node->refs + from, node->refs + to, after * sizeof *node->refs);
    node->count = (uint16_t)(node->count - (to - from));
}

/* ---- trees */

/* Splits the full child at `index`; `parent` has room. Keys that arrive in order leave full nodes
 * behind: at the right edge only the last is moved. */
static bool tree_split(
    struct memtable *memtable, struct node *parent, unsigned index, struct bytes key)
{
    struct node *left = children_of(parent)[index];
    struct node *right = node_new(memtable, left->leaf);
    if (right == NULL) return false;
    ASSERT(left->count == FANOUT);
    unsigned half = FANOUT / 2;
    bool edge = index == parent->count;
    if (edge && node_search(memtable, left, key, true) == FANOUT)
        half = left->leaf ? FANOUT - 1 : FANOUT - 2;

    record_ref separator = left->refs[half];
    unsigned first = left->leaf ? half : half + 1; /* an inner separator moves up */
    right->count = (uint16_t)(FANOUT - first);
    node_set_shared(right, node_shared(memtable, left), left->skip);
    memcpy(right->prefixes, left->prefixes + first, right->count * sizeof *right->prefixes);
    memcpy(right->refs, left->refs + first, right->count * sizeof *right->refs);
    if (left->leaf) {
        right->next = left->next;
        left->next = right;
    } else {
        memcpy(children_of(right), children_of(left) + first,
            (right->count + 1u) * sizeof(struct node *));
    }
    left->count = (uint16_t)half;
    node_regrow(memtable, left);
    node_regrow(memtable, right);

    struct node **children = children_of(parent);
    memmove(children + index + 2, children + index + 1,
        (parent->count - index) * sizeof(struct node *));
    children[index + 1] = right;
    node_insert(memtable, parent, index, separator, record_key(record_at(memtable, separator)));
    return true;
}

/* Adds a record whose key is not in the tree. Full nodes are split on the way down, so that running
 * out of memory at any point leaves a valid tree without the key. */
static enum err tree_insert(
    struct memtable *memtable, struct tree *tree, record_ref ref, struct bytes key)
{
    if (tree->root == NULL) {
        tree->root = node_new(memtable, true);
        if (tree->root == NULL) return ERR_NOMEM;
    }
    if (tree->root->count == FANOUT) {
        struct node *root = node_new(memtable, false);
        if (root == NULL) return ERR_NOMEM;
        children_of(root)[0] = tree->root;
        if (!tree_split(memtable, root, 0, key)) return ERR_NOMEM;
        tree->root = root;
    }
    struct node *node = tree->root;
    while (!node->leaf) {
        unsigned index = node_search(memtable, node, key, true);
        struct node *child = children_of(node)[index];
        node_prefetch(child);
        if (child->count == FANOUT) {
            if (!tree_split(memtable, node, index, key)) return ERR_NOMEM;
            struct record *separator = record_at(memtable, node->refs[index]);
            if (bytes_compare(record_key(separator), key) <= 0)
                child = children_of(node)[index + 1];
        }
        node = child;
    }
    node_insert(memtable, node, node_search(memtable, node, key, false), ref, key);
    return OK;
}

struct node *memtable_find_leaf(
    const struct memtable *memtable, const struct tree *tree, struct bytes key, unsigned *index_out)
{
    struct node *node = tree->root;
    while (!node->leaf) {
        node = children_of(node)[node_search(memtable, node, key, true)];
        node_prefetch(node);
    }
    *index_out = node_search(memtable, node, key, false);
    return node;
}

void memtable_replace_in_leaf(
    struct memtable *memtable, struct tree *tree, record_ref old, record_ref ref, struct bytes key)
{
    unsigned index;
    struct node *leaf = memtable_find_leaf(memtable, tree, key, &index);
    ASSERT(index < leaf->count && leaf->refs[index] == old);
    leaf->refs[index] = ref;
}

/* ---- deferred order */

/* Sorts records by their range and the 6 bytes after those that all their keys share, and equal ones again. The result
 * only has to be near the order of the keys: it decides how fast they go into the trees. */
static void sort_records(const struct memtable *memtable, struct radix_item *items,
    struct radix_item *scratch, size_t count, unsigned levels)
{
    if (count < SORT_LEAST || levels == 0) return;
    struct bytes shared = record_key(record_at(memtable, items[0].value));
    for (size_t i = 1; i < count; i++)
        shared.size = common_size(shared, record_key(record_at(memtable, items[i].value)));
    for (size_t i = 0; i < count; i++) {
        const struct record *record = record_at(memtable, items[i].value);
        items[i].key =
            (uint64_t)record->range << 48 | prefix_of(record_key(record), shared.size) >> 16;
    }
    radix_sort(items, scratch, count);
    for (size_t begin = 0, end = 0; begin < count; begin = end) {
        while (end < count && items[end].key == items[begin].key)
            end++;
        sort_records(memtable, items + begin, scratch, end - begin, levels - 1);
    }
}

/* Without memory the list stays as it is. */
static void sort_unordered(struct memtable *memtable)
{
    size_t count = memtable->unordered.count;
    struct radix_item *items = count < SORT_LEAST ? NULL : malloc(2 * count * sizeof *items);
    if (items == NULL) return;
    for (size_t i = 0; i < count; i++)
        items[i].value = memtable->unordered.at[i];
    sort_records(memtable, items, items + count, count, SORT_LEVELS);
    for (size_t i = 0; i < count; i++)
        memtable->unordered.at[i] = items[i].value;
    free(items);
}

void memtable_defer_order(struct memtable *memtable)
{
    memtable->defers_order = true;
}

enum err memtable_order(struct memtable *memtable)
{
    enum { AHEAD = 8 };
    ASSERT(!in_read_phase());
    if (memtable->unordered.count == 0) return OK;
    sort_unordered(memtable);
    record_ref *refs = memtable->unordered.at;
    size_t done = 0, count = memtable->unordered.count;
    for (; done < count; done++) {
        if (done + AHEAD < count) prefetch_line(record_at(memtable, refs[done + AHEAD])->key);
        struct record *record = record_at(memtable, refs[done]);
        ASSERT((record->state & RECORD_UNORDERED) != 0);
        struct tree *tree = &memtable->trees[record->range];
        if ((record->state & RECORD_DEAD) == 0 &&
            tree_insert(memtable, tree, refs[done], record_key(record)) != OK)
            break;
        record->state &= (uint8_t)~RECORD_UNORDERED;
    }
    memmove(refs, refs + done, (count - done) * sizeof *refs);
    memtable->unordered.count -= done;
    return done == count ? OK : ERR_NOMEM;
}

enum err memtable_add_to_order(struct memtable *memtable, struct record *record, record_ref ref)
{
    if (!memtable->defers_order)
        return tree_insert(memtable, &memtable->trees[record->range], ref, record_key(record));
    if ((record->state & RECORD_UNORDERED) != 0) return OK;
    if (!ARRAY_ROOM(&memtable->unordered, 1)) return ERR_NOMEM;
    memtable->unordered.at[memtable->unordered.count++] = ref;
    record->state |= RECORD_UNORDERED;
    return OK;
}

/* ---- random picks */

struct bytes memtable_random_key(const struct memtable *memtable, uint16_t range, struct bytes low,
    struct bytes high, struct prng *prng)
{
    ASSERT(memtable->unordered.count == 0);
    for (struct random_descent way = {.prng = prng}; random_descent_begin(&way);) {
        unsigned index;
        for (struct node *node = memtable->trees[range].root; node != NULL &&
            random_descent_pick(&way, FANOUT + 1, node_search(memtable, node, low, !node->leaf),
                node_search(memtable, node, high, false) + !node->leaf, &index);
            node = children_of(node)[index]) {
            if (!node->leaf) continue;
            const struct record *record = record_at(memtable, node->refs[index]);
            bool is_new = __atomic_load_n(&record->below, __ATOMIC_SEQ_CST) != BELOW_YES;
            if (is_new && (record->state & RECORD_TOMBSTONE) == 0) return record_key(record);
            break;
        }
    }
    return bytes_of(NULL, 0);
}
