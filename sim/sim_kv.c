#include "sim/sim_kv.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/hash.h"
#include "base/prng.h"
#include "sim/sim_kv_internal.h"
#include "storage/kv/compression.h"
#include "storage/kv/engine_meta.h"
#include "storage/kv/expiry_journal.h"
#include "storage/kv/marker.h"

/* All databases of a store are one ordered map (sim_map.h); a key there starts with the number of its database. A
 * snapshot is one reference to a root, and a transaction is a root of its own that replaces the store's at commit. */

enum {
    SMALL_DISK_ROOM = 512 * 1024, /* never more ahead, so that it is used up within a run */
    CLEARED_DISK_ROOM = 8 << 20,
    DICTIONARY_SIZE = 128, /* so that a short run trains several */
};

struct kv {
    struct kv_front front;
    struct store *store;
    uint32_t ranges;
    bool read_only;
    struct compression *compression;
    struct kv_read *reads;
    struct kv_write write;
};

struct store {
    struct store *next;
    char name[SIM_KV_NAME];
    bool created;
    struct kv *open;
    struct map_node *root;
    uint64_t commits;
    uint64_t fail_after;
    enum err fail_with;
    bool full, is_cleared, is_cold;
    bool is_installing; /* the next reserve() is for a part of a snapshot */
    uint64_t taken; /* its room on the disk; what it once took it keeps */
    uint64_t moves; /* of room to where a transaction wanted it */
};

struct sim_kv_world {
    uint64_t magic; /* what open() checks before it trusts a folder name */
    struct store *stores;
};
#define WORLD_MAGIC UINT64_C(0x5d1a7e0c3b94f682)

/* ---- reading */

static enum err sim_read_begin(struct kv *kv, struct kv_read **read_out)
{
    struct kv_read *read = calloc(1, sizeof *read);
    if (read == NULL) return ERR_NOMEM;
    read->kv = kv;
    read->root = sim_map_hold(kv->store->root);
    read->active = true;
    read->next = kv->reads;
    kv->reads = read;
    *read_out = read;
    return OK;
}

static void sim_read_reset(struct kv_read *read)
{
    sim_map_drop(read->root);
    read->root = NULL;
    read->active = false;
    value_arena_reset(&read->decompressor.values);
}

static enum err sim_read_renew(struct kv_read *read)
{
    sim_read_reset(read);
    read->root = sim_map_hold(read->kv->store->root);
    read->active = true;
    return OK;
}

static void sim_cursor_close(void *ctx)
{
    struct sim_cursor *cursor = ctx;
    if (cursor == NULL) return;
    struct sim_cursor **link = &cursor->read->cursors;
    while (*link != cursor)
        link = &(*link)->next;
    *link = cursor->next;
    buffer_deinit(&cursor->plain);
    free(cursor);
}

static void sim_read_end(struct kv_read *read)
{
    if (read == NULL) return;
    while (read->cursors != NULL)
        sim_cursor_close(read->cursors);
    sim_read_reset(read);
    struct kv_read **link = &read->kv->reads;
    while (*link != read)
        link = &(*link)->next;
    *link = read->next;
    decompressor_deinit(&read->decompressor);
    free(read);
}

static struct decompressor *sim_decompressor(struct kv_read *read)
{
    return &read->decompressor;
}

static enum err decode_node(struct kv_read *read, const struct map_node *node,
    struct buffer *scratch, struct value *value_out)
{
    TRY(kv_value_decode((uint16_t)space_of(node), user_key(node), sim_map_value(node), value_out));
    if (!value_out->is_compressed) return OK;
    return compression_unpack(read->kv->compression, &read->decompressor, scratch, value_out);
}

static enum err sim_get(
    struct kv_read *read, uint16_t range, struct bytes key, struct value *value_out)
{
    ASSERT(read->active);
    ASSERT(range < read->kv->ranges);
    if (key.size > KEY_MAX) return ERR_NOT_FOUND;
    const struct map_node *node = map_get(read->root, range, key);
    return node == NULL ? ERR_NOT_FOUND : decode_node(read, node, NULL, value_out);
}

