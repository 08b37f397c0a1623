#include "server/core/drain.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/codec.h"
#include "base/logger.h"
#include "base/units.h"
#include "cluster/node/level.h"
#include "cluster/node/placement/survey.h"

/* Two nodes must not both conclude that the other one stays. So a node first claims its stop, and then asks all members
 * what they intend. It counts on a member only if that has answered this very question with INTENT_STAYS or
 * INTENT_WAITS. Of two overlapping claims, at least one therefore sees the other. A node that cannot be spared
 * withdraws its claim, and tries again after a random pause.
 *
 * Range 0's leader could arbitrate instead, but the data ranges need this most when range 0 has no leader.
 *
 * Waiting helps nobody if a range has lost its majority already, or if all running members want to stop, as at an
 * uninstall. The node then stops once that has lasted for POINTLESS_MS. */

enum {
    REPLY_MS = 1000,
    PAUSE_MS = 200, /* between two claims, and up to four times as much more */
    POLLED_MS = 15000, /* a client that has not polled for so long is gone */
    GRANTED_MS = 60000,
    POINTLESS_MS = 5000,
    LOG_MS = 60000,
    SPARING_VOTERS = 3, /* a range with fewer cannot spare one */
};

/* The messages are in docs/formats/wire.md. */
enum kind { KIND_QUESTION = 1, KIND_ANSWER };
enum intent { INTENT_UNKNOWN, INTENT_STAYS, INTENT_WAITS, INTENT_STOPS };

enum phase { PHASE_IDLE, PHASE_PAUSED, PHASE_CLAIMING, PHASE_GRANTED, PHASE_REMOVAL };

struct drain {
    enum phase phase;
    uint64_t polled_ns;
    uint64_t until_ns; /* the end of the pause, or of the wait for answers */
    uint64_t pointless_ns; /* since when waiting is pointless; 0: it is not */
    uint64_t log_ns; /* when the wait may be logged again */
    uint64_t question; /* the id of the latest one */
    struct buffer intents; /* the answers to it: an enum intent for each member number */
    char why[160];
};

/* In ascending order of precedence. */
enum need { NEED_NONE, NEED_POINTLESS, NEED_NODE };

static struct drain *drain_of(const struct server *server)
{
    return &MODULE_STATE(&server->op, drain_module, struct drain);
}

/* ---- messages ---- */

static enum phase phase_of(const struct server *server)
{
    const struct drain *drain = drain_of(server);
    uint64_t lasts_ms = drain->phase >= PHASE_GRANTED ? GRANTED_MS : POLLED_MS;
    return server->now_ns - drain->polled_ns < lasts_ms * MILLISECOND ? drain->phase : PHASE_IDLE;
}

static enum intent own_intent(const struct server *server)
{
    enum phase phase = phase_of(server);
    if (server->shutdown.hand_over_by_ns != 0 || phase == PHASE_CLAIMING || phase == PHASE_GRANTED)
        return INTENT_STOPS;
    return phase == PHASE_PAUSED ? INTENT_WAITS : INTENT_STAYS;
}

static void send_message(struct server *server, uint16_t to, enum kind kind, uint64_t question)
{
    struct buffer message = BUFFER_ON_STACK(16);
    codec_put_u8(&message, DRAIN_WORD);
    codec_put_u8(&message, (uint8_t)kind);
    codec_put_u64(&message, question);
    codec_put_u8(&message, (uint8_t)own_intent(server));
    node_tell(server->node, to, buffer_view(&message), bytes_of("", 0));
}

static void on_message(struct op_host *host, uint16_t from, struct bytes message)
{
    struct server *server = host->ctx;
    struct codec_reader reader = {.rest = bytes_skip(message, 1)};
    uint8_t kind = codec_get_u8(&reader);
    uint64_t question = codec_get_u64(&reader);
    uint8_t intent = codec_get_u8(&reader);
    if (reader.failed || intent > INTENT_STOPS) return;
    if (kind == KIND_QUESTION) send_message(server, from, KIND_ANSWER, question);
    if (kind == KIND_ANSWER && phase_of(server) == PHASE_CLAIMING &&
        question == drain_of(server)->question && from < drain_of(server)->intents.size)
        drain_of(server)->intents.at[from] = intent;
}

