#include "modules/buckets/bucket.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/logger.h"
#include "modules/buckets/quota_requests.h"
#include "modules/buckets/together.h"
#include "modules/directory/own.h"
#include "modules/directory/own_view.h"
#include "modules/quota/syntax.h"

/* ---- what is wished ---- */

bool bucket_is_listed(const struct node *node, uint16_t bucket)
{
    if (bucket >= NODE_BUCKETS_NUMBERED) return node_bucket_name(node, bucket) != NULL;
    const struct bucket_settings *settings = node_bucket_settings(node, bucket);
    return settings->together || quota_is_set(&settings->quota);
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

/* Says which values there are. */
static bool refuse_value(char text_out[160], const char *property, struct bytes value,
    const char *(*name_of)(uint32_t number))
{
    int size = snprintf(text_out, 160, "'%.*s' is no %s; choose from",
        (int)(value.size < 32 ? value.size : 32), (const char *)value.at, property);
    for (uint32_t i = 0; name_of(i) != NULL && size < 140; i++)
        size += snprintf(text_out + size, 160 - (size_t)size, "%s%s",
            i == 0                       ? " "
                : name_of(i + 1) == NULL ? " and "
                                         : ", ",
            name_of(i));
    return false;
}

static bool take_replicas(struct bucket_wish *wish, struct bytes value, char text_out[160])
{
    if (wish->replicas != 0) {
        snprintf(text_out, 160, "replicas was given twice");
        return false;
    }
    if (bytes_integer(value, &wish->replicas) && wish->replicas > 0) return true;
    snprintf(text_out, 160, "replicas is a number from 1");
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
        if (*known[i].given) {
            snprintf(text_out, 160, "%s was given twice", known[i].word);
            return false;
        }
        *known[i].given = true;
        /* a policy says more than its protocol */
        if (known[i].given != &wish->protocol || !wish->policy) *known[i].place = (uint8_t)number;
        if (known[i].given == &wish->protocol) wish->protocol_number = number;
        return true;
    }
    if (argument_is(property, "replicas")) return take_replicas(wish, value, text_out);
    if (quota_is_property(property)) {
        const char *refusal = quota_wish_take(&wish->quota, property, value);
        if (refusal != NULL) snprintf(text_out, 160, "%s", refusal);
        return refusal == NULL;
    }
    snprintf(text_out, 160,
        "'%.*s' is no property of a bucket; write mode, protocol, policy, tree, replicas, "
        "together, maxkeys, maxbytes or eviction",
        (int)(property.size < 32 ? property.size : 32), (const char *)property.at);
    return false;
}

bool bucket_wish_end(struct bucket_wish *wish, const struct node *node, char text_out[160])
{
    uint32_t most = node_replicas(node);
    const struct mode *mode = mode_table[wish->settings.mode];
    bool directory = mode_has(mode, MODE_LEASES);
    uint8_t policy = wish->settings.policy;
    ASSERT_IF(wish->settings.mode != BUCKET_LEADER, wish->mode);
    if (!wish->mode && wish->quota.given == 0) {
        snprintf(
            text_out, 160, "say which MODE the bucket has: leader, directory, quorum or gossip");
        return false;
    }
    /* all buckets share the ranges, and so their replicas */
    if (wish->replicas > most) {
        snprintf(text_out, 160,
            "this cluster keeps %u replicas of everything, not %lld (see --replicas)", most,
            (long long)wish->replicas);
        return false;
    }
    if (!directory && (wish->protocol || wish->policy || wish->tree)) {
        snprintf(text_out, 160, "protocol, policy and tree are for buckets of mode directory");
        return false;
    }
    bool leads = mode_has(mode, MODE_TOGETHER);
    if (wish->settings.together && (!leads || node_level(node) < LEVEL_COLLECTIONS)) {
        snprintf(text_out, 160, "%s", leads ? TOGETHER_NEEDS_LEVEL : TOGETHER_NEEDS_LEADER);
        return false;
    }
    wish->settings.quota = wish->quota.quota;
    bool has_quotas = mode_has(mode, MODE_QUOTAS);
    if (quota_is_set(&wish->settings.quota) && (!has_quotas || node_level(node) < LEVEL_USERS)) {
        snprintf(text_out, 160, "%s", has_quotas ? QUOTA_NEEDS_LEVEL : QUOTA_NEEDS_LEADER);
        return false;
    }
    bool arvy = !wish->policy || policy >= DIRECTORY_RANDOM;
    if (wish->protocol && wish->policy &&
        (wish->protocol_number == 2 ? !arvy : wish->protocol_number != policy)) {
        snprintf(text_out, 160, "policy %s is not one of protocol %s",
            directory_policy_name(policy), protocol_of(wish->protocol_number));
        return false;
    }
    return true;
}

