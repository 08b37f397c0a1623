#include "modules/search/core/tree.h"

#include "base/check.h"
#include "types/collection/form.h"

enum {
    SEGMENT_LEAF_BYTES =
        1900, /* written once; with its key, such a leaf fills half of LMDB's page */
    SCAN_BATCH = 2048, /* entries, after which a scan frees its memory and finds its place again */
};

struct open_tree {
    struct search *search;
    struct parts parts;
    struct tree tree;
};

void tree_header_put(struct work *work, struct byte_array *out, const struct tree_header *header)
{
    append_varint(work, out, header->last_page);
    append_varint(work, out, header->root);
    append_varint(work, out, header->count);
    for (int side = FRONT; side <= BACK; side++)
        append_varint(work, out, (uint32_t)header->shifts[side]);
}

void tree_header_take(struct search *search, struct bytes *rest, struct tree_header *header)
{
    header->last_page = take_varint(search, rest);
    header->root = take_varint(search, rest);
    header->count = take_varint(search, rest);
    for (int side = FRONT; side <= BACK; side++)
        header->shifts[side] = (int32_t)take_varint(search, rest);
    (void)search_expect(search, (header->root == 0) == (header->count == 0));
}

static void open_in(struct search *search, struct work *work, const struct tree_header *header,
    struct open_tree *open)
{
    uint8_t key[PART_KEY_SIZE];
    (void)record_key_bytes(
        search->store->slot, (struct record_key){header->index, header->table, 0}, key);
    open->search = search;
    open->parts = (struct parts){
        .work = work, .store = records_store(search), .large = true, .last = header->last_page};
    memcpy(open->parts.id, key, VALUE_ID_SIZE);
    open->tree = (struct tree){.parts = &open->parts,
        .ranked = header->is_counted,
        .wide = true,
        .leaf_bytes = header->is_counted ? 0 : SEGMENT_LEAF_BYTES,
        .root_part = header->root,
        .count = header->count,
        .shifts = {header->shifts[FRONT], header->shifts[BACK]}};
}

/* ---- reading ---- */

struct key_range key_range_of_prefix(struct work *work, struct bytes prefix)
{
    size_t size = prefix.size;
    while (size > 0 && prefix.at[size - 1] == UINT8_MAX)
        size--;
    uint8_t *end = size > 0 ? work_take(work, size) : NULL;
    if (end == NULL) return (struct key_range){prefix, prefix};
    memcpy(end, prefix.at, size);
    end[size - 1]++;
    return (struct key_range){prefix, bytes_of(end, size)};
}

static bool entry_of(struct open_tree *open, struct item *item, struct tree_entry *entry_out)
{
    if (item == NULL || !parts_read_member(&open->parts, item)) return false;
    *entry_out = (struct tree_entry){item->member, item->value, item->value_part};
    if (item->value_part == 0 && item->value.size == 0) entry_out->value = bytes_of("", 0);
    return true;
}

void tree_scan(struct search *search, const struct tree_header *header, struct key_range range,
    bool backwards, bool (*each)(void *ctx, const struct tree_entry *entry), void *ctx)
{
    struct byte_array place = {0};
    for (bool goes_on = header->count > 0; goes_on;) {
        struct scratch_mark mark = scratch_mark(search);
        struct open_tree open;
        struct tree_entry entry;
        open_in(search, search->scratch, header, &open);
        (void)tree_seek(&open.tree, 0, backwards ? range.end : range.first);
        for (int i = 0; i < SCAN_BATCH && goes_on; i++) {
            goes_on =
                entry_of(&open, (backwards ? tree_previous : tree_next)(&open.tree), &entry) &&
                (backwards ? bytes_compare(entry.key, range.first) >= 0
                           : range.end.at == NULL || bytes_compare(entry.key, range.end) < 0) &&
                each(ctx, &entry);
        }
        goes_on = goes_on && search_spend(search, SCAN_BATCH);
        if (goes_on) {
            place.count = 0;
            append_bytes(search->work, &place, entry.key);
            if (!backwards) append_varint(search->work, &place, 0); /* the next possible key */
            *(backwards ? &range.end : &range.first) = byte_array_view(&place);
        }
        scratch_release(search, mark);
    }
}

uint64_t tree_count(struct search *search, const struct tree_header *header, struct key_range range)
{
    struct scratch_mark mark = scratch_mark(search);
    struct open_tree open;
    ASSERT(header->is_counted);
    open_in(search, search->scratch, header, &open);
    (void)tree_seek(&open.tree, 0, range.first);
    uint64_t first = tree_position(&open.tree);
    (void)tree_seek(&open.tree, 0, range.end);
    uint64_t end = tree_position(&open.tree);
    scratch_release(search, mark);
    return search_ok(search) && end > first ? end - first : 0;
}

/* ---- open trees ---- */

struct open_tree *open_tree_new(struct search *search, const struct tree_header *header)
{
    struct open_tree *open = work_take(search->work, sizeof *open);
    if (open != NULL) open_in(search, search->work, header, open);
    return open;
}

void open_tree_add(struct open_tree *open, struct bytes key, struct bytes value)
{
    struct work *work = open->search->work;
    if (!work_spend(work, STEPS_TO_FIND / 2) ||
        !search_expect(open->search, !tree_seek(&open->tree, 0, key)))
        return;
    struct item item = {
        .member = work_copy(work, key), .value = work_copy(work, value), .whole = true};
    if (work_error(work) == OK) tree_insert(&open->tree, item);
}

void open_tree_remove(struct open_tree *open, struct bytes key)
{
    if (search_expect(open->search, tree_seek(&open->tree, 0, key))) tree_remove(&open->tree);
}

void open_tree_save(struct open_tree *open, struct tree_header *header_out)
{
    if (!search_ok(open->search)) return;
    tree_write(&open->tree);
    parts_write_changes(&open->parts);
    header_out->last_page = open->parts.last;
    header_out->root = open->tree.root_part;
    header_out->count = open->tree.count;
    memcpy(header_out->shifts, open->tree.shifts, sizeof header_out->shifts);
}

void open_tree_seek(struct open_tree *open, struct bytes key)
{
    (void)tree_seek(&open->tree, 0, key);
}

bool open_tree_next(struct open_tree *open, struct tree_entry *entry_out)
{
    struct item *item = tree_next(&open->tree);
    return item != NULL && parts_read_value(&open->parts, item) && entry_of(open, item, entry_out);
}
