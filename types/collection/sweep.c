#include "types/collection/internal.h"

/* Takes trees apart that nobody needs, a few pages at a time. What is left to do is a stack of pages, a u64 each: one
 * is taken from its top and removed, with its strings, and its children take its place. So it never has more than a
 * page's children for each height. */

struct stack {
    uint8_t *at;
    size_t size, capacity;
};

static void push(struct work *work, struct stack *stack, uint64_t part)
{
    if (part == 0) return;
    if (stack->size == stack->capacity) {
        size_t capacity = 2 * stack->capacity + INNER_ITEMS * sizeof part;
        uint8_t *at = work_take(work, capacity);
        if (at == NULL) return;
        if (stack->size > 0) memcpy(at, stack->at, stack->size);
        stack->at = at;
        stack->capacity = capacity;
    }
    store_u64(stack->at + stack->size, part);
    stack->size += sizeof part;
}

/* Returns how many parts that were. */
static uint32_t remove_page(struct parts *parts, struct stack *stack, uint64_t part)
{
    struct work *work = parts->work;
    uint32_t removed = 1;
    struct page *page = parts_read_page(parts, part);
    for (uint32_t i = 0; page != NULL && i < page->count; i++)
        (void)page_item(work, page, i);
    if (work->err != OK) page = NULL;
    if (work->err == ERR_CORRUPT || work->err == ERR_UNREADABLE) work->err = OK;
    for (uint32_t i = 0; page != NULL && i < page->count; i++) {
        const struct item *item = &page->items[i];
        uint64_t value_part = page->height == 0 ? item->value_part : 0;
        if (page->height > 0) push(work, stack, item->child_part);
        parts_drop(parts, item->member_part, item->member.size);
        parts_drop(parts, value_part, item->value.size);
        removed += (uint32_t)(item->member_part != 0) + (uint32_t)(value_part != 0);
    }
    parts_drop(parts, part, 0);
    parts_write_changes(parts);
    if (page != NULL) page_recycle(work, page);
    return removed;
}

struct bytes collection_sweep(struct work *work, struct collection_store *store, struct bytes key,
    const struct value *chore, uint32_t most)
{
    struct parts parts = {.work = work, .store = store, .large = true};
    struct tree trees[TREES] = {0};
    struct stack stack = {0};
    struct bytes header = chore->bytes;
    if (key.size < VALUE_ID_SIZE) return bytes_of(NULL, 0);
    memcpy(parts.id, key.at, VALUE_ID_SIZE);
    if ((chore->flags & VALUE_LARGE) == 0) {
        for (size_t at = 0; at + sizeof(uint64_t) <= chore->bytes.size; at += sizeof(uint64_t))
            push(work, &stack, load_u64(chore->bytes.at + at));
    } else if (header_decode(&header, &parts, trees)) {
        push(work, &stack, trees[BY_MEMBER].root_part);
        push(work, &stack, trees[BY_RANK].root_part);
    }
    for (uint32_t removed = 0; removed < most && stack.size > 0 && work->err == OK;) {
        stack.size -= sizeof(uint64_t);
        removed += remove_page(&parts, &stack, load_u64(stack.at + stack.size));
    }
    return bytes_of(stack.at, stack.size);
}

/* ---- copying, with the same stack ---- */

#define IS_STRING (UINT64_C(1) << 63) /* on the stack: the part is no page */

struct bytes collection_roots(struct work *work, const struct value *value)
{
    struct parts parts = {.work = work};
    struct tree trees[TREES] = {0};
    struct stack stack = {0};
    struct bytes header = value->bytes;
    if (header_decode(&header, &parts, trees)) {
        push(work, &stack, trees[BY_MEMBER].root_part);
        push(work, &stack, trees[BY_RANK].root_part);
    } else {
        work_fail(work, ERR_CORRUPT);
    }
    return bytes_of(stack.at, stack.size);
}

static void push_string(struct work *work, struct stack *stack, uint64_t part, size_t size)
{
    for (uint64_t i = 0; part != 0 && i < parts_of_string(size); i++)
        push(work, stack, (part + i) | IS_STRING);
}

static void push_links(struct work *work, struct stack *stack, struct bytes bytes)
{
    struct page *page = page_decode(work, bytes);
    if (page == NULL) return;
    for (const struct item *item = page->items; item < page->items + page->count; item++) {
        push_string(work, stack, item->member_part, item->member.size);
        if (page->height > 0) {
            push(work, stack, item->child_part);
        } else {
            push_string(work, stack, item->value_part, item->value.size);
        }
    }
    page_recycle(work, page);
}

struct bytes collection_copy_parts(struct work *work, struct collection_store *from,
    const uint8_t *from_id, struct collection_store *to, const uint8_t *to_id, struct bytes left,
    size_t most_bytes)
{
    struct stack stack = {0};
    uint8_t key[PART_KEY_SIZE];
    for (size_t at = 0; at + sizeof(uint64_t) <= left.size; at += sizeof(uint64_t))
        push(work, &stack, load_u64(left.at + at));
    for (size_t copied = 0; stack.size > 0 && work->err == OK;) {
        uint64_t part = load_u64(stack.at + stack.size - sizeof part);
        struct value value;
        memcpy(key, from_id, VALUE_ID_SIZE);
        store_u64_be(key + VALUE_ID_SIZE, part & ~IS_STRING);
        enum err err = from->get(from, bytes_of(key, sizeof key), &value);
        if (err != OK) {
            work_fail(work, err == ERR_NOT_FOUND ? ERR_CORRUPT : err);
            break;
        }
        struct bytes bytes = value.bytes;
        if (copied > 0 && copied + bytes.size > most_bytes) break;
        copied += sizeof key + bytes.size;
        stack.size -= sizeof part;
        if ((part & IS_STRING) == 0) push_links(work, &stack, bytes);
        if (to == NULL) continue;
        memcpy(key, to_id, VALUE_ID_SIZE);
        uint8_t *room = to->put(to, bytes_of(key, sizeof key), bytes.size, NULL);
        if (room == NULL) work_fail(work, ERR_AGAIN);
        if (room != NULL) memcpy(room, bytes.at, bytes.size);
    }
    return bytes_of(stack.at, stack.size);
}
