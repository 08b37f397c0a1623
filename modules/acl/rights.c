#include "modules/acl/rights.h"

#include <stdio.h>

#include "base/check.h"
#include "base/progress.h"
#include "exec/call/waiter.h"

/* A selector must allow the command, its bucket, and each key or channel that the specs of its row select. */

static_assert(
    (int)ACCESS_READ == ACL_READ && (int)ACCESS_WRITE == ACL_WRITE, "see permission_for()");

#define ALL bytes_of_text("*")

static bool lacks(struct refusal *refusal, enum lack lack, struct bytes object, uint32_t position)
{
    refusal->lack = lack;
    refusal->object = object;
    refusal->position = position;
    return false;
}

/* ---- what a command needs ---- */

static enum acl_access permission_for(enum key_access access)
{
    return (enum acl_access)(access & ACCESS_READ_WRITE);
}

/* The name by which rules know the bucket that an argument names, whether there is one or not. */
static struct bytes bucket_named(struct node *node, struct bytes argument)
{
    uint16_t bucket;
    if (argument.size == 0) return bytes_of_text("");
    return node_bucket_find(node, argument, &bucket) == OK ? sight_bucket(node, bucket) : argument;
}

/* ---- one selector ---- */

static bool has_bucket(const struct permission_check *check, struct bytes bucket)
{
    if (selector_has_bucket(check->selector, bucket)) return true;
    if (!check->selector->by_database)
        return lacks(check->refusal, LACKS_BUCKET, bucket.at != NULL ? bucket : ALL, 0);
    /* Valkey names the command that needs all databases */
    if (bucket.at == NULL) bucket = bytes_of_text(check->attempt.command->name);
    return lacks(check->refusal, LACKS_DATABASE, bucket, 0);
}

static bool has_all_keys(const struct permission_check *check, enum key_access access)
{
    return acl_has_all_keys(check->selector, permission_for(access)) ||
        lacks(check->refusal, LACKS_ALL_KEYS, ALL, 0);
}

static bool has_key(const struct permission_check *check, uint32_t position, enum key_access access)
{
    if (check->attempt.everywhere) return has_all_keys(check, access);
    struct bytes key = check->attempt.argv[position];
    return acl_may_use_key(check->selector, key, permission_for(access)) ||
        lacks(check->refusal, LACKS_KEY, key, position);
}

static bool has_keys(const struct permission_check *check)
{
    const struct attempt *attempt = &check->attempt;
    struct key_list keys = {0};
    /* a command whose keys are malformed only replies with an error */
    if (!command_keys(attempt->command, attempt->argc, attempt->argv, &keys))
        return !attempt->everywhere || has_all_keys(check, keys.runs[0].access);
    for (uint32_t i = 0; i < keys.count; i++) {
        progress_count(i);
        if (!has_key(check, key_list_position(&keys, i), key_list_access(&keys, i))) return false;
    }
    return true;
}

static bool has_channels(const struct permission_check *check, const struct key_spec *spec)
{
    const struct bytes *argv = check->attempt.argv;
    struct key_run run;
    bool is_range = key_spec_apply(spec, check->attempt.argc, argv, &run) && run.step == 1;
    ASSERT(is_range);
    for (uint32_t i = run.first; i < run.first + run.count; i++) {
        if (!acl_may_use_channel(check->selector, argv[i], spec->target == SPEC_CHANNEL_PATTERN))
            return lacks(check->refusal, LACKS_CHANNEL, argv[i], i);
    }
    return true;
}

static bool has_bucket_of_command(const struct permission_check *check)
{
    const struct attempt *attempt = &check->attempt;
    const struct key_spec *spec = attempt->command->specs;
    if (attempt->everywhere || command_has(attempt->command, COMMAND_ALL_BUCKETS))
        return has_bucket(check, EVERY_BUCKET);
    return spec->target == SPEC_BUCKET ? rights_check_bucket(check, spec->first)
                                       : has_bucket(check, attempt->bucket);
}

static bool has_target(const struct permission_check *check, const struct key_spec *spec)
{
    switch (spec->target) {
    case SPEC_NONE:
        return true;
    case SPEC_KEY: /* covers the further specs as well */
        return has_bucket_of_command(check) &&
            (check->attempt.command->kind == KIND_INDEX || has_keys(check));
    case SPEC_UNROUTED_KEY:
        return has_bucket_of_command(check) && has_key(check, spec->first, spec->access);
    case SPEC_ALL_KEYS:
        return has_bucket_of_command(check) && has_all_keys(check, spec->access);
    case SPEC_VISIBLE_KEYS:
        return has_bucket_of_command(check);
    case SPEC_BUCKET:
        return has_bucket_of_command(check) && has_target(check, spec + 1);
    case SPEC_CHANNEL:
    case SPEC_SHARD_CHANNEL:
    case SPEC_CHANNEL_PATTERN:
        return spec->access == ACCESS_METADATA || has_channels(check, spec);
    }
    UNREACHABLE();
}

