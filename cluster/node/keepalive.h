#ifndef CLUSTER_NODE_KEEPALIVE_H
#define CLUSTER_NODE_KEEPALIVE_H

#include "cluster/node/rpc/request.h"

/* Keepalives: a node whose event loop is busy with one long task keeps its leaderships, and no timeout counts that time
 * (docs/decisions/0089-long-commands-and-large-transactions.md). */

enum { NODE_KEEPALIVE_MS = 50, NODE_COMMAND_NAME_SIZE = 40 };

/* The long command that a member is running. */
struct long_command {
    char name[NODE_COMMAND_NAME_SIZE]; /* empty: none */
    bool is_script;
    uint32_t number; /* counts the member's long commands */
    uint32_t killed; /* the number of the last one that was killed */
    uint64_t ms; /* how long it has run */
};

/* Sends keepalives if NODE_KEEPALIVE_MS have passed since the turn began, or since the last ones. Safe at any time. */
void node_keep_alive(struct node *node);
/* Like node_keep_alive(), from a running command. False: the command does not count as long yet. */
bool node_command_goes_on(struct node *node, const char *name, bool is_script);
/* Call after a long command, outside of its transaction. Advances the node's time, and begins the drain. */
void node_command_ended(struct node *node);
/* The rule for long commands: what the node knows of its clients and peers is out of date until it has *drained* its
 * input. From a long command until the end of the next turn's input, no other command runs, no RPC is evaluated and no
 * blocked client is served. The owner must report closed connections in that turn, before node_turn_end(). */
bool node_is_draining(const struct node *node);
/* Returns whether a long command may be delaying replies: this node drains, or another member runs such a command. */
bool node_is_delayed(const struct node *node);
/* The same for the replies of one member, which is alive. A timeout for them must restart while this is true. */
bool node_is_delayed_by(const struct node *node, uint16_t number);
/* Returns the long command of this or another member; NULL: the member is not busy. */
const struct long_command *node_long_command(const struct node *node, uint16_t number);

/* During a long command, and not within node_poll(): receives from peers. RPCs are queued, and messages that would
 * change a replica wait for the next node_poll(). */
void node_poll_while_busy(struct node *node);
/* Calls `refuse` for each queued RPC of another node that certainly has not run. If it returns true, its reply is
 * sent. */
void node_refuse_queued(struct node *node, bool (*refuse)(struct bytes body, struct buffer *reply));

/* Kills the script that runs on this member, or else on another one. ERR_NOT_FOUND: there is none, or it has ended by
 * itself. ERR_AGAIN: another member has been asked; call it with `again` in a later turn. */
enum err node_kill_script(struct node *node, bool again) MUST_CHECK;
/* Kills this member's script for a shutdown. The next leader can run a forwarded one again. */
void node_interrupt_script(struct node *node);
bool node_script_is_killed(const struct node *node);
bool node_script_is_interrupted(const struct node *node);

#endif
