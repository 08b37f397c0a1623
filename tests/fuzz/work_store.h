#ifndef TESTS_FUZZ_WORK_STORE_H
#define TESTS_FUZZ_WORK_STORE_H

#include "types/collection/collection.h"

/* A store in the memory of a work, for one collection that is never saved. Only a large filter writes parts before
 * that. */

enum { WORK_STORE_PARTS = 4096 };

struct work_store {
    struct collection_store store; /* first */
    struct work *work;
    struct bytes parts[WORK_STORE_PARTS];
};

static struct bytes *work_store_part(struct collection_store *store, struct bytes key)
{
    uint64_t number = load_u64_be(key.at + VALUE_ID_SIZE);
    return number < WORK_STORE_PARTS ? &((struct work_store *)store)->parts[number] : NULL;
}

static enum err work_store_get(struct collection_store *store, struct bytes key, struct value *out)
{
    const struct bytes *part = work_store_part(store, key);
    if (part == NULL || part->at == NULL) return ERR_NOT_FOUND;
    *out = (struct value){.bytes = *part};
    return OK;
}

static uint8_t *work_store_put(
    struct collection_store *store, struct bytes key, size_t size, const struct value *old)
{
    (void)old;
    struct bytes *part = work_store_part(store, key);
    uint8_t *at = part != NULL ? work_take(((struct work_store *)store)->work, size) : NULL;
    if (at != NULL) *part = bytes_of(at, size);
    return at;
}

static void work_store_new_id(struct collection_store *store, uint8_t id_out[VALUE_ID_SIZE])
{
    (void)store;
    memset(id_out, 0, VALUE_ID_SIZE);
}

/* Opens a new collection in a new work. */
static struct collection *work_store_open(struct work *work, uint8_t type)
{
    struct work_store *self = memset(work_take(work, sizeof *self), 0, sizeof *self);
    self->store = (struct collection_store){
        .get = work_store_get, .put = work_store_put, .new_id = work_store_new_id};
    self->work = work;
    return collection_open(work, &self->store, &(struct value){.flags = type});
}

#endif
