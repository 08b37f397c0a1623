#include "exec/dispatch/scatter.h"

#include "base/check.h"
#include "exec/call/stats.h"

static void on_reply(void *ctx, struct rpc_reply *reply);

/* Only the first failure is reported. */
static void note_failure(struct scatter *scatter, enum answer_error error, const char *text)
{
    if (!scatter->failed) scatter->failure = answer_failure_of(error, text);
    scatter->failed = true;
}

static bool reads_own_copy(const struct scatter *scatter, uint16_t range)
{
    const struct mode *mode = scatter->mode;
    return mode != NULL && mode_has(mode, MODE_MERGES) && !scatter->writes &&
        mode->coordinator->has_caught_up(scatter->host, range);
}

static enum err ask(struct scatter *scatter, struct scatter_slot *slot)
{
    struct op_host *host = scatter->host;
    struct buffer body = {0};
    ASSERT(slot->range >= scatter->first && slot->range <= scatter->last);
    if (scatter->client != NULL && scatter->client->uncounted != NULL) stats_ask(&body, host);
    scatter->ask(slot, &body);
    struct rpc_options options = {.range = slot->range,
        .retry = scatter->writes ? RPC_DEDUPLICATED : RPC_IDEMPOTENT,
        .done = on_reply,
        .ctx = slot,
        .client = scatter->client,
        .copy = reads_own_copy(scatter, slot->range),
        .generations_old = node_bucket_generation(host->node) - scatter->generation,
        .layouts_old = node_layout_clock(host->node) - scatter->layouts};
    TRY(rpc_start(&slot->rpc, host, options, &body));
    scatter->running++;
    return OK;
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
    if (err != OK) note_failure(scatter, ANSWER_FAILED, "out of memory");
    return err == OK;
}

static void fill_slots(struct scatter *scatter)
{
    ASSERT(scatter->running == 0);
    for (uint32_t i = 0; i < SCATTER_SLOTS; i++) {
        scatter->slots[i].scatter = scatter;
        if (!ask_next(scatter, &scatter->slots[i]) || scatter->first_decides) break;
        if ((i + 2) * scatter->repeated > SCATTER_REPEATED_MAX) break;
    }
}

static void free_slots(struct scatter *scatter)
{
    for (uint32_t i = 0; i < SCATTER_SLOTS; i++)
        buffer_deinit(&scatter->slots[i].place);
}

/* NULL: nothing has failed. */
static const struct answer_failure *verdict(struct scatter *scatter)
{
    ASSERT_IF(!scatter->failed, scatter->next > scatter->last);
    if (!scatter->failed) return NULL;
    /* a range checks its locks before it changes anything */
    bool is_locked = scatter->first_decides &&
        (scatter->failure.error == ANSWER_READ_ONLY || scatter->failure.error == ANSWER_LOADING);
    if (scatter->writes && scatter->may_have_run && !is_locked) {
        scatter->failure = answer_failure_of(ANSWER_UNKNOWN,
            "some of the ranges have answered and some have not: it may have been applied in part");
    } else if (scatter->failure.text[0] == '\0') {
        scatter->failure = answer_failure_of(
            ANSWER_UNAVAILABLE, "not every range can be reached; nothing was changed");
    }
    return &scatter->failure;
}

static const char nonsense[] = "a range's answer is malformed";

static void take_reply(struct scatter *scatter, struct scatter_slot *slot, struct bytes reply)
{
    struct codec_reader reader = {.rest = reply};
    if (codec_get_u8(&reader) != FORWARD_DONE) {
        struct answer_failure failure;
        bool said = forward_get_failure(&reader, &failure);
        note_failure(scatter, failure.error, said ? failure.text : nonsense);
        return;
    }
    scatter->may_have_run = true;
    bool range_done = scatter->take(slot, &reader);
    if (reader.failed) {
        note_failure(scatter, ANSWER_WRONG, nonsense);
    } else if (!range_done && ask(scatter, slot) != OK) {
        note_failure(scatter, ANSWER_FAILED, "out of memory");
    }
}

static void on_reply(void *ctx, struct rpc_reply *reply)
{
    struct scatter_slot *slot = ctx;
    struct scatter *scatter = slot->scatter;
    ASSERT(scatter->running > 0);
    scatter->running--;
    if (reply->outcome == NODE_UNKNOWN) scatter->may_have_run = true;
    if (reply->outcome == NODE_MOVED) {
        scatter->moved = true;
        note_failure(scatter, ANSWER_AGAIN, BUCKET_CLOSED_TEXT);
    } else if (reply->outcome != NODE_REPLIED) {
        scatter->failed = true;
    } else if (!scatter->failed || scatter->writes) {
        take_reply(scatter, slot, reply->reader.rest);
    }
    if (slot->rpc.active) return;
    if (!scatter->first_decides) {
        (void)ask_next(scatter, slot);
    } else if (!scatter->failed) {
        scatter->first_decides = false;
        fill_slots(scatter);
    }
    if (scatter->running > 0) return;
    free_slots(scatter);
    scatter->done(scatter, verdict(scatter));
}

struct range_run scatter_ranges(const struct node *node, uint16_t bucket)
{
    uint16_t only = node_bucket_range(node, bucket);
    return only != 0 ? (struct range_run){only, only}
                     : (struct range_run){1, (uint16_t)node_ranges(node)};
}

enum err scatter_start(struct scatter *scatter)
{
    ASSERT(scatter->running == 0 && !scatter->failed);
    ASSERT(scatter->first <= scatter->last);
    scatter->next = scatter->first;
    scatter->generation = node_bucket_generation(scatter->host->node);
    scatter->layouts = node_layout_clock(scatter->host->node);
    fill_slots(scatter);
    if (scatter->running > 0) return OK;
    free_slots(scatter);
    return ERR_NOMEM;
}

void scatter_cancel(struct scatter *scatter)
{
    for (uint32_t i = 0; i < SCATTER_SLOTS; i++) {
        rpc_cancel(&scatter->slots[i].rpc);
    }
    scatter->running = 0;
    free_slots(scatter);
}
