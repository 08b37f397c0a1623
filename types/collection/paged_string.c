#include "types/collection/paged_string.h"

#include "base/check.h"
#include "base/prefetch.h"
#include "types/collection/form.h"

/* The string is cut into chunks. BY_MEMBER has an item for each chunk that is not all zeros: the member is its number
 * (3 bytes, big-endian), and the value is one of
 *
 *   dense    its CHUNK_SIZE bytes, in a part that is rewritten in place, so the WAL gets a patch
 *   sparse   u16 offset and u8 value of each byte that is not zero, within the leaf
 *
 * The header ends with the string's size. Bytes behind that are zeros. */

enum {
    CHUNK_SIZE = 944, /* four fit a page of LMDB, with their keys */
    NUMBER_SIZE = 3,
    TRIPLE_SIZE = 3,
    SPARSE_MAX = 7 * TRIPLE_SIZE,
};
static_assert(PAGED_STRING_MAX <= (uint64_t)CHUNK_SIZE << 8 * NUMBER_SIZE, "chunks have numbers");

uint64_t paged_string_size(const struct collection *string)
{
    ASSERT(!string->form->has_elements);
    return string->string.size;
}

void paged_string_extend(struct collection *string, uint64_t size)
{
    ASSERT(size <= PAGED_STRING_MAX);
    if (size > paged_string_size(string)) string->string.size = size;
    string->changed = true;
    if (!string->parts.large) collection_make_large(string);
}

static struct bytes member_of(uint64_t number, uint8_t room[sizeof number])
{
    store_u64_be(room, number);
    return bytes_of(room + sizeof number - NUMBER_SIZE, NUMBER_SIZE);
}

/* Sets the cursor to the chunk's item, or to its place. NULL: it has none. */
static struct item *seek(struct collection *string, uint64_t number, bool is_near)
{
    struct tree *tree = &string->trees[BY_MEMBER];
    struct work *work = string->parts.work;
    uint8_t room[sizeof(uint64_t)];
    struct bytes member = member_of(number, room);
    struct page *leaf = is_near ? tree->leaf : NULL;
    if (leaf != NULL && leaf->index + 1 < leaf->count) {
        struct item *next = page_item(work, leaf, leaf->index + 1);
        if (next->whole && bytes_equal(next->member, member)) {
            leaf->index++;
            return work_spend(work, 1) ? next : NULL;
        }
    }
    bool found = work_spend(work, STEPS_TO_FIND) &&
        (is_near ? tree_seek_near(tree, member) : tree_find(tree, work_copy(work, member)));
    return found ? &tree->leaf->items[tree->leaf->index] : NULL;
}

/* Returns a copy of the chunk's item, because the leaf must not keep the bytes of a part that may be rewritten. */
static struct item find(struct collection *string, uint64_t number, bool is_near)
{
    const struct item *found = seek(string, number, is_near);
    return found != NULL ? *found : (struct item){0};
}

/* Returns the bytes of a chunk, which may be in `room`. */
static const uint8_t *load(struct collection *string, struct item item, uint8_t room[CHUNK_SIZE])
{
    struct bytes rest = parts_read_value(&string->parts, &item) ? item.value : bytes_of("", 0);
    if (rest.size == CHUNK_SIZE) return rest.at;
    memset(room, 0, CHUNK_SIZE);
    for (; rest.size >= TRIPLE_SIZE && load_u16(rest.at) < CHUNK_SIZE;
        rest = bytes_skip(rest, TRIPLE_SIZE))
        room[load_u16(rest.at)] = rest.at[2];
    if (rest.size > 0) work_fail(string->parts.work, ERR_CORRUPT);
    return room;
}

/* Returns the value of the chunk's item; no bytes: it needs none. */
static struct bytes encode(const uint8_t *chunk, uint8_t room[SPARSE_MAX])
{
    size_t size = 0;
    for (size_t word = 0; word < CHUNK_SIZE; word += sizeof(uint64_t)) {
        if (load_u64(chunk + word) == 0) continue;
        for (size_t i = word; i < word + sizeof(uint64_t); i++) {
            if (chunk[i] == 0) continue;
            if (size == SPARSE_MAX) return bytes_of(chunk, CHUNK_SIZE);
            store_u16(room + size, (uint16_t)i);
            room[size + 2] = chunk[i];
            size += TRIPLE_SIZE;
        }
    }
    return bytes_of(room, size);
}

