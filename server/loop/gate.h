#ifndef SERVER_LOOP_GATE_H
#define SERVER_LOOP_GATE_H

#include <sys/socket.h>

#include "server/loop/tls.h"

/* The gate: a thread that accepts connections at the ports of TLS and makes their handshakes. The loop gets those
 * that are done, and sees nothing of the others, however many they are. All calls are the loop's. */

struct gate;

enum { GATE_DOORS = 2 };

struct gate_door {
    int fd; /* listening, non-blocking, and the caller's; -1: none */
    bool plain_too; /* who does not begin with TLS is let in as he is */
    const char *refusal; /* or else is told this, unless it is NULL */
    loop_accept_fn *take; /* called from gate_poll() */
    void *ctx;
};

struct gate_config {
    struct loop *loop; /* is woken when gate_poll() has something to do */
    struct gate_door doors[GATE_DOORS];
    uint32_t (*source)(const struct sockaddr_storage *peer); /* who counts as one */
    uint32_t visitors_max; /* connections that the loop does not have yet */
    uint32_t deadline_ms; /* for the first byte, and for the handshake from its first turn on */
    uint32_t patience_ms; /* when all places are taken, who is silent for so long loses his */
    bool frugal; /* processors are few: the thread takes a quarter of one in the long run */
};

struct gate_stats {
    uint64_t full, resumed; /* handshakes that were done */
    uint64_t failed, timed_out, pushed_out;
    uint32_t visitors; /* now */
    uint64_t bytes; /* memory of these */
};

/* Takes a reference to the context. */
enum err gate_open(const struct gate_config *config, struct tls_context *context,
    struct gate **gate_out) MUST_CHECK;
/* Ends the connections that the loop does not have. */
void gate_close(struct gate *gate);
/* For handshakes that begin from now on. Takes a reference. */
void gate_use(struct gate *gate, struct tls_context *context);
/* Gives the doors their new connections; from on_wake. */
void gate_poll(struct gate *gate);
struct gate_stats gate_stats(struct gate *gate);

#endif
