#include <criterion/criterion.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/prng.h"
#include "base/registry.h"
#include "storage/engine/engine_internal.h"
#include "storage/engine/image.h"
#include "storage/kv/compression.h"
#include "storage/patch.h"
#include "tests/storage/replicated.h"

/* ---- the codec ---- */

static struct bytes patched(struct bytes encoded, struct bytes base, struct buffer *out)
{
    struct patch patch;
    bool fits = patch_next(&encoded, &patch) == OK && patch_apply(&patch, base, out) == OK;
    return fits ? bytes_of(out->at, out->size) : (struct bytes){0};
}

/* Replaces some bytes in a few places. Few different bytes make runs that look alike. */
static size_t edit_at_random(struct prng *prng, uint8_t *at, size_t size, uint64_t alphabet)
{
    for (uint64_t edits = prng_below(prng, 4); edits > 0; edits--) {
        size_t first = prng_below(prng, size + 1),
               dropped = prng_below(prng, size - first + 1) % 90;
        size_t added = prng_below(prng, 2) == 0 ? dropped : prng_below(prng, 90);
        memmove(at + first + added, at + first + dropped, size - first - dropped);
        for (size_t i = 0; i < added; i++)
            at[first + i] = (uint8_t)prng_below(prng, alphabet);
        size += added - dropped;
    }
    return size;
}

Test(patch, gives_the_value_or_nothing)
{
    static uint8_t base[2000], value[2400], encoded[3000];
    struct buffer result = {0};
    struct prng prng;
    prng_init(&prng, 1);
    for (uint32_t round = 0; round < 20000; round++) {
        uint64_t alphabet = round % 2 == 0 ? 2 : 256;
        size_t base_size = prng_below(&prng, round % 3 == 0 ? 30 : sizeof base);
        for (size_t i = 0; i < base_size; i++)
            value[i] = base[i] = (uint8_t)prng_below(&prng, alphabet);
        struct bytes old = bytes_of(base, base_size);
        struct bytes new = bytes_of(value, edit_at_random(&prng, value, base_size, alphabet));
        size_t size = patch_encode(encoded, sizeof encoded, round, 1 + round, old, new);
        struct bytes got = patched(bytes_of(encoded, size), old, &result);
        ASSERT(got.at != NULL && bytes_equal(got, new));

        uint8_t *tight = malloc(size); /* for the sanitizer */
        ASSERT(patch_encode(tight, size - 1, round, 1 + round, old, new) == 0);
        memcpy(tight, encoded, size);
        tight[prng_below(&prng, size)] ^= (uint8_t)(1 << prng_below(&prng, 8));
        got = patched(bytes_of(tight, size), old, &result);
        ASSERT(got.at == NULL || bytes_equal(got, new));
        free(tight);
    }
    buffer_deinit(&result);
}

Test(patch, has_little_more_than_the_changed_bytes)
{
    uint8_t base[1000], value[1100], encoded[1100];
    for (size_t i = 0; i < sizeof base; i++)
        base[i] = (uint8_t)(i * i / 7);
    memcpy(value, base, 600);
    memset(value + 600, 'x', 100);
    memcpy(value + 700, base + 600, 400);
    value[1]++;
    value[300]++;
    struct bytes small = bytes_of(base, sizeof base), large = bytes_of(value, sizeof value);
    cr_expect_leq(patch_encode(encoded, sizeof encoded, 1, 1, small, large), 100 + 24);
    cr_expect_leq(patch_encode(encoded, sizeof encoded, 1, 1, large, small), 24);
    cr_expect_leq(patch_encode(encoded, sizeof encoded, 1, 1, large, large), 8);
}

Test(patch, fits_a_value_of_any_size_but_not_any_change)
{
    static uint8_t base[VALUE_SIZE_MAX], value[VALUE_SIZE_MAX], encoded[1 << 20];
    struct bytes old = bytes_of(base, sizeof base), new = bytes_of(value, sizeof value);
    struct buffer result = {0};
    value[3] = value[sizeof value - 3] = 1;
    size_t size = patch_encode(encoded, sizeof encoded, sizeof value, 1, old, new);
    cr_expect_leq(size, 32);
    cr_expect(bytes_equal(patched(bytes_of(encoded, size), old, &result), new));
    memset(value, 1, UINT16_MAX);
    cr_expect_eq(patch_encode(encoded, sizeof encoded, sizeof value, 1, old, new), 0);
    buffer_deinit(&result);
}

/* ---- in the engine ---- */

enum { RANGE = 1, PAGE_SIZE = 100, PAGES = 60 };

