#ifndef TYPES_COLLECTION_INTERNAL_H
#define TYPES_COLLECTION_INTERNAL_H

#include "base/varint.h"
#include "types/collection/sortable.h"
#include "types/collection/stream.h"

/* work.c has memory and steps; page.c the bytes of pages; parts.c reads and writes a collection's parts; tree.c makes
 * B+trees of them; collection.c the types of one or two trees, stream*.c streams; order.c has the order of a hash's
 * fields; sweep.c takes trees apart. */

enum {
    /* A longer string is a part of its own. The page keeps the beginning of such a member, to compare with. */
    NEAR_MAX = 200,
    PREFIX_SIZE = 64,
    /* A page with more is split. */
    LEAF_ITEMS = 64,
    LEAF_BYTES = 1024,
    MEMBER_LEAF_BYTES = 512, /* of a sorted set's tree by member, which is seldom walked */
    INNER_ITEMS = 32, /* in lists and streams, whose last child is found by parsing all others */
    INNER_ITEMS_WIDE = 64,
    INNER_BYTES = 1900,
    ITEM_BYTES = 8, /* about: an item's sizes, and its share of a part's key */
    BYTES_PER_COPY_STEP = 64,
};

/* In a leaf, an element. In other pages, a child and the least key that it may have; the first child has no key. */
struct item {
    struct bytes
        member; /* has the full size, but only PREFIX_SIZE bytes are present unless `whole` */
    double number; /* score, or expiry */
    uint64_t member_part; /* 0: it is in the page */
    union {
        struct {
            struct bytes value; /* .at NULL: not read yet */
            uint64_t value_part;
        };
        struct {
            struct page *child; /* NULL: not read yet */
            uint64_t child_part;
            uint64_t count; /* of the elements below */
        };
    };
    bool numbered;
    bool whole;
};

/* Where an item is in the stored bytes of its page. A search touches these instead of the much larger items. */
struct place {
    uint32_t offset;
    uint32_t size; /* 0: the item is decoded, and only then valid in the page's `items` */
};

/* Items point to bytes that never change: those of the store, or copies in the work's memory. A page from
 * page_open() is parsed only as far as it is used, so its items are reached through page_item(). */
struct page {
    struct item *items;
    struct place *places;
    const uint8_t *encoded; /* the stored items; offsets of places count from here */
    uint32_t count, capacity;
    uint32_t located; /* the first so many items have their places */
    struct bytes rest; /* the stored bytes of the other items */
    uint32_t
        intact; /* so many at the front are still encoded and where they were, whether located or not */
    uint64_t part; /* 0: the only page of a small collection */
    size_t size; /* of a leaf: about page_size(), for page_weight(); 0: not known */
    uint8_t height; /* 0: a leaf */
    bool dirty;
    uint64_t counted; /* of a guessed leaf: its count in its parent; 0: not known */
    struct value stored; /* the part as it was read; no bytes: it is new */
    /* As of the last descent through this page: */
    bool first, last; /* it is the first, or last, page of its height */
    uint32_t index; /* the child that the descent took */
    struct page *parent;
    struct page *next; /* in a list of those that are free, or cut off */
};

/* ---- work.c ---- */

struct work {
    enum err err;
    int64_t now_ms;
    bool saw_expired;
    struct work_limits limits;
    uint64_t steps;
    uint64_t check_at; /* steps beyond which the limits are looked at again */
    size_t bytes; /* of all chunks */
    struct chunk *chunks; /* newest first; the struct work itself is in the oldest */
    uint8_t *at; /* the free space of the newest chunk */
    size_t left;
    struct page *free_pages;
};

/* ---- page.c ---- */

/* Returns an empty page. NULL: the work has ended. */
struct page *page_make(struct work *work, uint8_t height);
/* Keeps the page's memory for reuse. */
void page_recycle(struct work *work, struct page *page);
/* Reads only the height and the count. NULL: the work has ended, with ERR_CORRUPT if this is not a page. A function
 * that meets a malformed item later ends the work with ERR_CORRUPT, and goes on with empty items. */
