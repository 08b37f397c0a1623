#include "cluster/op/scatter.h"

#include "base/check.h"
#include "cluster/op/leaderless.h"

/* ---- asking ---- */

static void on_reply(struct node_request *request, enum node_outcome outcome, struct bytes reply);

/* `text` NULL: nobody has said why. */
static void note_failure(
    struct scatter *scatter, enum node_outcome outcome, enum answer_error error, const char *text)
{
    /* what is worst is told: that something may have happened */
    if (!scatter->failed || outcome == NODE_UNKNOWN) scatter->outcome = outcome;
    if (!scatter->failed && text != NULL) scatter->failure = answer_failure_of(error, text);
    scatter->failed = true;
}

static enum err ask(struct scatter *scatter, struct scatter_slot *slot)
{
    struct op_host *host = scatter->host;
    struct buffer body = {0};
    scatter->ask(scatter, slot, &body);
    slot->request = (struct node_request){.done = on_reply,
        .ctx = slot,
        .read_only = !scatter->writes,
        .copy = scatter->copies && op_leaderless(host) != NULL &&
            leaderless_has_met(host->leaderless, slot->range),
        .generations_old = node_bucket_generation(host->node) - scatter->generation};
    enum err err = body.failed
        ? ERR_NOMEM
        : node_request_start(host->node, &slot->request, slot->range, buffer_view(&body));
    buffer_deinit(&body);
    slot->active = err == OK;
    if (slot->active) scatter->running++;
    return err;
}

/* The slot's next range; false: there is none, or it could not be asked. */
static bool ask_next(struct scatter *scatter, struct scatter_slot *slot)
{
    while (scatter->wanted != NULL && scatter->next <= scatter->last &&
        !scatter->wanted(scatter, (uint16_t)scatter->next))
        scatter->next++;
    if (scatter->next > scatter->last) return false;
    if (scatter->failed && !scatter->writes) return false;
    slot->range = (uint16_t)scatter->next++;
    buffer_reset(&slot->place, 0);
    enum err err = ask(scatter, slot);
    if (err != OK) note_failure(scatter, NODE_UNAVAILABLE, ANSWER_FAILED, "out of memory");
    return err == OK;
}

static void free_slots(struct scatter *scatter)
{
    for (uint32_t i = 0; i < SCATTER_SLOTS; i++)
        buffer_deinit(&scatter->slots[i].place);
}

/* NULL: nothing has failed. */
static const struct answer_failure *verdict(struct scatter *scatter)
{
    if (!scatter->failed) return NULL;
    bool partly = scatter->outcome == NODE_UNKNOWN || scatter->replied || scatter->begins;
    if (scatter->writes && partly) {
        scatter->failure = answer_failure_of(ANSWER_UNKNOWN,
            "some of the ranges have answered and some have not: it may have been applied in part");
    } else if (scatter->failure.text[0] == '\0') {
        scatter->failure = answer_failure_of(
            ANSWER_UNAVAILABLE, "not every range can be reached; nothing was changed");
    }
    return &scatter->failure;
}

static const char nonsense[] = "a range's answer makes no sense";

static void take_reply(struct scatter *scatter, struct scatter_slot *slot, struct bytes reply)
{
    struct forward_reader reader = {.rest = reply};
    if (forward_get_u8(&reader) != FORWARD_DONE) {
        struct answer_failure failure;
        bool said = forward_get_failure(&reader, &failure);
        note_failure(scatter, NODE_UNAVAILABLE, failure.error, said ? failure.text : nonsense);
        return;
    }
    scatter->replied = true;
    bool range_done = scatter->take(scatter, slot, &reader);
    if (reader.failed) {
        note_failure(scatter, NODE_UNAVAILABLE, ANSWER_WRONG, nonsense);
    } else if (!range_done && ask(scatter, slot) != OK) {
        note_failure(scatter, NODE_UNAVAILABLE, ANSWER_FAILED, "out of memory");
    }
}

