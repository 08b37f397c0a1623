#include "base/memory_shares.h"
#include "storage/engine/engine_internal.h"

/* A lookup waits for one cache miss after another: the slot of the index, the record, and in the bottom store some
 * twenty nodes. Here a batch of keys takes each of these steps together, so that the misses overlap.
 *
 * It costs a system call to ask whether a page is in memory. So the engine asks only after a page fault has made the
 * loop wait for the disk, and until no page has been missing for COLD_NS. */

#define COLD_NS UINT64_C(2000000000)

enum {
    WATCH_NS = 2000000, /* between two system calls that count page faults */
    PROBE_BYTES_MAX = DISK_READS_MAX / 2 * KV_PAGE_SIZE,
    READS_AT_ONCE = 8, /* fewer disk reads wait for the end of the turn */
};

static void fetch_batch(struct engine *engine);

void engine_phase_end(struct engine *engine)
{
    if (engine_phase_reset(engine)) engine->cold_until_ns = engine_now_ns(engine) + COLD_NS;
}

void engine_watch_faults(struct engine *engine)
{
    ASSERT(!in_read_phase());
    if (!engine->reading && !engine_is_cold(engine)) return;
    uint64_t now_ns = engine_now_ns(engine);
    if (engine->reading && now_ns >= engine->watch_ns) {
        engine->watch_ns = now_ns + WATCH_NS;
        if (engine->config.kv->has_waited(engine->read)) engine->cold_until_ns = now_ns + COLD_NS;
    }
    if (now_ns >= engine->cold_until_ns) engine->cold_until_ns = 0;
}

bool engine_is_cold(const struct engine *engine)
{
    return engine->cold_until_ns != 0;
}

void engine_limit_cache(struct engine *engine, size_t least, size_t most)
{
    uint64_t paged_size = engine_is_cold(engine) ? disk_reader_paged_size(&engine->disk_reader) : 0;
    size_t useful = row_cache_useful_bytes(&engine->cache, paged_size);
    row_cache_fit(&engine->cache, share_within(useful, least, most));
}

bool engine_has_read(const struct engine *engine, uint64_t number)
{
    return disk_reader_has_ended(&engine->disk_reader, number);
}

int engine_read_event(const struct engine *engine)
{
    return engine->disk_reader.direct.event;
}

/* False only if the layer certainly does not know the key. */
static bool prefetch_layer(const struct layer *layer, const struct prefetch_key *key)
{
    return layer->memtable != NULL &&
        (memtable_prefetch(layer->memtable, key->hash) ||
            memtable_cleared(layer->memtable, key->range, load_u16_be(key->key.at)));
}

/* On a cold store, a renewal must not hide that the bytes are on disk. */
static bool prefetch_layers(struct engine *engine, const struct prefetch_key *key)
{
    struct value renewal;
    return (prefetch_layer(&engine->active, key) || prefetch_layer(&engine->sealed, key)) &&
        !(engine_is_cold(engine) && !key->is_header &&
            engine_is_renewed(engine, key->range, key->key, &renewal));
}

/* Reads a key's pages into the page cache, and ends the batch like engine_prefetch(). */
static uint64_t probe_key(
    struct engine *engine, uint16_t range, uint16_t bucket, struct bytes key, bool is_header)
{
    uint8_t at[KEY_SIZE_MAX_STORED];
    struct bytes stored = effect_stored_key(at, bucket, key);
    struct prefetch_key sought = {.key = stored,
        .range = range,
        .is_header = is_header,
        .hash = key_index_hash(engine->config.io->seed, range, stored)};
    bool is_known =
        prefetch_layers(engine, &sought) || row_cache_prefetch(&engine->cache, sought.hash);
    return is_known ? engine_prefetch(engine) : engine_prefetch_walk(engine, range, stored, 1);
}

void engine_prefetch_add(
    struct engine *engine, uint16_t range, uint16_t bucket, struct bytes key, bool reads)
{
    struct prefetch *batch = &engine->prefetch;
    ASSERT(!in_read_phase());
    if (key.size + 2 > PREFETCH_KEY_MAX) {
        if (reads && engine_is_cold(engine) && key.size <= EFFECT_KEY_MAX)
            batch->disk_read = probe_key(engine, range, bucket, key, false);
        return;
    }
    if (batch->count == KV_BATCH_MAX) fetch_batch(engine);
    struct prefetch_key *added = &batch->keys[batch->count++];
    added->key = effect_stored_key(added->stored, bucket, key);
    added->range = range;
    added->reads = reads;
    added->is_header = false;
}

