#ifndef CLUSTER_NET_TRANSPORT_H
#define CLUSTER_NET_TRANSPORT_H

#include <pthread.h>
#include <stdatomic.h>
#include <sys/epoll.h>

#include <nng/nng.h>

#include "base/buffer.h"
#include "base/list.h"
#include "base/ring.h"
#include "cluster/net/envelope.h"
#include "cluster/net/nng.h"
#include "cluster/net/session.h"
#include "cluster/net/trust.h"

/* What the parts of the transport share.
 *
 * A lane is what goes to one peer with one urgency (lane.c); it has at most one link, a TCP connection that carries
 * packets (link.c). Frames flow from the node that connected to the one that accepted; only answers to hellos come
 * back. A link begins with a hello, answered by a welcome that tells which process listens; frames wait for it, because
 * they must name that process. With a secret the two also make the link's keys (cluster/net/session.h).
 *
 * Threads. Everything belongs to the owner, who also reads and writes: neither costs a change of thread. NNG's threads
 * connect, accept, and finish packets that the system did not take as a whole; what they have done they leave as a
 * notice (notices.c). One descriptor, transport->ready, says that something has come, that there is a notice, or that
 * something is due; the owner then calls poll(). What a net_nng_reader receives does not show there.
 *
 * Time is the owner's, and never goes back. NNG's does where it counts by the wall clock, as Debian's build: so NNG
 * gets no pauses and no time limits. */

enum {
    INBOX_PACKETS_MAX = 4096, /* received and not yet processed; then poll() reads nothing */
    INBOX_BYTES_MAX = 64 << 20,
    INBOUND_MAX = 1024, /* connections to us */
    YOUNG_MS = 500, /* a connection may still come to something */
    QUIET_MS = 250, /* nothing moved for so long: perhaps dead */
    ADDRESS_SIZE = 280,
};

struct transport;
struct lane;

/* ---- name.c: where a peer is ---- */

enum { NAME_URLS_MAX = 8 };

struct name_urls {
    size_t count; /* at least 1 */
    char urls[NAME_URLS_MAX][ADDRESS_SIZE]; /* with numbers, as NNG takes them */
};

/* All that "host:port" stands for; it may take many seconds, unless only a `number` will do. An EAI_ value: nothing. */
int name_look_up(const char *address, bool number, struct name_urls *urls_out);
/* "host:port"; it is shared, and goes with the last who leaves it. NULL: no memory. */
struct name *name_new(const char *address);
const char *name_text(const struct name *name);
/* Where to try it, each time another of the places that the name has. False: not known now; ask again. */
bool name_url(struct name *name, unsigned attempt, char url_out[ADDRESS_SIZE]);
/* So many attempts have gone through all of its places; or it was looked up, and has none. */
bool name_is_tried(struct name *name, unsigned attempt);
void name_leave(struct name *name);

/* ---- link.c: a TCP connection that carries packets ---- */

struct link {
    struct transport *transport;
    struct lane *lane; /* whose it is; NULL: a connection to us */
    uint32_t id; /* not 0; no other has had it */
    struct list_link in_inbound; /* of the transport, if the link was accepted */
    uint64_t since_ms;
    uint64_t replaced_ms; /* since when its sender speaks on another; 0: it does not */
    nng_stream *stream;
    int file; /* its socket */
    void *reader_stream; /* transport->reader receives from the socket; NULL: link_read() does */
    struct buffer in;
    size_t usual; /* room for a read, by how much came lately */
    size_t room; /* of the next read */
    size_t packets; /* of it, in the inbox */
    struct session *session; /* NULL: there is no secret, or no hello yet */
    uint64_t newest_hello; /* the nonce of the last that was read */
    bool believed; /* an authentic packet came from it */
    bool ended; /* nothing comes any more */
    bool closed; /* by us */
    struct list_link in_ended; /* of the inbox */
};

