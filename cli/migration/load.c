#include "cli/migration/load.h"

#include <stdlib.h>

#include "base/codec.h"
#include "base/hash.h"
#include "base/text.h"
#include "cluster/map/map.h"

bool load_reject(struct loader *loader, const char *format, ...)
{
    char what[1024];
    TEXT_FORMAT(what, sizeof what, format);
    if (!loader->lists && !loader->skips) {
        return cli_complain(
            "%s: %s; remove that at the source, or leave it out with --skip-unsupported",
            loader->name, what);
    }
    loader->unsupported++;
    if (loader->lists) fprintf(output_json() ? stderr : stdout, "does not fit: %s\n", what);
    if (loader->target == NULL) return true;
    fprintf(stderr, "skipped: %s\n", what);
    loader->target->state.has_skipped = true;
    return true;
}

enum err load_damaged(struct loader *loader, const char *how)
{
    loader->is_damaged = true;
    cli_complain(
        "%s is damaged: %s; copy it again, or have the source save a new one", loader->name, how);
    return ERR_CLOSED;
}

bool load_use(struct loader *loader, uint64_t bucket)
{
    if (bucket < DATABASES_MAX) bucket_set_add(&loader->buckets, (uint16_t)bucket);
    return loader->target == NULL || loader->prepare(loader, bucket);
}

static void take_field(struct loader *loader, const struct rdb_item *item)
{
    bool is_aof = bytes_is_word(item->key, "aof-preamble") || bytes_is_word(item->key, "aof-base");
    if (is_aof && bytes_is_word(item->value, "1") && bucket_set_is_empty(&loader->buckets))
        loader->keeps_expired = true;
    if (bytes_is_word(item->key, "slot-info")) loader->has_slot_marks = true; /* of Valkey */
    if (bytes_is_word(item->key, "repl-stream-db"))
        (void)bytes_decimal(item->value, UINT32_MAX, &loader->stream_database);
}

/* SETBIT can make a string larger than one argument. The expiry comes last, so that no piece begins a new key. */
static bool send_in_pieces(struct loader *loader, const struct rdb_item *item, struct bytes expiry)
{
    enum { PIECE_SIZE = 4 << 20 };
    struct bytes set[] = {bytes_of_text("SET"), item->key, bytes_of("", 0)};
    bool sent = target_add(loader->target, item->database, 3, set);
    for (size_t at = 0; at < item->value.size && sent; at += PIECE_SIZE) {
        size_t left = item->value.size - at;
        struct figure offset = figure_of(at);
        struct bytes write[] = {bytes_of_text("SETRANGE"), item->key, bytes_of_text(offset.text),
            bytes_of(item->value.at + at, left < PIECE_SIZE ? left : PIECE_SIZE)};
        sent = target_add(loader->target, item->database, 4, write);
    }
    struct bytes expire[] = {bytes_of_text("PEXPIREAT"), item->key, expiry};
    return sent && (item->expires_ms == 0 || target_add(loader->target, item->database, 3, expire));
}

static bool send_key(struct loader *loader, const struct rdb_item *item)
{
    struct figure expiry = figure_of((uint64_t)item->expires_ms);
    if (item->kind == RDB_STRING && item->value.size > load_value_max(loader))
        return send_in_pieces(loader, item, bytes_of_text(expiry.text));
    if (item->kind == RDB_STRING) {
        struct bytes set[] = {bytes_of_text("SET"), item->key, item->value, bytes_of_text("PXAT"),
            bytes_of_text(expiry.text)};
        return target_add(loader->target, item->database, item->expires_ms != 0 ? 5 : 3, set);
    }
    if (item->piece == 0) loader->token = ++loader->target->next_stamp;
    struct figure number = figure_of(item->piece);
    struct bytes piece[] = {bytes_of_text("MIGRATION"), bytes_of_text("PIECE"), item->key,
        bytes_of(&loader->token, sizeof loader->token), bytes_of_text(number.text), item->value,
        bytes_of_text(expiry.text)};
    return target_add(loader->target, item->database, item->is_last ? 7 : 6, piece);
}

/* Small keys wait in a bin for their slot, and the bins are sent in turn. So a node fills one range at a time, which
 * keeps its index in the CPU's cache, and strings share an MSET. */
enum { BINNED_VALUE_MAX = 1 << 10, BIN_MAX = 64 << 10, BINS_MAX = 64 << 20, MSET_KEYS = 64 };

struct bins {
    uint64_t database;
    size_t memory, next;
    struct buffer of[MAP_SLOTS];
};

static bool send_bin(struct loader *loader, struct buffer *bin)
{
    struct rdb_item item = {.database = loader->bins->database, .is_last = true};
    struct codec_reader in = {.rest = buffer_view(bin)};
    struct bytes mset[1 + 2 * MSET_KEYS];
    bool sent = !bin->failed || cli_complain("out of memory");
    mset[0] = bytes_of_text("MSET");
    for (size_t count = 1; in.rest.size > 0 && sent;) {
        item.kind = codec_get_u8(&in);
        item.expires_ms = (int64_t)codec_get_u64(&in);
        mset[count] = item.key = codec_get_text(&in);
        mset[count + 1] = item.value = codec_get_text(&in);
        if (item.kind == RDB_STRING && item.expires_ms == 0) {
            count += 2;
        } else {
            sent = send_key(loader, &item);
        }
        if (sent && count > 1 && (count == sizeof mset / sizeof *mset || in.rest.size == 0)) {
            sent = target_add(loader->target, item.database, count, mset);
            count = 1;
        }
    }
    loader->bins->memory -= bin->capacity;
    buffer_deinit(bin);
    return sent;
}

