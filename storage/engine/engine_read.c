#include <stdlib.h>

#include "base/check.h"
#include "base/logger.h"
#include "base/prng.h"
#include "base/progress.h"
#include "base/stored.h"
#include "storage/engine/engine_internal.h"

/* Reading the layers as one: lookups, walks and numbers of keys. The newest layer that knows
 * a key decides; engine.c says what the layers are. */

enum {
    READS_AHEAD = 256, /* keys whose pages are requested together */
    CHECKED_MAX = 256, /* stored bytes of a value whose checksum adds little to listing its key */
    SETTLE_NS = 2000000, /* of a turn, for finding out which keys are new */
};

/* ---- the store ---- */

enum err engine_reading(struct engine *engine)
{
    if (read_phase_gives_up()) return ERR_BUSY;
    if (engine->reading) return OK;
    TRY(engine->config.kv->read_renew(engine->read));
    engine->reading = true;
    return OK;
}

void engine_read_done(struct engine *engine)
{
    engine->settle_until_ns = 0;
    if (!engine->reading) return;
    disk_reader_submit(&engine->disk_reader, 1);
    engine->config.kv->read_reset(engine->read);
    engine->reading = false;
}

struct value_arena *engine_values(struct engine *engine)
{
    return in_read_phase() ? engine_phase_values(engine) : &engine->decompressor->values;
}

struct loading {
    struct engine *engine;
    uint16_t range;
    bool failed;
};

static void load_count(void *ctx, uint16_t bucket, uint64_t keys)
{
    struct loading *loading = ctx;
    int64_t *stored = tally_bucket(&loading->engine->stored, bucket);
    if (stored == NULL) {
        loading->failed = true;
    } else {
        stored[loading->range] = (int64_t)keys;
    }
}

/* How many keys the store has in a range, from now on. */
void engine_load_counts(struct engine *engine, uint16_t range)
{
    struct loading loading = {.engine = engine, .range = range};
    tally_drop(&engine->stored, range);
    enum err err = engine_reading(engine);
    if (err == OK) err = engine->config.kv->counts(engine->read, range, load_count, &loading);
    if (err == OK && loading.failed) err = ERR_NOMEM;
    if (err != OK)
        log_warn("cannot read a range's number of keys; stop the node and run `duramen verify`",
            "range=%u error=%s", range, err_name(err));
}

/* ---- reads ---- */

static enum err check_lost(const struct value *value)
{
    return value->flags == VALUE_LOST ? ERR_CORRUPT : OK;
}

/* For a key with a renewal: returns whether the sealed memtable has its bytes. */
static bool find_sealed_bytes(
    const struct engine *engine, uint16_t range, struct bytes key, struct value *value_out)
{
    return engine->sealed.memtable != NULL &&
        memtable_get(engine->sealed.memtable, range, key, value_out) == MEMTABLE_VALUE &&
        !value_lacks_bytes(value_out);
}

bool engine_is_renewed(
    const struct engine *engine, uint16_t range, struct bytes key, struct value *renewal_out)
{
    const struct memtable *sealed = engine->sealed.memtable;
    struct value older;
    return (memtable_has_renewals(engine->active.memtable) ||
               (sealed != NULL && memtable_has_renewals(sealed))) &&
        engine_find_in_memory(engine, range, key, renewal_out) == MEMTABLE_VALUE &&
        value_lacks_bytes(renewal_out) && !find_sealed_bytes(engine, range, key, &older);
}

static enum err get_stored(struct engine *engine, uint16_t range, struct bytes key,
    enum unpack unpacks, struct value *value_out)
{
    if (in_read_phase()) return engine_phase_get(engine, range, key, unpacks, value_out);
    TRY(engine_reading(engine));
    engine->decompressor->unpacks = unpacks;
    enum err err = engine->config.kv->get(engine->read, range, key, value_out);
    engine->decompressor->unpacks = UNPACK_ALL;
    return err;
}

