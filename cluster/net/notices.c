#include <stdlib.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "cluster/net/transport.h"

bool notices_init(struct notices *notices)
{
    pthread_mutex_init(&notices->lock, NULL);
    notices->file = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
    return notices->file >= 0;
}

void notices_deinit(struct notices *notices)
{
    ASSERT(notices->lanes.count == 0 && notices->streams.count == 0);
    free(notices->streams.at);
    if (notices->file >= 0) close(notices->file);
    pthread_mutex_destroy(&notices->lock);
}

void notices_call(struct notices *notices)
{
    uint64_t one = 1;
    ssize_t wrote = write(notices->file, &one, sizeof one);
    ASSERT(wrote == sizeof one); /* its count does not overflow */
}

void notices_answer(struct notices *notices)
{
    uint64_t calls;
    (void)!read(notices->file, &calls, sizeof calls); /* there may be none */
}

void notices_add_lane(struct notices *notices, struct lane *lane)
{
    pthread_mutex_lock(&notices->lock);
    ASSERT(!list_is_linked(&lane->noted)); /* it waits for one thing at a time */
    list_prepend(&notices->lanes, &lane->noted);
    pthread_mutex_unlock(&notices->lock);
    notices_call(notices);
}

void notices_forget_lane(struct notices *notices, struct lane *lane)
{
    pthread_mutex_lock(&notices->lock);
    list_remove(&lane->noted);
    pthread_mutex_unlock(&notices->lock);
}

struct lane *notices_next_lane(struct notices *notices)
{
    pthread_mutex_lock(&notices->lock);
    struct lane *lane = LIST_HEAD_OF(&notices->lanes, struct lane, noted);
    if (lane != NULL) list_remove(&lane->noted);
    pthread_mutex_unlock(&notices->lock);
    return lane;
}

bool notices_add_stream(struct notices *notices, nng_stream *stream)
{
    pthread_mutex_lock(&notices->lock);
    nng_stream **place =
        notices->streams.count < INBOUND_MAX ? RING_ADD(&notices->streams) : NULL;
    if (place != NULL) *place = stream;
    pthread_mutex_unlock(&notices->lock);
    if (place != NULL) notices_call(notices);
    return place != NULL;
}

nng_stream *notices_next_stream(struct notices *notices)
{
    pthread_mutex_lock(&notices->lock);
    nng_stream **first = RING_FIRST(&notices->streams);
    nng_stream *stream = first == NULL ? NULL : *first;
    if (first != NULL) RING_DROP(&notices->streams);
    pthread_mutex_unlock(&notices->lock);
    return stream;
}
