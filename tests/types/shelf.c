#include "tests/types/shelf.h"

#include <criterion/criterion.h>
#include <stdlib.h>

#include "base/check.h"

/* An id is the place in `parts` behind which its own begin: only the newest collection gets further ones. */

static struct bytes copy_of(struct bytes bytes)
{
    return bytes_of(memcpy(malloc(bytes.size), bytes.at, bytes.size), bytes.size);
}

static void retire(struct shelf *shelf, struct bytes *bytes)
{
    void **last = ARRAY_ADD(&shelf->old);
    ASSERT(last != NULL);
    *last = (void *)bytes->at;
    *bytes = bytes_of(NULL, 0);
}

static struct bytes *part_at(struct shelf *shelf, struct bytes key)
{
    ASSERT(key.size == PART_KEY_SIZE);
    uint64_t place = load_u64(key.at) + load_u64_be(key.at + VALUE_ID_SIZE);
    if (place > 1 << 24) place = 0; /* damage names any */
    while (shelf->parts.count <= place) {
        struct bytes *last = ARRAY_ADD(&shelf->parts);
        ASSERT(last != NULL);
        *last = bytes_of(NULL, 0);
    }
    return &shelf->parts.at[place];
}

static enum err get(struct collection_store *store, struct bytes key, struct value *part_out)
{
    struct shelf *shelf = (struct shelf *)store;
    shelf->reads++;
    *part_out = (struct value){.bytes = *part_at(shelf, key)};
    return part_out->bytes.at == NULL ? ERR_NOT_FOUND : OK;
}

static bool remove_part(struct collection_store *store, struct bytes key)
{
    struct shelf *shelf = (struct shelf *)store;
    struct bytes *part = part_at(shelf, key);
    shelf->writes++;
    shelf->part_count -= part->at != NULL;
    retire(shelf, part);
    return true;
}

static uint8_t *put(
    struct collection_store *store, struct bytes key, size_t size, const struct value *old)
{
    struct shelf *shelf = (struct shelf *)store;
    ASSERT_IF(old != NULL, old->bytes.at == part_at(shelf, key)->at);
    uint8_t *at = malloc(size);
    remove_part(store, key);
    *part_at(shelf, key) = bytes_of(at, size);
    shelf->part_count++;
    shelf->bytes += size;
    return at;
}

static void add_chore(struct shelf *shelf, struct bytes id, struct value value)
{
    struct shelf_chore *chore = ARRAY_ADD(&shelf->chores);
    *chore = (struct shelf_chore){.value = {.bytes = copy_of(value.bytes), .flags = value.flags}};
    memcpy(chore->key, id.at, VALUE_ID_SIZE);
}

static bool sweep_later(struct collection_store *store, struct bytes key, struct bytes chore)
{
    add_chore((struct shelf *)store, key, (struct value){.bytes = chore});
    return true;
}

static void new_id(struct collection_store *store, uint8_t id_out[VALUE_ID_SIZE])
{
    struct shelf *shelf = (struct shelf *)store;
    memset(id_out, 0, VALUE_ID_SIZE);
    store_u64(id_out, shelf->parts.count);
    store_u64(id_out + 8, ++shelf->ids);
}

static uint64_t random_below(struct collection_store *store, uint64_t most)
{
    return most == 0 ? 0 : prng_below(&((struct shelf *)store)->random, most);
}

static struct hints *hints_of(struct collection_store *store, uint64_t *scope_out)
{
    *scope_out = 0;
    return ((struct shelf *)store)->hints;
}

static void prefetch(struct collection_store *store, const uint8_t *keys, size_t count)
{
    (void)store, (void)keys, (void)count;
}

void shelf_init(struct shelf *shelf, uint8_t type, uint64_t seed)
{
    *shelf = (struct shelf){
        .store = {get, put, remove_part, sweep_later, new_id, random_below, .cut_steps = 0},
        .value.flags = type,
        .now_ms = 1000};
    shelf->store.hints = hints_of;
    shelf->store.prefetch = prefetch;
    shelf->store.get_committed = get; /* only work that ends well stores anything */
    prng_init(&shelf->random, seed);
}

static void begin(struct shelf *shelf)
{
    shelf->reads = shelf->writes = shelf->bytes = 0;
    shelf->work = work_begin(shelf->now_ms, &shelf->spare);
}

static enum err end(struct shelf *shelf)
{
    enum err err = work_error(shelf->work);
    work_end(shelf->work, &shelf->spare);
    while (shelf->old.count > 0)
        free(shelf->old.at[--shelf->old.count]);
    return err;
}

struct collection *shelf_open(struct shelf *shelf)
{
    begin(shelf);
    shelf->collection = collection_open(shelf->work, &shelf->store, &shelf->value);
    return shelf->collection;
}

static void replace(struct shelf *shelf, struct value value)
{
    struct value *old = &shelf->value;
    if ((old->flags & VALUE_LARGE) != 0 &&
        ((value.flags & VALUE_LARGE) == 0 ||
            memcmp(old->bytes.at, value.bytes.at, VALUE_ID_SIZE) != 0))
        add_chore(shelf, old->bytes, *old);
    retire(shelf, &old->bytes);
    *old = value;
    if (value.bytes.size > 0) old->bytes = copy_of(value.bytes);
}

enum err shelf_close(struct shelf *shelf)
{
    struct value value = {.flags = value_type(shelf->value.flags)};
    if (work_error(shelf->work) == OK && collection_is_changed(shelf->collection)) {
        (void)collection_save(shelf->collection, &value);
        if (work_error(shelf->work) == OK) replace(shelf, value);
    }
    return end(shelf);
}

uint32_t shelf_sweep(struct shelf *shelf)
{
    enum { SLICE = 16 };
    uint32_t slices = 0;
    for (; shelf->chores.count > 0; slices++) {
        struct shelf_chore chore = shelf->chores.at[--shelf->chores.count];
        struct bytes key = bytes_of(chore.key, sizeof chore.key);
        begin(shelf);
        struct bytes rest = collection_sweep(shelf->work, &shelf->store, key, &chore.value, SLICE);
        if (rest.size > 0) add_chore(shelf, key, (struct value){.bytes = rest});
        retire(shelf, &chore.value.bytes);
        ASSERT(end(shelf) == OK && shelf->writes <= SLICE + 2 * 64);
    }
    return slices;
}

void shelf_deinit(struct shelf *shelf)
{
    begin(shelf);
    replace(shelf, (struct value){0});
    (void)end(shelf);
    shelf_sweep(shelf);
    cr_expect_eq(
        shelf->part_count, 0, "%llu parts are left", (unsigned long long)shelf->part_count);
    free(shelf->parts.at);
    free(shelf->chores.at);
    free(shelf->old.at);
    free(shelf->spare);
    free(shelf->hints);
}