void engine_prefetch_header(
    struct engine *engine, uint16_t range, uint16_t bucket, struct bytes key)
{
    struct prefetch *batch = &engine->prefetch;
    engine_prefetch_add(engine, range, bucket, key, true);
    if (key.size + 2 <= PREFETCH_KEY_MAX) batch->keys[batch->count - 1].is_header = true;
}

void engine_prefetch_effects(struct engine *engine, struct bytes effects)
{
    struct effect effect;
    for (int i = 0; i < KV_BATCH_MAX && effect_next(&effects, &effect) == OK; i++) {
        if (effect.range <= engine->config.ranges)
            engine_prefetch_add(engine, effect.range, effect.bucket, effect.key, false);
    }
}

static const uint8_t *admit(void *ctx, const struct kv_page *page)
{
    struct engine *engine = ctx;
    uint64_t now_ns = engine->prefetch.now_ns, number;
    const uint8_t *at = disk_reader_need(&engine->disk_reader, page, now_ns, &number);
    if (at != NULL) return at;
    if (number > engine->prefetch.disk_read) engine->prefetch.disk_read = number;
    engine->cold_until_ns = now_ns + COLD_NS;
    return NULL;
}

struct probing {
    struct engine *engine;
    uint64_t extent_max;
    uint64_t bytes; /* that wait for the disk */
};

/* What is read ahead must still be in the page cache when it is needed. */
static const uint8_t *admit_probed(void *ctx, const struct kv_page *page)
{
    struct probing *probing = ctx;
    struct kv_page part = *page;
    if (probing->bytes >= PROBE_BYTES_MAX) return NULL;
    if (part.extent.size > probing->extent_max) part.extent.size = probing->extent_max;
    const uint8_t *at = admit(probing->engine, &part);
    if (at == NULL) probing->bytes += part.extent.size;
    return at;
}

/* Returns whether a page waits for the disk. */
static bool probe_store(
    struct engine *engine, uint32_t tree, struct bytes from, uint64_t count, uint64_t extent_max)
{
    struct probing probing = {.engine = engine, .extent_max = extent_max};
    engine->prefetch.now_ns = engine_now_ns(engine);
    engine->config.kv->probe(
        engine->read, tree, from, count, &(struct kv_gate){admit_probed, &probing});
    disk_reader_submit(&engine->disk_reader, READS_AT_ONCE);
    return probing.bytes > 0;
}

static uint64_t probe_if_cold(
    struct engine *engine, uint32_t tree, struct bytes from, uint64_t count, uint64_t extent_max)
{
    if (engine_reading(engine) != OK) return 0;
    engine_watch_faults(engine);
    if (!engine_is_cold(engine)) return 0;
    (void)probe_store(engine, tree, from, count, extent_max);
    return engine_prefetch(engine);
}

uint64_t engine_prefetch_walk(
    struct engine *engine, uint32_t tree, struct bytes from, uint64_t count)
{
    return probe_if_cold(engine, tree, from, count, UINT64_MAX);
}

uint64_t engine_prefetch_keys(
    struct engine *engine, uint16_t range, struct bytes from, uint64_t count)
{
    return probe_if_cold(engine, range, from, count, KV_PAGE_SIZE);
}

bool engine_prefetch_place(struct engine *engine, uint32_t tree, struct bytes from, uint64_t count)
{
    return engine_reading(engine) == OK && probe_store(engine, tree, from, count, KV_PAGE_SIZE);
}

const struct kv_gate *engine_cold_gate(struct engine *engine, struct kv_gate *room)
{
    engine->prefetch.now_ns = engine_now_ns(engine);
    *room = (struct kv_gate){admit, engine};
    return engine_is_cold(engine) ? room : NULL;
}

struct bytes engine_random_stored_key(
    struct engine *engine, uint16_t range, struct bytes low, struct bytes high, struct prng *prng)
{
    if (engine_reading(engine) != OK) return low;
    return engine->config.kv->random_key(
        engine->read, range, low, high, prng, engine_cold_gate(engine, &(struct kv_gate){0}));
}

