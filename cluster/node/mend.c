#include "cluster/node/node_internal.h"
#include "storage/patch.h"

/* Damaged values when no replica has the whole range (decision 27). A replica tells the leader which of its values fail
 * their checksum, and the leader writes its own again, as a client would who reads a key and sets it to what it has. So
 * every replica gets the value with the log, in order. As soon as one is whole the others fetch from it what they still
 * lack: repair.c.
 *
 *   MEND  u64 index applied | the key as it is stored */

enum {
    LOOK_NS = 2000000, /* at damaged values, per tick */
    LACK_MS = 2000, /* so long a leader mends what it can before it hands over what it cannot */
    MOVES_MAX = 3,
    WRITE_BYTES = 8 << 20, /* between two ticks, and one value more: clients write, too */
};

static void ask_leader(const struct group *group, const struct damage_place *place)
{
    uint16_t leader = group->raft.leader;
    if (!group->repair.by_value || leader == 0 || leader == group->host->config.number) return;
    ASSERT(place->key_size <= KEY_SIZE_MAX_STORED);
    uint8_t *at = wire_add(
        group->host, leader, NET_CONTROL, WIRE_MEND, group->id, 8 + (size_t)place->key_size);
    if (at == NULL) return;
    store_u64(at, group->applied);
    memcpy(at + 8, place->key, place->key_size);
}

/* Of a copy that is given up or comes in anew nothing has to be known. */
static struct group *damaged_group(const struct node *node, const struct damage_place *place)
{
    struct group *group = group_of(&node->host, place->range);
    return group != NULL && health_trusts_data(group->health) ? group : NULL;
}

static void note_groups(struct node *node)
{
    struct damage_place place;
    for (uint32_t i = 0; i < node->host.group_slots; i++) {
        struct group *group = node->host.groups[i];
        if (group != NULL && group->damage == DAMAGE_VALUES) group->damage = DAMAGE_NONE;
    }
    for (size_t i = 0; engine_damaged(node->host.engine, i, &place); i++) {
        struct group *group = damaged_group(node, &place);
        if (group != NULL) copy_note_damage(group, ERR_CORRUPT);
    }
}

void mend_tick(struct node *node)
{
    uint64_t started_ns = host_clock_ns(&node->host);
    node->mend.bytes = 0;
    bool newer = false;
    while (host_clock_ns(&node->host) - started_ns < LOOK_NS) {
        struct damage_place place;
        if (!engine_damaged(node->host.engine, node->mend.next, &place)) {
            node->mend.next = 0;
            break;
        }
        enum err err = engine_damaged_look(node->host.engine, &place);
        if (err == OK) continue; /* another has its index */
        node->mend.next++;
        newer = newer || err == ERR_AGAIN;
        const struct group *group = damaged_group(node, &place);
        if (err == ERR_CORRUPT && group != NULL) ask_leader(group, &place);
    }
    /* whoever fetches a copy from here gets it from the store */
    if (newer) host_want_checkpoint(&node->host);
    note_groups(node);
}

/* The leader does not have the value either: a third replica may have it, and mends it as the leader. */
static void hand_over(struct group *group, uint16_t asks)
{
    struct raft *raft = &group->raft;
    ASSERT(raft->role == RAFT_LEADER);
    uint64_t now_ms = group->host->now_mono_ms;
    if (group->repair.wrote_ms == 0) group->repair.wrote_ms = now_ms;
    if (now_ms - group->repair.wrote_ms < LACK_MS || group->repair.moves == MOVES_MAX) return;
    if (copy_elsewhere(group) != 0) return; /* repair_tick() knows what to do */
    for (uint32_t i = 0; i < raft->progress_count; i++) {
        const struct raft_progress *peer = &raft->progress[i];
        bool suits = peer->node != asks && raft_config_is_voter(&raft->config, peer->node) &&
            peer->active && copy_of_peer_is_current(group, peer);
        if (!suits || !group_transfer(group, peer->node)) continue;
        group->repair.moves++;
        return;
    }
}

/* The leader writes the key's last state in its log: it reads the pending view, and no other command runs between that
 * read and the proposal. */
static void write_again(struct group *group, uint16_t bucket, struct bytes key, struct value value)
{
    struct node *node = node_of(group->host);
    ASSERT(group->id != META_RANGE && node_serves(node, group->id));
    /* what is not written now is asked for again */
    if (node->mend.bytes > WRITE_BYTES) return;
    if (node_admit(node, key.size + value.bytes.size) != OK) return;
    node_txn_begin(node);
    if (node_txn_end(node, node_put_value(node, group->id, bucket, key, &value)) == 0) return;
    node->mend.bytes += key.size + value.bytes.size;
    group->repair.wrote_ms = node->host.now_mono_ms;
}

bool mend_on_message(struct group *group, uint16_t from, const struct message *message)
{
    struct node *node = node_of(group->host);
    struct bytes body = message->body;
    if (body.size < 8 + 2 || body.size > 8 + KEY_SIZE_MAX_STORED) return false;
    if (!node_serves(node, group->id) || raft_progress_of(&group->raft, from) == NULL) return true;
    if (group->id == META_RANGE) return true; /* who writes there compares with what it knows */
    uint16_t bucket = node_stored_bucket(node, group->id, load_u16_be(body.at + 8));
    struct bytes key = bytes_of(body.at + 10, body.size - 10);
    /* a leader whose data differs from the others', or with pages that it cannot read, spreads nothing of it */
    if (group->damage == DAMAGE_RANGE) {
        hand_over(group, from);
        return true;
    }
    /* a staged copy has to wait for its switch, or a changefeed would report it */
    if (stored_decode(bucket).staged) return true;
    struct value value;
    enum err err = node_get_in(node, NODE_PENDING, group->id, bucket, key, &value);
    if (err == ERR_CORRUPT) hand_over(group, from);
    if (err != OK) return true; /* the follower will apply the delete, too */
    /* A newer put repairs the follower by itself, but a patch does not. */
    const struct bucket_layout *layout = layout_of(node, group->id, bucket);
    uint64_t version = load_u64(body.at) + (layout != NULL ? layout->version_base : 0);
    if (value.version <= version || patch_may_give(bucket, value.bytes.size))
        write_again(group, bucket, key, value);
    return true;
}
