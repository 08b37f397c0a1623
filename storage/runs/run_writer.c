#include "storage/runs/run_writer.h"

#include <stdlib.h>

#include "base/codec.h"
#include "storage/kv/marker.h"

enum { KEYS_PER_FILTER_LINE = 32 }; /* 16 bits for each: one search in a thousand is in vain */

void run_writer_deinit(struct run_writer *writer)
{
    free(writer->hashes.at);
    buffer_deinit(&writer->places);
    buffer_deinit(&writer->bounds);
    buffer_deinit(&writer->keys);
    buffer_deinit(&writer->values);
    buffer_deinit(&writer->block);
    *writer = (struct run_writer){0};
}

void run_writer_begin(struct run_writer *writer, const struct kv_ops *ops, uint32_t page_bytes,
    const struct run_info *info)
{
    ASSERT(info->id != 0 && info->entries == 0 && page_bytes > KV_BLOCK_FRONT);
    run_writer_deinit(writer);
    writer->ops = ops;
    writer->page_bytes = page_bytes;
    writer->now.info = *info;
}

static size_t block_size(const struct run_writer *writer)
{
    return (size_t)RUN_PAGES_PER_BLOCK * writer->page_bytes - KV_BLOCK_FRONT;
}

static enum err end_block(struct run_writer *writer, struct kv_write *write)
{
    if (writer->block.size == 0) return OK;
    ASSERT(writer->now.blocks < run_index_block(0));
    uint64_t number = run_block(writer->now.info.id, writer->now.blocks++);
    TRY(writer->ops->block_put(write, number, buffer_view(&writer->block)));
    buffer_reset(&writer->block, 2 * block_size(writer));
    return OK;
}

/* Each page begins at the same offset in a page of the file, so that it lies in one unless it is larger. */
static enum err end_page(struct run_writer *writer, struct kv_write *write)
{
    struct run_info *info = &writer->now.info;
    struct buffer *block = &writer->block;
    if (writer->keys.size == 0) return OK;
    size_t size = RUN_PAGE_FRONT + writer->keys.size + writer->values.size;
    if (round_up(block->size, writer->page_bytes) + size > block_size(writer))
        TRY(end_block(writer, write));
    size_t offset = round_up(block->size, writer->page_bytes), padding = offset - block->size;
    uint8_t *at = buffer_reserve(block, padding + size);
    if (at == NULL) return ERR_NOMEM;
    memset(at, 0, padding);
    buffer_wrote(block, padding);
    codec_put_u32(block, run_page_checksum(info->id, info->pages, buffer_view(&writer->keys)));
    codec_put_u16(block, (uint16_t)writer->keys.size);
    codec_put_bytes(block, buffer_view(&writer->keys));
    codec_put_bytes(block, buffer_view(&writer->values));
    codec_put_u32(&writer->places, writer->now.blocks);
    codec_put_u32(&writer->places, (uint32_t)offset);
    codec_put_u32(&writer->places, (uint32_t)size);
    codec_put_u32(&writer->places, info->bound_bytes);
    info->pages++;
    info->bytes += padding + size;
    writer->keys.size = writer->values.size = 0;
    return writer->places.failed ? ERR_NOMEM : OK;
}

/* A page's lower bound is the shortest prefix of its first key that is above the key before. */
static enum err add_bound(struct run_writer *writer, struct bytes key)
{
    struct run_written *now = &writer->now;
    size_t shared = 0;
    while (shared < now->last_size && now->last[shared] == key.at[shared])
        shared++;
    ASSERT(writer->bounds.size + shared < UINT32_MAX);
    TRY(buffer_append(&writer->bounds, key.at, shared + 1));
    now->info.bound_bytes = (uint32_t)writer->bounds.size;
    return OK;
}

static enum err add_hashes(struct run_writer *writer, struct bytes key, const struct value *value)
{
    if (!ARRAY_ROOM(&writer->hashes, 2)) return ERR_NOMEM;
    writer->hashes.at[writer->hashes.count++] = run_hash(key);
    if (value != NULL && marker_is_needed(key, value->flags)) {
        writer->hashes.at[writer->hashes.count++] = run_marker_hash(key);
        writer->now.info.has_markers = true;
    }
    writer->now.hashes = writer->hashes.count;
    return OK;
}

