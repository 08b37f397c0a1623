#include "modules/acl/users.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/hash.h"
#include "base/logger.h"
#include "cluster/node/membership/users.h"
#include "modules/acl/user_record.h"

/* A record is parsed when its bytes differ from those that the user was made from. So a change costs one user's rules,
 * and a new copy of all records a comparison of each. */

static const struct bytes default_name = {
    (const uint8_t *)ACL_DEFAULT_NAME, sizeof ACL_DEFAULT_NAME - 1};

static struct acl_table acl_commands; /* constant once the program has started */

void users_index_commands(void)
{
    uint32_t count;
    const struct command *table = command_table(&count);
    for (uint32_t i = acl_commands.count; i < count; i++)
        acl_table_add(&acl_commands, table[i].name, table[i].categories);
}

const struct acl_table *users_acl_table(void)
{
    uint32_t count;
    (void)command_table(&count);
    ASSERT(acl_commands.count == count);
    return &acl_commands;
}

bool command_is_in_category(const struct command *command, struct bytes name)
{
    uint32_t category, categories = users_acl_table()->at[command_place(command)].categories;
    return acl_category_find(name, &category) && (categories >> category & 1) != 0;
}

/* NULL: no memory. */
static struct user *user_new(struct bytes name, const char *rules)
{
    struct user *user = calloc(1, sizeof *user + name.size + 1);
    if (user == NULL) return NULL;
    if (name.size > 0) memcpy(user->name, name.at, name.size);
    snprintf(user->owner, sizeof user->owner, "%s", user->name);
    user->holders = 1;
    if (acl_user_load(users_acl_table(), name, bytes_of_text(rules), &user->acl) == OK) return user;
    free(user);
    return NULL;
}

struct user *user_new_almighty(struct bytes name)
{
    struct user *user = user_new(name, ACL_DEFAULT_TEXT);
    if (user != NULL) user->takes_node_password = true;
    return user;
}

struct user *user_hold(struct user *user)
{
    if (user != NULL) user->holders++;
    return user;
}

void user_release(struct user *user)
{
    if (user == NULL || --user->holders > 0) return;
    ASSERT(!list_is_linked(&user->link));
    acl_user_release(user->acl);
    buffer_deinit(&user->record);
    free(user);
}

void client_set_user(struct op_client *client, struct user *user)
{
    struct user *before = client->user;
    client->user = user_hold(user);
    client->known = user != NULL;
    user_release(before);
}

bool user_needs_no_password(const struct op_host *host, const struct user *user)
{
    return user->acl->nopass && !(user->takes_node_password && host->has_password);
}

/* ---- the table ---- */

struct user *users_find(struct op_host *host, struct bytes name)
{
    TABLE_EACH (&host->users->by_name, hash64(host->seed, name), struct user, by_name, user) {
        if (bytes_equal(bytes_of_text(user->name), name)) return user;
    }
    return NULL;
}

bool users_are_used(const struct op_host *host)
{
    return host->users->all.count > 1 || users_default(host)->record.size > 0;
}

enum users_state users_state(const struct op_host *host)
{
    if (!host->users_unsure) return USERS_KNOWN;
    return op_turn_ns(host) < host->users->patience_ns ? USERS_AWAITED : USERS_UNKNOWN;
}

/* Takes the user, which may be NULL. NULL: no memory. */
static struct user *enter(struct op_host *host, struct user *user)
{
    if (user == NULL) return NULL;
    uint64_t hash = hash64(host->seed, bytes_of_text(user->name));
    if (!table_insert(&host->users->by_name, &user->by_name, hash)) {
        user_release(user);
        return NULL;
    }
    list_append(&host->users->all, &user->link);
    return user;
}

static void leave(struct op_host *host, struct user *user)
{
    table_remove(&host->users->by_name, &user->by_name);
    list_remove(&user->link);
}

enum err users_open(struct op_host *host)
{
    struct users *users = host->users = calloc(1, sizeof *users);
    if (users == NULL) return ERR_NOMEM;
    host->users_unsure = true;
    users->denials.most = DENIALS_KEPT;
    users->standard = enter(host, user_new_almighty(default_name));
    if (users->standard != NULL &&
        acl_user_load(
            users_acl_table(), bytes_of_text("nobody"), bytes_of_text("off"), &users->nobody) == OK)
        return OK;
    users_close(host);
    return ERR_NOMEM;
}

