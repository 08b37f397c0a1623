#include "server/security/login.h"

#include <stdlib.h>

#include "base/logger.h"
#include "server/core/auth.h"
#include "server/security/audit.h"

/* A password is compared with the hashes of its user here, and with the node's own by auth_check(), which also sets the
 * pace for all. The same is done whether the name is a user's or not. */

/* A login that waits for its verdict. */
struct attempt {
    struct login_client client;
    login_done *done;
    void *ctx;
    struct user *user; /* held: who it is if the password is right; NULL: nobody */
    struct acl_user *acl; /* held: its rules when that was compared, with: */
    bool took_node_password;
    size_t name_size;
    uint8_t name[ACL_NAME_MAX]; /* as it was given */
};

/* Every login with a password or certificate ends here. user NULL: it has failed. `how`: "password", "certificate". */
static void login_note(
    const struct login_client *client, struct bytes name, const struct user *user, const char *how)
{
    /* a name that is nobody's may be a password */
    bool named = user != NULL || users_find(&client->server->op, name) != NULL;
    audit_note(client->server,
        &(struct audit_event){.kind = user != NULL ? AUDIT_LOGIN : AUDIT_LOGIN_FAILED,
            .user = user != NULL ? user->acl->name
                : named          ? name
                                 : (struct bytes){0},
            .address = client->address,
            .request = bytes_of_text(how),
            .result = bytes_of_text(user != NULL ? "ok" : "WRONGPASS"),
            .repeats = user != NULL && client->client == NULL});
    if (user != NULL) return;
    struct denial denial = {.reason = DENIED_AUTH,
        .context = "toplevel",
        .object = bytes_of_text("AUTH"),
        .user = name,
        .client = client->client,
        .address = client->address};
    denials_note(&client->server->op, &denial);
}

struct user *login_default(const struct server *server)
{
    return server->rescuer != NULL ? server->rescuer : users_default(&server->op);
}

static struct user *find(struct server *server, struct bytes name)
{
    struct user *user = users_find(&server->op, name);
    return user == users_default(&server->op) ? login_default(server) : user;
}

bool login_is_open(const struct server *server)
{
    const struct user *user = login_default(server);
    return user->acl->enabled && user_needs_no_password(&server->op, user);
}

/* Other machines may reach a node only while it asks for something; but `default` may be opened at any time. */
static bool is_open_to(const struct login_client *client)
{
    struct sockaddr_storage peer = {0};
    socklen_t size = sizeof peer;
    if (!login_is_open(client->server)) return false;
    if (client->server->exposed == NULL) return true;
    if (loop_is_encrypted(client->stream) && client->server->config.tls_clients_required)
        return true;
    return getpeername(client->stream->fd, (struct sockaddr *)&peer, &size) == 0 &&
        server_is_loopback((struct sockaddr *)&peer);
}

struct user *login_without_password(const struct login_client *client)
{
    const char *name = loop_client_name(client->stream);
    struct user *user = name == NULL ? NULL : find(client->server, bytes_of_text(name));
    if (user != NULL && user->acl->enabled) {
        login_note(client, user->acl->name, user, "certificate");
        return user;
    }
    return is_open_to(client) ? login_default(client->server) : NULL;
}

/* ---- passwords ---- */

/* `user` may be NULL, which takes as long. */
static bool has_hash(const struct server *server, const struct user *user, struct bytes password)
{
    const struct acl_user *acl = user != NULL ? user->acl : server->op.users->nobody;
    return acl_password_fits(acl, password) && acl->enabled && !acl->nopass;
}

/* Returns who it is, unless the basis is AUTH_DIFFERS. */
static struct user *compare(
    const struct login_client *client, struct login_claim claim, struct auth_claim *claim_out)
{
    struct server *server = client->server;
    struct user *user = find(server, claim.name), *standard = login_default(server);
    *claim_out = (struct auth_claim){claim.name, claim.password, AUTH_MATCHES};
    bool open = user == standard ? is_open_to(client)
                                 : user != NULL && user->acl->enabled && user->acl->nopass;
    if (has_hash(server, user, claim.password) || open) return user;
    struct bytes password = user == standard ? claim.password : claim.of_default;
    if (user == standard || password.at != NULL) {
        *claim_out = (struct auth_claim){standard->acl->name, password, AUTH_MATCHES};
        if (has_hash(server, standard, password)) return standard;
        claim_out->basis = AUTH_ASK_NODE;
        if (standard->acl->enabled && standard->takes_node_password && auth_required(server))
            return standard;
    }
    claim_out->basis = AUTH_DIFFERS;
    return NULL;
}