static void on_reply(struct node_request *request, enum node_outcome outcome, struct bytes reply)
{
    struct scatter_slot *slot = request->ctx;
    struct scatter *scatter = slot->scatter;
    ASSERT(slot->active && scatter->running > 0);
    slot->active = false;
    scatter->running--;
    if (outcome != NODE_REPLIED) {
        note_failure(scatter, outcome, ANSWER_SOUND, NULL);
    } else if (!scatter->failed || scatter->writes) {
        take_reply(scatter, slot, reply);
    }
    if (!slot->active) (void)ask_next(scatter, slot);
    if (scatter->running > 0) return;
    free_slots(scatter);
    scatter->done(scatter, verdict(scatter));
}

enum err scatter_start(struct scatter *scatter)
{
    ASSERT(scatter->first <= scatter->last);
    scatter->next = scatter->first;
    scatter->generation = node_bucket_generation(scatter->host->node);
    for (uint32_t i = 0; i < SCATTER_SLOTS; i++) {
        scatter->slots[i].scatter = scatter;
        if (!ask_next(scatter, &scatter->slots[i])) break;
    }
    if (scatter->running > 0) return OK;
    free_slots(scatter);
    return ERR_NOMEM;
}

void scatter_cancel(struct scatter *scatter)
{
    for (uint32_t i = 0; i < SCATTER_SLOTS; i++) {
        struct scatter_slot *slot = &scatter->slots[i];
        if (slot->active) node_request_cancel(scatter->host->node, &slot->request);
        slot->active = false;
    }
    scatter->running = 0;
    free_slots(scatter);
}

/* ---- buckets ---- */

enum { META_RANGE = 0 };

/* Within a generation each new bucket takes a number of which nothing was heard in it, and that stays heard of. */
uint64_t buckets_made(const struct node *node)
{
    uint32_t generation = node_bucket_generation(node), heard = 0;
    for (uint32_t id = NODE_BUCKETS_NUMBERED; id < node_bucket_count(node); id++)
        heard += node_bucket_state(node, (uint16_t)id, generation) != NODE_BUCKET_UNHEARD;
    return (uint64_t)generation << 32 | heard;
}

static void bucket_leave(struct bucket_request *bucket)
{
    struct bucket_request **at = &bucket->host->bucket_requests;
    while (*at != NULL && *at != bucket)
        at = &(*at)->next;
    if (*at != NULL) *at = bucket->next;
    bucket->waiting = false;
}

static void fail_bucket(struct bucket_request *bucket, enum answer_error error, const char *text)
{
    struct answer_failure failure = answer_failure_of(error, text);
    bucket->done(bucket, &failure, 0);
}

/* This node hears of it a moment later. */
static void await_news(struct bucket_request *bucket)
{
    struct op_host *host = bucket->host;
    bucket->waiting = true;
    bucket->until_ns = host->turn_ns(host->ctx) + host->deadline_ns;
    bucket->next = host->bucket_requests;
    host->bucket_requests = bucket;
}

/* Notes what range 0 says of the bucket; false: it was refused. */
static bool take_told(struct bucket_request *bucket, struct forward_reader *reader)
{
    if (forward_get_u8(reader) != FORWARD_DONE) return false;
    bucket->told = forward_get_u16(reader);
    bucket->version = forward_at_end(reader) ? 0 : forward_get_u64(reader);
    bucket->made = forward_at_end(reader) ? 0 : forward_get_u64(reader);
    return true;
}

static void on_told(struct node_request *request, enum node_outcome outcome, struct bytes reply)
{
    struct bucket_request *bucket = request->ctx;
    struct forward_reader reader = {.rest = reply};
    bucket->asking = false;
    if (outcome != NODE_REPLIED || !take_told(bucket, &reader)) bucket->version = 0;
    await_news(bucket);
}

