#define _GNU_SOURCE
#include "cluster/net/rotation.h"

#include "base/check.h"

/* Two operators may begin at once, at two nodes. A member gives up a new secret that it has accepted only for one with
 * a lower fingerprint, or for one that is in use somewhere; one that it uses, never. To come into use a secret must
 * have been accepted by all, so only one does. */

static enum rotation_step step_of(const struct rotation_member *member, uint64_t from, uint64_t to)
{
    switch (member->stage) {
    case SECRETS_ONE:
        if (member->used == to) return ROTATION_DONE;
        return member->used == from ? ROTATION_ACCEPT : ROTATION_MIXED;
    case SECRETS_NEW:
        if (member->used != from) return ROTATION_MIXED;
        return member->other == to ? ROTATION_USE : ROTATION_ACCEPT;
    case SECRETS_OLD:
        if (member->used != to || member->other != from) return ROTATION_MIXED;
        return member->settled ? ROTATION_DROP : ROTATION_WAIT;
    }
    return ROTATION_MIXED;
}

struct rotation_order rotation_plan(
    const struct rotation_member *members, size_t count, uint64_t wanted)
{
    ASSERT(count > 0);
    struct rotation_order order = {.step = ROTATION_DONE};
    uint64_t from = members[0].used;
    for (size_t i = 0; i < count && !order.chosen; i++) {
        const struct rotation_member *member = &members[i];
        order.chosen = member->stage == SECRETS_OLD;
        bool lower = member->stage == SECRETS_NEW && (order.to == 0 || member->other < order.to);
        if (!order.chosen && !lower) continue;
        from = order.chosen ? member->other : member->used;
        order.to = order.chosen ? member->used : member->other;
    }
    for (size_t i = 0; i < count; i++) {
        enum rotation_step step = step_of(&members[i], from, order.to);
        if (step == ROTATION_MIXED) return (struct rotation_order){.step = step};
        if (step < order.step) order.step = step;
    }
    if (order.to == 0) {
        order.step = wanted == from ? ROTATION_DONE : ROTATION_BEGIN;
        order.to = wanted;
    } else if (wanted != 0 && wanted != order.to) {
        order.step = ROTATION_OTHER;
    }
    return order;
}

static void swap(struct secret *one, struct secret *other)
{
    struct secret held = *one;
    *one = *other;
    *other = held;
    explicit_bzero(&held, sizeof held);
}

bool rotation_follow(
    struct secrets *secrets, const struct rotation_order *order, const struct secret *fresh)
{
    uint64_t used = secrets->used.fingerprint, other = secrets->other.fingerprint;
    if (order->step == ROTATION_ACCEPT) {
        bool gives_way = secrets->stage == SECRETS_NEW && (order->chosen || order->to < other);
        if (secrets->stage != SECRETS_ONE && !gives_way) return false;
        if (fresh->fingerprint != order->to || order->to == used || order->to == other)
            return false;
        secrets->other = *fresh;
        secrets->stage = SECRETS_NEW;
    } else if (order->step == ROTATION_USE && secrets->stage == SECRETS_NEW && other == order->to) {
        swap(&secrets->used, &secrets->other);
        secrets->stage = SECRETS_OLD;
    } else if (order->step == ROTATION_DROP && secrets->stage == SECRETS_OLD && used == order->to) {
        explicit_bzero(&secrets->other, sizeof secrets->other);
        secrets->stage = SECRETS_ONE;
    } else {
        return false;
    }
    return true;
}
