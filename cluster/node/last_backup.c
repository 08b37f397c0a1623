#include "cluster/node/backup.h"
#include "cluster/node/membership_internal.h"

/* When a backup was last verified: a record of range 0 beside those of the members, so that every member knows it,
 * also after a restart. Programs that do not know the record pass over it, so it waits for no level.
 *
 * The time is that of the leader's clock when it is told, and replaces whatever was there: no caller chooses it, and a
 * clock that was once ahead does not hide later failures. */

void last_backup_apply(struct node *node, struct bytes key, const struct bytes *value)
{
    if (!bytes_equal(key, bytes_of_text(META_BACKUP_KEY))) return;
    bool known = value != NULL && value->size >= sizeof(uint64_t);
    node->membership.last_backup_ms = known ? (int64_t)load_u64(value->at) : 0;
}

ticket_t last_backup_execute(struct node *node, struct buffer *reply)
{
    uint64_t monotonic_ns;
    ticket_t ticket = 0;
    enum err err = node_admit(node, sizeof(uint64_t));
    if (err == OK) {
        node_txn_begin(node);
        struct bytes key = bytes_of_text(META_BACKUP_KEY);
        uint8_t *at = node_put_in(node, META_RANGE, MEMBER_BUCKET, key, sizeof(uint64_t), 0);
        if (at == NULL) err = ERR_NOMEM;
        if (at != NULL) store_u64(at, (uint64_t)(node_wall_ns(node, &monotonic_ns) / 1000000));
        ticket = node_txn_end(node, err == OK);
    }
    if (err == OK) {
        (void)buffer_printf(reply, "+the backup is recorded");
    } else {
        (void)buffer_printf(reply, "-the cluster takes no writes: %s", err_text(err));
    }
    return ticket;
}

int64_t node_last_backup_ms(const struct node *node)
{
    return node->membership.last_backup_ms;
}
