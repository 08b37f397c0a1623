#include "base/units.h"
#include "cluster/node/keepalive.h"
#include "cluster/node/membership/membership_internal.h"

/* What this node knows of its own long command and those of its peers. keepalive.c keeps that state. */

enum { FRESH_MS = 1000 }; /* for which a member's WORKING is believed */

const struct long_command *node_long_command(const struct node *node, uint16_t number)
{
    const struct peer *peer = peer_find(node, number);
    const struct long_command *command = &node->keepalive.command;
    if (number != node->config.number) {
        if (peer == NULL || node->host.now_ns - peer->working_ns > FRESH_MS * MILLISECOND)
            return NULL;
        command = &peer->command;
    }
    return command->name[0] != '\0' ? command : NULL;
}

bool node_is_draining(const struct node *node)
{
    return node->keepalive.drain_steps > 0;
}

bool node_is_delayed(const struct node *node)
{
    PEER_EACH (node, peer) {
        if (node_long_command(node, peer->number) != NULL) return true;
    }
    return node_is_draining(node);
}

bool node_is_delayed_by(const struct node *node, uint16_t number)
{
    return node_reaches(node, number) &&
        (node_is_draining(node) || node_long_command(node, number) != NULL);
}

bool node_was_delayed_by(const struct node *node, uint16_t number)
{
    const struct peer *peer = peer_find(node, number);
    return node_is_delayed_by(node, number) ||
        (peer != NULL && peer->busy_ns != 0 &&
            node->host.now_ns - peer->busy_ns <= FRESH_MS * MILLISECOND);
}

bool node_script_is_killed(const struct node *node)
{
    const struct long_command *command = &node->keepalive.command;
    return command->name[0] != '\0' && command->killed == command->number;
}

bool node_script_is_interrupted(const struct node *node)
{
    return node_script_is_killed(node) && node->keepalive.is_interrupted;
}
