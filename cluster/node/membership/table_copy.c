#include "cluster/node/buckets/regroup.h"
#include "cluster/node/membership/membership_internal.h"
#include "cluster/node/membership/users.h"

/* Range 0 has the members, the names of buckets and the users. Its voters and a few observers have a replica of it;
 * where there are more members, the others get copies: the state of range 0 at one index, from whoever has a newer one.
 * That somebody has one is told by every message of the failure detector, so the news reaches all in a time that grows
 * with the logarithm of their number, and nobody has to tell a thousand.
 *
 * The server saves a copy in the background, so after a start the member may have an older one or none, and asks.
 * A saved copy is unconfirmed until the leader of range 0 is heard, or a member sends a copy that is not.
 * What it has confirmed of other members' starts it keeps in its log by itself (starts_keep_all()). */

enum {
    EVERYBODY_MAX = 5, /* up to so many members all have a replica */
    OBSERVERS_MAX = 2, /* beyond that */
    ASK_MS = 250,
    MISSED_MS = 1500, /* whoever heard range 0's leader within this gets all by its replica */
};

void table_copy_inform(struct node *node)
{
    struct node_membership *membership = &node->membership;
    const struct members *table = &membership->table;
    const struct place_range *voters = &membership->placement[META_RANGE];
    bool everybody = members_present(table) <= EVERYBODY_MAX;
    membership->informed_count = 0;
    for (uint8_t i = 0; i < voters->count; i++)
        membership->informed[membership->informed_count++] = voters->nodes[i];
    uint32_t observers = 0;
    for (uint32_t i = 0; i < table->count && voters->count > 0; i++) {
        if (membership->informed_count == INFORMED_MAX)
            break; /* by an odd record of the placement */
        const struct member *member = &table->at[i];
        bool suits = everybody ? member->state != MEMBER_REMOVED
                               : member->state == MEMBER_MEMBER && observers < OBSERVERS_MAX;
        if (!suits || membership_informed(node, member->number)) continue;
        membership->informed[membership->informed_count++] = member->number;
        observers++;
    }
    ASSERT(membership->informed_count <= INFORMED_MAX);
}

/* Its own replica of range 0 gets what is new. */
static bool is_replicating(const struct node *node)
{
    const struct group *meta = node->host.groups[META_RANGE];
    if (meta == NULL || meta->raft.config.voter_count == 0) return false;
    if (meta->raft.role == RAFT_LEADER) return true;
    if (meta->stale_ns != 0) return false; /* a report says that this replica was dropped */
    return meta->raft.leader != 0 && meta->raft.now_ms - meta->raft.heard_ms < MISSED_MS;
}

uint64_t node_table_version(const struct node *node)
{
    return node->membership.version;
}

bool node_has_table(const struct node *node, uint64_t version)
{
    const struct group *meta = node->host.groups[META_RANGE];
    return node->membership.version >= version ||
        (meta != NULL && !node->membership.awaits_buckets && meta->applied >= version);
}

bool table_copy_is_unconfirmed(const struct node *node)
{
    return node->membership.is_from_disk && node->host.reports[META_RANGE].heard_ns == 0;
}

static bool may_ask(const struct node *node, uint64_t pause_ms)
{
    return node->host.now_ns - node->membership.asked_ns >= pause_ms * 1000000;
}

static void ask(struct node *node, uint16_t number)
{
    if (number == 0 || number == node->config.number || !may_ask(node, ASK_MS)) return;
    node->membership.asked_ns = node->host.now_ns;
    wire_send_words(&node->host, number, NET_CONTROL, WIRE_TABLE_WANTED,
        table_copy_is_unconfirmed(node), &node->membership.version, 1);
}

void table_copy_on_hint(struct node *node, uint16_t from, uint32_t version)
{
    if (version > (uint32_t)node->membership.version && !is_replicating(node)) ask(node, from);
}

void table_copy_want_from(struct node *node, uint16_t number)
{
    if (!is_replicating(node)) ask(node, number);
}

void table_copy_want(struct node *node)
{
    table_copy_want_from(node, node_range_leader(node, META_RANGE));
}

void node_want_layouts(struct node *node)
{
    enum { HURRIED_MS = 20 };
    if (may_ask(node, HURRIED_MS)) node->membership.asked_ns = 0;
    table_copy_want(node);
}

void node_users_want(struct node *node, uint16_t from, uint64_t version)
{
    if (is_replicating(node)) return;
    if (version > node->users.wanted) node->membership.asked_ns = 0; /* somebody waits for it */
    if (version > node->users.wanted) node->users.wanted = version;
    ask(node, from != 0 ? from : node_range_leader(node, META_RANGE));
}

