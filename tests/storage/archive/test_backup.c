#define _GNU_SOURCE
#include <criterion/criterion.h>
#include <malloc.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/crc32c.h"
#include "base/prng.h"
#include "cluster/map/members.h"
#include "cluster/map/place.h"
#include "tests/storage/archive/taking.h"
#include "tests/storage/harness.h"
#include "tests/storage/replicated.h"

static const char cluster[] = "00112233445566778899aabbccddeeff";

struct scene {
    struct harness store;
    struct harness restored;
    char file[128];
    char target[128];
    char detail[512];
    struct buffer before, after;
    struct backup_info info;
};

static void scene_open(struct scene *scene, uint32_t ranges)
{
    *scene = (struct scene){0};
    harness_create(&scene->store, ranges);
    snprintf(scene->file, sizeof scene->file, "%s/backup", scene->store.root);
    snprintf(scene->target, sizeof scene->target, "%s/restored", scene->store.root);
}

static void scene_close(struct scene *scene)
{
    harness_close(&scene->restored, false);
    harness_destroy(&scene->store);
    buffer_deinit(&scene->before);
    buffer_deinit(&scene->after);
}

static void put_some(struct harness *store, struct prng *prng, int count)
{
    for (int i = 0; i < count; i++) {
        char key[32];
        uint8_t value[300];
        snprintf(key, sizeof key, "key-%03u", (unsigned)prng_below(prng, 400));
        size_t size = prng_below(prng, sizeof value);
        memset(value, (int)prng_below(prng, 256), size);
        uint16_t bucket = (uint16_t)prng_below(prng, 3);
        if (prng_chance(prng, 1, 5))
            harness_delete(store, bucket, key);
        else
            harness_put(store, bucket, key, bytes_of(value, size),
                prng_chance(prng, 1, 3) ? (int64_t)(2000000000000u + prng_below(prng, 1000)) : 0);
    }
}

/* Takes a backup into `file`. The state at its moment goes to `dump`; between() runs after that, and
 * again after every block. */
static void take_backup(struct harness *store, const char *file, struct buffer *dump,
    void (*between)(void *ctx, struct harness *store), void *ctx)
{
    struct taking taking;
    taking_begin(&taking, store->engine);
    taking_wait(&taking);
    if (between != NULL) between(ctx, store); /* what comes until the moment is in it */
    if (dump != NULL) harness_dump(store, dump);
    uint32_t ranges = store->folder.identity.ranges;
    cr_assert_eq(taking_fix(&taking, store->metas, ranges, store->applied), OK);
    /* what comes now must not be in the backup */
    harness_put(store, 0, "too late", bytes_of_text("x"), 0);
    if (between != NULL) between(ctx, store);
    enum err err;
    while ((err = taking_next(&taking)) != ERR_NOT_FOUND) {
        cr_assert_eq(err, OK, "%s", err_name(err));
        if (between != NULL) between(ctx, store);
    }
    harness_write_file(file, buffer_view(&taking.out));
    taking_end(&taking);
}

static void restore_and_compare(struct scene *scene)
{
    enum err err = backup_read(
        scene->file, NULL, scene->target, NULL, &scene->info, scene->detail, sizeof scene->detail);
    cr_assert_eq(err, OK, "%s", scene->detail);
    harness_open(&scene->restored, scene->target);
    harness_dump(&scene->restored, &scene->after);
    cr_assert_str_eq((char *)scene->after.at, (char *)scene->before.at);
}

static enum err verify_file(struct scene *scene)
{
    return backup_read(
        scene->file, NULL, NULL, NULL, &scene->info, scene->detail, sizeof scene->detail);
}

Test(backup, a_restored_store_equals_the_state_at_its_moment)
{
    struct scene scene;
    scene_open(&scene, 4);
    struct prng prng;
    prng_init(&prng, 1);
    put_some(&scene.store, &prng, 500);
    harness_checkpoint(&scene.store);
    put_some(&scene.store, &prng, 300);
    take_backup(&scene.store, scene.file, &scene.before, NULL, NULL);
    cr_assert_eq(verify_file(&scene), OK, "%s", scene.detail);
    cr_assert_str_eq(scene.info.cluster_id, cluster);
    cr_assert_str_eq(scene.info.name, "alpha");
    cr_assert_eq(scene.info.ranges, 4);
    cr_assert_gt(scene.info.entries, 0);
    restore_and_compare(&scene);
    cr_assert_gt(scene.after.size, 1000);
    scene_close(&scene);
}

