#include "storage/runs/run.h"

#include <stdlib.h>

#include "base/codec.h"
#include "base/crc32c.h"
#include "storage/kv/compression.h"
#include "storage/kv/fault.h"

/* ---- the index ---- */

struct run *run_create(const struct run_info *info)
{
    struct run *run = calloc(1, sizeof *run);
    size_t size = round_up(run_index_size(info), RUN_FILTER_LINE);
    uint8_t *index = aligned_alloc(RUN_FILTER_LINE, size);
    if (run == NULL || index == NULL) {
        free(run);
        free(index);
        return NULL;
    }
    run->holders = 1;
    run->info = *info;
    run->index = memset(index, 0, size);
    run->places = index + (size_t)info->filter_lines * RUN_FILTER_LINE;
    run->bounds = run->places + (size_t)info->pages * RUN_PLACE_SIZE;
    return run;
}

void run_release(struct run *run)
{
    if (atomic_fetch_sub(&run->holders, 1) > 1) return;
    free(run->index);
    free(run);
}

void run_seal(struct run *run)
{
    const struct run_info *info = &run->info;
    size_t size = run_index_size(info);
    struct buffer out = buffer_fixed(run->index + size - RUN_INFO_SIZE, RUN_INFO_SIZE);
    codec_put_u64(&out, info->id);
    codec_put_u64(&out, info->owner);
    codec_put_u64(&out, info->entries);
    codec_put_u64(&out, info->bytes);
    codec_put_u64(&out, info->saved);
    codec_put_u32(&out, info->pages);
    codec_put_u32(&out, info->bound_bytes);
    codec_put_u32(&out, info->filter_lines);
    codec_put_u16(&out, info->range);
    codec_put_u16(&out, info->bucket);
    codec_put_u8(&out, info->is_list);
    codec_put_u8(&out, info->has_markers);
    codec_put_u32(&out, crc32c(0, run->index, size - sizeof(uint32_t)));
    ASSERT(out.size == RUN_INFO_SIZE);
}

static bool decode_info(struct bytes index, struct run_info *info)
{
    if (index.size < RUN_INFO_SIZE) return false;
    struct codec_reader in = {.rest = bytes_skip(index, index.size - RUN_INFO_SIZE)};
    info->id = codec_get_u64(&in);
    info->owner = codec_get_u64(&in);
    info->entries = codec_get_u64(&in);
    info->bytes = codec_get_u64(&in);
    info->saved = codec_get_u64(&in);
    info->pages = codec_get_u32(&in);
    info->bound_bytes = codec_get_u32(&in);
    info->filter_lines = codec_get_u32(&in);
    info->range = codec_get_u16(&in);
    info->bucket = codec_get_u16(&in);
    info->is_list = codec_get_u8(&in) != 0;
    info->has_markers = codec_get_u8(&in) != 0;
    return codec_get_u32(&in) == crc32c(0, index.at, index.size - sizeof(uint32_t)) &&
        run_index_size(info) == index.size;
}

const uint8_t *run_request(void *ctx, const struct kv_page *page)
{
    const struct run_source *source = ctx;
    if (!source->ops->is_in_memory(page->at) || page->extent.size > KV_PAGE_SIZE)
        source->ops->fetch(source->kv, page->extent, false);
    return NULL;
}

void run_request_bytes(const struct run_source *source, struct bytes block)
{
    struct run_source copy = *source;
    (void)source->ops->block_admit(
        source->read, block, KV_FOR_GET, &(struct kv_gate){run_request, &copy});
}

static enum err append_block(struct buffer *out, struct bytes block)
{
    enum { BLOCK_MAX = 1 << 20 };
    struct fault_guard guard;
    if (block.size > BLOCK_MAX) return ERR_UNREADABLE;
    if (buffer_reserve(out, block.size) == NULL) return ERR_NOMEM;
    if (FAULT_CAUGHT(&guard)) return ERR_UNREADABLE;
    memcpy(out->at + out->size, block.at, block.size);
    fault_guard_end(&guard);
    buffer_wrote(out, block.size);
    return OK;
}

static enum err load_copy(
    const struct run_source *source, uint64_t id, uint32_t copy, struct run **run_out)
{
    struct buffer index = {0};
    struct run_info info;
    struct bytes block;
    enum err err = OK;
    for (uint64_t number = run_block(id, run_index_block(copy)); err == OK; number++) {
        err = source->ops->block_get(source->read, number, &block);
        if (err != OK) break;
        run_request_bytes(source, block);
        err = append_block(&index, block);
    }
    if (err == ERR_NOT_FOUND && decode_info(buffer_view(&index), &info) && info.id == id) {
        *run_out = run_create(&info);
        err = *run_out != NULL ? OK : ERR_NOMEM;
        if (err == OK) memcpy((*run_out)->index, index.at, index.size);
    } else if (err != ERR_NOMEM) {
        bool is_absent = err == ERR_NOT_FOUND && index.size == 0;
        if (!is_absent && source->ops->block_damaged != NULL)
            source->ops->block_damaged(source->kv, false);
        err = ERR_NOT_FOUND;
    }
    buffer_deinit(&index);
    return err;
}

