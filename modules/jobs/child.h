#ifndef MODULES_JOBS_CHILD_H
#define MODULES_JOBS_CHILD_H

#include <sys/types.h>

#include "base/buffer.h"
#include "base/err.h"

/* A program of the operator as a process of its own: with limits, and without a shell.
 *
 * Only what lies in the operator's folder can be started: a regular file that can be executed, belongs to this
 * process's user or to root, and can be written by its owner only, as the folder itself. It gets nothing of this
 * process: no descriptors but those for what it writes, no environment, no rights by setuid; and it dies with it.
 *
 * The caller watches one descriptor, and steps:
 *
 *     child_start(&child, &command, reason)         ERR_...: `reason` is for the operator
 *     loop_watch(loop, child.ready_fd, on_ready, ...)
 *     on_ready: if (child_step(&child)) { loop_unwatch(loop, child.ready_fd); look at it; child_close(&child); } */

enum {
    CHILD_NAME_MAX = 255,
    CHILD_REASON_SIZE = 256,
    CHILD_CHANGES = 3, /* a third descriptor that it can write to, beside output and errors */
    CHILD_ERRORS_MAX = 4096, /* bytes of its standard error that are kept: the last ones */
};

struct child_command {
    const char *folder;
    /* Ends with NULL, as `environment`. The first one is the file's name in the folder, where it also works. */
    const char *const *arguments;
    const char *const *environment; /* all that it gets, such as "PATH=/usr/bin:/bin" */
    uint32_t time_ms; /* then it is killed; at least 1 */
    uint64_t memory_max; /* address space of each of its processes in bytes; 0: no limit */
    size_t output_max; /* it is killed if it writes more to its standard output */
    size_t changes_max; /* the same for its descriptor CHILD_CHANGES */
};

enum child_end {
    CHILD_RUNS,
    CHILD_EXITED, /* by itself, with `code` */
    CHILD_SIGNALED, /* by a signal that others sent, or a limit of the system: `code` */
    CHILD_LATE, /* killed: its time was over */
    /* killed: it wrote too much, or there is no memory for it; `output` and `changes` are the front of it */
    CHILD_TALKATIVE,
};

struct child {
    int ready_fd; /* readable when child_step() has something to do */
    enum child_end end;
    int code;
    /* what it wrote to its standard output, to CHILD_CHANGES, and the end of its standard error */
    struct buffer output, changes, errors;
    /* the module's */
    pid_t pid;
    int process_fd, timer_fd, output_fd, changes_fd, errors_fd;
    size_t output_max, changes_max;
};

/* Starts it; it blocks for about a millisecond. ERR_INVALID: no such name is allowed; ERR_NOT_FOUND; ERR_PERMISSION:
 * the file or its folder is not as it has to be; or an error of the system. Then `reason_out` has a sentence, and there
 * is nothing to close. The thread has to live as long as the child, which dies with it. */
enum err child_start(struct child *child, const struct child_command *command,
    char reason_out[CHILD_REASON_SIZE]) MUST_CHECK;
/* What in the text of an executable can keep it from running well, such as the line ends of Windows: "has ..."; NULL:
 * nothing. */
const char *child_flaw(const char *folder, const char *name);
/* Takes what it wrote, and sees to its limits; never blocks. True: it has ended, and so has all that it started, except
 * for what has left its process group. */
bool child_step(struct child *child);
/* Frees what it has. If it has not ended it is killed, and waited for. */
void child_close(struct child *child);

#endif
