#include <math.h>

#include "base/check.h"
#include "types/collection/form.h"

/* Opens and saves values of all types, and implements the first four of these:
 *
 *               BY_MEMBER                    BY_RANK
 *   set         members
 *   hash        fields, values, expiries     the fields that expire, by expiry
 *   sorted set  members and scores           the same, by score
 *   list                                     values, with no keys
 *   stream      groups (and ranked, too)     entries: stream_form.c
 *   string      chunks: paged_string.c
 *
 * A small collection is a single leaf, of the tree that walks take: BY_RANK for lists and sorted sets, else BY_MEMBER,
 * and then it is not sorted. Members are searched from end to end there. It becomes large with the change that takes
 * it over the limits, and stays so until it is empty. A hash that becomes large keeps the order of its fields for
 * a while: order.c.
 *
 * A long range of a sorted set is cut from BY_RANK alone, in whole branches. Its members stay in BY_MEMBER, where they
 * are *stale*, and that tree's count is then above the other's. While there is such a *surplus*, a member exists only
 * if BY_RANK has it too. Only a cut raises the surplus, and only a complete pass of collection_purge() ends it.
 *
 * A large value: id | varint last part | for each tree varint root, count, and the two shifts in zigzag | what its
 * value_form adds. */

enum {
    /* Each change of a small collection writes all of it. Those that are changed element by element become large when
     * a leaf would be split; hashes and sets, mostly read and written as a whole, when they would leave a page of the
     * bottom store half empty. */
    SMALL_COUNT = 128,
    SMALL_BYTES = 1500,
    SMALL_RANKED_BYTES = LEAF_BYTES,
    HEADER_MAX = VALUE_ID_SIZE + (1 + 4 * TREES) * VARINT_MAX,
};

static struct work *work_of(const struct collection *collection)
{
    return collection->parts.work;
}

static bool is_ranked(const struct collection *collection)
{
    return collection->type == TYPE_LIST || collection->type == TYPE_ZSET;
}

static struct tree *main_tree(struct collection *collection)
{
    return &collection->trees[collection->form->main_tree];
}

static bool is_large_hash(const struct collection *collection)
{
    return collection->type == TYPE_HASH && collection->parts.large;
}

static bool has_expired(const struct collection *collection, const struct item *item)
{
    struct work *work = work_of(collection);
    if (collection->type != TYPE_HASH || !item->numbered || item->number > (double)work->now_ms)
        return false;
    work->saw_expired = true;
    return true;
}

static uint64_t surplus_of(const struct collection *collection)
{
    uint64_t members = collection->trees[BY_MEMBER].count, ranks = collection->trees[BY_RANK].count;
    return collection->type == TYPE_ZSET && members > ranks ? members - ranks : 0;
}

/* For an item of BY_MEMBER and its whole member. Moves the cursor of BY_RANK. */
static bool is_stale(struct collection *collection, const struct item *item, struct bytes member)
{
    return surplus_of(collection) > 0 &&
        !tree_seek(&collection->trees[BY_RANK], item->number, member);
}

/* Removes the stale member at the cursor of BY_MEMBER. The surplus stays. */
static void remove_stale(struct collection *collection)
{
    struct tree *tree = &collection->trees[BY_MEMBER];
    uint64_t count = tree->count;
    tree_remove(tree);
    tree->count = count;
    collection->changed = true;
}

/* ---- opening and saving ---- */

static uint64_t zigzag(int64_t number)
{
    return number < 0 ? ~((uint64_t)number << 1) : (uint64_t)number << 1;
}

static bool take_shift(struct bytes *rest, int64_t *shift_out)
{
    uint64_t number;
    if (!varint_take(rest, &number) || number > UINT32_MAX) return false;
    *shift_out = (number & 1) != 0 ? -(int64_t)(number >> 1) - 1 : (int64_t)(number >> 1);
    return true;
}

bool header_decode(struct bytes *rest, struct parts *parts, struct tree trees[TREES])
{
    if (rest->size < VALUE_ID_SIZE) return false;
    parts->large = true;
    memcpy(parts->id, rest->at, VALUE_ID_SIZE);
    *rest = bytes_skip(*rest, VALUE_ID_SIZE);
    bool sound = varint_take(rest, &parts->last);
    for (struct tree *tree = trees; tree < trees + TREES && sound; tree++) {
        sound = varint_take(rest, &tree->root_part) && varint_take(rest, &tree->count) &&
            take_shift(rest, &tree->shifts[FRONT]) && take_shift(rest, &tree->shifts[BACK]) &&
            (tree->root_part == 0) == (tree->count == 0) && tree->count <= INT64_MAX;
    }
    return sound;
}