/* ---- changes ---- */

struct bucket_change {
    bucket_changed *done;
    void *ctx;
    struct bucket_request request;
    struct scatter scatter; /* before a drop: searches for a key that a client has a lease on */
    struct together together; /* .host NULL: that is not wanted */
    bool drops;
    uint16_t bucket;
    bool is_held; /* the search has found this key: */
    struct buffer held;
};

static struct bucket_change *change_new(
    struct op_host *host, struct bytes name, bucket_changed *done, void *ctx)
{
    struct bucket_change *change = calloc(1, sizeof *change);
    if (change == NULL) return NULL;
    change->request.host = host;
    change->done = done;
    change->ctx = ctx;
    size_t size = name.size <= NODE_BUCKET_NAME_MAX ? name.size : NODE_BUCKET_NAME_MAX;
    if (size > 0) memcpy(change->request.name, name.at, size);
    return change;
}

static struct bucket_change *change_of_request(struct bucket_request *request)
{
    return CONTAINER_OF(request, struct bucket_change, request);
}

static void log_drop(const struct bucket_change *change, bool complete)
{
    if (change->request.what != BUCKET_DROP) return;
    log_info(complete ? "a bucket was dropped with all its keys"
                      : "a bucket drop was not confirmed; it may have removed the bucket",
        "bucket=%s", change->request.name);
}

static void on_changed(
    struct bucket_request *request, const struct answer_failure *failure, uint16_t id)
{
    struct bucket_change *change = change_of_request(request);
    (void)id;
    ASSERT(!request->rpc.active && change->scatter.running == 0);
    if (failure == NULL || failure->error != ANSWER_WRONG) log_drop(change, failure == NULL);
    change->done(change->ctx, failure);
}

static struct bucket_change *start(struct bucket_change *change)
{
    if (bucket_request_start(&change->request) == OK) return change;
    bucket_change_free(change);
    return NULL;
}

struct bucket_change *bucket_create(struct op_host *host, struct bytes name,
    const struct bucket_settings *settings, bucket_changed *done, void *ctx)
{
    struct bucket_change *change = change_new(host, name, done, ctx);
    if (change == NULL) return NULL;
    change->request.what = BUCKET_CREATE;
    change->request.done = on_changed;
    change->request.settings = *settings;
    return start(change);
}

/* ---- a key that somebody has ---- */

static struct bucket_change *change_of(struct scatter *scatter)
{
    return CONTAINER_OF(scatter, struct bucket_change, scatter);
}

static void ask_held(struct scatter *scatter, struct scatter_slot *slot, struct buffer *body)
{
    ASSERT(change_of(scatter)->bucket >= NODE_BUCKETS_NUMBERED);
    own_put_ask(body, OWN_FIND_HELD,
        &(struct own_object){change_of(scatter)->bucket, buffer_view(&slot->place)});
}

static bool take_held(
    struct scatter *scatter, struct scatter_slot *slot, struct codec_reader *reader)
{
    struct bucket_change *change = change_of(scatter);
    bool found = codec_get_u8(reader) != 0;
    bool done = codec_get_u8(reader) != 0;
    struct bytes key = codec_get_text(reader);
    struct buffer *place = found ? &change->held : &slot->place;
    change->is_held = change->is_held || found;
    buffer_reset(place, KEY_SIZE_MAX);
    if (buffer_append(place, key.at, key.size) != OK) reader->failed = true;
    return found || done || reader->failed;
}

static void on_searched(struct scatter *scatter, const struct answer_failure *failure)
{
    struct bucket_change *change = change_of(scatter);
    struct answer_failure refusal = {.error = ANSWER_OWNED};
    ASSERT(change->drops && change->request.what == BUCKET_DROP);
    if (failure == NULL && change->is_held) {
        snprintf(refusal.text, sizeof refusal.text,
            "a client has the right to '%.*s' in this bucket; nothing was changed",
            (int)(change->held.size < 64 ? change->held.size : 64), (const char *)change->held.at);
        failure = &refusal;
    }
    if (failure == NULL && bucket_request_start(&change->request) == OK) return;
    if (failure == NULL) {
        refusal = answer_failure_of(ANSWER_FAILED, "out of memory");
        failure = &refusal;
    }
    change->done(change->ctx, failure);
}