bool rights_check_specs(const struct permission_check *check)
{
    const struct command *command = check->attempt.command;
    return command_has(command, COMMAND_NAMES) || has_target(check, command->specs);
}

bool rights_check_everywhere(const struct permission_check *check)
{
    return has_bucket(check, EVERY_BUCKET) && has_all_keys(check, ACCESS_READ_WRITE);
}

bool rights_check_bucket(const struct permission_check *check, uint32_t position)
{
    return has_bucket(check, bucket_named(check->node, check->attempt.argv[position]));
}

bool rights_check_any_key(
    const struct permission_check *check, const char *option, uint32_t position)
{
    return acl_has_all_keys(check->selector, ACL_READ) ||
        lacks(check->refusal, LACKS_KEYS_OF_PATTERN, bytes_of_text(option), position);
}

static bool has_command(
    const struct acl_selector *selector, const struct attempt *attempt, struct refusal *refusal)
{
    const struct command *command = attempt->command;
    if (command->permitted_as != NULL) command = command_find(bytes_of_text(command->permitted_as));
    refusal->command = command;
    const struct bytes *first = attempt->argc > 1 ? &attempt->argv[1] : NULL;
    return command_has(command, COMMAND_NO_AUTH) ||
        acl_may_run(selector, command_place(command), first) ||
        lacks(refusal, LACKS_COMMAND, bytes_of_text(command->name), 0);
}

static bool selector_allows(struct node *node, const struct acl_selector *selector,
    struct attempt attempt, struct refusal *refusal)
{
    uint32_t skipped;
    while (has_command(selector, &attempt, refusal)) {
        if (!command_has(attempt.command, COMMAND_WRAPS)) {
            struct permission_check check = {node, selector, attempt, refusal};
            return attempt.command->check_permissions != NULL
                ? attempt.command->check_permissions(&check)
                : rights_check_specs(&check);
        }
        attempt.command = command_inner(attempt.command, attempt.argc, attempt.argv, &skipped);
        if (attempt.command == NULL) return true; /* it wraps none, and will say so */
        attempt.argc -= skipped;
        attempt.argv += skipped;
    }
    return false;
}

/* ---- a user ---- */

bool rights_judge(struct node *node, const struct acl_user *user, const struct attempt *attempt,
    struct refusal *refusal_out)
{
    struct refusal furthest = {0};
    for (size_t i = 0; i < user->selectors.count; i++) {
        struct refusal refusal = {0};
        if (selector_allows(node, &user->selectors.at[i], *attempt, &refusal)) return true;
        if (refusal.lack > furthest.lack ||
            (refusal.lack == furthest.lack && refusal.position > furthest.position))
            furthest = refusal;
    }
    ASSERT(furthest.lack != LACKS_NOTHING);
    *refusal_out = furthest;
    return false;
}

/* The bucket behind a SELECT that is queued. One that may fail leaves it open in which. */
static struct bytes bucket_behind(struct node *node, const struct queued_command *select)
{
    uint16_t bucket;
    int64_t number;
    bool is_sure = node_bucket_find(node, select->argv[1], &bucket) == OK &&
        (bucket >= NODE_BUCKETS_NUMBERED || bytes_integer(select->argv[1], &number));
    return is_sure ? sight_bucket(node, bucket) : EVERY_BUCKET;
}

/* Rights may have changed since the commands were queued, and names of buckets. */
static bool judge_transaction(const struct op_client *client, struct refusal *refusal_out)
{
    struct node *node = client->host->node;
    struct attempt attempt = {.bucket = sight_bucket(node, client->bucket)};
    for (const struct watched_key *key = client->watched; key != NULL; key = key->next) {
        struct bytes bucket = sight_bucket(node, key->bucket), name = buffer_view(&key->key);
        if (client_may_know_key(client, &bucket, name)) continue;
        refusal_out->command = command_find(bytes_of_text("watch"));
        return lacks(refusal_out, LACKS_KEY, name, 0);
    }
    QUEUE_EACH (client, queued) {
        attempt.command = queued->command;
        attempt.argc = queued->argc;
        attempt.argv = queued->argv;
        if (!rights_judge(node, client->user->acl, &attempt, refusal_out)) return false;
        if (command_has(queued->command, COMMAND_SELECTS))
            attempt.bucket = bucket_behind(node, queued);
    }
    return true;
}

