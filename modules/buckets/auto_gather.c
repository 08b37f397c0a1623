#include "modules/buckets/auto_gather.h"

#include <stdlib.h>

#include "base/logger.h"
#include "base/text.h"
#include "base/units.h"
#include "cluster/map/map.h"
#include "cluster/node/buckets/regroup.h"
#include "cluster/node/level.h"
#include "modules/acl/sight.h"
#include "modules/buckets/layout.h"

/* A waiting command is dispatched again and again, so it keeps no state. The node that finds the need, which may be
 * the client's or the leader's, begins one gather at a time and remembers for each bucket how that has ended. */

enum {
    WAIT_MAX_MS = 20000, /* commands wait for a gather so long, and are refused from then on */
    IDLE_MS = 5000, /* without a waiting command, after which that time begins anew */
    REFUSED_MS = 10000, /* until a bucket that was too large is measured again */
    FAILED_MS = 200, /* the same after another failure */
};

struct bucket_wait {
    uint64_t first_ns; /* since when commands wait for it; reset at idle_ns, and by a switch */
    uint64_t idle_ns;
    uint32_t switched;
    enum answer_error error; /* of the last operation, */
    uint64_t error_until_ns; /* which stands until then */
    uint64_t limit; /* that was in force then, or at the last refusal */
};

struct gatherer {
    bool is_asking;
    uint16_t asked;
    /* The command that has asked, for the log: */
    const char *command;
    bool in_script;
    char client[CLIENT_PLACE_MAX];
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
        /* not by COMMAND_WRITE, which FT.CURSOR READ has too */
        if (strstr(commands[i].categories, "@write") != NULL &&
            command_has(&commands[i], COMMAND_KEYS) &&
            !command_has(&commands[i], COMMAND_SCRIPT | COMMAND_JOB | COMMAND_NAMES) &&
            acl_may_run(selector, i, NULL))
            return true;
    }
    return false;
}

/* The client may write some key of the bucket. A permission for scripts or jobs counts only for a job that writes. */
static bool may_write(const struct call *call, uint16_t bucket)
{
    const struct op_client *client = call->client;
    if (client_may_all(client) ||
        (command_has(call->command, COMMAND_JOB) && command_has(call->command, COMMAND_WRITE)))
        return true;
    const struct acl_user *user = client->user->acl;
    for (size_t i = 0; i < user->selectors.count; i++) {
        const struct acl_selector *selector = &user->selectors.at[i];
        if (selector_has_bucket(selector, sight_bucket(client->host->node, bucket)) &&
            selector_writes(selector))
            return true;
    }
    return false;
}

enum obstacle { NONE, NO_MAJORITY, IS_TOGETHER, IS_SPREAD, MAY_NOT_WRITE, TOO_LARGE, NO_ROOM };

static bool is_limit_raised(const struct op_host *host, const struct bucket_wait *wait)
{
    return wait->limit != 0 && host->gather_limit > wait->limit;
}

/* Returns what keeps the bucket, which is not in the range of `slot`, from gathering itself there. */
static enum obstacle find_obstacle(
    const struct call *call, const struct bucket_wait *wait, uint16_t bucket, uint16_t slot)
{
    const struct bucket_layout *layout = &node_bucket_settings(call->node, bucket)->layout;
    enum regroup_failure failure = node_regroup_recent_failure(call->node, bucket);
    if (!node_may_gather(call->node, bucket, slot)) {
        if (layout->wish == LAYOUT_AUTO && layout->attempt != 0) return NONE;
        return layout->wish == LAYOUT_TOGETHER ? IS_TOGETHER : IS_SPREAD;
    }
    if (!may_write(call, bucket)) return MAY_NOT_WRITE;
    if (call->host->gather_limit == 0 || wait->error == ANSWER_TOO_LARGE ||
        (failure == REGROUP_TOO_LARGE && !is_limit_raised(call->host, wait)))
        return TOO_LARGE;
    if (wait->error == ANSWER_NO_ROOM || failure == REGROUP_NO_ROOM) return NO_ROOM;
    return wait->error == ANSWER_UNAVAILABLE ? NO_MAJORITY : NONE;
}