enum err engine_look_up(struct engine *engine, uint16_t range, struct bytes key,
    enum unpack unpacks, bool caches, struct value *value_out)
{
    struct value renewal = {0};
    bool is_header = unpacks == UNPACK_FOR_HEADER;
    enum memtable_found found = engine_find_in_memory(engine, range, key, value_out);
    if (found == MEMTABLE_GONE) return ERR_NOT_FOUND;
    if (found == MEMTABLE_VALUE && value_lacks_bytes(value_out)) {
        if (is_header) return OK;
        renewal = *value_out;
        if (!find_sealed_bytes(engine, range, key, value_out)) found = MEMTABLE_MISS;
    }
    uint32_t hash = 0;
    if (found == MEMTABLE_MISS) {
        hash = key_index_hash(engine->config.io->seed, range, key);
        if ((is_header ? row_cache_get_header : row_cache_get)(
                &engine->cache, hash, range, key, value_out))
            return OK;
    }
    enum err err = found == MEMTABLE_VALUE ? check_lost(value_out)
                                           : get_stored(engine, range, key, unpacks, value_out);
    if (renewal.version != 0) err = value_renew(value_out, err, &renewal);
    if (found == MEMTABLE_VALUE) return err;
    if (in_read_phase()) { /* the loop finds the damage when it runs the command again */
        if (err == OK && caches) engine_phase_keep_row(engine, hash, range, key, value_out);
        return err;
    }
    if (err == OK && caches)
        (is_header ? row_cache_put_header : row_cache_put)(
            &engine->cache, hash, range, key, value_out);
    if (err == ERR_CORRUPT) damage_note(engine->damage, range, key);
    return err;
}

enum err engine_get(
    struct engine *engine, uint16_t range, struct bytes key, struct value *value_out)
{
    return engine_look_up(engine, range, key, UNPACK_ALL, true, value_out);
}

enum err engine_get_header(
    struct engine *engine, uint16_t range, struct bytes key, struct value *value_out)
{
    return engine_look_up(engine, range, key, UNPACK_FOR_HEADER, true, value_out);
}

bool engine_damaged(const struct engine *engine, size_t index, struct damage_place *place_out)
{
    return damage_at(engine->damage, index, place_out);
}

enum err engine_damaged_look(struct engine *engine, const struct damage_place *place)
{
    struct bytes key = bytes_of(place->key, place->key_size);
    struct value value;
    enum memtable_found found = engine_find_in_memory(engine, place->range, key, &value);
    if (found == MEMTABLE_VALUE && value.flags == VALUE_LOST) return ERR_CORRUPT;
    bool is_renewed = engine_is_renewed(engine, place->range, key, &value);
    TRY(engine_reading(engine));
    enum err err = engine->config.kv->get(engine->read, place->range, key, &value);
    if (is_renewed && (err == ERR_CORRUPT || err == ERR_NOT_FOUND)) return ERR_CORRUPT;
    if (err == OK || err == ERR_NOT_FOUND) {
        damage_forget(engine->damage, place->range, key);
        return OK;
    }
    return err == ERR_CORRUPT && found != MEMTABLE_MISS ? ERR_AGAIN : err;
}

/* One sorted stream per layer; the newest layer that has the smallest key wins. */
enum { LAYERS = 3, STORE = 2 };

struct engine_cursor {
    struct engine *engine;
    struct memtable_cursor memory[STORE]; /* unused if there is no such layer */
    void *store;
    bool have[LAYERS];
    bool advance[LAYERS];
    struct memtable_entry entry[LAYERS];
    enum unpack unpacks;
    uint16_t range;
    uint16_t last_bucket; /* the walk ends here, since the store skips later buckets: struct kv_skim */
    bool cleared; /* some layer in memory has cleared a bucket of the range */
    enum err store_error; /* for the store's current key: OK, ERR_CORRUPT, or ERR_AGAIN if it is deleted */
};

static void load_memory(struct engine_cursor *cursor, int layer)
{
    cursor->have[layer] = memtable_cursor_get(&cursor->memory[layer], &cursor->entry[layer]);
}

static enum err load_store(struct engine_cursor *cursor, enum err err)
{
    cursor->have[STORE] = err == OK || err == ERR_CORRUPT || err == ERR_AGAIN;
    cursor->store_error = cursor->have[STORE] ? err : OK;
    cursor->entry[STORE].tombstone = err == ERR_AGAIN;
    return cursor->have[STORE] || err == ERR_NOT_FOUND ? OK : err;
}

static void advance_layer(struct engine_cursor *cursor, int layer, enum err *err)
{
    cursor->advance[layer] = false;
    if (layer == STORE) {
        struct memtable_entry *entry = &cursor->entry[STORE];
        *err = load_store(cursor,
            cursor->engine->config.kv->cursor_next(cursor->store, &entry->key, &entry->value));
    } else {
        memtable_cursor_next(&cursor->memory[layer]);
        load_memory(cursor, layer);
    }
}

