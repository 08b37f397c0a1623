#include "modules/restore/structure.h"

#include "modules/restore/fill.h"
#include "types/collection/check.h"

static void add(struct range_check *check, struct bytes stored, const struct value *value)
{
    if (stored.size < sizeof(uint16_t) || check->failed) return;
    uint16_t bucket = load_u16_be(stored.at), owner = bucket % NODE_BUCKETS_MAX;
    struct bytes key = bytes_skip(stored, sizeof bucket);
    if (bucket == ONCE_BUCKET && fill_is_unfinished(key, value->bytes))
        check->allows_orphans = true;
    if (!fill_is_of_collections(bucket, value->flags)) return;
    if (check->state == NULL) {
        check->state = collection_check_new(&(struct collection_check_config){
            .memory = check->memory, .ctx = check->ctx, .found = check->found});
    }
    if (check->state == NULL) {
        check->failed = true;
    } else if (bucket == owner) {
        collection_check_key(check->state, owner, key, value);
    } else if (bucket == NODE_PART_BUCKETS + owner) {
        collection_check_part(check->state, owner, key, value->bytes);
    } else if (bucket == NODE_CHORE_BUCKETS + owner) {
        collection_check_chore(check->state, owner, key, value);
    }
}

static bool end(struct range_check *check, bool whole)
{
    bool checked = !check->failed;
    if (check->state != NULL && whole)
        checked = collection_check_end(check->state, !check->allows_orphans);
    collection_check_free(check->state);
    check->state = NULL;
    check->failed = check->allows_orphans = false;
    return checked;
}

const struct range_checker structure_checker = {add, end};
