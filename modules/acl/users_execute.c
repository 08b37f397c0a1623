#include "cluster/node/level.h"
#include "cluster/node/membership/users.h"
#include "exec/dispatch/execute.h"
#include "modules/acl/user_record.h"
#include "modules/acl/users_requests.h"

/* The leader of range 0 changes users: each request in one transaction, over the pending view. */

enum { ROOM_EACH = 512 };

struct work {
    struct node *node;
    struct buffer counts; /* of users that were deleted, as they are answered */
    uint64_t made; /* bytes of rules: many changes of one large user would hold up the node */
    char error[ACL_ERROR_SIZE]; /* with ERR_INVALID; empty: the request is malformed */
};

static bool is_default(struct bytes name)
{
    return bytes_equal(name, bytes_of_text(ACL_DEFAULT_NAME));
}

/* The user as it is. Where there is none, or none that can be read, a new one without rules. */
static enum err read_user(struct node *node, struct bytes name, struct user_record *record_out)
{
    struct bytes stored;
    uint64_t version;
    TRY(node_users_proposed(node, &version));
    enum err err = node_user_read(node, name, &stored);
    if (err != OK && err != ERR_NOT_FOUND) return err;
    if (err == OK && user_record_decode(stored, record_out)) return OK;
    *record_out = (struct user_record){.born = version + 1};
    /* with the time, because a cluster that is restored into counts its versions anew */
    if (node_level(node) >= LEVEL_USER_IDS && !is_default(name))
        record_out->id = (uint64_t)node_now_ms(node) << 20 ^ record_out->born;
    if (err == ERR_NOT_FOUND && is_default(name)) {
        record_out->rules = bytes_of_text(ACL_DEFAULT_TEXT);
        record_out->takes_node_password = true;
    }
    return OK;
}

/* Unless it is there already. */
static enum err write_user(struct node *node, struct bytes name, const struct user_record *record)
{
    struct buffer made = {0};
    struct bytes stored;
    user_record_encode(record, &made);
    if (made.failed) return ERR_NOMEM;
    struct bytes bytes = buffer_view(&made);
    bool same = node_user_read(node, name, &stored) == OK && bytes_equal(stored, bytes);
    enum err err = same ? OK : node_user_write(node, name, &bytes);
    buffer_deinit(&made);
    return err;
}

/* Only who takes all passwords away takes the node's; and `nopass` opens no node that has one. */
static bool keeps_node_password(bool takes, const struct acl_change *change)
{
    for (uint32_t i = 0; i < change->count; i++) {
        struct bytes rule = change->rules[i];
        if (argument_is(rule, "nopass")) takes = true;
        if (argument_is(rule, "resetpass") || argument_is(rule, "reset")) takes = false;
    }
    return takes && is_default(change->name);
}

/* Every member must be able to read a stored user. */
static enum err check_level(struct work *work, const struct acl_user *user)
{
    if (user->script_ms_max != 0 && node_level(work->node) < LEVEL_LARGE) {
        return err_explain(ERR_INVALID, work->error, sizeof work->error,
            "maxscripttime cannot be used until all members run %s or newer; nothing was changed",
            release_with(LEVEL_LARGE));
    }
    if (!user->has_newer_rules || node_level(work->node) >= LEVEL_DATABASE_RULES) return OK;
    return err_explain(ERR_INVALID, work->error, sizeof work->error,
        "db=, resetdbs and categories that Duramen lacks cannot be used until all members run %s "
        "or newer; nothing was changed",
        release_with(LEVEL_DATABASE_RULES));
}

static enum err change_user(struct work *work, const struct acl_change *change)
{
    const struct acl_table *table = users_acl_table();
    struct acl_user *older = NULL, *user;
    struct user_record record;
    if (!user_name_is_legal(change->name)) return ERR_INVALID;
    TRY(read_user(work->node, change->name, &record));
    if (record.rules.size > 0 &&
        acl_user_load(table, change->name, record.rules, &older) == ERR_NOMEM)
        return ERR_NOMEM;
    record.takes_node_password =
        keeps_node_password(record.takes_node_password && older != NULL, change);
    enum err err = acl_user_change(table, older, change, &user, work->error);
    acl_user_release(older);
    TRY(err);
    record.rules = user->text;
    work->made += user->text.size;
    err = work->made > USERS_BYTES_MAX ? ERR_FULL : check_level(work, user);
    if (err == OK) err = write_user(work->node, change->name, &record);
    acl_user_release(user);
    return err;
}

static enum err delete_users(struct work *work, const struct forward_arguments *names)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < names->argc; i++) {
        struct bytes stored;
        if (is_default(names->argv[i])) return ERR_INVALID;
        enum err err = node_user_read(work->node, names->argv[i], &stored);
        if (err == ERR_NOT_FOUND) continue;
        TRY(err);
        TRY(node_user_write(work->node, names->argv[i], NULL));
        count++;
    }
    codec_put_u32(&work->counts, count);
    return work->counts.failed ? ERR_NOMEM : OK;
}

