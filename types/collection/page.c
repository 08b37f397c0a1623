#include <math.h>

#include "base/check.h"
#include "base/prefetch.h"
#include "types/collection/internal.h"

/* Pages, as bytes and as arrays of items:
 *
 *   page   u8 height | varint count | items
 *   item   varint (size of the member << 2 | NUMBERED | FAR) | [f64 number] | member | value, or child
 *   member its bytes; if FAR: varint part | the first PREFIX_SIZE
 *   value  varint (size << 1 | FAR) | its bytes; if FAR: varint part
 *   child  varint part | varint count
 *
 * Most commands use one item of a page. So a page is parsed in three degrees: the items at its end are not looked at,
 * those before are *located* (only their sizes are read), and those that page_item() has returned are decoded. Keys
 * are compared where they are stored, and page_encode() copies runs of items that were never decoded. */

enum { FAR = 1, NUMBERED = 2, PAGE_CAPACITY = LEAF_ITEMS + 1 };
/* A search locates at most so many further items for one comparison, which costs as much as locating three. */
enum { SEARCH_STRIDE = 6 };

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

static size_t arrays_size(uint32_t capacity)
{
    return capacity * (sizeof(struct place) + sizeof(struct item));
}

static void set_arrays(struct page *page, void *memory, uint32_t capacity)
{
    page->places = memory;
    page->items = (struct item *)(void *)(page->places + capacity);
    page->capacity = capacity;
}

