#include "cluster/node/backup/backup.h"
#include "cluster/node/backup/whole_values.h"
#include "cluster/node/buckets/regroup.h"
#include "cluster/node/level.h"
#include "tests/server/fake_node.h"

/* The fake node makes no backups, and restores none. */

enum err node_backup_open(
    struct node *node, enum backup_scope scope, struct node_backup **backup_out)
{
    (void)node, (void)scope, (void)backup_out;
    return ERR_BUSY;
}

enum err node_backup_state(const struct node_backup *backup)
{
    (void)backup;
    return ERR_BUSY;
}

const char *node_backup_reason(const struct node_backup *backup)
{
    (void)backup;
    return "";
}

enum err node_backup_read(struct node_backup *backup, void *at, size_t capacity, size_t *size_out)
{
    (void)backup, (void)at, (void)capacity, (void)size_out;
    return ERR_CLOSED;
}

bool node_has_older_backup(const struct node *node)
{
    (void)node;
    return false;
}

bool node_must_log_whole(struct node *node, uint16_t range, uint16_t bucket, uint64_t version)
{
    (void)node, (void)range, (void)bucket, (void)version;
    return false;
}

bool node_is_watched(struct node *node, uint16_t range, uint16_t bucket, struct bytes key)
{
    (void)node, (void)range, (void)bucket, (void)key;
    return false;
}

void node_txn_want_copies(struct node *node, node_copy_fn *copy, void *ctx)
{
    (void)node, (void)copy, (void)ctx;
}

bool node_txn_wants_copies(const struct node *node)
{
    (void)node;
    return false;
}

uint8_t *node_put_copy(struct node *node, struct effect header, size_t size)
{
    (void)node, (void)header, (void)size;
    return NULL;
}

bool node_mark_prefix(struct node *node, uint16_t range, uint16_t bucket, struct bytes prefix)
{
    (void)node, (void)range, (void)bucket, (void)prefix;
    return true;
}

enum err node_store_marks(struct node *node, uint16_t range)
{
    (void)node, (void)range;
    return OK;
}

bool node_put_instead(
    struct node *node, uint16_t range, uint16_t bucket, struct bytes key, const struct value *value)
{
    return node_put_value(node, range, bucket, key, value);
}

int64_t node_restorable_age_ms(struct node *node)
{
    (void)node;
    return -1;
}

enum err node_bucket_replace(struct node *node, uint16_t bucket, uint16_t source, uint64_t bytes)
{
    (void)node, (void)bucket, (void)source, (void)bytes;
    return ERR_UNSUPPORTED;
}

int64_t node_last_backup_ms(const struct node *node)
{
    (void)node;
    return 0;
}

int64_t node_oldest_backup_ms(const struct node *node)
{
    (void)node;
    return 0;
}

bool node_backup_has_news(const struct node_backup *backup)
{
    (void)backup;
    return false;
}

void node_backup_close(struct node_backup *backup)
{
    (void)backup;
}
