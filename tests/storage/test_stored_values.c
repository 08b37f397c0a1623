#include <criterion/criterion.h>
#include <stdio.h>

#include "base/crc32c.h"
#include "storage/engine/range_chunk.h"
#include "storage/kv/compression.h"
#include "tests/storage/replicated.h"

/* Snapshots that have values as they are stored. The simulated store trains a dictionary on its first 10 KB. */

enum { RANGE = 2, OTHER_RANGE = 3, TEXT_SIZE = 300, TRAINING = 100, NAME_SIZE = 32 };

static struct replica source, target;

static struct compression *compression_of(struct replica *replica)
{
    return sim_kv.compression(engine_kv(replica->engine));
}

static void create(struct replica *replica)
{
    *replica = (struct replica){0};
    replica_create(replica);
    compression_enable(compression_of(replica));
}

static void restart(struct replica *replica)
{
    replica_crash(replica);
    replica_open(replica);
    compression_enable(compression_of(replica));
}

static void setup(void)
{
    create(&source);
    create(&target);
}

static void teardown(void)
{
    replica_destroy(&source);
    replica_destroy(&target);
}

TestSuite(stored_values, .init = setup, .fini = teardown, .timeout = 300);

/* Only a dictionary that was trained on its topic compresses such a text. */
static struct bytes text_of(uint64_t topic, unsigned number)
{
    static uint8_t text[TEXT_SIZE];
    struct prng prng;
    prng_init(&prng, topic);
    for (size_t i = 0; i < sizeof text; i++)
        text[i] = (uint8_t)prng_next(&prng);
    store_u32(text + sizeof text - 4, number);
    return bytes_of(text, sizeof text);
}

static const char *key_of(uint64_t topic, unsigned number)
{
    static char key[NAME_SIZE];
    (void)snprintf(key, sizeof key, "%05u-%u", number, (unsigned)topic);
    return key;
}

static void put_texts(struct replica *replica, uint16_t range, uint64_t topic, unsigned count)
{
    for (unsigned i = 0; i < count; i++)
        replica_put_value(replica, range, key_of(topic, i), text_of(topic, i), i % 2 * INT64_MAX);
    replica_checkpoint(replica);
}

/* Returns the id of the dictionary of a stored value, or -1 if the value is plain. */
static int dictionary_of(struct replica *replica, uint16_t range, const char *key)
{
    uint8_t at[KEY_SIZE_MAX_STORED];
    struct kv_read *read;
    struct value value;
    cr_assert_eq(sim_kv.read_begin(engine_kv(replica->engine), &read), OK);
    sim_kv.decompressor(read)->unpacks = UNPACK_AS_STORED;
    cr_assert_eq(sim_kv.get(read, range, effect_stored_key(at, 0, bytes_of_text(key)), &value), OK);
    int id = value.is_compressed ? value.bytes.at[0] : -1;
    sim_kv.read_end(read);
    return id;
}

static int last_dictionary_of(struct replica *replica, uint16_t range, uint64_t topic)
{
    return dictionary_of(replica, range, key_of(topic, TRAINING - 1));
}

/* Writes both copies of the dictionaries from `first` to `last`, or removes them if `bytes` is empty. */
static void set_dictionaries(struct replica *replica, int first, int last, struct bytes bytes)
{
    struct kv_write *write;
    cr_assert_eq(sim_kv.write_begin(engine_kv(replica->engine), &write), OK);
    for (int i = 2 * first; i <= 2 * last + 1; i++) {
        char name[NAME_SIZE];
        (void)snprintf(name, sizeof name, "dictionary/%d/%03d", i % 2, i / 2);
        cr_assert_eq(
            bytes.size > 0 ? sim_kv.meta_put(write, name, bytes) : sim_kv.meta_del(write, name),
            OK);
    }
    cr_assert_eq(sim_kv.commit(write), OK);
    restart(replica);
}

static struct transfer {
    uint16_t range;
    struct range_meta meta;
    struct snapshot *snapshot;
    struct install *install;
    bool has_ended;
    enum err result;
    unsigned chunks[RANGE_CHUNK_DICTIONARY + 1]; /* by kind */
    uint64_t entries, bytes, size_max;
} transfer;

static void on_installed(void *ctx, enum err result)
{
    (void)ctx;
    transfer.has_ended = true;
    transfer.result = result;
}

static void open_install(uint16_t range)
{
    transfer = (struct transfer){.range = range};
    struct range_meta *meta = &target.ranges[range].meta;
    meta->flags = RANGE_META_INSTALLING;
    cr_assert_eq(
        install_begin(target.engine, range, meta, on_installed, NULL, &transfer.install), OK);
}