/* For a gate each key has a page of its own, which every commit moves, and no page is in memory. */
static void sim_get_batch(
    struct kv_read *read, struct kv_lookup *lookups, size_t count, const struct kv_gate *gate)
{
    for (struct kv_lookup *lookup = lookups; lookup < lookups + count; lookup++) {
        uint64_t commits = read->kv->store->commits;
        struct kv_page page = {.kind = KV_LEAF,
            .extent = {hash64(commits, lookup->key) * KV_PAGE_SIZE, KV_PAGE_SIZE},
            .at = lookup->key.at,
            .snapshot = commits};
        lookup->found = (gate == NULL || gate->admit(gate->ctx, &page) != NULL) &&
            sim_get(read, lookup->range, lookup->key, &lookup->value) == OK;
    }
}

static void sim_probe(struct kv_read *read, uint32_t tree, struct bytes from, uint64_t count,
    const struct kv_gate *gate)
{
    /* two keys of three begin a page, so that some checkpoints write runs and some do not */
    uint64_t page = count == 1 && hash64(0, from) % 3 != 0 ? hash64(0, from) : 0;
    uint64_t place = hash64(read->kv->store->commits + page, bytes_of(&tree, sizeof tree));
    (void)gate->admit(gate->ctx,
        &(struct kv_page){
            .kind = KV_FOR_GET, .extent = {place * KV_PAGE_SIZE, KV_PAGE_SIZE}, .at = from.at});
}

static struct bytes sim_random_key(struct kv_read *read, uint16_t range, struct bytes low,
    struct bytes high, struct prng *prng, const struct kv_gate *gate)
{
    (void)low, (void)high, (void)gate;
    const struct map_node *node =
        sim_map_at(read->root, prng_below(prng, sim_map_count(read->root)));
    return space_of(node) == range ? user_key(node) : bytes_of(NULL, 0);
}

static bool sim_is_in_memory(const void *at)
{
    (void)at;
    return false;
}

static void sim_fetch(const struct kv *kv, struct kv_extent extent, bool waits)
{
    (void)kv, (void)extent, (void)waits;
}

static void sim_read_ahead(
    struct kv_read *read, uint32_t tree, const struct kv_ahead *keys, size_t count, bool waits)
{
    (void)waits;
    ASSERT(read->active && (tree < read->kv->ranges || tree == KV_EXPIRY_INDEX));
    for (size_t i = 1; i < count; i++)
        ASSERT(bytes_compare(keys[i - 1].key, keys[i].key) < 0);
}

static bool sim_has_waited(struct kv_read *read)
{
    return read->kv->store->is_cold;
}

static enum err sim_has(
    struct kv_read *read, uint16_t range, struct bytes key, int64_t *expires_ms_out)
{
    ASSERT(read->active);
    const struct map_node *node = map_get(read->root, range, key);
    if (node == NULL) return ERR_NOT_FOUND;
    if (expires_ms_out != NULL) *expires_ms_out = kv_value_expires(sim_map_value(node));
    return OK;
}

static enum err sim_has_marker(
    struct kv_read *read, uint16_t range, struct bytes key, struct bytes owner)
{
    ASSERT(read->active);
    struct marker marker = marker_of(range, key, owner);
    return map_get(read->root, SPACE_MARKERS, marker_bytes(&marker)) != NULL ? OK : ERR_NOT_FOUND;
}

/* Name of a count: u16 range, u16 bucket. */
static uint64_t count_of(const struct map_node *root, const uint8_t name[4])
{
    const struct map_node *node = map_get(root, SPACE_COUNTS, bytes_of(name, 4));
    return node == NULL ? 0 : load_u64(sim_map_value(node).at);
}

static enum err sim_count(
    struct kv_read *read, uint16_t range, uint16_t bucket, uint64_t *count_out)
{
    ASSERT(read->active);
    uint8_t name[4];
    store_u16_be(name, range);
    store_u16_be(name + 2, bucket);
    *count_out = count_of(read->root, name);
    return OK;
}

