#define _GNU_SOURCE
#include "storage/lmdb/lmdb_pages.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/prefetch.h"
#include "storage/kv/fault.h"
#include "storage/random_descent.h"

/* page: u64 number | u16 | u16 kind | u16 end of the offsets | u16 start of the nodes | u16 offsets...
 * node: u16 u16 size of the data (leaf) | u16 flags | u16 size of the key | key | data, or the page that has it
 *       u48 child (branch)                          | u16 size of the key | key
 * page of a value: as a page to its kind | u32 pages, with those that follow | value
 * record of a tree: u32 | u16 flags | u16 depth | u64 branches, leaves, overflow pages, entries, root
 * head (pages 0 and 1, of even and odd transactions): behind the page's front, magic, version, ... */
enum {
    PAGE = 4096,
    PAGE_KIND = 10,
    PAGE_LOWER = 12,
    PAGE_SPAN = 12,
    PAGE_UPPER = 14,
    PAGE_FRONT = 16,
    KIND_BRANCH = 1,
    KIND_LEAF = 2,
    KIND_OVERFLOW = 4,
    NODE_FLAGS = 4,
    NODE_KEY_SIZE = 6,
    NODE_FRONT = 8,
    NODE_BIG = 1,
    NODE_SUB = 2,
    RECORD_FLAGS = 4,
    RECORD_DEPTH = 6,
    RECORD_OVERFLOW = 24,
    RECORD_ROOT = 40,
    RECORD_SIZE = 48,
    HEAD_VERSION = 4,
    HEAD_FREE = 24,
    HEAD_MAIN = HEAD_FREE + RECORD_SIZE,
    HEAD_LAST = HEAD_MAIN + RECORD_SIZE,
    HEAD_TXN = HEAD_LAST + 8,
    VERSION = 1,
    /* of the list of free pages, oldest first: LMDB takes them in this order, and a transaction of ours takes fewer */
    FREE_CHECKED = 128 << 10,
};
#define MAGIC UINT32_C(0xBEEFC0DE)

/* one page and what its parent says of it */
struct spot {
    uint64_t page;
    bool leaf;
    bool subs; /* its nodes are records of trees */
    bool numbers; /* its keys are u64: the list of free pages */
    struct bytes low, high;
};

static void put_heads(uint8_t heads[2 * PAGE])
{
    enum { KIND_HEAD = 8, KEYS_ARE_NUMBERS = 8 };
    memset(heads, 0, 2 * (size_t)PAGE);
    for (size_t i = 0; i < 2; i++) {
        uint8_t *page = heads + i * PAGE, *head = page + PAGE_FRONT;
        store_u64(page, i);
        store_u16(page + PAGE_KIND, KIND_HEAD);
        store_u32(head, MAGIC);
        store_u32(head + HEAD_VERSION, VERSION);
        store_u32(head + HEAD_FREE, PAGE);
        store_u16(head + HEAD_FREE + RECORD_FLAGS, KEYS_ARE_NUMBERS);
        store_u64(head + HEAD_FREE + RECORD_ROOT, LMDB_EMPTY);
        store_u64(head + HEAD_MAIN + RECORD_ROOT, LMDB_EMPTY);
        store_u64(head + HEAD_LAST, 1);
    }
}

/* Whether the file has other pages. Our programs have never come to write data to such a one. */
static bool is_foreign(int file)
{
    uint8_t head[HEAD_MAIN];
    return pread(file, head, sizeof head, PAGE_FRONT) == sizeof head && load_u32(head) == MAGIC &&
        load_u32(head + HEAD_FREE) != PAGE;
}

enum err lmdb_pages_create(int file, bool *made_out)
{
    struct stat status;
    uint8_t heads[2 * PAGE];
    if (fstat(file, &status) != 0) return err_from_errno(errno);
    *made_out = status.st_size == 0 || is_foreign(file);
    if (!*made_out) return OK;
    put_heads(heads);
    if (ftruncate(file, 0) != 0) return err_from_errno(errno);
    ssize_t wrote = pwrite(file, heads, sizeof heads, 0);
    if (wrote == sizeof heads) return OK;
    enum err err = wrote < 0 ? err_from_errno(errno) : ERR_FULL;
    (void)!ftruncate(file, 0); /* else the next start finds half a head */
    return err;
}