struct module drain_module = {.message = on_message,
    .message_first = DRAIN_WORD,
    .message_last = DRAIN_WORD,
    .state_size = sizeof(struct drain)};

static bool is_other_running(const struct node *node, uint16_t number)
{
    return number != node_number(node) && node_reaches(node, number);
}

static enum intent intent_of(const struct drain *drain, uint16_t number)
{
    return number < drain->intents.size ? (enum intent)drain->intents.at[number] : INTENT_UNKNOWN;
}

/* During an upgrade from a release without these messages, every running member is taken to stay. */
static void claim(struct server *server)
{
    struct drain *drain = drain_of(server);
    struct node *node = server->node;
    bool asks = node_level(node) >= LEVEL_DRAIN;
    drain->phase = PHASE_CLAIMING;
    drain->until_ns = server->now_ns + REPLY_MS * MILLISECOND;
    drain->question = op_random(&server->op, UINT64_MAX - 1);
    buffer_deinit(&drain->intents);
    for (uint32_t number = 0; number <= node_joined(node); number++) {
        bool runs = is_other_running(node, (uint16_t)number);
        codec_put_u8(&drain->intents, runs && !asks ? INTENT_STAYS : INTENT_UNKNOWN);
        if (runs && asks) send_message(server, (uint16_t)number, KIND_QUESTION, drain->question);
    }
}

/* Returns whether some other running member has this intent. */
static bool some_intend(const struct server *server, enum intent intent)
{
    for (uint16_t number = node_joined(server->node); number > 0; number--) {
        if (is_other_running(server->node, number) && intent_of(drain_of(server), number) == intent)
            return true;
    }
    return false;
}

/* ---- the decision ---- */

static bool is_full(const struct node *node, uint16_t number)
{
    struct node_load load;
    (void)node_member_state(node, number, &load);
    return load.disk_total != 0 && load.disk_free == 0;
}

/* A voter with a full disk confirms no writes, so it stands in only for a node whose disk is full too. */
static bool can_stand_in(const struct server *server, const struct node_replica *replica)
{
    const struct node *node = server->node;
    enum intent intent = intent_of(drain_of(server), replica->number);
    return replica->whole && (intent == INTENT_STAYS || intent == INTENT_WAITS) &&
        (!is_full(node, replica->number) || is_full(node, node_number(node)));
}

/* Writes the reason to drain->why unless the result is NEED_NONE. `members` counts those that are not leaving. */
static enum need need_of_range(struct server *server, uint16_t id, uint32_t members)
{
    struct node *node = server->node;
    struct drain *drain = drain_of(server);
    struct survey_range surveyed;
    survey_range(node, id, &surveyed);
    const struct node_range *range = &surveyed.status;
    uint32_t voters = 0, running = 0, standing_in = 0;
    bool votes = false;
    const char *awaited = NULL;
    for (const struct node_replica *replica = range->replicas;
        replica < range->replicas + range->replica_count; replica++) {
        if (!replica->voter) continue;
        voters++;
        running += node_reaches(node, replica->number);
        if (replica->number == node_number(node)) {
            votes = true;
        } else if (can_stand_in(server, replica)) {
            standing_in++;
        } else {
            awaited = node_member_name(node, replica->number);
        }
    }
    bool stays_small = voters < SPARING_VOTERS &&
        (members < SPARING_VOTERS || (id != 0 && node_replicas(node) < SPARING_VOTERS));
    bool is_settled = range->leader != 0 && !range->changing;
    if (!votes || stays_small || (is_settled && standing_in > voters / 2)) return NEED_NONE;
    if (awaited != NULL) {
        snprintf(drain->why, sizeof drain->why,
            "range %u would have no majority, because %s is down, stopping, catching up or out of "
            "disk space",
            id, awaited);
    } else {
        snprintf(drain->why, sizeof drain->why, "range %u %s", id,
            range->leader == 0 ? "has no leader" : "is changing its replicas");
    }
    return running > voters / 2 ? NEED_NODE : NEED_POINTLESS;
}