void table_copy_tick(struct node *node)
{
    bool founding = node->config.number == 1 && !node->config.joined;
    bool knows = node->membership.table.count > 0 && !table_copy_is_unconfirmed(node);
    /* After a partition the failure detector probes up to eight times less often, and so brings the news late. */
    bool hears_late =
        node->membership.swim.health > 0 && !membership_informed(node, node->config.number);
    if (((knows || founding) && !hears_late) || is_replicating(node)) return;
    /* Whoever has an address is asked, in turn. But whoever has said that it knows something newer comes first. */
    if (!may_ask(node, 2 * ASK_MS)) return;
    uint32_t end = (uint32_t)node->peers.count;
    for (uint32_t i = 0; i < end; i++) {
        const struct peer *peer = node->peers.at[(node->membership.ask_at + i) % end];
        if (peer == NULL || !peer->addressed) continue;
        ask(node, peer->number);
        node->membership.ask_at = (node->membership.ask_at + i + 1) % end;
        return;
    }
}

/* ---- giving ---- */

static bool copy_one(void *ctx, struct bytes key, const struct value *value)
{
    struct buffer *out = ctx;
    uint16_t bucket = load_u16_be(key.at);
    if (bucket != META_BUCKET && bucket != MEMBER_BUCKET) return true;
    struct effect effect = {.kind = EFFECT_PUT,
        .range = META_RANGE,
        .bucket = bucket,
        .key = bytes_of(key.at + 2, key.size - 2)};
    size_t size = effect_size(effect.key.size, value->bytes.size);
    uint8_t *at = buffer_reserve(out, size);
    if (at == NULL) return false;
    memcpy(effect_encode(at, &effect, value->bytes.size), value->bytes.at, value->bytes.size);
    buffer_wrote(out, size);
    return true;
}

/* u64 index | the records as effects; false: not now. */
static bool copy_replica(struct node *node, struct buffer *out)
{
    const struct group *meta = node->host.groups[META_RANGE];
    codec_put_u64(out, meta->applied);
    enum err err =
        engine_scan(node->host.engine, META_RANGE, bytes_of(NULL, 0), false, copy_one, out);
    engine_read_done(node->host.engine);
    return err == OK && !out->failed;
}

void table_copy_on_wanted(struct node *node, uint16_t from, struct bytes body, bool is_unconfirmed)
{
    uint64_t has = body.size >= 8 ? load_u64(body.at) : UINT64_MAX;
    bool doubts = table_copy_is_unconfirmed(node) && !is_replicating(node);
    if (is_unconfirmed && !doubts) has = 0;
    if (node->membership.version <= has) return;
    struct buffer made = {0};
    struct bytes copy = buffer_view(&node->membership.copy);
    bool own = is_replicating(node) && group_readable(node->host.groups[META_RANGE]);
    if (own && copy_replica(node, &made)) copy = buffer_view(&made);
    if (copy.size > 0 && load_u64(copy.at) > has)
        wire_send(&node->host, from, NET_DATA, WIRE_TABLE, doubts, copy);
    buffer_deinit(&made);
}

/* ---- taking ---- */

static bool is_sound(struct bytes effects)
{
    struct effect effect;
    enum err err;
    while ((err = effect_next(&effects, &effect)) == OK) {
        if (effect.kind != EFFECT_PUT || effect.range != META_RANGE) return false;
    }
    return err == ERR_NOT_FOUND;
}

bool table_copy_on_table(struct node *node, struct bytes body, bool is_unconfirmed)
{
    struct codec_reader in = {.rest = body};
    uint64_t index = codec_get_u64(&in);
    struct bytes effects = in.rest; /* the message is padded to 8, as effects are */
    if (index == 0 || !is_sound(effects)) return false;
    if (!is_unconfirmed) node->membership.is_from_disk = false;
    if (index <= node->membership.version || is_replicating(node)) return true;
    if (index < node->membership.newest) return true; /* the members would go back */
    buffer_reset(&node->membership.copy, SIZE_MAX);
    if (buffer_append(&node->membership.copy, body.at, body.size) != OK) {
        buffer_deinit(&node->membership.copy);
        wire_dropped(&node->host, NODE_DROP_NO_MEMORY);
        return true;
    }
    if (node->membership.table.count == 0) node->membership.is_from_disk = is_unconfirmed;
    members_init(&node->membership.table);
    starts_logged(&node->host, body);
    membership_take(node, index, effects, true);
    users_copied(node, effects);
    node->membership.copied = index;
    node->host.stats.table_copies++;
    membership_table_changed(node);
    return true;
}

struct bytes node_table_copy(const struct node *node)
{
    return buffer_view(&node->membership.copy);
}

void table_copy_open(struct node *node)
{
    const struct group *meta = node->host.groups[META_RANGE];
    struct bytes copy = node->config.table_copy;
    node->config.table_copy = (struct bytes){0};
    /* the node may have got a replica since it saved the copy */
    if (copy.size == 0 || (meta != NULL && meta->raft.last >= load_u64(copy.at))) return;
    (void)table_copy_on_table(node, copy, true); /* else it asks for one */
    node->membership.is_from_disk = node->membership.copied != 0;
}