struct page *page_open(struct work *work, struct bytes bytes);
/* As page_open(), but checks and decodes all items. */
struct page *page_decode(struct work *work, struct bytes bytes);
/* Finds the places of the first `count` items, which may stay encoded. */
void page_locate(struct work *work, struct page *page, uint32_t count);
struct item *page_decode_item(struct work *work, struct page *page, uint32_t index);

static inline bool page_has_decoded(const struct page *page, uint32_t index)
{
    return index < page->located && page->places[index].size == 0;
}

/* Returns the decoded item, which the caller may change. Never NULL. */
static inline struct item *page_item(struct work *work, struct page *page, uint32_t index)
{
    return page_has_decoded(page, index) ? &page->items[index]
                                         : page_decode_item(work, page, index);
}

/* A search for the first item that is not below a key, which is at an index from `low` to `high`. */
struct page_search {
    struct bytes member;
    double number;
    bool ranked; /* the number counts */
    bool equal; /* the item at `low` has the key, and the search is over */
    uint32_t low, high;
};

/* Narrows the search until it is over, or until it meets a member that is a part of its own. */
void page_search(struct work *work, struct page *page, struct page_search *search);
/* Returns the child of an inner page that has the position, or the last one. *position becomes one within it. */
uint32_t page_child_with(struct work *work, struct page *page, uint64_t *position);
size_t page_size(const struct page *page);
/* Estimates page_size(), cheaply while a leaf only gains items. Code that changes items otherwise must set `size` to
 * 0. */
size_t page_weight(struct page *page);
/* Writes page_size() bytes. */
void page_encode(const struct page *page, uint8_t *at);
/* Return the number of elements in or below the first `count` items, and in the whole page. */
uint64_t page_sum(struct work *work, struct page *page, uint32_t count);
uint64_t page_total(struct work *work, struct page *page);
bool page_insert(struct work *work, struct page *page, uint32_t index, const struct item *item);
/* Appends the items of `from`, beginning with the one at `index`, and takes them out of `from`. */
bool page_move(struct work *work, struct page *page, struct page *from, uint32_t index);
void page_remove(struct work *work, struct page *page, uint32_t index, uint32_t count);

/* ---- parts.c ---- */

struct part_change;

struct parts {
    struct work *work;
    struct collection_store *store;
    bool large; /* false: the collection has no parts, and no id */
    uint8_t id[VALUE_ID_SIZE];
    uint64_t last; /* the highest number so far; none is used twice */
    struct part_change *changes, **changes_end; /* strings to be written, parts to be removed */
};

struct bytes parts_key(const struct parts *parts, uint64_t part, uint8_t at[PART_KEY_SIZE]);
/* NULL or false: the work has ended. */
struct page *parts_read_page(struct parts *parts, uint64_t part);
/* Like parts_read_page(), for a part that need not exist. NULL also if it cannot be read, and the work then goes on. */
struct page *parts_try_page(struct parts *parts, uint64_t part);
bool parts_read_member(struct parts *parts, struct item *item);
bool parts_read_value(struct parts *parts, struct item *item);
/* Give a string that is too long for its page a part. A value without bytes has one already. */
void parts_place_member(struct parts *parts, struct item *item);
void parts_place_value(struct parts *parts, struct item *item);
/* A string of this size has so many parts, with consecutive numbers. */
static inline uint64_t parts_of_string(uint64_t size)
{
    return size <= VALUE_SIZE_MAX || size > STRING_SIZE_MAX ? 1 : (size - 1) / VALUE_SIZE_MAX + 1;
}
/* The size of one of them, counted from 0. */
static inline size_t parts_piece_size(uint64_t size, uint64_t index)
{
    return index + 1 < parts_of_string(size) ? VALUE_SIZE_MAX : size - index * VALUE_SIZE_MAX;
}
/* Notes that a page (size 0) or a string is to be removed; nothing for part 0. */
void parts_drop(struct parts *parts, uint64_t part, size_t size);
/* The three that write to the store. */
void parts_write(struct parts *parts, uint64_t part, struct bytes bytes);
void parts_write_page(struct parts *parts, const struct page *page);
void parts_write_changes(struct parts *parts);

