#include "storage/archive/lost_buckets.h"

#include <stdio.h>

#include "base/registry.h"
#include "cluster/map/bucket_record.h"
#include "storage/effect.h"

enum { SLOTS = 16384, CLOCK = 1, NAME_SIZE = 32 };

void lost_buckets_note(struct lost_buckets *buckets, const struct backup_entry *entry)
{
    struct stored_bucket stored = stored_decode_key(entry->key);
    if (stored.kind != NODE_KEY_BUCKETS) return;
    struct lost_bucket *bucket = &buckets->at[stored.owner][stored.staged];
    bucket->is_spread |= bucket->keys > 0 && bucket->range != entry->range;
    bucket->is_leaderless |= entry->value.flags == TYPE_RECORD;
    bucket->range = entry->range;
    bucket->keys++;
}

static enum err append(struct buffer *raw, const char *name, struct bytes value)
{
    uint8_t key[sizeof(uint16_t) + NAME_SIZE];
    return backup_entry_append(raw,
        &(struct backup_entry){.range = META_RANGE,
            .key = effect_stored_key(key, META_BUCKET, bytes_of_text(name)),
            .value = {.bytes = value, .version = 1}});
}

/* Keys that are all in one range are found there, even if the bucket was spread. During a regrouping the smaller set
 * of keys is an incomplete copy, or the rest of the old one. */
static enum err describe(
    const struct lost_bucket sets[2], uint16_t id, uint32_t ranges, struct buffer *raw)
{
    bool is_flipped = sets[1].keys > sets[0].keys;
    const struct lost_bucket *live = &sets[is_flipped];
    if (live->keys == 0) return OK;
    struct bucket_record record = {.id = id, .settings.mode = BUCKET_QUORUM};
    if (!live->is_leaderless) {
        record.settings = (struct bucket_settings){.together = !live->is_spread,
            .slot = (uint16_t)(live->is_spread ? 0 : (live->range - 1U) * (SLOTS / ranges)),
            .layout = {.flipped = is_flipped, .switched = CLOCK}};
    }
    char name[NAME_SIZE];
    uint8_t value[BUCKET_RECORD_MAX];
    (void)snprintf(name, sizeof name, id < NODE_BUCKETS_NUMBERED ? "%s%u" : "%ssalvaged-%u",
        META_BUCKET_PREFIX, id);
    return append(raw, name, bytes_of(value, bucket_record_encode(&record, value)));
}

enum err lost_buckets_describe(
    const struct lost_buckets *buckets, uint32_t ranges, struct buffer *raw_out)
{
    for (uint32_t id = 0; id < NODE_BUCKETS_MAX; id++)
        TRY(describe(buckets->at[id], (uint16_t)id, ranges, raw_out));
    uint8_t clock[sizeof(uint32_t)];
    store_u32(clock, CLOCK);
    return append(raw_out, META_CLOSINGS_KEY, bytes_of(clock, sizeof clock));
}