static enum err sim_counts(struct kv_read *read, uint16_t range,
    void (*each)(void *ctx, uint16_t bucket, uint64_t count), void *ctx)
{
    ASSERT(read->active);
    uint8_t front[2];
    store_u16_be(front, range);
    uint8_t name_at[NAME_MAX_BYTES];
    struct bytes name = name_of(name_at, SPACE_COUNTS, bytes_of(front, sizeof front));
    const struct map_node *node = sim_map_from(read->root, name, false);
    while (node != NULL && bytes_have_prefix(sim_map_key(node), name)) {
        each(ctx, load_u16_be(user_key(node).at + 2), load_u64(sim_map_value(node).at));
        node = sim_map_from(read->root, sim_map_key(node), true);
    }
    return OK;
}

static enum err sim_size(struct kv_read *read, uint16_t range, uint64_t *bytes_out)
{
    ASSERT(read->active);
    uint8_t name_at[NAME_MAX_BYTES];
    const struct map_node *node =
        sim_map_from(read->root, name_of(name_at, range, bytes_of(NULL, 0)), false);
    *bytes_out = 0;
    while (node != NULL && space_of(node) == range) {
        struct value value;
        *bytes_out += sim_map_key(node).size + sim_map_value(node).size;
        if (kv_value_decode(range, user_key(node), sim_map_value(node), &value) == OK)
            *bytes_out += (uint64_t)compression_saving(&value);
        node = sim_map_from(read->root, sim_map_key(node), true);
    }
    return OK;
}

static enum err sim_meta_get(struct kv_read *read, const char *name, struct bytes *value_out)
{
    ASSERT(read->active);
    const struct map_node *node = map_get(read->root, SPACE_META, bytes_of_text(name));
    if (node == NULL) return ERR_NOT_FOUND;
    *value_out = sim_map_value(node);
    return OK;
}

static enum err sim_cursor_open(struct kv_read *read, uint16_t range, void **cursor_out)
{
    ASSERT(read->active);
    ASSERT(range < read->kv->ranges);
    struct sim_cursor *cursor = calloc(1, sizeof *cursor);
    if (cursor == NULL) return ERR_NOMEM;
    *cursor = (struct sim_cursor){.read = read, .range = range, .next = read->cursors};
    read->cursors = cursor;
    *cursor_out = cursor;
    return OK;
}

static enum err cursor_stand(struct sim_cursor *cursor, const struct map_node *node,
    struct bytes *key_out, struct value *value_out)
{
    if (node == NULL || space_of(node) != cursor->range) return ERR_NOT_FOUND;
    cursor->name_size = node->key_size;
    memcpy(cursor->name, node->data, node->key_size);
    *key_out = bytes_of(cursor->name + FRONT, node->key_size - FRONT); /* gone with the next move */
    if (kv_value_skim(&cursor->skim, sim_map_value(node), value_out)) return OK;
    return decode_node(cursor->read, node, &cursor->plain, value_out);
}

static void sim_cursor_skim(void *ctx, struct kv_skim skim)
{
    ((struct sim_cursor *)ctx)->skim = skim;
}

static enum err sim_cursor_check(void *ctx, size_t size)
{
    struct sim_cursor *cursor = ctx;
    struct bytes key = bytes_of(cursor->name + FRONT, cursor->name_size - FRONT);
    struct bytes bytes = sim_map_value(map_get(cursor->read->root, cursor->range, key));
    return bytes.size > size ? OK : kv_value_decode(cursor->range, key, bytes, &(struct value){0});
}

static enum err sim_cursor_seek(
    void *ctx, struct bytes from, struct bytes *key_out, struct value *value_out)
{
    struct sim_cursor *cursor = ctx;
    ASSERT(cursor->read->active);
    uint8_t name_at[NAME_MAX_BYTES];
    struct bytes name = name_of(name_at, cursor->range, from);
    return cursor_stand(cursor, sim_map_from(cursor->read->root, name, false), key_out, value_out);
}

static enum err sim_cursor_next(void *ctx, struct bytes *key_out, struct value *value_out)
{
    struct sim_cursor *cursor = ctx;
    ASSERT(cursor->read->active);
    if (cursor->name_size == 0) return sim_cursor_seek(ctx, bytes_of("", 0), key_out, value_out);
    struct bytes name = bytes_of(cursor->name, cursor->name_size);
    return cursor_stand(cursor, sim_map_from(cursor->read->root, name, true), key_out, value_out);
}