bool collection_root_key(struct bytes header, uint8_t key_out[PART_KEY_SIZE])
{
    struct parts parts = {0};
    struct tree trees[TREES] = {0};
    if (!header_decode(&header, &parts, trees)) return false;
    uint64_t root = trees[trees[BY_MEMBER].root_part != 0 ? BY_MEMBER : BY_RANK].root_part;
    if (root != 0) (void)parts_key(&parts, root, key_out);
    return root != 0;
}

static size_t header_encode(const struct collection *collection, uint8_t at[HEADER_MAX])
{
    memcpy(at, collection->parts.id, VALUE_ID_SIZE);
    size_t size = VALUE_ID_SIZE + varint_put(at + VALUE_ID_SIZE, collection->parts.last);
    for (const struct tree *tree = collection->trees; tree < collection->trees + TREES; tree++) {
        size += varint_put(at + size, tree->root_part);
        size += varint_put(at + size, tree->count);
        size += varint_put(at + size, zigzag(tree->shifts[FRONT]));
        size += varint_put(at + size, zigzag(tree->shifts[BACK]));
    }
    return size;
}

static void make_empty(
    struct collection *collection, struct work *work, struct collection_store *store)
{
    collection->parts = (struct parts){.work = work, .store = store};
    collection->trees[BY_MEMBER] = (struct tree){.parts = &collection->parts, .wide = true};
    collection->trees[BY_RANK] = (struct tree){.parts = &collection->parts, .ranked = true};
    collection->walked = NULL;
    collection->order_room = NULL;
    collection->string = (struct string_head){0};
    if (collection->form->state_size > 0)
        memset(collection->state, 0, collection->form->state_size);
    if (collection->form->init != NULL) collection->form->init(collection);
}

static bool decode(struct collection *collection, const struct value *value)
{
    struct bytes rest = value->bytes;
    bool large = (value->flags & VALUE_LARGE) != 0;
    if (!large && rest.size == 0) return true;
    if (large && !header_decode(&rest, &collection->parts, collection->trees)) return false;
    return collection->form->decode(collection, rest);
}

#define FORM_ROW(constant, number, stem, ...) [constant] = &stem##_form,

struct collection *collection_open(
    struct work *work, struct collection_store *store, const struct value *value)
{
    static const struct value_form *const forms[] = {REGISTRY_VALUE_TYPES(FORM_ROW, FORM_ROW)};
    if (!value_is_collection(value->flags | VALUE_LARGE)) {
        work_fail(work, ERR_CORRUPT);
        return NULL;
    }
    const struct value_form *form = forms[value_type(value->flags)];
    struct collection *collection = work_take(work, sizeof *collection + form->state_size);
    if (collection == NULL || !work_spend(work, STEPS_TO_OPEN)) return NULL;
    collection->form = form;
    collection->state = collection + 1;
    collection->type = value_type(value->flags);
    collection->changed = false;
    make_empty(collection, work, store);
    if (decode(collection, value)) return collection;
    work_fail(work, ERR_CORRUPT);
    return NULL;
}

/* Returns the header, which ends with `tail`. */
static struct bytes write_large(struct collection *collection, struct bytes tail)
{
    uint8_t *at = work_take(work_of(collection), HEADER_MAX + tail.size);
    if (at == NULL) return bytes_of(NULL, 0);
    tree_write(&collection->trees[BY_MEMBER]);
    tree_write(&collection->trees[BY_RANK]);
    parts_write_changes(&collection->parts);
    size_t size = header_encode(collection, at);
    (void)bytes_put(at + size, tail);
    return bytes_of(at, size + tail.size);
}

bool collection_save(struct collection *collection, struct value *value_out)
{
    /* nothing is written of one that is gone: the value that goes is swept as it was stored */
    if (!collection_exists(collection)) return false;
    struct bytes bytes = collection->form->encode(collection);
    bool large = collection->parts.large;
    if (large) bytes = write_large(collection, bytes);
    if (work_of(collection)->err != OK) return false;
    value_out->bytes = bytes;
    value_out->flags = (uint8_t)(collection->type | (large ? VALUE_LARGE : 0));
    return true;
}

