#include "modules/buckets/auto_gather.h"

#include <stdlib.h>

#include "base/logger.h"
#include "base/units.h"
#include "cluster/map/map.h"
#include "cluster/node/regroup.h"
#include "modules/acl/sight.h"
#include "modules/buckets/layout.h"

/* A waiting command is dispatched again and again, so it keeps no state. The node that finds the need, which may be
 * the client's or the leader's, begins one gather at a time and remembers for each bucket how that has ended. */

enum {
    PATIENCE_MS = 20000, /* commands wait for a gather so long, and are refused from then on */
    IDLE_MS = 5000, /* without a waiting command, after which the patience begins anew */
    REFUSED_MS = 10000, /* until a bucket that was too large is measured again */
    FAILED_MS = 200, /* the same after another failure */
};

struct bucket_wait {
    uint64_t first_ns, last_ns; /* of the commands that wait for it */
    enum answer_error error; /* of the last operation, */
    uint64_t error_until_ns; /* which stands until then */
};

struct gatherer {
    bool is_asking;
    struct bucket_set asked;
    char cause[CLIENT_PLACE_MAX + 64]; /* the command and its client, for the log */
    uint64_t refused_ns;
    uint32_t refused_clock; /* node_layout_clock() at that time */
    uint16_t refused_bucket;
    struct bucket_wait buckets[NODE_BUCKETS_MAX];
};

static struct gatherer **gatherer_of(const struct op_host *host)
{
    return &MODULE_STATE(host, auto_gather_module, struct gatherer *);
}

/* ---- may the buckets be gathered? ---- */

static bool selector_writes(const struct acl_selector *selector)
{
    uint32_t count;
    struct bytes start;
    const struct command *commands = command_table(&count);
    if (!acl_keys_resume(selector, bytes_of("", 0), ACL_WRITE, &start)) return false;
    for (uint32_t i = 0; i < count; i++) {
        if (command_has(&commands[i], COMMAND_WRITE) && command_has(&commands[i], COMMAND_KEYS) &&
            acl_may_run(selector, i, NULL))
            return true;
    }
    return false;
}

/* The client may write some key of the bucket. */
static bool may_write(const struct op_client *client, uint16_t bucket)
{
    if (client_may_all(client)) return true;
    const struct acl_user *user = client->user->acl;
    for (size_t i = 0; i < user->selectors.count; i++) {
        const struct acl_selector *selector = &user->selectors.at[i];
        if (selector_has_bucket(selector, sight_bucket(client->host->node, bucket)) &&
            selector_writes(selector))
            return true;
    }
    return false;
}

/* Buckets that one command uses together go to the shared slot, so that none is ever moved back and forth. */
static uint16_t slot_for(const struct call *call, const struct bucket_set *buckets)
{
    uint16_t count = 0, only = 0;
    for (uint16_t id = 0; id < node_bucket_count(call->node); id++) {
        if (!bucket_set_has(buckets, id)) continue;
        count++;
        only = id;
    }
    const struct bucket_layout *layout = &node_bucket_settings(call->node, only)->layout;
    if (count != 1) return SHARED_SLOT;
    bool is_gathering = layout->attempt != 0 && layout->to_slot != SLOT_SPREAD;
    return is_gathering ? layout->to_slot : node_gather_slot(call->node, only);
}

/* Why the bucket, which is not in the right range, does not gather itself; NULL: it may. */
static const char *obstacle(
    const struct call *call, uint16_t bucket, uint16_t slot, uint64_t now_ns)
{
    const struct bucket_wait *wait = &(*gatherer_of(call->host))->buckets[bucket];
    enum answer_error error = now_ns < wait->error_until_ns ? wait->error : ANSWER_SOUND;
    enum regroup_failure failure = node_regroup_recent_failure(call->node, bucket);
    if (!node_may_gather(call->node, bucket, slot))
        return bucket_final_range(call->node, bucket) == 0 ? "has the layout SPREAD"
                                                           : "is together in another range";
    if (!may_write(call->client, bucket)) return "is spread, and this user may not write to it";
    if (call->host->gather_limit == 0 || error == ANSWER_TOO_LARGE || failure == REGROUP_TOO_LARGE)
        return "is too large to gather itself (--gather-limit)";
    if (error == ANSWER_NO_ROOM || failure == REGROUP_NO_ROOM)
        return "cannot gather itself while a node lacks disk space";
    return NULL;
}

static struct plan refuse(
    const struct call *call, struct plan refusal, uint16_t bucket, const char *why)
{
    struct gatherer *gatherer = *gatherer_of(call->host);
    const char *name = node_bucket_name(call->node, bucket);
    gatherer->refused_ns = call->host->turn_ns(call->host->ctx);
    gatherer->refused_clock = node_layout_clock(call->node);
    gatherer->refused_bucket = bucket;
    const char *cure = bucket_final_range(call->node, bucket) == 0 ? "TOGETHER" : "AUTO";
    return plan_refusef(call, refusal.error, "%s: bucket %s %s; run BUCKET SET %s %s", refusal.text,
        name, why, name, cure);
}

/* ---- gathering ---- */