static enum err sim_expired(struct kv_read *read, struct kv_expiry from, int64_t until,
    bool (*each)(void *ctx, uint16_t range, struct bytes key, int64_t expires_ms), void *ctx)
{
    ASSERT(read->active);
    uint8_t start[EXPIRY_FRONT + KEY_MAX];
    if (from.ms < 1) from = (struct kv_expiry){.ms = 1};
    ASSERT(from.key.size <= KEY_MAX);
    store_u64_be(start, (uint64_t)from.ms);
    store_u16_be(start + 8, from.range);
    if (from.key.size > 0) memcpy(start + EXPIRY_FRONT, from.key.at, from.key.size);
    uint8_t name_at[NAME_MAX_BYTES];
    struct bytes name =
        name_of(name_at, SPACE_EXPIRY, bytes_of(start, EXPIRY_FRONT + from.key.size));
    const struct map_node *node = sim_map_from(read->root, name, false);
    while (node != NULL && space_of(node) == SPACE_EXPIRY) {
        struct bytes entry = user_key(node);
        int64_t expires_ms = (int64_t)load_u64_be(entry.at);
        struct bytes key = bytes_of(entry.at + EXPIRY_FRONT, entry.size - EXPIRY_FRONT);
        if (expires_ms > until || !each(ctx, load_u16_be(entry.at + 8), key, expires_ms)) break;
        node = sim_map_from(read->root, sim_map_key(node), true);
    }
    return OK;
}

/* ---- writing */

static void write_end(struct kv_write *write)
{
    sim_map_drop(write->root);
    write->root = NULL;
    write->active = false;
}

static enum err sim_write_begin(struct kv *kv, struct kv_write **write_out)
{
    ASSERT(!kv->read_only);
    ASSERT(!kv->write.active);
    kv->write = (struct kv_write){.kv = kv, .root = sim_map_hold(kv->store->root), .active = true};
    *write_out = &kv->write;
    return OK;
}

static void count_change(struct kv_write *write, uint16_t range, struct bytes key, int64_t by)
{
    if (key.size < 2) return;
    uint8_t name[4], stored[8];
    store_u16_be(name, range);
    memcpy(name + 2, key.at, 2);
    uint64_t count = count_of(write->root, name) + (uint64_t)by;
    store_u64(stored, count);
    if (count > 0) {
        map_put(&write->root, SPACE_COUNTS, bytes_of(name, 4), bytes_of(stored, sizeof stored));
    } else {
        map_del(&write->root, SPACE_COUNTS, bytes_of(name, 4));
    }
}

static void expiry_change(
    struct kv_write *write, uint16_t range, struct bytes key, int64_t expires_ms, bool add)
{
    if (expires_ms <= 0) return;
    if (write->deferred != NULL && key.size <= KV_KEY_HEAD) {
        expiry_journal_note(write->deferred, (struct kv_expiry){expires_ms, range, key}, add);
        return;
    }
    uint8_t entry[EXPIRY_FRONT + KEY_MAX];
    store_u64_be(entry, (uint64_t)expires_ms);
    store_u16_be(entry + 8, range);
    memcpy(entry + EXPIRY_FRONT, key.at, key.size);
    struct bytes view = bytes_of(entry, EXPIRY_FRONT + key.size);
    if (add) {
        map_put(&write->root, SPACE_EXPIRY, view, bytes_of("", 0));
    } else {
        map_del(&write->root, SPACE_EXPIRY, view);
    }
}

static void sim_defer_expiry(struct kv_write *write, struct buffer *changes)
{
    write->deferred = changes;
}

static enum err sim_change_expiry(struct kv_write *write, struct kv_expiry expiry, bool adds)
{
    if (!write->active) return write->failed;
    expiry_change(write, expiry.range, expiry.key, expiry.ms, adds);
    return OK;
}

