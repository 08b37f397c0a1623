#include <wchar.h>

#include "base/check.h"
#include "base/hash.h"
#include "types/collection/internal.h"

/* The order in which the fields of a large hash were added. It is the note of the tree by member:
 *
 *   u32 seed | for each field, oldest first, its u32 *tag*: a hash of the field with that seed
 *
 * The fields stay sorted in their pages, so reading or overwriting one costs nothing more. One value of up to 67 KB, as
 * Redis has it, would be unpacked and copied by every command.
 *
 * Tags are distinct: a field whose tag is taken changes the seed. An earlier release changes fields and leaves the note
 * as it is. So a tag without a field means nothing, and fields without a tag come last. */

enum { TAG = sizeof(uint32_t), NOTE_MAX = TAG + ORDER_FIELDS_MAX * TAG, SEEDS_TRIED = 8 };
static_assert(sizeof(wchar_t) == TAG, "wmemchr() searches the tags");

static uint32_t tag_of(const uint8_t *note, struct bytes field)
{
    return (uint32_t)hash64(load_u32(note), field);
}

static size_t tags_in(struct bytes note)
{
    return note.size / TAG - 1;
}

bool order_fits(const struct item *field)
{
    return field->member.size <= ORDER_STRING_MAX && field->value.size <= ORDER_STRING_MAX;
}

/* No bytes: the hash has no order, or the work has ended. Reads the root, and so invalidates the cursor. */
static struct bytes note_of(struct collection *hash)
{
    struct bytes note = tree_note(&hash->trees[BY_MEMBER]);
    ASSERT(hash->type == TYPE_HASH && hash->parts.large);
    if (note.size % TAG != 0 || note.size > NOTE_MAX) work_fail(hash->parts.work, ERR_CORRUPT);
    return hash->parts.work->err == OK ? note : bytes_of(NULL, 0);
}

/* ---- reading ---- */

/* Finds the place of a tag in the note. */
struct places {
    struct bytes note;
    uint32_t mask;
    uint16_t slots[2 * ORDER_FIELDS_MAX]; /* the place, counted from 1; 0: free */
};

/* Returns the slot that has the tag, or the free one that it would get. */
static uint16_t *slot_of(struct places *places, uint32_t tag)
{
    uint16_t *slot = &places->slots[tag & places->mask];
    for (uint32_t i = tag; *slot != 0 && load_u32(places->note.at + (size_t)*slot * TAG) != tag;)
        slot = &places->slots[++i & places->mask];
    return slot;
}

static void places_init(struct places *places, struct bytes note)
{
    places->note = note;
    places->mask = 1;
    while (places->mask + 1 < 2 * tags_in(note))
        places->mask = 2 * places->mask + 1;
    memset(places->slots, 0, (places->mask + 1) * sizeof *places->slots);
    for (size_t place = 1; place <= tags_in(note); place++)
        *slot_of(places, load_u32(note.at + place * TAG)) = (uint16_t)place;
}

/* As order_fields(). The field `newest`, if not NULL, has no tag yet. */
static struct item **fields_by(
    struct collection *hash, struct bytes note, const struct bytes *newest)
{
    struct tree *tree = &hash->trees[BY_MEMBER];
    struct work *work = hash->parts.work;
    struct places places;
    size_t count = 0, end = tags_in(note), room = end + tree->count + 1;
    struct item *copies = work_take(work, tree->count * sizeof *copies), *item, *last = NULL;
    struct item **fields = work_take(work, room * sizeof(struct item *));
    if (!work_spend(work, tree->count)) return NULL;
    memset((void *)fields, 0, room * sizeof(struct item *));
    places_init(&places, note);
    tree_seek_position(tree, 0);
    for (; (item = tree_next(tree)) != NULL && count < tree->count; count++) {
        if (!order_fits(item)) return NULL;
        copies[count] = *item; /* the walk recycles its leaves */
        size_t place = *slot_of(&places, tag_of(note.at, item->member));
        if (newest != NULL && last == NULL && bytes_equal(item->member, *newest)) {
            last = &copies[count];
        } else {
            fields[place != 0 && fields[place - 1] == NULL ? place - 1 : end++] = &copies[count];
        }
    }
    if (item != NULL || count != tree->count) work_fail(work, ERR_CORRUPT);
    if (work->err != OK) return NULL;
    fields[end++] = last;
    count = 0;
    for (size_t i = 0; i < end; i++) {
        if (fields[i] != NULL) fields[count++] = fields[i];
    }
    ASSERT(count == tree->count);
    fields[count] = NULL;
    return fields;
}

