#define _GNU_SOURCE
#include "server/peer_streams.h"

#include <fcntl.h>
#include <stdlib.h>

#include "cluster/net/nng.h"
#include "cluster/node/keepalive.h"

struct peer_stream {
    struct loop_stream stream;
    struct server *server;
    struct link *link; /* NULL: the transport has closed it */
};

static struct peer_stream *peer_stream_of(struct loop_stream *stream)
{
    return CONTAINER_OF(stream, struct peer_stream, stream);
}

static void on_data(struct loop_stream *stream, struct bytes bytes)
{
    struct server *server = peer_stream_of(stream)->server;
    server->peer_streams.has_news = true;
    net_nng_received(peer_stream_of(stream)->link, bytes);
    server->op.busy.polls++;
    while (net_nng_is_full(&server->io.net)) {
        if (server->op.busy.is_serving) {
            node_poll_while_busy(server->node);
        } else {
            server->peer_streams.poll(server);
        }
    }
    server->op.busy.polls--;
}

static bool may_nest(struct loop_stream *stream)
{
    (void)stream;
    return true;
}

static void on_closed(struct loop_stream *stream)
{
    struct peer_stream *self = peer_stream_of(stream);
    if (self->link != NULL) net_nng_ended(self->link);
    self->server->peer_streams.has_news = true;
    self->server->peer_streams.count--;
    free(self);
}

/* The stream gets a descriptor of its own, because NNG may close its one while the kernel still has a receive. */
static void *start(void *ctx, struct link *link, int socket)
{
    static const struct loop_stream_ops ops = {.on_data = on_data,
        .on_end = loop_close_stream,
        .on_closed = on_closed,
        .is_peer = true,
        .may_nest = may_nest};
    struct server *server = ctx;
    struct peer_stream *self = malloc(sizeof *self);
    int fd = self == NULL ? -1 : fcntl(socket, F_DUPFD_CLOEXEC, 0);
    if (fd < 0) {
        free(self);
        return NULL;
    }
    self->server = server;
    self->link = link;
    server->peer_streams.count++;
    loop_start_stream(server->loop, &self->stream, &ops, fd);
    return self;
}

static void stop(void *stream)
{
    struct peer_stream *self = stream;
    self->link = NULL;
    loop_close_stream(&self->stream);
}

static void on_ready(void *ctx)
{
    struct server *server = ctx;
    net_nng_note_ready(&server->io.net);
    server->peer_streams.has_news = true;
}

enum err peer_streams_open(struct server *server, void (*poll)(void *server))
{
    struct net *net = &server->io.net;
    if (net->ctx == NULL) return OK;
    TRY(loop_watch(server->loop, net->ready, on_ready, server));
    server->peer_streams.poll = poll;
    net_nng_set_reader(net, (struct net_nng_reader){server, start, stop});
    return OK;
}

void peer_streams_turn(struct server *server)
{
    if (server->peer_streams.has_news) server->peer_streams.poll(server);
}

bool peer_streams_disconnect(struct server *server)
{
    struct net *net = &server->io.net;
    if (net->ctx != NULL) net_nng_set_reader(net, (struct net_nng_reader){0});
    return server->peer_streams.count == 0;
}
