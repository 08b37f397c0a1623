#include <arpa/inet.h>
#include <errno.h>
#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/logger.h"
#include "cluster/net/transport.h"

enum {
    ROOM_MIN = 4 << 10, /* of a read; more when much comes */
    ROOM_MAX = 256 << 10,
    GREETING_MAX = 4 << 10, /* what is taken from one whom nobody believes yet */
    LARGE = 32 << 10, /* handed on with the memory it was read into, if nothing else is there */
};

/* ---- reading ---- */

static void stop_reading(struct link *link)
{
    if (link->reader_stream != NULL) {
        link->transport->reader.stop(link->reader_stream);
    } else {
        (void)epoll_ctl(link->transport->ready, EPOLL_CTL_DEL, link->file, NULL);
    }
    link->reader_stream = NULL;
}

void link_end(struct link *link)
{
    inbox_note_end(&link->transport->inbox, link);
    stop_reading(link); /* the system would report the end again and again */
}

/* Hellos and frames come to us, answers to hellos to the one who connected. */
static bool goes_this_way(const struct link *link, const struct envelope *envelope)
{
    bool to_us = envelope->kind == ENVELOPE_HELLO || envelope->kind == ENVELOPE_FRAMES;
    return to_us == (link->lane == NULL);
}

void link_warn(const struct link *link, uint64_t *told_ms, const char *message, const char *more)
{
    enum { AGAIN_MS = 600 * 1000 };
    uint64_t now = now_ms();
    if (*told_ms != 0 && now - *told_ms < AGAIN_MS) return;
    *told_ms = now;
    nng_sockaddr address = {0};
    char host[INET6_ADDRSTRLEN] = "?";
    (void)nng_stream_get_addr(link->stream, NNG_OPT_REMADDR, &address);
    if (address.s_family == NNG_AF_INET)
        inet_ntop(AF_INET, &address.s_in.sa_addr, host, sizeof host);
    if (address.s_family == NNG_AF_INET6)
        inet_ntop(AF_INET6, address.s_in6.sa_addr, host, sizeof host);
    log_warn(message, "from=%s %s", host, more);
}

/* Takes `size` bytes out of what was read, and returns them. NULL: no memory. */
static uint8_t *cut_packet(struct link *link, size_t size, struct item *out)
{
    struct bytes rest = buffer_view(&link->in);
    *out = (struct item){.link = link, .size = size};
    if (size == rest.size && size >= LARGE) {
        uint8_t *packet = link->in.at + link->in.head;
        out->memory = link->in.at;
        link->in = (struct buffer){0};
        return packet;
    }
    out->memory = malloc(size);
    if (out->memory == NULL) return NULL;
    memcpy(out->memory, rest.at, size);
    buffer_consume(&link->in, size);
    if (buffer_view(&link->in).size == 0) buffer_reset(&link->in, ROOM_MAX);
    return out->memory;
}

/* ERR_PERMISSION: the link is to end. */
static enum err drop_unauthentic(struct link *link, const struct envelope *envelope)
{
    COUNT(link->transport, dropped_unauthentic, 1);
    if (envelope->kind == ENVELOPE_HELLO)
        link_warn(link, &link->transport->unknown_ms,
            "a node connects with a secret that this one does not accept, or only one of the two "
            "has a secret: compare what `duramen secret show` says of their files",
            "");
    /* the ends do not agree on the key, and only a new connection can mend that */
    return envelope->kind == ENVELOPE_FRAMES && link->session != NULL ? ERR_PERMISSION : OK;
}

/* Checks a packet and hands it on; what is not ours is dropped. */
static enum err hand_on(struct link *link, size_t size)
{
    struct transport *transport = link->transport;
    struct item item;
    const struct envelope *envelope = &item.packet.envelope;
    uint8_t *packet = cut_packet(link, size, &item);
    if (packet == NULL) return ERR_NOMEM;
    enum err err = session_open(link->session, &transport->seal, packet, size, &item.packet);
    if (err == ERR_PERMISSION) {
        err = drop_unauthentic(link, envelope);
    } else if (err != OK || !goes_this_way(link, envelope)) {
        COUNT(transport, dropped_malformed, 1);
        err = OK;
    } else if (inbox_push(&transport->inbox, &item)) {
        if (envelope->kind == ENVELOPE_HELLO) link->newest_hello = envelope->seq;
        return OK;
    } else {
        err = ERR_NOMEM;
    }
    free(item.memory);
    return err;
}