struct page_key {
    uint8_t at[2 + 2 + PATCH_NUMBER_SIZE];
};

/* As it is stored; the effect's key is behind the bucket. */
static struct bytes key_of(struct page_key *key, uint64_t number)
{
    *key = (struct page_key){.at = {0, 0, 'i', 'd'}};
    store_u16_be(key->at, NODE_PART_BUCKETS);
    store_u64_be(key->at + 4, number);
    return bytes_of(key->at, sizeof key->at);
}

/* Each state of a page is one byte longer than the one before, so a patch that is applied twice shows. */
static struct bytes page_of(uint32_t state)
{
    static const uint8_t page[PAGE_SIZE + 10] = {1, 2, 3};
    return bytes_of(page, PAGE_SIZE + state);
}

/* These return the index of their entry. */

static uint64_t write_page(struct replica *replica, uint8_t kind, uint64_t number)
{
    struct page_key key;
    struct effect effect = {.kind = kind,
        .range = RANGE,
        .bucket = NODE_PART_BUCKETS,
        .key = bytes_skip(key_of(&key, number), 2),
        .value = kind == EFFECT_PUT ? page_of(0) : bytes_of("", 0)};
    replica_append(replica, &effect);
    return replica->ranges[RANGE].proposed;
}

static uint64_t patch_page(struct replica *replica, uint64_t number, uint64_t base, uint32_t state)
{
    uint8_t at[PAGE_SIZE];
    uint64_t index = replica->ranges[RANGE].proposed + 1;
    size_t size =
        patch_encode(at, sizeof at, number, index - base, page_of(state - 1), page_of(state));
    struct effect effect = {.kind = EFFECT_PATCH,
        .range = RANGE,
        .bucket = NODE_PART_BUCKETS,
        .key = bytes_of("id", 2),
        .value = bytes_of(at, size)};
    replica_append(replica, &effect);
    return index;
}

static void expect_page(struct replica *replica, uint64_t number, enum err err, uint32_t state)
{
    struct page_key key;
    struct value value;
    cr_assert_eq(engine_get(replica->engine, RANGE, key_of(&key, number), &value), err);
    if (err == OK) cr_assert(bytes_equal(value.bytes, page_of(state)));
    engine_read_done(replica->engine);
}

static bool knows_damage(struct replica *replica)
{
    struct damage_place place;
    bool known = engine_damaged(replica->engine, 0, &place) &&
        engine_damaged_look(replica->engine, &place) == ERR_CORRUPT;
    engine_read_done(replica->engine);
    return known;
}

static void ignore(void *ctx, enum err err)
{
    (void)ctx, (void)err;
}

Test(patch, replay_over_any_part_of_a_checkpoint_gives_the_same_pages)
{
    for (uint32_t steps = 0; steps <= PAGES / 10; steps++) {
        struct replica replica = {.chunk_puts = 10};
        uint64_t versions[PAGES];
        replica_create(&replica);
        for (uint32_t i = 0; i < PAGES; i++)
            versions[i] = write_page(&replica, EFFECT_PUT, i);
        replica_checkpoint(&replica);
        for (uint32_t i = 0; i < PAGES; i++) {
            versions[i] = patch_page(&replica, i, patch_page(&replica, i, versions[i], 1), 2);
            if (i % 3 == 0) (void)write_page(&replica, EFFECT_DELETE, i);
        }
        engine_checkpoint(replica.engine, ignore, NULL);
        for (uint32_t step = 0; step < steps; step++)
            (void)engine_checkpoint_step(replica.engine);
        replica_crash(&replica);
        replica_open(&replica);
        for (uint32_t i = 0; i < PAGES; i++) {
            if (i % 3 != 0) (void)patch_page(&replica, i, versions[i], 3);
            expect_page(&replica, i, i % 3 == 0 ? ERR_NOT_FOUND : OK, 3);
        }
        struct engine_stats stats;
        engine_stats(replica.engine, &stats);
        cr_expect_eq(stats.damaged, 0, "after %u steps", steps);
        replica_destroy(&replica);
    }
}

static bool go_on(void *ctx, struct bytes key, const struct value *value)
{
    (void)ctx, (void)key, (void)value;
    return true;
}