uint8_t *lmdb_memory_page(const void *at)
{
    uintptr_t size = (uintptr_t)sysconf(_SC_PAGESIZE);
    return (uint8_t *)((uintptr_t)at - (uintptr_t)at % size);
}

static const uint8_t *page_at(const struct lmdb_pages *pages, uint64_t number)
{
    if (number < 2 || number > pages->last || (number + 1) * PAGE > pages->size) return NULL;
    const uint8_t *page = pages->map + number * PAGE;
    return load_u64(page) == number ? page : NULL;
}

static unsigned node_count(const uint8_t *page)
{
    return (load_u16(page + PAGE_LOWER) - PAGE_FRONT) / 2u;
}

static const uint8_t *node_at(const uint8_t *page, unsigned index)
{
    return page + load_u16(page + PAGE_FRONT + 2 * index);
}

static struct bytes node_key(const uint8_t *node)
{
    return bytes_of(node + NODE_FRONT, load_u16(node + NODE_KEY_SIZE));
}

static uint64_t node_child(const uint8_t *node)
{
    return load_u32(node) | (uint64_t)load_u16(node + NODE_FLAGS) << 32;
}

static bool rises(const struct spot *spot, struct bytes before, struct bytes key)
{
    if (!spot->numbers) return bytes_compare(before, key) < 0;
    return before.size == 0 || load_u64(before.at) < load_u64(key.at);
}

static bool node_fits(const struct spot *spot, const uint8_t *page, unsigned index)
{
    unsigned at = load_u16(page + PAGE_FRONT + 2 * index);
    if (at < load_u16(page + PAGE_UPPER) || at > PAGE - NODE_FRONT || at % 2 != 0) return false;
    const uint8_t *node = page + at;
    size_t key = load_u16(node + NODE_KEY_SIZE), size = NODE_FRONT + key;
    unsigned flags = load_u16(node + NODE_FLAGS);
    if (key > LMDB_KEY_MAX || (spot->numbers && key != 8 && (key > 0 || index > 0 || spot->leaf)))
        return false;
    if (!spot->leaf) return at + size <= PAGE;
    if (spot->subs && (flags != NODE_SUB || load_u32(node) != RECORD_SIZE)) return false;
    if (!spot->subs && (flags & ~(unsigned)NODE_BIG) != 0) return false;
    size += (flags & NODE_BIG) != 0 ? 8 : load_u32(node);
    return key > 0 && at + size <= PAGE;
}

/* NULL: damaged */
static const uint8_t *check_page(const struct lmdb_pages *pages, const struct spot *spot)
{
    const uint8_t *page = page_at(pages, spot->page);
    if (page == NULL) return NULL;
    if (load_u16(page + PAGE_KIND) != (spot->leaf ? KIND_LEAF : KIND_BRANCH)) return NULL;
    unsigned lower = load_u16(page + PAGE_LOWER), upper = load_u16(page + PAGE_UPPER);
    if (lower <= PAGE_FRONT || lower % 2 != 0 || lower > upper || upper > PAGE) return NULL;
    prefetch_bytes(page + upper, PAGE - upper);
    unsigned count = node_count(page);
    struct bytes before = {0};
    for (unsigned i = 0; i < count; i++) {
        if (!node_fits(spot, page, i)) return NULL;
        struct bytes key = node_key(node_at(page, i));
        /* the first key of a branch stands for all that is lower, whatever it says */
        if (i > (spot->leaf ? 0u : 1u) && !rises(spot, before, key)) return NULL;
        before = key;
    }
    if (spot->numbers) return page;
    if (spot->leaf && bytes_compare(node_key(node_at(page, 0)), spot->low) < 0) return NULL;
    if (spot->high.size > 0 && bytes_compare(before, spot->high) >= 0) return NULL;
    return page;
}

/* A child of a sound branch. */
static struct spot child_of(
    const struct spot *parent, const uint8_t *page, unsigned index, bool leaf)
{
    struct spot child = {
        .page = node_child(node_at(page, index)),
        .leaf = leaf,
        .subs = parent->subs,
        .numbers = parent->numbers,
        .low = index == 0 ? parent->low : node_key(node_at(page, index)),
        .high = index + 1 < node_count(page) ? node_key(node_at(page, index + 1)) : parent->high,
    };
    return child;
}

