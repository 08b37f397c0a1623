#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "cluster/node/membership/membership.h"
#include "cluster/node/membership/users.h"
#include "exec/call/hooks.h"
#include "exec/call/waiter.h"
#include "exec/dispatch/transaction.h"
#include "modules/acl/users_news.h"
#include "modules/acl/users_requests.h"

/* Where a change starts: it is sent to the leader of range 0 (users_execute.c), and spread when that has stored it. */

struct users_change {
    struct waiter waiter;
    struct rpc rpc;
    struct users_spreading spreading;
    enum users_ask what;
    struct buffer counts; /* of users that were deleted, as the leader has answered */
    void (*done)(void *ctx, const struct answer_failure *failure); /* NULL: it is a client's */
    void *ctx;
};

static void change_end(struct waiter *waiter)
{
    struct users_change *change = (struct users_change *)waiter;
    users_spread_cancel(&change->spreading);
    buffer_deinit(&change->counts);
}

static const struct waiter_kind changes = {.end = change_end};

static void answer_one(struct call *call, bool deletes, struct codec_reader *counts)
{
    if (deletes) {
        answer_integer(&call->answer, codec_get_u32(counts));
    } else {
        reply_ok(call);
    }
}

static void finish(struct users_change *change, const struct answer_failure *failure)
{
    if (change->done != NULL) {
        change->done(change->ctx, failure);
        return;
    }
    struct op_client *client = change->waiter.client;
    if (failure != NULL) {
        if (change->what == USERS_MANY) transaction_discard(client);
        waiter_fail(&change->waiter, failure);
        return;
    }
    struct call call = waiter_call(&change->waiter);
    struct codec_reader counts = {.rest = buffer_view(&change->counts)};
    if (change->what == USERS_MANY) {
        answer_array(&call.answer, client->multi.count);
        QUEUE_EACH (client, one)
            answer_one(&call, one->command->run == users_run_delete, &counts);
        transaction_discard(client);
    } else {
        answer_one(&call, change->what == USERS_DELETE, &counts);
    }
    waiter_finish(&change->waiter);
}

static void on_spread(struct users_spreading *spreading, uint16_t lagging)
{
    struct users_change *change = CONTAINER_OF(spreading, struct users_change, spreading);
    struct answer_failure failure = {.error = ANSWER_UNKNOWN};
    const char *name = lagging == 0 ? NULL : node_member_name(change->waiter.host->node, lagging);
    snprintf(failure.text, sizeof failure.text,
        "the change is stored, but %s has not applied it yet; repeat it to see when all nodes have",
        name == NULL ? "a member" : name);
    finish(change, lagging == 0 ? NULL : &failure);
}

static void on_sealed(void *ctx, struct rpc_reply *reply)
{
    (void)ctx;
    (void)reply; /* without it the replicas hear with the next heartbeat */
}

static void put_head(struct buffer *body, enum users_ask what)
{
    forward_put_head(body, FORWARD_USERS);
    codec_put_u8(body, (uint8_t)what);
}

static void on_stored(void *ctx, struct rpc_reply *reply)
{
    struct users_change *change = ctx;
    struct op_host *host = change->waiter.host;
    struct codec_reader *reader = &reply->reader;
    const struct answer_failure *failure = rpc_failure(reply);
    if (failure != NULL) {
        finish(change, failure);
        return;
    }
    change->spreading.version = codec_get_u64(reader);
    change->spreading.done = on_spread;
    if (reader->failed ||
        buffer_append(&change->counts, reader->rest.at, reader->rest.size) != OK ||
        users_spread(host, &change->spreading) != OK) {
        struct answer_failure unknown =
            answer_failure_of(ANSWER_UNKNOWN, "the change may be stored");
        finish(change, &unknown);
    } else {
        struct buffer body = {0};
        struct rpc_options seal = {.range = META_RANGE, .done = on_sealed};
        put_head(&body, USERS_SEAL);
        (void)!waiter_rpc(&change->waiter, &change->rpc, seal, &body); /* as in on_sealed() */
    }
}

