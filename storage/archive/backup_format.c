#define _POSIX_C_SOURCE 200809L
#include "storage/archive/backup_format.h"

#include <zstd.h>
#include <zstd_errors.h>

#include "base/check.h"
#include "base/codec.h"
#include "base/crc32c.h"

/* Header, 256 bytes:
 *   0 magic "DURABKUP" | 8 u32 format | 12 u32 header size | 16 cluster id | 32 name, 64 bytes, zero-filled |
 *   96 u32 ranges | 100 u32 zero | 104 u64 lsn | 112 i64 wall ms | zeros | 252 u32 crc32c of the 252 before
 * Block head, 32 bytes, then the stored bytes:
 *   0 u32 magic | 4 u8 kind | 5 u8 compressed | 6 u16 zero | 8 u32 sequence | 12 u32 raw size | 16 u32 stored size |
 *   20 u32 entries | 24 u32 zero | 28 u32 crc32c, seeded with that of the block before, of the head's first 28 bytes
 *   and the stored bytes
 * The checksum covers what is stored, so that damaged bytes never reach the decompressor.
 *
 * Every block is a zstd frame of its own: memory stays bounded on both sides, a reader can stop
 * anywhere, and what does not compress is stored as it is. */

static const char header_magic[8] = {'D', 'U', 'R', 'A', 'B', 'K', 'U', 'P'};
enum { BLOCK_MAGIC = 0x4b4c4244 /* "DBLK" */, LEVEL = 1, CRC_AT = 252 };
/* These are added to the format, so that older programs refuse such files. */
enum { PIECE_FORMATS = 0x20000, SALVAGED_FORMATS = 0x40000 };

void backup_header_encode(uint8_t at[BACKUP_HEADER_SIZE], const struct backup_header *header)
{
    ASSERT(header->ranges > 0 && header->ranges < UINT16_MAX);
    memset(at, 0, BACKUP_HEADER_SIZE);
    memcpy(at, header_magic, sizeof header_magic);
    uint32_t format = header->format != 0 ? header->format : BACKUP_FORMAT_STRINGS;
    if (header->is_salvaged) format += SALVAGED_FORMATS;
    store_u32(at + 8, header->is_piece ? PIECE_FORMATS + format : format);
    store_u32(at + 12, BACKUP_HEADER_SIZE);
    memcpy(at + 16, header->cluster_id, 16);
    memcpy(at + 32, header->name, strnlen(header->name, sizeof header->name - 1));
    store_u32(at + 96, header->ranges);
    store_u64(at + 104, header->lsn);
    store_u64(at + 112, (uint64_t)header->wall_ms);
    store_u32(at + CRC_AT, crc32c(0, at, CRC_AT));
}

enum err backup_header_decode(
    const uint8_t at[BACKUP_HEADER_SIZE], struct backup_header *header_out, uint32_t *format_out)
{
    if (memcmp(at, header_magic, sizeof header_magic) != 0) return ERR_CORRUPT;
    if (load_u32(at + CRC_AT) != crc32c(0, at, CRC_AT)) return ERR_CORRUPT;
    *format_out = load_u32(at + 8) & ~(uint32_t)(PIECE_FORMATS | SALVAGED_FORMATS);
    if (*format_out > BACKUP_FORMAT || *format_out < BACKUP_FORMAT_LEAST) return ERR_MISMATCH;
    struct backup_header header = {
        .ranges = load_u32(at + 96),
        .lsn = load_u64(at + 104),
        .wall_ms = (int64_t)load_u64(at + 112),
        .format = *format_out,
        .is_piece = (load_u32(at + 8) & PIECE_FORMATS) != 0,
        .is_salvaged = (load_u32(at + 8) & SALVAGED_FORMATS) != 0,
    };
    memcpy(header.cluster_id, at + 16, 16);
    memcpy(header.name, at + 32, sizeof header.name);
    if (header.name[sizeof header.name - 1] != 0) return ERR_CORRUPT;
    if (load_u32(at + 12) != BACKUP_HEADER_SIZE) return ERR_CORRUPT;
    if (header.ranges == 0 || header.ranges >= UINT16_MAX) return ERR_CORRUPT;
    if (header.lsn >= BACKUP_LSN_END) return ERR_CORRUPT;
    *header_out = header;
    return OK;
}

void backup_footer_encode(uint8_t at[BACKUP_FOOTER_SIZE], const struct backup_footer *footer)
{
    store_u64(at, footer->entries);
    store_u64(at + 8, footer->blocks);
    store_u64(at + 16, footer->bytes);
}

enum err backup_footer_decode(struct bytes raw, struct backup_footer *footer_out)
{
    if (raw.size != BACKUP_FOOTER_SIZE) return ERR_CORRUPT;
    *footer_out = (struct backup_footer){
        .entries = load_u64(raw.at),
        .blocks = load_u64(raw.at + 8),
        .bytes = load_u64(raw.at + 16),
    };
    return OK;
}

struct backup_codec backup_codec_of(const uint8_t header[BACKUP_HEADER_SIZE])
{
    return (struct backup_codec){.chain = load_u32(header + CRC_AT)};
}