static void disturb(void *ctx, struct harness *store)
{
    struct prng *prng = ctx;
    put_some(store, prng, 60);
    if (prng_chance(prng, 1, 3)) harness_clear(store, (uint16_t)prng_below(prng, 3));
    if (prng_chance(prng, 1, 2)) harness_checkpoint(store);
}

Test(backup, changes_while_the_image_is_read_stay_out_of_it)
{
    for (uint64_t seed = 1; seed <= 6; seed++) {
        struct scene scene;
        scene_open(&scene, 3);
        struct prng prng;
        prng_init(&prng, seed);
        /* Values that do not compress, so that the image has several blocks. */
        static uint8_t noise[32768];
        for (size_t i = 0; i < sizeof noise; i++)
            noise[i] = (uint8_t)prng_next(&prng);
        for (int i = 0; i < 80; i++) {
            char key[16];
            snprintf(key, sizeof key, "key-%03d", i * 5);
            harness_put(
                &scene.store, (uint16_t)(i % 3), key, bytes_of(noise, sizeof noise - (size_t)i), 0);
        }
        harness_checkpoint(&scene.store);
        take_backup(&scene.store, scene.file, &scene.before, disturb, &prng);
        cr_assert_eq(verify_file(&scene), OK, "%s", scene.detail);
        restore_and_compare(&scene);
        scene_close(&scene);
    }
}

Test(backup, an_empty_store_can_be_backed_up_and_restored)
{
    struct scene scene;
    scene_open(&scene, 2);
    take_backup(&scene.store, scene.file, &scene.before, NULL, NULL);
    restore_and_compare(&scene);
    scene_close(&scene);
}

/* Returns VALUE_SIZE_MAX bytes that cannot be compressed. */
static uint8_t *largest_value(void)
{
    uint8_t *value = malloc(VALUE_SIZE_MAX);
    struct prng prng;
    prng_init(&prng, 3);
    for (size_t i = 0; i < VALUE_SIZE_MAX; i += 8)
        store_u64(value + i, prng_next(&prng));
    return value;
}

Test(backup, the_largest_value_goes_through)
{
    struct scene scene;
    scene_open(&scene, 1);
    uint8_t *value = largest_value();
    harness_put(&scene.store, 0, "in the image", bytes_of(value, VALUE_SIZE_MAX), 0);
    harness_checkpoint(&scene.store);
    value[0]++;
    harness_put(&scene.store, 0, "in memory", bytes_of(value, VALUE_SIZE_MAX), 0);
    free(value);
    take_backup(&scene.store, scene.file, &scene.before, NULL, NULL);
    restore_and_compare(&scene);
    scene_close(&scene);
}

static size_t heap_bytes(void)
{
#ifdef __SANITIZE_ADDRESS__
    size_t __sanitizer_get_current_allocated_bytes(void);
    return __sanitizer_get_current_allocated_bytes();
#else
    struct mallinfo2 heap = mallinfo2();
    return heap.uordblks + heap.hblkhd;
#endif
}

Test(backup, a_large_value_is_held_once_while_its_block_is_sent)
{
    enum { VALUES = 3, SENDING_US = 300000 };
    struct scene scene;
    scene_open(&scene, 1);
    uint8_t *value = largest_value();
    for (int i = 0; i < VALUES; i++) {
        char key[] = {(char)('a' + i), '\0'};
        harness_put(&scene.store, 0, key, bytes_of(value, VALUE_SIZE_MAX), 0);
        harness_checkpoint(&scene.store);
    }
    free(value);
    struct taking taking;
    taking_begin(&taking, scene.store.engine);
    taking_wait(&taking);
    size_t before = heap_bytes();
    taking.background = true;
    cr_assert_eq(taking_fix(&taking, scene.store.metas, 1, scene.store.applied), OK);
    int blocks = 0;
    for (enum err err = OK; err != ERR_NOT_FOUND;) {
        struct buffer block = {0};
        err = backup_part_next(taking.part, &block);
        cr_assert(err == OK || err == ERR_AGAIN || err == ERR_NOT_FOUND, "%s", err_name(err));
        usleep(err == OK ? SENDING_US : 1000);
        if (err == OK) {
            cr_assert_lt(heap_bytes(), before + block.capacity + VALUE_SIZE_MAX / 2);
            blocks++;
        }
        buffer_deinit(&block);
    }
    cr_assert_eq(blocks, VALUES);
    taking_end(&taking);
    scene_close(&scene);
}