/* Hands on what has come as a whole. */
static enum err take_packets(struct link *link)
{
    for (;;) {
        struct bytes rest = buffer_view(&link->in);
        size_t size = ENVELOPE_SIZE;
        if (rest.size >= size) TRY(envelope_packet_size(rest.at, &size));
        if (size > GREETING_MAX && !link->believed) return ERR_CORRUPT;
        if (rest.size < size || rest.size < ENVELOPE_SIZE) {
            /* up to the end of a long packet and no further: then it need not be copied */
            size_t missing = size - rest.size;
            link->room = missing > link->usual ? missing : link->usual;
            return OK;
        }
        TRY(hand_on(link, size));
    }
}

/* Each side calls the other dead, so people have to be told why; but not with each attempt to connect. */
static void tell_version(struct link *link)
{
    char versions[48];
    (void)snprintf(versions, sizeof versions, "its_version=%u own_version=%u",
        envelope_version(buffer_view(&link->in).at), ENVELOPE_VERSION);
    link_warn(link, &link->transport->foreign_ms,
        "a node speaks another version of the protocol between nodes, and neither understands the "
        "other: install versions of Duramen that follow each other",
        versions);
}

static void take_input(struct link *link)
{
    enum err err = take_packets(link);
    if (err == ERR_CORRUPT || err == ERR_MISMATCH) COUNT(link->transport, dropped_malformed, 1);
    if (err == ERR_MISMATCH) tell_version(link);
    if (err != OK) link_end(link);
}

/* Reads from the socket itself: after a cancelled read, NNG 1.12 cannot tell "nothing yet" from the end. */
void link_read(struct link *link)
{
    void *at = buffer_reserve(&link->in, link->room);
    ssize_t count = at == NULL ? 0 : recv(link->file, at, link->room, MSG_DONTWAIT);
    if (count <= 0) {
        if (count == 0 || (errno != EAGAIN && errno != EINTR)) link_end(link);
        return;
    }
    buffer_wrote(&link->in, (size_t)count);
    if ((size_t)count < link->usual) {
        link->usual = ROOM_MIN;
    } else if (link->usual < ROOM_MAX) {
        link->usual *= 2;
    }
    take_input(link);
}

/* ---- the owner's reader ---- */

void link_pass_to_reader(struct link *link)
{
    const struct net_nng_reader *reader = &link->transport->reader;
    if (reader->start == NULL || link->reader_stream != NULL || link->ended) return;
    void *stream = reader->start(reader->ctx, link, link->file);
    if (stream == NULL) return;
    stop_reading(link);
    link->reader_stream = stream;
    link->usual = ROOM_MIN;
}

void net_nng_set_reader(struct net *net, struct net_nng_reader reader)
{
    struct transport *transport = net->ctx;
    LIST_EACH (&transport->inbound, struct link, in_inbound, link) {
        if (link->reader_stream != NULL) link_end(link);
    }
    transport->reader = reader;
}

void net_nng_note_ready(struct net *net)
{
    struct transport *transport = net->ctx;
    transport->is_ready = true;
}

/* Takes pieces of link->room, as link_read() does, so that a long packet is not copied again. */
void net_nng_received(struct link *link, struct bytes bytes)
{
    ASSERT(link->reader_stream != NULL && !link->transport->polling);
    while (bytes.size > 0 && !link->ended) {
        size_t size = bytes.size < link->room ? bytes.size : link->room;
        void *at = buffer_reserve(&link->in, link->room);
        if (at == NULL) {
            link_end(link);
            return;
        }
        memcpy(at, bytes.at, size);
        buffer_wrote(&link->in, size);
        bytes = bytes_skip(bytes, size);
        take_input(link);
    }
}

void net_nng_ended(struct link *link)
{
    link_end(link);
}

bool net_nng_is_full(const struct net *net)
{
    const struct transport *transport = net->ctx;
    return !inbox_has_room(&transport->inbox);
}

/* ---- its life ---- */

