#include "modules/migration/record.h"

#include "base/check.h"
#include "base/codec.h"
#include "cluster/node/bucket.h"

enum { SILENT_MS = 3000 }; /* a running command writes its record every second */

void migration_encode(const struct migration *migration, struct buffer *out)
{
    codec_put_u16(out, migration->locked);
    codec_put_u8(out, migration->phase == MIGRATION_FOLLOWING ? NODE_READ_ONLY : NODE_LOADING);
    codec_put_u8(out, migration->phase);
    codec_put_u8(out, migration->running);
    codec_put_u64(out, migration->stamp);
    codec_put_u64(out, (uint64_t)migration->updated_ms);
    codec_put_u64(out, migration->lag_bytes);
    codec_put_u64(out, migration->lag_ms);
    codec_put_text(out, migration->source);
    codec_put_text(out, migration->position);
    codec_put_u64(out, migration->answered);
    codec_put_text(out, migration->answer);
}

bool migration_decode(struct bytes record, struct migration *migration_out)
{
    struct codec_reader in = {.rest = record};
    migration_out->locked = codec_get_u16(&in);
    (void)codec_get_u8(&in);
    migration_out->phase = codec_get_u8(&in);
    migration_out->running = codec_get_u8(&in) != 0;
    migration_out->stamp = codec_get_u64(&in);
    migration_out->updated_ms = (int64_t)codec_get_u64(&in);
    migration_out->lag_bytes = codec_get_u64(&in);
    migration_out->lag_ms = codec_get_u64(&in);
    migration_out->source = codec_get_text(&in);
    migration_out->position = codec_get_text(&in);
    migration_out->answered = codec_get_u64(&in);
    migration_out->answer = codec_get_text(&in);
    return !in.failed && migration_out->phase < MIGRATION_PHASES &&
        (migration_out->phase != MIGRATION_NONE || migration_out->locked == 0);
}

enum node_lock migration_decode_lock(struct bytes record, uint16_t bucket)
{
    ASSERT(bucket < NODE_BUCKETS_NUMBERED || bucket == NODE_ALL_BUCKETS);
    struct codec_reader in = {.rest = record};
    uint16_t locked = codec_get_u16(&in);
    enum node_lock lock = codec_get_u8(&in) == NODE_READ_ONLY ? NODE_READ_ONLY : NODE_LOADING;
    if (bucket != NODE_ALL_BUCKETS) locked = locked >> bucket & 1;
    return locked != 0 || in.failed ? lock : NODE_UNLOCKED;
}

enum err migration_read(struct node *node, enum node_view view, struct migration *migration_out)
{
    struct value record;
    *migration_out = (struct migration){0};
    enum err err = node_get_in(
        node, view, MIGRATION_RANGE, MIGRATION_BUCKET, bytes_of_text(MIGRATION_KEY), &record);
    if (err != OK) return err == ERR_NOT_FOUND ? OK : err;
    return migration_decode(record.bytes, migration_out) ? OK : ERR_CORRUPT;
}

bool migration_observe(struct node *node, struct migration *migration_out)
{
    if (!node_has(node, MIGRATION_RANGE) ||
        migration_read(node, NODE_COMMITTED, migration_out) != OK ||
        migration_out->phase == MIGRATION_NONE)
        return false;
    int64_t age_ms = node_now_ms(node) - migration_out->updated_ms;
    if (age_ms > SILENT_MS) migration_out->running = false;
    if (!migration_out->running && age_ms > 0) migration_out->lag_ms += (uint64_t)age_ms;
    return true;
}