Test(backup, a_restored_store_starts_a_history_of_its_own)
{
    struct scene scene;
    scene_open(&scene, 4);
    struct prng prng;
    prng_init(&prng, 7);
    put_some(&scene.store, &prng, 100);
    take_backup(&scene.store, scene.file, &scene.before, NULL, NULL);
    restore_and_compare(&scene);
    const struct folder_identity *old = &scene.store.folder.identity;
    const struct folder_identity *new = &scene.restored.folder.identity;
    cr_assert_neq(memcmp(old->cluster_id, new->cluster_id, 16), 0);
    cr_assert_neq(memcmp(old->node_id, new->node_id, 16), 0);
    cr_assert_eq(new->restored_from[1], 0x11);
    cr_assert_eq(new->restored_lsn, scene.info.end_lsn);
    cr_assert_str_eq(new->name, "alpha");

    /* It takes writes with LSNs behind the backup's, and keeps them over a crash. */
    cr_assert_geq(scene.restored.applied, scene.info.end_lsn);
    harness_put(&scene.restored, 0, "new", bytes_of_text("value"), 0);
    harness_dump(&scene.restored, &scene.before);
    harness_close(&scene.restored, false);
    harness_open(&scene.restored, scene.target);
    harness_dump(&scene.restored, &scene.after);
    cr_assert_str_eq((char *)scene.after.at, (char *)scene.before.at);
    scene_close(&scene);
}

Test(backup, a_backup_of_a_restored_store_works)
{
    struct scene scene;
    scene_open(&scene, 4);
    struct prng prng;
    prng_init(&prng, 9);
    put_some(&scene.store, &prng, 100);
    take_backup(&scene.store, scene.file, &scene.before, NULL, NULL);
    restore_and_compare(&scene);
    put_some(&scene.restored, &prng, 100);
    take_backup(&scene.restored, scene.file, &scene.before, NULL, NULL);
    harness_close(&scene.restored, true);
    strcat(scene.target, "2");
    restore_and_compare(&scene);
    scene_close(&scene);
}

Test(backup, every_flipped_byte_and_every_cut_is_refused)
{
    struct scene scene;
    scene_open(&scene, 2);
    struct prng prng;
    prng_init(&prng, 5);
    uint8_t noise[700];
    for (size_t i = 0; i < sizeof noise; i++)
        noise[i] = (uint8_t)prng_next(&prng);
    put_some(&scene.store, &prng, 10);
    harness_put(&scene.store, 0, "noise", bytes_of(noise, sizeof noise), 0);
    harness_checkpoint(&scene.store);
    put_some(&scene.store, &prng, 10);
    harness_put(&scene.store, 0, "more noise", bytes_of(noise, sizeof noise), 0);
    take_backup(&scene.store, scene.file, NULL, NULL, NULL);
    cr_assert_eq(verify_file(&scene), OK, "%s", scene.detail);

    struct buffer whole = {0};
    harness_read_file(scene.file, &whole);
    cr_assert_gt(whole.size, 1000);
    for (size_t i = 0; i < whole.size; i++) {
        whole.at[i] ^= (uint8_t)(1 << i % 8);
        harness_write_file(scene.file, buffer_view(&whole));
        cr_assert_eq(verify_file(&scene), ERR_CORRUPT, "byte %zu", i);
        cr_assert_not_null(strstr(scene.detail, "backup"), "byte %zu: %s", i, scene.detail);
        whole.at[i] ^= (uint8_t)(1 << i % 8);
    }
    for (size_t i = 0; i < whole.size; i += 7) {
        harness_write_file(scene.file, bytes_of(whole.at, i));
        cr_assert_eq(verify_file(&scene), ERR_CORRUPT, "cut at %zu", i);
    }
    cr_assert_eq(buffer_append(&whole, "", 1), OK);
    harness_write_file(scene.file, buffer_view(&whole));
    cr_assert_eq(verify_file(&scene), ERR_CORRUPT, "a byte too many");
    buffer_deinit(&whole);
    scene_close(&scene);
}

