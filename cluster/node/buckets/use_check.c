#include "cluster/node/buckets/usage.h"
#include "cluster/node/buckets/use_record.h"
#include "cluster/node/chore.h"
#include "storage/index_id.h"

/* The invariant of use_record.c: what a range has counted for a bucket is what it stores. */

struct audit {
    struct node *node;
    const struct group *group;
    uint16_t bucket;
    bool unreadable;
    const char *fault;
    int64_t live_bytes; /* in the size records of indexes, and of collections that have a key */
    int64_t sized_bytes; /* in all size records */
    bool sweeps; /* some parts wait for their removal */
};

struct scan {
    struct audit *audit;
    struct bytes prefix; /* of stored keys */
    void (*each)(struct audit *audit, struct bytes key, const struct value *value);
    struct quota_amount sum;
};

static bool visit(void *ctx, struct bytes stored, const struct value *value)
{
    struct scan *scan = ctx;
    if (!bytes_have_prefix(stored, scan->prefix)) return false;
    enum use_kind kind = use_kind_of(stored_decode_key(stored).kind);
    struct bytes key = bytes_skip(stored, 2);
    struct quota_amount amount = {{1, 0}};
    if (use_weigh(kind, key, value->bytes, &amount.of[QUOTA_BYTES]) != OK)
        scan->audit->fault = "a collection page or a quota record is malformed";
    quota_add(&scan->sum, amount, 1);
    if (scan->each != NULL) scan->each(scan->audit, key, value);
    return true;
}

/* Adds up the entries of a bucket whose keys begin with `id`, or all. `each` may be NULL. */
static struct quota_amount add_up(struct audit *audit, uint16_t bucket, struct bytes id,
    void (*each)(struct audit *audit, struct bytes key, const struct value *value))
{
    uint8_t at[KEY_SIZE_MAX_STORED];
    uint16_t stored = node_stored_bucket(audit->node, audit->group->id, bucket);
    struct scan scan = {.audit = audit, .prefix = effect_stored_key(at, stored, id), .each = each};
    if (engine_scan(audit->node->host.engine, audit->group->id, scan.prefix, false, visit, &scan) !=
        OK)
        audit->unreadable = true;
    return scan.sum;
}

/* Returns the bytes in the size record of the collection whose id `bytes` begin with. */
static int64_t check_size(struct audit *audit, struct bytes bytes)
{
    int64_t size = 0;
    if (bytes.size < VALUE_ID_SIZE) return 0;
    enum err err =
        use_read_size(audit->node, audit->group, NODE_COMMITTED, audit->bucket, bytes.at, &size);
    if (err != OK && err != ERR_NOT_FOUND) audit->unreadable = true;
    struct quota_amount parts =
        add_up(audit, NODE_PART_BUCKETS + audit->bucket, bytes_of(bytes.at, VALUE_ID_SIZE), NULL);
    if (size != parts.of[QUOTA_BYTES])
        audit->fault = "a collection's size is not that of its pages";
    return size;
}

static void on_key(struct audit *audit, struct bytes key, const struct value *value)
{
    (void)key;
    if ((value->flags & VALUE_LARGE) != 0) audit->live_bytes += check_size(audit, value->bytes);
}

static void on_size(struct audit *audit, struct bytes id, const struct value *value)
{
    uint8_t at[DELETED_KEY_SIZE];
    (void)value;
    int64_t size = check_size(audit, id);
    audit->sized_bytes += size;
    if (is_index_record(id)) audit->live_bytes += size;
    if (id.size == VALUE_ID_SIZE &&
        add_up(audit, NODE_CHORE_BUCKETS + audit->bucket, chore_deleted_key(id.at, at), NULL)
                .of[QUOTA_KEYS] > 0)
        audit->fault = "a deleted collection still counts";
}

static void on_chore(struct audit *audit, struct bytes key, const struct value *value)
{
    (void)value;
    audit->sweeps = audit->sweeps || key.size != FIELD_EXPIRY_KEY_SIZE;
}

static const char *compare(struct audit *audit, const struct use_record *record)
{
    static const struct bytes all;
    uint16_t bucket = audit->bucket;
    struct quota_amount keys = add_up(audit, bucket, all, record->legacy ? NULL : on_key);
    int64_t parts = add_up(audit, NODE_PART_BUCKETS + bucket, all, NULL).of[QUOTA_BYTES];
    if (record->keys != keys.of[QUOTA_KEYS] || record->bytes[USE_KEYS] != keys.of[QUOTA_BYTES])
        return "the keys are miscounted";
    if (record->legacy)
        return record->bytes[USE_PARTS] != parts ? "the collection pages are miscounted" : NULL;
    int64_t expiries = add_up(audit, NODE_CHORE_BUCKETS + bucket, all, on_chore).of[QUOTA_BYTES];
    int64_t charges = add_up(audit, NODE_CHARGE_BUCKETS + bucket, all, NULL).of[QUOTA_BYTES];
    (void)add_up(audit, NODE_SIZE_BUCKETS + bucket, all, on_size);
    if (record->bytes[USE_PARTS] != audit->sized_bytes ||
        (!audit->sweeps && (audit->live_bytes != parts || audit->sized_bytes != parts)))
        return "the collection pages are miscounted";
    if (record->bytes[USE_FIELD_EXPIRIES] != expiries || record->exempt > expiries)
        return "the field expiries are miscounted";
    if (record->bytes[USE_CHARGES] != charges) return "the stored replies and jobs are miscounted";
    return audit->fault;
}

const char *node_use_check(struct node *node, uint16_t range, uint16_t bucket)
{
    struct audit audit = {.node = node, .group = group_of(&node->host, range), .bucket = bucket};
    struct use_record record;
    if (audit.group == NULL || !group_readable(audit.group) ||
        !together_has_layout(node, range, bucket) ||
        node_bucket_access(node, bucket) != NODE_ACCESS_OPEN ||
        use_read(node, audit.group, NODE_COMMITTED, bucket, &record) != OK ||
        record.stage != USE_KINDS)
        return NULL;
    const char *fault = compare(&audit, &record);
    return audit.unreadable ? NULL : fault;
}