static struct spot root_of(const struct lmdb_tree *tree)
{
    return (struct spot){.page = tree->root, .leaf = tree->depth == 1, .subs = tree->subs};
}

static unsigned child_for(const uint8_t *page, struct bytes key)
{
    unsigned low = 0, high = node_count(page);
    while (high - low > 1) {
        unsigned middle = (low + high) / 2;
        if (bytes_compare(node_key(node_at(page, middle)), key) <= 0)
            low = middle;
        else
            high = middle;
    }
    return low;
}

/* What a leaf's node says; NULL: its pages are damaged. A value that shrank kept its pages; but none of them is one
 * that says its own number, as those of others do. The head of such a page is read and not looked at in the map, where
 * the first touch of each is a page fault. */
static const uint8_t *node_data(const struct lmdb_pages *pages, const uint8_t *node)
{
    const uint8_t *data = node + NODE_FRONT + load_u16(node + NODE_KEY_SIZE);
    if ((load_u16(node + NODE_FLAGS) & NODE_BIG) == 0) return data;
    uint64_t number = load_u64(data),
             least = ((uint64_t)load_u32(node) + PAGE_FRONT - 1) / PAGE + 1;
    if (number < 2 || number > pages->last) return NULL;
    uint8_t head[PAGE_FRONT];
    if (pread(pages->file, head, sizeof head, (off_t)(number * PAGE)) != sizeof head) return NULL;
    if (load_u64(head) != number || load_u16(head + PAGE_KIND) != KIND_OVERFLOW) return NULL;
    uint64_t span = load_u32(head + PAGE_SPAN);
    if (span < least || number + span > pages->last + 1 || (number + span) * PAGE > pages->size)
        return NULL;
    for (uint64_t more = least; more < span; more++) {
        if (page_at(pages, number + more) != NULL) return NULL;
    }
    return pages->map + number * PAGE + PAGE_FRONT;
}

/* Whether the value of the key, if it is on this leaf, may be replaced: LMDB frees as many pages as the first says. */
static bool value_is_sound(const struct lmdb_pages *pages, const struct lmdb_tree *tree, struct bytes key)
{
    if (!tree->leaf_has_overflow) return true;
    const uint8_t *node = node_at(tree->leaf, child_for(tree->leaf, key));
    return !bytes_equal(node_key(node), key) || node_data(pages, node) != NULL;
}

/* ---- reading ahead ---- */

bool lmdb_is_in_memory(const void *at)
{
    unsigned char there = 0;
    return mincore(lmdb_memory_page(at), 1, &there) != 0 || (there & 1) != 0;
}

void lmdb_fetch_extent(int file, struct kv_extent extent)
{
    /* of a longer piece the kernel may read only the beginning */
    const uint64_t end = extent.offset + extent.size, piece = 128 << 10;
    for (uint64_t at = extent.offset; at < end; at += piece) {
        (void)posix_fadvise(
            file, (off_t)at, (off_t)(end - at < piece ? end - at : piece), POSIX_FADV_WILLNEED);
    }
}

static int by_number(const void *a, const void *b)
{
    return (load_u64(a) > load_u64(b)) - (load_u64(a) < load_u64(b));
}

bool lmdb_pages_fetch(const struct lmdb_pages *pages, uint64_t *numbers, size_t count)
{
    enum { SAMPLES_MIN = 4, SAMPLE_EVERY = 16 };
    size_t stride = count / (SAMPLES_MIN + count / SAMPLE_EVERY) + 1, at = 0;
    while (at < count &&
        (numbers[at] > pages->last || lmdb_is_in_memory(pages->map + numbers[at] * PAGE)))
        at += stride;
    if (at >= count) return false;
    qsort(numbers, count, sizeof *numbers, by_number);
    for (size_t first = 0, end; first < count; first = end) {
        end = first + 1;
        while (end < count && numbers[end] <= numbers[end - 1] + 1)
            end++;
        lmdb_fetch_extent(pages->file,
            (struct kv_extent){
                numbers[first] * PAGE, (numbers[end - 1] - numbers[first] + 1) * PAGE});
    }
    return true;
}