Test(backup, blocks_of_another_backup_or_in_another_order_are_refused)
{
    uint8_t header[BACKUP_HEADER_SIZE], raw[64];
    struct backup_header fields = {.name = "a", .ranges = 1};
    backup_header_encode(header, &fields);
    struct backup_codec packer, unpacker;
    struct buffer blocks[3] = {0}, out = {0};
    packer = backup_codec_of(header);
    for (int i = 0; i < 3; i++) {
        memset(raw, i, sizeof raw);
        cr_assert_eq(
            backup_pack(&packer, BACKUP_ENTRIES, bytes_of(raw, sizeof raw), &blocks[i]), OK);
    }

    struct backup_block block;
    struct bytes stored;
    unpacker = backup_codec_of(header);
    for (int i = 0; i < 3; i++) {
        cr_assert_eq(backup_block_head(&unpacker, blocks[i].at, &block), OK);
        stored = bytes_of(blocks[i].at + BACKUP_BLOCK_HEAD_SIZE, block.stored_size);
        cr_assert_eq(backup_unpack(&unpacker, &block, stored, &out), OK);
        cr_assert_eq(out.size, sizeof raw);
        cr_assert_eq(out.at[63], i);
    }

    unpacker = backup_codec_of(header);
    cr_assert_eq(backup_block_head(&unpacker, blocks[1].at, &block), ERR_CORRUPT);

    fields.lsn = 1;
    backup_header_encode(header, &fields);
    unpacker = backup_codec_of(header);
    cr_assert_eq(backup_block_head(&unpacker, blocks[0].at, &block), OK);
    stored = bytes_of(blocks[0].at + BACKUP_BLOCK_HEAD_SIZE, block.stored_size);
    cr_assert_eq(backup_unpack(&unpacker, &block, stored, &out), ERR_CORRUPT);
    for (int i = 0; i < 3; i++)
        buffer_deinit(&blocks[i]);
    buffer_deinit(&out);
}

Test(backup, a_damaged_backup_restores_nothing_and_leaves_nothing)
{
    struct scene scene;
    scene_open(&scene, 2);
    struct prng prng;
    prng_init(&prng, 6);
    uint8_t noise[4000];
    for (size_t i = 0; i < sizeof noise; i++)
        noise[i] = (uint8_t)prng_next(&prng);
    harness_put(&scene.store, 0, "noise", bytes_of(noise, sizeof noise), 0);
    take_backup(&scene.store, scene.file, NULL, NULL, NULL);
    struct buffer whole = {0};
    harness_read_file(scene.file, &whole);
    whole.at[whole.size / 2] ^= 0x10;
    harness_write_file(scene.file, buffer_view(&whole));
    int before = harness_entries(scene.store.root);
    cr_assert_eq(backup_read(scene.file, NULL, scene.target, NULL, &scene.info, scene.detail,
                     sizeof scene.detail),
        ERR_CORRUPT);
    cr_assert_not_null(strstr(scene.detail, "block"), "%s", scene.detail);
    cr_assert_eq(harness_entries(scene.store.root), before);
    buffer_deinit(&whole);
    scene_close(&scene);
}

Test(backup, nothing_is_restored_over_data)
{
    struct scene scene;
    scene_open(&scene, 2);
    harness_put(&scene.store, 0, "a", bytes_of_text("b"), 0);
    take_backup(&scene.store, scene.file, &scene.before, NULL, NULL);
    char inside[160];
    cr_assert_eq(mkdir(scene.target, 0700), 0);
    snprintf(inside, sizeof inside, "%s/precious", scene.target);
    harness_write_file(inside, bytes_of_text("x"));
    cr_assert_eq(backup_read(scene.file, NULL, scene.target, NULL, &scene.info, scene.detail,
                     sizeof scene.detail),
        ERR_EXISTS);
    cr_assert_eq(access(inside, F_OK), 0);
    cr_assert_eq(harness_entries(scene.target), 1);
    cr_assert_eq(unlink(inside), 0);
    restore_and_compare(&scene); /* an empty one is taken */
    harness_close(&scene.restored, false);

    /* so is the root of a new file system, which another folder could not take the place of */
    char lost[4200];
    snprintf(scene.target, sizeof scene.target, "%s/mount", scene.store.root);
    snprintf(lost, sizeof lost, "%s/lost+found", scene.target);
    cr_assert_eq(mkdir(scene.target, 0755), 0);
    cr_assert_eq(mkdir(lost, 0700), 0);
    cr_assert_eq(chmod(scene.store.root, 0500), 0, "its owner may have no more than this folder");
    restore_and_compare(&scene);
    cr_assert_eq(chmod(scene.store.root, 0700), 0);
    cr_assert_eq(access(lost, F_OK), 0);
    scene_close(&scene);
}