/* Sends bins until the rest take at most `memory` bytes. */
static bool send_bins(struct loader *loader, size_t memory)
{
    struct bins *bins = loader->bins;
    while (bins->memory > memory) {
        if (!send_bin(loader, &bins->of[bins->next++ % MAP_SLOTS])) return false;
    }
    return true;
}

static bool add_key(struct loader *loader, const struct rdb_item *item)
{
    struct bins *bins = loader->bins;
    if (item->piece > 0 || !item->is_last || item->value.size > BINNED_VALUE_MAX)
        return send_key(loader, item);
    if (!send_bins(loader, item->database == bins->database ? BINS_MAX : 0)) return false;
    struct buffer *bin = &bins->of[map_slot(item->key)];
    bins->database = item->database;
    bins->memory -= bin->capacity;
    codec_put_u8(bin, (uint8_t)item->kind);
    codec_put_u64(bin, (uint64_t)item->expires_ms);
    codec_put_text(bin, item->key);
    codec_put_text(bin, item->value);
    bins->memory += bin->capacity;
    return (bin->size < BIN_MAX && !bin->failed) || send_bin(loader, bin);
}

static bool take_key(struct loader *loader, const struct rdb_item *item)
{
    if (item->expires_ms != 0 && item->expires_ms <= loader->began_ms && !loader->keeps_expired) {
        loader->expired += item->is_last;
        return true;
    }
    if (item->kind == RDB_UNSUPPORTED || item->database >= loader->databases) {
        struct bytes why =
            item->kind == RDB_UNSUPPORTED ? item->value : bytes_of_text(FEWER_DATABASES_TEXT);
        if (!item->is_last) return true;
        loader->skipped_others += !loader->keeps_expired;
        return load_reject(loader, "key %s in database %llu: %.*s", key_name_of(item->key).text,
                   (unsigned long long)item->database, (int)why.size, why.at) &&
            (!loader->keeps_expired || key_set_add(&loader->skipped, item->database, item->key));
    }
    if (!count_key(loader, item)) return false;
    if (loader->target == NULL) {
        uint16_t slot = map_slot(item->key);
        loader->slots[slot / 64] |= UINT64_C(1) << slot % 64;
    }
    return load_use(loader, item->database) && (loader->target == NULL || add_key(loader, item));
}

static bool take_item(void *ctx, const struct rdb_item *item)
{
    struct loader *loader = ctx;
    if (bucket_set_is_empty(&loader->buckets) && loader->libraries.table.count == 0 &&
        loader->expired == 0)
        loader->fingerprint = hash64(hash64(loader->fingerprint, item->key), item->value);
    if (item->begins_slot) loader->has_slot_marks = true;
    if (item->is_index) return indexes_load(loader, item);
    if (item->has_key) return take_key(loader, item);
    if (item->kind == RDB_UNSUPPORTED) {
        loader->skipped_others++;
        return load_reject(
            loader, "a record without a key: %.*s", (int)item->value.size, item->value.at);
    }
    if (item->kind == RDB_FIELD) {
        take_field(loader, item);
        return true;
    }
    struct bytes load[] = {
        bytes_of_text("FUNCTION"), bytes_of_text("LOAD"), bytes_of_text("REPLACE"), item->value};
    return libraries_add(loader, item->value) && load_use(loader, DATABASES_MAX) &&
        (loader->target == NULL || target_add(loader->target, 0, 4, load));
}

enum err load_rdb(struct loader *loader, struct rdb_input *input)
{
    char detail[RDB_DETAIL_SIZE];
    loader->began_ms = cli_wall_ms();
    loader->stream_database = 0;
    if ((loader->bins = calloc(1, sizeof *loader->bins)) == NULL) return ERR_NOMEM;
    input->value_max = load_value_max(loader);
    enum err err = rdb_read_file(input, take_item, loader, detail);
    if (err == OK && !send_bins(loader, 0)) err = ERR_CLOSED;
    for (size_t i = 0; i < MAP_SLOTS && loader->bins->memory > 0; i++)
        buffer_deinit(&loader->bins->of[i]);
    free(loader->bins);
    if (err == ERR_CORRUPT) return load_damaged(loader, detail);
    if (err == ERR_TRUNCATED) return load_damaged(loader, "it is cut off before its end");
    if (err != ERR_UNSUPPORTED) return err;
    cli_complain("%s cannot be read: %s; use a newer Duramen, or import an append-only file that "
                 "was rewritten with aof-use-rdb-preamble no",
        loader->name, detail);
    return ERR_CLOSED;
}

/* An RDB file of Redis 7.0 does not say that it is a shard. But a shard's keys use many hash slots, and still leave a
 * long run of slots empty. */
bool load_is_of_shard(const struct loader *loader)
{
    enum { USED_LEAST = 64, EMPTY_LEAST = MAP_SLOTS / 4 };
    int used = 0, empty = 0;
    for (size_t i = 0; i < MAP_SLOTS / 64; i++) {
        used += __builtin_popcountll(loader->slots[i]);
        if (empty < EMPTY_LEAST) empty = loader->slots[i] == 0 ? empty + 64 : 0;
    }
    return loader->has_slot_marks || (used >= USED_LEAST && empty >= EMPTY_LEAST);
}

void load_deinit(struct loader *loader)
{
    key_set_clear(&loader->skipped);
    key_set_clear(&loader->libraries);
    for (size_t i = 0; i < DATABASES_MAX; i++) {
        free(loader->counts[i].expiring);
        loader->counts[i] = (struct database_counts){0};
    }
}