enum { WANTED_PER_KEY = 3 };

/* Lists the first pages of a leaf node's value, if it has pages of its own. Returns how many. */
static size_t list_value_pages(const uint8_t *node, uint64_t numbers_out[WANTED_PER_KEY])
{
    size_t count = 0;
    if (load_u16(node + NODE_FLAGS) != NODE_BIG) return 0;
    for (; count < WANTED_PER_KEY && count * PAGE < load_u32(node) + (size_t)PAGE_FRONT; count++)
        numbers_out[count] = load_u64(node + NODE_FRONT + node_key(node).size) + count;
    return count;
}

/* Starts to read all that a sound page points to. */
static void fetch_below(const struct lmdb_pages *pages, const uint8_t *page)
{
    uint64_t numbers[PAGE / NODE_FRONT * WANTED_PER_KEY];
    size_t count = 0;
    for (unsigned i = 0; i < node_count(page) && i < PAGE / NODE_FRONT; i++) {
        if (load_u16(page + PAGE_KIND) == KIND_BRANCH)
            numbers[count++] = node_child(node_at(page, i));
        else
            count += list_value_pages(node_at(page, i), numbers + count);
    }
    (void)lmdb_pages_fetch(pages, numbers, count);
}

/* Where the previous key has left a branch. */
struct branch_exit {
    const uint8_t *page;
    unsigned index;
};

/* As child_for(). Keys come in order, so most take the child of the previous key, or the next one. */
static unsigned child_after(const uint8_t *page, struct bytes key, struct branch_exit *last)
{
    unsigned index = last->index, end = index + 2;
    while (page == last->page && index < end && index + 1 < node_count(page) &&
        bytes_compare(node_key(node_at(page, index + 1)), key) <= 0)
        index++;
    if (page != last->page || index == end) index = child_for(page, key);
    *last = (struct branch_exit){page, index};
    return index;
}

/* Moves a key from the page *place to the one below. Lists the pages that its write needs there; returns how many. */
static size_t descend(const struct lmdb_pages *pages, const struct kv_ahead *key, uint64_t *place,
    struct branch_exit *last, uint64_t numbers_out[WANTED_PER_KEY])
{
    const uint8_t *page = page_at(pages, *place);
    if (page == NULL) return 0;
    if (load_u16(page + PAGE_KIND) != KIND_BRANCH) {
        const uint8_t *node = node_at(page, child_for(page, key->key));
        return bytes_equal(node_key(node), key->key) ? list_value_pages(node, numbers_out) : 0;
    }
    unsigned index = child_after(page, key->key, last);
    const uint8_t *node = node_at(page, index);
    size_t count = 0;
    if (key->removes && index > 0) numbers_out[count++] = node_child(node_at(page, index - 1));
    numbers_out[count++] = *place = node_child(node);
    if (key->removes && index + 1 < node_count(page))
        numbers_out[count++] = node_child(node_at(page, index + 1));
    return count;
}

void lmdb_tree_fetch(const struct lmdb_pages *pages, const struct lmdb_tree *tree,
    const struct kv_ahead *keys, size_t count, bool waits)
{
    uint64_t places[KV_AHEAD_MAX], wanted[KV_AHEAD_MAX * WANTED_PER_KEY];
    ASSERT(count <= KV_AHEAD_MAX);
    for (size_t i = 0; i < count; i++)
        places[i] = tree->root;
    int end = tree->depth + (tree->has_overflow && !waits);
    for (int level = 1; level < end && level < LMDB_DEPTH_MAX; level++) {
        struct branch_exit last = {0};
        size_t size = 0;
        for (size_t i = 0; i < count; i++) {
            size_t added = descend(pages, &keys[i], &places[i], &last, wanted + size);
            bool repeats = size >= added &&
                memcmp(wanted + size - added, wanted + size, added * sizeof *wanted) == 0;
            if (!repeats) size += added;
        }
        if (!waits) (void)lmdb_pages_fetch(pages, wanted, size);
    }
    for (size_t i = 0; waits && i < count; i++) {
        if (places[i] < pages->size / PAGE)
            (void)*(const volatile uint8_t *)(pages->map + places[i] * PAGE);
    }
}