void collection_clear(struct collection *collection)
{
    collection->changed =
        collection->changed || main_tree(collection)->count > 0 || collection_exists(collection);
    make_empty(collection, work_of(collection), collection->parts.store);
}

void collection_make_large(struct collection *collection)
{
    ASSERT(!collection->parts.large);
    collection->parts.large = true;
    collection->parts.store->new_id(collection->parts.store, collection->parts.id);
}

size_t collection_plain_max(const struct collection *collection)
{
    enum { PLAIN_MAX = 8 << 10 };
    const struct collection_store *store = collection->parts.store;
    return store->plain_max != 0 ? store->plain_max : PLAIN_MAX;
}

bool collection_has_elements(const struct collection *collection)
{
    return collection->form->has_elements;
}

const char *collection_encoding(const struct collection *collection)
{
    return collection->form->encoding;
}

uint64_t collection_parts_size(struct collection *collection, uint64_t samples)
{
    return collection->parts.large ? collection->form->parts_size(collection, samples) : 0;
}

uint8_t collection_type(const struct collection *collection)
{
    return collection->type;
}

bool collection_is_small(const struct collection *collection)
{
    return !collection->parts.large;
}

bool collection_is_changed(const struct collection *collection)
{
    return collection->changed;
}

static uint64_t count_expired(struct collection *collection)
{
    const struct page *leaf = collection->trees[BY_MEMBER].root;
    uint64_t count = 0;
    if (collection->parts.large) {
        count = collection_rank_of_score(collection, (double)work_of(collection)->now_ms, true);
        if (count > 0) work_of(collection)->saw_expired = true;
        return count;
    }
    for (uint32_t i = 0; leaf != NULL && i < leaf->count; i++)
        count += has_expired(collection, &leaf->items[i]);
    return count;
}

uint64_t collection_count(struct collection *collection)
{
    uint64_t count = main_tree(collection)->count;
    uint64_t expired = collection->type == TYPE_HASH ? count_expired(collection) : 0;
    if (expired > count) work_fail(work_of(collection), ERR_CORRUPT);
    return work_of(collection)->err == OK ? count - expired : 0;
}

bool collection_exists(struct collection *collection)
{
    return collection->form->exists(collection) && work_of(collection)->err == OK;
}

/* ---- the forms of hashes, sets, lists and sorted sets ---- */

static void init_zset(struct collection *zset)
{
    zset->trees[BY_RANK].wide = true;
    zset->trees[BY_MEMBER].leaf_bytes = MEMBER_LEAF_BYTES;
}

static bool decode_elements(struct collection *collection, struct bytes rest)
{
    return collection->parts.large ? rest.size == 0
                                   : tree_decode_small(main_tree(collection), rest);
}

static struct bytes encode_elements(struct collection *collection)
{
    if (collection->parts.large) return bytes_of("", 0);
    const struct page *leaf = main_tree(collection)->root;
    size_t size = page_size(leaf);
    uint8_t *at = work_take(work_of(collection), size);
    if (at != NULL) page_encode(leaf, at);
    return bytes_of(at, size);
}

static bool has_any(struct collection *collection)
{
    return collection_count(collection) > 0;
}

#define ELEMENTS_FORM                                                                              \
    .has_elements = true, .decode = decode_elements, .encode = encode_elements, .exists = has_any, \
    .parts_size = collection_sample_size

const struct value_form hash_form = {ELEMENTS_FORM, .main_tree = BY_MEMBER, .ranks_members = true};
const struct value_form set_form = {ELEMENTS_FORM, .main_tree = BY_MEMBER, .ranks_members = true};
const struct value_form list_form = {ELEMENTS_FORM, .main_tree = BY_RANK};
const struct value_form zset_form = {
    ELEMENTS_FORM, .main_tree = BY_RANK, .ranks_members = true, .init = init_zset};

/* ---- walking ---- */

static bool element_of(
    struct collection *collection, struct item *item, uint32_t flags, struct element *element_out)
{
    bool values = (flags & WALK_NO_VALUES) == 0;
    if (!item->whole && !parts_read_member(&collection->parts, item)) return false;
    if (values && item->value_part != 0 && !parts_read_value(&collection->parts, item))
        return false;
    bool expires = collection->type == TYPE_HASH && item->number > 0 && item->number < 0x1p63;
    *element_out = (struct element){
        .member = item->member,
        .value = values ? item->value : bytes_of("", 0),
        .score = collection->type == TYPE_ZSET ? item->number : 0,
        .expires_ms = expires ? (int64_t)item->number : 0,
    };
    return true;
}