Test(backup, a_dry_run_changes_nothing)
{
    struct scene scene;
    scene_open(&scene, 2);
    harness_put(&scene.store, 0, "a", bytes_of_text("b"), 0);
    take_backup(&scene.store, scene.file, NULL, NULL, NULL);
    int before = harness_entries(scene.store.root);
    cr_assert_eq(
        backup_read(scene.file, NULL, NULL, NULL, &scene.info, scene.detail, sizeof scene.detail),
        OK);
    cr_assert_eq(scene.info.entries, 1);
    cr_assert_eq(harness_entries(scene.store.root), before);
    scene_close(&scene);
}

Test(backup, what_is_no_backup_is_refused_with_a_sentence)
{
    struct scene scene;
    scene_open(&scene, 1);
    cr_assert_neq(verify_file(&scene), OK);
    cr_assert_not_null(strstr(scene.detail, "cannot be opened"));
    harness_write_file(scene.file, bytes_of_text("hello"));
    cr_assert_eq(verify_file(&scene), ERR_CORRUPT);
    cr_assert_not_null(strstr(scene.detail, "too short"));
    cr_assert_eq(backup_read(scene.store.root, NULL, NULL, NULL, &scene.info, scene.detail,
                     sizeof scene.detail),
        ERR_INVALID);
    scene_close(&scene);
}

Test(backup, entries_and_ranges_survive_encoding)
{
    struct buffer raw = {0};
    uint8_t key[2 + KEY_SIZE_MAX];
    memset(key, 'k', sizeof key);
    struct backup_entry entries[] = {
        {.range = 0, .key = bytes_of(key, 2), .value = {.version = 1}},
        {.range = 3,
            .key = bytes_of(key, sizeof key),
            .value = {.bytes = bytes_of_text("v"),
                .version = (UINT64_C(1) << 48) - 1,
                .expires_ms = INT64_MAX,
                .flags = 255}},
    };
    for (int i = 0; i < 2; i++)
        cr_assert_eq(backup_entry_append(&raw, &entries[i]), OK);
    struct bytes rest = buffer_view(&raw);
    struct backup_entry entry;
    for (int i = 0; i < 2; i++) {
        cr_assert_eq(backup_entry_next(&rest, 3, &entry), OK);
        cr_assert_eq(entry.range, entries[i].range);
        cr_assert(bytes_equal(entry.key, entries[i].key));
        cr_assert(bytes_equal(entry.value.bytes, entries[i].value.bytes));
        cr_assert_eq(entry.value.version, entries[i].value.version);
        cr_assert_eq(entry.value.expires_ms, entries[i].value.expires_ms);
        cr_assert_eq(entry.value.flags, entries[i].value.flags);
    }
    cr_assert_eq(backup_entry_next(&rest, 3, &entry), ERR_NOT_FOUND);
    /* a range that does not exist, and every cut */
    rest = buffer_view(&raw);
    cr_assert_eq(backup_entry_next(&rest, 2, &entry), OK);
    cr_assert_eq(backup_entry_next(&rest, 2, &entry), ERR_CORRUPT);
    for (size_t i = 1; i < 18; i++) {
        rest = bytes_of(raw.at, i);
        cr_assert_eq(backup_entry_next(&rest, 3, &entry), ERR_CORRUPT);
    }
    buffer_reset(&raw, SIZE_MAX);
    struct backup_range range = {.index = BACKUP_LSN_END - 1,
                            .term = 5,
                            .hash = UINT64_MAX,
                            .wall_ms = -1,
                            .entries = 7,
                            .node = "n1"},
                        same;
    cr_assert_eq(backup_range_append(&raw, &range), OK);
    rest = buffer_view(&raw);
    cr_assert_eq(backup_range_next(&rest, BACKUP_FORMAT, &same), OK);
    cr_assert_eq(memcmp(&same, &range, sizeof same), 0);
    cr_assert_eq(backup_range_next(&rest, BACKUP_FORMAT, &same), ERR_NOT_FOUND);
    rest = bytes_of(raw.at, BACKUP_RANGE_SIZE - 1);
    cr_assert_eq(backup_range_next(&rest, BACKUP_FORMAT, &same), ERR_CORRUPT);
    buffer_deinit(&raw);
}

