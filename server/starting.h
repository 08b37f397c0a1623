#ifndef SERVER_STARTING_H
#define SERVER_STARTING_H

#include "server/core/server.h"

/* A thread that answers health probes and logs the progress while the main thread starts the node. The main thread
 * says what it does with progress_phase() (base/progress.h), and only it calls these functions. */

struct starting;

/* Joining has log lines of its own, so this phase gets none. */
#define STARTING_JOINS "waiting to join or create a cluster"

/* Call it when the ports are bound. `began_ns`: when the process began to start the node. */
enum err starting_open(
    struct server *server, uint64_t began_ns, struct starting **starting_out) MUST_CHECK;
/* Ends the thread. New connections wait in the listen queues from now on. */
void starting_stop(struct starting *starting);
/* Passes the waiting connections to the HTTP front end, which must be open. Call it after starting_stop(). */
void starting_hand_over(struct starting *starting);
/* Stops, and answers the requests that still wait with 503. NULL is allowed. */
void starting_close(struct starting *starting);

#endif
