#include "types/collection/hints.h"

#include <stdlib.h>

#include "base/hash.h"
#include "base/prefetch.h"
#include "types/collection/internal.h"

/* A cached page is a *node*. It has the bytes that all keys of the page begin with, and for each key a *head*: a number
 * made of its next seven bytes and its length. Heads are in the order of their keys. Nodes are in sets of WAYS, whose
 * tags fill one cache line. */

enum {
    WAYS = 8,
    RECENT = 32,
    PREDICTIONS = 64,
    SHARED_MAX = 52,
    HEAD_BYTES = 7,
    HEAD_IS_CUT = HEAD_BYTES + 1, /* in the place of the length: the key goes on */
    /* Making a node costs as much as a whole search. So one is made for at most every so many searches, on average,
     * and a cache that is too small does little harm. */
    NODE_COST = 8,
    CREDIT_MAX = 1024 * NODE_COST,
};
static_assert(SHARED_MAX + HEAD_BYTES <= PREFIX_SIZE, "a page has these bytes of a long key");

struct hint_node {
    uint8_t height, count, shared_size;
    uint8_t shared[SHARED_MAX];
    uint64_t part;
    uint64_t heads[INNER_ITEMS_WIDE]; /* the first child has none */
    uint32_t children[INNER_ITEMS_WIDE];
};

/* The tree that was last searched under a scope. */
struct recent {
    uint64_t scope, root;
    uint64_t seed; /* of its nodes' tags */
    uint8_t id[VALUE_ID_SIZE];
};

/* What hints_predict() has found for the member at this address, so that the command need not find it again. */
struct prediction {
    const uint8_t *member;
    uint64_t seed;
    struct guess guess;
};

struct hints {
    struct recent recent[RECENT];
    struct prediction predictions[PREDICTIONS];
    uint64_t sets, credit, made;
    uint64_t *tags; /* 0: the node is free */
    struct hint_node nodes[];
};

struct hints *hints_new(size_t memory)
{
    size_t each = sizeof(struct hint_node) + sizeof(uint64_t), count = memory / each / WAYS * WAYS;
    struct hints *hints = count == 0 ? NULL : calloc(1, sizeof *hints + count * each);
    if (hints == NULL) return NULL;
    hints->sets = count / WAYS;
    hints->credit = CREDIT_MAX;
    hints->tags = (uint64_t *)(void *)(hints->nodes + count);
    return hints;
}

static uint64_t head_of(struct bytes key, size_t skip)
{
    size_t size = key.size - skip;
    uint64_t head = 0;
    if (size > HEAD_BYTES) return load_u64_be(key.at + skip) >> 8 << 8 | HEAD_IS_CUT;
    if (size > 0 && key.size >= sizeof head)
        return load_u64_be(key.at + key.size - sizeof head) << (64 - 8 * size) | size;
    for (size_t i = 0; i < size; i++)
        head |= (uint64_t)key.at[skip + i] << (56 - 8 * i);
    return head | size;
}

/* 0: the heads do not decide. */
static uint64_t child_for(const struct hint_node *node, struct bytes member)
{
    size_t size = member.size < node->shared_size ? member.size : node->shared_size;
    int order = bytes_compare(bytes_of(member.at, size), bytes_of(node->shared, node->shared_size));
    if (order != 0) return node->children[order < 0 ? 0 : node->count - 1];
    uint64_t head = head_of(member, size);
    size_t index = 0;
    for (size_t step = INNER_ITEMS_WIDE / 2; step > 0; step /= 2)
        index += node->heads[index + step] <= head ? step : 0;
    bool is_open = index > 0 && node->heads[index] == head && (uint8_t)head == HEAD_IS_CUT;
    return is_open ? 0 : node->children[index];
}

static uint64_t tag_of(uint64_t seed, uint64_t part)
{
    uint64_t tag = (seed + part) * UINT64_C(0x9e3779b97f4a7c15);
    return tag == 0 ? 1 : tag;
}

static uint64_t *set_of(const struct hints *hints, uint64_t tag)
{
    return hints->tags + ((tag >> 32) * hints->sets >> 32) * WAYS;
}

static uint64_t *find_tag(uint64_t *set, uint64_t tag)
{
    for (uint64_t *way = set; way < set + WAYS; way++) {
        if (*way == tag) return way;
    }
    return NULL;
}

/* False: the page does not fit into a node. */
static bool fill_node(struct hint_node *node, const struct page *page)
{
    if (page->height == 0 || page->count > INNER_ITEMS_WIDE) return false;
    struct bytes first = page->items[page->count > 1].member;
    size_t shared = first.size < SHARED_MAX ? first.size : SHARED_MAX;
    for (uint32_t i = 2; i < page->count; i++) {
        struct bytes key = page->items[i].member;
        if (key.size < shared) shared = key.size;
        while (memcmp(key.at, first.at, shared) != 0)
            shared--;
    }
    node->part = page->part;
    node->height = page->height;
    node->count = (uint8_t)page->count;
    node->shared_size = (uint8_t)shared;
    memcpy(node->shared, first.at, shared);
    memset(node->heads, 0xff, sizeof node->heads); /* above any head */
    for (uint32_t i = 0; i < page->count; i++) {
        if (page->items[i].child_part > UINT32_MAX) return false;
        node->children[i] = (uint32_t)page->items[i].child_part;
        if (i > 0) node->heads[i] = head_of(page->items[i].member, shared);
    }
    return true;
}