void collection_walk(struct collection *collection, uint64_t position, uint32_t flags)
{
    struct tree *tree = main_tree(collection);
    bool back = (flags & WALK_BACK) != 0;
    ASSERT(is_ranked(collection) || (position == 0 && !back && collection->type != TYPE_STREAM));
    collection->walked = position < tree->count ? tree : NULL;
    collection->walk_flags = flags;
    collection->walk_counts = true;
    collection->walk_passed = back ? tree->count - 1 - position : position;
    bool by_age = is_large_hash(collection) && (flags & WALK_ANY_ORDER) == 0;
    collection->walk_fields = by_age ? order_fields(collection) : NULL;
    if (collection->walked != NULL && collection->walk_fields == NULL)
        tree_seek_position(tree, position + back);
}

bool collection_walk_from(struct collection *collection, struct bytes from, uint32_t flags)
{
    ASSERT(collection->type != TYPE_LIST && (flags & WALK_BACK) == 0);
    collection->walk_fields = NULL;
    if (!collection->parts.large ||
        (is_large_hash(collection) && main_tree(collection)->count <= ORDER_FIELDS_MAX))
        collection_walk(collection, 0, flags);
    if (!collection->parts.large || collection->walk_fields != NULL) return false;
    collection->walked = &collection->trees[BY_MEMBER];
    collection->walk_flags = flags;
    collection->walk_counts = false;
    (void)tree_seek(collection->walked, 0, from);
    return true;
}

static struct item *next_item(struct collection *collection)
{
    if (collection->walk_fields != NULL)
        return *collection->walk_fields != NULL ? *collection->walk_fields++ : NULL;
    if ((collection->walk_flags & WALK_BACK) != 0) return tree_previous(collection->walked);
    return tree_next(collection->walked);
}

/* Answers say how many elements follow before these are read: a client would wait for ever for one that is missing. */
static bool end_walk(struct collection *collection)
{
    if (collection->walk_counts && collection->walk_passed != collection_count(collection))
        work_fail(work_of(collection), ERR_CORRUPT);
    return false;
}

bool collection_next(struct collection *collection, struct element *element_out)
{
    while (collection->walked != NULL && work_spend(work_of(collection), 1)) {
        struct item *item = next_item(collection);
        if (item == NULL) return end_walk(collection);
        if (has_expired(collection, item)) continue;
        collection->walk_passed++;
        if (!element_of(collection, item, collection->walk_flags, element_out)) return false;
        element_out->stale = !collection->walk_counts && is_stale(collection, item, item->member);
        return true;
    }
    return false;
}

bool collection_random(struct collection *collection, struct element *element_out)
{
    struct tree *tree = main_tree(collection);
    struct item *item = NULL;
    if (collection_count(collection) == 0) return false;
    do {
        tree_seek_random(tree);
        item = tree_next(tree);
    } while (item != NULL && has_expired(collection, item));
    return item != NULL && element_of(collection, item, 0, element_out);
}

/* ---- finding members ---- */

/* The tree in which members are found. */
static struct tree *member_tree(struct collection *collection)
{
    return collection->parts.large ? &collection->trees[BY_MEMBER] : main_tree(collection);
}

/* Sets the cursor of member_tree() to the member, or to where it would be added; NULL: it is not there. */
static struct item *seek_member(struct collection *collection, struct bytes member)
{
    ASSERT(collection->type != TYPE_LIST);
    struct tree *tree = member_tree(collection);
    if (!work_spend(work_of(collection), STEPS_TO_FIND)) return NULL;
    if (collection->parts.large)
        return tree_find(tree, member) ? &tree->leaf->items[tree->leaf->index] : NULL;
    struct page *leaf = tree->leaf = tree->root;
    if (leaf == NULL || !work_spend(work_of(collection), leaf->count / 16)) return NULL;
    uint32_t i = 0;
    while (i < leaf->count && !(leaf->items[i].whole && bytes_equal(leaf->items[i].member, member)))
        i++;
    leaf->index = i;
    return i < leaf->count ? &leaf->items[i] : NULL;
}

bool collection_find(
    struct collection *collection, struct bytes member, struct element *element_out)
{
    struct item *item = seek_member(collection, member);
    if (item == NULL || has_expired(collection, item) || is_stale(collection, item, member))
        return false;
    return element_out == NULL || element_of(collection, item, 0, element_out);
}

