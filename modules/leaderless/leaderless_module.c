#include "exec/call/module.h"
#include "modules/leaderless/leaderless.h"
#include "modules/leaderless/replica/leaderless.h"

/* Passes the node's events to modules/leaderless/replica, the core of the modes quorum and gossip. */

struct leaderless *op_leaderless(struct op_host *host)
{
    uint32_t after_ms =
        host->forget_after_ms == 0 ? LEADERLESS_FORGET_AFTER_MS : host->forget_after_ms;
    if (leaderless_of(host) != NULL) return leaderless_of(host);
    return MODULE_STATE(host, leaderless_module, struct leaderless *) =
               leaderless_new(host->node, after_ms);
}

static void on_turn(struct op_host *host)
{
    if (op_leaderless(host) != NULL) leaderless_turn(leaderless_of(host), op_turn_ns(host));
}

static void on_tickets(struct op_host *host)
{
    if (leaderless_of(host) != NULL && leaderless_tickets(leaderless_of(host)))
        host->wake(host->ctx);
}

static void on_ending(struct op_host *host)
{
    if (leaderless_of(host) != NULL) leaderless_ending(leaderless_of(host));
}

static void on_close(struct op_host *host)
{
    leaderless_free(leaderless_of(host));
    MODULE_STATE(host, leaderless_module, struct leaderless *) = NULL;
}

static void on_message(struct op_host *host, uint16_t from, struct bytes message)
{
    if (op_leaderless(host) != NULL) leaderless_told(leaderless_of(host), from, message);
}

static bool has_spread(const struct op_host *host)
{
    return leaderless_of(host) == NULL || leaderless_has_spread(leaderless_of(host));
}

static bool is_settled(struct op_host *host, uint16_t range)
{
    return op_leaderless(host) != NULL && leaderless_settled(leaderless_of(host), range);
}

static bool has_gathered(struct op_host *host, uint16_t range, uint64_t backup)
{
    return op_leaderless(host) != NULL && leaderless_gathered(leaderless_of(host), range, backup);
}

/* What a backup has of a record here: nobody's, for the numbers of nodes begin anew in another cluster. */
static enum err carry_record(struct bytes key, struct bytes stored, struct buffer *out)
{
    if (load_u16_be(key.at) >= NODE_BUCKETS_MAX) return OK; /* a note of this node's */
    struct stamp stamp = {.time = record_newest(stored).time, .node = RECORD_NOBODY};
    return record_carry(stored, &stamp, out);
}

struct module leaderless_module = {.turn = on_turn,
    .tickets = on_tickets,
    .ending = on_ending,
    .close = on_close,
    .message = on_message,
    .message_last = LEADERLESS_WORDS_END - 1,
    .has_spread = has_spread,
    .settled = is_settled,
    .export_record = carry_record,
    .gathered = has_gathered};