static bool is_same_address(const struct sockaddr_storage *system, const nng_sockaddr *address)
{
    const struct sockaddr_in *v4 = (const struct sockaddr_in *)system;
    const struct sockaddr_in6 *v6 = (const struct sockaddr_in6 *)system;
    if (system->ss_family == AF_INET)
        return address->s_family == NNG_AF_INET && address->s_in.sa_port == v4->sin_port &&
            address->s_in.sa_addr == v4->sin_addr.s_addr;
    return system->ss_family == AF_INET6 && address->s_family == NNG_AF_INET6 &&
        address->s_in6.sa_port == v6->sin6_port &&
        memcmp(address->s_in6.sa_addr, &v6->sin6_addr, 16) == 0;
}

/* The socket of a connection, which NNG does not tell: the one with these two addresses. It was opened lately, so it
 * has one of the lowest numbers that were free, and the search is short. -1: it is closed already. */
static int socket_of(nng_stream *stream)
{
    enum { SEARCHED = 1024 };
    nng_sockaddr ours, theirs;
    if (nng_stream_get_addr(stream, NNG_OPT_LOCADDR, &ours) != 0 ||
        nng_stream_get_addr(stream, NNG_OPT_REMADDR, &theirs) != 0)
        return -1;
    long end = sysconf(_SC_OPEN_MAX);
    for (int file = 0; file < end; file++) {
        struct sockaddr_storage address;
        /* a stranger who is gone already must not cost a search through all numbers */
        if (file % SEARCHED == SEARCHED - 1 &&
            nng_stream_get_addr(stream, NNG_OPT_REMADDR, &theirs) != 0)
            return -1;
        socklen_t size = sizeof address;
        if (getpeername(file, (struct sockaddr *)&address, &size) != 0 ||
            !is_same_address(&address, &theirs))
            continue;
        size = sizeof address;
        if (getsockname(file, (struct sockaddr *)&address, &size) == 0 &&
            is_same_address(&address, &ours))
            return file;
    }
    return -1;
}

void stream_drop(nng_stream *stream)
{
    nng_stream_close(stream);
    nng_stream_free(stream);
}

struct link *link_open(struct transport *transport, struct lane *lane, nng_stream *stream)
{
    struct link *link = calloc(1, sizeof *link);
    struct epoll_event event = {.events = EPOLLIN, .data.ptr = link};
    int file = link == NULL ? -1 : socket_of(stream);
    if (file < 0 || epoll_ctl(transport->ready, EPOLL_CTL_ADD, file, &event) != 0) {
        free(link);
        stream_drop(stream);
        return NULL;
    }
    link->transport = transport;
    link->lane = lane;
    if (++transport->links == 0) transport->links = 1;
    link->id = transport->links;
    link->since_ms = now_ms();
    link->stream = stream;
    link->file = file;
    link->usual = link->room = ROOM_MIN;
    return link;
}

void link_close(struct link *link)
{
    list_remove(&link->in_inbound);
    list_remove(&link->in_ended);
    if (!link->ended) stop_reading(link);
    link->closed = true;
    stream_drop(link->stream);
    buffer_deinit(&link->in);
    session_free(link->session);
    link->session = NULL;
    link->lane = NULL;
    if (link->packets == 0) free(link); /* else with the last of them */
}

/* NNG tries at once, and is cancelled if it has to wait. NNG 1.12 then calls a finished send cancelled too, so only the
 * count tells what was sent. An error that it hides in this way comes again with the next send. */
bool link_write(struct link *link, struct bytes head, struct bytes tail, size_t *wrote_out)
{
    nng_aio *aio = link->transport->now_aio;
    nng_iov iov[] = {{.iov_buf = (void *)(uintptr_t)head.at, .iov_len = head.size},
        {.iov_buf = (void *)(uintptr_t)tail.at, .iov_len = tail.size}};
    (void)nng_aio_set_iov(aio, tail.size > 0 ? 2 : 1, iov);
    nng_stream_send(link->stream, aio);
    nng_aio_cancel(aio);
    nng_aio_wait(aio);
    int result = nng_aio_result(aio);
    *wrote_out = nng_aio_count(aio);
    return result == 0 || result == NNG_ECANCELED;
}
