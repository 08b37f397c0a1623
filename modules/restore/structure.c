#include "modules/restore/structure.h"

#include "modules/restore/fill.h"
#include "types/collection/check.h"

static void on_found(void *ctx, const struct range_finding *finding)
{
    const struct range_check *check = ctx;
    if (check->staging[finding->bucket % NODE_BUCKETS_MAX] != 1 + finding->bucket / NODE_STAGED)
        check->found(check->ctx, finding);
}

static void add(struct range_check *check, struct bytes stored, const struct value *value)
{
    if (stored.size < sizeof(uint16_t) || check->failed) return;
    uint16_t staged = load_u16_be(stored.at) & NODE_STAGED;
    uint16_t bucket = load_u16_be(stored.at) - staged, owner = bucket % NODE_BUCKETS_MAX;
    struct bytes key = bytes_skip(stored, sizeof bucket);
    if (bucket == ONCE_BUCKET && fill_is_unfinished(key, value->bytes))
        check->allows_orphans = true;
    if (bucket == REGROUP_BUCKET && key.size == sizeof owner && value->bytes.size == 6) {
        uint16_t copy = load_u16(value->bytes.at + sizeof(uint32_t));
        check->staging[copy % NODE_BUCKETS_MAX] = (uint8_t)(1 + copy / NODE_STAGED);
    }
    if (!fill_is_of_collections(bucket, value->flags)) return;
    if (check->state == NULL) {
        check->state = collection_check_new(&(struct collection_check_config){
            .memory = check->memory, .ctx = check, .found = on_found});
    }
    if (check->state == NULL) {
        check->failed = true;
    } else if (bucket == owner) {
        collection_check_key(check->state, staged + owner, key, value);
    } else if (bucket == NODE_PART_BUCKETS + owner) {
        collection_check_part(check->state, staged + owner, key, value->bytes);
    } else if (bucket == NODE_CHORE_BUCKETS + owner) {
        collection_check_chore(check->state, staged + owner, key, value);
    }
}

static bool end(struct range_check *check, bool whole)
{
    bool checked = !check->failed;
    if (check->state != NULL && whole)
        checked = collection_check_end(check->state, !check->allows_orphans);
    collection_check_free(check->state);
    *check =
        (struct range_check){.memory = check->memory, .ctx = check->ctx, .found = check->found};
    return checked;
}

const struct range_checker structure_checker = {add, end};