static struct page *page_with(struct work *work, uint8_t height, uint32_t capacity)
{
    /* Pages of one size can all replace each other. But a large work must not keep 4 KB for a leaf of a few items. */
    enum { LARGE_WORK_BYTES = 16 << 20, FEW_ITEMS = 20 };
    bool is_tight = work->bytes > LARGE_WORK_BYTES && height == 0 && capacity <= FEW_ITEMS;
    if (!is_tight && capacity < PAGE_CAPACITY) capacity = PAGE_CAPACITY;
    struct page *page = work->free_pages;
    if (page != NULL && capacity <= page->capacity) {
        work->free_pages = page->next;
    } else {
        page = work_take(work, sizeof *page + arrays_size(capacity));
        if (page == NULL) return NULL;
        set_arrays(page, page + 1, capacity);
        /* the next page will probably be there */
        prefetch_bytes(work->at, sizeof *page + PAGE_CAPACITY / 2 * sizeof(struct place));
    }
    *page = (struct page){
        .items = page->items, .places = page->places, .capacity = page->capacity, .height = height};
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

/* Moves the located items from `index` on to `to`, in the arrays of `target`. */
static void shift(const struct page *target, uint32_t to, const struct page *page, uint32_t index)
{
    size_t count = page->located - index;
    memmove(target->places + to, page->places + index, count * sizeof *page->places);
    memmove(target->items + to, page->items + index, count * sizeof *page->items);
}

bool page_insert(struct work *work, struct page *page, uint32_t index, const struct item *item)
{
    page_locate(work, page, index);
    if (page->count == page->capacity) {
        struct page full = *page;
        void *memory = work_take(work, arrays_size(2 * page->capacity));
        if (memory == NULL) return false;
        set_arrays(page, memory, 2 * page->capacity);
        shift(page, 0, &full, 0);
    }
    shift(page, index + 1, page, index);
    page->places[index].size = 0;
    page->items[index] = *item;
    if (page->intact > index) page->intact = index;
    page->count++;
    page->located++;
    if (page->size != 0) page->size += item_size(page, item);
    return true;
}

void page_remove(struct work *work, struct page *page, uint32_t index, uint32_t count)
{
    page_locate(work, page, index + count);
    shift(page, index, page, index + count);
    page->count -= count;
    page->located -= count;
    if (page->intact > index) page->intact = index;
    page->size = 0;
}

bool page_move(struct work *work, struct page *page, struct page *from, uint32_t index)
{
    for (uint32_t i = index; i < from->count; i++) {
        if (!page_insert(work, page, page->count, page_item(work, from, i))) return false;
    }
    page_remove(work, from, index, from->count - index);
    return true;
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
    return varint_take(rest, part_out) && *part_out != 0;
}

static inline bool take_key(struct bytes *rest, struct item *item)
{
    uint64_t head;
    const uint8_t *number;
    if (!varint_take(rest, &head)) return false;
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
    if (!varint_take(rest, &head)) return false;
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

static inline bool take_item(struct bytes *rest, bool leaf, struct item *item)
{
    return take_key(rest, item) && (leaf ? take_value(rest, item) : take_child(rest, item));
}

/* Reads a varint of one or two bytes, of which both must be readable. Returns its size; 0: it is longer. */
static inline size_t short_varint(const uint8_t *at, size_t *number_out)
{
    *number_out = at[0];
    if (at[0] < 0x80) return 1;
    *number_out = (at[0] & 0x7fu) | (size_t)at[1] << 7;
    return at[1] < 0x80 ? 2 : 0;
}

/* These two return where the item at `at` ends, if it is of the usual kind and ends before `end`; else NULL. */

static inline const uint8_t *skip_element(const uint8_t *at, const uint8_t *end)
{
    size_t left = (size_t)(end - at), head = 0, size = left < 2 ? 0 : short_varint(at, &head);
    if (size == 0 || (head & FAR) != 0) return NULL;
    size += (head >> 2) + (head & NUMBERED) * (sizeof(double) / NUMBERED);
    size_t head_size = size + 2 > left ? 0 : short_varint(at + size, &head);
    if (head_size == 0) return NULL;
    size += head_size;
    if ((head & FAR) == 0) return size + (head >> 1) > left ? NULL : at + size + (head >> 1);
    uint32_t varint_ends = size + sizeof(uint32_t) > left ? 0 : ~load_u32(at + size) & 0x80808080;
    return varint_ends == 0 ? NULL : at + size + (size_t)__builtin_ctz(varint_ends) / 8 + 1;
}

static inline const uint8_t *skip_child(const uint8_t *at, const uint8_t *end)
{
    if (at == end || (*at & (0x80 | FAR)) != 0) return NULL;
    size_t size = 1 + (size_t)(*at >> 2) + (*at & NUMBERED) * (sizeof(double) / NUMBERED);
    if (size + sizeof(uint64_t) > (size_t)(end - at)) return NULL;
    uint64_t varint_ends = ~load_u64(at + size) & UINT64_C(0x8080808080808080);
    varint_ends &= varint_ends - 1; /* the first is that of the part */
    return varint_ends == 0 ? NULL : at + size + (size_t)__builtin_ctzll(varint_ends) / 8 + 1;
}

/* The size of any item at the front. 0: it is malformed. */
static __attribute__((noinline)) size_t any_item_size(struct bytes rest, bool leaf)
{
    struct item item;
    size_t before = rest.size;
    return take_item(&rest, leaf, &item) ? before - rest.size : 0;
}

static void fail_items(struct work *work, struct page *page, uint32_t first, uint32_t end)
{
    work_fail(work, ERR_CORRUPT);
    page->intact = 0;
    struct item empty = {.member = bytes_of("", 0), .count = page->height > 0, .whole = true};
    for (uint32_t i = first; i < end; i++) {
        page->places[i].size = 0;
        page->items[i] = empty;
    }
}

static inline struct place place_of(const uint8_t *encoded, const uint8_t *at, const uint8_t *end)
{
    return (struct place){.offset = (uint32_t)(at - encoded), .size = (uint32_t)(end - at)};
}

static inline struct bytes bytes_at(const struct page *page, struct place place)
{
    return bytes_of(page->encoded + place.offset, place.size);
}

void page_locate(struct work *work, struct page *page, uint32_t count)
{
    if (count <= page->located) return;
    ASSERT(count <= page->count);
    const uint8_t *encoded = page->encoded, *at = page->rest.at, *end = at + page->rest.size, *next;
    struct place *place = page->places + page->located, *stop = page->places + count;
    bool leaf = page->height == 0;
    while (place < stop) {
        /* the loops without a call keep all in registers */
        for (; leaf && place < stop && (next = skip_element(at, end)) != NULL; at = next)
            *place++ = place_of(encoded, at, next);
        for (; !leaf && place < stop && (next = skip_child(at, end)) != NULL; at = next)
            *place++ = place_of(encoded, at, next);
        size_t size = place < stop ? any_item_size(bytes_of(at, (size_t)(end - at)), leaf) : 0;
        if (size == 0) break;
        *place++ = place_of(encoded, at, at + size);
        at += size;
    }
    if (place < stop || (count == page->count && at != end))
        fail_items(work, page, (uint32_t)(place - page->places), count);
    page->located = count;
    page->rest = bytes_of(at, (size_t)(end - at));
}

/* For a walk: locates and decodes the next item of a leaf in one step. False: its member or value is not short, or it
 * is the last item, behind which the page must end. */
static inline bool take_next_element(struct page *page, struct item *item)
{
    const uint8_t *at = page->rest.at;
    if (page->located + 1 >= page->count || page->rest.size == 0 || (*at & (0x80 | FAR)) != 0)
        return false;
    bool numbered = (*at & NUMBERED) != 0;
    size_t first = 1 + (numbered ? sizeof(double) : 0), end = first + (*at >> 2);
    double number = 0;
    if (end >= page->rest.size || (at[end] & (0x80 | FAR)) != 0) return false;
    size_t value_size = at[end] >> 1;
    if (numbered) memcpy(&number, at + 1, sizeof number);
    if (value_size >= page->rest.size - end || isnan(number)) return false;
    *item = (struct item){.member = bytes_of(at + first, end - first),
        .number = number,
        .value = bytes_of(at + end + 1, value_size),
        .numbered = numbered,
        .whole = true};
    page->rest = bytes_skip(page->rest, end + 1 + value_size);
    if (page->intact > page->located) page->intact = page->located;
    page->places[page->located++].size = 0;
    return true;
}

struct item *page_decode_item(struct work *work, struct page *page, uint32_t index)
{
    struct item *item = &page->items[index];
    if (index == page->located && page->height == 0 && take_next_element(page, item)) return item;
    page_locate(work, page, index + 1);
    if (page_has_decoded(page, index)) return item;
    struct bytes rest = bytes_at(page, page->places[index]);
    page->places[index].size = 0;
    if (page->intact > index) page->intact = index;
    if (!take_item(&rest, page->height == 0, item)) fail_items(work, page, index, index + 1);
    return item;
}

struct page *page_open(struct work *work, struct bytes bytes)
{
    const uint8_t *height;
    uint64_t count;
    struct page *page = NULL;
    /* where an item begins is known only when the one before is read: each line would be waited for */
    prefetch_bytes(bytes.at, bytes.size < INNER_BYTES ? bytes.size : INNER_BYTES);
    bool sound = take_bytes(&bytes, 1, &height) && varint_take(&bytes, &count) && count > 0 &&
        count <= COLLECTION_PLAIN_COUNT;
    if (sound) page = page_with(work, *height, (uint32_t)count + 1);
    if (page == NULL) {
        work_fail(work, ERR_CORRUPT);
        return NULL;
    }
    page->count = (uint32_t)count;
    page->size = bytes.size + 2;
    page->encoded = bytes.at;
    page->rest = bytes;
    page->intact = page->count;
    return page;
}

struct page *page_decode(struct work *work, struct bytes bytes)
{
    struct page *page = page_open(work, bytes);
    if (page == NULL) return NULL;
    struct bytes rest = page->rest;
    struct item *item = page->items, *end = item + page->count;
    for (bool leaf = page->height == 0; item < end && take_item(&rest, leaf, item);)
        item++;
    memset(page->places, 0, page->count * sizeof *page->places);
    page->located = page->count;
    page->intact = 0;
    page->rest = rest;
    if (item == end && rest.size == 0) return page;
    work_fail(work, ERR_CORRUPT);
    return NULL;
}

/* ---- searching ---- */

/* Locates items until one has a greater number than the key, and narrows the search by their numbers. The comparisons
 * are free while the CPU waits for each item's size, and it mispredicts one branch instead of every second. */
static void scan_numbers(struct page *page, struct page_search *search)
{
    const uint8_t *encoded = page->encoded, *at = page->rest.at, *end = at + page->rest.size;
    struct place *places = page->places;
    uint32_t index = page->located, low = search->low, high = search->high;
    double wanted = search->number, number;
    bool leaf = page->height == 0;
    for (; index + 1 < high; index++) { /* page_locate() checks where the last item ends */
        const uint8_t *next = leaf ? skip_element(at, end) : skip_child(at, end);
        if (next == NULL) break;
        if (index >= low) {
            if ((*at & NUMBERED) == 0) break;
            memcpy(&number, at + 1 + (*at >> 7), sizeof number);
            if (number > wanted) {
                high = index;
                break;
            }
            if (number < wanted) low = index + 1;
        }
        places[index] = place_of(encoded, at, next);
        at = next;
    }
    page->located = index;
    page->rest = bytes_of(at, (size_t)(end - at));
    search->low = low;
    search->high = high;
}

void page_search(struct work *work, struct page *page, struct page_search *search)
{
    if (search->ranked && page->located < page->count) scan_numbers(page, search);
    uint32_t low = search->low, high = search->high;
    while (low < high) {
        uint32_t middle = (low + high) / 2;
        if (middle >= page->located) {
            if (middle >= page->located + SEARCH_STRIDE) middle = page->located + SEARCH_STRIDE - 1;
            page_locate(work, page, middle + 1);
        }
        struct item key;
        if (page_has_decoded(page, middle)) {
            key = page->items[middle];
        } else {
            struct bytes rest = bytes_at(page, page->places[middle]);
            if (!take_key(&rest, &key)) break;
        }
        bool by_number = search->ranked && key.number != search->number;
        if (!by_number && !key.whole) break;
        int order = by_number ? (key.number < search->number ? -1 : 1)
                              : bytes_compare_short(key.member, search->member);
        search->equal = order == 0;
        if (order <= 0) low = order == 0 ? middle : middle + 1;
        if (order >= 0) high = middle;
    }
    search->low = low;
    search->high = high;
}

/* The count of a located child. It is the last varint of the item, and the last byte of another stands before it. */
static inline uint64_t count_of(const struct page *page, uint32_t index)
{
    struct place place = page->places[index];
    if (place.size == 0) return page->items[index].count;
    const uint8_t *at = page->encoded + place.offset + place.size - 1;
    uint64_t count = *at;
    while (*--at >= 0x80)
        count = count << 7 | (*at & 0x7fu);
    return count;
}

uint32_t page_child_with(struct work *work, struct page *page, uint64_t *position)
{
    uint64_t left = *position;
    uint32_t index = 0;
    for (; index + 1 < page->count; index++) {
        if (index == page->located) page_locate(work, page, left == 0 ? index + 1 : page->count);
        uint64_t count = count_of(page, index);
        if (left < count) break;
        left -= count;
    }
    *position = left;
    return index;
}

uint64_t page_sum(struct work *work, struct page *page, uint32_t count)
{
    if (page->height == 0) return count;
    uint64_t sum = 0;
    page_locate(work, page, count);
    for (uint32_t i = 0; i < count; i++)
        sum += count_of(page, i);
    return sum;
}

uint64_t page_total(struct work *work, struct page *page)
{
    return page_sum(work, page, page->count);
}

/* ---- writing ---- */

/* The bytes of the intact items that are located. *count_out: how many they are. */
static struct bytes intact_front(const struct page *page, uint32_t *count_out)
{
    *count_out = page->intact < page->located ? page->intact : page->located;
    if (*count_out == 0) return bytes_of("", 0);
    struct place last = page->places[*count_out - 1];
    return bytes_of(page->encoded, last.offset + last.size);
}

size_t page_size(const struct page *page)
{
    uint32_t intact;
    size_t size = 1 + varint_size(page->count) + intact_front(page, &intact).size + page->rest.size;
    for (uint32_t i = intact; i < page->located; i++)
        size += page->places[i].size != 0 ? page->places[i].size : item_size(page, &page->items[i]);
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
    uint32_t intact;
    struct bytes front = intact_front(page, &intact);
    at = put_bytes(at, front.at, front.size);
    const struct place *places = page->places;
    for (uint32_t i = intact; i < page->located; i++) {
        if (places[i].size != 0) {
            struct place run = places[i];
            while (i + 1 < page->located && places[i + 1].size != 0 &&
                places[i + 1].offset == run.offset + run.size)
                run.size += places[++i].size;
            at = put_bytes(at, page->encoded + run.offset, run.size);
            continue;
        }
        const struct item *item = &page->items[i];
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
    (void)put_bytes(at, page->rest.at, page->rest.size);
}
