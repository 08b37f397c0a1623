#ifndef SERVER_SECURITY_LOGIN_H
#define SERVER_SECURITY_LOGIN_H

#include "modules/acl/users.h"
#include "server/core/server.h"

/* Authenticates a client on any front end: by a password, by its certificate, or because `default` needs neither. Only
 * while users_state() is USERS_KNOWN. Returned users are borrowed for the turn. */

/* A connection, which must stay valid until its login has a result. */
struct login_client {
    struct server *server;
    const struct loop_stream *stream;
    struct auth_client *auth;
    const char *address;
    const struct op_client *client; /* NULL: the connection has no client yet */
};

struct login_claim {
    struct bytes name, password;
    /* A password of `default`, to try if the first is wrong. at NULL: there is none. */
    struct bytes of_default;
};

/* `user` is NULL unless the result is AUTH_OK. */
typedef void login_done(void *ctx, enum auth_result result, struct user *user);

/* After AUTH_WAIT, done() is called exactly once. An unknown or disabled user cannot be told from a wrong password. */
enum auth_result login_with_password(const struct login_client *client, struct login_claim claim,
    login_done *done, void *ctx, struct user **user_out);
/* Returns the user that the certificate names, else `default` if the client may use it. NULL: it is unauthenticated. */
struct user *login_without_password(const struct login_client *client);

/* `default` as clients of this node get it. */
struct user *login_default(const struct server *server);
/* Returns whether a client without credentials is accepted, unless it is from another machine and has no
 * certificate. */
bool login_is_open(const struct server *server);

/* After users_open(). ERR_NOMEM. */
enum err login_open(struct server *server) MUST_CHECK;
void login_close(struct server *server);
/* Logs what the operator should know after the users have changed. Call it periodically. */
void login_tick(struct server *server);

#endif
