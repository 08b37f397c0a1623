#ifndef CLUSTER_NET_SESSION_H
#define CLUSTER_NET_SESSION_H

#include "cluster/net/seal.h"

/* The keys of one connection between nodes that have a secret, and the handshake that makes them. No I/O and no time.
 *
 *     caller                                           listener
 *     hello: its ephemeral X25519 key           ->                    both under the static key
 *                                               <-     welcome: its own, and proof of the keys
 *     frames, under the key of the session      ->
 *
 * A hello may be sent again at any time, while frames go on: that renews the keys, and nothing is lost by it. With a
 * program that knows no ephemeral keys, the key of the session is the static one. Why this is safe is argued in
 * docs/decisions/0065-sessions-between-nodes.md; docs/formats/wire.md has the bytes. */

enum {
    SESSION_POINT_SIZE = crypto_scalarmult_BYTES,
    SESSION_PROOF_SIZE = 16,
    SESSION_HELLO_SIZE = ENVELOPE_GREETING_SIZE + SESSION_POINT_SIZE + 8, /* of the body */
    SESSION_WELCOME_SIZE = ENVELOPE_GREETING_SIZE + SESSION_POINT_SIZE + SESSION_PROOF_SIZE,
    /* the most that one call below writes */
    SESSION_SAID_MAX =
        2 * SEAL_SECRETS_MAX * (ENVELOPE_SIZE + SESSION_WELCOME_SIZE + ENVELOPE_TAG_SIZE),
};

struct session_key {
    uint64_t secret; /* fingerprint of the secret that it was made under; 0: there is no key */
    uint64_t nonce; /* of the hello that produced it */
    bool ephemeral; /* else it is the secret's static key */
    bool joiner; /* the other end had no member number */
    uint8_t key[SEAL_KEY_SIZE];
};

struct session {
    struct session_key now; /* of frames */
    struct session_key
        next; /* listener only: the caller may have switched to this key, or never will */
    uint8_t scalar[crypto_scalarmult_SCALARBYTES]; /* the ephemeral key, until it has been used */
    /* caller only, about the last hello: */
    bool waits; /* the welcome has not arrived yet */
    struct envelope hello;
    uint8_t hello_body[SESSION_HELLO_SIZE];
};

/* A packet that session_open() has checked. */
struct session_packet {
    struct envelope envelope;
    const uint8_t *body;
    uint64_t secret; /* fingerprint of the secret that it has proved; 0: the seal is off */
};

/* In locked memory, which is left out of core dumps. NULL: no memory. */
struct session *session_new(void);
/* Wipes it. May be NULL. */
void session_free(struct session *session);

/* Opens a packet in place, and checks everything that can be checked without knowing the sender. `session` is NULL if
 * the connection has none yet, or the seal is off. ERR_CORRUPT: not one of our packets; ERR_PERMISSION: not sealed as
 * ours are. */
enum err session_open(struct session *session, const struct seal *seal, uint8_t *packet,
    size_t size, struct session_packet *out) MUST_CHECK;

/* The caller writes its hello, as `stamp` describes it: one packet for each form that a listener may need, the best
 * first, all with the nonce session->hello.seq. Returns their size. Replies to an earlier hello become invalid. */
size_t session_greet(struct session *session, struct seal *seal, const struct envelope *stamp,
    const uint8_t store_id[16], uint8_t out[SESSION_SAID_MAX]);
/* The caller has received a welcome. True: it replies to the last hello, and session->now is the key of frames from now
 * on. */
bool session_welcomed(struct session *session, const struct seal *seal,
    const struct session_packet *welcome) MUST_CHECK;

enum session_verdict {
    SESSION_ANSWER,
    SESSION_IGNORE, /* another form of a hello that has its reply; or its secret was dropped */
    SESSION_TOO_OLD, /* of a member that knows no ephemeral keys, and the seal is strict */
};

/* Returns what the listener must do with a hello whose sender it trusts. */
enum session_verdict session_judge(
    const struct session *session, const struct seal *seal, const struct session_packet *hello);
/* Writes the welcome for such a hello, as `stamp` describes it. Returns its size; 0: the hello's key is invalid. */
size_t session_welcome(struct session *session, struct seal *seal,
    const struct session_packet *hello, const struct envelope *stamp, const uint8_t store_id[16],
    uint8_t out[SESSION_SAID_MAX]);

/* Call when the seal has changed: wipes the keys that it no longer allows. True: that has left the session no key. */
bool session_review(struct session *session, const struct seal *seal);

#endif
