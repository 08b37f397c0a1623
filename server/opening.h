#ifndef SERVER_OPENING_H
#define SERVER_OPENING_H

#include "base/thread.h"
#include "storage/folder/folder.h"

/* The time in which the data is opened: it may take long, and it may end the process.
 *
 * SIGTERM or SIGINT end it at once with exit code 0: nobody was told anything yet, so there is nothing to finish. A
 * crash, as the store's library has on some damaged pages, leaves a byte in the file `opening` in the folder; a start
 * that was merely killed leaves none, for an impatient supervisor is no damage. */

struct opening {
    char path[sizeof((struct folder *)0)->path + sizeof "/opening"];
    int end_fd; /* written to when the watcher shall end */
    int signal_fd;
    struct thread watcher;
};

/* True: the last two starts crashed while they opened this folder. signal_fd: where SIGTERM and SIGINT arrive. */
bool opening_begins(struct opening *opening, const struct folder *folder, int signal_fd);
/* The data is open, or cannot be opened in an orderly way: the crashes before count no more. */
void opening_ends(struct opening *opening);

#endif