static enum err open_cursor(struct engine *engine, uint16_t range, struct bytes from, bool after,
    bool is_for_bucket, const struct engine_keys *keys, struct engine_cursor **cursor_out)
{
    ASSERT_IF(is_for_bucket, from.size >= sizeof(uint16_t));
    TRY(engine_reading(engine));
    TRY(memtable_order(engine->active.memtable));
    struct engine_cursor *cursor = calloc(1, sizeof *cursor);
    if (cursor == NULL) return ERR_NOMEM;
    cursor->engine = engine;
    cursor->range = range;
    cursor->last_bucket = is_for_bucket ? load_u16_be(from.at) : UINT16_MAX;
    const struct memtable *memtables[STORE] = {engine->active.memtable, engine->sealed.memtable};
    for (int layer = 0; layer < STORE; layer++) {
        if (memtables[layer] == NULL) continue;
        if (memtable_range_cleared(memtables[layer], range)) cursor->cleared = true;
        memtable_seek(memtables[layer], range, from, &cursor->memory[layer]);
        load_memory(cursor, layer);
    }
    const struct kv_ops *ops = engine->config.kv;
    enum err err = ops->cursor_open(engine->read, range, &cursor->store);
    if (err != OK) {
        free(cursor);
        return err;
    }
    struct kv_skim skim = {.is_for_bucket = is_for_bucket};
    if (keys != NULL) {
        cursor->unpacks = UNPACK_NONE;
        skim.size = keys->is_listed != NULL ? 1 : CHECKED_MAX;
        skim.now_ms = keys->now_ms;
        skim.unwanted_types = keys->unwanted_types;
    }
    ops->cursor_skim(cursor->store, skim);
    struct memtable_entry *entry = &cursor->entry[STORE];
    engine->decompressor->unpacks = cursor->unpacks;
    err = load_store(cursor, ops->cursor_seek(cursor->store, from, &entry->key, &entry->value));
    if (after) {
        for (int layer = 0; layer < LAYERS && err == OK; layer++) {
            if (cursor->have[layer] && bytes_equal(cursor->entry[layer].key, from))
                advance_layer(cursor, layer, &err);
        }
    }
    engine->decompressor->unpacks = UNPACK_ALL;
    if (err != OK) {
        engine_cursor_close(cursor);
        return err;
    }
    *cursor_out = cursor;
    return OK;
}

enum err engine_cursor_open_keys(struct engine *engine, uint16_t range, struct bytes from,
    bool after, const struct engine_keys *keys, struct engine_cursor **cursor_out)
{
    return open_cursor(engine, range, from, after, true, keys, cursor_out);
}

/* whether a newer layer's clearing of the key's bucket hides it */
static bool hidden(const struct engine_cursor *cursor, int layer, struct bytes key)
{
    if (!cursor->cleared) return false;
    uint16_t bucket = load_u16_be(key.at);
    const struct engine *engine = cursor->engine;
    if (layer > 0 && memtable_cleared(engine->active.memtable, cursor->range, bucket)) return true;
    return layer > 1 && engine->sealed.memtable != NULL &&
        memtable_cleared(engine->sealed.memtable, cursor->range, bucket);
}

/* The layer with the smallest key, the newest of equals; every layer that has the key is marked to move
 * on. -1 at the end. */
static int choose(struct engine_cursor *cursor)
{
    if (!cursor->have[0] && !cursor->have[1]) {
        /* nearly all of a large store: nothing in memory to merge with */
        cursor->advance[STORE] = cursor->have[STORE];
        return cursor->have[STORE] ? STORE : -1;
    }
    int winner = -1;
    for (int layer = 0; layer < LAYERS; layer++) {
        if (!cursor->have[layer]) continue;
        int order =
            winner < 0 ? -1 : bytes_compare(cursor->entry[layer].key, cursor->entry[winner].key);
        if (order < 0) {
            for (int newer = 0; newer < layer; newer++)
                cursor->advance[newer] = false;
            winner = layer;
        }
        if (order <= 0) cursor->advance[layer] = true;
    }
    return winner;
}

