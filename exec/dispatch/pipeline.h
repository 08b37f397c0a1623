#ifndef EXEC_DISPATCH_PIPELINE_H
#define EXEC_DISPATCH_PIPELINE_H

#include "exec/call/call.h"

/* Commands of one client that are evaluated where their keys are led, in flight together.
 *
 * Each range has a lane: its commands go there in the order of the client, some at a time, and the next ones when those
 * are answered. So the order of one client's commands to one key is kept whatever becomes of leaders and messages,
 * while different ranges do not wait for each other. Replies are given in the order of the commands.
 *
 * While something is in flight (client->in_flight), further commands with keys join it, also those whose keys this node
 * leads; every other command waits until all is answered. */

enum { PIPELINE_BYTES_MAX = 1 << 20 }; /* of arguments in flight; a single command may have more */

/* Puts the call's command in flight, and its reply in its place later. Its keys are of call->range, or (0) of several,
 * for a command that COMMAND_SPREADS. False: too much is in flight, not now. */
bool pipeline_add(struct call *call);
/* A command with arguments of this size may be the next one in flight that this node runs itself. */
bool pipeline_takes(const struct op_client *client, size_t size);
/* For such a command, whose answer comes later: keeps its place behind what is in flight. False: no memory. */
bool pipeline_reserve(struct op_client *client, size_t size, uint64_t *place_out);
/* Its answer, once. */
void pipeline_reply(struct op_client *client, uint64_t place, struct bytes reply);
/* Answers with an error in its place, behind what is in flight. */
void pipeline_add_error(struct op_client *client, enum answer_error error, const char *text);
/* A command in flight may change what a name stands for. */
bool pipeline_defines(const struct op_client *client);
/* The client is `blocked` until everything is answered. */
void pipeline_await(struct op_client *client);

#endif
