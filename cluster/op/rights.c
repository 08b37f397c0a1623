#include "cluster/op/rights.h"

#include <stdio.h>

#include "base/check.h"
#include "cluster/call/waiter.h"
#include "cluster/codec/versioned.h"

/* A row that says nothing of rights needs the most that it could: a command that writes needs both rights to its keys,
 * one on all keys needs the right to all. Flags only ever take away from that, or name what is no key of the row. */

enum { BUCKET_AT = 2 }; /* the argument that names the bucket of a COMMAND_OF_BUCKET */

#define ALL bytes_of_text("*")

static bool lacks(struct refusal *refusal, enum lack lack, struct bytes object, uint32_t position)
{
    refusal->lack = lack;
    refusal->object = object;
    refusal->position = position;
    return false;
}

/* ---- what a command needs ---- */

static bool has_option(const struct attempt *attempt, uint32_t from, const char *word)
{
    for (uint32_t i = from; i < attempt->argc; i++) {
        if (argument_is(attempt->argv[i], word)) return true;
    }
    return false;
}

/* The right that it needs to its first key, or to another one. */
static enum acl_access access_of(const struct attempt *attempt, bool is_first)
{
    const struct command *command = attempt->command;
    if (command_has(command, COMMAND_PEEKS)) return ACL_ANY;
    if (command_has(command, COMMAND_COPIES)) return is_first ? ACL_READ : ACL_WRITE;
    if (command_has(command, COMMAND_MOVES)) return is_first ? ACL_READ_WRITE : ACL_WRITE;
    if (command_has(command, COMMAND_INTO_FIRST) && !is_first) return ACL_READ;
    if (command_has(command, COMMAND_BLIND)) {
        /* SET key value GET */
        bool gets = command_has(command, COMMAND_VARIES) && has_option(attempt, 3, "get");
        return gets ? ACL_READ_WRITE : ACL_WRITE;
    }
    if (!command_has(command, COMMAND_WRITE)) return ACL_READ;
    /* BITFIELD key GET ... */
    bool reads = command_has(command, COMMAND_VARIES) && !has_option(attempt, 2, "set") &&
        !has_option(attempt, 2, "incrby");
    return reads ? ACL_READ : ACL_READ_WRITE;
}

/* The name by which rules know the bucket that an argument names, whether there is one or not. */
static struct bytes bucket_named(struct node *node, struct bytes argument)
{
    uint16_t bucket;
    if (argument.size == 0) return bytes_of_text("");
    return node_bucket_find(node, argument, &bucket) == OK ? sight_bucket(node, bucket) : argument;
}

static struct bytes bucket_used(struct node *node, const struct attempt *attempt)
{
    const struct command *command = attempt->command;
    struct versioned_request request;
    if (attempt->everywhere || command_has(command, COMMAND_ALL_BUCKETS)) return EVERY_BUCKET;
    if (command_has(command, COMMAND_SELECTS)) return bucket_named(node, attempt->argv[1]);
    if (command_has(command, COMMAND_OF_BUCKET))
        return bucket_named(node, attempt->argv[BUCKET_AT]);
    bool makes = command_has(command, COMMAND_VERSIONED) && attempt->argc == VERSIONED_ARITY &&
        versioned_get_request(attempt->argc, attempt->argv, &request) &&
        request.new_bucket.size > 0;
    return makes ? request.new_bucket : attempt->bucket;
}

/* Rules do not know the commands that only doors give: these count as GET, SET and DEL. */
static const struct command *known_as(const struct command *command)
{
    if (!command_has(command, COMMAND_VERSIONED)) return command;
    if (command_has(command, COMMAND_READ)) return command_find(bytes_of_text("get"));
    return command_find(bytes_of_text(command_has(command, COMMAND_DELETES) ? "del" : "set"));
}

/* ---- one selector ---- */

static bool has_bucket(
    const struct acl_selector *selector, struct bytes bucket, struct refusal *refusal)
{
    return selector_has_bucket(selector, bucket) ||
        lacks(refusal, LACKS_BUCKET, bucket.at != NULL ? bucket : ALL, 0);
}

static bool has_keys(
    const struct acl_selector *selector, const struct attempt *attempt, struct refusal *refusal)
{
    const struct command *command = attempt->command;
    uint32_t first = 1, last = 1, step = 1;
    /* one whose keys cannot be told does nothing but say so */
    if (!command_has(command, COMMAND_OF_KEY) &&
        !command_keys(command, attempt->argc, attempt->argv, &first, &last, &step))
        return true;
    uint32_t skipped = command_skipped(command, attempt->argc, attempt->argv);
    enum acl_access access = access_of(attempt, true), further = access_of(attempt, false);
    for (uint32_t i = first; i <= last; i += step, access = further) {
        if (i != skipped && !acl_may_use_key(selector, attempt->argv[i], access))
            return lacks(refusal, LACKS_KEY, attempt->argv[i], i);
    }
    return true;
}

/* Which keys the patterns of SORT lead to depends on what is stored. */
static bool has_keys_of_patterns(
    const struct acl_selector *selector, const struct attempt *attempt, struct refusal *refusal)
{
    if (acl_has_all_keys(selector, ACL_READ)) return true;
    for (uint32_t i = 2; i + 1 < attempt->argc; i++) {
        struct bytes word = attempt->argv[i], pattern = attempt->argv[i + 1];
        bool by = argument_is(word, "by"), names = by || argument_is(word, "get");
        if (names && pattern.size > 0 && memchr(pattern.at, '*', pattern.size) != NULL)
            return lacks(refusal, LACKS_KEYS_OF_PATTERN, bytes_of_text(by ? "BY" : "GET"), i);
        i += names || argument_is(word, "store");
    }
    return true;
}

