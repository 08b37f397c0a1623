#include <stdio.h>

#include "cluster/node/membership/join.h"
#include "cluster/node/membership/membership_internal.h"

/* Who belongs to the cluster. The table of members is data of range 0, which every node has a copy of; its leader alone
 * changes it. */

/* ---- the table ---- */

void membership_open(struct node *node)
{
    members_init(&node->membership.table);
    master_open(node);
    node->membership.awaits_buckets = true;
    struct move_settings moves;
    move_settings_init(&moves);
    moves_set(&node->host, &moves);
    struct swim_settings settings = swim_settings_default();
    swim_init(&node->membership.swim, node->config.number, node->config.starts.count << 16,
        &settings, node->config.io->seed, node->host.now_ns / 1000000);
}

/* A record of MEMBER_BUCKET as of entry `index`; value: NULL if it was deleted. */
static void take_record(
    struct node *node, uint64_t index, struct bytes key, const struct bytes *value)
{
    if (placement_applied(node, key, value)) return;
    enum err err = members_apply(&node->membership.table, index, key, value);
    if (err == ERR_NOT_FOUND) moving_apply(node, key, value);
    if (err == ERR_NOT_FOUND) last_backup_apply(node, key, value);
    if (err == ERR_NOT_FOUND) master_apply(node, key, value);
    if (err != OK && err != ERR_NOT_FOUND)
        log_warn("a record of the member table cannot be read; check that all nodes run the same "
                 "version, and check the disk",
            "error=%s", err_name(err));
}

static bool load_member(void *ctx, struct bytes key, const struct value *value)
{
    struct node *node = ctx;
    uint16_t bucket = load_u16_be(key.at);
    if (bucket != META_BUCKET && bucket != MEMBER_BUCKET) return true;
    if (value->version > node->membership.newest) node->membership.newest = value->version;
    struct bytes name = bytes_of(key.at + 2, key.size - 2);
    if (bucket == META_BUCKET) users_loaded(node, name, value->bytes);
    if (bucket == MEMBER_BUCKET) take_record(node, value->version, name, &value->bytes);
    return true;
}

static bool load_bucket(void *ctx, struct bytes key, const struct value *value)
{
    if (load_u16_be(key.at) == META_BUCKET)
        bucket_load(ctx, bytes_of(key.at + 2, key.size - 2), value->bytes);
    return true;
}

static enum err scan(struct node *node, bool (*each)(void *, struct bytes, const struct value *))
{
    enum err err = engine_scan(node->host.engine, META_RANGE, bytes_of(NULL, 0), false, each, node);
    engine_read_done(node->host.engine);
    return err;
}

/* A snapshot or an interrupted checkpoint leaves records from beyond its index in the store, and replay overwrites them
 * with older ones first. With an old layout beside the count of a later switch, a node would use the wrong set of keys.
 * So it keeps the buckets that it knows, like any node that lags, until the store is one state that is no older. */
static bool may_load_buckets(const struct node *node)
{
    const struct group *meta = node->host.groups[META_RANGE];
    if (meta == NULL) return true;
    if (node->host.opening && raft_is_sole_voter(&meta->raft)) return true; /* no more will come */
    if (!health_trusts_data(meta->health) || meta->apply_paused) return false;
    /* without a vote, whole_from may be an entry that was never committed */
    uint64_t whole_from = meta->vote_suspended ? node->membership.newest : meta->whole_from;
    return meta->applied >= whole_from && meta->applied >= node->membership.version;
}

enum err membership_load(struct node *node)
{
    struct node_membership *membership = &node->membership;
    membership->newest = 0;
    TRY(scan(node, load_member));
    membership->awaits_buckets = !may_load_buckets(node);
    if (membership->awaits_buckets) return OK;
    if (membership->newest > membership->version) membership->version = membership->newest;
    return scan(node, load_bucket);
}

void membership_take(struct node *node, uint64_t index, struct bytes effects, bool with_buckets)
{
    struct effect effect;
    while (effect_next(&effects, &effect) == OK) {
        if (effect.bucket != META_BUCKET && effect.bucket != MEMBER_BUCKET) continue;
        if (index > node->membership.newest) node->membership.newest = index;
        if (with_buckets) node->membership.version = index;
        if (with_buckets && effect.bucket == META_BUCKET && effect.kind == EFFECT_PUT)
            bucket_load(node, effect.key, effect.value);
        if (effect.bucket != MEMBER_BUCKET) continue;
        node->membership.epoch++;
        take_record(node, index, effect.key, effect.kind == EFFECT_PUT ? &effect.value : NULL);
    }
}

