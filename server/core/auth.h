#ifndef SERVER_CORE_AUTH_H
#define SERVER_CORE_AUTH_H

#include <stdbool.h>

#include "base/bytes.h"
#include "base/err.h"

/* Every password that a client gives, at any door and for any user, goes through auth_check(). It compares those of the
 * node, and it sets the pace at which an address learns whether its passwords are right. A right one is not refused
 * because of what others have sent: it waits, but see auth_hurry(). Belongs to the loop's thread. */

struct server;

/* Embedded in a connection. Zero but for `source` and `address` at first. */
struct auth_client {
    uint32_t source; /* server_source() of the peer */
    const char *address; /* of the peer, for the log; the connection owns it */
    bool ended; /* auth_hurry() was called */
    uint64_t proof; /* keyed hash of the last claim that was right; 0: none */
    struct auth_attempt *attempt; /* whose verdict it waits for; NULL: none */
};

enum auth_basis {
    AUTH_ASK_NODE, /* right if it is the node's password, or if the node has none */
    AUTH_MATCHES, /* the caller has compared it, and tells nobody */
    AUTH_DIFFERS, /* likewise; also if there is no such user */
};

struct auth_claim {
    struct bytes user, password;
    enum auth_basis basis;
};

enum auth_result {
    AUTH_OK,
    AUTH_WRONG,
    AUTH_WAIT,
    AUTH_LIMITED, /* not let in, and its address has sent many wrong ones */
    AUTH_BUSY, /* no verdict: no memory, or the connection has ended */
};

/* Makes the argon2id string that is kept instead of `password` (crypto_pwhash_STRBYTES, 128 bytes, do).
 * Takes milliseconds; for start-up. ERR_NOMEM. */
enum err auth_hash(const char *password, char *out, size_t size) MUST_CHECK;
enum err auth_open(struct server *server) MUST_CHECK;
/* No client may wait any more. */
void auth_close(struct server *server);
/* The node has a password of its own. */
bool auth_required(const struct server *server);
/* One at a time for a client. After AUTH_WAIT, whatever the basis, on_done(ctx, result) comes exactly once, from
 * auth_poll() or auth_cancel(). */
enum auth_result auth_check(struct server *server, struct auth_client *client,
    struct auth_claim claim, void (*on_done)(void *ctx, enum auth_result result), void *ctx);
/* The client sends no more, and has probably left: if it waits among guesses, it gets AUTH_LIMITED unchecked. */
void auth_hurry(struct server *server, struct auth_client *client);
/* Its connection has ended: if it waits, on_done is called now, with AUTH_BUSY. */
void auth_cancel(struct auth_client *client);
/* From on_wake and on_tick: tells the verdicts that are due. */
void auth_poll(struct server *server);
/* No client waits for a verdict. */
bool auth_is_idle(const struct server *server);

#endif