uint64_t engine_prefetch_patches(struct engine *engine, struct bytes effects)
{
    struct effect effect;
    uint64_t highest = 0;
    while (engine_is_cold(engine) && effect_next(&effects, &effect) == OK) {
        struct patch patch;
        if (!effect_is_patch(&effect) || effect.range > engine->config.ranges) continue;
        for (struct bytes rest = effect.value; patch_next(&rest, &patch) == OK;) {
            uint8_t key[EFFECT_KEY_MAX];
            uint64_t read = probe_key(engine, effect.range, effect.bucket,
                patch_put(&effect, &patch, key).key, patch_is_renewal(&patch));
            if (read > highest) highest = read;
        }
    }
    return highest;
}

/* Copies the values of keys that only the bottom store can have into the row cache. */
static void load_rows(struct engine *engine, const struct prefetch_key *const *keys, size_t count)
{
    struct kv_lookup lookups[KV_BATCH_MAX];
    if (count == KV_BATCH_MAX) engine_watch_faults(engine); /* many more may follow */
    bool is_cold = engine_is_cold(engine);
    if (count < (is_cold ? 1 : 2) || engine_reading(engine) != OK) return;
    bool are_headers = true;
    for (size_t i = 0; i < count; i++) {
        lookups[i] = (struct kv_lookup){.key = keys[i]->key, .range = keys[i]->range};
        are_headers &= keys[i]->is_header;
    }
    if (is_cold) engine->prefetch.now_ns = engine_now_ns(engine);
    size_t mark = engine_values(engine)->used;
    engine->decompressor->unpacks = are_headers ? UNPACK_FOR_HEADER : UNPACK_ALL;
    engine->config.kv->get_batch(
        engine->read, lookups, count, is_cold ? &(struct kv_gate){admit, engine} : NULL);
    engine->decompressor->unpacks = UNPACK_ALL;
    for (size_t i = 0; i < count; i++) {
        struct value renewal;
        if (!lookups[i].found) continue;
        if (engine_is_renewed(engine, keys[i]->range, keys[i]->key, &renewal))
            (void)value_renew(&lookups[i].value, OK, &renewal);
        (are_headers ? row_cache_put_header : row_cache_put)(
            &engine->cache, keys[i]->hash, keys[i]->range, keys[i]->key, &lookups[i].value);
    }
    value_arena_release(engine_values(engine), mark);
    disk_reader_submit(&engine->disk_reader, READS_AT_ONCE);
}

/* A prefetch holds up the CPU until its address is translated. So only those of one short loop overlap. */
static void prefetch_slots(struct engine *engine, size_t count)
{
    const struct prefetch_key *keys = engine->prefetch.keys;
    for (size_t i = 0; i < count; i++) {
        memtable_prefetch_slot(engine->active.memtable, keys[i].hash);
        if (keys[i].reads && engine->sealed.memtable != NULL)
            memtable_prefetch_slot(engine->sealed.memtable, keys[i].hash);
        key_index_prefetch(&engine->cache.index, keys[i].hash);
    }
}

static void fetch_batch(struct engine *engine)
{
    struct prefetch *batch = &engine->prefetch;
    const struct prefetch_key *stored[KV_BATCH_MAX];
    size_t stored_count = 0;
    size_t count = batch->count;
    batch->count = 0;
    if (count < 2 && !engine_is_cold(engine)) return; /* one key has nothing to overlap with */
    /* hashing a key right after its pieces were stored would stall on those stores */
    for (struct prefetch_key *key = batch->keys; key < batch->keys + count; key++)
        key->hash = key_index_hash(engine->config.io->seed, key->range, key->key);
    prefetch_slots(engine, count);
    for (const struct prefetch_key *key = batch->keys; key < batch->keys + count; key++) {
        if (!key->reads) (void)prefetch_layer(&engine->active, key);
        if (!key->reads || prefetch_layers(engine, key)) continue;
        if (key->is_header ? !row_cache_prefetch_header(&engine->cache, key->hash)
                           : !row_cache_prefetch(&engine->cache, key->hash))
            stored[stored_count++] = key;
    }
    load_rows(engine, stored, stored_count);
}

uint64_t engine_prefetch(struct engine *engine)
{
    ASSERT(!in_read_phase());
    fetch_batch(engine);
    uint64_t disk_read = engine->prefetch.disk_read;
    engine->prefetch.disk_read = 0;
    return disk_read;
}