/* COPY source destination DB number */
static bool has_target_bucket(struct node *node, const struct acl_selector *selector,
    const struct attempt *attempt, struct refusal *refusal)
{
    for (uint32_t i = 3; i + 1 < attempt->argc; i++) {
        if (argument_is(attempt->argv[i], "db") &&
            !has_bucket(selector, bucket_named(node, attempt->argv[++i]), refusal))
            return false;
    }
    return true;
}

static bool has_channels(
    const struct acl_selector *selector, const struct attempt *attempt, struct refusal *refusal)
{
    uint32_t end = command_has(attempt->command, COMMAND_PUBLISHES) ? 2 : attempt->argc;
    bool patterns = command_has(attempt->command, COMMAND_PATTERNS);
    for (uint32_t i = 1; i < end; i++) {
        if (!acl_may_use_channel(selector, attempt->argv[i], patterns))
            return lacks(refusal, LACKS_CHANNEL, attempt->argv[i], i);
    }
    return true;
}

static bool has_data(struct node *node, const struct acl_selector *selector,
    const struct attempt *attempt, struct refusal *refusal)
{
    const struct command *command = attempt->command;
    const uint64_t named = COMMAND_KEYS | COMMAND_OF_KEY;
    const uint64_t all = COMMAND_KEYSPACE | COMMAND_ALL_KEYS;
    if (command_has(command, COMMAND_NAMES) ||
        !command_has(command, named | all | COMMAND_LISTS | COMMAND_SELECTS | COMMAND_OF_BUCKET))
        return true;
    if (!has_bucket(selector, bucket_used(node, attempt), refusal)) return false;
    if (command_has(command, COMMAND_LISTS)) return true;
    if (command_has(command, all) || (attempt->everywhere && command_has(command, named))) {
        return acl_has_all_keys(selector, access_of(attempt, true)) ||
            lacks(refusal, LACKS_ALL_KEYS, ALL, 0);
    }
    if (!command_has(command, named)) return true;
    if (!has_keys(selector, attempt, refusal)) return false;
    if (command_has(command, COMMAND_PATTERNS))
        return has_keys_of_patterns(selector, attempt, refusal);
    return !command_has(command, COMMAND_COPIES) || command_has(command, COMMAND_STORES) ||
        has_target_bucket(node, selector, attempt, refusal);
}

static bool has_command(
    const struct acl_selector *selector, const struct attempt *attempt, struct refusal *refusal)
{
    const struct command *command = refusal->command = known_as(attempt->command);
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
        if (command_has(attempt.command, COMMAND_PUBLISHES | COMMAND_SUBSCRIBES))
            return has_channels(selector, &attempt, refusal);
        if (!command_has(attempt.command, COMMAND_WRAPS))
            return has_data(node, selector, &attempt, refusal);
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
    for (const struct queued_command *queued = client->queue; queued != NULL;
         queued = queued->next) {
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
    bool in_multi = client->in_multi && !call->in_script;
    struct attempt attempt = {.command = call->command, .argc = call->argc, .argv = call->argv};
    attempt.bucket = in_multi && client->queued_select != NULL
        ? bucket_behind(call->node, client->queued_select)
        : sight_bucket(call->node, call->bucket);
    bool allowed = rights_judge(call->node, client->user->acl, &attempt, refusal_out);
    if (allowed && in_multi && !client->spoiled && command_has(call->command, COMMAND_EXEC))
        allowed = judge_transaction(client, refusal_out);
    refusal_out->context =
        call->in_script ? REFUSED_IN_SCRIPT : (in_multi ? REFUSED_IN_MULTI : REFUSED_ALONE);
    return allowed;
}

/* Most commands have one key, most users one selector, with all buckets, and most clients keep to one pattern for a
 * while. Both rights are enough for any key. */
bool rights_judge_call(const struct call *call, struct refusal *refusal_out)
{
    const uint64_t more = COMMAND_COUNTED | COMMAND_STORES | COMMAND_PATTERNS | COMMAND_VERSIONED;
    const struct command *command = call->command;
    const struct acl_selector *selector = call->client->user->acl->selectors.at;
    if (command->last_key == 1 && !command_has(command, more) && !selector->buckets_named &&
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

struct bytes rights_owner(const struct op_client *client)
{
    bool is_named = client->user != NULL && strcmp(client->user->name, ACL_DEFAULT_NAME) != 0;
    return bytes_of_text(is_named ? client->user->owner : "");
}

/* ---- refusals, in the words of Redis 7.0 as far as it has them ---- */

void rights_explain(const struct refusal *refusal, struct buffer *out)
{
    static const char *const words[][2] = {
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

/* ---- after a change ---- */

static void review(struct waiter *waiter, const struct acl_user *before)
{
    const struct waiter_kind *kind = waiter->kind;
    const struct op_client *client = waiter->client;
    const struct waiting_command *kept = waiter->command;
    if (kind->review != NULL) {
        kind->review(waiter, before);
    } else if (kind->is_long && kept != NULL) {
        struct answer_failure failure;
        struct attempt attempt = {.command = kept->command,
            .argc = kept->argc,
            .argv = kept->argv,
            .bucket = sight_bucket(client->host->node, client->bucket)};
        if (rights_demand(client, &attempt, &failure)) return;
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