Test(backup, another_format_is_refused_as_such)
{
    for (uint32_t format = BACKUP_FORMAT_LEAST - 1; format <= BACKUP_FORMAT + 1;
        format += BACKUP_FORMAT) {
        struct scene scene;
        scene_open(&scene, 1);
        uint8_t header[BACKUP_HEADER_SIZE];
        struct backup_header fields = {.name = "a", .ranges = 1};
        backup_header_encode(header, &fields);
        store_u32(header + 8, format);
        store_u32(header + 252, crc32c(0, header, 252));
        harness_write_file(scene.file, bytes_of(header, sizeof header));
        cr_assert_eq(verify_file(&scene), ERR_MISMATCH);
        const char *word = format < BACKUP_FORMAT ? "pre-release" : "newer version";
        cr_assert_not_null(strstr(scene.detail, word), "%s", scene.detail);
        scene_close(&scene);
    }
}

/* ---- of a replicated node ---- */

static enum err replica_backup(struct replica *replica, const char *file)
{
    struct taking taking;
    struct range_meta metas[REPLICA_RANGES + 1];
    taking_begin(&taking, replica->engine);
    while (!taking_is_ready(&taking)) {
        engine_checkpoint_step(replica->engine);
        replica_poll(replica);
    }
    for (int i = 0; i <= REPLICA_RANGES; i++)
        metas[i] = replica->ranges[i].meta;
    enum err err = taking_fix(&taking, metas, REPLICA_RANGES, replica->seen);
    replica_put(replica, 1, "too late", "x");
    while (err == OK)
        err = taking_next(&taking);
    if (err == ERR_NOT_FOUND) harness_write_file(file, buffer_view(&taking.out));
    taking_end(&taking);
    return err;
}

Test(backup, a_replicated_node_comes_back_as_a_genesis_with_its_indexes)
{
    struct scene scene;
    scene_open(&scene, 1);
    struct replica source = {0}, restored = {0};
    replica_create(&source);
    for (int i = 0; i < 300; i++) {
        char key[16];
        snprintf(key, sizeof key, "key-%03d", i);
        replica_put(&source, (uint16_t)(1 + i % 2), key, "value");
    }
    replica_put(&source, 0, "bucket/users", "7");
    replica_put(&source, 0, "member/3", "elsewhere");
    replica_put(&source, 0, "dropped/17", "long ago");
    replica_put_value(&source, 1, "expires", bytes_of_text("x"), 5000);
    source.ranges[1].meta.hard_term = 8;
    source.ranges[1].meta.vote = 2;
    source.ranges[1].meta.config_size = 4;
    struct range_meta metas[] = {
        source.ranges[0].meta, source.ranges[1].meta, source.ranges[2].meta};
    uint64_t hashes[] = {0, replica_hash(&source, 1), replica_hash(&source, 2)};
    cr_assert_eq(replica_backup(&source, scene.file), ERR_NOT_FOUND);
    cr_assert_eq(backup_read(scene.file, NULL, scene.target, NULL, &scene.info, scene.detail,
                     sizeof scene.detail),
        OK, "%s", scene.detail);

    struct folder folder;
    struct folder_identity wanted = {.ranges = 1};
    cr_assert_eq(
        folder_open(scene.target, true, &wanted, &folder, scene.detail, sizeof scene.detail), OK);
    cr_assert_eq(folder.identity.ranges, REPLICA_RANGES);
    restored.kv = &kv_lmdb;
    restored.kv_folder = folder.db;
    memcpy(restored.store_id, folder.identity.node_id, 16);
    replica_create(&restored);
    for (uint16_t range = 0; range <= 2; range++) {
        const struct range_meta *meta = &restored.ranges[range].meta;
        cr_assert(restored.ranges[range].known);
        cr_assert_eq(meta->flags, RANGE_META_GENESIS);
        cr_assert_eq(meta->index, metas[range].index);
        cr_assert_eq(meta->hash, metas[range].hash);
        cr_assert_eq(meta->hard_term, metas[range].term, "the term of its last entry");
        cr_assert_eq(meta->vote, 0);
        cr_assert_eq(meta->config_size, 0);
        cr_assert_eq(meta->time_ms, scene.info.time_ms, "the time goes on");
        if (range > 0) cr_assert_eq(replica_hash(&restored, range), hashes[range]);
    }
    cr_assert(restored.ranges[3].known, "a range without data, too");
    replica_expect(&restored, 0, "bucket/users", "7");
    replica_expect(&restored, 0, "member/3", NULL);
    replica_expect(&restored, 0, "dropped/17", "long ago");
    cr_assert_eq(scene.info.keys, 300, "not the expired one, nor what the system has");
    replica_put(&restored, 1, "goes on", "from there");
    replica_checkpoint(&restored);
    replica_check_store(&restored);
    replica_destroy(&restored);
    folder_close(&folder);
    replica_destroy(&source);
    scene_close(&scene);
}

