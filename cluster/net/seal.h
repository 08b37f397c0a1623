#ifndef CLUSTER_NET_SEAL_H
#define CLUSTER_NET_SEAL_H

#include <sodium.h>

#include "cluster/net/envelope.h"

/* How packets between nodes are protected: with a secret, encrypted and authenticated (XChaCha20-Poly1305); without
 * one, by a checksum. Hellos and their answers go under the static key of a secret; cluster/net/session.h makes the
 * keys of frames from them. libsodium must have been started. */

enum { SEAL_KEY_SIZE = crypto_aead_xchacha20poly1305_ietf_KEYBYTES, SEAL_SECRETS_MAX = 2 };

struct seal_secret {
    uint64_t fingerprint; /* not 0 */
    uint8_t key[SEAL_KEY_SIZE];
};

struct seal {
    bool on; /* there is a secret */
    bool strict; /* no member gets or sends frames under a static key */
    size_t count;
    struct seal_secret *secrets; /* in locked memory; the one that is preferred first */
    uint8_t nonce_prefix[16];
    uint64_t nonces; /* used so far */
};

/* The static key of a secret, and the name by which both may be shown. */
void seal_derive(struct bytes secret, struct seal_secret *out);

/* `used` empty: packets have a checksum only. `other`, which may be empty, is accepted too. ERR_NOMEM. */
enum err seal_init(struct seal *seal, struct bytes used, struct bytes other) MUST_CHECK;
void seal_deinit(struct seal *seal);
/* Replaces the secrets of a seal that is on; the keys that go are wiped. */
void seal_set(struct seal *seal, struct bytes used, struct bytes other);
/* The static key of the secret with this fingerprint; NULL: it is not accepted. */
const uint8_t *seal_key(const struct seal *seal, uint64_t fingerprint);
/* What a packet with so large a body takes on the wire. */
size_t seal_packet_size(const struct seal *seal, size_t body_size);
/* Protects, in place, a packet of seal_packet_size() bytes whose header and body are complete. `key` is NULL if the
 * seal is off. */
void seal_close(struct seal *seal, const uint8_t *key, uint8_t *packet, size_t body_size);
/* Of a sealed packet that envelope_decode() has accepted: whether it was closed with the key. It stays as it is. */
bool seal_fits(const uint8_t *key, const uint8_t *packet, size_t size);
/* The same, but it is decrypted in place; or destroyed, if it does not fit. */
bool seal_open(const uint8_t *key, uint8_t *packet, size_t size) MUST_CHECK;

#endif