/* What was right when it was compared still is. */
static bool still_holds(const struct attempt *attempt)
{
    const struct acl_user *then = attempt->acl, *now = attempt->user->acl;
    size_t size = then->passwords.count * sizeof *then->passwords.at;
    return now->enabled && now->nopass == then->nopass &&
        attempt->user->takes_node_password == attempt->took_node_password &&
        now->passwords.count >= then->passwords.count &&
        (size == 0 || memcmp(now->passwords.at, then->passwords.at, size) == 0);
}

/* Frees the attempt. *user_out is held by the table. */
static enum auth_result conclude(
    struct attempt *attempt, enum auth_result result, struct user **user_out)
{
    if (result == AUTH_OK && !still_holds(attempt)) result = AUTH_WRONG;
    *user_out = result == AUTH_OK ? attempt->user : NULL;
    if (result != AUTH_BUSY) {
        login_note(
            &attempt->client, bytes_of(attempt->name, attempt->name_size), *user_out, "password");
    }
    acl_user_release(attempt->acl);
    user_release(attempt->user);
    free(attempt);
    return result;
}

static void on_verdict(void *ctx, enum auth_result result)
{
    struct attempt *attempt = ctx;
    login_done *done = attempt->done;
    struct user *user;
    ctx = attempt->ctx;
    result = conclude(attempt, result, &user);
    done(ctx, result, user);
}

enum auth_result login_with_password(const struct login_client *client, struct login_claim claim,
    login_done *done, void *ctx, struct user **user_out)
{
    struct auth_claim compared;
    struct attempt *attempt = malloc(sizeof *attempt);
    *user_out = NULL;
    if (attempt == NULL) return AUTH_BUSY;
    struct user *user = compare(client, claim, &compared);
    *attempt = (struct attempt){.client = *client,
        .done = done,
        .ctx = ctx,
        .user = user_hold(user),
        .acl = user == NULL ? NULL : acl_user_hold(user->acl),
        .took_node_password = user != NULL && user->takes_node_password};
    /* in "Bearer a:b", `a` may be half of a password */
    bool secret = claim.of_default.at == claim.name.at && find(client->server, claim.name) == NULL;
    struct bytes name = secret ? bytes_of_text(ACL_DEFAULT_NAME) : claim.name;
    attempt->name_size = name.size < ACL_NAME_MAX ? name.size : ACL_NAME_MAX;
    if (name.at != NULL) memcpy(attempt->name, name.at, attempt->name_size);
    enum auth_result result =
        auth_check(client->server, client->auth, compared, on_verdict, attempt);
    return result == AUTH_WAIT ? result : conclude(attempt, result, user_out);
}

/* ---- the node ---- */

enum err login_open(struct server *server)
{
    if (!server->config.rescue) return OK;
    server->rescuer = user_new_almighty(bytes_of_text(ACL_DEFAULT_NAME));
    server->op.users->heedless = true;
    server->op.users_unsure = false;
    return server->rescuer != NULL ? OK : ERR_NOMEM;
}

void login_close(struct server *server)
{
    user_release(server->rescuer);
    server->rescuer = NULL;
}

void login_tick(struct server *server)
{
    enum { AGAIN_S = 60 };
    const struct server_config *config = &server->config;
    bool secret = config->cluster_secret_file != NULL && config->cluster_secret_file[0] != '\0';
    if (server->op.users_unsure || server->now_ns < server->warn_ns) return;
    if (server->rescuer != NULL) {
        log_error("RESCUE: on this node the user 'default' may do everything, whatever its stored "
                  "rules say; correct the users (ACL SETUSER), then start without --rescue",
            "resp=%s http=%s", server->resp_text, server->http_text);
    } else if (server->exposed != NULL && login_is_open(server)) {
        log_warn("the user 'default' has no password, so clients on other machines cannot use it; "
                 "give it one, or switch it off (ACL SETUSER)",
            "flag=--%s", server->exposed);
    } else if (users_are_used(&server->op) && server->io.net.ctx != NULL && !secret) {
        log_warn("there are users, but the nodes have no secret: any process on this machine can "
                 "pose as a node; set cluster-secret-file, or --peer off",
            "peer=%s", server->peer_text);
        server->warn_ns = UINT64_MAX;
        return;
    } else {
        return;
    }
    server->warn_ns = server->now_ns + AGAIN_S * UINT64_C(1000000000);
}
