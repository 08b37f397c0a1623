#include <stdio.h>

#include "cluster/node/level.h"
#include "modules/acl/rights.h"

/* A user's rules go along as their text, and not as a name to be looked up. So a script is judged by the same rules as
 * the command that runs it, and no node has to wait for its table to catch up. There are users only from LEVEL_USERS
 * on, and a node that does not know the kind of request refuses it. */

void rights_put_user(struct buffer *body, const struct op_client *client)
{
    if (client->user == NULL) return;
    /* an audit wants to know also of `default` what its scripts do */
    bool audited = client->host->admitted != NULL && node_level(client->host->node) >= LEVEL_USERS;
    if (client_may_all(client) && rights_owner(client).size == 0 && !audited &&
        client->user->acl->script_ms_max == 0)
        return;
    forward_put_head(body, FORWARD_AS_USER);
    codec_put_text(body, bytes_of_text(client->user->owner));
    codec_put_text(body, client->user->acl->text);
    codec_put_text(body, bytes_of_text(client->address));
}

/* Returns it held: that of the table if it has these rules, else one that is in none. */
static enum err user_with(
    struct op_host *host, struct bytes owner, struct bytes rules, struct user **user_out)
{
    const uint8_t *space = owner.size == 0 ? NULL : memchr(owner.at, ' ', owner.size);
    struct bytes name = space == NULL ? owner : bytes_of(owner.at, (size_t)(space - owner.at));
    if (!user_name_is_legal(name) || owner.size >= USER_OWNER_SIZE) return ERR_INVALID;
    struct user *user = host->users != NULL ? users_find(host, name) : NULL;
    struct acl_user *acl;
    if (user != NULL && bytes_equal(bytes_of_text(user->owner), owner) &&
        bytes_equal(user->acl->text, rules)) {
        *user_out = user_hold(user);
        return OK;
    }
    TRY(acl_user_load(users_acl_table(), name, rules, &acl));
    user = user_new_almighty(name);
    acl_user_release(user != NULL ? user->acl : acl);
    if (user == NULL) return ERR_NOMEM;
    user->acl = acl;
    if (owner.size > 0) memcpy(user->owner, owner.at, owner.size);
    *user_out = user;
    return OK;
}

enum err rights_get_user(
    struct codec_reader *reader, struct op_client *client, char address_out[CLIENT_PLACE_MAX])
{
    struct bytes owner = codec_get_text(reader);
    struct bytes rules = codec_get_text(reader);
    struct bytes address = codec_get_text(reader);
    if (reader->failed || address.size >= CLIENT_PLACE_MAX) return ERR_INVALID;
    TRY(user_with(client->host, owner, rules, &client->user));
    snprintf(address_out, CLIENT_PLACE_MAX, "%.*s", (int)address.size, (const char *)address.at);
    client->address = address_out;
    return OK;
}