/* ---- trees ---- */

void lmdb_tree_named(struct bytes record, struct lmdb_tree *tree_out)
{
    *tree_out = (struct lmdb_tree){.root = LMDB_EMPTY};
    if (record.size != RECORD_SIZE) return;
    tree_out->root = load_u64(record.at + RECORD_ROOT);
    tree_out->depth = load_u16(record.at + RECORD_DEPTH);
    tree_out->has_overflow = load_u64(record.at + RECORD_OVERFLOW) > 0;
}

void lmdb_tree_main(const struct lmdb_pages *pages, struct lmdb_tree *tree_out)
{
    *tree_out =
        (struct lmdb_tree){.root = pages->main_root, .depth = pages->main_depth, .subs = true};
}

enum err lmdb_tree_path(
    const struct lmdb_pages *pages, struct lmdb_tree *tree, struct bytes key, bool removes)
{
    if (tree->root == LMDB_EMPTY) return OK;
    if (tree->sound && (tree->siblings || !removes) && bytes_compare(key, tree->low) >= 0 &&
        (tree->high.size == 0 || bytes_compare(key, tree->high) < 0))
        return value_is_sound(pages, tree, key) ? OK : ERR_UNREADABLE;
    tree->sound = false;
    if (tree->depth == 0 || tree->depth > LMDB_DEPTH_MAX) return ERR_UNREADABLE;
    struct spot spot = root_of(tree);
    for (unsigned level = 0; level < tree->depth; level++) {
        /* what was found sound for the last key is sound for this one */
        bool known = !spot.leaf && tree->checked[level] == spot.page;
        const uint8_t *page = known ? page_at(pages, spot.page) : check_page(pages, &spot);
        if (page == NULL) return ERR_UNREADABLE;
        if (tree->is_swept && tree->checked[level] != spot.page) fetch_below(pages, page);
        tree->checked[level] = spot.page;
        tree->leaf = page;
        if (spot.leaf) break;
        unsigned index = child_for(page, key);
        bool leaf = level + 2u == tree->depth;
        for (unsigned side = index == 0 ? 0 : index - 1;
             removes && side <= index + 1 && side < node_count(page); side++) {
            struct spot sibling = child_of(&spot, page, side, leaf);
            if (side != index && check_page(pages, &sibling) == NULL) return ERR_UNREADABLE;
        }
        spot = child_of(&spot, page, index, leaf);
    }
    tree->low = spot.low;
    tree->high = spot.high;
    tree->siblings = removes;
    tree->sound = true;
    tree->leaf_has_overflow = false;
    for (unsigned i = 0; i < node_count(tree->leaf); i++)
        tree->leaf_has_overflow |= (load_u16(node_at(tree->leaf, i) + NODE_FLAGS) & NODE_BIG) != 0;
    return value_is_sound(pages, tree, key) ? OK : ERR_UNREADABLE;
}

void lmdb_pages_around(int file, const uint8_t *inside, uint64_t last, struct lmdb_pages *pages_out)
{
    const uint8_t *page = inside - (uintptr_t)inside % PAGE;
    uint64_t number = load_u64(page);
    *pages_out = (struct lmdb_pages){.file = file};
    if (number > last) return; /* damaged: as if there were no pages */
    pages_out->map = page - number * PAGE;
    pages_out->size = (last + 1) * PAGE;
    pages_out->last = last;
}

/* The page on the way to `key` that is `above` levels over its leaf, or the first damaged one. */
static struct spot way_to(
    const struct lmdb_pages *pages, const struct lmdb_tree *tree, struct bytes key, unsigned above)
{
    struct spot spot = root_of(tree);
    for (unsigned level = 1; level + above < tree->depth && level < LMDB_DEPTH_MAX; level++) {
        const uint8_t *page = check_page(pages, &spot);
        if (page == NULL) break;
        spot = child_of(&spot, page, child_for(page, key), level + 1 == tree->depth);
    }
    return spot;
}

struct bytes lmdb_tree_behind(
    const struct lmdb_pages *pages, const struct lmdb_tree *tree, struct bytes key)
{
    return way_to(pages, tree, key, 0).high;
}