uint64_t collection_rank(
    struct collection *collection, double score, struct bytes member, bool inclusive)
{
    struct tree *tree = &collection->trees[BY_RANK];
    if (tree->count == 0 || !work_spend(work_of(collection), STEPS_TO_FIND)) return 0;
    bool equal = tree_seek(tree, score, member);
    uint64_t rank = tree_position(tree) + (equal && inclusive);
    if (rank > tree->count) work_fail(work_of(collection), ERR_CORRUPT);
    return work_of(collection)->err == OK ? rank : 0;
}

uint64_t collection_rank_of_score(struct collection *collection, double score, bool inclusive)
{
    if (inclusive && score == INFINITY) return collection_count(collection);
    return collection_rank(
        collection, inclusive ? nextafter(score, INFINITY) : score, bytes_of("", 0), false);
}

/* ---- changing ---- */

/* In a large collection a member with a number is in both trees. */
static void change_rank(
    struct collection *collection, const struct item *item, struct bytes member, bool removes)
{
    if (!item->numbered) return;
    tree_defer(&collection->trees[BY_RANK],
        (struct deferred){.member = member, .number = item->number, .removes = removes});
}

static void become_large(struct collection *collection)
{
    struct collection_store *store = collection->parts.store;
    const struct page *leaf = main_tree(collection)->root;
    struct tree *tree = &collection->trees[collection->type == TYPE_LIST ? BY_RANK : BY_MEMBER];
    make_empty(collection, work_of(collection), store);
    collection_make_large(collection);
    for (const struct item *item = leaf->items; item < leaf->items + leaf->count; item++) {
        if (!item->whole || item->value_part != 0) work_fail(work_of(collection), ERR_CORRUPT);
        if (collection->type == TYPE_LIST) {
            tree_seek_position(tree, tree->count);
        } else if (work_of(collection)->err == OK && tree_seek(tree, 0, item->member)) {
            work_fail(work_of(collection), ERR_CORRUPT);
        }
        tree_insert(tree, *item);
        if (work_of(collection)->err != OK) return;
        change_rank(collection, item, item->member, false);
    }
    if (collection->type == TYPE_HASH) order_begin(collection, leaf);
}

/* After an element was added, or has grown. */
static void check_form(struct collection *collection)
{
    struct page *leaf = main_tree(collection)->root;
    collection->changed = true;
    if (collection->parts.large || work_of(collection)->err != OK) return;
    size_t size = page_weight(leaf);
    if (collection->parts.store->new_id == NULL) {
        if (leaf->count > COLLECTION_PLAIN_COUNT || size > COLLECTION_PLAIN_BYTES)
            work_fail(work_of(collection), ERR_UNSUPPORTED);
    } else if (leaf->count > SMALL_COUNT ||
        size > (is_ranked(collection) ? SMALL_RANKED_BYTES : SMALL_BYTES)) {
        become_large(collection);
    }
}

/* Where an integer goes in a small set of integers, which clients of Redis know sorted; else to the end. */
static uint32_t place_in_set(const struct page *leaf, struct bytes member)
{
    int64_t number, other;
    uint32_t place = 0;
    if (!bytes_integer(member, &number) || leaf->count == 0) return leaf->count;
    const struct item *last = &leaf->items[leaf->count - 1];
    if (last->whole && bytes_integer(last->member, &other) && other < number) return leaf->count;
    for (uint32_t i = 0; i < leaf->count; i++) {
        if (!leaf->items[i].whole || !bytes_integer(leaf->items[i].member, &other))
            return leaf->count;
        place += other < number;
    }
    return place;
}

/* The cursor is where seek_member() has left it. */
static void put_small(struct collection *collection, struct item *old, const struct item *item)
{
    struct tree *tree = main_tree(collection);
    if (collection->type == TYPE_ZSET) {
        if (old != NULL) tree_remove(tree);
        (void)tree_seek(tree, item->number, item->member);
        tree_insert(tree, *item);
    } else if (old != NULL) {
        tree_update(tree, item);
    } else {
        if (collection->type == TYPE_SET && tree->leaf != NULL)
            tree->leaf->index = place_in_set(tree->leaf, item->member);
        tree_insert(tree, *item);
    }
}

