#ifndef SERVER_SECURITY_LOGIN_H
#define SERVER_SECURITY_LOGIN_H

#include "modules/acl/users.h"
#include "server/core/server.h"

/* Who a client is, at any door: by a password, by its certificate, or because `default` asks for nothing. Only while
 * users_state() is USERS_KNOWN. Users that are given out are borrowed for the turn. */

/* A connection, which lasts until its login has its verdict. */
struct login_client {
    struct server *server;
    const struct loop_stream *stream;
    struct auth_client *auth;
    const char *address;
    const struct op_client *client; /* NULL: it is none yet */
};

struct login_claim {
    struct bytes name, password;
    /* If that is not right: a password of `default`. at NULL: there is none to try. */
    struct bytes of_default;
};

/* `user` is NULL unless the result is AUTH_OK. */
typedef void login_done(void *ctx, enum auth_result result, struct user *user);

/* After AUTH_WAIT done() comes exactly once. A user that is not there or is off differs in nothing from a wrong
 * password. */
enum auth_result login_with_password(const struct login_client *client, struct login_claim claim,
    login_done *done, void *ctx, struct user **user_out);
/* The user that its certificate names, else `default` if that is open to it. NULL: it is a stranger. */
struct user *login_without_password(const struct login_client *client);

/* `default` as clients of this node get it. */
struct user *login_default(const struct server *server);
/* Somebody who says nothing is let in: unless he comes from another machine without a certificate. */
bool login_is_open(const struct server *server);

/* After users_open(). ERR_NOMEM. */
enum err login_open(struct server *server) MUST_CHECK;
void login_close(struct server *server);
/* Says in the log what the operator should know, when the users have become otherwise; now and then. */
void login_tick(struct server *server);

#endif
