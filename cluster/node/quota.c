#include "cluster/node/quota.h"

#include "cluster/node/use.h"

enum { RECORD_ROOM = 2 * KEY_SIZE_MAX };

enum err node_quota_change(
    struct node *node, uint16_t bucket, const struct quota_wish *wish, uint32_t *serial_out)
{
    struct bucket_record record;
    TRY(bucket_read(node, bucket, &record));
    if (record.settings.mode != BUCKET_LEADER) return ERR_MISMATCH;
    return bucket_write_quota(node, bucket, wish, serial_out);
}

/* ---- what buckets use ---- */

bool node_use(struct node *node, uint16_t range, uint16_t bucket, struct quota_amount *use_out)
{
    const struct group *group = group_of(&node->host, range);
    struct use_record record = {0};
    bool found = use_concerns(node, group, bucket) && use_read(node, group, bucket, &record) == OK;
    *use_out = use_amount(&record);
    return found && record.stage == USE_COUNTED;
}

static bool count(struct node *node, const struct group *group, uint16_t bucket, uint32_t limit)
{
    uint8_t key[USE_KEY_SIZE], room[KEY_SIZE_MAX_STORED];
    struct use_record record = {0};
    if (!numbers_enter(node, group->id, bucket)) return false;
    bool found = use_concerns(node, group, bucket) && use_read(node, group, bucket, &record) == OK;
    struct use_record further = record;
    if (use_count(node, group, bucket, limit, &further, room) == OK) {
        record = further;
    } else if (found) {
        return false;
    }
    store_u16_be(key, bucket);
    uint8_t *at = node_put_in(node, group->id, USE_BUCKET, bytes_of(key, sizeof key),
        USE_RECORD_HEAD + record.next.size, 0);
    if (at == NULL) return false;
    use_encode(&record, at);
    use_set_counts(lead_of(group), bucket, true);
    return true;
}

bool node_use_count(struct node *node, uint16_t range, uint16_t bucket, uint32_t limit)
{
    if (node_admit_removal(node, RECORD_ROOM) != OK) return false;
    node_txn_begin(node);
    return txn_end(node, count(node, group_of(&node->host, range), bucket, limit)) != 0;
}

static void forget(struct node *node, const struct group *group, uint16_t bucket)
{
    uint8_t key[USE_KEY_SIZE];
    struct use_record record;
    store_u16_be(key, bucket);
    if (use_read(node, group, bucket, &record) != ERR_NOT_FOUND) {
        if (node_admit_removal(node, RECORD_ROOM) != OK) return;
        node_txn_begin(node);
        if (txn_end(node, node_delete_in(node, group->id, USE_BUCKET, bytes_of(key, sizeof key))) ==
            0)
            return;
    }
    use_set_counts(lead_of(group), bucket, false);
}

void node_use_tidy(struct node *node)
{
    if (!node_knows_level(node) || node_level(node) < LEVEL_USERS) return;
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
        quota_add(&out[at].drift, note->growth, note->counted);
    }
    return count;
}