void membership_applied(struct replica_host *host, struct bytes effects)
{
    struct node *node = node_of(host);
    ASSERT(node->host.groups[META_RANGE] != NULL);
    uint64_t index = node->host.groups[META_RANGE]->applied + 1;
    if (index <= node->membership.copied) return; /* a copy had that, and what came after */
    bool with_buckets = !node->membership.awaits_buckets && index > node->membership.version;
    membership_take(node, index, effects, with_buckets);
    users_applied(node, effects);
    if (node->membership.epoch != node->membership.placed_epoch && !node->host.opening)
        membership_table_changed(node);
}

void membership_installed(struct replica_host *host)
{
    struct node *node = node_of(host);
    if (node->host.groups[META_RANGE]->applied < node->membership.copied) return;
    members_init(&node->membership.table); /* records that are gone are not in the snapshot */
    if (membership_load(node) != OK) host_fail(&node->host, "the member table cannot be read");
    node->membership.epoch++;
    membership_table_changed(node);
}

void membership_finish_load(struct node *node)
{
    if (node->membership.awaits_buckets && may_load_buckets(node))
        membership_installed(&node->host);
}

void membership_set_address(struct node *node, uint16_t number, const char *address)
{
    const struct net *net = &node->config.io->net;
    ASSERT(number != node->config.number); /* nobody has a connection to himself */
    struct peer *peer = peer_of(node, number);
    if (net->ctx == NULL || peer == NULL) return;
    if (node->moved.checking) {
        snprintf(peer->address, sizeof peer->address, "%s", text_or_empty(address));
        return;
    }
    enum err err = net->set_peer(net->ctx, number, address);
    peer->addressed = address != NULL && err == OK;
    if (!peer->addressed) {
        peer->up = false;
        routing_peer_down(node, number);
    }
    if (err != OK)
        log_warn("a member's address cannot be used; check its --peer setting", "member=%s",
            host_label(&node->host, number).text);
}

/* An address belongs to a start of the folder: what a member has said itself may be newer than its record. */
static const char *address_of(struct node *node, const struct member *member)
{
    const struct peer *peer = peer_of(node, member->number);
    bool newer = peer != NULL && peer->address_start > member->incarnation;
    return newer ? peer->address : member->peer;
}

void membership_first_peers(struct node *node)
{
    for (uint32_t i = 0; i < node->config.peer_count; i++) {
        const struct join_peer *peer = &node->config.peers[i];
        if (peer->number != node->config.number)
            membership_set_address(node, peer->number, peer->address);
    }
}

/* The last other member leaves the table before or after it leaves the groups, so the tick asks too. A new member
 * is in the table before it is in any group. */
void membership_note_alone(struct node *node)
{
    const struct member *self = members_by_number(&node->membership.table, node->config.number);
    bool alone = members_present(&node->membership.table) <= 1;
    if (!alone || self == NULL || self->state == MEMBER_REMOVED) {
        node->membership.last_member_ns = 0;
    } else if (node->membership.last_member_ns == 0) {
        node->membership.last_member_ns = node->host.now_ns;
    }
    uint32_t last = node->membership.alone ? META_RANGE : node->config.ranges;
    for (uint32_t range = 0; range <= last && alone; range++) {
        const struct group *group = node->host.groups[range];
        alone = group != NULL && raft_is_sole_voter(&group->raft) &&
            group->raft.config.learner_count == 0;
    }
    if (node->membership.alone && !alone)
        node->membership.report_ns = 0; /* nothing was reported while nobody listened */
    node->membership.alone = alone;
}

/* A snapshot or a copy of the table may lack a member that this node never saw as removed. */
static void forget_missing(struct node *node)
{
    struct swim *swim = &node->membership.swim;
    for (uint32_t i = swim->peer_count; i-- > 0;) {
        uint16_t number = swim->peers[i].node;
        if (members_by_number(&node->membership.table, number) != NULL) continue;
        membership_set_address(node, number, NULL);
        swim_remove_member(swim, number);
    }
}