size_t lmdb_tree_ahead(const struct lmdb_pages *pages, const struct lmdb_tree *tree,
    struct bytes key, uint64_t *leaves_out, size_t most)
{
    size_t count = 0;
    bool more = tree->root != LMDB_EMPTY && tree->depth >= 2;
    for (unsigned passed = 1; more && count < most; passed = 0) {
        struct spot branch = way_to(pages, tree, key, 1);
        const uint8_t *page = branch.leaf ? NULL : check_page(pages, &branch);
        if (page == NULL) break;
        for (unsigned i = child_for(page, key) + passed; i < node_count(page) && count < most; i++)
            leaves_out[count++] = node_child(node_at(page, i));
        key = branch.high;
        more = key.size > 0;
    }
    return count;
}

/* Where the search may read these pages. NULL: it may not. */
static const uint8_t *admit(const struct lmdb_pages *pages, const struct kv_gate *gate,
    enum kv_page_kind kind, uint64_t first, uint64_t count)
{
    if (first < 2 || first > pages->last) return NULL;
    struct kv_page page = {kind, {first * PAGE, count * PAGE}, pages->map + first * PAGE,
        pages->txn, pages->last * PAGE};
    return gate == NULL ? page.at : gate->admit(gate->ctx, &page);
}

/* Shows the gate the pages of a leaf node's value, if it has pages of its own. */
static void admit_value(
    const struct lmdb_pages *pages, const struct kv_gate *gate, const uint8_t *node)
{
    if (load_u16(node + NODE_FLAGS) != NODE_BIG) return;
    (void)admit(pages, gate, KV_FOR_GET, load_u64(node + NODE_FRONT + node_key(node).size),
        (load_u32(node) + PAGE_FRONT - 1) / PAGE + 1);
}

struct probe {
    const struct lmdb_pages *pages;
    const struct kv_gate *gate;
    struct bytes from;
    int64_t left; /* entries */
    int64_t leaf_entries; /* a guess for leaves that are not in memory */
};

static void probe_below(struct probe *probe, uint64_t number, unsigned depth)
{
    enum { BRANCH_LEAVES = 64 };
    fault_step();
    const uint8_t *page =
        admit(probe->pages, probe->gate, depth > 1 ? KV_BRANCH : KV_FOR_GET, number, 1);
    if (page == NULL) {
        probe->left -= probe->leaf_entries * (depth > 1 ? BRANCH_LEAVES : 1);
        return;
    }
    for (unsigned i = child_for(page, probe->from); i < node_count(page) && probe->left > 0; i++) {
        const uint8_t *node = node_at(page, i);
        if (depth > 1) {
            probe_below(probe, node_child(node), depth - 1);
            continue;
        }
        if (bytes_compare(node_key(node), probe->from) >= 0)
            admit_value(probe->pages, probe->gate, node);
        probe->leaf_entries = node_count(page);
        probe->left--;
    }
}

void lmdb_tree_probe(const struct lmdb_pages *pages, const struct lmdb_tree *tree,
    struct bytes from, uint64_t count, const struct kv_gate *gate)
{
    struct probe probe = {pages, gate, from, (int64_t)count, .leaf_entries = 16};
    if (tree->depth <= LMDB_DEPTH_MAX) probe_below(&probe, tree->root, tree->depth);
}

struct bytes lmdb_tree_random_key(const struct lmdb_pages *pages, const struct lmdb_tree *tree,
    struct bytes low, struct bytes high, struct prng *prng, const struct kv_gate *gate)
{
    enum { LEAF_SLOTS = 160, BRANCH_SLOTS = 300 }; /* with the shortest keys and values */
    /* Most descents start over, so the bounds are searched only in the pages that they cross, and once in each. */
    struct edge {
        uint64_t page;
        unsigned index;
    } lows[LMDB_DEPTH_MAX] = {0}, highs[LMDB_DEPTH_MAX] = {0};
    for (struct random_descent way = {.prng = prng}; random_descent_begin(&way);) {
        struct spot spot = root_of(tree);
        bool at_low = true, at_high = true;
        for (unsigned level = 1, index; level < LMDB_DEPTH_MAX; level++) {
            const uint8_t *page =
                admit(pages, gate, spot.leaf ? KV_FOR_GET : KV_BRANCH, spot.page, 1);
            if (page == NULL) return spot.low;
            if (at_low && lows[level].page != spot.page)
                lows[level] = (struct edge){spot.page, child_for(page, low)};
            if (at_high && highs[level].page != spot.page)
                highs[level] = (struct edge){spot.page, child_for(page, high)};
            unsigned first = at_low ? lows[level].index : 0;
            unsigned end = at_high ? highs[level].index + 1 : node_count(page);
            if (!random_descent_pick(
                    &way, spot.leaf ? LEAF_SLOTS : BRANCH_SLOTS, first, end, &index) ||
                !node_fits(&spot, page, index))
                break;
            at_low = at_low && index == first;
            at_high = at_high && index + 1 == end;
            if (spot.leaf) return node_key(node_at(page, index));
            spot = child_of(&spot, page, index, level + 1 == tree->depth);
        }
    }
    return bytes_of(NULL, 0);
}