/* ---- together ---- */

static void on_together(struct together *together, const struct answer_failure *failure)
{
    struct bucket_change *change = CONTAINER_OF(together, struct bucket_change, together);
    /* range 0 is asked once more: that tells all nodes what it has committed, and this one waits for it */
    change->request.all = true;
    change->request.done = on_changed;
    if (failure != NULL || bucket_request_start(&change->request) != OK)
        change->done(change->ctx, failure);
}

static void put_together(struct bucket_change *change, uint16_t id)
{
    const struct node *node = change->request.host->node;
    struct answer_failure refusal = answer_failure_of(ANSWER_FAILED, "out of memory");
    change->together.bucket = id;
    if (!bucket_has(node, id, MODE_TOGETHER))
        refusal = answer_failure_of(ANSWER_WRONG, TOGETHER_NEEDS_LEADER);
    else if (node_level(node) < LEVEL_COLLECTIONS)
        refusal = answer_failure_of(ANSWER_WRONG, TOGETHER_NEEDS_LEVEL);
    else if (together_start(&change->together) == OK)
        return;
    change->done(change->ctx, &refusal);
}

/* ---- what begins with finding it ---- */

static void on_found(
    struct bucket_request *request, const struct answer_failure *failure, uint16_t id)
{
    struct bucket_change *change = change_of_request(request);
    struct answer_failure refusal = answer_failure_of(ANSWER_WRONG, BUCKET_NOT_FOUND);
    ASSERT(request->what == BUCKET_FIND && !change->is_held);
    if (failure == NULL && id == BUCKET_ABSENT) failure = &refusal;
    if (failure == NULL && change->together.host != NULL) {
        put_together(change, id);
        return;
    }
    if (failure != NULL || !change->drops) {
        change->done(change->ctx, failure);
        return;
    }
    change->bucket = id;
    change->request.what = BUCKET_DROP;
    change->request.done = on_changed;
    change->scatter = (struct scatter){.host = change->request.host,
        .first = 1,
        .last = (uint16_t)node_ranges(change->request.host->node),
        .ask = ask_held,
        .take = take_held,
        .done = on_searched};
    if (!bucket_has(change->request.host->node, id, MODE_LEASES) ||
        scatter_start(&change->scatter) != OK)
        on_searched(&change->scatter, NULL);
}

static struct bucket_change *find(
    struct op_host *host, struct bytes name, bucket_changed *done, void *ctx, bool drops)
{
    struct bucket_change *change = change_new(host, name, done, ctx);
    if (change == NULL) return NULL;
    change->drops = drops;
    change->request.what = BUCKET_FIND;
    change->request.done = on_found;
    return start(change);
}

struct bucket_change *bucket_find(
    struct op_host *host, struct bytes name, bucket_changed *done, void *ctx)
{
    return find(host, name, done, ctx, false);
}

struct bucket_change *bucket_find_all(struct op_host *host, bucket_changed *done, void *ctx)
{
    struct bucket_change *change = change_new(host, bytes_of_text("any"), done, ctx);
    if (change == NULL) return NULL;
    change->request.all = true;
    change->request.what = BUCKET_FIND;
    change->request.done = on_changed;
    return start(change);
}

struct bucket_change *bucket_put_together(
    struct op_host *host, struct bytes name, bucket_changed *done, void *ctx)
{
    struct bucket_change *change = find(host, name, done, ctx, false);
    if (change != NULL) change->together = (struct together){.host = host, .done = on_together};
    return change;
}

struct bucket_change *bucket_drop(
    struct op_host *host, struct bytes name, bucket_changed *done, void *ctx)
{
    return find(host, name, done, ctx, true);
}

void bucket_change_free(struct bucket_change *change)
{
    if (change == NULL) return;
    scatter_cancel(&change->scatter);
    scatter_cancel(&change->together.scatter);
    if (change->request.rpc.active) log_drop(change, false);
    bucket_request_cancel(&change->request);
    buffer_deinit(&change->held);
    free(change);
}