/* `old` and `value` may be NULL. */
static void markers_follow(struct kv_write *write, uint16_t range, struct bytes key,
    const struct map_node *old, const struct value *value)
{
    struct value before = {.flags = VALUE_LOST};
    struct decompressor decompressor = {0};
    struct marker_change change;
    if (map_get(write->root, SPACE_META, bytes_of_text(META_MARKERS)) == NULL) return;
    if (old != NULL) (void)!kv_value_decode(range, key, sim_map_value(old), &before);
    enum err err = marker_follow(write->kv->compression, &decompressor, range, key,
        old != NULL ? &before : NULL, value, &change);
    ASSERT(err == OK);
    decompressor_deinit(&decompressor);
    if (change.removed.size > 0)
        map_del(&write->root, SPACE_MARKERS, marker_bytes(&change.removed));
    if (change.added.size > 0)
        map_put(&write->root, SPACE_MARKERS, marker_bytes(&change.added), bytes_of("", 0));
}

static enum err sim_mark(struct kv_write *write, uint16_t range, struct bytes key)
{
    if (!write->active) return write->failed;
    const struct map_node *node = map_get(write->root, range, key);
    struct value value;
    if (node == NULL) return OK;
    TRY(kv_value_decode(range, key, sim_map_value(node), &value));
    markers_follow(write, range, key, NULL, &value);
    return OK;
}

static enum err sim_put_packed(
    struct kv_write *write, uint16_t range, struct bytes key, const struct value *value)
{
    if (!write->active) return write->failed;
    ASSERT(range < write->kv->ranges);
    ASSERT(key.size > 0);
    if (key.size > KEY_MAX) {
        write_end(write);
        return write->failed = ERR_TOO_LARGE;
    }
    const struct map_node *old = map_get(write->root, range, key);
    int64_t old_ms = old == NULL ? 0 : kv_value_indexed(sim_map_value(old));
    write->replaced = old != NULL;
    struct buffer room = {0};
    struct value renewed = *value, before = {.flags = VALUE_LOST};
    if (value_lacks_bytes(value)) {
        if (old != NULL) (void)!kv_value_decode(range, key, sim_map_value(old), &before);
        enum err err = kv_value_renew(&renewed, &before, &room);
        ASSERT(err == OK);
        value = &renewed;
    }
    markers_follow(write, range, key, old, value);
    if (old == NULL) count_change(write, range, key, 1);
    int64_t new_ms = value->is_unindexed ? 0 : value->expires_ms;
    if (old_ms != new_ms) {
        expiry_change(write, range, key, old_ms, false);
        expiry_change(write, range, key, new_ms, true);
    }
    uint8_t name_at[NAME_MAX_BYTES];
    struct bytes name = name_of(name_at, range, key);
    struct map_node *fresh = sim_map_node(name, kv_value_size(value));
    kv_value_encode(fresh->data + fresh->key_size, range, key, value);
    buffer_deinit(&room);
    write->root = sim_map_insert(write->root, fresh);
    return OK;
}

static enum err sim_put(
    struct kv_write *write, uint16_t range, struct bytes key, const struct value *value)
{
    struct buffer packed = {0};
    struct value stored = compression_pack(write->kv->compression, range, value, &packed);
    enum err err = sim_put_packed(write, range, key, &stored);
    buffer_deinit(&packed);
    return err;
}

static void remove_node(struct kv_write *write, uint16_t range, const struct map_node *node)
{
    uint8_t at[NAME_MAX_BYTES];
    struct bytes name = bytes_of(memcpy(at, node->data, node->key_size), node->key_size);
    struct bytes key = bytes_of(name.at + FRONT, name.size - FRONT);
    int64_t expires_ms = kv_value_indexed(sim_map_value(node));
    markers_follow(write, range, key, node, NULL);
    expiry_change(write, range, key, expires_ms, false);
    count_change(write, range, key, -1);
    write->root = sim_map_remove(write->root, name);
}

static enum err sim_del(struct kv_write *write, uint16_t range, struct bytes key)
{
    if (!write->active) return write->failed;
    ASSERT(range < write->kv->ranges);
    const struct map_node *node = key.size > KEY_MAX ? NULL : map_get(write->root, range, key);
    write->replaced = node != NULL;
    if (node != NULL) remove_node(write, range, node);
    return OK;
}

