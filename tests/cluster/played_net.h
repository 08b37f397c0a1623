#ifndef TESTS_CLUSTER_PLAYED_NET_H
#define TESTS_CLUSTER_PLAYED_NET_H

#include "base/io.h"

/* A network for one node whose peers the test plays itself: it looks at what the node sends, and hands frames to
 * on_frame. Nothing else ever happens. */

struct played_net {
    void (*on_frame)(void *, const struct net_peer *, enum net_lane, struct bytes);
};

static inline void played_start(void *ctx, const struct net_identity *self, void *receiver,
    void (*on_frame)(void *, const struct net_peer *, enum net_lane, struct bytes),
    void (*on_event)(void *, uint16_t, enum net_event))
{
    struct played_net *played = ctx;
    (void)self, (void)receiver, (void)on_event;
    played->on_frame = on_frame;
}

static inline void played_set_identity(void *ctx, const struct net_identity *self)
{
    (void)ctx, (void)self;
}

static inline enum err played_set_peer(void *ctx, uint16_t node, const char *address)
{
    (void)ctx, (void)node, (void)address;
    return OK;
}

static inline size_t played_queued(void *ctx, uint16_t node, enum net_lane lane)
{
    (void)ctx, (void)node, (void)lane;
    return 0;
}

static inline void played_kick(void *ctx, uint16_t node)
{
    (void)ctx, (void)node;
}

static inline int played_poll(void *ctx, int limit)
{
    (void)ctx, (void)limit;
    return 0;
}

/* `played` stays the caller's. */
static inline struct net played_net(
    struct played_net *played, enum err (*send)(void *, uint16_t, enum net_lane, struct bytes))
{
    return (struct net){.ctx = played,
        .start = played_start,
        .set_identity = played_set_identity,
        .set_peer = played_set_peer,
        .send = send,
        .queued = played_queued,
        .kick = played_kick,
        .poll = played_poll};
}

#endif
