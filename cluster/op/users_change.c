#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "cluster/call/waiter.h"
#include "cluster/node/users.h"
#include "cluster/op/forward.h"
#include "cluster/op/users.h"
#include "cluster/op/users_news.h"

/* Where a change starts: it is sent to the leader of range 0 (users_execute.c), and spread when that has stored it. */

enum { META_RANGE = 0 };

struct users_change {
    struct waiter waiter;
    struct node_request request;
    bool asking;
    struct users_spreading spreading;
    enum users_ask what;
    uint32_t count; /* of users that were deleted */
    void (*done)(void *ctx, const struct answer_failure *failure); /* NULL: it is a client's */
    void *ctx;
};

static void change_end(struct waiter *waiter)
{
    struct users_change *change = (struct users_change *)waiter;
    if (change->asking) node_request_cancel(waiter->host->node, &change->request);
    users_spread_cancel(&change->spreading);
}

static const struct waiter_kind changes = {.end = change_end};

static void finish(struct users_change *change, const struct answer_failure *failure)
{
    if (change->done != NULL) {
        change->done(change->ctx, failure);
        return;
    }
    if (failure != NULL) {
        waiter_fail(&change->waiter, failure);
        return;
    }
    struct call call = waiter_call(&change->waiter);
    if (change->what == USERS_DELETE) {
        answer_integer(&call.answer, change->count);
    } else {
        reply_ok(&call);
    }
    waiter_finish(&change->waiter);
}

static void on_spread(struct users_spreading *spreading, uint16_t lagging)
{
    struct users_change *change = CONTAINER_OF(spreading, struct users_change, spreading);
    struct answer_failure failure = {.error = ANSWER_UNKNOWN};
    const char *name = lagging == 0 ? NULL : node_member_name(change->waiter.host->node, lagging);
    snprintf(failure.text, sizeof failure.text,
        "the change is stored, but %s does not go by it yet; repeat it to see when all do",
        name == NULL ? "a member" : name);
    finish(change, lagging == 0 ? NULL : &failure);
}

static void on_sealed(struct node_request *request, enum node_outcome outcome, struct bytes reply)
{
    struct users_change *change = request->ctx;
    (void)outcome; /* without it the replicas hear with the next heartbeat */
    (void)reply;
    change->asking = false;
}

static enum err send(struct users_change *change, struct buffer *body, bool writes,
    void (*done)(struct node_request *request, enum node_outcome outcome, struct bytes reply))
{
    change->request =
        (struct node_request){.done = done, .ctx = change, .read_only = !writes, .once = writes};
    enum err err = op_request(change->waiter.host, &change->request, META_RANGE, body);
    change->asking = err == OK;
    return err;
}

static void put_head(struct buffer *body, enum users_ask what)
{
    forward_put_head(body, FORWARD_USERS);
    forward_put_u8(body, (uint8_t)what);
}

static void on_stored(struct node_request *request, enum node_outcome outcome, struct bytes reply)
{
    struct users_change *change = request->ctx;
    struct op_host *host = change->waiter.host;
    struct forward_reader reader = {.rest = reply};
    struct answer_failure failure = answer_failure_of(ANSWER_UNKNOWN, "the change may be stored");
    change->asking = false;
    if (outcome != NODE_REPLIED) {
        const char *text;
        enum answer_error error = forward_outcome_error(outcome, true, &text);
        failure = answer_failure_of(error, text);
    } else if (forward_get_u8(&reader) != FORWARD_DONE) {
        (void)forward_get_failure(&reader, &failure);
    } else {
        change->spreading.version = forward_get_u64(&reader);
        change->spreading.done = on_spread;
        change->count = forward_get_u32(&reader);
        if (!reader.failed && users_spread(host, &change->spreading) == OK) {
            if (node_alone(host->node)) return;
            struct buffer body = {0};
            put_head(&body, USERS_SEAL);
            (void)send(change, &body, false, on_sealed);
            return;
        }
    }
    finish(change, &failure);
}

/* ---- of clients ---- */

/* False: an error is answered. */
static bool may_change(struct call *call)
{
    const char *text = NULL;
    if (call->in_exec || call->client->door == NULL) {
        text = "users cannot be changed inside a transaction or a script";
    } else if (!node_may_have_users(call->node)) {
        text = USERS_NEED_LEVEL;
    }
    if (text != NULL) answer_error(&call->answer, ANSWER_WRONG, "%s", text);
    return text == NULL;
}

static void start(struct call *call, enum users_ask what, struct buffer *body)
{
    struct users_change *change = waiter_new(&changes, sizeof *change, call->host, call->client);
    if (change != NULL) change->what = what;
    waiter_block(call, change, change != NULL && send(change, body, true, on_stored) == OK);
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
    forward_put_text(body, rule);
}

/* What is no rule may be a password whose sign was forgotten: it is refused before it leaves. */
static bool makes_sense(struct call *call, const struct acl_change *change)
{
    char error[ACL_ERROR_SIZE];
    struct acl_user *tried;
    const struct user *user = users_find(call->host, change->name);
    const struct acl_user *older = user == NULL || user->unreadable ? NULL : user->acl;
    if (acl_user_change(command_acl_table(), older, change, &tried, error) != OK) {
        answer_error(&call->answer, ANSWER_WRONG, "%s", error);
        return false;
    }
    acl_user_release(tried);
    return true;
}

void users_set(struct call *call, const struct acl_change *change)
{
    struct buffer body = {0};
    if (!makes_sense(call, change) || !may_change(call)) return;
    put_head(&body, USERS_SET);
    forward_put_u8(&body, change->all_channels);
    forward_put_u32(&body, change->count + 1);
    forward_put_text(&body, change->name);
    for (uint32_t i = 0; i < change->count; i++)
        put_rule(&body, change->rules[i]);
    start(call, USERS_SET, &body);
}

void users_delete(struct call *call, uint32_t count, const struct bytes *names)
{
    struct buffer body = {0};
    size_t size = 0;
    for (uint32_t i = 0; i < count; i++) {
        size += names[i].size;
        if (!bytes_equal(names[i], bytes_of_text(ACL_DEFAULT_NAME))) continue;
        answer_error(&call->answer, ANSWER_WRONG, "The 'default' user cannot be removed");
        return;
    }
    if (count > USERS_MAX || size > USERS_BYTES_MAX) {
        answer_error(&call->answer, ANSWER_WRONG, "more names than there can be users");
        return;
    }
    if (!may_change(call)) return;
    put_head(&body, USERS_DELETE);
    forward_put_arguments(&body, count, names);
    start(call, USERS_DELETE, &body);
}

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
    forward_put_text(&body, records);
    if (send(change, &body, true, on_stored) == OK) return change;
    users_change_free(change);
    return NULL;
}

void users_change_free(struct users_change *change)
{
    if (change != NULL) waiter_end(&change->waiter);
}
