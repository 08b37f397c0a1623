#include "modules/buckets/bucket.h"

#include <stdio.h>

#include "base/check.h"
#include "base/logger.h"
#include "base/text.h"
#include "cluster/node/level.h"
#include "cluster/node/membership/membership.h"
#include "modules/buckets/quota_requests.h"
#include "modules/buckets/together.h"
#include "modules/directory/own_view.h"
#include "modules/quota/syntax.h"

/* ---- what is wished ---- */

bool bucket_is_listed(const struct node *node, uint16_t bucket)
{
    if (!node_is_database(node, bucket)) return node_bucket_name(node, bucket) != NULL;
    const struct bucket_settings *settings = node_bucket_settings(node, bucket);
    return (settings->together && !bucket_has_initial_layout(settings)) ||
        settings->layout.wish != LAYOUT_AUTO || quota_is_set(&settings->quota);
}

const char *bucket_mode_name(uint32_t mode)
{
    static const char *const names[] = {"leader", "directory", "quorum", "gossip"};
    return names[mode <= BUCKET_GOSSIP ? mode : BUCKET_LEADER];
}

const char *bucket_protocol_name(uint32_t policy)
{
    return policy == DIRECTORY_ARROW ? "arrow" : policy == DIRECTORY_IVY ? "ivy" : "arvy";
}

/* The number of a name among some; UINT32_MAX: none has it. */
static uint32_t number_of(struct bytes value, const char *(*name_of)(uint32_t number))
{
    for (uint32_t i = 0; name_of(i) != NULL; i++) {
        if (argument_is(value, name_of(i))) return i;
    }
    return UINT32_MAX;
}

static const char *mode_name_of(uint32_t number)
{
    return number <= BUCKET_GOSSIP ? bucket_mode_name(number) : NULL;
}

static const char *protocol_of(uint32_t number)
{
    static const char *const names[] = {"arrow", "ivy", "arvy"};
    return number < 3 ? names[number] : NULL;
}

/* Writes the reason for a refusal, and returns false. */
#define REFUSE(...) text_refuse(text_out, 160, __VA_ARGS__)

/* Says which values there are. */
static bool refuse_value(char text_out[160], const char *property, struct bytes value,
    const char *(*name_of)(uint32_t number))
{
    snprintf(text_out, 160, "'%.*s' is no %s; choose from %s",
        (int)(value.size < 32 ? value.size : 32), (const char *)value.at, property, name_of(0));
    for (uint32_t i = 1; name_of(i) != NULL; i++)
        text_append(text_out, 160, "%s%s", name_of(i + 1) == NULL ? " and " : ", ", name_of(i));
    return false;
}

bool bucket_wish_take(
    struct bucket_wish *wish, struct bytes property, struct bytes value, char text_out[160])
{
    struct bucket_settings *settings = &wish->settings;
    const struct {
        const char *word;
        const char *(*name_of)(uint32_t number);
        bool *given;
        uint8_t *place;
    } known[] = {{"mode", mode_name_of, &wish->mode, &settings->mode},
        {"protocol", protocol_of, &wish->protocol, &settings->policy},
        {"policy", directory_policy_name, &wish->policy, &settings->policy},
        {"tree", own_tree_name, &wish->tree, &settings->tree}};
    for (size_t i = 0; i < sizeof known / sizeof *known; i++) {
        if (!argument_is(property, known[i].word)) continue;
        uint32_t number = number_of(value, known[i].name_of);
        if (number == UINT32_MAX)
            return refuse_value(text_out, known[i].word, value, known[i].name_of);
        if (*known[i].given) return REFUSE("%s was given twice", known[i].word);
        *known[i].given = true;
        /* a policy says more than its protocol */
        if (known[i].given != &wish->protocol || !wish->policy) *known[i].place = (uint8_t)number;
        if (known[i].given == &wish->protocol) wish->protocol_number = number;
        return true;
    }
    if (argument_is(property, "replicas")) {
        if (wish->replicas != 0) return REFUSE("replicas was given twice");
        if (bytes_integer(value, &wish->replicas) && wish->replicas > 0) return true;
        return REFUSE("replicas is a number from 1");
    }
    if (quota_is_property(property)) {
        const char *refusal = quota_wish_take(&wish->quota, property, value);
        return refusal == NULL || REFUSE("%s", refusal);
    }
    return REFUSE(
        "'%.*s' is no property of a bucket; write mode, protocol, policy, tree, replicas, "
        "together, maxkeys, maxbytes or eviction",
        (int)(property.size < 32 ? property.size : 32), (const char *)property.at);
}