static enum err send(struct users_change *change, struct buffer *body)
{
    struct rpc_options options = {
        .range = META_RANGE, .retry = RPC_DEDUPLICATED, .done = on_stored};
    return waiter_rpc(&change->waiter, &change->rpc, options, body);
}

/* ---- of clients ---- */

/* False: an error is answered. */
static bool may_change(struct call *call)
{
    const char *text = NULL;
    if (call->in_exec || call->client->door == NULL) {
        text = "users cannot be changed this way inside a transaction or a script";
    } else if (!node_may_have_users(call->node)) {
        text = USERS_NEED_LEVEL;
    }
    if (text != NULL) reply_error(call, "%s", text);
    return text == NULL;
}

static void start(struct call *call, enum users_ask what, struct buffer *body)
{
    struct users_change *change = waiter_new(&changes, sizeof *change, call->host, call->client);
    if (change != NULL) change->what = what;
    waiter_block(call, change, change != NULL && send(change, body) == OK);
    buffer_deinit(body);
}

/* The same rule, without a password in it. */
static void put_rule(struct buffer *body, struct bytes rule)
{
    char hashed[1 + 2 * ACL_DIGEST_SIZE + 1];
    if (rule.size > 0 && (rule.at[0] == '>' || rule.at[0] == '<')) {
        struct acl_digest digest = acl_digest_of(bytes_skip(rule, 1));
        hashed[0] = rule.at[0] == '>' ? '#' : '!';
        bytes_hex(bytes_of(digest.at, sizeof digest.at), hashed + 1);
        rule = bytes_of(hashed, sizeof hashed - 1);
    }
    codec_put_text(body, rule);
}

/* What is no rule may be a password whose sign was forgotten: it is refused before it leaves. */
static bool makes_sense(
    struct call *call, const struct acl_user *older, const struct acl_change *change)
{
    char error[ACL_ERROR_SIZE];
    struct acl_user *tried;
    if (acl_user_change(users_acl_table(), older, change, &tried, error) != OK)
        return reply_error(call, "%s", error);
    acl_user_release(tried);
    return true;
}

/* Within a transaction only the leader knows what the user is by then. So the rules are tried on a new one, without
 * those that take a password away. */
static bool are_rules(struct call *call, struct acl_change change)
{
    struct bytes *rules = malloc((change.count + 1) * sizeof *rules);
    uint32_t count = 0;
    if (rules == NULL) {
        reply_no_memory(call);
        return false;
    }
    for (uint32_t i = 0; i < change.count; i++) {
        struct bytes rule = change.rules[i];
        bool by_digest = rule.size == 1 + 2 * ACL_DIGEST_SIZE && rule.at[0] == '!';
        if (!by_digest && !bytes_have_prefix(rule, bytes_of_text("<"))) rules[count++] = rule;
    }
    change = (struct acl_change){.name = change.name, .count = count, .rules = rules};
    bool sound = makes_sense(call, NULL, &change);
    free(rules);
    return sound;
}

static void put_set(struct buffer *body, const struct acl_change *change)
{
    codec_put_u8(body, change->all_channels);
    codec_put_u32(body, change->count + 1);
    codec_put_text(body, change->name);
    for (uint32_t i = 0; i < change->count; i++)
        put_rule(body, change->rules[i]);
}

void users_set(struct call *call, const struct acl_change *change)
{
    struct buffer body = {0};
    const struct user *user = users_find(call->host, change->name);
    const struct acl_user *older = user == NULL || user->unreadable ? NULL : user->acl;
    if (!makes_sense(call, older, change) || !may_change(call)) return;
    put_head(&body, USERS_SET);
    put_set(&body, change);
    start(call, USERS_SET, &body);
}

