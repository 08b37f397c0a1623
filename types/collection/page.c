#include <math.h>

#include "base/check.h"
#include "types/collection/internal.h"

/* Pages, as bytes and as arrays of items:
 *
 *   page   u8 height | varint count | items
 *   item   varint (size of the member << 2 | NUMBERED | FAR) | [f64 number] | member | value, or child
 *   member its bytes; if FAR: varint part | the first PREFIX_SIZE
 *   value  varint (size << 1 | FAR) | its bytes; if FAR: varint part
 *   child  varint part | varint count */

enum { FAR = 1, NUMBERED = 2, PAGE_CAPACITY = LEAF_ITEMS + 1, CACHE_LINE = 64 };

size_t varint_put(uint8_t *at, uint64_t number)
{
    size_t size = 0;
    for (; number >= 0x80; number >>= 7)
        at[size++] = (uint8_t)(number | 0x80);
    at[size++] = (uint8_t)number;
    return size;
}

static size_t varint_size(uint64_t number)
{
    return number < 0x80 ? 1 : (size_t)(70 - __builtin_clzll(number)) / 7;
}

static inline bool take_number(struct bytes *rest, uint64_t *number_out)
{
    uint64_t number = 0;
    if (rest->size > 0 && rest->at[0] < 0x80) { /* nearly all are */
        *number_out = rest->at[0];
        *rest = bytes_skip(*rest, 1);
        return true;
    }
    for (size_t i = 0; i < rest->size && i < VARINT_MAX; i++) {
        number |= (uint64_t)(rest->at[i] & 0x7f) << 7 * i;
        if (rest->at[i] >= 0x80) continue;
        *rest = bytes_skip(*rest, i + 1);
        *number_out = number;
        return true;
    }
    return false;
}

bool varint_take(struct bytes *rest, uint64_t *number_out)
{
    return take_number(rest, number_out);
}

static uint64_t key_head(const struct item *item)
{
    return (uint64_t)item->member.size << 2 | (item->numbered ? NUMBERED : 0) |
        (item->member_part != 0 ? FAR : 0);
}

static uint64_t value_head(const struct item *item)
{
    return (uint64_t)item->value.size << 1 | (item->value_part != 0 ? FAR : 0);
}

static size_t item_size(const struct page *page, const struct item *item)
{
    size_t size = varint_size(key_head(item)) + (item->numbered ? sizeof item->number : 0);
    size +=
        item->member_part != 0 ? varint_size(item->member_part) + PREFIX_SIZE : item->member.size;
    if (page->height > 0) return size + varint_size(item->child_part) + varint_size(item->count);
    size += varint_size(value_head(item));
    return size + (item->value_part != 0 ? varint_size(item->value_part) : item->value.size);
}

/* ---- in memory ---- */

static struct page *page_with(struct work *work, uint8_t height, uint32_t capacity)
{
    struct page *page = work->free_pages;
    if (page != NULL && capacity <= PAGE_CAPACITY) {
        work->free_pages = page->next;
    } else {
        if (capacity < PAGE_CAPACITY) capacity = PAGE_CAPACITY;
        page = work_take(work, sizeof *page + capacity * sizeof(struct item));
        if (page == NULL) return NULL;
        page->items = (struct item *)(void *)(page + 1);
        page->capacity = capacity;
    }
    *page = (struct page){.items = page->items, .capacity = page->capacity, .height = height};
    return page;
}

struct page *page_make(struct work *work, uint8_t height)
{
    return page_with(work, height, PAGE_CAPACITY);
}

void page_recycle(struct work *work, struct page *page)
{
    page->next = work->free_pages;
    work->free_pages = page;
}

uint64_t page_total(const struct page *page)
{
    if (page->height == 0) return page->count;
    uint64_t total = 0;
    for (uint32_t i = 0; i < page->count; i++)
        total += page->items[i].count;
    return total;
}

bool page_insert(struct work *work, struct page *page, uint32_t index, const struct item *item)
{
    ASSERT(index <= page->count);
    if (page->count == page->capacity) {
        struct item *items = work_take(work, (size_t)2 * page->capacity * sizeof *items);
        if (items == NULL) return false;
        page->items = memcpy(items, page->items, page->count * sizeof *items);
        page->capacity *= 2;
    }
    memmove(page->items + index + 1, page->items + index, (page->count - index) * sizeof *item);
    page->items[index] = *item;
    page->count++;
    if (page->size != 0) page->size += item_size(page, item);
    return true;
}