void users_close(struct op_host *host)
{
    struct users *users = host->users;
    if (users == NULL) return;
    ASSERT(users->news == NULL);
    LIST_EACH (&users->all, struct user, link, user) {
        leave(host, user);
        user_release(user);
    }
    denials_trim(&users->denials, 0);
    table_deinit(&users->by_name);
    acl_user_release(users->nobody);
    free(users);
    host->users = NULL;
}

/* ---- changes ---- */

/* Takes the reference to `acl`. */
static void give_rules(struct op_host *host, struct user *user, struct acl_user *acl)
{
    struct acl_user *before = user->acl;
    user->acl = acl;
    if (host->user_changed != NULL && user->holders > 1)
        host->user_changed(host->ctx, user, before);
    acl_user_release(before);
}

/* No command deletes `default`; should its record go, it may nothing. */
static void drop(struct op_host *host, struct user *user)
{
    bool stays = user == users_default(host);
    user->deleted = !stays;
    user->takes_node_password = false;
    if (!stays) leave(host, user);
    give_rules(host, user, acl_user_hold(host->users->nobody));
    if (!stays) user_release(user);
}

/* It was deleted and made anew, and this node has heard of both at once. */
static bool is_another(const struct user *user, struct bytes bytes)
{
    struct user_record had, has;
    return user_record_decode(buffer_view(&user->record), &had) &&
        user_record_decode(bytes, &has) && had.born != has.born;
}

static enum err parse(struct op_host *host, struct user *user, struct bytes bytes)
{
    struct user_record record;
    struct acl_user *acl = NULL;
    struct buffer kept = {0};
    enum err err = user_record_decode(bytes, &record)
        ? acl_user_load(users_acl_table(), bytes_of_text(user->name), record.rules, &acl)
        : ERR_INVALID;
    if (err == ERR_NOMEM || buffer_append(&kept, bytes.at, bytes.size) != OK) {
        acl_user_release(acl);
        return ERR_NOMEM;
    }
    if (err != OK) {
        log_error("the record of a user cannot be read; the user has no permissions until you set "
                  "it again (ACL SETUSER)",
            "user=%s", user->name);
    }
    buffer_deinit(&user->record);
    user->record = kept;
    user->unreadable = err != OK;
    if (err == OK) {
        snprintf(user->owner, sizeof user->owner, record.id != 0 ? "%s %" PRIx64 : "%s", user->name,
            record.id);
    }
    user->takes_node_password =
        err == OK && record.takes_node_password && user == users_default(host);
    give_rules(host, user, err == OK ? acl : acl_user_hold(host->users->nobody));
    return OK;
}

bool user_name_is_legal(struct bytes name)
{
    for (size_t i = 0; i < name.size; i++) {
        if (name.at[i] == '\0' || name.at[i] == ' ') return false;
    }
    return name.size <= USER_NAME_MAX;
}

static enum err take_record(void *ctx, struct bytes name, const struct bytes *bytes)
{
    struct op_host *host = ctx;
    struct user *user = users_find(host, name);
    if (user != NULL &&
        (bytes == NULL || (user != users_default(host) && is_another(user, *bytes)))) {
        drop(host, user);
        user = NULL;
    }
    if (bytes == NULL || !user_name_is_legal(name)) return OK;
    if (user == NULL) user = enter(host, user_new(name, "off"));
    if (user == NULL) return ERR_NOMEM;
    user->seen = host->users->readings;
    bool same = bytes->size > 0 && bytes_equal(buffer_view(&user->record), *bytes);
    return same ? OK : parse(host, user, *bytes);
}

void users_refresh(struct op_host *host)
{
    struct users *users = host->users;
    uint64_t version = node_users_version(host->node);
    bool all;
    if (users->whole && users->version == version) return;
    users->readings++;
    users->whole = node_users_take(host->node, take_record, host, &all) == OK;
    if (!users->whole) return;
    users->version = version;
    if (!all) return;
    LIST_EACH (&users->all, struct user, link, user) {
        bool unwritten = user == users->standard && user->record.size == 0;
        if (user->seen != users->readings && !unwritten) drop(host, user);
    }
}
