#include <stdlib.h>

#include "base/check.h"
#include "base/codec.h"
#include "base/tentative_read.h"
#include "storage/engine/engine_internal.h"

/* Lookups during a read phase. The threads share the memtables and the row cache, which nothing changes meanwhile. Each
 * has its own snapshot of the store, and collects the rows that the loop adds to the cache afterwards. */

enum {
    ROWS_BYTES_MAX = 256 << 10, /* that one thread collects in one phase */
    ROW_VALUE_MAX = 64 << 10,
    WATCH_NS = 2000000, /* between two system calls that count a thread's page faults */
    RECENT_NS = 1000000000, /* after a longer gap, the count has faults from outside of phases */
};

struct phase_reader {
    struct kv_read *read;
    bool is_reading, has_waited;
    uint64_t watch_ns;
    struct buffer rows; /* each is a struct phase_row, the key and the value */
};

struct phase_row {
    struct value value; /* without bytes.at */
    uint32_t hash;
    uint16_t range, key_size;
};

enum err engine_phase_begin(struct engine *engine, uint32_t threads)
{
    const struct kv_ops *ops = engine->config.kv;
    ASSERT(threads <= READ_PHASE_THREADS_MAX && !in_read_phase());
    while (engine->phase_reader_count < threads) {
        struct phase_reader *reader = calloc(1, sizeof *reader);
        enum err err = reader != NULL ? ops->read_begin(engine->kv, &reader->read) : ERR_NOMEM;
        if (err != OK) {
            free(reader);
            return err;
        }
        ops->read_reset(reader->read);
        engine->phase_readers[engine->phase_reader_count++] = reader;
    }
    return OK;
}

void engine_phase_free(struct engine *engine)
{
    for (uint32_t i = 0; i < engine->phase_reader_count; i++) {
        engine->config.kv->read_end(engine->phase_readers[i]->read);
        buffer_deinit(&engine->phase_readers[i]->rows);
        free(engine->phase_readers[i]);
    }
}

/* ---- on a thread of the phase ---- */

static struct phase_reader *own_reader(const struct engine *engine)
{
    ASSERT(in_read_phase() && tentative_read.phase_thread <= engine->phase_reader_count);
    return engine->phase_readers[tentative_read.phase_thread - 1];
}

struct value_arena *engine_phase_values(struct engine *engine)
{
    return &engine->config.kv->decompressor(own_reader(engine)->read)->values;
}

enum err engine_phase_get(struct engine *engine, uint16_t range, struct bytes key,
    enum unpack unpacks, struct value *value_out)
{
    const struct kv_ops *ops = engine->config.kv;
    struct phase_reader *reader = own_reader(engine);
    if (!reader->is_reading) TRY(ops->read_renew(reader->read));
    reader->is_reading = true;
    ops->decompressor(reader->read)->unpacks = unpacks;
    return ops->get(reader->read, range, key, value_out);
}

void engine_phase_keep_row(struct engine *engine, uint32_t hash, uint16_t range, struct bytes key,
    const struct value *value)
{
    struct buffer *rows = &own_reader(engine)->rows;
    struct phase_row row = {
        .value = *value, .hash = hash, .range = range, .key_size = (uint16_t)key.size};
    if (value->bytes.at == NULL || value->bytes.size > ROW_VALUE_MAX || rows->size > ROWS_BYTES_MAX)
        return;
    codec_put_bytes(rows, bytes_of(&row, sizeof row));
    codec_put_bytes(rows, key);
    codec_put_bytes(rows, value->bytes);
}

void engine_phase_watch_faults(struct engine *engine, uint64_t now_ns)
{
    struct phase_reader *reader = own_reader(engine);
    if (!reader->is_reading || now_ns < reader->watch_ns) return;
    bool is_recent = now_ns - reader->watch_ns < RECENT_NS;
    reader->watch_ns = now_ns + WATCH_NS;
    reader->has_waited |= engine->config.kv->has_waited(reader->read) && is_recent;
}

/* ---- afterwards ---- */

static void cache_rows(struct engine *engine, struct bytes rest)
{
    while (rest.size > 0) {
        struct phase_row row;
        struct value cached;
        memcpy(&row, bytes_take(&rest, sizeof row).at, sizeof row);
        struct bytes key = bytes_take(&rest, row.key_size);
        row.value.bytes = bytes_take(&rest, row.value.bytes.size);
        /* several commands of the phase may have read it */
        if (!row_cache_get(&engine->cache, row.hash, row.range, key, &cached))
            row_cache_put(&engine->cache, row.hash, row.range, key, &row.value);
    }
}

bool engine_phase_reset(struct engine *engine)
{
    bool has_waited = false;
    ASSERT(!in_read_phase());
    for (uint32_t i = 0; i < engine->phase_reader_count; i++) {
        struct phase_reader *reader = engine->phase_readers[i];
        if (!reader->is_reading) continue;
        if (!reader->rows.failed) cache_rows(engine, buffer_view(&reader->rows));
        buffer_reset(&reader->rows, (size_t)2 * ROWS_BYTES_MAX);
        has_waited |= reader->has_waited;
        engine->config.kv->read_reset(reader->read);
        reader->is_reading = reader->has_waited = false;
    }
    return has_waited;
}