static void nothing(void *ctx, enum err err)
{
    (void)ctx, (void)err;
}

Test(backup, no_backup_is_taken_of_half_a_snapshot)
{
    struct scene scene;
    scene_open(&scene, 1);
    struct replica source = {0};
    replica_create(&source);
    replica_put(&source, 1, "a", "1");
    replica_checkpoint(&source);
    struct install *install;
    cr_assert_eq(
        install_begin(source.engine, 2, &source.ranges[2].meta, nothing, NULL, &install), OK);
    cr_assert_eq(replica_backup(&source, scene.file), ERR_CLOSED);
    install_close(install);
    replica_destroy(&source);
    scene_close(&scene);
}

Test(backup, a_backup_that_is_given_up_leaves_nothing_waiting)
{
    struct scene scene;
    scene_open(&scene, 1);
    harness_put(&scene.store, 0, "a", bytes_of_text("1"), 0);
    struct taking taking;
    taking_begin(&taking, scene.store.engine);
    struct image *second;
    cr_assert_eq(image_open(scene.store.engine, &second), ERR_BUSY);
    taking_end(&taking);
    harness_checkpoint(&scene.store);
    harness_put(&scene.store, 0, "b", bytes_of_text("1"), 0);
    take_backup(&scene.store, scene.file, &scene.before, NULL, NULL);
    restore_and_compare(&scene);
    scene_close(&scene);
}

/* ---- files that are made by hand ---- */

struct made {
    struct backup_writer writer;
    struct buffer out;
};

static void made_begin(struct made *made)
{
    struct backup_header header = {.name = "a", .ranges = 2};
    struct backup_range ranges[3] = {{.node = "a"}, {.node = "a"}, {.node = "b"}};
    *made = (struct made){0};
    cr_assert_eq(backup_writer_begin(&made->writer, &header, ranges, &made->out), OK);
}

static void made_add_entry(struct made *made, const struct backup_entry *entry)
{
    struct buffer raw = {0}, block = {0};
    cr_assert_eq(backup_entry_append(&raw, entry), OK);
    cr_assert_eq(backup_pack_unplaced(BACKUP_ENTRIES, 1, buffer_view(&raw), &block), OK);
    backup_writer_add(&made->writer, block.at, block.size);
    cr_assert_eq(buffer_append(&made->out, block.at, block.size), OK);
    buffer_deinit(&raw);
    buffer_deinit(&block);
}

/* A block with one entry: "1b" is key b of range 1. */
static void made_add(struct made *made, const char *what)
{
    uint8_t key[3] = {0, 0, (uint8_t)what[1]};
    made_add_entry(
        made, &(struct backup_entry){.range = (uint16_t)(what[0] - '0'), .key = bytes_of(key, 3)});
}

static void made_end(struct made *made, const char *file)
{
    harness_write_file(file, buffer_view(&made->out));
    buffer_deinit(&made->out);
}

Test(backup, ranges_may_alternate_but_each_is_in_order)
{
    static const struct {
        const char *blocks[5];
        enum err err;
    } cases[] = {
        {{"1a", "2a", "1b", "2b", "0a"}, OK},
        {{"2b", "1a"}, OK},
        {{"1a", "2a", "1a"}, ERR_CORRUPT},
        {{"1b", "2a", "1a"}, ERR_CORRUPT},
    };
    struct scene scene;
    scene_open(&scene, 1);
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        struct made made;
        made_begin(&made);
        for (int k = 0; k < 5 && cases[i].blocks[k] != NULL; k++)
            made_add(&made, cases[i].blocks[k]);
        cr_assert_eq(backup_writer_end(&made.writer, &made.out), OK);
        made_end(&made, scene.file);
        cr_assert_eq(verify_file(&scene), cases[i].err, "case %zu: %s", i, scene.detail);
        if (cases[i].err == OK) cr_assert_eq(scene.info.nodes, 2);
    }
    scene_close(&scene);
}