enum err run_writer_add(
    struct run_writer *writer, struct kv_write *write, struct bytes key, const struct value *value)
{
    struct run_written *now = &writer->now;
    ASSERT(key.size <= sizeof now->last);
    ASSERT(bytes_compare(key, bytes_of(now->last, now->last_size)) > 0);
    size_t size = value != NULL ? kv_value_size(value) : 0;
    size_t used = KV_BLOCK_FRONT + RUN_PAGE_FRONT + writer->keys.size + writer->values.size;
    if (used + RUN_ENTRY_FRONT + key.size + size > writer->page_bytes) TRY(end_page(writer, write));
    if (writer->keys.size == 0) TRY(add_bound(writer, key));
    if (!now->info.is_list) TRY(add_hashes(writer, key, value));
    codec_put_u16(&writer->keys, (uint16_t)key.size);
    codec_put_u16(&writer->keys, size < RUN_VALUE_REST ? (uint16_t)size : RUN_VALUE_REST);
    codec_put_bytes(&writer->keys, key);
    if (value != NULL) {
        uint8_t *at = buffer_reserve(&writer->values, size);
        if (at == NULL) return ERR_NOMEM;
        kv_value_encode(at, now->info.range, key, value);
        buffer_wrote(&writer->values, size);
        now->info.saved += (uint64_t)compression_saving(value);
    }
    now->info.entries++;
    now->last_size = key.size;
    memcpy(now->last, key.at, key.size);
    return writer->keys.failed ? ERR_NOMEM : OK;
}

enum err run_writer_flush(struct run_writer *writer, struct kv_write *write)
{
    TRY(end_page(writer, write));
    return end_block(writer, write);
}

void run_writer_outcome(struct run_writer *writer, bool is_committed)
{
    ASSERT_IF(is_committed, writer->keys.size == 0 && writer->block.size == 0);
    if (is_committed) writer->committed = writer->now;
    writer->now = writer->committed;
    writer->hashes.count = writer->now.hashes;
    writer->places.size = (size_t)writer->now.info.pages * RUN_PLACE_SIZE;
    writer->places.failed = false;
    writer->bounds.size = writer->now.info.bound_bytes;
    buffer_deinit(&writer->keys);
    buffer_deinit(&writer->values);
    buffer_deinit(&writer->block);
}

static enum err store_index(
    const struct run_writer *writer, struct kv_write *write, const struct run *run)
{
    for (uint32_t copy = 0; copy < RUN_INDEX_COPIES; copy++) {
        uint64_t number = run_block(run->info.id, run_index_block(copy));
        for (struct bytes rest = bytes_of(run->index, run_index_size(&run->info)); rest.size > 0;) {
            size_t size = rest.size < block_size(writer) ? rest.size : block_size(writer);
            TRY(writer->ops->block_put(write, number++, bytes_of(rest.at, size)));
            rest = bytes_skip(rest, size);
        }
    }
    return OK;
}

enum err run_writer_finish(struct run_writer *writer, struct kv_write *write, struct run **run_out)
{
    TRY(run_writer_flush(writer, write));
    struct run_info info = writer->now.info;
    ASSERT(info.pages > 0);
    info.filter_lines =
        (uint32_t)((writer->hashes.count + KEYS_PER_FILTER_LINE - 1) / KEYS_PER_FILTER_LINE);
    struct run *run = run_create(&info);
    if (run == NULL) return ERR_NOMEM;
    for (size_t i = 0; i < writer->hashes.count; i++)
        run_filter_add(run, writer->hashes.at[i]);
    memcpy(run->index + (run->places - run->index), writer->places.at, writer->places.size);
    memcpy(run->index + (run->bounds - run->index), writer->bounds.at, writer->bounds.size);
    run_seal(run);
    enum err err = store_index(writer, write, run);
    if (err != OK) run_release(run);
    if (err == OK) *run_out = run;
    return err;
}