static enum err close_install(void)
{
    install_finish(transfer.install, &transfer.meta);
    while (!transfer.has_ended)
        replica_poll(&target);
    install_close(transfer.install);
    if (transfer.result == OK) {
        target.ranges[transfer.range].meta = transfer.meta;
        target.ranges[transfer.range].proposed = transfer.meta.index;
    }
    return transfer.result;
}

static void open_transfer(uint16_t range, bool may_be_stored)
{
    open_install(range);
    cr_assert_eq(
        snapshot_open(source.engine, range, may_be_stored, &transfer.meta, &transfer.snapshot), OK);
}

/* Returns the result of the snapshot if that has failed, else that of the install. */
static enum err run_transfer(void)
{
    struct bytes chunk, entries;
    struct range_chunk_front front;
    enum err err;
    while ((err = snapshot_next(transfer.snapshot, &chunk)) == OK || err == ERR_AGAIN) {
        if (err == ERR_AGAIN) {
            replica_poll(&source);
            continue;
        }
        cr_assert_eq(range_chunk_open(chunk, &front, &entries), OK);
        transfer.chunks[front.kind]++;
        cr_assert_eq(install_add(transfer.install, chunk), OK);
    }
    snapshot_progress(transfer.snapshot, &transfer.entries, &transfer.bytes);
    transfer.size_max = snapshot_size_max(transfer.snapshot);
    snapshot_close(transfer.snapshot);
    if (err == ERR_NOT_FOUND) return close_install();
    install_close(transfer.install);
    return err;
}

static void expect_equal_after_a_crash(uint16_t range)
{
    cr_assert_eq(replica_hash(&target, range), replica_hash(&source, range));
    restart(&target);
    cr_assert_eq(replica_hash(&target, range), replica_hash(&source, range));
    replica_check_store(&target);
}

static void copy(uint16_t range)
{
    open_transfer(range, true);
    cr_assert_eq(run_transfer(), OK);
    expect_equal_after_a_crash(range);
}

Test(stored_values, they_stay_compressed_and_each_dictionary_is_sent_once)
{
    put_texts(&source, RANGE, 1, TRAINING);
    restart(&source); /* drops the samples of the first topic */
    put_texts(&source, RANGE, 2, 4 * TRAINING);
    put_texts(&target, 1, 3, TRAINING);
    copy(RANGE);
    cr_expect_eq(transfer.chunks[RANGE_CHUNK_DICTIONARY], 2);
    cr_expect_eq(transfer.entries, (uint64_t)5 * TRAINING);
    cr_expect_eq(dictionary_of(&target, RANGE, key_of(1, 0)), -1, "as in the source");
    cr_expect_eq(last_dictionary_of(&target, RANGE, 1), 255);
    cr_expect_eq(dictionary_of(&target, RANGE, key_of(2, 4 * TRAINING - 1)), 254);
    cr_expect(transfer.size_max >= transfer.bytes * 9 / 10 &&
            transfer.size_max <= transfer.bytes * 11 / 10,
        "the estimate is of compressed bytes");
}

Test(stored_values, the_receiver_recognises_a_dictionary_from_any_sender)
{
    put_texts(&source, RANGE, 1, TRAINING);
    put_texts(&source, OTHER_RANGE, 1, TRAINING);
    copy(RANGE);
    copy(OTHER_RANGE);
    cr_expect_eq(last_dictionary_of(&target, OTHER_RANGE, 1), 255);

    replica_destroy(&source);
    create(&source);
    put_texts(&source, 1, 2, TRAINING);
    restart(&source);
    put_texts(&source, OTHER_RANGE, 1, 4 * TRAINING);
    cr_assert_eq(dictionary_of(&source, OTHER_RANGE, key_of(1, 4 * TRAINING - 1)), 1);
    copy(1);
    copy(OTHER_RANGE);
    cr_expect_eq(last_dictionary_of(&target, 1, 2), 254, "the same id, but another dictionary");
    cr_expect_eq(dictionary_of(&target, OTHER_RANGE, key_of(1, 4 * TRAINING - 1)), 255);
}

Test(stored_values, the_receiver_goes_on_with_its_own_dictionary)
{
    put_texts(&source, RANGE, 1, TRAINING);
    put_texts(&target, 1, 2, TRAINING);
    open_transfer(RANGE, true);
    cr_assert_eq(run_transfer(), OK);
    for (int start = 0; start < 2; start++) {
        put_texts(&target, 1, 2, 1);
        cr_expect_eq(dictionary_of(&target, 1, key_of(2, 0)), 0);
        restart(&target);
    }
    put_texts(&target, 1, 3, 4 * TRAINING);
    cr_expect_eq(dictionary_of(&target, 1, key_of(3, 4 * TRAINING - 1)), 1);
}

