#ifndef SERVER_SECURITY_AUDIT_SINK_H
#define SERVER_SECURITY_AUDIT_SINK_H

#include "base/buffer.h"
#include "base/thread.h"

/* Takes the lines of the audit to a file or to syslog, on a thread of its own: neither can hold the loop up. What waits
 * is bounded. A file is synced after each write. */

struct audit_sink {
    struct thread thread;
    const char *target; /* borrowed: a path, or "syslog" */
    int fd; /* the thread's; -1: syslog */
    bool torn; /* the thread's: the file ends within a line */
    /* under the lock: */
    int next_fd; /* takes the place of `fd`; -1: none */
    struct buffer waiting;
    uint64_t lost; /* lines, since the last audit_sink_take_lost() */
};

/* Both leave the reason in errno. */
enum err audit_sink_open(struct audit_sink *sink, const char *target) MUST_CHECK;
/* Goes on in the file that has the name now. After an error the old one stays. */
enum err audit_sink_reopen(struct audit_sink *sink) MUST_CHECK;
/* Writes what waits first. */
void audit_sink_close(struct audit_sink *sink);
/* `line` ends with its only line end. The last quarter of the room is for those that are `vital`. */
void audit_sink_put(struct audit_sink *sink, const struct buffer *line, bool vital);
uint64_t audit_sink_take_lost(struct audit_sink *sink);

#endif
