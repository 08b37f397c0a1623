#ifndef SERVER_CORE_CONVERTER_H
#define SERVER_CORE_CONVERTER_H

#include "base/thread.h"
#include "cluster/node/backup/backup.h"
#include "exec/call/host.h"

/* A thread that converts a backup into another file. The loop feeds it the backup, and takes the result. */

enum { CONVERTER_CHUNK = 256 << 10 };

/* The owner zeroes it, sets the first three fields, and ends it with thread_stop(). */
struct converter {
    struct op_host *host;
    struct node_backup *backup;
    void (*convert)(struct converter *converter); /* runs on the thread, and may set `failure` */
    char failure[400];
    struct thread thread;
    bool has_input; /* loop only: the backup has begun */
    size_t in_given; /* converter thread only */
    /* Under the thread's lock. While `in` or `out` has bytes, only its reader touches them. */
    size_t in_size;
    struct bytes out;
    bool in_ended, finished;
    uint8_t in[CONVERTER_CHUNK];
};

/* ---- on the loop ---- */

enum err converter_start(struct converter *converter, const char *name) MUST_CHECK;
/* Feeds the thread, and must be called in every turn. OK: *out has bytes of the result. ERR_AGAIN: there are none yet.
 * ERR_NOT_FOUND: the result is complete. ERR_CLOSED: `failure` says why it is not. */
enum err converter_poll(struct converter *converter, struct bytes *out) MUST_CHECK;
/* Releases the first `size` of those bytes. */
void converter_consume(struct converter *converter, size_t size);

/* ---- on the thread ---- */

/* Waits for the next bytes of the backup, which last until the next call. False: there are no more. */
bool converter_read(struct converter *converter, struct bytes *bytes_out);
/* Waits until the loop has taken the bytes. `ctx` is the converter. False: the thread must stop. */
bool converter_write(void *ctx, struct bytes bytes);

#endif