/* A flushed bucket stays in the store until a checkpoint has removed it, and may be huge. */
static enum err skip_stored_bucket(struct engine_cursor *cursor)
{
    struct memtable_entry *entry = &cursor->entry[STORE];
    uint8_t next[2];
    store_u16_be(next, (uint16_t)(load_u16_be(entry->key.at) + 1));
    cursor->advance[STORE] = false;
    if (load_u16_be(next) == 0) return load_store(cursor, ERR_NOT_FOUND);
    return load_store(cursor,
        cursor->engine->config.kv->cursor_seek(
            cursor->store, bytes_of(next, sizeof next), &entry->key, &entry->value));
}

/* Nearly all of a large store: there is nothing in memory to merge with, and there will be nothing. */
static enum err next_of_store(
    struct engine_cursor *cursor, struct bytes *key_out, struct value *value_out)
{
    enum err err = cursor->engine->config.kv->cursor_next(cursor->store, key_out, value_out);
    if (err == ERR_CORRUPT) damage_note(cursor->engine->damage, cursor->range, *key_out);
    if (err == ERR_NOT_FOUND) cursor->have[STORE] = cursor->advance[STORE] = false;
    return err;
}

/* The layer with the bytes of the winner's key. LAYERS: the store has lost a key that was renewed. */
static int layer_with_bytes(const struct engine_cursor *cursor, int layer)
{
    while (layer < LAYERS &&
        (!cursor->advance[layer] ||
            (layer < STORE && value_lacks_bytes(&cursor->entry[layer].value))))
        layer++;
    return layer;
}

static enum err next_of_layers(
    struct engine_cursor *cursor, struct bytes *key_out, struct value *value_out)
{
    for (size_t skipped = 0;; progress_count(skipped++)) {
        enum err err = OK;
        for (int layer = 0; layer < LAYERS; layer++) {
            if (cursor->advance[layer]) advance_layer(cursor, layer, &err);
            if (err != OK) return err;
        }
        int winner = choose(cursor);
        if (winner < 0) return ERR_NOT_FOUND;
        const struct memtable_entry *entry = &cursor->entry[winner];
        /* a stored key may be damaged, and so only seem to be of a later bucket */
        if (winner != STORE && load_u16_be(entry->key.at) > cursor->last_bucket)
            return ERR_NOT_FOUND;
        bool is_hidden = hidden(cursor, winner, entry->key);
        if (is_hidden && winner == STORE && cursor->store_error != ERR_CORRUPT)
            TRY(skip_stored_bucket(cursor));
        if (is_hidden || (entry->tombstone && winner != STORE)) continue;
        *key_out = entry->key;
        if (entry->tombstone) return ERR_AGAIN;
        int source = layer_with_bytes(cursor, winner);
        if (source == LAYERS || (source == STORE && cursor->store_error != OK)) {
            damage_note(cursor->engine->damage, cursor->range, entry->key);
            return ERR_CORRUPT;
        }
        *value_out = cursor->entry[source].value;
        return value_renew(
            value_out, check_lost(value_out), &entry->value);
    }
}

enum err engine_cursor_next(
    struct engine_cursor *cursor, struct bytes *key_out, struct value *value_out)
{
    struct decompressor *decompressor = cursor->engine->decompressor;
    decompressor->unpacks = cursor->unpacks;
    enum err err =
        !cursor->have[0] && !cursor->have[1] && !cursor->cleared && cursor->advance[STORE]
        ? next_of_store(cursor, key_out, value_out)
        : next_of_layers(cursor, key_out, value_out);
    decompressor->unpacks = UNPACK_ALL;
    if (err == ERR_AGAIN) cursor->engine->deleted_passed += KV_DELETED_MAX + 1;
    return err;
}

void engine_cursor_close(struct engine_cursor *cursor)
{
    cursor->engine->config.kv->cursor_close(cursor->store);
    free(cursor);
}

/* For the key that the cursor has just returned. The store's cursor moves on only with the next. */
static bool is_damaged(struct engine_cursor *cursor, struct bytes key)
{
    struct engine *engine = cursor->engine;
    if (cursor->advance[0] || cursor->advance[1]) return false; /* a memtable has its header */
    ASSERT(cursor->advance[STORE]);
    if (engine->config.kv->cursor_check(cursor->store, CHECKED_MAX) == OK) return false;
    damage_note(engine->damage, cursor->range, key);
    return true;
}

