#include <stdio.h>
#include <stdlib.h>

#include "cluster/node/membership/membership_internal.h"

#include "base/codec.h"

/* What the operator wants done: any node takes it, as a request to the range's leader. */

static void reply_text(struct buffer *reply, bool done, const char *text)
{
    (void)buffer_printf(reply, "%c%s", done ? '+' : '-', text);
}

static void execute_transfer(
    struct node *node, uint16_t range, const char *name, struct buffer *reply)
{
    const struct member *member = members_by_name(&node->membership.table, name);
    struct group *group = group_of(&node->host, range);
    if (member == NULL || group == NULL) {
        reply_text(reply, false, "there is no such member or range");
    } else if (member->number == node->config.number) {
        const struct lead *lead = lead_of(group);
        reconciling_keep(node, group, lead->kept_ns != 0 ? lead->kept_giver : 0);
        reply_text(reply, true, TRANSFER_DONE);
    } else if (!raft_config_is_voter(&group->raft.config, member->number)) {
        reply_text(reply, false,
            TRANSFER_NO_REPLICA "; choose another (`duramen route KEY` lists the replicas)");
    } else if (!membership_looks_alive(node, member->number)) {
        reply_text(reply, false, "that member does not answer; start it, or choose another");
    } else if (!group_transfer(group, member->number)) {
        reply_text(reply, false, "the leadership transfer cannot start now; try again");
    } else {
        reply_text(reply, true, "the leadership is being handed over");
    }
}

static bool execute_on_member(
    struct node *node, uint16_t what, const char *name, struct buffer *reply, ticket_t *ticket_out)
{
    uint16_t numbers[MEMBERS_MAX];
    struct members_alive alive = membership_alive(node, numbers);
    struct members_decision decision = {0};
    if (what == NODE_MEMBER_REMOVE) {
        members_decide_remove(&node->membership.table, name, alive, &decision);
    } else if (what == NODE_MEMBER_REPLACE) {
        members_decide_replace(&node->membership.table, name, alive, &decision);
    } else if (what == NODE_MEMBER_REPLICAS) {
        uint64_t replicas = strtoull(name, NULL, 10);
        members_decide_replicas(&node->membership.table, replicas, true, alive, &decision);
    } else {
        snprintf(decision.detail, sizeof decision.detail,
            "the leader of range 0 runs version %s, which does not support this change; upgrade "
            "that node first",
            node->config.release->version);
    }
    reports_spare_copies(node, &decision);
    *ticket_out = membership_propose(node, &decision);
    if (*ticket_out == 0 && membership_is_changed(&decision)) return false;
    reply_text(reply, decision.accepted, decision.detail);
    return true;
}

bool membership_execute(
    struct node *node, struct bytes body, struct buffer *reply, ticket_t *ticket_out)
{
    char name[MEMBERS_NAME_MAX] = "";
    *ticket_out = 0;
    struct codec_reader in = {.rest = body};
    uint16_t what = codec_get_u16(&in), range = codec_get_u16(&in);
    if (in.failed || in.rest.size >= sizeof name) {
        reply_text(reply, false, "malformed request");
        return true;
    }
    struct bytes rest = in.rest;
    codec_get_copy(&in, in.rest.size, name);
    if (what == NODE_LEADER_TRANSFER) {
        execute_transfer(node, range, name, reply);
    } else if (!node_serves(node, META_RANGE)) {
        /* all else is decided by range 0's leader: a peer that has sent it to another range is wrong */
        reply_text(reply, false, "the leader of range 0 has just changed; try again");
    } else if (what == NODE_MASTER_CHECK) {
        *ticket_out = master_execute(node, rest, reply);
    } else if (what != NODE_MOVES_CHANGE && what != NODE_BACKUP_VERIFIED) {
        return execute_on_member(node, what, name, reply, ticket_out);
    } else if (node_admit(node, MOVE_SETTINGS_SIZE) == ERR_AGAIN) {
        return false; /* it waits like any other write */
    } else if (what == NODE_MOVES_CHANGE) {
        *ticket_out = moving_execute(node, name, reply);
    } else {
        *ticket_out = last_backup_execute(node, name, reply);
    }
    return true;
}

enum err node_admin_start(struct node *node, struct node_request *request, enum node_admin what,
    const char *name, uint16_t range)
{
    if (strlen(name) >= MEMBERS_NAME_MAX) return ERR_TOO_LARGE;
    struct buffer body = BUFFER_ON_STACK(4 + MEMBERS_NAME_MAX);
    codec_put_u16(&body, (uint16_t)what);
    codec_put_u16(&body, range);
    codec_put_bytes(&body, bytes_of_text(name));
    request->admin = true;
    request->read_only = false;
    bool transfer = what == NODE_LEADER_TRANSFER;
    if (transfer && range >= node->host.group_slots) return ERR_INVALID;
    return node_request_start(node, request, transfer ? range : META_RANGE, buffer_view(&body));
}