__attribute__((noinline)) static bool judge_in_full(
    const struct call *call, struct refusal *refusal_out)
{
    const struct op_client *client = call->client;
    bool in_multi = client->multi.is_open && !call->in_script;
    struct attempt attempt = {.command = call->command, .argc = call->argc, .argv = call->argv};
    attempt.bucket = in_multi && client->multi.select != NULL
        ? bucket_behind(call->node, client->multi.select)
        : sight_bucket(call->node, call->bucket);
    bool allowed = rights_judge(call->node, client->user->acl, &attempt, refusal_out);
    if (allowed && in_multi && !client->multi.spoiled && command_has(call->command, COMMAND_EXEC))
        allowed = judge_transaction(client, refusal_out);
    refusal_out->context =
        call->in_script ? REFUSED_IN_SCRIPT : (in_multi ? REFUSED_IN_MULTI : REFUSED_ALONE);
    return allowed;
}

/* Most commands have one key, most users one selector, with all buckets, and most clients keep to one pattern for a
 * while. Both rights are enough for any key. */
bool rights_judge_call(const struct call *call, struct refusal *refusal_out)
{
    const struct command *command = call->command;
    const struct acl_selector *selector = call->client->user->acl->selectors.at;
    if (command->only_key == 1 && command->check_permissions == NULL &&
        !command_has(command, COMMAND_VERSIONED) && !selector->buckets_named &&
        acl_may_run_on_key(selector, command_place(command), call->argv[1],
            command_has(command, COMMAND_WRITE) ? ACL_READ_WRITE : ACL_READ,
            &call->client->key_pattern))
        return true;
    return judge_in_full(call, refusal_out);
}

bool rights_demand(const struct op_client *client, const struct attempt *attempt,
    struct answer_failure *failure_out)
{
    struct refusal refusal;
    if (client_may_all(client) ||
        rights_judge(client->host->node, client->user->acl, attempt, &refusal))
        return true;
    *failure_out = rights_refuse(client, &refusal);
    return false;
}

bool rights_recheck(const struct call *call, struct answer_failure *failure_out)
{
    struct attempt attempt = {.command = call->command,
        .argc = call->argc,
        .argv = call->argv,
        .bucket = sight_bucket(call->node, call->bucket)};
    if (call->command == NULL) return client_may_all(call->client);
    return rights_demand(call->client, &attempt, failure_out);
}

struct bytes rights_owner(const struct op_client *client)
{
    bool is_named = client->user != NULL && strcmp(client->user->name, ACL_DEFAULT_NAME) != 0;
    return bytes_of_text(is_named ? client->user->owner : "");
}

bool rights_scope_id(const struct op_client *client, struct bytes id, uint8_t out[SCOPED_ID_SIZE])
{
    static_assert((int)SCOPED_ID_SIZE == ACL_DIGEST_SIZE, "an id is scoped with one digest");
    struct bytes owner = rights_owner(client);
    if (owner.size == 0) return false;
    struct acl_digest both[] = {acl_digest_of(owner), acl_digest_of(id)};
    struct acl_digest digest = acl_digest_of(bytes_of(both, sizeof both));
    memcpy(out, digest.at, sizeof digest.at);
    return true;
}

/* ---- refusals, in the words of Redis 7.0 as far as it has them ---- */

void rights_explain(const struct refusal *refusal, struct buffer *out)
{
    static const char *const words[][2] = {
        [LACKS_DATABASE] = {"access database ", ""},
        [LACKS_COMMAND] = {"run the '", "' command"},
        [LACKS_BUCKET] = {"access the '", "' bucket"},
        [LACKS_KEY] = {"access the '", "' key"},
        [LACKS_ALL_KEYS] = {"access all keys ('", "')"},
        [LACKS_KEYS_OF_PATTERN] = {"access all keys, as the ", " option may"},
        [LACKS_CHANNEL] = {"access the '", "' channel"},
    };
    ASSERT(refusal->lack != LACKS_NOTHING);
    buffer_printf(out, "This user has no permissions to %s", words[refusal->lack][0]);
    (void)!buffer_append(out, refusal->object.at, refusal->object.size); /* out->failed */
    buffer_printf(out, "%s", words[refusal->lack][1]);
}