/* Closes the cursor. */
static enum err scan(struct engine_cursor *cursor, bool *is_listed,
    bool (*each)(void *ctx, struct bytes key, const struct value *value), void *ctx)
{
    enum err damage = OK, err;
    for (size_t count = 0;; progress_count(count++)) {
        struct bytes key;
        struct value value;
        err = engine_cursor_next(cursor, &key, &value);
        if (err == ERR_CORRUPT) {
            damage = err;
            continue;
        }
        if (err != OK && err != ERR_AGAIN) break;
        bool goes_on = each(ctx, key, err == OK ? &value : NULL);
        if (is_listed != NULL && *is_listed) {
            *is_listed = false;
            if (is_damaged(cursor, key)) damage = ERR_CORRUPT;
        }
        if (!goes_on) break;
    }
    engine_cursor_close(cursor);
    if (err != OK && err != ERR_AGAIN && err != ERR_NOT_FOUND) return err;
    return damage;
}

enum err engine_scan(struct engine *engine, uint16_t range, struct bytes from, bool after,
    bool (*each)(void *ctx, struct bytes key, const struct value *value), void *ctx)
{
    struct engine_cursor *cursor;
    TRY(open_cursor(engine, range, from, after, false, NULL, &cursor));
    return scan(cursor, NULL, each, ctx);
}

enum err engine_scan_keys(struct engine *engine, uint16_t range, struct bytes from, bool after,
    const struct engine_keys *keys,
    bool (*each)(void *ctx, struct bytes key, const struct value *value), void *ctx)
{
    struct engine_cursor *cursor;
    TRY(engine_cursor_open_keys(engine, range, from, after, keys, &cursor));
    return scan(cursor, keys != NULL ? keys->is_listed : NULL, each, ctx);
}

/* ---- counting ---- */

/* Counts are kept: what the store had before the running checkpoint, and what each layer adds to those below. Only
 * whether a key that was written is a new one is not known at once, for it takes a search in the store, which may have
 * to read the disk. The checkpoint finds it out by the way; who counts before that asks for the rest, a little in
 * every turn. */

static bool exists_in(
    struct engine *engine, const struct memtable *older, const struct memtable_entry *entry)
{
    struct value value;
    enum memtable_found found =
        older == NULL ? MEMTABLE_MISS : memtable_get(older, entry->range, entry->key, &value);
    if (found != MEMTABLE_MISS) return found == MEMTABLE_VALUE;
    return engine->config.kv->has(engine->read, entry->range, entry->key, NULL) != ERR_NOT_FOUND;
}

/* Starts the disk reads for the next unsettled entries. False: writers add entries faster than such waits settle them,
 * so a count would never end, and the loop has to read in this turn. */
static bool await_backlog(struct engine *engine, const struct memtable *memtable, uint64_t read)
{
    size_t backlog = memtable_backlog(memtable);
    for (size_t i = 1; i < backlog && i < READS_AHEAD; i++) {
        struct memtable_entry entry;
        uint64_t next = memtable_backlog_at(memtable, i, &entry)
            ? engine_prefetch_keys(engine, entry.range, entry.key, 1)
            : 0;
        if (next > read) read = next;
    }
    bool is_outrun = backlog < READS_AHEAD && engine->settle_wait.backlog != 0 &&
        backlog >= engine->settle_wait.backlog &&
        memtable_count(memtable) != engine->settle_wait.entries;
    engine->settle_wait.read = is_outrun ? 0 : read;
    engine->settle_wait.backlog = backlog;
    engine->settle_wait.entries = memtable_count(memtable);
    return !is_outrun;
}

uint64_t engine_settle_read(const struct engine *engine, uint64_t *keys_out)
{
    *keys_out = engine->settle_wait.backlog;
    return engine_has_read(engine, engine->settle_wait.read) ? 0 : engine->settle_wait.read;
}

/* False: the time of this turn is up, a disk read is under way, or the store cannot be read. */
static bool settle(struct engine *engine, struct memtable *memtable, const struct memtable *older)
{
    struct memtable_entry entry;
    bool may_wait = true;
    while (memtable_unsettled(memtable, &entry)) {
        if (!engine_has_read(engine, engine->settle_wait.read)) return false;
        uint64_t now = engine_now_ns(engine);
        if (engine->settle_until_ns == 0) engine->settle_until_ns = now + SETTLE_NS;
        bool late = now > engine->settle_until_ns;
        if ((late && may_wait) || engine_reading(engine) != OK) return false;
        uint64_t read = may_wait ? engine_prefetch_keys(engine, entry.range, entry.key, 1) : 0;
        if (read != 0 && (may_wait = await_backlog(engine, memtable, read))) return false;
        (void)memtable_settle(memtable, &entry, exists_in(engine, older, &entry));
    }
    return true;
}