/* Adds the reason and some advice to `refusal`. TOGETHER does not help a command over `several` buckets, because it
 * gives each a range of its own. */
static struct plan explain(const struct call *call, uint16_t bucket, enum obstacle obstacle,
    bool several, struct plan refusal)
{
    /* the reason; the advice for one bucket, and for several, unless it is to set a layout */
    static const char *const texts[][3] = {[IS_TOGETHER] = {"is together in another range"},
        [IS_SPREAD] = {"has the layout SPREAD"},
        [MAY_NOT_WRITE] = {"is not gathered, and this user may not write to it", NULL,
            "let a user who may write send the command once"},
        [TOO_LARGE] = {"is too large to be gathered automatically (--gather-limit)", NULL,
            "raise gather-limit on all nodes"},
        [NO_ROOM] = {"cannot be gathered while a node lacks disk space", "free some disk space",
            "free some disk space"}};
    const char *name = node_bucket_name(call->node, bucket);
    const char *why = texts[obstacle][0], *advice = texts[obstacle][several ? 2 : 1];
    if (advice != NULL) {
        return plan_refusef(
            call, refusal.error, "%s: bucket %s %s; %s", refusal.text, name, why, advice);
    }
    return plan_refusef(call, refusal.error, "%s: bucket %s %s; run BUCKET SET %s %s", refusal.text,
        name, why, name, several ? "AUTO" : "TOGETHER");
}

/* Returns find_obstacle() once an outdated error is forgotten, and remembers a CROSSSLOT for `duramen status`. */
static enum obstacle check_bucket(const struct call *call, uint16_t bucket, uint16_t slot)
{
    struct gatherer *gatherer = *gatherer_of(call->host);
    struct bucket_wait *wait = &gatherer->buckets[bucket];
    uint64_t now_ns = op_turn_ns(call->host);
    if (now_ns >= wait->error_until_ns || is_limit_raised(call->host, wait))
        wait->error = ANSWER_SOUND;
    enum obstacle obstacle = find_obstacle(call, wait, bucket, slot);
    if (obstacle == NONE || obstacle == NO_MAJORITY) return obstacle;
    if (obstacle == TOO_LARGE) wait->limit = call->host->gather_limit;
    gatherer->refused_ns = now_ns;
    gatherer->refused_clock = node_layout_clock(call->node);
    gatherer->refused_bucket = bucket;
    return obstacle;
}

/* ---- gathering ---- */

static void on_asked(struct bucket_op *op, const struct answer_failure *failure)
{
    struct op_host *host = op->waiter.host;
    struct gatherer *gatherer = *gatherer_of(host);
    enum answer_error error = failure != NULL ? failure->error : ANSWER_SOUND;
    bool lasts = error == ANSWER_TOO_LARGE || error == ANSWER_NO_ROOM;
    struct bucket_wait *wait = &gatherer->buckets[gatherer->asked];
    wait->limit = host->gather_limit;
    wait->error = error == ANSWER_UNKNOWN ? ANSWER_UNAVAILABLE : error;
    wait->error_until_ns =
        op_turn_ns(host) + (uint64_t)(lasts ? REFUSED_MS : FAILED_MS) * MILLISECOND;
    if (failure == NULL && bucket_final_range(host->node, gatherer->asked) != 0) {
        log_info("moving a bucket into one range, because a command uses keys of several ranges",
            gatherer->in_script ? "bucket=%s command=%s script=yes client=%s"
                                : "bucket=%s command=%s client=%s",
            node_bucket_name(host->node, gatherer->asked), gatherer->command, gatherer->client);
    }
    gatherer->is_asking = false;
    waiter_end(&op->waiter);
    node_wake(host->node, NODE_AWAITS_OPENING);
    host->wake(host->ctx);
}