enum err run_load(const struct run_source *source, uint64_t id, struct run **run_out)
{
    enum err err = ERR_NOT_FOUND;
    for (uint32_t copy = 0; copy < RUN_INDEX_COPIES && err == ERR_NOT_FOUND; copy++)
        err = load_copy(source, id, copy, run_out);
    return err;
}

/* ---- the filter: a key sets one bit in each word of one cache line ---- */

enum { WORD_BITS = 6 };

static uint64_t bits_of(uint64_t hash)
{
    return hash * UINT64_C(0x9e3779b97f4a7c15) >> 16;
}

void run_filter_add(struct run *run, uint64_t hash)
{
    uint8_t *line = run_filter_line(run, hash);
    uint64_t bits = bits_of(hash);
    for (uint8_t *word = line; word < line + RUN_FILTER_LINE; word += 8, bits >>= WORD_BITS)
        store_u64(word, load_u64(word) | UINT64_C(1) << bits % 64);
}

bool run_filter_has(const struct run *run, uint64_t hash)
{
    const uint8_t *line = run_filter_line(run, hash);
    uint64_t bits = bits_of(hash), all = 1;
    for (const uint8_t *word = line; word < line + RUN_FILTER_LINE; word += 8, bits >>= WORD_BITS)
        all &= load_u64(word) >> bits % 64;
    return all != 0;
}

/* ---- pages ---- */

enum place_field { PLACE_BLOCK, PLACE_OFFSET, PLACE_SIZE, PLACE_BOUND_END };

static uint32_t place_of(const struct run *run, uint32_t page, enum place_field field)
{
    return load_u32(run->places + (size_t)page * RUN_PLACE_SIZE + field * sizeof(uint32_t));
}

uint32_t run_block_of(const struct run *run, uint32_t page)
{
    ASSERT(page < run->info.pages);
    return place_of(run, page, PLACE_BLOCK);
}

uint32_t run_page_of(const struct run *run, struct bytes key)
{
    uint32_t low = 0, high = run->info.pages;
    while (high - low > 1) {
        uint32_t middle = low + (high - low) / 2,
                 begin = place_of(run, middle - 1, PLACE_BOUND_END);
        struct bytes bound =
            bytes_of(run->bounds + begin, place_of(run, middle, PLACE_BOUND_END) - begin);
        *(bytes_compare(bound, key) <= 0 ? &low : &high) = middle;
    }
    return low;
}

uint32_t run_page_checksum(uint64_t id, uint32_t page, struct bytes keys)
{
    uint8_t place[sizeof id + sizeof page];
    store_u64(place, id);
    store_u32(place + sizeof id, page);
    return crc32c(crc32c(0, place, sizeof place), keys.at, keys.size);
}

static enum err unreadable(const struct run_source *source)
{
    if (source->ops->block_damaged != NULL) source->ops->block_damaged(source->kv, false);
    return ERR_UNREADABLE;
}

static enum err find_page(
    const struct run_source *source, const struct run *run, uint32_t page, struct bytes *page_out)
{
    struct bytes block;
    size_t offset = place_of(run, page, PLACE_OFFSET), size = place_of(run, page, PLACE_SIZE);
    uint64_t number = run_block(run->info.id, run_block_of(run, page));
    if (source->ops->block_get(source->read, number, &block) != OK || offset + size > block.size)
        return unreadable(source);
    *page_out = bytes_of(block.at + offset, size);
    if (source->gate != NULL) {
        page_out->at =
            source->ops->block_admit(source->read, *page_out, source->kind, source->gate);
    }
    return page_out->at != NULL ? OK : ERR_AGAIN;
}

void run_probe(const struct run_source *source, const struct run *run, uint32_t page)
{
    ASSERT(source->gate != NULL);
    (void)!find_page(source, run, page, &(struct bytes){0});
}

static bool split_page(struct run_cursor *cursor, struct bytes page)
{
    struct fault_guard guard;
    if (FAULT_CAUGHT(&guard)) return false;
    size_t size = load_u16(page.at + sizeof(uint32_t));
    cursor->keys = bytes_of(page.at + RUN_PAGE_FRONT, size);
    bool is_sound = size > 0 && RUN_PAGE_FRONT + size <= page.size &&
        load_u32(page.at) == run_page_checksum(cursor->run->info.id, cursor->at.page, cursor->keys);
    fault_guard_end(&guard);
    if (is_sound) cursor->values = bytes_skip(page, RUN_PAGE_FRONT + size);
    return is_sound;
}