struct answer_failure rights_refuse(const struct op_client *client, const struct refusal *refusal)
{
    static const char *const texts[][2] = {
        [LACKS_COMMAND] = {"", "run this command or subcommand"},
        [LACKS_BUCKET] = {"access the bucket", "access the bucket"},
        [LACKS_KEY] = {"access one of the keys used as arguments",
            "access at least one of the keys mentioned in the command arguments"},
        [LACKS_ALL_KEYS] = {"access all keys", "access all keys"},
        [LACKS_CHANNEL] = {"access one of the channels used as arguments",
            "publish to the channel mentioned in the command"},
    };
    const struct op_host *host = client->host;
    struct answer_failure failure = {.error = ANSWER_FORBIDDEN};
    size_t room = sizeof failure.text;
    ASSERT(refusal->lack != LACKS_NOTHING);
    if (host->forbidden != NULL) host->forbidden(host->ctx, client, refusal);
    if (refusal->lack == LACKS_KEYS_OF_PATTERN) {
        if (client->dialect != RESP_EXACT) failure.error = ANSWER_WRONG;
        snprintf(failure.text, room,
            "%.*s option of SORT denied due to insufficient ACL permissions.",
            (int)refusal->object.size, (const char *)refusal->object.at);
    } else if (refusal->lack == LACKS_DATABASE) { /* in the words of Valkey */
        snprintf(failure.text, room, "%sNo permissions to access database",
            refusal->context == REFUSED_IN_SCRIPT ? "ACL failure in script: " : "");
    } else if (refusal->context == REFUSED_IN_SCRIPT) {
        snprintf(
            failure.text, room, "The user executing the script can't %s", texts[refusal->lack][1]);
    } else if (refusal->lack == LACKS_COMMAND) {
        snprintf(failure.text, room, "this user has no permissions to run the '%s' command",
            refusal->command->name);
    } else {
        snprintf(failure.text, room, "this user has no permissions to %s", texts[refusal->lack][0]);
    }
    return failure;
}

struct plan rights_check(const struct call *call, bool report)
{
    struct refusal refusal;
    if (rights_allow(call, &refusal)) return plan_of(PLAN_PASS);
    if (!report) return plan_refuse(ANSWER_FORBIDDEN, "");
    struct answer_failure failure = rights_refuse(call->client, &refusal);
    struct plan plan = plan_refusef(call, failure.error, "%s", failure.text);
    /* an EXEC is refused as a whole, whichever of its commands lacks a permission */
    if (refusal.command == call->command || !command_has(call->command, COMMAND_EXEC))
        return plan_abort_exec(call, plan);
    return plan_refusef(call, ANSWER_FORBIDDEN,
        "ACLs rules changed between the moment the transaction was accumulated and the EXEC call; "
        "it was discarded: %s",
        failure.text);
}

/* ---- after a change ---- */

static void review(struct waiter *waiter, const struct acl_user *before)
{
    const struct waiter_kind *kind = waiter->kind;
    const struct waiting_command *kept = waiter->command;
    if (kind->review != NULL) {
        kind->review(waiter, before);
    } else if (kind->is_long && kept != NULL) {
        struct answer_failure failure;
        struct call call = client_call(waiter->client, kept->command, kept->argc, kept->argv);
        if (rights_recheck(&call, &failure)) return;
        if (kind->may_have_written) {
            failure = answer_failure_of(ANSWER_UNKNOWN,
                "the command was stopped because this user lost its permissions for it; it may or "
                "may not have been applied");
        }
        waiter_abort(waiter, &failure);
    }
}

/* The waiters of clients come first in the list. A review may end some of the node's, which follow them. */
void rights_review(struct op_host *host, const struct user *user, const struct acl_user *before)
{
    struct waiter *waiter = LIST_HEAD_OF(&host->waiters, struct waiter, of_host);
    while (waiter != NULL && waiter->client != NULL) {
        struct waiter *next = LIST_NEXT_OF(waiter, struct waiter, of_host);
        if (next != NULL && next->client == NULL) next = NULL;
        if (waiter->client->user == user) review(waiter, before);
        waiter = next;
    }
}

void rights_switch_user(struct op_client *client, struct user *user)
{
    struct user *before = user_hold(client->user);
    client_set_user(client, user);
    if (before != NULL && before != user) {
        LIST_EACH (&client->waiters, struct waiter, of_client, waiter)
            review(waiter, before->acl);
    }
    user_release(before);
}