static enum need need_of_cluster(struct server *server)
{
    uint32_t members = 0;
    for (uint16_t number = node_joined(server->node); number > 0; number--)
        members += node_member_stays(server->node, number);
    enum need need = NEED_NONE;
    for (uint32_t id = 0; id <= node_ranges(server->node) && need != NEED_NODE; id++) {
        enum need of_range = need_of_range(server, (uint16_t)id, members);
        if (of_range > need) need = of_range;
    }
    bool all_drain = !some_intend(server, INTENT_STAYS) && !some_intend(server, INTENT_UNKNOWN);
    return need == NEED_NODE && all_drain ? NEED_POINTLESS : need;
}

static void decide(struct server *server)
{
    struct drain *drain = drain_of(server);
    ASSERT(drain->phase == PHASE_CLAIMING);
    enum need need = need_of_cluster(server);
    /* Kubernetes shows no output of a hook */
    if (need != NEED_NONE && server->now_ns >= drain->log_ns) {
        log_warn("this node is to stop, and waits until the cluster can spare it", "why=\"%s\"",
            drain->why);
        drain->log_ns = server->now_ns + LOG_MS * MILLISECOND;
    }
    if (need != NEED_POINTLESS) drain->pointless_ns = 0;
    if (need == NEED_POINTLESS && drain->pointless_ns == 0) drain->pointless_ns = server->now_ns;
    bool gives_up = need == NEED_POINTLESS &&
        server->now_ns - drain->pointless_ns >= POINTLESS_MS * MILLISECOND;
    drain->phase = need == NEED_NONE || gives_up ? PHASE_GRANTED : PHASE_PAUSED;
    drain->until_ns =
        server->now_ns + (PAUSE_MS + op_random(&server->op, UINT64_C(4) * PAUSE_MS)) * MILLISECOND;
}

/* ---- polls ---- */

/* Notes the poll, and returns the state. */
static struct drain *begin_poll(struct server *server)
{
    struct drain *drain = drain_of(server);
    drain->phase = phase_of(server);
    drain->polled_ns = server->now_ns;
    return drain;
}

const char *drain_poll(struct server *server)
{
    struct drain *drain = begin_poll(server);
    bool is_due = server->now_ns >= drain->until_ns;
    if (drain->phase != PHASE_PAUSED && drain->phase != PHASE_CLAIMING) {
        /* an earlier decision does not hold for this client */
        drain->pointless_ns = 0;
        snprintf(drain->why, sizeof drain->why, "the other members have not answered yet");
        claim(server);
    } else if (drain->phase == PHASE_PAUSED) {
        if (is_due) claim(server);
    } else if (server->now_ns >= drain->until_ns + REPLY_MS * MILLISECOND) {
        claim(server); /* the answers are too old */
    } else if (is_due || !some_intend(server, INTENT_UNKNOWN)) {
        decide(server);
    }
    return drain->phase == PHASE_GRANTED ? NULL : drain->why;
}

const char *drain_poll_removal(struct server *server)
{
    struct drain *drain = begin_poll(server);
    drain->phase = PHASE_REMOVAL;
    return node_may_leave(server->node) ? NULL : "its replicas have not moved to other nodes yet";
}

bool drain_awaits_removal(const struct server *server)
{
    return phase_of(server) == PHASE_REMOVAL;
}

void drain_close(struct server *server)
{
    buffer_deinit(&drain_of(server)->intents);
}