/* The page has passed its checksum, and has another entry. */
static void take_entry(struct run_cursor *cursor)
{
    size_t key_size = load_u16(cursor->keys.at), size = load_u16(cursor->keys.at + 2);
    if (size == RUN_VALUE_REST) size = cursor->values.size;
    ASSERT(RUN_ENTRY_FRONT + key_size <= cursor->keys.size && size <= cursor->values.size);
    cursor->key = bytes_of(cursor->keys.at + RUN_ENTRY_FRONT, key_size);
    cursor->stored = bytes_of(cursor->values.at, size);
    cursor->keys = bytes_skip(cursor->keys, RUN_ENTRY_FRONT + key_size);
    cursor->values = bytes_skip(cursor->values, size);
}

static enum err enter_page(
    const struct run_source *source, struct run_cursor *cursor, uint32_t page)
{
    struct bytes bytes;
    cursor->at = (struct run_position){.page = page};
    if (page >= cursor->run->info.pages) return ERR_NOT_FOUND;
    TRY(find_page(source, cursor->run, page, &bytes));
    if (!split_page(cursor, bytes)) return unreadable(source);
    take_entry(cursor);
    return OK;
}

/* A walk that leaves its first page asks the disk for this block and the next. */
static void read_ahead(const struct run_source *source, struct run_cursor *cursor, uint32_t page)
{
    const struct run *run = cursor->run;
    uint32_t first = run_block_of(run, page);
    if (cursor->requested < first) cursor->requested = first;
    for (struct bytes block; cursor->requested <= first + 1; cursor->requested++) {
        uint64_t number = run_block(run->info.id, cursor->requested);
        if (source->ops->block_get(source->read, number, &block) == OK)
            run_request_bytes(source, block);
    }
}

enum err run_next(const struct run_source *source, struct run_cursor *cursor)
{
    if (cursor->keys.size > 0) {
        cursor->at.entry++;
        take_entry(cursor);
        return OK;
    }
    uint32_t page = cursor->at.page + 1;
    if (page < cursor->run->info.pages && source->gate == NULL) read_ahead(source, cursor, page);
    return enter_page(source, cursor, page);
}

/* Stops at the last entry of the key's page if all of them are lower. */
static enum err seek_in_page(const struct run_source *source, const struct run *run,
    struct bytes key, struct run_cursor *cursor)
{
    *cursor = (struct run_cursor){.run = run};
    TRY(enter_page(source, cursor, run_page_of(run, key)));
    while (cursor->keys.size > 0 && bytes_compare(cursor->key, key) < 0)
        TRY(run_next(source, cursor));
    return OK;
}

enum err run_get(const struct run_source *source, const struct run *run, struct bytes key,
    struct bytes *stored_out)
{
    struct run_cursor cursor;
    TRY(seek_in_page(source, run, key, &cursor));
    *stored_out = cursor.stored;
    return bytes_equal(cursor.key, key) ? OK : ERR_NOT_FOUND;
}

enum err run_seek(const struct run_source *source, const struct run *run, struct bytes from,
    struct run_cursor *cursor)
{
    TRY(seek_in_page(source, run, from, cursor));
    return bytes_compare(cursor->key, from) < 0 ? enter_page(source, cursor, cursor->at.page + 1)
                                                : OK;
}

enum err run_resume(const struct run_source *source, const struct run *run, struct run_position at,
    struct run_cursor *cursor)
{
    *cursor = (struct run_cursor){.run = run};
    TRY(enter_page(source, cursor, at.page));
    while (cursor->at.page == at.page && cursor->at.entry < at.entry)
        TRY(run_next(source, cursor));
    return OK;
}

enum err run_decode(uint16_t range, struct bytes key, struct bytes stored, struct value *value_out)
{
    struct fault_guard guard;
    *value_out = (struct value){0};
    if (FAULT_CAUGHT(&guard)) return ERR_CORRUPT;
    enum err err = kv_value_decode(range, key, stored, value_out);
    if (err != OK) *value_out = (struct value){.version = kv_value_version(stored)};
    fault_guard_end(&guard);
    return err;
}

enum err run_read_value(const struct run_source *source, uint16_t range, struct bytes key,
    struct bytes stored, struct buffer *scratch, struct value *value_out)
{
    enum { LARGE = 32 << 10 };
    const struct kv_ops *ops = source->ops;
    if (stored.size >= LARGE) run_request_bytes(source, stored);
    TRY(run_decode(range, key, stored, value_out));
    if (!value_out->is_compressed) return OK;
    return compression_unpack(
        ops->compression(source->kv), ops->decompressor(source->read), scratch, value_out);
}