void page_remove(struct page *page, uint32_t index, uint32_t count)
{
    ASSERT(index + count <= page->count);
    page->count -= count;
    page->size = 0;
    memmove(page->items + index, page->items + index + count,
        (page->count - index) * sizeof *page->items);
}

/* ---- reading ---- */

static inline bool take_bytes(struct bytes *rest, size_t size, const uint8_t **at_out)
{
    if (size > rest->size) return false;
    *at_out = rest->at;
    *rest = bytes_skip(*rest, size);
    return true;
}

static inline bool take_part(struct bytes *rest, uint64_t *part_out)
{
    return take_number(rest, part_out) && *part_out != 0;
}

static inline bool take_key(struct bytes *rest, struct item *item)
{
    uint64_t head;
    const uint8_t *number;
    if (!take_number(rest, &head)) return false;
    item->member.size = head >> 2;
    item->member_part = 0;
    item->number = 0;
    item->numbered = (head & NUMBERED) != 0;
    item->whole = (head & FAR) == 0;
    if (item->numbered) {
        if (!take_bytes(rest, sizeof item->number, &number)) return false;
        memcpy(&item->number, number, sizeof item->number);
        if (isnan(item->number)) return false;
    }
    if (item->whole) return take_bytes(rest, item->member.size, &item->member.at);
    return item->member.size > PREFIX_SIZE && take_part(rest, &item->member_part) &&
        take_bytes(rest, PREFIX_SIZE, &item->member.at);
}

static inline bool take_value(struct bytes *rest, struct item *item)
{
    uint64_t head;
    if (!take_number(rest, &head)) return false;
    item->value = bytes_of(NULL, head >> 1);
    item->value_part = 0;
    if ((head & FAR) != 0) return take_part(rest, &item->value_part);
    return take_bytes(rest, item->value.size, &item->value.at);
}

static inline bool take_child(struct bytes *rest, struct item *item)
{
    item->child = NULL;
    return take_part(rest, &item->child_part) && take_part(rest, &item->count);
}

struct page *page_decode(struct work *work, struct bytes bytes)
{
    const uint8_t *height;
    uint64_t count;
    struct page *page = NULL;
    /* where an item begins is known only when the one before is read: each line would be waited for */
    for (size_t line = CACHE_LINE; line < bytes.size && line < INNER_BYTES; line += CACHE_LINE)
        __builtin_prefetch(bytes.at + line);
    bool sound = take_bytes(&bytes, 1, &height) && take_number(&bytes, &count) && count > 0 &&
        count <= COLLECTION_PLAIN_COUNT;
    if (sound) page = page_with(work, *height, (uint32_t)count + 1);
    if (page != NULL) {
        page->count = (uint32_t)count;
        page->size = bytes.size + 2;
        struct item *item = page->items, *end = item + count;
        for (bool leaf = *height == 0; item < end && sound; item++) {
            sound = take_key(&bytes, item) &&
                (leaf ? take_value(&bytes, item) : take_child(&bytes, item));
        }
    }
    if (page != NULL && sound && bytes.size == 0) return page;
    work_fail(work, ERR_CORRUPT);
    return NULL;
}

/* ---- writing ---- */

size_t page_size(const struct page *page)
{
    size_t size = 1 + varint_size(page->count);
    for (uint32_t i = 0; i < page->count; i++)
        size += item_size(page, &page->items[i]);
    return size;
}

size_t page_weight(struct page *page)
{
    if (page->size == 0 || page->height > 0) page->size = page_size(page);
    return page->size;
}

static inline uint8_t *put_bytes(uint8_t *at, const void *bytes, size_t size)
{
    if (size > 0) memcpy(at, bytes, size);
    return at + size;
}

void page_encode(const struct page *page, uint8_t *at)
{
    *at++ = page->height;
    at += varint_put(at, page->count);
    for (const struct item *item = page->items; item < page->items + page->count; item++) {
        at += varint_put(at, key_head(item));
        if (item->numbered) at = put_bytes(at, &item->number, sizeof item->number);
        if (item->member_part != 0) at += varint_put(at, item->member_part);
        at = put_bytes(
            at, item->member.at, item->member_part != 0 ? PREFIX_SIZE : item->member.size);
        if (page->height > 0) {
            at += varint_put(at, item->child_part);
            at += varint_put(at, item->count);
            continue;
        }
        at += varint_put(at, value_head(item));
        if (item->value_part != 0) {
            at += varint_put(at, item->value_part);
        } else {
            at = put_bytes(at, item->value.at, item->value.size);
        }
    }
}