enum err backup_pack_unplaced(
    enum backup_kind kind, uint32_t entries, struct bytes raw, struct buffer *out)
{
    ASSERT(raw.size > 0 && raw.size <= BACKUP_RAW_MAX);
    size_t bound = ZSTD_compressBound(raw.size);
    uint8_t *head = buffer_reserve(out, BACKUP_BLOCK_HEAD_SIZE + bound);
    if (head == NULL) return ERR_NOMEM;
    uint8_t *stored = head + BACKUP_BLOCK_HEAD_SIZE;
    size_t size = ZSTD_compress(stored, bound, raw.at, raw.size, LEVEL);
    bool compressed = !ZSTD_isError(size) && size < raw.size;
    if (!compressed) {
        size = raw.size;
        memcpy(stored, raw.at, raw.size);
    }
    memset(head, 0, BACKUP_BLOCK_HEAD_SIZE);
    store_u32(head, BLOCK_MAGIC);
    head[4] = (uint8_t)kind;
    head[5] = compressed;
    store_u32(head + 12, (uint32_t)raw.size);
    store_u32(head + 16, (uint32_t)size);
    store_u32(head + 20, entries);
    buffer_wrote(out, BACKUP_BLOCK_HEAD_SIZE + size);
    return OK;
}

void backup_place(struct backup_codec *codec, uint8_t *block)
{
    store_u32(block + 8, codec->sequence);
    uint32_t checksum = crc32c(codec->chain, block, 28);
    checksum = crc32c(checksum, block + BACKUP_BLOCK_HEAD_SIZE, load_u32(block + 16));
    store_u32(block + 28, checksum);
    codec->chain = checksum;
    codec->sequence++;
}

enum err backup_pack(
    struct backup_codec *codec, enum backup_kind kind, struct bytes raw, struct buffer *out)
{
    size_t before = buffer_view(out).size;
    TRY(backup_pack_unplaced(kind, 0, raw, out));
    backup_place(codec, out->at + out->head + before);
    return OK;
}

/* What a head says of its block, wherever that stands. */
static enum err decode_block(
    const uint8_t at[BACKUP_BLOCK_HEAD_SIZE], struct backup_block *block_out)
{
    if (load_u32(at) != BLOCK_MAGIC) return ERR_CORRUPT;
    if (at[4] < BACKUP_ENTRIES || at[4] > BACKUP_FAILURE || at[5] > 1) return ERR_CORRUPT;
    struct backup_block block = {
        .kind = (enum backup_kind)at[4],
        .compressed = at[5] == 1,
        .raw_size = load_u32(at + 12),
        .stored_size = load_u32(at + 16),
        .entries = load_u32(at + 20),
        .checksum = load_u32(at + 28),
    };
    if (block.raw_size == 0 || block.raw_size > BACKUP_RAW_MAX) return ERR_CORRUPT;
    if (block.stored_size == 0 || block.stored_size > BACKUP_STORED_MAX) return ERR_CORRUPT;
    if (!block.compressed && block.raw_size != block.stored_size) return ERR_CORRUPT;
    *block_out = block;
    return OK;
}

enum err backup_unplaced_size(const uint8_t at[BACKUP_BLOCK_HEAD_SIZE], size_t *size_out)
{
    struct backup_block block;
    TRY(decode_block(at, &block));
    if (block.kind != BACKUP_ENTRIES) return ERR_CORRUPT;
    *size_out = BACKUP_BLOCK_HEAD_SIZE + (size_t)block.stored_size;
    return OK;
}

enum err backup_block_head(struct backup_codec *codec, const uint8_t at[BACKUP_BLOCK_HEAD_SIZE],
    struct backup_block *block_out)
{
    if (load_u32(at + 8) != codec->sequence) return ERR_CORRUPT;
    TRY(decode_block(at, block_out));
    block_out->expected = crc32c(codec->chain, at, 28);
    return OK;
}

enum err backup_unpack(struct backup_codec *codec, const struct backup_block *block,
    struct bytes stored, struct buffer *raw)
{
    ASSERT(stored.size == block->stored_size);
    uint32_t checksum = crc32c(block->expected, stored.at, stored.size);
    if (checksum != block->checksum) return ERR_CORRUPT;
    buffer_reset(raw, 2 * (size_t)BACKUP_RAW_TARGET);
    if (block->compressed) {
        /* The frame says its size, too; believing neither before they agree bounds the memory. */
        unsigned long long content = ZSTD_getFrameContentSize(stored.at, stored.size);
        if (content != block->raw_size) return ERR_CORRUPT;
    }
    uint8_t *at = buffer_reserve(raw, block->raw_size);
    if (at == NULL) return ERR_NOMEM;
    if (block->compressed) {
        size_t size = ZSTD_decompress(at, block->raw_size, stored.at, stored.size);
        if (ZSTD_getErrorCode(size) == ZSTD_error_memory_allocation) return ERR_NOMEM;
        if (ZSTD_isError(size) || size != block->raw_size) return ERR_CORRUPT;
    } else {
        memcpy(at, stored.at, stored.size);
    }
    buffer_wrote(raw, block->raw_size);
    codec->chain = block->checksum;
    codec->sequence++;
    return OK;
}