/* The search has come to this node of a leaf. */
static void end_search(const struct lmdb_pages *pages, struct lmdb_search *search,
    const uint8_t *node, const struct kv_gate *gate)
{
    const uint8_t *data = node + NODE_FRONT + search->key.size;
    uint32_t size = load_u32(node);
    unsigned flags = load_u16(node + NODE_FLAGS);
    if (!bytes_equal(node_key(node), search->key)) return;
    admit_value(pages, gate, node);
    if (flags != 0 || size > PAGE) return;
    search->data = bytes_of(data, size);
    prefetch_bytes(data, size);
}

/* Moves a search to a page, without reading it yet. */
static void enter_page(struct lmdb_search *search, const uint8_t *page)
{
    search->page = page;
    if (search->page != NULL) prefetch_bytes(search->page, CACHE_LINE);
}

/* Narrows all searches down to one node of their pages. Each step asks for the node that the next one compares. */
static void bisect_all(struct lmdb_search *searches, size_t count)
{
    unsigned widest = 0;
    for (struct lmdb_search *search = searches; search < searches + count; search++) {
        unsigned nodes = search->page == NULL ? 0 : node_count(search->page);
        search->low = 0;
        search->high = nodes <= PAGE / NODE_FRONT ? nodes : 0;
        if (search->high == 0) search->page = NULL;
        if (search->high > widest) widest = search->high;
        if (search->page != NULL) prefetch_line(node_at(search->page, nodes / 2) + NODE_FRONT);
    }
    for (; widest > 1; widest -= widest / 2) {
        for (struct lmdb_search *search = searches; search < searches + count; search++) {
            if (search->high - search->low <= 1) continue;
            unsigned middle = (search->low + search->high) / 2;
            bool behind = bytes_compare(node_key(node_at(search->page, middle)), search->key) <= 0;
            search->low = behind ? middle : search->low;
            search->high = behind ? search->high : middle;
            const uint8_t *next = node_at(search->page, (search->low + search->high) / 2);
            prefetch_line(next);
            prefetch_line(next + NODE_FRONT + search->key.size);
        }
    }
}

void lmdb_search_all(const struct lmdb_pages *pages, struct lmdb_search *searches, size_t count,
    const struct kv_gate *gate)
{
    for (size_t i = 0; i < count; i++)
        enter_page(&searches[i], admit(pages, NULL, KV_BRANCH, searches[i].root, 1));
    bool deeper = true;
    for (unsigned level = 0; deeper && level < LMDB_DEPTH_MAX; level++) {
        bisect_all(searches, count);
        deeper = false;
        for (struct lmdb_search *search = searches; search < searches + count; search++) {
            if (search->page == NULL) continue;
            const uint8_t *node = node_at(search->page, search->low);
            unsigned kind = load_u16(search->page + PAGE_KIND);
            if (kind == KIND_BRANCH) {
                enum kv_page_kind below = level + 2 == search->depth ? KV_LEAF : KV_BRANCH;
                search->number = node_child(node);
                enter_page(search, admit(pages, gate, below, search->number, 1));
                deeper = true;
                continue;
            }
            search->page = NULL;
            if (kind == KIND_LEAF) end_search(pages, search, node, gate);
            if (search->data.at == NULL) (void)admit(pages, gate, KV_FOR_GET, search->number, 1);
        }
    }
}