struct item **order_fields(struct collection *hash)
{
    if (hash->trees[BY_MEMBER].count > ORDER_FIELDS_MAX) return NULL;
    struct bytes note = note_of(hash);
    return note.size > 0 ? fields_by(hash, note, NULL) : NULL;
}

/* ---- changing ---- */

/* Returns memory for the longest note, which begins with this one. NULL: the work has ended. */
static uint8_t *room_with(struct collection *hash, struct bytes note)
{
    if (hash->order_room == NULL) hash->order_room = work_take(hash->parts.work, NOTE_MAX);
    if (hash->order_room != NULL && note.at != hash->order_room)
        memcpy(hash->order_room, note.at, note.size);
    return hash->order_room;
}

/* Returns the offset of the tag in the first `size` bytes of the room, or 0. */
static size_t find_tag(const uint8_t *room, size_t size, uint32_t tag)
{
    const wchar_t *words = (const void *)room;
    const wchar_t *found = wmemchr(words + 1, (wchar_t)tag, size / TAG - 1);
    return found == NULL ? 0 : (size_t)(found - words) * TAG;
}

/* False: the field's tag is taken. */
static bool append(uint8_t *room, size_t *size, struct bytes field)
{
    uint32_t tag = tag_of(room, field);
    if (find_tag(room, *size, tag) != 0) return false;
    ASSERT(*size < NOTE_MAX);
    store_u32(room + *size, tag);
    *size += TAG;
    return true;
}

/* Tags all fields anew. Only fields that were made to collide use up the seeds, and lose their order. */
static void tag_all(struct collection *hash, struct item **fields, uint32_t first_seed)
{
    uint8_t *room = room_with(hash, bytes_of("", 0));
    for (uint32_t tried = 0; room != NULL && fields != NULL && tried < SEEDS_TRIED; tried++) {
        struct item **field = fields;
        size_t size = TAG;
        store_u32(room, first_seed + tried);
        while (*field != NULL && append(room, &size, (*field)->member))
            field++;
        if (*field != NULL) continue;
        tree_set_note(&hash->trees[BY_MEMBER], bytes_of(room, size));
        return;
    }
    tree_set_note(&hash->trees[BY_MEMBER], bytes_of(NULL, 0));
}

void order_begin(struct collection *hash, const struct page *small)
{
    struct item *fields[ORDER_FIELDS_MAX + 1] = {0};
    if (small->count > ORDER_FIELDS_MAX) return;
    for (uint32_t i = 0; i < small->count; i++) {
        if (!order_fits(&small->items[i])) return;
        fields[i] = &small->items[i];
    }
    tag_all(hash, fields, 0);
}

void order_give_up(struct collection *hash)
{
    struct tree *tree = &hash->trees[BY_MEMBER];
    if (tree->count <= ORDER_FIELDS_MAX + 1 && note_of(hash).size > 0)
        tree_set_note(tree, bytes_of(NULL, 0));
}

void order_add(struct collection *hash, const struct item *field)
{
    struct tree *tree = &hash->trees[BY_MEMBER];
    if (tree->count > ORDER_FIELDS_MAX || !order_fits(field)) {
        order_give_up(hash);
        return;
    }
    struct bytes note = note_of(hash);
    uint8_t *room = note.size > 0 ? room_with(hash, note) : NULL;
    if (room == NULL) return;
    if (tags_in(note) + 1 == tree->count && append(room, &note.size, field->member)) {
        tree_set_note(tree, bytes_of(room, note.size));
    } else {
        tag_all(hash, fields_by(hash, note, &field->member), load_u32(note.at) + 1);
    }
}

void order_remove(struct collection *hash, struct bytes field)
{
    struct tree *tree = &hash->trees[BY_MEMBER];
    if (tree->count >= ORDER_FIELDS_MAX) return;
    struct bytes note = note_of(hash);
    uint8_t *room = note.size > 0 ? room_with(hash, note) : NULL;
    size_t at = room != NULL ? find_tag(room, note.size, tag_of(room, field)) : 0;
    if (at == 0) return;
    memmove(room + at, room + at + TAG, note.size - at - TAG);
    tree_set_note(tree, bytes_of(room, note.size - TAG));
}