static bool sim_replaced(const struct kv_write *write)
{
    return write->replaced;
}

static enum err sim_clear(
    struct kv_write *write, uint16_t range, uint16_t bucket, uint32_t limit, bool *done_out)
{
    if (!write->active) return write->failed;
    ASSERT(range < write->kv->ranges);
    uint8_t prefix[2];
    store_u16_be(prefix, bucket);
    uint8_t name_at[NAME_MAX_BYTES];
    struct bytes name = name_of(name_at, range, bytes_of(prefix, sizeof prefix));
    for (uint32_t removed = 0;; removed++) {
        const struct map_node *node = sim_map_from(write->root, name, false);
        *done_out = node == NULL || !bytes_have_prefix(sim_map_key(node), name);
        if (*done_out || removed == limit) return OK;
        remove_node(write, range, node);
    }
}

static enum err sim_range_reset(
    struct kv_write *write, uint16_t range, uint32_t limit, bool *done_out)
{
    if (!write->active) return write->failed;
    ASSERT(range < write->kv->ranges);
    uint8_t name_at[NAME_MAX_BYTES];
    struct bytes name = name_of(name_at, range, bytes_of("", 0));
    for (uint32_t removed = 0;; removed++) {
        const struct map_node *node = sim_map_from(write->root, name, false);
        *done_out = node == NULL || space_of(node) != range;
        if (*done_out || removed == limit) return OK;
        remove_node(write, range, node);
    }
}

static enum err sim_meta_put(struct kv_write *write, const char *name, struct bytes value)
{
    if (!write->active) return write->failed;
    map_put(&write->root, SPACE_META, bytes_of_text(name), value);
    return OK;
}

static enum err sim_meta_del(struct kv_write *write, const char *name)
{
    if (!write->active) return write->failed;
    map_del(&write->root, SPACE_META, bytes_of_text(name));
    return OK;
}

static enum err sim_commit(struct kv_write *write)
{
    if (!write->active) return write->failed;
    TRY(compression_save(write->kv->compression, write));
    struct store *store = write->kv->store;
    if (store->fail_after > 0 && --store->fail_after == 0) {
        write_end(write);
        return write->failed = store->fail_with;
    }
    /* there may be room, and not where it is wanted: then the transaction is repeated, as with kv_lmdb */
    if (store->full && ++store->moves % 2 == 1) {
        write_end(write);
        return write->failed = ERR_AGAIN;
    }
    uint64_t bytes = sim_map_bytes(write->root);
    if (store->full && bytes > store->taken && bytes > sim_map_bytes(store->root)) {
        write_end(write);
        return write->failed = ERR_FULL;
    }
    if (bytes > store->taken) store->taken = bytes;
    sim_map_drop(store->root);
    store->root = sim_map_hold(write->root);
    store->commits++;
    compression_committed(write->kv->compression);
    write_end(write);
    return OK;
}

static void sim_abort(struct kv_write *write)
{
    if (write != NULL && write->active) write_end(write);
}

/* ---- worlds and stores */

static struct store *store_find(struct sim_kv_world *world, const char *name)
{
    ASSERT(world->magic == WORLD_MAGIC);
    for (struct store *store = world->stores; store != NULL; store = store->next) {
        if (strcmp(store->name, name) == 0) return store;
    }
    ASSERT(strlen(name) < SIM_KV_NAME && strchr(name, ':') == NULL);
    struct store *store = calloc(1, sizeof *store);
    ASSERT(store != NULL);
    memcpy(store->name, name, strlen(name));
    store->next = world->stores;
    world->stores = store;
    return store;
}