void membership_table_changed(struct node *node)
{
    ASSERT(!node->host.opening && node->membership.table.count <= MEMBERS_MAX);
    node->membership.placed_epoch = node->membership.epoch;
    forget_missing(node);
    for (uint32_t i = 0; i < node->membership.table.count; i++) {
        const struct member *member = &node->membership.table.at[i];
        bool gone = member->state == MEMBER_REMOVED;
        if (member->number == node->config.number) {
            if (!gone && member->name[0] != '\0')
                snprintf(node->name, sizeof node->name, "%s", member->name);
            continue;
        }
        membership_set_address(node, member->number, gone ? NULL : address_of(node, member));
        uint64_t store = load_u64(member->store_id);
        if (gone) {
            swim_remove_member(&node->membership.swim, member->number);
        } else if (swim_set_member(&node->membership.swim, member->number, store) != OK) {
            log_warn(
                "too many members for the failure detector; remove members that are not needed",
                "member=%s", member->name);
        }
    }
    membership_note_alone(node);
    table_copy_inform(node);
}

/* ---- decisions of the meta group's leader ---- */

static bool put_record(struct node *node, const char *key, const uint8_t *value, size_t size)
{
    ASSERT(size > 0 && size <= MEMBERS_VALUE_MAX);
    struct value record = {.bytes = bytes_of(value, size)};
    return node_put_value(node, META_RANGE, MEMBER_BUCKET, bytes_of_text(key), &record);
}

bool membership_is_changed(const struct members_decision *decision)
{
    return decision->accepted &&
        (decision->changed_count > 0 || decision->cluster_changed || decision->erased != 0 ||
            decision->level_changed);
}

static bool erase_record(struct node *node, const char *key)
{
    return node_delete_in(node, META_RANGE, MEMBER_BUCKET, bytes_of_text(key));
}

/* Behind the member's own record, which says which start it is. */
static bool put_program(struct node *node, const struct member *member)
{
    char key[MEMBERS_KEY_MAX];
    uint8_t value[MEMBERS_VALUE_MAX];
    members_program_key(member->number, key);
    if (member->program.highest == 0) return true;
    if (member->state == MEMBER_REMOVED) return erase_record(node, key);
    return put_record(node, key, value, member_program_encode(member, value));
}

static bool put_cluster(struct node *node, const struct members_decision *decision)
{
    uint8_t value[MEMBERS_VALUE_MAX];
    bool done = true;
    if (decision->cluster_changed) {
        size_t size = members_cluster_encode(decision->next_number, decision->replicas, value);
        done = put_record(node, META_CLUSTER_KEY, value, size);
    }
    if (decision->commanded && done) done = put_record(node, META_COMMANDED_KEY, &(uint8_t){1}, 1);
    if (decision->level_changed && done) {
        size_t size = members_level_encode(
            decision->level, decision->goal, release_with(decision->goal), value);
        done = put_record(node, META_LEVEL_KEY, value, size);
    }
    return done;
}

/* logs what was decided; 0: nothing to log, or not now */
ticket_t membership_propose(struct node *node, const struct members_decision *decision)
{
    if (!membership_is_changed(decision) || !node_serves(node, META_RANGE)) return 0;
    /* decided by the table as applied: no change may be under way that the decision does not know of */
    const struct group *meta = node->host.groups[META_RANGE];
    ASSERT(meta->raft.role == RAFT_LEADER);
    ASSERT(decision->changed_count <= sizeof decision->changed / sizeof *decision->changed);
    if (meta->raft.last != meta->applied) return 0;
    size_t most = 4 * MEMBERS_VALUE_MAX + place_encoded_max(node->config.ranges);
    if (node_admit(node, most) != OK) return 0;
    node_txn_begin(node);
    bool done = true;
    char key[MEMBERS_KEY_MAX];
    uint8_t value[MEMBERS_VALUE_MAX];
    if (decision->erased != 0) {
        members_key(decision->erased, key);
        done = erase_record(node, key);
    }
    for (uint32_t i = 0; i < decision->changed_count && done; i++) {
        members_key(decision->changed[i].number, key);
        done = put_record(node, key, value, member_encode(&decision->changed[i], value)) &&
            put_program(node, &decision->changed[i]);
    }
    return node_txn_end(
        node, done && put_cluster(node, decision) && placement_follow(node, decision));
}