/* False: an error is answered. */
static bool may_delete(struct call *call, uint32_t count, const struct bytes *names)
{
    for (uint32_t i = 0; i < count; i++) {
        if (!bytes_equal(names[i], bytes_of_text(ACL_DEFAULT_NAME))) continue;
        return reply_error(call, "The 'default' user cannot be removed");
    }
    bool fits = count <= USERS_MAX && arguments_size(count, names) <= USERS_BYTES_MAX;
    if (!fits) reply_error(call, "more names than there can be users");
    return fits;
}

void users_delete(struct call *call, uint32_t count, const struct bytes *names)
{
    struct buffer body = {0};
    if (!may_delete(call, count, names) || !may_change(call)) return;
    put_head(&body, USERS_DELETE);
    forward_put_arguments(&body, count, names);
    start(call, USERS_DELETE, &body);
}

/* ACL SETUSER name rule... */
static struct acl_change change_of(const struct call *call, uint32_t argc, const struct bytes *argv)
{
    return (struct acl_change){.name = argv[2],
        .count = argc - 3,
        .rules = argv + 3,
        .all_channels = call->host->users->all_channels};
}

void users_run_set(struct call *call)
{
    struct acl_change change = change_of(call, call->argc, call->argv);
    users_set(call, &change);
}

void users_run_delete(struct call *call)
{
    users_delete(call, call->argc - 2, call->argv + 2);
}

/* False: an error is answered. */
static bool put_queued(struct call *call, struct buffer *body, const struct queued_command *queued)
{
    ASSERT(queued->command->hooks == &users_hooks);
    if (queued->command->run == users_run_delete) {
        if (!may_delete(call, queued->argc - 2, queued->argv + 2)) return false;
        codec_put_u8(body, USERS_DELETE);
        forward_put_arguments(body, queued->argc - 2, queued->argv + 2);
        return true;
    }
    struct acl_change change = change_of(call, queued->argc, queued->argv);
    if (!are_rules(call, change)) return false;
    codec_put_u8(body, USERS_SET);
    put_set(body, &change);
    return true;
}

/* False: an error is answered. */
static bool may_exec(struct call *call)
{
    static_assert(USERS_MAX == 10000 && USERS_BYTES_MAX == 8 << 20, "as the text says");
    const struct op_client *client = call->client;
    uint64_t names = 0;
    QUEUE_EACH (client, one)
        names += one->command->run == users_run_delete ? one->argc - 2 : 1;
    if (names <= USERS_MAX && client->multi.bytes <= USERS_BYTES_MAX) return may_change(call);
    return reply_error(call,
        "a transaction takes up to 10000 changes of users, of 8 MiB in all; nothing was changed");
}

static bool users_exec(struct call *call)
{
    struct op_client *client = call->client;
    struct buffer body = {0};
    bool sound = may_exec(call);
    put_head(&body, USERS_MANY);
    for (const struct queued_command *one = client->multi.first; one != NULL && sound;
        one = one->next)
        sound = put_queued(call, &body, one);
    if (sound) start(call, USERS_MANY, &body);
    buffer_deinit(&body);
    if (!client->blocked) transaction_discard(client);
    return client->blocked;
}

const struct command_hooks users_hooks = {.exec = users_exec};

bool users_are_changed_by(const struct op_client *client)
{
    return waiter_find(client, &changes) != NULL;
}

/* ---- of a restore ---- */

struct users_change *users_restore(struct op_host *host, struct bytes records,
    void (*done)(void *ctx, const struct answer_failure *failure), void *ctx)
{
    struct buffer body = {0};
    struct users_change *change = waiter_new(&changes, sizeof *change, host, NULL);
    if (change == NULL) return NULL;
    change->what = USERS_RESTORE;
    change->done = done;
    change->ctx = ctx;
    put_head(&body, USERS_RESTORE);
    codec_put_text(&body, records);
    if (send(change, &body) == OK) return change;
    users_change_free(change);
    return NULL;
}

void users_change_free(struct users_change *change)
{
    if (change != NULL) waiter_end(&change->waiter);
}