/* Writes a dense chunk to the part that it has, or to a new one. Returns the value of its item. */
static struct item write_dense(struct parts *parts, const struct item *old, struct bytes chunk)
{
    uint64_t part = old != NULL && old->value_part != 0 ? old->value_part : ++parts->last;
    if (work_spend(parts->work, STEPS_TO_WRITE)) parts_write(parts, part, chunk);
    return (struct item){.value = bytes_of(NULL, chunk.size), .value_part = part};
}

/* Stores the current chunk, if it has changed. */
static void store_chunk(struct collection *string)
{
    struct string_head *head = &string->string;
    struct tree *tree = &string->trees[BY_MEMBER];
    struct work *work = string->parts.work;
    uint8_t room[SPARSE_MAX], member[sizeof(uint64_t)];
    if (!head->is_dirty) return;
    head->is_dirty = false;
    struct bytes value = encode(head->chunk, room);
    const struct item *old = seek(string, head->chunk_number, true);
    if (value.size == 0) {
        if (old != NULL) tree_remove(tree);
        return;
    }
    bool was_dense = old != NULL && old->value_part != 0;
    struct item item = was_dense || value.size == CHUNK_SIZE
        ? write_dense(&string->parts, old, bytes_of(head->chunk, CHUNK_SIZE))
        : (struct item){.value = work_copy(work, value)};
    if (old == NULL) {
        item.member = work_copy(work, member_of(head->chunk_number, member));
        tree_insert(tree, item);
    } else if (!was_dense) {
        tree_update(tree, &item);
    }
}

/* How many of `size` bytes are in the chunk that has `offset`. */
static size_t share_of(uint64_t offset, size_t size)
{
    size_t left = CHUNK_SIZE - offset % CHUNK_SIZE;
    return size < left ? size : left;
}

/* Makes the chunk the current one. False: the work has ended. */
static bool enter(struct collection *string, uint64_t number)
{
    struct string_head *head = &string->string;
    if (head->chunk == NULL || head->chunk_number != number) {
        bool is_near = number == head->chunk_number + 1;
        store_chunk(string);
        if (head->chunk == NULL) head->chunk = work_take(string->parts.work, CHUNK_SIZE);
        if (head->chunk == NULL) return false;
        memmove(head->chunk, load(string, find(string, number, is_near), head->chunk), CHUNK_SIZE);
        head->chunk_number = number;
    }
    return string->parts.work->err == OK;
}

/* Copies up to READ_TOGETHER whole chunks. All are found first, so that their waits for memory overlap. */
enum { READ_TOGETHER = 16 };
static size_t read_chunks(struct collection *string, uint64_t first, size_t count, uint8_t *out)
{
    const uint8_t *chunks[READ_TOGETHER];
    if (count > READ_TOGETHER) count = READ_TOGETHER;
    for (size_t i = 0; i < count; i++) {
        chunks[i] = load(string, find(string, first + i, true), out + i * CHUNK_SIZE);
        prefetch_bytes(chunks[i], CHUNK_SIZE);
    }
    for (size_t i = 0; i < count; i++)
        memmove(out + i * CHUNK_SIZE, chunks[i], CHUNK_SIZE);
    return count * CHUNK_SIZE;
}

void paged_string_read(struct collection *string, uint64_t offset, size_t size, uint8_t *out)
{
    ASSERT(offset + size <= paged_string_size(string));
    while (size > 0 && enter(string, offset / CHUNK_SIZE)) {
        size_t share = share_of(offset, size);
        memcpy(out, string->string.chunk + offset % CHUNK_SIZE, share);
        if (size - share >= CHUNK_SIZE) {
            share += read_chunks(
                string, offset / CHUNK_SIZE + 1, (size - share) / CHUNK_SIZE, out + share);
        }
        out += share;
        offset += share;
        size -= share;
    }
    memset(out, 0, size);
}

