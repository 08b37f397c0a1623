#include "cluster/node/buckets/usage.h"

#include <stdlib.h>

#include "cluster/node/buckets/use_record.h"

enum { RECORD_ROOM = 2 * KEY_SIZE_MAX };

static bool find_record(
    struct node *node, const struct group *group, uint16_t bucket, struct use_record *record_out)
{
    return use_concerns(node, group, bucket) &&
        use_read(node, group, NODE_PENDING, bucket, record_out) == OK;
}

static bool is_outdated(const struct node *node, const struct use_record *record)
{
    return record->legacy && node_level(node) >= LEVEL_USAGE;
}

bool node_use(struct node *node, uint16_t range, uint16_t bucket, struct quota_amount *use_out)
{
    struct use_record record = {0};
    bool found = find_record(node, group_of(&node->host, range), bucket, &record);
    *use_out = use_amount(&record);
    return found && record.stage == USE_KINDS && !is_outdated(node, &record);
}

/* Keys stay counted. Parts are counted again, which can only give less, and the field expiries that are found are
 * exempt: so the upgrade evicts nothing. */
static void upgrade(struct use_record *record)
{
    record->legacy = false;
    record->upgrading = true;
    record->bytes[USE_PARTS] = 0;
    if (record->stage == USE_KEYS) return;
    record->stage = USE_PARTS;
    record->next = bytes_of(NULL, 0);
}

static bool clear_sizes(struct node *node, uint16_t range, uint16_t bucket)
{
    uint16_t sizes = NODE_SIZE_BUCKETS + bucket;
    return node_count(node, NODE_PENDING, range, sizes) == 0 || node_clear(node, sizes, range);
}

static bool put_counted(struct node *node, uint16_t range, uint16_t bucket,
    const struct use_record *record, const struct use_found *found)
{
    uint8_t key[USE_KEY_SIZE];
    for (size_t i = 0; i < found->sizes.count; i++) {
        if (!txn_put_size(node, range, bucket, &found->sizes.at[i])) return false;
    }
    store_u16_be(key, bucket);
    uint8_t *at = node_put_in(
        node, range, USE_BUCKET, bytes_of(key, sizeof key), use_encoded_size(record), 0);
    if (at != NULL) use_encode(record, at);
    return at != NULL;
}

/* 0.7.0 left the field expiry of a deleted hash in place, and no eviction could free its bytes. False: no room. */
static bool remove_if_stale(struct node *node, uint16_t range, uint16_t bucket, struct bytes key)
{
    uint16_t chores = NODE_CHORE_BUCKETS + bucket;
    struct value chore, hash;
    if (node_get_in(node, NODE_PENDING, range, chores, key, &chore) != OK ||
        chore.bytes.size > KEY_SIZE_MAX)
        return true;
    enum err err = read_with_expired(node, NODE_PENDING, range, bucket, chore.bytes, &hash);
    bool stale = err == ERR_NOT_FOUND || (err == OK && !chore_may_follow(hash.flags));
    return !stale || node_delete_in(node, range, chores, key);
}

static bool count(struct node *node, const struct group *group, uint16_t bucket, uint32_t limit)
{
    uint8_t room[KEY_SIZE_MAX_STORED];
    struct use_record record = {.legacy = node_level(node) < LEVEL_USAGE};
    struct use_found step = {0};
    if (!numbers_enter(node, group->id, bucket)) return false;
    bool found = find_record(node, group, bucket, &record);
    if (!found && !clear_sizes(node, group->id, bucket)) return false;
    if (is_outdated(node, &record)) upgrade(&record);
    struct use_record further = record;
    bool advanced = use_count(node, group, bucket, limit, &further, &step, room) == OK;
    if (!advanced) step.sizes.count = step.expiry_count = 0;
    bool done = (advanced || !found) &&
        put_counted(node, group->id, bucket, advanced ? &further : &record, &step);
    free(step.sizes.at);
    if (done) use_set_counts(lead_of(group), bucket, true);
    for (uint32_t i = 0; i < step.expiry_count && done; i++) {
        struct bytes key = bytes_of(step.expiries[i], FIELD_EXPIRY_KEY_SIZE);
        done = remove_if_stale(node, group->id, bucket, key);
    }
    return done;
}