Test(stored_values, a_dictionary_that_is_trained_meanwhile_is_sent_too)
{
    enum { PAGES = 2048 };
    static const uint8_t large[SNAPSHOT_CHUNK_MAX * 3 / 4];
    for (unsigned i = 0; i < 6; i++) /* more chunks than the source makes ahead */
        replica_put_value(&source, RANGE, key_of(0, i), bytes_of(large, sizeof large), 0);
    replica_checkpoint(&source);
    open_transfer(RANGE, true);
    struct effect page = {.kind = EFFECT_PUT, .range = RANGE, .bucket = PAGES};
    for (unsigned i = 0; i < 4 * TRAINING; i++) {
        page.key = bytes_of_text(key_of(1, i));
        page.value = text_of(1, i);
        replica_append(&source, &page);
    }
    replica_checkpoint(&source);
    cr_assert_eq(run_transfer(), OK);
    cr_expect_eq(transfer.chunks[RANGE_CHUNK_DICTIONARY], 1);
    expect_equal_after_a_crash(RANGE);
}

Test(stored_values, they_are_decompressed_for_a_receiver_without_compression)
{
    put_texts(&source, RANGE, 1, TRAINING);
    replica_crash(&target);
    replica_open(&target);
    copy(RANGE);
    cr_expect_eq(last_dictionary_of(&target, RANGE, 1), -1);
}

static void expect_fallback(int first_taken, int last_taken, int own_id)
{
    put_texts(&source, RANGE, 1, TRAINING);
    set_dictionaries(&target, first_taken, last_taken, bytes_of(text_of(1, 0).at, TEXT_SIZE / 2));
    copy(RANGE);
    cr_expect_eq(last_dictionary_of(&target, RANGE, 1), own_id);
}

Test(stored_values, a_receiver_without_a_free_id_compresses_them_anew)
{
    expect_fallback(0, 255, 255);
}

Test(stored_values, an_import_leaves_the_id_between_trained_and_imported_ones_free)
{
    expect_fallback(0, 254, 254);
}

Test(stored_values, imports_leave_ids_for_training)
{
    expect_fallback(65, 255, 0);
}

Test(stored_values, an_older_receiver_gets_plain_ones)
{
    put_texts(&source, RANGE, 1, TRAINING);
    open_transfer(RANGE, false);
    cr_assert_eq(run_transfer(), OK);
    cr_expect_eq(transfer.chunks[RANGE_CHUNK_STORED] + transfer.chunks[RANGE_CHUNK_DICTIONARY], 0);
    expect_equal_after_a_crash(RANGE);
}

Test(stored_values, the_receiver_compresses_those_of_a_sender_without_compression)
{
    replica_crash(&source);
    replica_open(&source);
    put_texts(&source, RANGE, 1, TRAINING);
    copy(RANGE);
    cr_expect_eq(last_dictionary_of(&target, RANGE, 1), 0);
}

Test(stored_values, one_whose_dictionary_is_lost_is_damage)
{
    put_texts(&source, RANGE, 1, TRAINING);
    set_dictionaries(&source, 0, 0, bytes_of(NULL, 0));
    for (int is_replaced = 0; is_replaced < 2; is_replaced++) {
        open_transfer(RANGE, true);
        cr_expect_eq(run_transfer(), ERR_CORRUPT);
        struct engine_stats stats;
        engine_stats(source.engine, &stats);
        cr_expect_eq(stats.damaged, 1);
        set_dictionaries(&source, 0, 0, text_of(2, 0));
    }
}

Test(stored_values, a_dictionary_outlasts_a_transaction_that_is_repeated)
{
    put_texts(&source, RANGE, 1, TRAINING);
    sim_kv_fail_commit(target.stores, "node", 1, ERR_AGAIN);
    copy(RANGE);
    cr_expect_eq(last_dictionary_of(&target, RANGE, 1), 255);
}

Test(stored_values, a_chunk_stays_small_when_it_is_decompressed)
{
    static const uint8_t zeros[60000];
    put_texts(&source, 1, 1, TRAINING);
    for (unsigned i = 0; i < TRAINING; i++)
        replica_put_value(&source, RANGE, key_of(0, i), bytes_of(zeros, sizeof zeros), 0);
    replica_checkpoint(&source);
    copy(RANGE);
    cr_expect_geq(transfer.chunks[RANGE_CHUNK_STORED], 3);
}

/* ---- malformed chunks ---- */