/* NULL: none was made. */
static const struct hint_node *make_node(
    struct hints *hints, struct parts *parts, uint64_t part, uint64_t tag)
{
    uint8_t key[PART_KEY_SIZE];
    struct value value;
    if (hints->credit < NODE_COST) return NULL;
    hints->credit -= NODE_COST;
    if (parts->store->get_committed(parts->store, parts_key(parts, part, key), &value) != OK)
        return NULL;
    struct page *page = page_decode(parts->work, value.bytes);
    if (page == NULL) return NULL;
    page->part = part;
    uint64_t *set = set_of(hints, tag), *way = find_tag(set, 0);
    if (way == NULL) way = set + hints->made++ % WAYS;
    struct hint_node *node = &hints->nodes[way - hints->tags];
    *way = fill_node(node, page) ? tag : 0;
    page_recycle(parts->work, page);
    return *way == tag ? node : NULL;
}

/* NULL: the store has no cache. */
static struct hints *hints_of(const struct parts *parts, uint64_t *scope_out)
{
    return parts->store->hints != NULL ? parts->store->hints(parts->store, scope_out) : NULL;
}

static uint64_t seed_of(const struct parts *parts, uint64_t scope)
{
    return hash64(scope, bytes_of(parts->id, VALUE_ID_SIZE));
}

/* NULL: the cache lacks it. */
static const struct hint_node *find_node(const struct hints *hints, uint64_t tag)
{
    const uint64_t *way = find_tag(set_of(hints, tag), tag);
    return way != NULL ? &hints->nodes[way - hints->tags] : NULL;
}

/* Goes down from the root to a node above the leaves, of which it reads nothing if there is a level above that. With
 * `parts` it makes the nodes that are missing. NULL: there is no guess. */
static const struct hint_node *descend(
    struct hints *hints, const struct recent *tree, struct bytes member, struct parts *parts)
{
    uint64_t part = tree->root;
    for (uint32_t above = UINT32_MAX; part != 0;) {
        uint64_t tag = tag_of(tree->seed, part);
        const struct hint_node *node = find_node(hints, tag);
        if (node == NULL && parts != NULL) node = make_node(hints, parts, part, tag);
        if (node == NULL || above == 2 || node->height == 1) return node;
        if (node->height >= above) return NULL;
        above = node->height;
        part = child_for(node, member);
    }
    return NULL;
}

static struct guess guess_by(const struct hint_node *node, struct bytes member)
{
    if (node == NULL || node->height != 1) return (struct guess){0};
    return (struct guess){.leaf = child_for(node, member), .parent = node->part};
}

static struct prediction *prediction_for(struct hints *hints, struct bytes member)
{
    return &hints->predictions[(tag_of(0, (uintptr_t)member.at) >> 32) % PREDICTIONS];
}

struct guess hints_guess(struct parts *parts, uint64_t root, struct bytes member)
{
    uint64_t scope = 0;
    struct hints *hints = hints_of(parts, &scope);
    if (hints == NULL) return (struct guess){0};
    struct recent *tree = &hints->recent[scope % RECENT];
    if (tree->scope != scope || memcmp(tree->id, parts->id, VALUE_ID_SIZE) != 0) {
        tree->scope = scope;
        tree->seed = seed_of(parts, scope);
        memcpy(tree->id, parts->id, VALUE_ID_SIZE);
    }
    tree->root = root;
    if (hints->credit < CREDIT_MAX) hints->credit++;
    struct prediction *prediction = prediction_for(hints, member);
    bool is_predicted = prediction->member == member.at && prediction->seed == tree->seed;
    prediction->member = NULL;
    return is_predicted ? prediction->guess : guess_by(descend(hints, tree, member, parts), member);
}

const struct hint_node *hints_approach(struct hints *hints, uint64_t scope, struct bytes member)
{
    const struct recent *tree = &hints->recent[scope % RECENT];
    const struct hint_node *node = tree->scope == scope ? descend(hints, tree, member, NULL) : NULL;
    if (node != NULL) prefetch_bytes(node, sizeof *node);
    return node;
}

bool hints_predict(struct hints *hints, uint64_t scope, const struct hint_node *node,
    struct bytes member, uint8_t *key_out)
{
    const struct recent *tree = &hints->recent[scope % RECENT];
    struct guess guess = guess_by(node, member);
    if (guess.leaf == 0) return false;
    *prediction_for(hints, member) = (struct prediction){member.at, tree->seed, guess};
    memcpy(key_out, tree->id, VALUE_ID_SIZE);
    store_u64_be(key_out + VALUE_ID_SIZE, guess.leaf);
    return true;
}

void hints_forget(struct parts *parts, uint64_t part)
{
    uint64_t scope = 0;
    struct hints *hints = hints_of(parts, &scope);
    uint64_t tag = tag_of(seed_of(parts, scope), part);
    uint64_t *way = hints != NULL ? find_tag(set_of(hints, tag), tag) : NULL;
    if (way != NULL) *way = 0;
}

void hints_correct(struct parts *parts, const struct page *leaf, struct bytes member)
{
    uint64_t scope = 0;
    struct hints *hints = hints_of(parts, &scope);
    uint64_t seed = seed_of(parts, scope);
    for (const struct page *page = leaf; hints != NULL && page->parent != NULL;
        page = page->parent) {
        uint64_t tag = tag_of(seed, page->parent->part), *way = find_tag(set_of(hints, tag), tag);
        uint64_t child = way == NULL ? 0 : child_for(&hints->nodes[way - hints->tags], member);
        if (child != 0 && child != page->part) *way = 0;
    }
}