static void ask(const struct call *call, uint16_t bucket, uint16_t slot)
{
    struct gatherer *gatherer = *gatherer_of(call->host);
    gatherer->command = call->command->name;
    gatherer->in_script = call->in_script;
    text_copy(gatherer->client, sizeof gatherer->client, client_address(call->client));
    gatherer->asked = bucket;
    gatherer->is_asking = bucket_gather(call->host, bucket, slot, on_asked) != NULL;
    call->host->wake(call->host->ctx);
}

/* Notes that a command waits for the bucket. False: commands have waited for too long. */
static bool note_waiting(const struct call *call, uint16_t bucket)
{
    struct bucket_wait *wait = &(*gatherer_of(call->host))->buckets[bucket];
    uint64_t now_ns = op_turn_ns(call->host);
    uint32_t switched = node_bucket_switched(call->node, bucket);
    if (now_ns >= wait->idle_ns || wait->switched != switched) wait->first_ns = now_ns;
    wait->switched = switched;
    wait->idle_ns = now_ns + IDLE_MS * MILLISECOND;
    return now_ns - wait->first_ns < WAIT_MAX_MS * MILLISECOND;
}

static struct plan gather(struct call *call, const struct bucket_set *buckets, struct plan refusal)
{
    struct node *node = call->node;
    const struct gatherer *gatherer = *gatherer_of(call->host);
    uint16_t count = 0, only = 0;
    for (uint16_t id = 0; id < node_bucket_count(node); id++) {
        count += bucket_set_has(buckets, id);
        if (bucket_set_has(buckets, id)) only = id;
    }
    /* buckets that one command uses together go to the shared slot, so that none is moved back and forth */
    uint16_t slot = count != 1 ? SHARED_SLOT : node_gather_slot(node, only);
    uint16_t range = map_slot_range(slot, node_ranges(node));
    bool waits = false, may_wait = true;
    uint16_t to_ask = BUCKET_ABSENT;
    for (uint16_t id = 0; id < node_bucket_count(node); id++) {
        if (!bucket_set_has(buckets, id)) continue;
        if (node_bucket_name(node, id) == NULL || !bucket_has(node, id, MODE_TOGETHER))
            return refusal;
        if (bucket_final_range(node, id) != range) {
            enum obstacle obstacle = check_bucket(call, id, slot);
            if (obstacle == NO_MAJORITY) {
                return plan_refuse(
                    ANSWER_UNAVAILABLE, "no majority can be reached; nothing was changed");
            }
            if (obstacle != NONE) return explain(call, id, obstacle, count != 1, refusal);
            if (gatherer->buckets[id].error == ANSWER_SOUND && node_may_gather(node, id, slot))
                to_ask = id;
        } else if (node_bucket_range(node, id) == range) {
            continue;
        }
        may_wait &= note_waiting(call, id);
        waits = true;
    }
    if (!waits) return refusal;
    if (to_ask != BUCKET_ABSENT && !gatherer->is_asking) ask(call, to_ask, slot);
    if (may_wait) return plan_await_layout(call);
    return plan_refuse(
        ANSWER_AGAIN, "the bucket is still being gathered into one range; nothing was changed");
}

struct plan auto_gather(struct call *call, const struct bucket_set *buckets, struct plan refusal)
{
    struct gatherer **gatherer = gatherer_of(call->host);
    if (node_alone(call->node) && call->command->kind != KIND_INDEX) {
        const struct bucket_set *marked = node_marked_buckets(call->node);
        if (call->client->direct || bucket_set_has_all(marked, buckets)) return plan_of(PLAN_PASS);
        for (uint16_t id = 0; id < node_bucket_count(call->node); id++) {
            if (bucket_set_has(buckets, id) && !bucket_set_has(marked, id) && may_write(call, id))
                node_mark_bucket(call->node, id);
        }
        return plan_of(PLAN_PASS);
    }
    if (!node_alone(call->node) && node_is_soon_alone(call->node)) return plan_wait(RETRY_METADATA);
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
