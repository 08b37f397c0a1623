#ifndef SERVER_SERVER_H
#define SERVER_SERVER_H

#include "server/process.h"

/* Opens the folder and the doors, and serves until the node stops. Returns the process's exit code. */
int server_run(struct server_config *config, struct process *process);
/* Fills the table of exec/call/command.h as a node has it, for who only wants to look. */
void server_know_commands(void);

#endif