static enum err sim_open(const struct kv_config *config, struct kv **kv_out)
{
    uintptr_t address = 0;
    int name_at = 0;
    if (sscanf(config->folder, "sim:%" SCNxPTR ":%n", &address, &name_at) != 1 || name_at == 0)
        return ERR_INVALID;
    struct sim_kv_world *world = (struct sim_kv_world *)address;
    struct store *store = store_find(world, config->folder + name_at);
    if (store->open != NULL) return ERR_BUSY;
    if (!store->created && (!config->create || config->read_only)) return ERR_NOT_FOUND;
    struct kv *kv = calloc(1, sizeof *kv);
    if (kv == NULL) return ERR_NOMEM;
    kv->store = store;
    kv->ranges = config->ranges;
    kv->read_only = config->read_only;
    if (compression_open(&sim_kv, kv, DICTIONARY_SIZE, &kv->compression) != OK) {
        free(kv);
        return ERR_NOMEM;
    }
    store->open = kv;
    store->created = true;
    *kv_out = kv;
    return OK;
}

static void sim_close(struct kv *kv)
{
    if (kv == NULL) return;
    ASSERT(!kv->write.active);
    ASSERT(kv->reads == NULL);
    kv->store->open = NULL;
    compression_close(kv->compression);
    free(kv);
}

static struct compression *sim_compression(struct kv *kv)
{
    return kv->compression;
}

static void sim_stats(struct kv *kv, struct kv_stats *stats_out)
{
    *stats_out = (struct kv_stats){0};
    for (const struct kv_read *read = kv->reads; read != NULL; read = read->next)
        stats_out->readers++;
    const struct map_node *root = kv->store->root;
    const struct map_node *node = root == NULL ? NULL : sim_map_at(root, 0);
    for (; node != NULL; node = sim_map_from(root, sim_map_key(node), true)) {
        stats_out->used_bytes += node->key_size + node->value_size;
        if (space_of(node) < SPACE_META) stats_out->entries++;
    }
    /* with its free pages, the file is larger than a simulated node's memory */
    stats_out->file_bytes = stats_out->map_bytes = stats_out->used_bytes + (256 << 10);
    stats_out->depth = 1;
}

struct sim_kv_world *sim_kv_world_new(void)
{
    struct sim_kv_world *world = calloc(1, sizeof *world);
    if (world != NULL) world->magic = WORLD_MAGIC;
    return world;
}

void sim_kv_folder(struct sim_kv_world *world, const char *name, char folder_out[SIM_KV_FOLDER])
{
    ASSERT(strlen(name) < SIM_KV_NAME && strchr(name, ':') == NULL);
    snprintf(folder_out, SIM_KV_FOLDER, "sim:0x%" PRIxPTR ":%s", (uintptr_t)world, name);
}

static void store_crash(struct store *store)
{
    struct kv *kv = store->open;
    if (kv == NULL) return;
    if (kv->write.active) write_end(&kv->write);
    while (kv->reads != NULL)
        sim_read_end(kv->reads);
    sim_close(kv);
}

void sim_kv_crash(struct sim_kv_world *world, const char *name)
{
    store_crash(store_find(world, name));
}

void sim_kv_wipe(struct sim_kv_world *world, const char *name)
{
    struct store *store = store_find(world, name);
    ASSERT(store->open == NULL);
    sim_map_drop(store->root);
    store->root = NULL;
    store->created = store->full = false;
    store->taken = 0;
}

void sim_kv_copy(struct sim_kv_world *world, const char *from, const char *to)
{
    const struct store *source = store_find(world, from);
    struct store *target = store_find(world, to);
    ASSERT(target->open == NULL);
    struct map_node *root = sim_map_hold(source->root);
    sim_map_drop(target->root);
    target->root = root;
    target->created = source->created;
}

void sim_kv_drop_markers(struct sim_kv_world *world, const char *name)
{
    struct store *store = store_find(world, name);
    ASSERT(store->open == NULL);
    map_del(&store->root, SPACE_META, bytes_of_text(META_MARKERS));
    for (const struct map_node *node; (node = map_next(store->root, SPACE_MARKERS, NULL)) != NULL;)
        map_del(&store->root, SPACE_MARKERS, user_key(node));
}

uint64_t sim_kv_markers(const struct kv_read *read, uint16_t range)
{
    uint64_t count = 0;
    for (const struct map_node *node = NULL; (node = map_next(read->root, SPACE_MARKERS, node));)
        count += load_u16_be(user_key(node).at) == range;
    return count;
}