/* Ends a connection that nobody has taken over. */
void stream_drop(nng_stream *stream);
/* Takes over a connection and reads from it. NULL: no memory, and the connection is closed. */
struct link *link_open(struct transport *transport, struct lane *lane, nng_stream *stream);
/* It must not be used any more. */
void link_close(struct link *link);
/* Takes what has come, up to some hundred KiB or the end of a packet. */
void link_read(struct link *link);
/* Leaves the receiving to transport->reader, if there is one. */
void link_pass_to_reader(struct link *link);
/* Gives the system what it takes at once of `head`, then `tail`; perhaps nothing. False: the connection is broken. */
bool link_write(struct link *link, struct bytes head, struct bytes tail, size_t *wrote_out);
/* Notes that it is over; the next poll tells of it, behind the packets that have come. */
void link_end(struct link *link);
/* Logs what is wrong with the node at its other end, unless that was done lately, at *told_ms. */
void link_warn(const struct link *link, uint64_t *told_ms, const char *message, const char *more);

/* ---- lane.c: what goes to one peer with one urgency ---- */

enum lane_wait { LANE_FREE, LANE_PAUSES, LANE_DIALS, LANE_SENDS };

struct lane {
    struct transport *transport;
    struct name *name; /* its peer's */
    unsigned attempt; /* changes when nothing comes of it */
    uint16_t node;
    enum net_lane kind;
    bool opened; /* it was used: it connects, and stays connected */
    bool hello_due, welcomed; /* on this link */
    bool broken; /* the link cannot be written to, and will end */
    struct link *link; /* NULL: not connected */
    struct buffer queue; /* frames as envelope_put_frame() writes them */
    size_t excess; /* bytes that the queue may have beyond its limit */
    struct buffer rest; /* of a packet that the system did not take as a whole */
    struct envelope stamp; /* of the next packet */
    uint64_t changed_ms; /* when the link came or went, or was last tried anew */
    uint64_t moved_ms; /* when the system last took something */
    uint64_t hello_ms, nonce; /* of the last hello */
    uint64_t pause_ms; /* before it connects again */
    uint64_t until_ms; /* LANE_PAUSES, LANE_SENDS: no longer than this */
    nng_stream_dialer *dialer;
    nng_aio *aio; /* what it waits for, if it does */
    enum lane_wait waits;
    struct list_link noted; /* in notices.lanes, under notices.lock: that has ended */
};

/* `name` must live as long as it does. NULL: no memory. */
struct lane *lane_new(
    struct transport *transport, uint16_t node, enum net_lane kind, struct name *name);
void lane_free(struct lane *lane);
/* From now on its packets say who we are now; and it says hello again. */
void lane_stamp(struct lane *lane);
/* Does what can be done now: connects, says hello, sends. */
void lane_pump(struct lane *lane);
/* Sends a frame from the caller's memory, past the queue. False: something is before it; it is to be queued. */
bool lane_send_now(struct lane *lane, struct bytes frame);
/* Ends what has lasted long enough: it can go on, or lane_go_on() is due. */
void lane_expire(struct lane *lane);
/* What it waited for has ended. ERR_CLOSED: the link broke; ERR_AGAIN: the peer has taken nothing for a second, so it
 * was closed. */
enum err lane_go_on(struct lane *lane) MUST_CHECK;
/* The process there, of that boot, has answered its hello: frames may go. */
void lane_welcomed(struct lane *lane, uint64_t boot);
/* Its link has ended, or the attempt to connect seems to come to nothing: it begins anew. */
void lane_reconnect(struct lane *lane);

/* ---- inbox.c: packets that have come ---- */

struct item {
    struct link *link;
    void *memory; /* that the packet lies in, to be freed */
    size_t size;
    struct session_packet packet; /* opened and checked */
};

struct inbox {
    RING(struct item) rings[NET_LANES]; /* by lane; the first has hellos and answers too */
    size_t packets, bytes;
    struct list ended; /* links */
};

/* No packets may be left. */
void inbox_deinit(struct inbox *inbox);
bool inbox_has_room(const struct inbox *inbox);
/* The packet is the inbox's from now on. False: no memory. */
bool inbox_push(struct inbox *inbox, const struct item *item);
/* Takes out the next packet, which is the caller's; false: there is none. Control comes first, so that a vote never
 * waits behind data; in a quarter of the turns it comes last, so that nothing waits for ever. */
bool inbox_pop(struct inbox *inbox, unsigned turn, struct item *out);
void inbox_note_end(struct inbox *inbox, struct link *link);
/* A link that has ended and whose packets are all taken; NULL: none. It is forgotten. */
struct link *inbox_next_end(struct inbox *inbox);

/* ---- notices.c: from NNG's threads to the owner ---- */

