#include <stdlib.h>

#include "cluster/node/membership/membership.h"
#include "modules/leaderless/replica/internal.h"

/* A quorum write ends when a majority has it. Its coordinator then waits a little longer for the other replicas, and
 * keeps only the key meanwhile. Nearly always they confirm, and no further message is sent.
 *
 * A replica that does not confirm gets a hint, if the coordinator has stored the record. Else the coordinator tells
 * it to compare its keys with the other replicas. All this is in the coordinator's memory, so the replicas also compare
 * when they lose contact with a coordinator. */

enum { WAIT_MS = 1000, BYTES_MAX = 8 << 20 };

void stragglers_forget(struct stragglers *all, struct unconfirmed *write)
{
    ASSERT(all->bytes >= sizeof *write + write->key_size);
    all->bytes -= sizeof *write + write->key_size;
    table_remove(&all->by_id, &write->by_id);
    list_remove(&write->by_age);
    free(write);
}

bool stragglers_add(struct leaderless *leaderless, const struct operation *operation)
{
    ASSERT(!operation->gossips && operation->core.phase != QUORUM_ASKS);
    struct stragglers *all = &leaderless->stragglers;
    struct unconfirmed head = {
        .since_ns = leaderless->now_ns, .range = operation->range, .key_size = operation->key_size};
    for (uint32_t i = 0; i < operation->core.count; i++) {
        const struct quorum_member *member = &operation->core.members[i];
        if (!member->heard) {
            head.nodes[head.count++] = member->node;
        } else if (member->node == node_number(leaderless->node)) {
            head.stored_here = true;
        }
    }
    if (head.count == 0) return true;
    struct unconfirmed *write = malloc(sizeof head + head.key_size);
    if (write != NULL) *write = head;
    if (write == NULL || !table_insert(&all->by_id, &write->by_id, operation->id)) {
        free(write);
        return false;
    }
    memcpy(write->key, operation->key, head.key_size);
    list_append(&all->by_age, &write->by_age);
    all->bytes += sizeof head + head.key_size;
    return true;
}

void stragglers_on_stored(struct leaderless *leaderless, uint64_t id, uint16_t node)
{
    struct stragglers *all = &leaderless->stragglers;
    struct unconfirmed *write =
        CONTAINER_OR_NULL(table_find(&all->by_id, id), struct unconfirmed, by_id);
    if (write == NULL) return;
    if (node == node_number(leaderless->node)) write->stored_here = true;
    for (uint16_t i = 0; i < write->count; i++) {
        if (write->nodes[i] == node) write->nodes[i] = write->nodes[--write->count];
    }
    if (write->count == 0) stragglers_forget(all, write);
}

struct unconfirmed *stragglers_overdue(const struct leaderless *leaderless)
{
    const struct stragglers *all = &leaderless->stragglers;
    struct unconfirmed *oldest = LIST_HEAD_OF(&all->by_age, struct unconfirmed, by_age);
    if (oldest == NULL || all->bytes > BYTES_MAX) return oldest;
    return has_passed(leaderless, oldest->since_ns, WAIT_MS) ? oldest : NULL;
}

void stragglers_free(struct leaderless *leaderless)
{
    struct stragglers *all = &leaderless->stragglers;
    LIST_EACH (&all->by_age, struct unconfirmed, by_age, write)
        stragglers_forget(all, write);
    ASSERT(all->bytes == 0);
    table_deinit(&all->by_id);
}
