#ifndef CLI_COMMON_CLIENT_BUSY_H
#define CLI_COMMON_CLIENT_BUSY_H

/* To a subcommand, a member's long command is only a wait. A request that gets -BUSY has not run, and is sent again.
 * A node that is silent tells a probe whether it or another member is busy. No timeout counts either wait.
 *
 * All functions may be called from any thread. */

/* Returns for how long the cluster was known to be busy, in all. */
double client_busy_s(void);
/* The clock for timeouts: cli_now_s(), less that time. */
double client_running_s(void);
/* Notes that the cluster has been busy since cli_now_s() was `since_s`. False: the command waits no more. */
bool client_note_busy(double since_s);
/* Like client_note_busy(), after a short pause. True: send the request again. */
bool client_wait_busy(double since_s);
/* From now on -BUSY is an error like any other, and timeouts count all time. Safe in a signal handler. */
void client_stop_waiting(void);

#endif