static void on_asked(struct bucket_op *op, const struct answer_failure *failure)
{
    struct op_host *host = op->waiter.host;
    struct gatherer *gatherer = *gatherer_of(host);
    enum answer_error error = failure != NULL ? failure->error : ANSWER_SOUND;
    bool lasts = error == ANSWER_TOO_LARGE || error == ANSWER_NO_ROOM;
    for (uint16_t id = 0; id < node_bucket_count(host->node); id++) {
        const char *name = node_bucket_name(host->node, id);
        if (!bucket_set_has(&gatherer->asked, id) || name == NULL) continue;
        gatherer->buckets[id].error = error;
        gatherer->buckets[id].error_until_ns =
            host->turn_ns(host->ctx) + (uint64_t)(lasts ? REFUSED_MS : FAILED_MS) * MILLISECOND;
        if (failure != NULL) continue;
        log_info("a bucket gathers itself into one range, because a command needs keys of several",
            "bucket=%s %s", name, gatherer->cause);
    }
    gatherer->is_asking = false;
    waiter_end(&op->waiter);
    node_wake(host->node, NODE_AWAITS_OPENING);
    host->wake(host->ctx);
}

static void ask(const struct call *call, const struct bucket_set *buckets, uint16_t slot)
{
    struct gatherer *gatherer = *gatherer_of(call->host);
    struct buffer cause = buffer_fixed((uint8_t *)gatherer->cause, sizeof gatherer->cause - 1);
    buffer_printf(&cause, "command=%s%s client=\"%s\"", call->command->name,
        call->in_script ? " script=yes" : "", (const char *)client_address(call->client).at);
    gatherer->cause[cause.size] = '\0';
    gatherer->asked = *buckets;
    gatherer->is_asking = buckets_gather(call->host, buckets, slot, on_asked) != NULL;
    call->host->wake(call->host->ctx);
}

/* False: commands have waited for this bucket for too long. */
static bool keep_waiting(struct bucket_wait *wait, uint64_t now_ns)
{
    if (wait->last_ns == 0 || now_ns - wait->last_ns > IDLE_MS * MILLISECOND)
        wait->first_ns = now_ns;
    wait->last_ns = now_ns;
    return now_ns - wait->first_ns < PATIENCE_MS * MILLISECOND;
}

static struct plan gather(struct call *call, const struct bucket_set *buckets, struct plan refusal)
{
    struct node *node = call->node;
    struct gatherer *gatherer = *gatherer_of(call->host);
    uint64_t now_ns = call->host->turn_ns(call->host->ctx);
    uint16_t slot = slot_for(call, buckets), range = map_slot_range(slot, node_ranges(node));
    struct bucket_set to_ask = {0};
    bool waits = false, asks = false, is_patient = true;
    for (uint16_t id = 0; id < node_bucket_count(node); id++) {
        if (!bucket_set_has(buckets, id)) continue;
        if (node_bucket_name(node, id) == NULL || !bucket_has(node, id, MODE_TOGETHER))
            return refusal;
        if (node_bucket_range(node, id) == range && bucket_final_range(node, id) == range) continue;
        bool is_coming = bucket_final_range(node, id) == range;
        const char *why = is_coming ? NULL : obstacle(call, id, slot, now_ns);
        if (why != NULL) return refuse(call, refusal, id, why);
        if (!is_coming) bucket_set_add(&to_ask, id);
        asks = asks || (!is_coming && now_ns >= gatherer->buckets[id].error_until_ns);
        is_patient = keep_waiting(&gatherer->buckets[id], now_ns) && is_patient;
        waits = true;
    }
    if (!waits) return refusal;
    if (asks && !gatherer->is_asking) ask(call, &to_ask, slot);
    if (is_patient) return plan_await_layout(call);
    return plan_refuse(
        ANSWER_AGAIN, "the bucket is still being gathered into one range; nothing was changed");
}

static void mark(const struct call *call, const struct bucket_set *buckets)
{
    for (uint16_t id = 0; id < node_bucket_count(call->node); id++) {
        if (bucket_set_has(buckets, id) && !node_bucket_is_marked(call->node, id) &&
            may_write(call->client, id))
            node_mark_bucket(call->node, id);
    }
}

struct plan auto_gather(struct call *call, const struct bucket_set *buckets, struct plan refusal)
{
    struct gatherer **gatherer = gatherer_of(call->host);
    if (node_alone(call->node)) {
        if (!call->client->direct) mark(call, buckets);
        return plan_of(PLAN_PASS);
    }
    if (!node_knows_level(call->node)) return plan_await_level(call);
    if (call->client->direct || node_level(call->node) < LEVEL_REGROUP) return refusal;
    if (*gatherer == NULL) *gatherer = calloc(1, sizeof **gatherer);
    if (*gatherer == NULL) return plan_refuse(ANSWER_FAILED, "out of memory");
    return gather(call, buckets, refusal);
}

uint64_t auto_gather_last_refusal(const struct op_host *host, uint16_t *bucket_out)
{
    const struct gatherer *gatherer = *gatherer_of(host);
    if (gatherer == NULL || gatherer->refused_clock != node_layout_clock(host->node)) return 0;
    *bucket_out = gatherer->refused_bucket;
    return gatherer->refused_ns;
}

static void gatherer_close(struct op_host *host)
{
    free(*gatherer_of(host));
    *gatherer_of(host) = NULL;
}

struct module auto_gather_module = {.close = gatherer_close};