/* One that is there stays the same user, so its clients stay connected. */
static enum err restore_users(struct work *work, struct bytes records)
{
    struct codec_reader reader = {.rest = records};
    while (reader.rest.size > 0) {
        struct bytes name = codec_get_text(&reader), bytes = codec_get_text(&reader);
        struct user_record record, here;
        struct acl_user *user;
        if (reader.failed || !user_name_is_legal(name) || !user_record_decode(bytes, &record))
            return ERR_INVALID;
        TRY(acl_user_load(users_acl_table(), name, record.rules, &user));
        enum err err = check_level(work, user);
        acl_user_release(user);
        TRY(err);
        TRY(read_user(work->node, name, &here));
        record.born = here.born;
        if (node_level(work->node) < LEVEL_USER_IDS) record.id = 0;
        TRY(write_user(work->node, name, &record));
    }
    return OK;
}

static enum err apply_one(struct work *work, enum users_ask what, struct codec_reader *reader)
{
    if (what != USERS_SET && what != USERS_DELETE) return ERR_INVALID;
    struct forward_arguments arguments = {0};
    struct acl_change change = {.all_channels = what == USERS_SET && codec_get_u8(reader) != 0};
    enum err err = forward_get_arguments(reader, &arguments) ? OK : ERR_INVALID;
    if (err == OK && what == USERS_SET) {
        change.name = arguments.argv[0];
        change.count = arguments.argc - 1;
        change.rules = arguments.argv + 1;
        err = change_user(work, &change);
    } else if (err == OK) {
        err = delete_users(work, &arguments);
    }
    forward_arguments_deinit(&arguments);
    return err;
}

static enum err apply(struct work *work, enum users_ask what, struct codec_reader *reader)
{
    if (what == USERS_RESTORE) {
        struct bytes records = codec_get_text(reader);
        return reader->failed ? ERR_INVALID : restore_users(work, records);
    }
    if (what != USERS_MANY) return apply_one(work, what, reader);
    while (reader->rest.size > 0)
        TRY(apply_one(work, (enum users_ask)codec_get_u8(reader), reader));
    return OK;
}

static bool fail(struct node_execution *execution, const struct work *work, enum err err)
{
    static_assert(USERS_MAX == 10000 && USERS_BYTES_MAX == 8 << 20, "as the text says");
    if (err == ERR_INVALID) {
        return execution_fail(execution, ANSWER_WRONG,
            work->error[0] != '\0' ? work->error
                                   : "the change of users is malformed; nothing was changed");
    }
    if (err == ERR_FULL) {
        return execution_fail(execution, ANSWER_WRONG,
            "there can be 10000 users, with 8 MiB of names and rules; nothing was changed");
    }
    if (err == ERR_NOMEM) return execution_fail(execution, ANSWER_FAILED, "out of memory");
    return execution_fail(execution, ANSWER_DAMAGED, "the records of the users cannot be read");
}

bool users_execute(
    struct op_host *host, struct codec_reader *reader, struct node_execution *execution)
{
    struct node *node = host->node;
    struct work work = {.node = node};
    enum users_ask what = (enum users_ask)codec_get_u8(reader);
    uint64_t version = 0;
    if (reader->failed || what > USERS_MANY || execution->range != META_RANGE)
        return execution_malformed(execution);
    if (node_level(node) < LEVEL_USERS)
        return execution_fail(execution, ANSWER_WRONG, USERS_NEED_LEVEL);
    if (what == USERS_SEAL) {
        node_users_seal(node);
        codec_put_u8(execution->reply, FORWARD_DONE);
        execution->ticket = node_read_ticket(node, META_RANGE, NODE_PENDING);
        return true;
    }
    /* a full disk must not keep anybody from taking a right away */
    enum err err = (what == USERS_RESTORE ? node_admit : node_admit_removal)(
        node, reader->rest.size + ROOM_EACH);
    if (err != OK) return execution_refuse(execution, err);
    node_txn_begin(node);
    err = apply(&work, what, reader);
    if (err == OK) err = node_users_proposed(node, &version);
    if (err == OK) {
        codec_put_u8(execution->reply, FORWARD_DONE);
        codec_put_u64(execution->reply, version);
        (void)!buffer_append(execution->reply, work.counts.at, work.counts.size); /* ->failed */
        node_remember(node, execution);
        execution->ticket = node_txn_commit(node);
    } else {
        node_txn_abort(node);
    }
    buffer_deinit(&work.counts);
    if (execution->ticket == 0)
        execution->ticket = node_read_ticket(node, META_RANGE, NODE_PENDING);
    return err == OK || fail(execution, &work, err);
}
