#define _GNU_SOURCE
#include "server/security/login.h"

#include <string.h>

#include "base/base64.h"
#include "base/text.h"
#include "cluster/node/level.h"
#include "server/http/internal.h"

/* Who sends a request. Each one says so anew: with Authorization, else by the connection's certificate, else not at
 * all. Basic has a user and a password; Bearer has the password of `default`, or both with a colon between. A password
 * of `default` is good under any name, as it was before there were users. */

enum { BASIC_MAX = 2048 };

static enum auth_result take_user(
    struct request *request, enum auth_result result, struct user *user)
{
    if (result == AUTH_OK) request->user = user_hold(user);
    return result;
}

static void on_verdict(void *ctx, enum auth_result result, struct user *user)
{
    struct connection *connection = ctx;
    if (connection->phase == PHASE_CLOSED) return;
    connection_on_verdict(connection, take_user(&connection->request, result, user));
}

static bool split(struct bytes text, struct login_claim *claim)
{
    struct bytes name;
    if (!text_cut(&text, ':', &name)) return false;
    if (name.size > 0) claim->name = name;
    claim->password = text;
    return true;
}

/* False: the field has no password. */
static bool read_claim(struct bytes text, uint8_t room[BASIC_MAX], struct login_claim *claim_out)
{
    size_t size;
    *claim_out = (struct login_claim){.name = bytes_of_text(ACL_DEFAULT_NAME)};
    if (text_take_prefix(&text, "bearer ")) {
        claim_out->password = claim_out->of_default = text;
        if (!bytes_have_prefix(text, bytes_of_text(":"))) (void)split(text, claim_out);
        return true;
    }
    if (!text_take_prefix(&text, "basic ") || base64_decode(text, room, BASIC_MAX, &size) != OK ||
        !split(bytes_of(room, size), claim_out))
        return false;
    claim_out->of_default = claim_out->password;
    return true;
}

enum auth_result request_log_in(struct request *request)
{
    struct server *server = request->http->server;
    struct connection *connection = connection_of(request);
    struct login_client client = {
        server, &connection->stream, &connection->auth, connection->address, NULL};
    struct bytes field = request->head->authorization;
    enum users_state state = users_state(&server->op);
    request->awaits_users = state == USERS_AWAITED;
    request->http->awaits_users |= request->awaits_users;
    if (state == USERS_AWAITED) return AUTH_WAIT;
    /* after the loss of range 0 nobody can confirm the users, so a salvage goes by those that this node has */
    bool has_users = node_knows_level(server->node) && server->op.users->whole;
    if (state == USERS_UNKNOWN && !(has_users && request_is_salvage(request))) return AUTH_BUSY;
    /* where nobody has a password, what a proxy or a library sends means nothing */
    if (field.size == 0 || (!users_are_used(&server->op) && login_is_open(server))) {
        struct user *user = login_without_password(&client);
        return take_user(request, user != NULL ? AUTH_OK : AUTH_WRONG, user);
    }
    uint8_t room[BASIC_MAX];
    struct login_claim claim;
    struct user *user = NULL;
    enum auth_result result = read_claim(field, room, &claim)
        ? login_with_password(&client, claim, on_verdict, connection, &user)
        : AUTH_WRONG;
    explicit_bzero(room, field.size < sizeof room ? field.size : sizeof room);
    return take_user(request, result, user);
}

void logins_turn(struct http *http)
{
    struct server *server = http->server;
    bool goes_on = http->awaits_users && users_state(&server->op) != USERS_AWAITED;
    if (!goes_on && !server->user_deleted) return;
    if (goes_on) http->awaits_users = false;
    server->user_deleted = false;
    LIST_EACH (&http->connections, struct connection, link, connection) {
        struct request *request = &connection->request;
        if (request->http == NULL || connection->phase == PHASE_CLOSED) continue;
        if (request->user != NULL && request->user->deleted) {
            connection_close(connection);
        } else if (goes_on && request->awaits_users) {
            enum auth_result result = request_log_in(request);
            if (result != AUTH_WAIT) connection_on_verdict(connection, result);
        }
    }
}