static enum err send(struct bucket_request *bucket, enum bucket_ask what,
    void (*done)(struct node_request *request, enum node_outcome outcome, struct bytes reply))
{
    struct buffer body = {0};
    forward_put_head(&body, FORWARD_BUCKET);
    forward_put_u8(&body, (uint8_t)what);
    forward_put_text(&body, bytes_of_text(bucket->name));
    if (what == BUCKET_CREATE || what == BUCKET_MAKE) {
        forward_put_u8(&body, bucket->settings.mode);
        forward_put_u8(&body, bucket->settings.policy);
        forward_put_u8(&body, bucket->settings.tree);
    }
    bucket->request = (struct node_request){
        .done = done, .ctx = bucket, .read_only = bucket->what == BUCKET_FIND};
    enum err err = body.failed
        ? ERR_NOMEM
        : node_request_start(bucket->host->node, &bucket->request, META_RANGE, buffer_view(&body));
    buffer_deinit(&body);
    bucket->asking = err == OK;
    return err;
}

static void on_bucket(struct node_request *request, enum node_outcome outcome, struct bytes reply)
{
    struct bucket_request *bucket = request->ctx;
    struct forward_reader reader = {.rest = reply};
    struct answer_failure failure;
    bucket->asking = false;
    if (outcome == NODE_UNKNOWN) {
        fail_bucket(bucket, ANSWER_UNKNOWN,
            bucket->what == BUCKET_DROP
                ? "the bucket may or may not have been dropped"
                : "the bucket may or may not have been made; select it again");
    } else if (outcome == NODE_UNAVAILABLE) {
        fail_bucket(bucket, ANSWER_UNAVAILABLE,
            "no majority can be reached that could change a bucket; nothing was changed");
    } else if (!take_told(bucket, &reader)) {
        (void)forward_get_failure(&reader, &failure);
        bucket->done(bucket, &failure, 0);
    } else if (bucket->all_made && buckets_made(bucket->host->node) >= bucket->made) {
        bucket->done(bucket, NULL, bucket->told);
    } else if (bucket->told == BUCKET_ABSENT && bucket->version == 0) {
        bucket->done(bucket, NULL, BUCKET_ABSENT);
    } else if (bucket->what == BUCKET_FIND || send(bucket, BUCKET_FIND, on_told) != OK) {
        await_news(bucket);
    } /* else: before it answers, the leader confirms that it leads, which tells everybody what is committed */
}

enum err bucket_request_start(struct bucket_request *bucket)
{
    return send(bucket, bucket->what, on_bucket);
}

void bucket_request_cancel(struct bucket_request *bucket)
{
    if (bucket->asking) node_request_cancel(bucket->host->node, &bucket->request);
    bucket->asking = false;
    if (bucket->waiting) bucket_leave(bucket);
}

/* This node knows what range 0 has said. */
static bool is_known(const struct bucket_request *bucket, uint16_t id, bool late)
{
    const struct node *node = bucket->host->node;
    if (bucket->all_made) return buckets_made(node) >= bucket->made;
    if (bucket->version == 0) return (id != BUCKET_ABSENT) == (bucket->what != BUCKET_DROP);
    bool found = id != BUCKET_ABSENT && !bucket->all;
    return id == bucket->told && (found || late || node_table_version(node) >= bucket->version);
}

void bucket_requests_poll(struct op_host *host)
{
    struct bucket_request *bucket = host->bucket_requests;
    while (bucket != NULL) {
        struct bucket_request *next = bucket->next;
        uint16_t id = BUCKET_ABSENT;
        bool late = host->turn_ns(host->ctx) >= bucket->until_ns;
        if (node_bucket_find(host->node, bytes_of_text(bucket->name), &id) != OK)
            id = BUCKET_ABSENT;
        bool known = is_known(bucket, id, late);
        if (known || late) bucket_leave(bucket);
        if (known) bucket->done(bucket, NULL, id);
        if (late && !known)
            fail_bucket(bucket, ANSWER_UNAVAILABLE,
                bucket->all_made ? "this node has not heard of all buckets yet; nothing was changed"
                                 : "this node has not heard of the bucket yet; select it again");
        bucket = next;
    }
}
