#include "cluster/node/membership/membership_internal.h"

/* Who seems to be gone: by the failure detector, which gives hints, and by connections that break or are refused. */

enum { REFUSED_MS = 3000 };

void detector_send(struct node *node)
{
    for (uint32_t i = 0; i < node->membership.swim.message_count; i++) {
        const struct swim_message *message = &node->membership.swim.messages[i];
        wire_send(&node->host, message->to, NET_CONTROL, WIRE_SWIM,
            (uint32_t)node->membership.version, bytes_of(message->bytes, message->size));
    }
    for (uint32_t i = 0; i < node->membership.swim.event_count; i++) {
        const struct swim_event *event = &node->membership.swim.events[i];
        log_info("a member's state changed", "member=%s state=%s",
            host_label(&node->host, event->node).text, swim_state_name(event->state));
        const struct net *net = &node->config.io->net;
        if (event->state == SWIM_ALIVE && net->ctx != NULL) net->kick(net->ctx, event->node);
        if (event->state == SWIM_LEFT) node->membership.report_ns = 0; /* the table is to say so */
    }
}

static void hint_groups(struct node *node, uint16_t number)
{
    for (uint32_t i = 0; i < node->host.group_slots; i++) {
        struct group *group = node->host.groups[i];
        if (group == NULL || group->raft.leader != number) continue;
        group_hint_down(group, number);
    }
}

/* A killed leader's last frames may arrive after the news that its connection has closed. They make a follower believe
 * in that leader again and ignore vote requests for an election timeout, so the hint is repeated. */
void detector_after_frame(struct node *node, const struct peer *peer)
{
    enum { LATE_MS = 100 };
    if (peer->up || peer->down_ns == 0 || node->host.failed) return;
    if (node->host.now_ns - peer->down_ns < (uint64_t)LATE_MS * 1000000)
        hint_groups(node, peer->number);
}

static void hint_down(struct node *node, uint16_t number)
{
    hint_groups(node, number);
    routing_peer_down(node, number);
    requests_peer_down(node, number);
    catchup_peer_down(&node->host, number);
    backup_peer_down(node, number);
}

/* Another process is said to speak for our number. One peer may be wrong, or have missed for a moment that an earlier
 * start of this folder has ended; if most go on to say so it is true. */
static void refused_as_copy(struct node *node, struct peer *peer)
{
    if (peer == NULL) return;
    if (peer->refused_ns == 0) peer->refused_ns = node->host.now_ns;
    uint32_t others = 0, refusing = 0;
    PEER_EACH (node, other) {
        if (!other->addressed) continue;
        others++;
        refusing += other->refused_ns != 0 &&
            node->host.now_ns - other->refused_ns >= (uint64_t)REFUSED_MS * 1000000;
    }
    if (refusing * 2 <= others) return;
    announce_refuse_self(node,
        "another process was started with this data directory or a copy of it: stop that one; if "
        "this is an older copy, run `duramen member replace %s` and start with an empty data "
        "directory and --join",
        node->name);
}

/* At this address others expect a member of a cluster that is not ours. Who has no data and has just founded a cluster
 * of its own has most likely lost that member's disk: it waits, for nobody should take its writes for the cluster's. It
 * goes on when they call no more; and a node that has data is not impressed at all. */
static void taken_for_another(struct node *node, uint16_t number)
{
    bool blank = !node->config.joined && members_present(&node->membership.table) <= 1;
    for (uint32_t i = 1; i < node->host.group_slots && !node->config.create; i++)
        blank = blank && (node->host.groups[i] == NULL || node->host.groups[i]->hash == 0);
    if (!blank) return;
    if (node->membership.mistaken_ns == 0)
        log_error("another cluster expects one of its members at this address, and this node has "
                  "no data, so it serves no clients; if that member's disk was lost, run `duramen "
                  "member replace NAME` there and start here with an empty data directory and "
                  "--join; else use another --peer address",
            "number=%u peer=%s", number, text_or_empty(node->config.peer));
    node->membership.mistaken_ns = node->host.now_ns;
}

void membership_outdated(struct node *node, uint16_t number)
{
    if (node->membership.mistaken_ns == 0)
        log_error("this data directory is an older copy: it does not know a member that contacts "
                  "it; the node serves no clients until the others accept or refuse it",
            "member=%s", host_label(&node->host, number).text);
    node->membership.mistaken_ns = node->host.now_ns;
}

void membership_event(struct node *node, uint16_t number, enum net_event event)
{
    struct peer *peer = number <= NODE_NUMBERS_MAX ? peer_of(node, number) : NULL;
    switch (event) {
    case NET_PEER_UP:
        if (peer != NULL) {
            peer->up = true;
            peer->strange = false;
            peer->refused_ns = 0;
            announce_to_peer(node, peer);
        }
        swim_hint(&node->membership.swim, number, true);
        break;
    case NET_PEER_DOWN:
        if (peer != NULL) {
            peer->up = false;
            peer->down_ns = node->host.now_ns;
        }
        swim_hint(&node->membership.swim, number, false);
        hint_down(node, number);
        break;
    case NET_PEER_STALLED:
        swim_hint(&node->membership.swim, number, false);
        break;
    case NET_REFUSED_CLUSTER:
        /* the stranger is the one at that address; we go on, and so do the others */
        if (peer == NULL || peer->strange) break;
        peer->strange = true;
        log_warn("a node of another cluster answers at a member's address and is ignored; check "
                 "which node runs there",
            "member=%s", host_label(&node->host, number).text);
        break;
    case NET_REFUSED_CLONE:
        refused_as_copy(node, peer);
        break;
    case NET_MISTAKEN:
        taken_for_another(node, number);
        break;
    }
}