/* Checks the content of a leaf. Returns false to end the walk: the leaf is damaged, or *left has reached 0. */
typedef bool leaf_check(const struct lmdb_pages *pages, const uint8_t *leaf, uint64_t *left);

/* Checks the subtree of `depth` levels at `spot`, depth first. Without `each` the leaves are not read. Returns false
 * at the first damaged page, or when each() does. */
static bool walk(const struct lmdb_pages *pages, struct spot spot, unsigned depth, leaf_check *each,
    uint64_t *left)
{
    if (depth == 0 || depth > LMDB_DEPTH_MAX) return false;
    if (spot.leaf && each == NULL) return true;
    const uint8_t *page = check_page(pages, &spot);
    if (page == NULL) return false;
    if (depth > 2 || each != NULL) fetch_below(pages, page);
    if (spot.leaf) return each(pages, page, left);
    for (unsigned i = 0; i < node_count(page); i++) {
        if (!walk(pages, child_of(&spot, page, i, depth == 2), depth - 1, each, left)) return false;
    }
    return true;
}

static bool values_leaf(const struct lmdb_pages *pages, const uint8_t *leaf, uint64_t *left)
{
    (void)left;
    for (unsigned i = 0; i < node_count(leaf); i++) {
        if (node_data(pages, node_at(leaf, i)) == NULL) return false;
    }
    return true;
}

enum err lmdb_tree_whole(const struct lmdb_pages *pages, const struct lmdb_tree *tree)
{
    if (tree->root == LMDB_EMPTY) return OK;
    leaf_check *each = tree->has_overflow ? values_leaf : NULL;
    return walk(pages, root_of(tree), tree->depth, each, NULL) ? OK : ERR_UNREADABLE;
}

/* A leaf of the list of free pages: each node has u64 count | u64 pages, falling. false: damaged, or *left is 0 */
static bool free_leaf(const struct lmdb_pages *pages, const uint8_t *leaf, uint64_t *left)
{
    for (unsigned i = 0; i < node_count(leaf); i++) {
        const uint8_t *node = node_at(leaf, i);
        const uint8_t *list = node_data(pages, node);
        size_t size = load_u32(node);
        if (list == NULL || size < 8 || load_u64(list) > size / 8 - 1) return false;
        uint64_t count = load_u64(list), before = pages->last + 1;
        for (uint64_t n = 1; n <= count; n++) {
            uint64_t free_page = load_u64(list + 8 * n);
            if (free_page < 2 || free_page >= before) return false;
            before = free_page;
            if (--*left == 0) return false;
        }
    }
    return true;
}

enum err lmdb_pages_begin(struct lmdb_pages *pages, int file, const uint8_t *inside, uint64_t txn)
{
    struct stat status;
    if (fstat(file, &status) != 0 || status.st_size < 2 * (off_t)PAGE) return ERR_UNREADABLE;
    lmdb_pages_around(file, inside, (uint64_t)status.st_size / PAGE - 1, pages);
    if (pages->map == NULL) return ERR_UNREADABLE;
    const uint8_t *head = pages->map + (txn % 2) * PAGE + PAGE_FRONT;
    bool whole = load_u32(head) == MAGIC && load_u32(head + HEAD_VERSION) == VERSION &&
        load_u32(head + HEAD_FREE) == PAGE && load_u64(head + HEAD_TXN) == txn;
    if (!whole) return ERR_UNREADABLE;
    pages->last = load_u64(head + HEAD_LAST);
    pages->free_root = load_u64(head + HEAD_FREE + RECORD_ROOT);
    pages->free_depth = load_u16(head + HEAD_FREE + RECORD_DEPTH);
    pages->main_root = load_u64(head + HEAD_MAIN + RECORD_ROOT);
    pages->main_depth = load_u16(head + HEAD_MAIN + RECORD_DEPTH);
    if (pages->free_root == LMDB_EMPTY) return OK;
    struct spot root = {.page = pages->free_root, .leaf = pages->free_depth == 1, .numbers = true};
    uint64_t left = FREE_CHECKED;
    bool sound = walk(pages, root, pages->free_depth, free_leaf, &left) || left == 0;
    return sound ? OK : ERR_UNREADABLE;
}