Test(patch, without_its_base_the_page_is_damaged_until_it_is_put_again)
{
    enum { OTHER_VERSION, OTHER_BYTES, MISSING, CASES };
    for (int wrong = 0; wrong < CASES; wrong++) {
        struct replica replica = {0};
        replica_create(&replica);
        uint64_t first = write_page(&replica, EFFECT_PUT, 7);
        uint64_t base = write_page(&replica, wrong == MISSING ? EFFECT_DELETE : EFFECT_PUT, 7);
        replica_checkpoint(&replica);
        base = patch_page(
            &replica, 7, wrong == OTHER_VERSION ? first : base, 1 + (wrong == OTHER_BYTES));
        expect_page(&replica, 7, ERR_CORRUPT, 0);
        cr_expect(knows_damage(&replica));
        cr_expect_eq(
            engine_scan(replica.engine, RANGE, bytes_of(NULL, 0), false, go_on, NULL), ERR_CORRUPT);
        (void)patch_page(&replica, 7, base, 2);
        replica_close(&replica, true);
        replica_open(&replica);
        expect_page(&replica, 7, ERR_CORRUPT, 0);
        (void)patch_page(&replica, 7, write_page(&replica, EFFECT_PUT, 7), 1);
        expect_page(&replica, 7, OK, 1);
        cr_expect_not(knows_damage(&replica));
        replica_destroy(&replica);
    }
}

Test(patch, the_image_of_a_backup_has_the_patched_page_or_an_error)
{
    struct replica replica = {0};
    struct image *image;
    struct image_cursor cursor;
    struct bytes key;
    struct value value;
    replica_create(&replica);
    uint64_t base = write_page(&replica, EFFECT_PUT, 1);
    (void)write_page(&replica, EFFECT_PUT, 2);
    cr_assert_eq(image_open(replica.engine, &image), OK);
    while (image_state(image) == ERR_AGAIN) {
        (void)engine_checkpoint_step(replica.engine);
        replica_poll(&replica);
    }
    (void)patch_page(&replica, 1, base, 1);
    (void)patch_page(&replica, 2, base, 1);
    image_fix(image);
    cr_assert_eq(image_cursor_open(image, RANGE, bytes_of(NULL, 0), &cursor), OK);
    cr_assert_eq(image_cursor_next(&cursor, &key, &value), OK);
    cr_expect(bytes_equal(value.bytes, page_of(1)));
    cr_expect_eq(image_cursor_next(&cursor, &key, &value), ERR_CORRUPT);
    image_cursor_close(&cursor);
    image_close(image);
    replica_destroy(&replica);
}

Test(patch, a_snapshot_has_the_pages_that_were_patched_after_its_index)
{
    struct replica replica = {0};
    struct range_meta meta;
    struct snapshot *snapshot;
    struct bytes chunk;
    uint64_t entries, bytes;
    replica_create(&replica);
    uint64_t base = write_page(&replica, EFFECT_PUT, 1);
    replica_checkpoint(&replica);
    (void)patch_page(&replica, 1, base, 1);
    engine_checkpoint(replica.engine, ignore, NULL);
    cr_assert_eq(snapshot_open(replica.engine, RANGE, true, &meta, &snapshot), OK);
    cr_assert_eq(meta.index, base);
    (void)engine_checkpoint_step(replica.engine);
    while (snapshot_next(snapshot, &chunk) != ERR_NOT_FOUND)
        replica_poll(&replica);
    snapshot_progress(snapshot, &entries, &bytes);
    cr_expect_eq(entries, 1);
    snapshot_close(snapshot);
    replica_destroy(&replica);
}

/* Returns the index of its entry. `base`: the version to patch; 0: the key is put. */
static uint64_t write_key(struct replica *replica, const char *key, uint64_t base)
{
    static const uint8_t value[300];
    uint8_t at[sizeof value];
    uint64_t index = replica->ranges[RANGE].proposed + 1;
    struct effect effect = {.kind = base != 0 ? EFFECT_PATCH_KEY : EFFECT_PUT,
        .flags = base != 0 ? TYPE_HASH : TYPE_STRING,
        .range = RANGE,
        .expires_ms = INT64_MAX - (int64_t)index,
        .key = bytes_of_text(key),
        .value = bytes_of(value, sizeof value)};
    if (base != 0) {
        effect.value = bytes_of(at,
            patch_encode(at, sizeof at, sizeof value, index - base, effect.value, effect.value));
    }
    replica_append(replica, &effect);
    return index;
}

Test(patch, a_key_gets_the_flags_and_expiry_of_its_patch_also_from_a_replay)
{
    struct replica replica = {0};
    struct value value;
    replica_create(&replica);
    uint64_t index = write_key(&replica, "k", 0);
    replica_checkpoint(&replica);
    index = write_key(&replica, "k", write_key(&replica, "k", index));
    replica_crash(&replica);
    replica_open(&replica);
    cr_assert_eq(engine_get(replica.engine, RANGE, bytes_of("\0\0k", 3), &value), OK);
    cr_expect(value.bytes.size == 300 && value.flags == TYPE_HASH && value.version == index);
    cr_expect_eq(value.expires_ms, INT64_MAX - (int64_t)index);
    engine_read_done(replica.engine);
    replica_destroy(&replica);
}