static void put_large(struct collection *collection, struct item *old, const struct item *item)
{
    struct tree *tree = &collection->trees[BY_MEMBER];
    if (old == NULL || old->numbered != item->numbered || old->number != item->number) {
        if (old != NULL) change_rank(collection, old, item->member, true);
        change_rank(collection, item, item->member, false);
    }
    if (old != NULL) {
        bool outgrows = collection->type == TYPE_HASH && order_fits(old) && !order_fits(item);
        tree_update(tree, item);
        if (outgrows) order_give_up(collection);
    } else {
        tree_insert(tree, *item);
        if (collection->type == TYPE_HASH) order_add(collection, item);
    }
}

bool collection_put(struct collection *collection, const struct element *element)
{
    struct work *work = work_of(collection);
    bool hash = collection->type == TYPE_HASH;
    ASSERT(!isnan(element->score));
    struct item item = {
        .number = hash ? (double)element->expires_ms : element->score,
        .numbered = hash ? element->expires_ms != 0 : collection->type == TYPE_ZSET,
        .whole = true,
    };
    struct item *old = seek_member(collection, element->member);
    if (old != NULL && is_stale(collection, old, element->member)) {
        remove_stale(collection);
        old = seek_member(collection, element->member);
    } else if (old != NULL && has_expired(collection, old)) { /* it is a new field, and goes last */
        (void)collection_remove(collection, element->member);
        old = seek_member(collection, element->member);
    }
    if (old != NULL && !hash && (!item.numbered || old->number == item.number)) return false;
    bool is_new = old == NULL;
    item.member = work_copy(work, element->member);
    /* a value that was found, and only gets another expiry, keeps its part */
    bool same =
        old != NULL && old->value.at == element->value.at && old->value.size == element->value.size;
    if (hash) item.value = same ? old->value : work_copy(work, element->value);
    if (work->err != OK) return false;
    (collection->parts.large ? put_large : put_small)(collection, old, &item);
    check_form(collection);
    return is_new && work->err == OK;
}

void collection_load(struct collection *zset, const struct element *element, bool by_score)
{
    struct tree *tree = &zset->trees[by_score ? BY_RANK : BY_MEMBER];
    ASSERT(zset->type == TYPE_ZSET);
    if (!zset->parts.large) {
        (void)collection_put(zset, element);
        return;
    }
    /* the members of the small form are in both trees already */
    if (!work_spend(work_of(zset), STEPS_TO_FIND) ||
        tree_seek(tree, element->score, element->member))
        return;
    tree_insert(tree,
        (struct item){.member = work_copy(work_of(zset), element->member),
            .number = element->score,
            .numbered = true,
            .whole = true});
    zset->changed = true;
}

bool collection_remove(struct collection *collection, struct bytes member)
{
    struct item *item = seek_member(collection, member);
    if (item == NULL || is_stale(collection, item, member)) return false;
    bool expired = has_expired(collection, item);
    if (collection->parts.large && item->numbered)
        change_rank(collection, item, work_copy(work_of(collection), member), true);
    tree_remove(member_tree(collection));
    if (is_large_hash(collection)) order_remove(collection, member);
    collection->changed = true;
    return !expired && work_of(collection)->err == OK;
}

/* Removes the members of a range of BY_RANK from BY_MEMBER, as many as the steps allow. The others become stale. */
static void remove_members(struct collection *zset, uint64_t first, uint64_t count)
{
    struct tree *ranks = &zset->trees[BY_RANK];
    struct work *work = work_of(zset);
    uint64_t most = zset->parts.store->cut_steps;
    tree_seek_position(ranks, first);
    for (; count > 0 && (most == 0 || work->steps + count * STEPS_TO_WRITE <= most); count--) {
        struct item *ranked = tree_next(ranks);
        bool is_read = ranked != NULL && parts_read_member(&zset->parts, ranked);
        const struct item *item = is_read ? seek_member(zset, ranked->member) : NULL;
        if (item == NULL || item->number != ranked->number) {
            work_fail(work, ERR_CORRUPT);
            return;
        }
        tree_remove(&zset->trees[BY_MEMBER]);
    }
}

void collection_cut(struct collection *collection, uint64_t first, uint64_t count)
{
    struct tree *tree = &collection->trees[BY_RANK];
    if (count == 0 || work_of(collection)->err != OK) return;
    ASSERT(is_ranked(collection) && first <= tree->count && count <= tree->count - first);
    if (count == tree->count) {
        collection_clear(collection);
    } else {
        if (collection->type == TYPE_ZSET && collection->parts.large)
            remove_members(collection, first, count);
        tree_cut(tree, first, count);
    }
    collection->changed = true;
}

