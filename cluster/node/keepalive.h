#ifndef CLUSTER_NODE_KEEPALIVE_H
#define CLUSTER_NODE_KEEPALIVE_H

#include "cluster/node/request.h"

/* A node whose thread is at one piece of work for long keeps its leaderships, and nobody's deadline counts that time
 * (docs/decisions/0089-long-commands-and-large-transactions.md). */

enum { NODE_KEEPALIVE_MS = 50, NODE_COMMAND_NAME_SIZE = 40 };

/* What a member is busy with. */
struct long_command {
    char name[NODE_COMMAND_NAME_SIZE]; /* empty: nothing */
    bool is_script;
    uint32_t number; /* counts the member's long commands */
    uint32_t killed; /* the number of the last one that was killed */
    uint64_t ms; /* for which it has run */
};

/* Sends keepalives if the turn, or the last keepalive, is NODE_KEEPALIVE_MS ago. Allowed at any time. */
void node_keep_alive(struct node *node);
/* The same for a running command. False: the command has not been long so far. */
bool node_command_goes_on(struct node *node, const char *name, bool is_script);
/* After such a command, outside of its transaction. The node's time moves on. */
void node_command_ended(struct node *node);
/* Of this or another member; NULL: it is not busy. */
const struct long_command *node_long_command(const struct node *node, uint16_t number);

/* During a long command, and not within node_poll(): receives from peers. RPCs are queued, and messages that would
 * change a replica wait for the next node_poll(). */
void node_poll_while_busy(struct node *node);
/* Offers the queued RPCs of other nodes that certainly have not run. If `refuse` returns true, its reply is sent. */
void node_refuse_queued(struct node *node, bool (*refuse)(struct bytes body, struct buffer *reply));

/* Kills the script that runs on this member, or else on another one. ERR_NOT_FOUND: there is none, or it has ended by
 * itself. ERR_AGAIN: another member has been asked; call it with `again` in a later turn. */
enum err node_kill_script(struct node *node, bool again) MUST_CHECK;
bool node_script_is_killed(const struct node *node);

#endif
