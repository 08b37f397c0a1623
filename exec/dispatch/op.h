#ifndef EXEC_DISPATCH_OP_H
#define EXEC_DISPATCH_OP_H

#include "exec/call/call.h"
#include "resp/resp_queue.h"

/* The entry points of command execution. A front end (a *door*) passes its clients' commands to op_submit(), which
 * routes them and decides what their replies wait for. The process passes the node's events to the other functions. */

/* ---- for a front end (exec/dispatch/route.c, pipeline.c) ---- */

/* Runs the client's next command here or at the leader of its keys, or queues it (MULTI). The reply comes now or later
 * through door->answered(). `size` is the bytes of all arguments. False: the command was not taken; the caller keeps it
 * and submits it again in a later turn or, if the client is `blocked`, after door->resume(). */
bool op_submit(struct op_client *client, uint32_t argc, const struct bytes *argv, size_t size);
/* As op_submit(), for the first command of a queue. Those after it may run with it (exec/dispatch/series.h). Returns
 * how many commands were taken; the caller pops them. */
uint32_t op_submit_queued(struct op_client *client, const struct resp_queue *queue);
/* As op_submit(), within another client's long command. It takes only commands with `allow_busy`. */
bool op_submit_while_busy(struct op_client *client, uint32_t argc, const struct bytes *argv);
/* Replies with an error instead of running the client's next command. `argc` 0: the command could not be parsed. */
void op_refuse(
    struct op_client *client, uint32_t argc, const struct bytes *argv, const char *error);
/* Returns whether the command only changes the state of its connection, as MULTI does, and needs neither data nor other
 * nodes. A front end submits such a command even while it refuses others, because later commands depend on that
 * state. */
bool op_sets_state(const struct op_client *client, uint32_t argc, const struct bytes *argv);
/* Sends the commands that op_submit() has buffered for other nodes. Call it after each batch of input, so that commands
 * which arrived together are forwarded together. */
void op_client_flush(struct op_client *client);
/* Returns the bytes of memory that pending operations hold for the client. */
size_t op_client_bytes(const struct op_client *client);
/* Frees the memory that an idle client does not need. */
void op_client_trim(struct op_client *client);
/* For a client that has disconnected: cancels its work in flight, and frees all its memory. */
void op_client_close(struct op_client *client);

/* ---- for the process (exec/dispatch/modules.c) ---- */

/* Frees the state of the dispatcher and the modules. */
void op_close(struct op_host *host);
/* Continues the work that waits for the node or for a timer. Call it in every turn, after node_poll(). */
void op_turn(struct op_host *host);
/* Returns whether the node and all modules can do without a turn for `duration_ms`, unless an event comes. */
bool op_may_sleep(struct op_host *host, uint32_t duration_ms);
/* Returns whether all leaderless writes of this node have been replicated to the peers that can be reached. */
bool op_has_spread(const struct op_host *host);
/* For node_config.on_tickets. */
void op_tickets(struct op_host *host);
/* Sets the node's callbacks that only the modules need, and makes the host the `ctx` of all its callbacks. Events are
 * dropped while host->node is NULL, as during node_open(). */
void op_configure_node(struct op_host *host, struct node_config *config);

#endif
