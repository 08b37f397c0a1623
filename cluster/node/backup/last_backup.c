#include "base/text.h"
#include "cluster/node/backup/backup.h"
#include "cluster/node/membership/membership_internal.h"

/* When a backup was last verified: a record of range 0 beside those of the members, so that every member knows it,
 * also after a restart. Programs that do not know the record pass over it, so it waits for no level.
 *
 * The time is that of the leader's clock when it is told, and replaces whatever was there: no caller chooses it, and a
 * clock that was once ahead does not hide later failures. The time of the oldest backup follows, which only the
 * backup's command knows.
 *
 * A second record has the newest moment of a continuous backup, which reports its age. One more byte in that record
 * says that the backup's command reads strings in pages. */

static int64_t wall_ms(struct node *node)
{
    uint64_t monotonic_ns;
    return node_wall_ns(node, &monotonic_ns) / 1000000;
}

/* Every replica keeps its WAL for a continuous backup, as it may become the leader. The nodes' clocks need to agree
 * only roughly: the WAL's last files are readable in any case, and a gap costs only a new full backup. */
static void note_restorable(struct node *node, int64_t time_ms)
{
    enum { SKEW_MS = 2000 };
    struct node_backups *backups = &node->backups;
    node->membership.restorable_ms = time_ms;
    cache_expect_reads(&node->host);
    if (time_ms < backups->sampled_ms + SKEW_MS && backups->sampled_ms <= wall_ms(node)) return;
    backups->shipped = backups->sampled;
    backups->sampled = node->host.log.durable;
    backups->sampled_ms = wall_ms(node);
}

lsn_t backup_keep_after(struct node *node)
{
    enum { ABSENT_MS = 3600 * 1000 };
    int64_t time_ms = node->membership.restorable_ms;
    return time_ms != 0 && time_ms > wall_ms(node) - ABSENT_MS ? node->backups.shipped : UINT64_MAX;
}

bool node_has_older_backup(const struct node *node)
{
    return node->membership.restorable_ms != 0 && !node->membership.backup_reads_pages;
}

void last_backup_apply(struct node *node, struct bytes key, const struct bytes *value)
{
    bool known = value != NULL && value->size >= sizeof(uint64_t);
    int64_t time_ms = known ? (int64_t)load_u64(value->at) : 0;
    if (bytes_equal(key, bytes_of_text(META_BACKUP_KEY))) {
        bool has_oldest = known && value->size >= 2 * sizeof(uint64_t);
        node->membership.last_backup_ms = time_ms;
        node->membership.oldest_backup_ms =
            has_oldest ? (int64_t)load_u64(value->at + sizeof(uint64_t)) : 0;
    }
    if (!bytes_equal(key, bytes_of_text(META_RESTORABLE_KEY))) return;
    node->membership.backup_reads_pages = known && value->size > sizeof(uint64_t);
    note_restorable(node, time_ms);
}

ticket_t last_backup_execute(struct node *node, const char *age, struct buffer *reply)
{
    uint64_t age_ms = 0;
    bool retires = strcmp(age, BACKUP_RETIRED) == 0;
    struct bytes number = bytes_of_text(age);
    bool reads_pages = text_take_prefix(&number, BACKUP_READS_PAGES);
    bool is_of_log = retires || bytes_decimal(number, UINT32_MAX, &age_ms);
    uint64_t oldest_ms = (uint64_t)node->membership.oldest_backup_ms;
    if (text_take_prefix(&number, BACKUP_OLDEST))
        (void)bytes_decimal(number, INT64_MAX, &oldest_ms);
    size_t size = sizeof(uint64_t) + (is_of_log ? reads_pages : sizeof oldest_ms);
    ticket_t ticket = 0;
    enum err err = node_admit(node, size);
    if (err == OK) {
        node_txn_begin(node);
        struct bytes key = bytes_of_text(is_of_log ? META_RESTORABLE_KEY : META_BACKUP_KEY);
        uint8_t *at = node_put_in(node, META_RANGE, MEMBER_BUCKET, key, size, 0);
        if (at == NULL) err = ERR_NOMEM;
        if (at != NULL) store_u64(at, retires ? 0 : (uint64_t)wall_ms(node) - age_ms);
        if (at != NULL && reads_pages) at[sizeof(uint64_t)] = 1;
        if (at != NULL && !is_of_log) store_u64(at + sizeof(uint64_t), oldest_ms);
        ticket = node_txn_end(node, err == OK);
    }
    if (err == OK) {
        (void)buffer_printf(reply,
            retires ? "+the continuous backup is retired, until one runs again"
                    : "+the backup is recorded");
    } else {
        (void)buffer_printf(reply, "-the cluster takes no writes: %s", err_text(err));
    }
    return ticket;
}

int64_t node_last_backup_ms(const struct node *node)
{
    return node->membership.last_backup_ms;
}

int64_t node_oldest_backup_ms(const struct node *node)
{
    return node->membership.oldest_backup_ms;
}

int64_t node_restorable_age_ms(struct node *node)
{
    int64_t time_ms = node->membership.restorable_ms, now_ms = wall_ms(node);
    return time_ms <= 0 ? -1 : time_ms < now_ms ? now_ms - time_ms : 0;
}