/* ---- hints.c ---- */

/* The numbers of the leaf in which a member probably belongs, and of the page above it; 0: unknown. */
struct guess {
    uint64_t leaf, parent;
};
/* For the tree by member with this root. */
struct guess hints_guess(struct parts *parts, uint64_t root, struct bytes member);
/* Drops a cached page that is out of date. */
void hints_forget(struct parts *parts, uint64_t part);
/* A search from the root has led to `leaf`, not to the guessed one. Drops the cached pages that are out of date. */
void hints_correct(struct parts *parts, const struct page *leaf, struct bytes member);

/* ---- tree.c ---- */

enum { FRONT, BACK };

/* A leaf that has been read. Each is noted, so that a guess never reads a second copy. */
struct known_leaf {
    uint64_t part;
    struct page *guessed; /* read without its parents; NULL: it is under the root now */
};
enum { KNOWN_MAX = 32 }; /* with so many, tree_find() guesses no more */

enum { PATH_LEVELS = 8 };

/* An insertion into a ranked tree, or a removal, that has not reached the pages yet. */
struct deferred {
    struct bytes member;
    double number;
    bool removes;
    uint8_t path[PATH_LEVELS]; /* by height: the child that had the key when the pages were read */
};
enum { DEFERRED_MAX = 32 };

struct tree {
    struct parts *parts;
    bool ranked; /* counts are exact, and the order is by number, then member; else by member */
    bool wide; /* inner pages have up to INNER_ITEMS_WIDE children */
    uint32_t leaf_bytes; /* replaces LEAF_BYTES, unless 0 */
    uint32_t leaves_kept, leaves_read; /* see descend() */
    uint64_t root_part; /* 0: it is empty, or small */
    uint64_t count;
    int64_t shifts[2]; /* what the stored counts on the way to the first and the last leaf lack */
    struct page *root; /* NULL: not read yet, or empty */
    struct page *leaf; /* the cursor is at its `index`; NULL: nowhere */
    struct page
        *appended; /* the last leaf, if the cursor's last use has added an item to its end */
    struct known_leaf *known; /* space for KNOWN_MAX, from the first guess of tree_find() on */
    uint32_t known_count;
    /* If the cursor's leaf was guessed: a member that belongs to it, and its probable parent. */
    struct bytes guessed_for;
    uint64_t guessed_parent;
    struct deferred *deferred; /* space for DEFERRED_MAX, once used; `count` includes them */
    uint32_t deferred_count;
    uint64_t searched; /* part of the leaf that a key was last searched in */
    struct item *lent; /* holds the leaf that was read last, which is recycled for the next */
    struct bytes note; /* see tree_note(); valid once the root is read */
    struct page *cut_off; /* roots of what tree_cut() has left to be swept */
};

/* Gives an empty tree of a small collection its only leaf, if there are bytes. False: they are not a valid leaf. */
bool tree_decode_small(struct tree *tree, struct bytes leaf);

/* The next five set the cursor. tree_seek() goes to the first item that is not below the key, or past the last item of
 * its leaf. True: the item equals the key. */
bool tree_seek(struct tree *tree, double number, struct bytes member);
/* Like tree_seek() in a tree that is not ranked, for an item that is only read, updated, inserted or removed: the
 * cursor must not move, and the member must last until then. Often that reads only the leaf. */
bool tree_find(struct tree *tree, struct bytes member);
/* Like tree_seek() in a tree without numbers; cheaper if the key belongs to the leaf that the cursor is in. */
bool tree_seek_near(struct tree *tree, struct bytes member);
/* Goes to a position up to the count; in a tree that is not ranked only to 0. */
void tree_seek_position(struct tree *tree, uint64_t position);
/* Goes to a random item of a tree that is not empty. */
void tree_seek_random(struct tree *tree);
uint64_t tree_position(const struct tree *tree);
/* tree_next() returns the item at the cursor and moves past it. tree_previous() moves back by one item and returns
 * that. NULL: there is none. */
struct item *tree_next(struct tree *tree);
struct item *tree_previous(struct tree *tree);