static uint8_t memory[SNAPSHOT_CHUNK_MAX];

static enum err add_dictionary(uint8_t id, struct bytes dictionary)
{
    struct range_chunk chunk;
    range_chunk_begin(&chunk, memory, sizeof memory);
    range_chunk_dictionary(&chunk, id, dictionary);
    return install_add(
        transfer.install, range_chunk_end(&chunk, transfer.range, RANGE_CHUNK_DICTIONARY));
}

static enum err add_values(uint8_t kind, struct bytes packed, unsigned count)
{
    struct range_chunk chunk;
    struct value value = {.bytes = packed, .version = 1, .is_compressed = true};
    range_chunk_begin(&chunk, memory, sizeof memory);
    for (unsigned i = 0; i < count; i++)
        cr_assert(range_chunk_add(&chunk, bytes_of_text(key_of(0, i)), &value));
    return install_add(transfer.install, range_chunk_end(&chunk, transfer.range, kind));
}

static void expect_refusal(enum err err, const char *what)
{
    cr_expect_eq(err, ERR_INVALID, "%s", what);
    cr_expect_eq(close_install(), ERR_INVALID, "%s", what);
}

Test(stored_values, a_malformed_dictionary_is_refused)
{
    static uint8_t bytes[COMPRESSION_DICTIONARY_SIZE + 1];
    open_install(RANGE);
    expect_refusal(add_dictionary(0, bytes_of(bytes, 0)), "empty");
    open_install(RANGE);
    expect_refusal(add_dictionary(0, bytes_of(bytes, sizeof bytes)), "too large");
    open_install(0);
    expect_refusal(add_dictionary(0, text_of(1, 0)), "range 0");
    open_install(RANGE);
    cr_assert_eq(add_dictionary(0, text_of(1, 0)), OK);
    expect_refusal(add_dictionary(0, text_of(2, 0)), "an id twice");
    open_install(RANGE);
    store_u32(bytes, ZSTD_MAGIC_DICTIONARY);
    expect_refusal(add_dictionary(0, bytes_of(bytes, 100)), "no tables behind its magic number");
}

/* Begins an install that has dictionary 7, and returns a header for it with a frame of zeros. */
static uint8_t *open_with_dictionary(void)
{
    static uint8_t packed[20];
    struct bytes dictionary = text_of(1, 0);
    open_install(RANGE);
    cr_assert_eq(add_dictionary(7, dictionary), OK);
    packed[0] = 7;
    store_u16(packed + 1, (uint16_t)crc32c(0, dictionary.at, dictionary.size));
    store_u16(packed + 3, UINT16_MAX);
    return packed;
}

Test(stored_values, a_malformed_value_is_refused)
{
    enum { SIZE = 20 };
    uint8_t *packed = open_with_dictionary();
    struct bytes value = bytes_of(packed, SIZE);
    expect_refusal(add_values(RANGE_CHUNK_ENTRIES, value, 1), "in a chunk of plain values");
    (void)open_with_dictionary();
    expect_refusal(add_values(RANGE_CHUNK_PART, value, 1), "in parts");
    open_with_dictionary()[0]++;
    expect_refusal(add_values(RANGE_CHUNK_STORED, value, 1), "its dictionary has not come");
    open_with_dictionary()[1]++;
    expect_refusal(add_values(RANGE_CHUNK_STORED, value, 1), "another tag");
    store_u16(open_with_dictionary() + 3, 0);
    expect_refusal(add_values(RANGE_CHUNK_STORED, value, 1), "larger than the plain one");
    (void)open_with_dictionary();
    expect_refusal(add_values(RANGE_CHUNK_STORED, value, 33), "over 2 MiB when decompressed");
    for (size_t size = 0; size <= 5; size++) {
        (void)open_with_dictionary();
        expect_refusal(add_values(RANGE_CHUNK_STORED, bytes_of(packed, size), 1), "no frame");
    }
}

Test(stored_values, a_malformed_frame_is_never_read_as_a_value)
{
    struct value value;
    cr_assert_eq(add_values(RANGE_CHUNK_STORED, bytes_of(open_with_dictionary(), 20), 1), OK);
    cr_assert_eq(close_install(), OK);
    cr_expect_eq(
        engine_get(target.engine, RANGE, bytes_of_text(key_of(0, 0)), &value), ERR_CORRUPT);
    engine_read_done(target.engine);

    replica_crash(&target);
    replica_open(&target);
    cr_assert_eq(add_values(RANGE_CHUNK_STORED, bytes_of(open_with_dictionary(), 20), 1), OK);
    cr_expect_eq(close_install(), ERR_CORRUPT, "a receiver that decompresses it");
}
