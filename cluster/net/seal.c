#include "cluster/net/seal.h"

#include "base/check.h"

_Static_assert(crypto_aead_xchacha20poly1305_ietf_NPUBBYTES == ENVELOPE_NONCE_SIZE, "nonce");
_Static_assert(crypto_aead_xchacha20poly1305_ietf_ABYTES == ENVELOPE_TAG_SIZE, "tag");

void seal_derive(struct bytes secret, struct seal_secret *out)
{
    static const uint8_t context[] = "duramen: key of the transport, 1";
    static const uint8_t purpose[] = "duramen: fingerprint of a secret, 1";
    uint8_t hash[crypto_generichash_BYTES];
    int result = crypto_generichash(
        out->key, sizeof out->key, secret.at, secret.size, context, sizeof context - 1);
    result |= crypto_generichash(
        hash, sizeof hash, purpose, sizeof purpose - 1, out->key, sizeof out->key);
    ASSERT(result == 0);
    out->fingerprint = load_u64_be(hash) | 1;
}

enum err seal_init(struct seal *seal, struct bytes used, struct bytes other)
{
    *seal = (struct seal){.on = used.size > 0};
    if (!seal->on) return OK;
    seal->secrets = sodium_allocarray(SEAL_SECRETS_MAX, sizeof *seal->secrets);
    if (seal->secrets == NULL) return ERR_NOMEM;
    randombytes_buf(seal->nonce_prefix, sizeof seal->nonce_prefix);
    seal_set(seal, used, other);
    return OK;
}

void seal_deinit(struct seal *seal)
{
    sodium_free(seal->secrets);
    *seal = (struct seal){0};
}

void seal_set(struct seal *seal, struct bytes used, struct bytes other)
{
    ASSERT(seal->on && used.size > 0);
    sodium_memzero(seal->secrets, SEAL_SECRETS_MAX * sizeof *seal->secrets);
    seal->count = 0;
    seal_derive(used, &seal->secrets[seal->count++]);
    if (other.size > 0) seal_derive(other, &seal->secrets[seal->count++]);
}

const uint8_t *seal_key(const struct seal *seal, uint64_t fingerprint)
{
    for (size_t i = 0; i < seal->count; i++) {
        if (seal->secrets[i].fingerprint == fingerprint) return seal->secrets[i].key;
    }
    return NULL;
}

size_t seal_packet_size(const struct seal *seal, size_t body_size)
{
    return ENVELOPE_SIZE + body_size + (seal->on ? (size_t)ENVELOPE_TAG_SIZE : 0);
}

void seal_close(struct seal *seal, const uint8_t *key, uint8_t *packet, size_t body_size)
{
    ASSERT(seal->on == (key != NULL));
    if (!seal->on) {
        envelope_sum(packet, ENVELOPE_SIZE + body_size);
        return;
    }
    uint8_t *nonce = packet + ENVELOPE_PUBLIC_SIZE;
    memcpy(nonce, seal->nonce_prefix, sizeof seal->nonce_prefix);
    store_u64(nonce + sizeof seal->nonce_prefix, seal->nonces++);
    uint8_t *body = packet + ENVELOPE_SIZE;
    (void)crypto_aead_xchacha20poly1305_ietf_encrypt(
        body, NULL, body, body_size, packet, ENVELOPE_PUBLIC_SIZE, NULL, nonce, key);
}

static bool decrypt(uint8_t *target, const uint8_t *key, const uint8_t *packet, size_t size)
{
    return crypto_aead_xchacha20poly1305_ietf_decrypt(target, NULL, NULL, packet + ENVELOPE_SIZE,
               size - ENVELOPE_SIZE, packet, ENVELOPE_PUBLIC_SIZE, packet + ENVELOPE_PUBLIC_SIZE,
               key) == 0;
}

bool seal_fits(const uint8_t *key, const uint8_t *packet, size_t size)
{
    return decrypt(NULL, key, packet, size);
}

bool seal_open(const uint8_t *key, uint8_t *packet, size_t size)
{
    return decrypt(packet + ENVELOPE_SIZE, key, packet, size);
}