bool engine_is_recent(struct engine *engine, uint16_t range, struct bytes key)
{
    struct memtable_entry entry = {.range = range, .key = key};
    return memtable_get(engine->active.memtable, range, key, &entry.value) == MEMTABLE_VALUE &&
        engine_reading(engine) == OK && !exists_in(engine, engine->sealed.memtable, &entry);
}

bool engine_peek(const struct engine *engine, uint16_t range, struct bytes key, uint8_t *flags_out)
{
    struct value value;
    enum memtable_found found = engine_find_in_memory(engine, range, key, &value);
    *flags_out = found == MEMTABLE_VALUE ? value.flags : TYPE_STRING;
    return found != MEMTABLE_MISS;
}

bool engine_has(struct engine *engine, uint16_t range, struct bytes key)
{
    struct value value;
    enum memtable_found found = engine_find_in_memory(engine, range, key, &value);
    if (found != MEMTABLE_MISS) return found == MEMTABLE_VALUE;
    return engine_reading(engine) == OK &&
        engine->config.kv->has(engine->read, range, key, NULL) != ERR_NOT_FOUND;
}

static int64_t count_range(const struct engine *engine, uint16_t range, uint16_t bucket)
{
    const struct memtable *active = engine->active.memtable, *sealed = engine->sealed.memtable;
    int64_t keys = tally_get(memtable_keys(active), range, bucket);
    if (memtable_cleared(active, range, bucket)) return keys;
    if (sealed != NULL) {
        keys += tally_get(memtable_keys(sealed), range, bucket);
        if (memtable_cleared(sealed, range, bucket)) return keys;
    }
    return keys + tally_get(&engine->stored, range, bucket);
}

bool engine_settle(struct engine *engine)
{
    struct memtable *active = engine->active.memtable, *sealed = engine->sealed.memtable;
    bool is_done =
        (sealed == NULL || settle(engine, sealed, NULL)) && settle(engine, active, sealed);
    if (is_done) engine->settle_wait.backlog = 0;
    return is_done;
}

uint64_t engine_count(const struct engine *engine, uint16_t bucket)
{
    int64_t keys = 0;
    uint32_t ranges = engine->config.ranges - engine->config.local;
    for (uint32_t range = 1; range <= ranges; range++)
        keys += count_range(engine, (uint16_t)range, bucket);
    return keys < 0 ? 0 : (uint64_t)keys;
}

uint64_t engine_count_range(const struct engine *engine, uint16_t range, uint16_t bucket)
{
    ASSERT(range <= engine->config.ranges);
    int64_t keys = count_range(engine, range, bucket);
    return keys < 0 ? 0 : (uint64_t)keys;
}

struct bytes engine_random_key(
    struct engine *engine, uint16_t range, uint16_t bucket, struct prng *prng)
{
    uint8_t end[16];
    memset(end, UINT8_MAX, sizeof end);
    store_u16_be(end, bucket);
    struct bytes low = bytes_of(end, 2), high = bytes_of(end, sizeof end), key = {0};
    if (memtable_order(engine->active.memtable) != OK) return key;
    /* each layer gets the share of the keys that it adds */
    int64_t rank = (int64_t)(prng_double(prng) * (double)count_range(engine, range, bucket));
    const struct memtable *layers[] = {engine->active.memtable, engine->sealed.memtable};
    for (int i = 0; i < STORE && layers[i] != NULL && rank >= 0; i++) {
        rank -= tally_get(memtable_keys(layers[i]), range, bucket);
        if (rank < 0) key = memtable_random_key(layers[i], range, low, high, prng);
    }
    if (key.size == 0 && tally_get(&engine->stored, range, bucket) > 0)
        key = engine_random_stored_key(engine, range, low, high, prng);
    return key.size > 2 && bytes_have_prefix(key, low) ? bytes_skip(key, 2) : bytes_of(NULL, 0);
}
