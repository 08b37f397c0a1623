#ifndef SERVER_LOOP_GATE_H
#define SERVER_LOOP_GATE_H

#include <sys/socket.h>

#include "server/loop/tls.h"

/* The TLS acceptor (*gate*): a thread that accepts connections at the TLS ports and runs their handshakes. The loop
 * gets only the completed ones, however many are pending. Only the loop's thread calls these functions. */

struct gate;

enum { GATE_DOORS = 3 };

struct gate_door {
    int fd; /* listening, non-blocking, and owned by the caller; -1: none */
    bool plain_too; /* plaintext clients are accepted too */
    const char *refusal; /* otherwise they are sent this text, unless it is NULL */
    loop_accept_fn *take; /* called from gate_poll() */
    void *ctx;
};

struct gate_config {
    struct loop *loop; /* is woken when gate_poll() has something to do */
    struct gate_door doors[GATE_DOORS];
    uint32_t (*source)(const struct sockaddr_storage *peer); /* groups peers that count as one */
    uint32_t visitors_max; /* limit of pending handshakes */
    uint32_t deadline_ms; /* for the first byte, and for the handshake from its first turn on */
    /* When all slots are taken, a connection that is silent so long loses its slot. */
    uint32_t patience_ms;
    bool frugal; /* there are few CPUs: the thread uses a quarter of one on average */
};

struct gate_stats {
    uint64_t full, resumed; /* completed handshakes */
    uint64_t failed, timed_out, pushed_out;
    uint32_t visitors; /* pending handshakes */
    uint64_t bytes; /* their memory */
};

/* Takes a reference to the context. */
enum err gate_open(const struct gate_config *config, struct tls_context *context,
    struct gate **gate_out) MUST_CHECK;
/* Closes the connections that were not handed to the loop yet. */
void gate_close(struct gate *gate);
/* For handshakes that begin from now on. Takes a reference. */
void gate_use(struct gate *gate, struct tls_context *context);
/* Hands the new connections to their front ends. Call it from on_wake. */
void gate_poll(struct gate *gate);
struct gate_stats gate_stats(struct gate *gate);

#endif