/* Sets the cursor of a list, and returns the item for a value. */
static struct item seek_in_list(
    struct collection *collection, uint64_t position, struct bytes value)
{
    ASSERT(collection->type == TYPE_LIST);
    if (work_spend(work_of(collection), STEPS_TO_FIND))
        tree_seek_position(&collection->trees[BY_RANK], position);
    return (struct item){.value = work_copy(work_of(collection), value), .whole = true};
}

void collection_insert(struct collection *collection, uint64_t position, struct bytes value)
{
    tree_insert(&collection->trees[BY_RANK], seek_in_list(collection, position, value));
    check_form(collection);
}

void collection_set(struct collection *collection, uint64_t position, struct bytes value)
{
    struct item item = seek_in_list(collection, position, value);
    tree_update(&collection->trees[BY_RANK], &item);
    check_form(collection);
}

uint64_t collection_sample_size(struct collection *collection, uint64_t samples)
{
    enum { READ_MAX = 1 << 20 };
    uint64_t seen = 0, bytes = 0;
    struct element element;
    collection_walk(collection, 0, WALK_ANY_ORDER);
    while (seen < samples && bytes < READ_MAX && collection_next(collection, &element)) {
        uint64_t member = ITEM_BYTES + element.member.size;
        bool in_both_trees = collection->type == TYPE_ZSET || element.expires_ms != 0;
        bytes += element.value.size + (in_both_trees ? 2 * (member + sizeof(double)) : member);
        seen++;
    }
    return seen == 0 ? 0 : (bytes + seen - 1) / seen * collection_count(collection);
}

/* ---- fields that expire ---- */

/* The field that expires first; NULL: none does. */
static struct item *first_to_expire(struct collection *collection)
{
    if (collection->type != TYPE_HASH || work_of(collection)->err != OK) return NULL;
    if (collection->parts.large) {
        tree_seek_position(&collection->trees[BY_RANK], 0);
        return tree_next(&collection->trees[BY_RANK]);
    }
    struct page *leaf = collection->trees[BY_MEMBER].root;
    struct item *first = NULL;
    for (uint32_t i = 0; leaf != NULL && i < leaf->count; i++) {
        struct item *item = &leaf->items[i];
        if (item->numbered && (first == NULL || item->number < first->number)) first = item;
    }
    return first;
}

int64_t collection_next_expiry(struct collection *collection)
{
    struct item *item = first_to_expire(collection);
    return item != NULL && item->number > 0 && item->number < 0x1p63 ? (int64_t)item->number : 0;
}

uint32_t collection_expire(struct collection *collection, uint32_t most)
{
    for (uint32_t count = 0; count < most; count++) {
        struct item *item = first_to_expire(collection);
        if (item == NULL || !has_expired(collection, item) ||
            !parts_read_member(&collection->parts, item))
            return count;
        (void)collection_remove(collection, item->member);
    }
    return most;
}

/* ---- stale members ---- */

bool collection_has_stale(const struct collection *collection)
{
    return surplus_of(collection) > 0;
}

void collection_purge(struct collection *zset, struct purge_pass *pass, uint64_t steps)
{
    struct tree *tree = &zset->trees[BY_MEMBER];
    struct work *work = work_of(zset);
    struct item *item;
    ASSERT(collection_has_stale(zset));
    if (pass->surplus == 0) *pass = (struct purge_pass){surplus_of(zset), bytes_of("", 0)};
    (void)tree_seek(tree, 0, pass->next);
    for (bool first = true; (item = tree_next(tree)) != NULL; first = false) {
        if (!work_spend(work, STEPS_TO_FIND) || !parts_read_member(&zset->parts, item)) return;
        pass->next = work_copy(work, item->member);
        if (!first && work->steps > steps) return;
        if (!is_stale(zset, item, pass->next)) continue;
        if (!tree_seek(tree, 0, pass->next)) work_fail(work, ERR_CORRUPT);
        remove_stale(zset);
        (void)tree_seek(tree, 0, pass->next);
    }
    /* a cut during the pass may have left members behind its cursor */
    if (pass->surplus == surplus_of(zset)) {
        tree->count = zset->trees[BY_RANK].count;
        zset->changed = true;
    }
    pass->surplus = 0;
}