void sim_kv_world_free(struct sim_kv_world *world)
{
    if (world == NULL) return;
    while (world->stores != NULL) {
        struct store *store = world->stores;
        world->stores = store->next;
        store_crash(store);
        sim_map_drop(store->root);
        free(store);
    }
    free(world);
}

void sim_kv_fail_commit(struct sim_kv_world *world, const char *name, uint64_t after, enum err err)
{
    struct store *store = store_find(world, name);
    store->fail_after = after;
    store->fail_with = err;
}

void sim_kv_set_full(struct sim_kv_world *world, const char *name, bool full)
{
    store_find(world, name)->full = full;
}

void sim_kv_clear_disk(struct sim_kv_world *world, const char *name)
{
    store_find(world, name)->is_cleared = true;
}

void sim_kv_set_cold(struct sim_kv_world *world, const char *name)
{
    store_find(world, name)->is_cold = true;
}

/* Beside the values: entries of the expiry index, counts, marks of progress. */
static uint64_t sim_growth(const struct kv *kv, uint64_t entries, uint64_t bytes)
{
    kv->store->is_installing = entries == 0 && bytes > 0;
    return 2 * bytes + entries * 64 + 16384;
}

static uint64_t sim_reserve(struct kv *kv, uint64_t wanted)
{
    struct store *store = kv->store;
    uint64_t used = sim_map_bytes(store->root);
    /* A snapshot writes at once, so a disk that is not full has room for it. Others ask far ahead. */
    bool is_installing = store->is_installing;
    store->is_installing = false;
    if (!store->full && is_installing) return wanted;
    uint64_t room = store->is_cleared ? CLEARED_DISK_ROOM : SMALL_DISK_ROOM;
    if (wanted > room) wanted = room;
    if (!store->full && store->taken < used + wanted) store->taken = used + wanted;
    return store->taken > used ? store->taken - used : 0;
}

const struct map_node *sim_kv_root(struct sim_kv_world *world, const char *name)
{
    return store_find(world, name)->root;
}

uint64_t sim_kv_commits(struct sim_kv_world *world, const char *name)
{
    return store_find(world, name)->commits;
}

const struct kv_ops sim_kv = {
    .name = "sim",
    .open = sim_open,
    .close = sim_close,
    .compression = sim_compression,
    .read_begin = sim_read_begin,
    .read_reset = sim_read_reset,
    .read_renew = sim_read_renew,
    .read_end = sim_read_end,
    .decompressor = sim_decompressor,
    .get = sim_get,
    .get_batch = sim_get_batch,
    .probe = sim_probe,
    .random_key = sim_random_key,
    .is_in_memory = sim_is_in_memory,
    .fetch = sim_fetch,
    .read_ahead = sim_read_ahead,
    .has_waited = sim_has_waited,
    .has = sim_has,
    .has_marker = sim_has_marker,
    .count = sim_count,
    .counts = sim_counts,
    .meta_get = sim_meta_get,
    .size = sim_size,
    .cursor_open = sim_cursor_open,
    .cursor_skim = sim_cursor_skim,
    .cursor_check = sim_cursor_check,
    .cursor_seek = sim_cursor_seek,
    .cursor_next = sim_cursor_next,
    .cursor_close = sim_cursor_close,
    .expired = sim_expired,
    .block_get = sim_block_get,
    .block_seek = sim_block_seek,
    .block_admit = sim_block_admit,
    .block_put = sim_block_put,
    .block_del = sim_block_del,
    .write_begin = sim_write_begin,
    .put = sim_put,
    .put_packed = sim_put_packed,
    .del = sim_del,
    .mark = sim_mark,
    .replaced = sim_replaced,
    .defer_expiry = sim_defer_expiry,
    .change_expiry = sim_change_expiry,
    .clear = sim_clear,
    .range_reset = sim_range_reset,
    .meta_put = sim_meta_put,
    .meta_del = sim_meta_del,
    .commit = sim_commit,
    .abort = sim_abort,
    .stats = sim_stats,
};

void sim_kv_on_small_disk(struct kv_ops *ops)
{
    *ops = sim_kv;
    ops->growth = sim_growth;
    ops->reserve = sim_reserve;
}
