#ifndef SERVER_SECURITY_AUDIT_SINK_H
#define SERVER_SECURITY_AUDIT_SINK_H

#include "base/buffer.h"
#include "base/thread.h"

/* Writes the audit log to a file or to syslog, on its own thread, so that neither can block the loop. The queue is
 * bounded. A file is synced after each write. */

struct audit_sink {
    struct thread thread;
    const char *target; /* borrowed: a path, or "syslog" */
    int fd; /* owned by the thread; -1: syslog */
    bool torn; /* owned by the thread: the file ends within a line */
    /* under the lock: */
    int next_fd; /* replaces `fd`; -1: none */
    struct buffer waiting;
    uint64_t lost; /* lines, since the last audit_sink_take_lost() */
};

/* Both leave the reason in errno. */
enum err audit_sink_open(struct audit_sink *sink, const char *target) MUST_CHECK;
/* Reopens the file by its name, for log rotation. After an error the old file stays in use. */
enum err audit_sink_reopen(struct audit_sink *sink) MUST_CHECK;
/* Writes the queued lines first. */
void audit_sink_close(struct audit_sink *sink);
/* `line` ends with its only line end. The last quarter of the queue is reserved for `vital` lines. */
void audit_sink_put(struct audit_sink *sink, const struct buffer *line, bool vital);
uint64_t audit_sink_take_lost(struct audit_sink *sink);

#endif