Test(patch, a_snapshot_has_the_keys_that_were_patched_after_its_index_but_none_put_later)
{
    struct replica replica = {0};
    struct range_meta meta;
    struct snapshot *snapshot;
    struct bytes chunk;
    uint64_t entries, bytes;
    replica_create(&replica);
    compression_enable(sim_kv.compression(engine_kv(replica.engine)));
    for (int i = 0; i < 50;
        i++) { /* the patched value is too short for a patch once it is compressed */
        replica_put_value(&replica, RANGE + 1, (char[]){(char)('A' + i), '\0'},
            bytes_of((uint8_t[300]){0}, 300), 0);
    }
    uint64_t base = write_key(&replica, "patched", 0);
    replica_checkpoint(&replica);
    (void)write_key(&replica, "patched", base);
    (void)write_key(&replica, "later", 0);
    engine_checkpoint(replica.engine, ignore, NULL);
    cr_assert_eq(snapshot_open(replica.engine, RANGE, true, &meta, &snapshot), OK);
    cr_assert_eq(meta.index, base);
    (void)engine_checkpoint_step(replica.engine);
    while (snapshot_next(snapshot, &chunk) != ERR_NOT_FOUND)
        replica_poll(&replica);
    snapshot_progress(snapshot, &entries, &bytes);
    cr_expect_eq(entries, 1);
    snapshot_close(snapshot);
    replica_destroy(&replica);
}

Test(patch, a_snapshot_has_the_patched_keys_of_entries_that_its_source_has_yet_to_apply_again)
{
    enum { KEYS = 26 };
    struct replica replica = {.chunk_puts = 10};
    struct range_meta meta;
    struct snapshot *snapshot;
    struct bytes chunk;
    uint64_t entries, bytes, versions[KEYS];
    replica_create(&replica);
    for (int i = 0; i < KEYS; i++)
        versions[i] = write_key(&replica, (char[]){(char)('a' + i), '\0'}, 0);
    replica_checkpoint(&replica);
    lsn_t checkpointed = replica.seen;
    for (int i = 0; i < KEYS; i++)
        (void)write_key(&replica, (char[]){(char)('a' + i), '\0'}, versions[i]);
    engine_checkpoint(replica.engine, ignore, NULL);
    (void)engine_checkpoint_step(replica.engine);
    replica_crash(&replica);
    replica.held = checkpointed;
    replica_open(&replica);
    cr_assert_eq(snapshot_open(replica.engine, RANGE, true, &meta, &snapshot), OK);
    cr_assert(meta.index == versions[KEYS - 1] && meta.whole_from > meta.index);
    while (snapshot_next(snapshot, &chunk) != ERR_NOT_FOUND)
        replica_poll(&replica);
    snapshot_progress(snapshot, &entries, &bytes);
    cr_expect_eq(entries, KEYS);
    snapshot_close(snapshot);
    replica_destroy(&replica);
}

/* ---- renewals ---- */

enum { SESSIONS = 12, SESSION_SIZE = 300, SESSION_KEY = 3 };

struct session {
    uint8_t key[SESSION_KEY], bytes[SESSION_SIZE];
    uint64_t version; /* 0: it is absent */
};

static int64_t expiry_at(uint64_t version)
{
    return INT64_MAX - (int64_t)version;
}

static void change_session(struct replica *replica, struct session *session, uint8_t kind)
{
    uint8_t patch[PATCH_RENEWAL_MAX];
    uint64_t index = replica->ranges[RANGE].proposed + 1;
    struct effect effect = {.kind = kind,
        .range = RANGE,
        .expires_ms = expiry_at(index),
        .key = bytes_of(session->key + 2, SESSION_KEY - 2)};
    if (kind == EFFECT_PATCH_KEY)
        effect.value = patch_encode_renewal(patch, SESSION_SIZE, session->version);
    if (kind == EFFECT_PUT)
        effect.value = bytes_of(memset(session->bytes, (int)index, SESSION_SIZE), SESSION_SIZE);
    session->version = kind == EFFECT_DELETE ? 0 : index;
    replica_append(replica, &effect);
}

static void expect_header(const struct session *session, const struct value *value)
{
    cr_assert_eq(value->version, session->version);
    cr_assert(
        value->expires_ms == expiry_at(session->version) && value->bytes.size == SESSION_SIZE);
}

