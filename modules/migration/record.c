#include "modules/migration/record.h"

#include "base/check.h"
#include "base/codec.h"
#include "cluster/node/buckets/bucket.h"
#include "cluster/node/membership/membership.h"

enum { SILENT_MS = 3000 }; /* a running command writes its record every second */
enum { STALLED_MS = 5000 };
/* The bits of the first databases begin the record. The others follow the answer, where 0.8.0 does not look. */
enum { FIRST_BITS = NODE_BUCKETS_NUMBERED / 8, OTHER_BITS = DATABASES_MAX / 8 - FIRST_BITS };
enum { PHASE_AT = FIRST_BITS + 1 };

void migration_encode(const struct migration *migration, struct buffer *out)
{
    codec_put_bytes(out, bytes_of(migration->locked.bits, FIRST_BITS));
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
    codec_put_bytes(out, bytes_of(migration->locked.bits + FIRST_BITS, OTHER_BITS));
    codec_put_u8(out, migration->owns_functions);
    codec_put_u8(out, migration->has_skipped);
    codec_put_u8(out, migration->is_cut_off);
    codec_put_text(out, migration->master);
}

bool migration_decode(struct bytes record, struct migration *migration_out)
{
    struct codec_reader in = {.rest = record};
    *migration_out = (struct migration){0};
    codec_get_copy(&in, FIRST_BITS, migration_out->locked.bits);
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
    if (!codec_at_end(&in))
        codec_get_copy(&in, OTHER_BITS, migration_out->locked.bits + FIRST_BITS);
    if (!codec_at_end(&in)) {
        migration_out->owns_functions = codec_get_u8(&in) != 0;
        migration_out->has_skipped = codec_get_u8(&in) != 0;
        migration_out->is_cut_off = codec_get_u8(&in) != 0;
        migration_out->master = codec_get_text(&in);
    }
    return !in.failed && migration_out->phase < MIGRATION_PHASES &&
        (migration_out->phase != MIGRATION_NONE || bucket_set_is_empty(&migration_out->locked));
}

enum node_lock migration_decode_lock(struct bytes record, uint16_t database)
{
    ASSERT(database < DATABASES_MAX || database == NODE_ALL_BUCKETS);
    if (database < NODE_BUCKETS_NUMBERED && record.size > PHASE_AT) {
        if ((record.at[database / 8] >> database % 8 & 1) == 0) return NODE_UNLOCKED;
        return record.at[PHASE_AT] == MIGRATION_FOLLOWING ? NODE_READ_ONLY : NODE_LOADING;
    }
    struct migration migration;
    if (!migration_decode(record, &migration)) return NODE_LOADING;
    bool is_locked = database == NODE_ALL_BUCKETS ? !bucket_set_is_empty(&migration.locked)
                                                  : bucket_set_has(&migration.locked, database);
    if (!is_locked) return NODE_UNLOCKED;
    return migration.phase == MIGRATION_FOLLOWING ? NODE_READ_ONLY : NODE_LOADING;
}

enum err migration_read(struct node *node, enum node_view view, struct migration *migration_out)
{
    struct value record;
    *migration_out = (struct migration){0};
    enum err err = node_get_in(
        node, view, SHARED_RANGE, MIGRATION_BUCKET, bytes_of_text(MIGRATION_KEY), &record);
    if (err != OK) return err == ERR_NOT_FOUND ? OK : err;
    return migration_decode(record.bytes, migration_out) ? OK : ERR_CORRUPT;
}

bool migration_observe(struct node *node, struct migration *migration_out)
{
    if (!node_has(node, SHARED_RANGE) ||
        migration_read(node, NODE_COMMITTED, migration_out) != OK ||
        migration_out->phase == MIGRATION_NONE)
        return false;
    int64_t age_ms = node_now_ms(node) - migration_out->updated_ms;
    if (age_ms > SILENT_MS) migration_out->running = false;
    if (!migration_out->running && age_ms > 0) migration_out->lag_ms += (uint64_t)age_ms;
    return true;
}

uint32_t migration_troubles(struct node *node)
{
    struct migration migration;
    if (!node_serves(node, SHARED_RANGE) || !migration_observe(node, &migration) ||
        migration.phase == MIGRATION_IMPORTING)
        return 0;
    if (!migration.running) return NODE_FOLLOWER_STOPPED;
    bool is_stalled = migration.lag_ms > STALLED_MS &&
        (migration.phase == MIGRATION_FOLLOWING || migration.is_cut_off);
    return is_stalled ? NODE_FOLLOWER_STALLED : 0;
}
