#ifndef SERVER_SERVER_H
#define SERVER_SERVER_H

#include "server/process.h"

/* Opens the data directory and the front ends, and serves until the node stops. Returns the process's exit code. */
int server_run(struct server_config *config, struct process *process);
/* Fills the table of exec/call/command.h as a node has it, for callers that only read the table. */
void server_know_commands(void);

#endif