bool node_use_count(struct node *node, uint16_t range, uint16_t bucket, uint32_t limit)
{
    if (node_bucket_access(node, bucket) != NODE_ACCESS_OPEN ||
        node_admit_removal(node, RECORD_ROOM) != OK)
        return false;
    node_txn_begin(node);
    return node_txn_end(node, count(node, group_of(&node->host, range), bucket, limit)) != 0;
}

static void forget(struct node *node, const struct group *group, uint16_t bucket)
{
    uint8_t key[USE_KEY_SIZE];
    struct use_record record;
    store_u16_be(key, bucket);
    if (use_read(node, group, NODE_PENDING, bucket, &record) != ERR_NOT_FOUND) {
        if (node_admit_removal(node, RECORD_ROOM) != OK) return;
        node_txn_begin(node);
        bool done = node_delete_in(node, group->id, USE_BUCKET, bytes_of(key, sizeof key)) &&
            clear_sizes(node, group->id, bucket);
        if (node_txn_end(node, done) == 0) return;
    }
    use_set_counts(lead_of(group), bucket, false);
}

void node_use_tidy(struct node *node)
{
    bool knows_quotas = node->membership.version > 0;
    if (!knows_quotas || !node_knows_level(node) || node_level(node) < LEVEL_USERS) return;
    for (uint32_t range = 1; range <= node->config.ranges; range++) {
        if (!node_serves(node, (uint16_t)range)) continue;
        const struct group *group = group_of(&node->host, (uint16_t)range);
        for (uint32_t id = 0; id < node_bucket_count(node); id++) {
            if (use_concerns(node, group, (uint16_t)id) &&
                !quota_limits(&bucket_known(node, (uint16_t)id)->settings.quota))
                forget(node, group, (uint16_t)id);
        }
    }
}

struct quota_amount node_use_drift(const struct node *node, uint16_t bucket)
{
    return node->use.drift[bucket];
}

bool node_charge(struct node *node, uint16_t range, uint16_t bucket, struct bytes key,
    size_t value_size, int64_t expires_ms)
{
    uint8_t size[sizeof(uint64_t)];
    if (bucket >= NODE_BUCKETS_MAX || node_level(node) < LEVEL_USAGE ||
        !use_concerns(node, group_of(&node->host, range), bucket))
        return true;
    store_u64(size, key.size + value_size);
    return node_put_value(node, range, NODE_CHARGE_BUCKETS + bucket, key,
        &(struct value){.bytes = bytes_of(size, sizeof size), .expires_ms = expires_ms});
}

/* ---- what a command has added ---- */

bool node_txn_mark(const struct node *node, struct node_savepoint *savepoint_out)
{
    if (node->host.drafting) *savepoint_out = node_txn_savepoint(node);
    return node->host.drafting;
}

uint32_t node_txn_growth(const struct node *node, const struct node_savepoint *savepoint,
    struct node_growth out[NODE_GROWTHS_MAX])
{
    uint32_t count = 0;
    for (size_t i = node->use.notes.count; i-- > 0;) {
        const struct use_note *note = &node->use.notes.at[i];
        uint32_t at = 0;
        if (note->effects < savepoint->effects) break;
        while (at < count && out[at].bucket != note->bucket)
            at++;
        if (at == NODE_GROWTHS_MAX) continue;
        if (at == count) out[count++] = (struct node_growth){.bucket = note->bucket};
        quota_add(&out[at].all, note->growth, 1);
        out[at].removed = out[at].removed || note->growth.of[QUOTA_BYTES] < 0;
        quota_add(&out[at].drift, note->growth, note->counted);
    }
    return count;
}
