#ifndef MODULES_JOBS_EXECUTABLE_H
#define MODULES_JOBS_EXECUTABLE_H

#include <sys/types.h>

#include "exec/call/call.h"
#include "modules/jobs/language/program.h"

/* An executable of the operator that runs for a client of some node, over keys of the cluster.
 *
 * Its keys are watched before it starts. It reads them over connections of its own, and says on its descriptor 3 what
 * is to be written. Only if it ends well is that done, by a program within a transaction: all of it, or nothing if
 * somebody else has changed one of the keys since. So a run that is dropped has changed nothing, unless its transaction
 * was already on its way. */

struct loop;
struct run;

/* What executables need from the server. */
struct executable_config {
    const char *folder; /* NULL or empty: this node runs no executables */
    const uint32_t *timeout_s; /* may change while the node runs */
    const char *address; /* "host:port" of the RESP listener, or "off" */
    uint64_t *last_client_id;
    /* The event loop, with its loop_watch() and loop_unwatch(). */
    struct loop *loop;
    enum err (*watch)(struct loop *loop, int fd, void (*on_ready)(void *ctx), void *ctx);
    void (*unwatch)(struct loop *loop, int fd);
};

enum {
    RUN_OUTPUT_MAX = JOB_OUTPUT_MAX,
    RUN_CHANGES_MAX = JOB_MEMORY_MAX, /* bytes that it writes to descriptor 3 */
    RUN_MEMORY_MAX = 1 << 30, /* address space of each of its processes */
    RUN_ORDER_MAX = 1 << 20, /* bytes of run_put_order() */
};

/* Appends what run_new() needs to know. */
void run_put_order(struct buffer *out, struct bytes name, const struct op_client *client,
    const struct job_input *input);
/* Nothing happens before run_step(). NULL: no memory, or this is no order. */
struct run *run_new(
    struct op_host *host, const struct executable_config *config, struct bytes order);
/* Goes on as far as it can; true: it has ended. Whenever there is more to do the loop is woken. */
bool run_step(struct run *run);
/* Checks the ticket of the last command; called whenever tickets have completed. */
void run_check_ticket(struct run *run);
/* It has not been stepped yet. */
bool run_is_new(const struct run *run);
/* The process is its own, and it will collect it. */
bool run_owns(const struct run *run, pid_t process);

enum run_end {
    RUN_DONE, /* `text` is its output */
    RUN_ABSENT, /* this node has no such executable */
    RUN_FAILED, /* `text` is the error, with its word */
};
enum run_end run_end(const struct run *run, struct bytes *text_out);
/* Kills what runs, and takes back what is not yet under way. */
void run_free(struct run *run);

#endif