struct notices {
    int file; /* an eventfd: there are some */
    pthread_mutex_t lock;
    struct list lanes; /* what they waited for has ended */
    RING(nng_stream *) streams; /* new connections to us */
    /* without the lock */
    atomic_bool deaf; /* no more of them are accepted until the next tick */
};

/* False: the system has no descriptors left. */
bool notices_init(struct notices *notices);
/* Nobody else may use them any more. */
void notices_deinit(struct notices *notices);
/* Has the owner call poll(), soon; and the owner's answer, before it looks what there is. */
void notices_call(struct notices *notices);
void notices_answer(struct notices *notices);
void notices_add_lane(struct notices *notices, struct lane *lane);
void notices_forget_lane(struct notices *notices, struct lane *lane);
struct lane *notices_next_lane(struct notices *notices);
/* False: there are too many already. */
bool notices_add_stream(struct notices *notices, nng_stream *stream);
/* The caller's from now on; NULL: none. */
nng_stream *notices_next_stream(struct notices *notices);
/* ---- nng.c: peers, connections to us, and who is believed ---- */

struct peer {
    uint16_t node;
    bool up;
    uint64_t boot;
    struct name *name;
    struct lane *lanes[NET_LANES];
    struct list_link link;
};

struct transport {
    char address[ADDRESS_SIZE];
    nng_stream_listener *listener;
    nng_aio *accept_aio;
    nng_aio *now_aio; /* of what is done at once */
    int ready; /* an epoll: the sockets of links without a reader_stream, notices.file, and: */
    int timer; /* a timerfd, for: */
    uint64_t due_ms; /* the next tick */
    bool started;
    bool polling;
    struct net_nng_reader reader;
    bool is_ready; /* net_nng_note_ready() was called */

    void *receiver;
    void (*on_frame)(void *, const struct net_peer *, enum net_lane, struct bytes);
    void (*on_event)(void *, uint16_t, enum net_event);

    uint64_t boot;
    struct trust trust;
    struct seal seal;
    struct peer **peers; /* by node */
    struct list all_peers;
    struct list inbound; /* accepted links, the oldest first */
    uint32_t links; /* the id of the newest */
    uint64_t seq[NET_LANES]; /* of the last packet of frames */
    /* when another version, another secret, a program without ephemeral keys was last told of; 0: never */
    uint64_t foreign_ms, unknown_ms, older_ms;
    uint64_t renew_ms; /* the life of a session's keys */
    struct buffer out; /* the packet being sent, or its begin: packet_make() */

    struct inbox inbox;
    struct notices notices;
    struct item current; /* the packet being delivered; NULL: none */
    struct bytes current_rest;
    struct net_peer current_from;

    /* tests/cluster/net/counters.h reads and explains them */
    struct {
        atomic_uint_least64_t frames_sent, packets_sent, frames_received;
        atomic_uint_least64_t full, stalls, redials, refused_cluster, refused_clone, was_refused;
        atomic_uint_least64_t dropped_malformed, dropped_unauthentic, dropped_stale;
        atomic_uint_least64_t dropped_stranger, dropped_duplicate, dropped_unsent,
            dropped_connections;
    } counters;
};

#define COUNT(transport, name, by)                                                                 \
    atomic_fetch_add_explicit(&(transport)->counters.name, (by), memory_order_relaxed)

/* Milliseconds of a clock that never goes back. */
static inline uint64_t now_ms(void)
{
    return clock_now_ns() / 1000000;
}

/* The next tick comes no later than this. */
void tick_by(struct transport *transport, uint64_t due_ms);

/* Fills in the sender's fields: who we are now. */
void stamp_identity(const struct transport *transport, struct envelope *envelope);
/* The node number that a peer's packets are addressed to; 0 for peers known only by address. */
uint16_t number_of(uint16_t node);
/* Makes a packet whose body is `head`, then *tail. On the wire it is transport->out, then *tail: that is not copied,
 * unless it must be encrypted with `key`, and is empty then. False: no memory. */
bool packet_make(struct transport *transport, const uint8_t *key, struct envelope *envelope,
    struct bytes head, struct bytes *tail);
/* Empties transport->out, and returns room in it for so many bytes. NULL: no memory. */
uint8_t *packet_room(struct transport *transport, size_t size);

#endif
