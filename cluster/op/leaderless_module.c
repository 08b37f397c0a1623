#include "cluster/call/module.h"
#include "cluster/leaderless/leaderless.h"
#include "cluster/op/leaderless.h"

/* Passes the node's events to cluster/leaderless, the core of the modes quorum and gossip. */

static void on_turn(struct op_host *host)
{
    if (op_leaderless(host) != NULL) leaderless_turn(host->leaderless, host->turn_ns(host->ctx));
}

static void on_tickets(struct op_host *host)
{
    if (host->leaderless != NULL && leaderless_tickets(host->leaderless)) host->wake(host->ctx);
}

static void on_ending(struct op_host *host)
{
    if (host->leaderless != NULL) leaderless_ending(host->leaderless);
}

static void on_close(struct op_host *host)
{
    leaderless_free(host->leaderless);
    host->leaderless = NULL;
}

static void on_message(struct op_host *host, uint16_t from, struct bytes message)
{
    if (op_leaderless(host) != NULL) leaderless_told(host->leaderless, from, message);
}

static bool has_spread(const struct op_host *host)
{
    return host->leaderless == NULL || leaderless_has_spread(host->leaderless);
}

static bool is_settled(struct op_host *host, uint16_t range)
{
    return op_leaderless(host) != NULL && leaderless_settled(host->leaderless, range);
}

static bool has_gathered(struct op_host *host, uint16_t range, uint64_t backup)
{
    return op_leaderless(host) != NULL && leaderless_gathered(host->leaderless, range, backup);
}

struct module leaderless_module = {.turn = on_turn,
    .tickets = on_tickets,
    .ending = on_ending,
    .close = on_close,
    .message = on_message,
    .message_last = LEADERLESS_WORDS_END - 1,
    .has_spread = has_spread,
    .settled = is_settled,
    .gathered = has_gathered};
