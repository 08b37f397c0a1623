#include "base/tentative_read.h"
#include "cluster/replica/replica.h"

/* A ticket is in the ring until its outcome is known, and until that of all before it is. What leaves the ring was
 * done, unless `lost` says otherwise: whoever asks may have slept for any time, so a failure is never forgotten. Runs
 * of failures that followed each other share one place. When there are very many, the two oldest are taken together
 * with what was between them: done or not, all that reads as unknown, which is true of anything. */

enum { LOST_MAX = 4096 };

/* NULL: it is not in the ring */
static struct ticket_slot *slot_of(const struct replica_host *host, ticket_t ticket)
{
    if (ticket < host->tickets.base) return NULL;
    uint64_t number = ticket - host->tickets.base;
    return number < host->tickets.ring.count ? RING_AT(&host->tickets.ring, number) : NULL;
}

ticket_t ticket_new(const struct group *group, uint16_t parts)
{
    struct replica_host *host = group->host;
    ASSERT(parts > 0 && !in_read_phase());
    struct ticket_slot *slot = RING_ADD(&host->tickets.ring);
    if (slot == NULL) {
        /* a ticket that never is done: no reply leaves */
        host_fail(host, "no memory for a ticket");
        return UINT64_MAX;
    }
    *slot = (struct ticket_slot){.started_ns = host->now_ns,
        .state = TICKET_WAITING,
        .remaining = parts,
        .range = group->id};
    return host->tickets.base + host->tickets.ring.count - 1;
}

/* the outcome of a ticket that has left the ring */
static enum ticket_state remembered(const struct host_tickets *tickets, ticket_t ticket)
{
    size_t low = 0, high = tickets->lost.count; /* the first run that ends at or after it */
    while (low < high) {
        size_t middle = (low + high) / 2;
        if (tickets->lost.at[middle].last < ticket) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    bool lost = low < tickets->lost.count && tickets->lost.at[low].first <= ticket;
    return lost ? (enum ticket_state)tickets->lost.at[low].state : TICKET_DONE;
}

enum ticket_state ticket_outcome(const struct replica_host *host, ticket_t ticket)
{
    if (ticket < host->tickets.base) return remembered(&host->tickets, ticket);
    const struct ticket_slot *slot = slot_of(host, ticket);
    return slot == NULL ? TICKET_WAITING : (enum ticket_state)slot->state;
}

/* false: no memory */
static bool remember(struct host_tickets *tickets, ticket_t ticket, uint8_t state)
{
    struct lost_run *last =
        tickets->lost.count > 0 ? &tickets->lost.at[tickets->lost.count - 1] : NULL;
    ASSERT_IF(last != NULL, last->last < ticket); /* remembered() searches by halves */
    if (last != NULL && last->last + 1 == ticket && last->state == state) {
        last->last = ticket;
        return true;
    }
    if (tickets->lost.count == LOST_MAX) {
        tickets->lost.at[1].first = tickets->lost.at[0].first;
        tickets->lost.at[1].state = TICKET_UNKNOWN;
        memmove(tickets->lost.at, tickets->lost.at + 1, (LOST_MAX - 1) * sizeof *tickets->lost.at);
        tickets->lost.count--;
    }
    struct lost_run *run = ARRAY_ADD(&tickets->lost);
    if (run == NULL) return false;
    *run = (struct lost_run){.first = ticket, .last = ticket, .state = state};
    return true;
}

static void advance(struct replica_host *host)
{
    const struct ticket_slot *slot;
    while ((slot = RING_FIRST(&host->tickets.ring)) != NULL && slot->state != TICKET_WAITING) {
        ASSERT_IF(slot->state == TICKET_DONE, slot->remaining == 0); /* replies leave with this */
        /* without memory it stays where it is, for the next time */
        if (slot->state != TICKET_DONE &&
            !remember(&host->tickets, host->tickets.base, slot->state))
            return;
        RING_DROP(&host->tickets.ring);
        host->tickets.base++;
    }
}

void ticket_part_done(struct replica_host *host, ticket_t ticket)
{
    struct ticket_slot *slot = slot_of(host, ticket);
    if (slot == NULL || slot->state != TICKET_WAITING) return;
    ASSERT(slot->remaining > 0);
    if (--slot->remaining > 0) return;
    slot->state = TICKET_DONE;
    host->tickets.moved = true;
    advance(host);
}

void ticket_fail(struct replica_host *host, ticket_t ticket, enum ticket_state state)
{
    ASSERT(state == TICKET_UNKNOWN || state == TICKET_REFUSED);
    struct ticket_slot *slot = slot_of(host, ticket);
    if (slot == NULL || slot->state != TICKET_WAITING) return;
    if (state == TICKET_UNKNOWN) host->stats.unknown++;
    slot->state = (uint8_t)state;
    host->tickets.moved = true;
}

/* The deadline bounds the wait for other voters. A sole voter waits only for its own WAL, which makes the entry durable
 * or stops the node. */
void tickets_tick(struct replica_host *host)
{
    uint64_t deadline_ns = (uint64_t)host->config.deadline_ms * 1000000;
    for (size_t i = 0; i < host->tickets.ring.count; i++) {
        const struct ticket_slot *slot = RING_AT(&host->tickets.ring, i);
        if (host->now_ns - slot->started_ns < deadline_ns) break;
        if (host_is_sole_voter(host, slot->range)) continue;
        ticket_fail(host, host->tickets.base + i, TICKET_UNKNOWN);
    }
    advance(host);
}