/* These act at the cursor, and invalidate it. */
void tree_insert(struct tree *tree, struct item item);
/* Gives the item there the value and number of this one; the order must stay. */
void tree_update(struct tree *tree, const struct item *item);
void tree_remove(struct tree *tree);
/* Inserts a key that a ranked tree lacks, or removes one that it has; else the work ends with ERR_CORRUPT. That happens
 * before the tree is next used, together with other such changes, whose pages are prefetched. The member must last. */
void tree_defer(struct tree *tree, struct deferred change);
/* Removes items of a ranked tree, without reading whole branches. */
void tree_cut(struct tree *tree, uint64_t first, uint64_t count);
/* A tree that is not ranked may have a *note*: some bytes that its root stores as the key of the first child, which no
 * search looks at. tree_note() invalidates the cursor, and must come before tree_set_note(), whose bytes must last.
 * A removal may make another page the root, and so must be followed by tree_set_note(), or the note may be lost. */
struct bytes tree_note(struct tree *tree);
void tree_set_note(struct tree *tree, struct bytes note);
/* Between stored and true counts: `sign` is 1 for a page that was read, -1 for one to be written. */
void tree_shift_counts(const struct tree *tree, struct page *page, int64_t sign);
/* Brings the deferred changes and the note into the pages. */
void tree_finish(struct tree *tree);

/* ---- tree_write.c ---- */

/* Writes the pages that have changed. */
void tree_write(struct tree *tree);
/* Frees memory while many items are appended to a ranked tree: writes the changed leaves before the last, and
 * forgets them. Like tree_write(), this is only for a collection that is being saved. */
void tree_write_leaves(struct tree *tree);

/* ---- collection.c ---- */

enum { BY_MEMBER, BY_RANK, TREES };

struct stream_head {
    struct stream_state state;
    uint64_t numbers; /* the highest of a group, consumer, producer or release so far */
    bool exists;
};

struct string_head {
    uint64_t size;
    uint8_t *chunk; /* a copy of the one that was used last; NULL: none */
    uint64_t chunk_number;
    bool is_dirty;
};

struct collection {
    const struct value_form *form; /* types/collection/form.h */
    void *state; /* value_form.state_size bytes */
    uint8_t type;
    bool changed;
    struct parts parts;
    struct tree trees[TREES];
    struct tree *walked;
    uint32_t walk_flags;
    bool walk_counts; /* the walk began at a position, so `walk_passed` is valid */
    uint64_t walk_passed; /* elements that the walk has passed */
    struct item **walk_fields; /* what is left of order_fields(); NULL: the walk follows the tree */
    uint8_t *order_room; /* for order.c */
    struct stream_head stream; /* of TYPE_STREAM */
    struct string_head string; /* of a type that uses paged_string.h */
};

/* Returns whether the work goes on. If the data read is not `sound`, the work ends with ERR_CORRUPT. */
static inline bool collection_expect(struct collection *collection, bool sound)
{
    struct work *work = collection->parts.work;
    return sound ? work->err == OK : work_fail(work, ERR_CORRUPT);
}

/* Consumes the header that all large values begin with. False: it is malformed. */
bool header_decode(struct bytes *rest, struct parts *parts, struct tree trees[TREES]);

/* ---- order.c, for large hashes. All but order_fits() invalidate the cursor. ---- */

/* Valkey's defaults of hash-max-listpack-entries and hash-max-listpack-value. A hash that exceeds one of them loses
 * its order for good. */
enum { ORDER_FIELDS_MAX = 512, ORDER_STRING_MAX = 64 };

bool order_fits(const struct item *field);
/* The hash has just become large, and has the fields of this leaf. */
void order_begin(struct collection *hash, const struct page *small);
/* These follow the change of the tree: a field was added, was removed, or has got a value that does not fit. */
void order_add(struct collection *hash, const struct item *field);
void order_remove(struct collection *hash, struct bytes field);
void order_give_up(struct collection *hash);
/* Returns all fields, oldest first, and NULL behind them. NULL: the hash has no order, or the work has ended. */
struct item **order_fields(struct collection *hash);

#endif
