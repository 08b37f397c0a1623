#include "modules/restore/structure.h"

#include "modules/restore/fill.h"
#include "modules/restore/index_check.h"
#include "types/collection/check.h"

static void on_found(void *ctx, const struct range_finding *finding)
{
    const struct range_check *check = ctx;
    struct stored_bucket bucket = stored_decode(finding->bucket);
    if (!check->is_copy[bucket.owner][bucket.staged]) check->found(check->ctx, finding);
}

static void on_ownerless(void *ctx, uint16_t keys, const uint8_t id[VALUE_ID_SIZE])
{
    const struct range_check *check = ctx;
    struct stored_bucket bucket = stored_decode(keys);
    if (check->ownerless != NULL && !check->is_copy[bucket.owner][bucket.staged])
        check->ownerless(check->ctx, keys, id);
}

static void add(struct range_check *check, struct bytes stored, const struct value *value)
{
    if (stored.size < sizeof(uint16_t) || check->failed) return;
    struct stored_bucket bucket = stored_decode_key(stored);
    struct bytes key = bytes_skip(stored, sizeof(uint16_t));
    if (bucket.kind == ONCE_BUCKET && fill_is_unfinished(key, value->bytes))
        check->allows_orphans = true;
    if (bucket.kind == REGROUP_BUCKET) {
        struct stored_bucket copy = staging_record_target(value->bytes);
        check->is_copy[copy.owner][copy.staged] = true;
    }
    if (!fill_is_of_collections(bucket.kind, value->flags)) return;
    uint16_t keys = bucket.staged ? stored_flip(bucket.owner) : bucket.owner;
    if (check->state == NULL) {
        check->state = collection_check_new(&(struct collection_check_config){
            .memory = check->memory, .ctx = check, .found = on_found, .ownerless = on_ownerless});
    }
    if (check->state == NULL) {
        check->failed = true;
    } else if (bucket.kind == NODE_KEY_BUCKETS) {
        collection_check_key(check->state, keys, key, value);
    } else if (bucket.kind == NODE_PART_BUCKETS) {
        collection_check_part(check->state, keys, key, value->bytes);
    } else if (bucket.kind == NODE_CHORE_BUCKETS) {
        collection_check_chore(check->state, keys, key, value);
    }
}

static bool end(struct range_check *check, bool whole)
{
    bool checked = !check->failed;
    if (check->state != NULL && whole)
        checked = collection_check_end(check->state, !check->allows_orphans);
    collection_check_free(check->state);
    *check = (struct range_check){.memory = check->memory,
        .ctx = check->ctx,
        .found = check->found,
        .ownerless = check->ownerless};
    return checked;
}

const struct range_checker structure_checker = {add, end, structure_compare_indexes};
