#include "modules/search/core/records.h"

#include "base/check.h"

enum { BYTES_PER_STEP = 256 };

struct bytes record_key_bytes(uint16_t slot, struct record_key key, uint8_t at[PART_KEY_SIZE])
{
    (void)index_id_prefix(slot, at);
    store_u64_be(at + INDEX_ID_PREFIX_SIZE, (uint64_t)key.index << 32 | key.table);
    store_u64_be(at + VALUE_ID_SIZE, key.number);
    return bytes_of(at, PART_KEY_SIZE);
}

bool record_read(struct search *search, struct record_key key, struct value *record_out)
{
    uint8_t at[PART_KEY_SIZE];
    struct collection_store *store = records_store(search);
    enum err err = search_spend(search, STEPS_TO_READ)
        ? store->get(store, record_key_bytes(search->store->slot, key, at), record_out)
        : ERR_NOT_FOUND;
    if (err == OK && search_spend(search, record_out->bytes.size / BYTES_PER_STEP)) return true;
    if (err != OK && err != ERR_NOT_FOUND) (void)search_fail(search, err);
    *record_out = (struct value){.bytes = bytes_of("", 0)};
    return false;
}

struct bytes record_must_get(struct search *search, struct record_key key)
{
    struct value record;
    (void)search_expect(search, record_read(search, key, &record));
    return record.bytes;
}

void record_put(
    struct search *search, struct record_key key, struct bytes bytes, const struct value *old)
{
    uint8_t at[PART_KEY_SIZE];
    struct collection_store *store = records_store(search);
    if (!search_spend(search, STEPS_TO_READ + bytes.size / BYTES_PER_STEP)) return;
    if (old != NULL && old->bytes.size == 0) old = NULL;
    uint8_t *room =
        store->put(store, record_key_bytes(search->store->slot, key, at), bytes.size, old);
    if (room == NULL) {
        (void)search_fail(search, ERR_AGAIN);
    } else {
        (void)bytes_put(room, bytes);
    }
}

void record_remove(struct search *search, struct record_key key)
{
    uint8_t at[PART_KEY_SIZE];
    struct collection_store *store = records_store(search);
    if (search_spend(search, STEPS_TO_READ) &&
        !store->remove(store, record_key_bytes(search->store->slot, key, at)))
        (void)search_fail(search, ERR_AGAIN);
}

void records_prefetch(
    struct search *search, struct record_key key, const uint64_t *numbers, size_t count)
{
    enum { BATCH = 64 };
    struct collection_store *store = &search->store->parts;
    uint8_t keys[BATCH][PART_KEY_SIZE];
    if (store->prefetch == NULL || count < 2) return;
    for (size_t i = 0; i < count; i++) {
        key.number = numbers[i];
        (void)record_key_bytes(search->store->slot, key, keys[i % BATCH]);
        if (i % BATCH == BATCH - 1 || i + 1 == count)
            store->prefetch(store, keys[0], i % BATCH + 1);
    }
}

/* ---- the overlay ---- */

enum { OVERLAY_CHAINS = 1024 };

struct overlaid {
    struct overlaid *older; /* in its chain */
    uint8_t key[PART_KEY_SIZE];
    bool is_removed;
    size_t size;
    uint8_t bytes[];
};

struct overlay {
    struct collection_store store; /* must be the first member */
    struct search *search;
    struct overlaid *chains[OVERLAY_CHAINS];
};

static struct overlaid **chain_of(struct collection_store *store, struct bytes key)
{
    ASSERT(key.size == PART_KEY_SIZE);
    return &((struct overlay *)store)->chains[hash64(0, key) % OVERLAY_CHAINS];
}

static enum err overlay_get(
    struct collection_store *store, struct bytes key, struct value *record_out)
{
    struct collection_store *below = &((struct overlay *)store)->search->store->parts;
    const struct overlaid *found = *chain_of(store, key);
    while (found != NULL && memcmp(found->key, key.at, key.size) != 0)
        found = found->older;
    if (found == NULL) return below->get(below, key, record_out);
    *record_out = (struct value){.bytes = bytes_of(found->bytes, found->size)};
    return found->is_removed ? ERR_NOT_FOUND : OK;
}

static struct overlaid *overlay_add(struct collection_store *store, struct bytes key, size_t size)
{
    struct overlaid **chain = chain_of(store, key);
    struct overlaid *added =
        work_take(((struct overlay *)store)->search->work, sizeof *added + size);
    if (added == NULL) return NULL;
    *added = (struct overlaid){.older = *chain, .size = size};
    memcpy(added->key, key.at, key.size);
    return *chain = added;
}

static uint8_t *overlay_put(
    struct collection_store *store, struct bytes key, size_t size, const struct value *old)
{
    struct overlaid *added = overlay_add(store, key, size);
    (void)old;
    return added != NULL ? added->bytes : NULL;
}

static bool overlay_remove(struct collection_store *store, struct bytes key)
{
    struct overlaid *added = overlay_add(store, key, 0);
    if (added != NULL) added->is_removed = true;
    return added != NULL;
}

void records_use_overlay(struct search *search)
{
    ASSERT(search->overlay == NULL);
    search->overlay = work_take_zeroed(search->work, 1, sizeof *search->overlay);
    if (search->overlay == NULL) return;
    search->overlay->search = search;
    search->overlay->store =
        (struct collection_store){.get = overlay_get, .put = overlay_put, .remove = overlay_remove};
}

void records_drop_overlay(struct search *search)
{
    search->overlay = NULL;
}

struct collection_store *records_store(struct search *search)
{
    return search->overlay != NULL ? &search->overlay->store : &search->store->parts;
}