/* Entry: u16 range | u16 key size | u32 value size | u8 flags | u8 options | u48 version |
 * [i64 expires_ms, if bit 0 of options] | key | value. */
enum { OPTION_EXPIRES = 1 };

enum err backup_entry_append(struct buffer *raw, const struct backup_entry *entry)
{
    const struct value *value = &entry->value;
    ASSERT(entry->key.size >= 2 && entry->key.size <= KEY_SIZE_MAX_STORED);
    size_t most = BACKUP_ENTRY_HEAD + 8 + entry->key.size + value->bytes.size;
    if (buffer_reserve(raw, most) == NULL) return ERR_NOMEM;
    bool expires = value->expires_ms != 0;
    codec_put_u16(raw, entry->range);
    codec_put_u16(raw, (uint16_t)entry->key.size);
    codec_put_u32(raw, (uint32_t)value->bytes.size);
    codec_put_u64(raw, value->version << 16 | (uint64_t)expires << 8 | value->flags);
    if (expires) codec_put_u64(raw, (uint64_t)value->expires_ms);
    codec_put_bytes(raw, entry->key);
    codec_put_bytes(raw, value->bytes);
    return OK;
}

enum err backup_entry_next(struct bytes *rest, uint32_t ranges, struct backup_entry *entry_out)
{
    if (rest->size == 0) return ERR_NOT_FOUND;
    struct codec_reader in = {.rest = *rest};
    struct backup_entry entry = {.range = codec_get_u16(&in)};
    size_t key_size = codec_get_u16(&in), value_size = codec_get_u32(&in);
    uint64_t packed = codec_get_u64(&in);
    uint8_t options = (uint8_t)(packed >> 8);
    entry.value.flags = (uint8_t)packed;
    entry.value.version = packed >> 16;
    if (options != 0) entry.value.expires_ms = (int64_t)codec_get_u64(&in);
    entry.key = codec_get_bytes(&in, key_size);
    entry.value.bytes = codec_get_bytes(&in, value_size);
    /* behind the number of its range, a record's key has to fit, too */
    size_t most = KEY_SIZE_MAX_STORED - (entry.value.flags == TYPE_RECORD ? 2u : 0u);
    codec_expect(&in, key_size >= 2 && key_size <= most && value_size <= VALUE_SIZE_MAX);
    codec_expect(&in, options == (entry.value.expires_ms > 0 ? OPTION_EXPIRES : 0));
    if (in.failed || entry.range > ranges) return ERR_CORRUPT;
    *entry_out = entry;
    *rest = in.rest;
    return OK;
}

int64_t backup_entry_expires(const struct backup_entry *entry)
{
    enum { EXPIRY_AT = 16, SIZE_AT = 24, RECORD_HEAD = 28 }; /* docs/formats/records.md */
    struct bytes record = entry->value.bytes;
    if (entry->value.flags != TYPE_RECORD) return entry->value.expires_ms;
    bool plain = record.size >= RECORD_HEAD &&
        record.size - RECORD_HEAD == load_u32(record.at + SIZE_AT); /* it has no items */
    return plain ? (int64_t)load_u64(record.at + EXPIRY_AT) : 0;
}

/* Range: u64 index | u64 term | u64 hash | i64 wall_ms | u56 entries | u8 flags | name, zero-filled. Format 2 has the
 * first three. */
enum err backup_range_append(struct buffer *raw, const struct backup_range *range)
{
    uint8_t *at = buffer_reserve(raw, BACKUP_RANGE_SIZE);
    if (at == NULL) return ERR_NOMEM;
    memset(at, 0, BACKUP_RANGE_SIZE);
    store_u64(at, range->index);
    store_u64(at + 8, range->term);
    store_u64(at + 16, range->hash);
    store_u64(at + 24, (uint64_t)range->wall_ms);
    store_u64(at + 32, range->entries);
    at[39] = range->flags;
    memcpy(at + 40, range->node, strnlen(range->node, sizeof range->node - 1));
    buffer_wrote(raw, BACKUP_RANGE_SIZE);
    return OK;
}

enum err backup_range_next(struct bytes *rest, uint32_t format, struct backup_range *range_out)
{
    if (rest->size == 0) return ERR_NOT_FOUND;
    struct codec_reader in = {.rest = *rest};
    struct backup_range range = {.index = codec_get_u64(&in)};
    range.term = codec_get_u64(&in);
    range.hash = codec_get_u64(&in);
    if (format > 2) {
        range.wall_ms = (int64_t)codec_get_u64(&in);
        range.entries = codec_get_u64(&in);
        range.flags = (uint8_t)(range.entries >> 56);
        range.entries &= UINT64_MAX >> 8;
        codec_get_copy(&in, sizeof range.node, range.node);
    }
    for (size_t i = strnlen(range.node, sizeof range.node - 1); i < sizeof range.node; i++)
        codec_expect(&in, range.node[i] == 0);
    if (in.failed || range.index >= BACKUP_LSN_END) return ERR_CORRUPT;
    *range_out = range;
    *rest = in.rest;
    return OK;
}