bool bucket_wish_end(struct bucket_wish *wish, const struct node *node, char text_out[160])
{
    uint32_t most = node_replicas(node);
    const struct mode *mode = mode_table[wish->settings.mode];
    bool directory = mode_has(mode, MODE_LEASES);
    uint8_t policy = wish->settings.policy;
    ASSERT_IF(wish->settings.mode != BUCKET_LEADER, wish->mode);
    if (!wish->mode && wish->quota.given == 0) {
        return REFUSE("say which MODE the bucket has: leader, directory, quorum or gossip");
    }
    /* all buckets share the ranges, and so their replicas */
    if (wish->replicas > most) {
        return REFUSE("this cluster keeps %u replicas of everything, not %lld (see --replicas)",
            most, (long long)wish->replicas);
    }
    if (!directory && (wish->protocol || wish->policy || wish->tree))
        return REFUSE("protocol, policy and tree are for buckets of mode directory");
    bool leads = mode_has(mode, MODE_TOGETHER);
    if (wish->settings.together && (!leads || node_level(node) < LEVEL_COLLECTIONS))
        return REFUSE("%s", leads ? TOGETHER_NEEDS_LEVEL : TOGETHER_NEEDS_LEADER);
    wish->settings.quota = wish->quota.quota;
    bool has_quotas = mode_has(mode, MODE_QUOTAS);
    if (quota_is_set(&wish->settings.quota) && (!has_quotas || node_level(node) < LEVEL_USERS))
        return REFUSE("%s", has_quotas ? QUOTA_NEEDS_LEVEL : QUOTA_NEEDS_LEADER);
    bool arvy = !wish->policy || policy >= DIRECTORY_RANDOM;
    if (wish->protocol && wish->policy &&
        (wish->protocol_number == 2 ? !arvy : wish->protocol_number != policy)) {
        return REFUSE("policy %s is not one of protocol %s", directory_policy_name(policy),
            protocol_of(wish->protocol_number));
    }
    return true;
}

/* ---- the steps of an operation ---- */

static void log_drop(const struct bucket_op *op, bool complete)
{
    if (op->request.what != BUCKET_DROP) return;
    log_info(complete ? "a bucket was dropped with all its keys"
                      : "a bucket drop was not confirmed; it may have removed the bucket",
        "bucket=%s", op->request.name);
}

static void on_end(struct waiter *waiter)
{
    struct bucket_op *op = (struct bucket_op *)waiter;
    scatter_cancel(&op->scatter);
    if (op->request.rpc.active) log_drop(op, false);
    bucket_request_cancel(&op->request);
}

static void on_request(
    struct bucket_request *request, const struct answer_failure *failure, uint16_t id)
{
    struct bucket_op *op = CONTAINER_OF(request, struct bucket_op, request);
    ASSERT(!request->rpc.active && op->scatter.running == 0);
    if (failure == NULL || failure->error != ANSWER_WRONG) log_drop(op, failure == NULL);
    op->bucket = id;
    op->next(op, failure);
}

static struct bucket_op *op_new(struct op_host *host, struct op_client *client, size_t size,
    struct bytes name, bucket_callback *done)
{
    static const struct waiter_kind operations = {.end = on_end};
    ASSERT(size >= sizeof(struct bucket_op));
    struct bucket_op *op = waiter_new(&operations, size, host, client);
    if (op == NULL) return NULL;
    op->done = done;
    op->request = (struct bucket_request){.host = host, .done = on_request};
    if (name.size > NODE_BUCKET_NAME_MAX) name.size = NODE_BUCKET_NAME_MAX;
    if (name.size > 0) memcpy(op->request.name, name.at, name.size);
    return op;
}

struct bucket_op *bucket_op_new(
    struct op_client *client, size_t size, struct bytes name, bucket_callback *done)
{
    return op_new(client->host, client, size, name, done);
}

struct bucket_op *bucket_op_for_host(
    struct op_host *host, size_t size, struct bytes name, bucket_callback *done)
{
    return op_new(host, NULL, size, name, done);
}

bool bucket_op_ask(struct bucket_op *op, enum bucket_ask what, bucket_callback *next)
{
    op->request.what = what;
    op->next = next;
    return bucket_request_start(&op->request) == OK;
}

static void on_scattered(struct scatter *scatter, const struct answer_failure *failure)
{
    struct bucket_op *op = bucket_op_of(scatter);
    op->next(op, failure);
}

bool bucket_op_scatter(struct bucket_op *op, struct range_run ranges,
    void (*ask)(struct scatter_slot *, struct buffer *),
    bool (*take)(struct scatter_slot *, struct codec_reader *), bucket_callback *next)
{
    op->next = next;
    op->scatter = (struct scatter){.host = op->waiter.host,
        .first = ranges.first,
        .last = ranges.last,
        .mode = op->mode,
        .ask = ask,
        .take = take,
        .done = on_scattered};
    return scatter_start(&op->scatter) == OK;
}

struct bucket_op *bucket_op_begin(struct bucket_op *op, enum bucket_ask what, bucket_callback *next)
{
    if (op == NULL || bucket_op_ask(op, what, next)) return op;
    waiter_end(&op->waiter);
    return NULL;
}

