#include <stdlib.h>

#include "base/check.h"
#include "base/hash.h"
#include "cli/migration/load.h"
#include "commands/families.h"
#include "tests/fuzz/work_store.h"

/* Any bytes as an RDB file, as an append-only file, and as a piece of MIGRATION PIECE. What the readers find must not
 * depend on how the bytes arrive, and no piece may leave a broken collection. */

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

struct run {
    struct bytes rest;
    size_t step;
    uint64_t digest;
    struct work *work;
    struct collection *collection;
    void *spare;
};

static enum err read_some(void *ctx, void *at, size_t capacity, size_t *size_out)
{
    struct run *run = ctx;
    size_t most = run->step < capacity ? run->step : capacity;
    *size_out = run->rest.size < most ? run->rest.size : most;
    (void)bytes_put(at, bytes_take(&run->rest, *size_out));
    return OK;
}

static bool load_piece(struct run *run, struct bytes piece, bool is_first)
{
    struct rdb_payload payload;
    if (rdb_open_piece(piece, &payload) != OK) return false;
    if (is_first) {
        if (run->work != NULL) work_end(run->work, &run->spare);
        run->work = work_begin(0, &run->spare);
        run->collection = work_store_open(run->work, payload.type);
    }
    bool loaded = rdb_read_collection(run->work, &payload, run->collection) == OK;
    struct buffer out = {0};
    if (loaded && collection_exists(run->collection))
        (void)rdb_write_collection(&out, run->collection, 1 << 20);
    ASSERT(!loaded || work_error(run->work) != ERR_CORRUPT);
    buffer_deinit(&out);
    return loaded;
}

static bool visit(void *ctx, const struct rdb_item *item)
{
    struct run *run = ctx;
    ASSERT(item->kind == RDB_UNSUPPORTED || !item->has_key || item->key.size <= KEY_SIZE_MAX);
    run->digest = hash64(hash64(run->digest + item->kind, item->key), item->value);
    return item->kind != RDB_PIECE || load_piece(run, item->value, item->piece == 0);
}

static uint64_t digest_of(struct bytes bytes, size_t step)
{
    char detail[RDB_DETAIL_SIZE];
    struct run run = {.rest = bytes, .step = step};
    struct loader loader = {.name = "input", .skips = true, .databases = 16};
    struct replay replay = {.loader = &loader, .input = {.read = read_some, .ctx = &run}};
    (void)load_piece(&run, bytes, true);
    enum err err = rdb_is_file(bytes) ? rdb_read_file(&replay.input, visit, &run, detail) : OK;
    replay_begin(&replay, (struct stream_mark){0});
    while (err == OK)
        err = replay_next(&replay);
    replay_deinit(&replay);
    load_deinit(&loader);
    if (run.work != NULL) work_end(run.work, &run.spare);
    free(run.spare);
    return run.digest + loader.commands + (replay.complete << 32);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (command_find(bytes_of_text("set")) == NULL) commands_register();
    ASSERT(digest_of(bytes_of(data, size), SIZE_MAX) == digest_of(bytes_of(data, size), 7));
    return 0;
}
