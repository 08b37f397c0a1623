#ifndef SERVER_CORE_AUTH_H
#define SERVER_CORE_AUTH_H

#include "base/bytes.h"
#include "base/err.h"

/* Every password that a client sends, on any front end and for any user, goes through auth_check(). It verifies the
 * node's own password, and rate-limits how fast an address learns whether its passwords are correct. A correct password
 * is never refused because of other clients' failures: it only waits, but see auth_hurry(). Event loop thread only. */

struct server;

/* Embedded in a connection. Initially zero, except for `source` and `address`. */
struct auth_client {
    uint32_t source; /* server_source() of the peer */
    const char *address; /* of the peer, for the log; the connection owns it */
    bool ended; /* auth_hurry() was called */
    uint64_t proof; /* keyed hash of the last correct credentials; 0: none */
    struct auth_attempt *attempt; /* the attempt that the client waits for; NULL: none */
};

enum auth_basis {
    AUTH_ASK_NODE, /* correct if it is the node's password, or if the node has none */
    AUTH_MATCHES, /* the caller has found it correct, and has not revealed that */
    AUTH_DIFFERS, /* the caller has found it wrong, or there is no such user */
};

struct auth_claim {
    struct bytes user, password;
    enum auth_basis basis;
};

enum auth_result {
    AUTH_OK,
    AUTH_WRONG,
    AUTH_WAIT,
    AUTH_LIMITED, /* refused, and its address has sent many wrong passwords */
    AUTH_BUSY, /* not checked: no memory, or the connection has ended */
};

/* Writes the argon2id string that is kept instead of `password`. crypto_pwhash_STRBYTES (128 bytes) are enough. Takes
 * milliseconds, so it is meant for start-up. ERR_NOMEM. */
enum err auth_hash(const char *password, char *out, size_t size) MUST_CHECK;
enum err auth_open(struct server *server) MUST_CHECK;
/* No client may still be waiting. */
void auth_close(struct server *server);
/* Returns whether the node has a password of its own. */
bool auth_required(const struct server *server);
/* A client may have one check at a time. After AUTH_WAIT, whatever the basis, on_done(ctx, result) is called exactly
 * once, from auth_poll() or auth_cancel(). */
enum auth_result auth_check(struct server *server, struct auth_client *client,
    struct auth_claim claim, void (*on_done)(void *ctx, enum auth_result result), void *ctx);
/* Call when the client has ended its input, and has probably left. If it is queued among password guesses, it gets
 * AUTH_LIMITED without a check. */
void auth_hurry(struct server *server, struct auth_client *client);
/* Call when the connection has closed. If the client waits, on_done is called now, with AUTH_BUSY. */
void auth_cancel(struct auth_client *client);
/* Delivers the results that are due. Call it from on_wake and on_tick. */
void auth_poll(struct server *server);
/* Returns whether no client waits for a result. */
bool auth_is_idle(const struct server *server);

#endif