void bucket_op_fail(struct bucket_op *op, enum answer_error error, const char *text)
{
    op->failure = answer_failure_of(error, text);
    op->done(op, &op->failure);
}

bool bucket_op_found(struct bucket_op *op, const struct answer_failure *failure)
{
    ASSERT(op->request.what == BUCKET_FIND);
    if (failure == NULL && op->bucket != BUCKET_ABSENT) return true;
    if (failure != NULL)
        op->done(op, failure);
    else
        bucket_op_fail(op, ANSWER_WRONG, BUCKET_NOT_FOUND);
    return false;
}

void bucket_op_reply(struct bucket_op *op, const struct answer_failure *failure)
{
    if (waiter_fail_if(&op->waiter, failure)) return;
    struct call call = waiter_call(&op->waiter);
    reply_ok(&call);
    waiter_finish(&op->waiter);
}

/* Leaders of all releases send these refusals under the word ERR, so the whole sentence is their wire encoding. */
enum bucket_refusal bucket_refusal_of(const struct answer_failure *failure)
{
    const char *text = failure->text;
    if (strcmp(text, BUCKET_NOT_FOUND) == 0 || strcmp(text, BUCKET_NOT_THERE) == 0)
        return REFUSAL_NO_BUCKET;
    if (strcmp(text, BUCKET_EXISTS) == 0) return REFUSAL_EXISTS;
    return strcmp(text, TOGETHER_NOT_EMPTY) == 0 ? REFUSAL_NOT_EMPTY : REFUSAL_OTHER;
}

/* ---- lookups ---- */

struct bucket_op *bucket_resolve(struct op_client *client, enum bucket_ask what, struct bytes name,
    const struct bucket_settings *settings, bucket_callback *done)
{
    struct bucket_op *op = bucket_op_new(client, sizeof *op, name, done);
    if (op != NULL && settings != NULL) op->request.settings = *settings;
    return bucket_op_begin(op, what, done);
}

struct bucket_op *bucket_find_all(struct op_client *client, bucket_callback *done)
{
    return bucket_find_current(client, bytes_of_text(BUCKET_ANY), done);
}

struct bucket_op *bucket_find_current(
    struct op_client *client, struct bytes name, bucket_callback *done)
{
    struct bucket_op *op = bucket_op_new(client, sizeof *op, name, done);
    if (op != NULL) op->request.all = true;
    return bucket_op_begin(op, BUCKET_FIND, done);
}

/* ---- dropping: a directory bucket is first searched for a key that a client has a lease on ---- */

static void ask_held(struct scatter_slot *slot, struct buffer *body)
{
    const struct bucket_op *op = bucket_op_of(slot->scatter);
    ASSERT(op->bucket >= NODE_BUCKETS_NUMBERED);
    own_put_ask(body, OWN_FIND_HELD, &(struct own_object){op->bucket, buffer_view(&slot->place)});
}

static bool take_held(struct scatter_slot *slot, struct codec_reader *reader)
{
    struct bucket_op *op = bucket_op_of(slot->scatter);
    bool found = codec_get_u8(reader) != 0;
    bool done = codec_get_u8(reader) != 0;
    struct bytes key = codec_get_text(reader);
    if (found) {
        op->failure.error = ANSWER_OWNED;
        snprintf(op->failure.text, sizeof op->failure.text,
            "a client holds the lease on '%.*s' in this bucket; nothing was changed",
            (int)(key.size < 64 ? key.size : 64), (const char *)key.at);
    }
    buffer_reset(&slot->place, KEY_SIZE_MAX);
    if (buffer_append(&slot->place, key.at, key.size) != OK) reader->failed = true;
    return found || done || reader->failed;
}

static void on_searched(struct bucket_op *op, const struct answer_failure *failure)
{
    if (failure != NULL || op->failure.error != ANSWER_SOUND)
        op->done(op, failure != NULL ? failure : &op->failure);
    else if (!bucket_op_ask(op, BUCKET_DROP, op->done))
        bucket_op_fail(op, ANSWER_FAILED, "out of memory");
}

static void on_found(struct bucket_op *op, const struct answer_failure *failure)
{
    const struct node *node = op->waiter.host->node;
    struct range_run all = {1, (uint16_t)node_ranges(node)};
    if (!bucket_op_found(op, failure)) return;
    if (!bucket_has(node, op->bucket, MODE_LEASES))
        on_searched(op, NULL);
    else if (!bucket_op_scatter(op, all, ask_held, take_held, on_searched))
        bucket_op_fail(op, ANSWER_FAILED, "out of memory");
}

struct bucket_op *bucket_drop(struct op_client *client, struct bytes name, bucket_callback *done)
{
    struct bucket_op *op = bucket_op_new(client, sizeof *op, name, done);
    return bucket_op_begin(op, BUCKET_FIND, on_found);
}
