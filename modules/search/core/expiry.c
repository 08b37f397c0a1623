#include "modules/search/core/entries.h"
#include "modules/search/core/numbers.h"

/* A key or a field counts as absent from the moment at which it expires, but the write that removes it comes later. The
 * tree of values has each document's expiries, so a query finds what has expired in between. */

enum { OVERLAID_MAX = 512, REMOVED_MAX = 64 };

struct expired {
    struct index *index;
    struct number_set *numbers;
    uint64_t count, most, length;
    int64_t latest_ms;
};

static bool add_expired(void *ctx, const struct tree_entry *found)
{
    struct expired *expired = ctx;
    struct search *search = expired->index->search;
    struct bytes entry;
    uint64_t number;
    if (!entry_split(search, found->key, &entry, &number) ||
        !search_expect(search, entry.size == EXPIRY_ENTRY_SIZE))
        return false;
    if (expired->numbers == NULL) expired->numbers = number_set_new(expired->index);
    if (expired->numbers == NULL) return false;
    number_set_add(expired->numbers, number);
    expired->latest_ms = (int64_t)load_u64_be(entry.at + CODE_SIZE);
    expired->length += load_u32(entry.at + CODE_SIZE + sizeof(uint64_t));
    return ++expired->count < expired->most;
}

static struct expired find_expired(
    struct index *index, enum expiry_kind kind, int64_t until_ms, uint64_t most)
{
    struct work *work = index->search->work;
    struct expired expired = {.index = index, .most = most};
    if (index->state.expiring == 0 || until_ms <= 0) return expired;
    uint16_t code = (uint16_t)(CODE_EXPIRY + kind);
    struct key_range range = {
        entry_of_number(work, code, 0), entry_of_number(work, code, (uint64_t)until_ms + 1)};
    tree_scan(index->search, &index->state.values, range, false, add_expired, &expired);
    if (expired.numbers != NULL) number_set_finish(expired.numbers);
    return expired;
}

static void update_all(struct index *index, const struct number_set *numbers)
{
    struct document_record record;
    struct bitmap bitmap;
    for (uint64_t window = 0; (window = number_set_next_window(numbers, window)) != NO_WINDOW;
        window++) {
        number_set_window(numbers, window, &bitmap);
        BITMAP_EACH(&bitmap, offset)
        {
            if (document_record_get(index, window * WINDOW + offset, &record))
                index_update(index, record.key, false);
        }
    }
    index_save(index);
}

bool index_remove_expired(struct index *index, int64_t until_ms)
{
    struct expired expired = find_expired(index, EXPIRY_OF_KEY, until_ms, REMOVED_MAX);
    if (expired.count > 0) update_all(index, expired.numbers);
    return expired.count > 0;
}

bool index_overlay_expired_fields(struct index *index)
{
    struct expired fields =
        find_expired(index, EXPIRY_OF_FIELD, index->search->store->now_ms, OVERLAID_MAX);
    if (fields.count == OVERLAID_MAX) return false;
    if (fields.count > 0) {
        records_use_overlay(index->search);
        update_all(index, fields.numbers);
    }
    return true;
}

bool index_prepare_query(struct index *index, int64_t *latest_ms_out)
{
    int64_t now_ms = index->search->store->now_ms;
    *latest_ms_out = 0;
    if (!index_overlay_expired_fields(index)) return false;
    struct expired keys = find_expired(index, EXPIRY_OF_KEY, now_ms, UINT64_MAX);
    index->expired = keys.numbers;
    index->expired_length = keys.length;
    /* an entry has only the first expiry of a hash's fields */
    *latest_ms_out = index->search->overlay != NULL ? now_ms : keys.latest_ms;
    return true;
}