/* `states`: of the old cluster's members. */
static bool gets_marks(const char *states)
{
    struct scene scene;
    struct made made;
    struct value marks;
    uint8_t key[] = "\0\1node/0";
    scene_open(&scene, 1);
    made_begin(&made);
    for (const char *state = states; *state != '\0'; state++) {
        uint8_t record[MEMBERS_VALUE_MAX];
        struct member member = {
            .number = 1, .state = (uint8_t)(*state - '0'), .weight = PLACE_WEIGHT_ONE, .name = "n"};
        key[sizeof key - 2]++;
        made_add_entry(&made,
            &(struct backup_entry){.key = bytes_of(key, sizeof key - 1),
                .value.bytes = bytes_of(record, member_encode(&member, record))});
    }
    cr_assert_eq(backup_writer_end(&made.writer, &made.out), OK);
    made_end(&made, scene.file);
    cr_assert_eq(backup_read(scene.file, NULL, scene.target, NULL, &scene.info, scene.detail,
                     sizeof scene.detail),
        OK);
    harness_open(&scene.restored, scene.target);
    bool found = engine_get(scene.restored.engine, 0, bytes_of("\0\0marked", 8), &marks) == OK;
    scene_close(&scene);
    return found;
}

Test(backup, only_a_cluster_without_marks_gets_empty_ones)
{
    cr_assert(gets_marks("22"));
    cr_assert_not(gets_marks("125"), "one node has not started, and one is removed");
}

Test(backup, one_that_was_given_up_says_why)
{
    struct scene scene;
    scene_open(&scene, 1);
    struct made made;
    made_begin(&made);
    made_add(&made, "1a");
    cr_assert_eq(backup_writer_give_up(&made.writer, "node b was lost", &made.out), OK);
    struct backup_check check = {0};
    cr_assert_eq(backup_check_take(&check, buffer_view(&made.out)), ERR_CLOSED);
    cr_assert_str_eq(check.detail, "node b was lost");
    cr_assert_not(check.complete);
    backup_check_deinit(&check);
    made_end(&made, scene.file);
    cr_assert_eq(verify_file(&scene), ERR_CORRUPT);
    cr_assert_not_null(strstr(scene.detail, "node b was lost"), "%s", scene.detail);
    scene_close(&scene);
}

/* The whole file in pieces of `step` bytes. */
static bool passes(struct bytes file, size_t step)
{
    struct backup_check check = {0};
    enum err err = OK;
    for (size_t i = 0; err == OK && i < file.size; i += step)
        err = backup_check_take(
            &check, bytes_of(file.at + i, file.size - i < step ? file.size - i : step));
    bool complete = err == OK && check.complete;
    backup_check_deinit(&check);
    return complete;
}

Test(backup, what_passes_by_is_checked_byte_by_byte)
{
    struct made made;
    made_begin(&made);
    made_add(&made, "1a");
    made_add(&made, "2a");
    cr_assert_eq(backup_writer_end(&made.writer, &made.out), OK);
    struct bytes file = buffer_view(&made.out);
    for (size_t step = 1; step <= file.size; step++)
        cr_assert(passes(file, step), "step %zu", step);
    for (size_t i = 0; i < file.size; i++) {
        cr_assert_not(passes(bytes_of(file.at, i), 7), "cut at %zu", i);
        made.out.at[i] ^= (uint8_t)(1 << i % 8);
        cr_assert_not(passes(file, 7), "byte %zu", i);
        made.out.at[i] ^= (uint8_t)(1 << i % 8);
    }
    cr_assert_eq(buffer_append(&made.out, "", 1), OK);
    cr_assert_not(passes(buffer_view(&made.out), 7), "a byte too many");
    buffer_deinit(&made.out);
}

Test(backup, format_2_is_still_restored)
{
    struct scene scene;
    scene_open(&scene, 1);
    struct bytes old = bytes_of_text(GOLDEN "/format2.backup");
    snprintf(scene.file, sizeof scene.file, "%.*s", (int)old.size, (const char *)old.at);
    cr_assert_eq(backup_read(scene.file, NULL, scene.target, NULL, &scene.info, scene.detail,
                     sizeof scene.detail),
        OK, "%s", scene.detail);
    cr_assert_eq(scene.info.entries, 47);
    cr_assert_eq(scene.info.nodes, 1);
    harness_open(&scene.restored, scene.target);
    harness_dump(&scene.restored, &scene.after);
    cr_assert_not_null(strstr((char *)scene.after.at, "key:39"));
    scene_close(&scene);
}