static bool expect_session(void *sessions, struct bytes key, const struct value *value)
{
    const struct session *session = (const struct session *)sessions + key.at[2];
    expect_header(session, value);
    cr_assert(bytes_equal(value->bytes, bytes_of(session->bytes, SESSION_SIZE)));
    return true;
}

static void read_session(
    struct replica *replica, struct session *sessions, size_t which, bool is_header)
{
    struct value value;
    struct bytes key = bytes_of(sessions[which].key, SESSION_KEY);
    enum err err =
        (is_header ? engine_get_header : engine_get)(replica->engine, RANGE, key, &value);
    cr_assert_eq(err, sessions[which].version != 0 ? OK : ERR_NOT_FOUND);
    if (err == OK && is_header) expect_header(&sessions[which], &value);
    if (err == OK && !is_header) (void)expect_session(sessions, key, &value);
}

Test(patch, a_renewal_keeps_the_bytes_of_any_layer_through_checkpoints_and_crashes)
{
    struct replica replica = {.chunk_puts = 3};
    struct session sessions[SESSIONS];
    struct prng prng;
    prng_init(&prng, 1);
    for (size_t i = 0; i < SESSIONS; i++)
        sessions[i] = (struct session){.key[2] = (uint8_t)i};
    replica_create(&replica);
    for (int step = 0; step < 6000; step++) {
        size_t which = prng_below(&prng, SESSIONS), choice = prng_below(&prng, 100);
        if (choice < 8) {
            change_session(&replica, &sessions[which], choice < 6 ? EFFECT_PUT : EFFECT_DELETE);
        } else if (choice < 40) {
            if (sessions[which].version != 0)
                change_session(&replica, &sessions[which], EFFECT_PATCH_KEY);
        } else if (choice < 80) {
            read_session(&replica, sessions, which, choice < 50);
        } else if (choice < 85) {
            cr_assert_eq(engine_scan(replica.engine, RANGE, bytes_of(NULL, 0), false,
                             expect_session, sessions),
                OK);
        } else if (choice < 99) {
            if (!engine_checkpoint_step(replica.engine))
                engine_checkpoint(replica.engine, ignore, NULL);
        } else {
            replica_crash(&replica);
            replica_open(&replica);
        }
        engine_read_done(replica.engine);
        replica_poll(&replica);
    }
    replica_check_store(&replica);
    replica_destroy(&replica);
}

Test(patch, a_row_that_is_prefetched_as_the_store_stops_being_cold_has_its_renewal)
{
    struct replica replica = {0};
    struct session sessions[KV_BATCH_MAX];
    replica_create(&replica);
    for (size_t i = 0; i < KV_BATCH_MAX; i++) {
        sessions[i] = (struct session){.key[2] = (uint8_t)i};
        change_session(&replica, &sessions[i], EFFECT_PUT);
    }
    replica_checkpoint(&replica);
    for (size_t i = 0; i < KV_BATCH_MAX; i++)
        change_session(&replica, &sessions[i], EFFECT_PATCH_KEY);
    replica.engine->cold_until_ns = 1;
    for (size_t i = 0; i < KV_BATCH_MAX; i++)
        engine_prefetch_add(replica.engine, RANGE, 0, bytes_of(sessions[i].key + 2, 1), true);
    (void)engine_prefetch(replica.engine);
    cr_assert(!engine_is_cold(replica.engine) && row_cache_bytes(&replica.engine->cache) > 0);
    for (size_t i = 0; i < KV_BATCH_MAX; i++)
        read_session(&replica, sessions, i, false);
    engine_read_done(replica.engine);
    replica_destroy(&replica);
}

Test(patch, the_image_of_a_backup_has_the_bytes_of_a_renewed_key)
{
    struct replica replica = {0};
    struct session session = {0};
    struct image *image;
    struct image_cursor cursor;
    struct bytes key;
    struct value value;
    replica_create(&replica);
    change_session(&replica, &session, EFFECT_PUT);
    cr_assert_eq(image_open(replica.engine, &image), OK);
    while (image_state(image) == ERR_AGAIN) {
        (void)engine_checkpoint_step(replica.engine);
        replica_poll(&replica);
    }
    change_session(&replica, &session, EFFECT_PATCH_KEY);
    image_fix(image);
    cr_assert_eq(image_cursor_open(image, RANGE, bytes_of(NULL, 0), &cursor), OK);
    cr_assert_eq(image_cursor_next(&cursor, &key, &value), OK);
    (void)expect_session(&session, key, &value);
    image_cursor_close(&cursor);
    image_close(image);
    replica_destroy(&replica);
}
