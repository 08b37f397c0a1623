#ifndef EXEC_DISPATCH_OP_H
#define EXEC_DISPATCH_OP_H

#include "exec/call/call.h"
#include "resp/resp_queue.h"

/* Operations: how a command reaches its keys, and what its answer waits for. A door gives its clients' commands to
 * op_submit(); the process lets the node's events through to the rest. */

/* ---- for a door (exec/dispatch/route.c, pipeline.c) ---- */

/* Runs the client's next command here or where its keys are led, or queues it (MULTI). Its answer is given now or
 * later through door->answered(). `size`: bytes of all arguments. False: not now; the caller keeps the command and
 * comes again in a later turn, or, if the client is `blocked`, after door->resume(). */
bool op_submit(struct op_client *client, uint32_t argc, const struct bytes *argv, size_t size);
/* As op_submit(), for the first command of a queue. Those behind it may run with it (exec/dispatch/series.h). Returns
 * how many commands were taken; the caller pops them. */
uint32_t op_submit_queued(struct op_client *client, const struct resp_queue *queue);
/* As op_submit(), within another client's long command. It takes only commands with `allow_busy`. */
bool op_submit_while_busy(struct op_client *client, uint32_t argc, const struct bytes *argv);
/* Answers with an error in the place of the client's next command. `argc` 0: the command could not be read. */
void op_refuse(
    struct op_client *client, uint32_t argc, const struct bytes *argv, const char *error);
/* The command only changes the state of its connection, as MULTI does, and needs neither data nor other nodes. A door
 * submits it even while it refuses others for a time: the commands behind it would have another meaning without it. */
bool op_sets_state(const struct op_client *client, uint32_t argc, const struct bytes *argv);
/* Sends what op_submit() has left for other nodes: after each delivery of commands, so that those which came together
 * go together. */
void op_client_flush(struct op_client *client);
/* Memory that operations hold for it. */
size_t op_client_bytes(const struct op_client *client);
/* It is idle: frees what it does not need now. */
void op_client_trim(struct op_client *client);
/* It is gone: takes back what is under way and frees all. */
void op_client_close(struct op_client *client);

/* ---- for the process (exec/dispatch/modules.c) ---- */

/* Frees what operations keep. */
void op_close(struct op_host *host);
/* Goes on with what waits for the node, or for time to pass: in every turn, after node_poll(). */
void op_turn(struct op_host *host);
/* Neither the node nor a module has work that needs a turn within the next `duration_ms`, unless an event comes. */
bool op_may_sleep(struct op_host *host, uint32_t duration_ms);
/* All that was written here without a leader is known to others, as far as these can be reached. */
bool op_has_spread(const struct op_host *host);
/* For node_config.on_tickets. */
void op_tickets(struct op_host *host);
/* Sets the node's callbacks that only the modules need, and makes the host the `ctx` of all its callbacks. Events are
 * dropped while host->node is NULL, as during node_open(). */
void op_configure_node(struct op_host *host, struct node_config *config);

#endif
