#include "modules/restore/index_check.h"

#include <stdlib.h>

#include "modules/search/core/index.h"
#include "storage/kv/compression.h"
#include "storage/kv/kv.h"

/* An index commits with its documents, so the two agree in the state after any entry of the log. The WAL is not needed
 * for that, and nor is range 0: the catalogs are found among the pages. The old copy that a regrouping has left is as
 * whole as the live one. */

#define NOT_COMPARED "some search indexes were not compared with their documents, because "

/* One stored set of a bucket. */
struct stopped_store {
    struct search_store store; /* first */
    struct range_check *check;
    const struct range_reader *reader;
    uint16_t keys; /* the stored number of its keys */
    struct bytes index; /* the name of the one that is being compared */
    const char *note;
};

static enum err get(
    const struct stopped_store *self, uint16_t bucket, struct bytes key, struct value *value_out)
{
    uint8_t at[KEY_SIZE_MAX_STORED];
    const struct range_reader *reader = self->reader;
    if (key.size > EFFECT_KEY_MAX) return ERR_NOT_FOUND;
    return reader->ops->get(
        reader->read, reader->range, effect_stored_key(at, bucket, key), value_out);
}

static enum err get_page(struct collection_store *store, struct bytes key, struct value *page_out)
{
    const struct stopped_store *self = (struct stopped_store *)store;
    return get(self, NODE_PART_BUCKETS + self->keys, key, page_out);
}

static enum err get_key(struct search_store *store, struct bytes key, struct value *value_out)
{
    const struct stopped_store *self = (struct stopped_store *)store;
    TRY(get(self, self->keys, key, value_out));
    return value_out->expires_ms != 0 && value_out->expires_ms <= store->now_ms ? ERR_NOT_FOUND
                                                                                : OK;
}

static enum err walk_keys(struct search_store *store, struct bytes after,
    bool (*each)(void *ctx, struct bytes key, uint8_t flags), void *ctx,
    uint8_t room[EFFECT_KEY_MAX], struct bytes *last_out)
{
    enum { KEYS_AT_ONCE = 1024 };
    const struct stopped_store *self = (struct stopped_store *)store;
    const struct kv_ops *ops = self->reader->ops;
    uint8_t at[KEY_SIZE_MAX_STORED];
    struct bytes from = effect_stored_key(at, self->keys, after), stored;
    struct value value;
    void *cursor;
    TRY(ops->cursor_open(self->reader->read, self->reader->range, &cursor));
    enum err err = ops->cursor_seek(cursor, from, &stored, &value);
    if (err == OK && after.at != NULL && bytes_equal(stored, from))
        err = ops->cursor_next(cursor, &stored, &value);
    *last_out = (struct bytes){0};
    for (size_t count = 1; err == OK && load_u16_be(stored.at) == self->keys;
        err = ops->cursor_next(cursor, &stored, &value)) {
        struct bytes key = bytes_skip(stored, sizeof self->keys);
        if (each(ctx, key, value.flags) && count++ < KEYS_AT_ONCE) continue;
        *last_out = bytes_of(memcpy(room, key.at, key.size), key.size);
        break;
    }
    ops->cursor_close(cursor);
    return err == ERR_NOT_FOUND ? OK : err;
}

static void on_difference(void *ctx, struct bytes key, const char *problem)
{
    const struct stopped_store *self = ctx;
    self->check->found(self->check->ctx,
        &(struct range_finding){
            .bucket = self->keys, .key = key, .problem = problem, .index = self->index});
}

/* Returns how many indexes the bucket has. */
static size_t compare_one(struct stopped_store *self, struct search *search, size_t position)
{
    struct catalog catalog;
    struct value stale;
    self->index = bytes_of("", 0);
    if (!catalog_load(search, &catalog) || position >= catalog.indexes.count) return 0;
    if (record_read(search, (struct record_key){0, TABLE_META, META_STALE}, &stale)) {
        self->note = NOT_COMPARED "they are about to be rebuilt";
        return 0;
    }
    self->index = catalog.indexes.at[position].name;
    struct index *index = index_open(search, &catalog.indexes.at[position]);
    if (index != NULL && index_is_outdated(index)) {
        self->note = NOT_COMPARED "another version of Duramen or its libraries has built them";
    } else if (index != NULL) {
        index_check(index, on_difference, self);
    }
    return catalog.indexes.count;
}

/* Each index gets an operation of its own, so that an unreadable one does not hide the others. */
static void compare_bucket(struct stopped_store *self)
{
    const struct work_limits limits = {.steps = UINT64_MAX,
        .bytes = SIZE_MAX,
        .string_size = SIZE_MAX,
        .goes_on = self->reader->goes_on,
        .ctx = self->check->ctx};
    void *spare[2] = {0};
    for (size_t i = 0, count = 1; i < count; i++) {
        struct search search;
        bool has_begun = search_begin(&search, &self->store, &limits, spare);
        count = has_begun ? compare_one(self, &search, i) : 0;
        enum err err = has_begun ? search_error(&search) : ERR_NOMEM;
        if (err == ERR_NOMEM) {
            self->note = NOT_COMPARED "memory is short";
        } else if (err != OK) {
            on_difference(self, bytes_of("", 0), "one of its records is missing or malformed");
        }
        if (has_begun) search_end(&search);
        value_arena_reset(self->store.values);
    }
    free(spare[0]);
    free(spare[1]);
}

/* Raises *place, which is a stored bucket and a hash slot, to that of the next record. False: there is none. */
static bool seek_place(const struct range_reader *reader, uint32_t *place)
{
    uint8_t from[sizeof *place];
    struct bytes key;
    struct value value;
    void *cursor;
    store_u16_be(from, (uint16_t)(*place >> 16));
    store_u16_be(from + 2, (uint16_t)*place);
    if (reader->ops->cursor_open(reader->read, reader->range, &cursor) != OK) return false;
    bool is_found =
        reader->ops->cursor_seek(cursor, bytes_of(from, sizeof from), &key, &value) == OK &&
        key.size >= sizeof from;
    if (is_found) *place = (uint32_t)load_u16_be(key.at) << 16 | load_u16_be(key.at + 2);
    reader->ops->cursor_close(cursor);
    return is_found;
}

const char *structure_compare_indexes(struct range_check *check, const struct range_reader *reader)
{
    struct stopped_store self = {.store = {.parts.get = get_page,
                                     .now_ms = reader->now_ms,
                                     .values = &reader->ops->decompressor(reader->read)->values,
                                     .get_key = get_key,
                                     .walk_keys = walk_keys},
        .check = check,
        .reader = reader};
    for (int staged = 0; staged < 2; staged++) {
        uint32_t first = staged ? stored_flip(NODE_PART_BUCKETS) : NODE_PART_BUCKETS;
        for (uint32_t place = first << 16; seek_place(reader, &place); place++) {
            uint8_t at[PART_KEY_SIZE];
            struct value catalog;
            struct stored_bucket pages = stored_decode((uint16_t)(place >> 16));
            if (pages.kind != NODE_PART_BUCKETS || pages.staged != staged) break;
            self.keys = staged ? stored_flip(pages.owner) : pages.owner;
            self.store.slot = (uint16_t)place;
            struct bytes key = record_key_bytes(
                self.store.slot, (struct record_key){0, TABLE_META, META_CATALOG}, at);
            if (check->is_copy[pages.owner][staged] ||
                get_page(&self.store.parts, key, &catalog) != OK)
                continue;
            if (check->allows_orphans) return NOT_COMPARED "a restore is unfinished";
            compare_bucket(&self);
        }
    }
    return self.note;
}
