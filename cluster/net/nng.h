#ifndef CLUSTER_NET_NNG_H
#define CLUSTER_NET_NNG_H

#include "base/io.h"

/* The network between nodes, over NNG and TCP: the `struct net` of base/io.h. One listener takes all lanes of all
 * peers; each lane to a peer is a connection of its own. NNG's threads connect and accept; everything else, all calls
 * below included, belongs to the owner's thread.
 *
 * With a secret every packet is sealed, that is encrypted and authenticated (XChaCha20-Poly1305); one that cannot be
 * decrypted is dropped without an answer. Each connection has keys of its own (cluster/net/session.h). Without a
 * secret, packets only have a checksum, and anybody who can reach the port can pose as a node.
 *
 * cluster/net/trust.h decides which processes are believed; docs/formats/wire.md describes the packets. */

struct net_nng_config {
    const char *listen; /* "host:port"; port 0: any that is free */
    /* The secret in use, empty: none; and another that is accepted, or empty. Borrowed until net_nng_open() returns. */
    struct bytes secret, other_secret;
    uint32_t renew_ms; /* the keys of a connection are renewed so often; 0: every two minutes */
};

/* What protects the frames that go to a peer, the weakest first. */
enum net_nng_keys { NET_KEYS_DOWN, NET_KEYS_NONE, NET_KEYS_STATIC, NET_KEYS_EPHEMERAL };

struct net_nng_protection {
    enum net_nng_keys keys; /* the weakest of its lanes that are connected */
    uint64_t
        secret; /* fingerprint; of one that is not the secret in use, if a lane has such; 0: none */
};

/* Starts to listen; *net_out is the caller's: net_nng_close(). ERR_BUSY: the address is in use; ERR_INVALID: it is
 * not an address of this machine; ERR_UNSUPPORTED: the crypto library does not work. `detail` gets a sentence.
 * Nothing is received before net->start(). */
enum err net_nng_open(const struct net_nng_config *config, struct net *net_out, char *detail,
    size_t detail_size) MUST_CHECK;
/* Ends all connections; not from within a callback. What is queued is lost. */
void net_nng_close(struct net *net);
/* "host:port" where it listens, with the real port; valid until net_nng_close(). */
const char *net_nng_address(const struct net *net);
/* Nobody listens where the peer should be, as far as one attempt for each address of its name can tell. */
bool net_nng_finds_nobody(const struct net *net, uint16_t node);
/* Replaces the secrets of a net that was opened with one. Connections go over to the one in use, and lose nothing by
 * that; those under a secret that is gone end. */
void net_nng_set_secrets(struct net *net, struct bytes used, struct bytes other);
/* From now on no frame goes to a member, or is taken from one, under a static key. */
void net_nng_require_ephemeral(struct net *net);
struct net_nng_protection net_nng_protection(const struct net *net, uint16_t node);
/* All connections to members that are up are under the secret in use. */
bool net_nng_is_settled(const struct net *net);

/* The owner's event loop can receive from the data connections of members, in place of poll(). */
struct link;
struct net_nng_reader {
    void *ctx;
    /* Starts to receive from the borrowed socket, and returns a stream. NULL: it cannot, and poll() goes on reading. */
    void *(*start)(void *ctx, struct link *link, int socket);
    /* After this the reader must not use the stream's link. */
    void (*stop)(void *stream);
};

/* Ends the connections of the former reader; a zeroed one is none. With a reader, poll() looks at the other sockets
 * only after net_nng_note_ready(), which the owner calls when net->ready is readable. */
void net_nng_set_reader(struct net *net, struct net_nng_reader reader);
void net_nng_note_ready(struct net *net);
/* The reader reports bytes, or the end of the connection; never from within poll(). The next poll() acts on them. */
void net_nng_received(struct link *link, struct bytes bytes);
void net_nng_ended(struct link *link);
/* The owner must call poll() before its reader reports more bytes. */
bool net_nng_is_full(const struct net *net);

#endif
