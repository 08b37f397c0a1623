#ifndef MODULES_SEARCH_CORE_TREE_H
#define MODULES_SEARCH_CORE_TREE_H

#include "modules/search/core/records.h"

/* An ordered map from bytes to bytes in one table: the B+tree of types/collection, with a header that its owner
 * stores. Zeroed except for its first three fields, a header is that of an empty tree. */

struct tree_header {
    uint32_t index, table;
    bool is_counted; /* it can tell ranks, and each change rewrites the pages above its leaf */
    uint64_t last_page, root, count;
    int64_t shifts[2];
};

void tree_header_put(struct work *work, struct byte_array *out, const struct tree_header *header);
/* Reads all but the first three fields. */
void tree_header_take(struct search *search, struct bytes *rest, struct tree_header *header);

/* ---- reading; the memory for that is bounded, whatever the size of the tree ---- */

struct tree_entry {
    struct bytes key;
    struct bytes value; /* with at == NULL it is the record `value_record` of the table */
    uint64_t value_record;
};

/* The keys from `first` to before `end`. */
struct key_range {
    struct bytes first, end; /* `end.at` NULL, only in a forward scan: to the last key */
};

/* Returns the range of the keys with this prefix, which must have a byte below 255. */
struct key_range key_range_of_prefix(struct work *work, struct bytes prefix);
/* Visits the entries of a range in order, or backwards, until each() returns false. Scratch memory that each() takes
 * may be freed at any later entry. */
void tree_scan(struct search *search, const struct tree_header *header, struct key_range range,
    bool backwards, bool (*each)(void *ctx, const struct tree_entry *entry), void *ctx);
/* Returns the number of entries in a range of a counted tree. */
uint64_t tree_count(
    struct search *search, const struct tree_header *header, struct key_range range);

/* ---- a tree whose pages stay in search->work; it is stored only by open_tree_save() ---- */

struct open_tree;

/* NULL: the operation has ended. */
struct open_tree *open_tree_new(struct search *search, const struct tree_header *header);
/* These copy their arguments. A key that is added must be new, and one that is removed must exist. */
void open_tree_add(struct open_tree *open, struct bytes key, struct bytes value);
void open_tree_remove(struct open_tree *open, struct bytes key);
/* Writes the changed pages, and updates the header. The tree must not be used afterwards. */
void open_tree_save(struct open_tree *open, struct tree_header *header_out);
/* Moves the cursor to the first key that is not below this one. */
void open_tree_seek(struct open_tree *open, struct bytes key);
/* Returns the entry at the cursor with its whole value, and moves on. False: there is none. */
bool open_tree_next(struct open_tree *open, struct tree_entry *entry_out);

#endif