void paged_string_pick(
    struct collection *string, const uint64_t *offsets, size_t count, uint8_t *out)
{
    struct collection_store *store = string->parts.store;
    struct item items[PAGED_STRING_PICK_MAX];
    uint8_t keys[PAGED_STRING_PICK_MAX][PART_KEY_SIZE], room[CHUNK_SIZE];
    size_t dense = 0;
    ASSERT(count <= PAGED_STRING_PICK_MAX);
    store_chunk(string);
    for (size_t i = 0; i < count; i++) {
        ASSERT(offsets[i] < paged_string_size(string));
        items[i] = find(string, offsets[i] / CHUNK_SIZE, false);
        if (items[i].value_part != 0)
            (void)parts_key(&string->parts, items[i].value_part, keys[dense++]);
    }
    if (dense > 1 && store->prefetch != NULL) store->prefetch(store, keys[0], dense);
    for (size_t i = 0; i < count; i++)
        out[i] = load(string, items[i], room)[offsets[i] % CHUNK_SIZE];
}

void paged_string_write(struct collection *string, uint64_t offset, struct bytes bytes)
{
    ASSERT(string->changed && offset + bytes.size <= paged_string_size(string));
    while (bytes.size > 0 && enter(string, offset / CHUNK_SIZE)) {
        struct bytes share = bytes_take(&bytes, share_of(offset, bytes.size));
        uint8_t *at = string->string.chunk + offset % CHUNK_SIZE;
        string->string.is_dirty |= memcmp(at, share.at, share.size) != 0;
        memcpy(at, share.at, share.size);
        offset += share.size;
    }
}

struct bytes paged_string_whole(struct collection *string)
{
    size_t size = paged_string_size(string);
    uint8_t *at = work_take(string->parts.work, size);
    if (at != NULL) paged_string_read(string, 0, size, at);
    return string->parts.work->err == OK ? bytes_of(at, size) : bytes_of("", 0);
}

uint64_t paged_string_skip_hole(struct collection *string, uint64_t offset)
{
    uint8_t number[sizeof(uint64_t)];
    uint64_t size = paged_string_size(string);
    store_chunk(string);
    if (offset >= size) return size;
    if (tree_seek(&string->trees[BY_MEMBER], 0, member_of(offset / CHUNK_SIZE, number)))
        return offset;
    const struct item *next = tree_next(&string->trees[BY_MEMBER]);
    if (next == NULL) return size;
    if (next->member.size == NUMBER_SIZE)
        memcpy(number + sizeof number - NUMBER_SIZE, next->member.at, NUMBER_SIZE);
    uint64_t found = load_u64_be(number) * CHUNK_SIZE;
    if (found > offset && found < size) return found;
    work_fail(string->parts.work, ERR_CORRUPT);
    return size;
}

/* ---- the stored form ---- */

size_t paged_string_encode(struct collection *string, uint8_t at[VARINT_MAX])
{
    store_chunk(string);
    return varint_put(at, string->string.size);
}

bool paged_string_decode(struct collection *string, struct bytes *rest)
{
    return string->parts.large && varint_take(rest, &string->string.size) &&
        string->string.size <= PAGED_STRING_MAX;
}

static bool decode_string(struct collection *string, struct bytes rest)
{
    return paged_string_decode(string, &rest) && rest.size == 0 &&
        string->string.size <= STRING_SIZE_MAX;
}

static struct bytes encode_string(struct collection *string)
{
    uint8_t *at = work_take(string->parts.work, VARINT_MAX);
    return bytes_of(at, at != NULL ? paged_string_encode(string, at) : 0);
}

static bool exists(struct collection *string)
{
    return string->parts.large;
}

const struct value_form string_form = {.main_tree = BY_MEMBER,
    .ranks_members = true,
    .encoding = "raw",
    .decode = decode_string,
    .encode = encode_string,
    .exists = exists,
    .parts_size = collection_sample_size};
