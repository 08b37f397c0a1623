#include "storage/range_meta.h"

#include "base/check.h"
#include "base/codec.h"

/* u16 format | u16 flags | u16 vote | u16 config_size | u64 index | u64 term | u64 hash | u64 whole_from |
 * u64 hard_term | u64 config_index | i64 time_ms | config. A checksum is the meta database's business.
 * Format 2 had no time. */

enum {
    FORMAT = 3,
    FRONT = 64,
    TIMELESS_FORMAT = 2,
    FLAGS_KNOWN = RANGE_META_INSTALLING | RANGE_META_GENESIS | RANGE_META_VOTE_SUSPENDED,
};
_Static_assert(FRONT + RANGE_META_CONFIG_MAX <= RANGE_META_BYTES_MAX, "an encoded range_meta fits");

size_t range_meta_encode(uint8_t *at, const struct range_meta *meta)
{
    ASSERT(meta->config_size <= RANGE_META_CONFIG_MAX);
    ASSERT((meta->flags & ~FLAGS_KNOWN) == 0);
    struct buffer out = buffer_fixed(at, RANGE_META_BYTES_MAX);
    codec_put_u16(&out, FORMAT);
    codec_put_u16(&out, meta->flags);
    codec_put_u16(&out, meta->vote);
    codec_put_u16(&out, meta->config_size);
    codec_put_u64(&out, meta->index);
    codec_put_u64(&out, meta->term);
    codec_put_u64(&out, meta->hash);
    codec_put_u64(&out, meta->whole_from);
    codec_put_u64(&out, meta->hard_term);
    codec_put_u64(&out, meta->config_index);
    codec_put_u64(&out, (uint64_t)meta->time_ms);
    codec_put_bytes(&out, bytes_of(meta->config, meta->config_size));
    return out.size;
}

enum err range_meta_decode(struct bytes bytes, struct range_meta *meta_out)
{
    struct codec_reader in = {.rest = bytes};
    uint16_t format = codec_get_u16(&in);
    struct range_meta meta = {.flags = codec_get_u16(&in)};
    meta.vote = codec_get_u16(&in);
    meta.config_size = codec_get_u16(&in);
    meta.index = codec_get_u64(&in);
    meta.term = codec_get_u64(&in);
    meta.hash = codec_get_u64(&in);
    meta.whole_from = codec_get_u64(&in);
    meta.hard_term = codec_get_u64(&in);
    meta.config_index = codec_get_u64(&in);
    if (!in.failed && format > FORMAT) return ERR_MISMATCH;
    if (format == FORMAT) meta.time_ms = (int64_t)codec_get_u64(&in);
    codec_expect(&in, format >= TIMELESS_FORMAT && (meta.flags & ~FLAGS_KNOWN) == 0);
    codec_expect(&in, meta.config_size <= RANGE_META_CONFIG_MAX);
    codec_get_copy(&in, meta.config_size, meta.config);
    if (!codec_at_end(&in)) return ERR_CORRUPT;
    *meta_out = meta;
    return OK;
}
