#include <stdlib.h>

#include "cluster/net/transport.h"

void inbox_deinit(struct inbox *inbox)
{
    ASSERT(inbox->ended.count == 0);
    for (int i = 0; i < NET_LANES; i++) {
        ASSERT(inbox->rings[i].count == 0);
        free(inbox->rings[i].at);
    }
}

bool inbox_has_room(const struct inbox *inbox)
{
    return inbox->packets < INBOX_PACKETS_MAX && inbox->bytes < INBOX_BYTES_MAX;
}

bool inbox_push(struct inbox *inbox, const struct item *item)
{
    bool frames = item->packet.envelope.kind == ENVELOPE_FRAMES;
    int lane = frames ? item->packet.envelope.lane : NET_CONTROL;
    struct item *place = RING_ADD(&inbox->rings[lane]);
    if (place == NULL) return false;
    *place = *item;
    item->link->packets++;
    item->link->believed = true;
    inbox->packets++;
    inbox->bytes += item->size;
    return true;
}

bool inbox_pop(struct inbox *inbox, unsigned turn, struct item *out)
{
    for (int i = 0; i < NET_LANES; i++) {
        int lane = turn % 4 == 3 ? NET_LANES - 1 - i : i;
        const struct item *first = RING_FIRST(&inbox->rings[lane]);
        if (first == NULL) continue;
        *out = *first;
        RING_DROP(&inbox->rings[lane]);
        out->link->packets--;
        inbox->packets--;
        inbox->bytes -= out->size;
        return true;
    }
    return false;
}

void inbox_note_end(struct inbox *inbox, struct link *link)
{
    if (link->ended || link->closed) return;
    link->ended = true;
    list_prepend(&inbox->ended, &link->in_ended);
}

struct link *inbox_next_end(struct inbox *inbox)
{
    LIST_EACH (&inbox->ended, struct link, in_ended, link) {
        if (link->packets > 0) continue;
        list_remove(&link->in_ended);
        return link;
    }
    return NULL;
}
