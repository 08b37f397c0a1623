#include "base/units.h"
#include "cluster/node/membership/master_internal.h"

/* A record of range 0 names the master, and only that range's leader changes it. Each epoch therefore has one master,
 * and a node's epoch never falls. Without a record the founder is the master, in epoch 1. */

enum {
    RECORD_SIZE = 10,
    SILENT_MS = 1000, /* a member that was heard within this time is not dead */
};

/* ---- the record ---- */

static void put_record(struct buffer *out, struct master_record record)
{
    codec_put_u16(out, record.number);
    codec_put_u64(out, record.epoch);
}

void master_take_record(struct node *node, struct bytes value)
{
    struct codec_reader in = {.rest = value};
    struct master_record record = {.number = codec_get_u16(&in)};
    record.epoch = codec_get_u64(&in);
    if (!in.failed && record.epoch > node->master.record.epoch) node->master.record = record;
}

void master_open(struct node *node)
{
    node->master.record = (struct master_record){.number = 1, .epoch = 1};
}

void master_apply(struct node *node, struct bytes key, const struct bytes *value)
{
    if (value != NULL && bytes_equal(key, bytes_of_text(META_MASTER_KEY)))
        master_take_record(node, *value);
}

/* ---- members, as this node sees them ---- */

bool member_is_connected(const struct node *node, uint16_t number)
{
    const struct peer *peer = peer_find(node, number);
    return number == node->config.number || (peer != NULL && peer->up);
}

uint64_t member_heard_ns(const struct node *node, uint16_t number)
{
    const struct peer *peer = peer_find(node, number);
    return peer != NULL ? peer->heard_ns : 0;
}

static bool takes_clients(const struct node *node, const struct member *member)
{
    if (member == NULL || !member->joined || member->state == MEMBER_REMOVED) return false;
    const struct peer *peer = peer_find(node, member->number);
    bool stops =
        member->number == node->config.number ? node->handing_over : peer != NULL && peer->stopping;
    return !stops && (strchr(member->resp, ':') != NULL || member->tls_resp[0] != '\0');
}

bool master_is_gone(const struct node *node, uint16_t number)
{
    return !takes_clients(node, members_by_number(&node->membership.table, number)) ||
        (!membership_looks_alive(node, number) &&
            node->host.now_ns - member_heard_ns(node, number) >= SILENT_MS * MILLISECOND);
}

bool master_is_candidate(const struct node *node, const struct member *member, uint16_t master)
{
    return member->number != master && member->state == MEMBER_MEMBER &&
        takes_clients(node, member);
}

uint16_t master_successor(const struct node *node, uint16_t master)
{
    for (uint32_t i = 0; i < node->membership.table.count; i++) {
        const struct member *member = &node->membership.table.at[i];
        if (master_is_candidate(node, member, master) && node_reaches(node, member->number))
            return member->number;
    }
    return 0;
}

/* ---- at the leader of range 0 ---- */

/* One broken connection may be a fault of the network. Two mean that the process has ended, long before the failure
 * detector says so. */
static bool must_replace(const struct node *node, struct codec_reader *in)
{
    const struct master_record *record = &node->master.record;
    enum master_reason reason = codec_get_u8(in);
    uint16_t sender = codec_get_u16(in);
    bool is_current = codec_get_u64(in) == record->epoch && !in->failed;
    if (master_is_gone(node, record->number)) return true;
    if (reason == MASTER_DISCONNECTED && is_current)
        return sender != node->config.number && !member_is_connected(node, record->number);
    return reason == MASTER_REPLACE && is_current;
}

static ticket_t propose(struct node *node, struct master_record record)
{
    struct buffer value = BUFFER_ON_STACK(RECORD_SIZE);
    put_record(&value, record);
    /* a full disk must not keep clients at a dead master */
    if (node_admit_removal(node, RECORD_SIZE) != OK) return 0;
    node_txn_begin(node);
    return node_txn_end(node,
        node_put_value(node, META_RANGE, MEMBER_BUCKET, bytes_of_text(META_MASTER_KEY),
            &(struct value){.bytes = buffer_view(&value)}));
}

ticket_t master_execute(struct node *node, struct bytes body, struct buffer *reply)
{
    const struct group *meta = node->host.groups[META_RANGE];
    struct master_record record = node->master.record;
    ASSERT(node_serves(node, META_RANGE));
    struct master_record next = {master_successor(node, record.number), record.epoch + 1};
    ticket_t ticket = 0;
    /* an entry that is not applied may have a newer record; the sender asks again */
    if (meta->raft.last == meta->applied && next.number != 0 &&
        must_replace(node, &(struct codec_reader){.rest = body}))
        ticket = propose(node, next);
    codec_put_u8(reply, '+');
    put_record(reply, ticket != 0 ? next : record);
    return ticket != 0 ? ticket : node_read_ticket(node, META_RANGE, NODE_COMMITTED);
}
