#include "cluster/net/session.h"

#include "base/check.h"

enum {
    AT_POINT = ENVELOPE_GREETING_SIZE,
    AT_IN_USE = AT_POINT + SESSION_POINT_SIZE, /* hello: the nonce of the caller's present key */
    AT_PROOF = AT_POINT + SESSION_POINT_SIZE, /* welcome */
};

/* The upper half of the nonce in the hellos of a program that has ephemeral keys: "DNS1". It is in the form without a
 * key too, so whoever takes the better forms out of a connection gets no answer, and not a weaker session. */
#define ABLE UINT32_C(0x31534e44)

struct session *session_new(void)
{
    struct session *session = sodium_malloc(sizeof *session);
    if (session != NULL) *session = (struct session){0};
    return session;
}

void session_free(struct session *session)
{
    sodium_free(session);
}

static void wipe(struct session_key *key)
{
    sodium_memzero(key, sizeof *key);
}

static bool is_allowed(const struct seal *seal, bool ephemeral, bool joiner)
{
    /* an older program that asks to join is told why it cannot, and nothing else */
    return ephemeral || joiner || !seal->strict;
}

/* ---- packets ---- */

static void go_over(struct session *session)
{
    session->now = session->next;
    wipe(&session->next);
}

/* Each returns the fingerprint of the secret that the packet proves; 0: none. */
static uint64_t open_frames(struct session *session, uint8_t *packet, size_t size)
{
    if (session == NULL) return 0;
    if (session->next.secret != 0 && seal_fits(session->next.key, packet, size)) go_over(session);
    if (session->now.secret == 0) return 0;
    return seal_open(session->now.key, packet, size) ? session->now.secret : 0;
}

static uint64_t open_greeting(const struct seal *seal, uint8_t *packet, size_t size)
{
    for (size_t i = 0; i < seal->count; i++) {
        const struct seal_secret *secret = &seal->secrets[i];
        if (seal_fits(secret->key, packet, size) && seal_open(secret->key, packet, size))
            return secret->fingerprint;
    }
    return 0;
}

enum err session_open(struct session *session, const struct seal *seal, uint8_t *packet,
    size_t size, struct session_packet *out)
{
    struct bytes whole = bytes_of(packet, size);
    struct envelope *envelope = &out->envelope;
    if (envelope_decode(whole, envelope) != OK) return ERR_CORRUPT;
    if (((envelope->flags & ENVELOPE_SEALED) != 0) != seal->on) return ERR_PERMISSION;
    out->body = packet + ENVELOPE_SIZE;
    out->secret = 0;
    if (seal->on) {
        out->secret = envelope->kind == ENVELOPE_FRAMES ? open_frames(session, packet, size)
                                                        : open_greeting(seal, packet, size);
        if (out->secret == 0) return ERR_PERMISSION;
    } else if (envelope_check_sum(whole) != OK) {
        return ERR_CORRUPT;
    }
    return envelope_check_body(envelope, bytes_of(out->body, envelope->body_size));
}

static size_t put_packet(struct seal *seal, const uint8_t *key, const struct envelope *envelope,
    const uint8_t *body, uint8_t *out)
{
    envelope_encode(envelope, out);
    memcpy(out + ENVELOPE_SIZE, body, envelope->body_size);
    seal_close(seal, key, out, envelope->body_size);
    return seal_packet_size(seal, envelope->body_size);
}

/* ---- keys ---- */

static void draw_key(struct session *session, uint8_t point_out[SESSION_POINT_SIZE])
{
    randombytes_buf(session->scalar, sizeof session->scalar);
    int result = crypto_scalarmult_base(point_out, session->scalar);
    ASSERT(result == 0);
}

static void hash_packet(crypto_generichash_state *state, const struct session_packet *packet)
{
    uint8_t header[ENVELOPE_SIZE];
    envelope_encode(&packet->envelope, header);
    (void)crypto_generichash_update(state, header, ENVELOPE_PUBLIC_SIZE);
    (void)crypto_generichash_update(state, packet->body, AT_POINT + SESSION_POINT_SIZE);
}

/* From the secret, both ephemeral keys and what both ends have said of themselves: the key of the caller's frames, and
 * that of the way back, whose only use is the proof. False: `point` is no key. */
static bool derive(const struct session *session, const uint8_t *static_key, const uint8_t *point,
    const struct session_packet *hello, const struct session_packet *welcome,
    uint8_t key_out[SEAL_KEY_SIZE], uint8_t proof_out[SESSION_PROOF_SIZE])
{
    static const uint8_t context[] = "duramen: keys of a session, 1";
    static const uint8_t purpose[] = "duramen: welcome";
    struct {
        crypto_generichash_state state;
        uint8_t shared[crypto_scalarmult_BYTES], keys[2][SEAL_KEY_SIZE];
    } work;
    bool sound = crypto_scalarmult(work.shared, session->scalar, point) == 0;
    if (sound) {
        (void)crypto_generichash_init(&work.state, static_key, SEAL_KEY_SIZE, sizeof work.keys);
        (void)crypto_generichash_update(&work.state, context, sizeof context - 1);
        (void)crypto_generichash_update(&work.state, work.shared, sizeof work.shared);
        hash_packet(&work.state, hello);
        hash_packet(&work.state, welcome);
        (void)crypto_generichash_final(&work.state, (uint8_t *)work.keys, sizeof work.keys);
        memcpy(key_out, work.keys[0], SEAL_KEY_SIZE);
        (void)crypto_generichash(proof_out, SESSION_PROOF_SIZE, purpose, sizeof purpose - 1,
            work.keys[1], SEAL_KEY_SIZE);
    }
    sodium_memzero(&work, sizeof work);
    return sound;
}

/* Gives the key, which `packet` of the other end has settled, its place; the ephemeral key has served. */
static void settle(struct session *session, struct session_key *place,
    const struct session_packet *packet, bool ephemeral, const uint8_t *key)
{
    *place = (struct session_key){.secret = packet->secret,
        .nonce = packet->envelope.seq,
        .ephemeral = ephemeral,
        .joiner = packet->envelope.from == 0};
    memcpy(place->key, key, SEAL_KEY_SIZE);
    sodium_memzero(session->scalar, sizeof session->scalar);
}

/* ---- the caller ---- */

size_t session_greet(struct session *session, struct seal *seal, const struct envelope *stamp,
    const uint8_t store_id[16], uint8_t out[SESSION_SAID_MAX])
{
    struct envelope *hello = &session->hello;
    uint32_t number = hello->seq == 0 ? randombytes_random() : (uint32_t)hello->seq + 1;
    *hello = *stamp;
    hello->kind = ENVELOPE_HELLO;
    hello->flags |= ENVELOPE_SEALED;
    hello->seq = (uint64_t)ABLE << 32 | number;
    hello->body_size = SESSION_HELLO_SIZE;
    memcpy(session->hello_body, store_id, ENVELOPE_GREETING_SIZE);
    draw_key(session, session->hello_body + AT_POINT);
    store_u64(session->hello_body + AT_IN_USE, session->now.nonce);
    session->waits = true;

    size_t size = 0;
    for (size_t i = 0; i < seal->count; i++)
        size += put_packet(seal, seal->secrets[i].key, hello, session->hello_body, out + size);
    /* programs of protocol 1 drop a hello that is longer than their own */
    struct envelope bare = *hello;
    bare.body_size = ENVELOPE_GREETING_SIZE;
    for (size_t i = 0; i < seal->count && (!seal->strict || hello->to == 0); i++)
        size += put_packet(seal, seal->secrets[i].key, &bare, session->hello_body, out + size);
    return size;
}

bool session_welcomed(
    struct session *session, const struct seal *seal, const struct session_packet *welcome)
{
    const struct envelope *envelope = &welcome->envelope;
    const uint8_t *static_key = seal_key(seal, welcome->secret);
    bool ephemeral = envelope->body_size >= SESSION_WELCOME_SIZE;
    ASSERT(envelope->kind == ENVELOPE_WELCOME);
    if (!session->waits || envelope->seq != session->hello.seq || static_key == NULL) return false;
    if (!is_allowed(seal, ephemeral, envelope->from == 0)) return false;
    const struct session_packet hello = {.envelope = session->hello, .body = session->hello_body};
    uint8_t key[SEAL_KEY_SIZE], proof[SESSION_PROOF_SIZE];
    bool sound = !ephemeral ||
        (derive(session, static_key, welcome->body + AT_POINT, &hello, welcome, key, proof) &&
            sodium_memcmp(proof, welcome->body + AT_PROOF, sizeof proof) == 0);
    if (sound) settle(session, &session->now, welcome, ephemeral, ephemeral ? key : static_key);
    session->waits = !sound;
    sodium_memzero(key, sizeof key);
    return sound;
}

/* ---- the listener ---- */

static bool came_of(const struct session_key *key, uint64_t nonce)
{
    return key->secret != 0 && key->nonce == nonce;
}

enum session_verdict session_judge(
    const struct session *session, const struct seal *seal, const struct session_packet *hello)
{
    const struct envelope *envelope = &hello->envelope;
    bool ephemeral = envelope->body_size >= SESSION_HELLO_SIZE;
    ASSERT(envelope->kind == ENVELOPE_HELLO);
    if (seal_key(seal, hello->secret) == NULL) return SESSION_IGNORE;
    if (came_of(&session->now, envelope->seq) || came_of(&session->next, envelope->seq))
        return SESSION_IGNORE;
    if (!ephemeral && envelope->seq >> 32 == ABLE) return SESSION_IGNORE;
    return is_allowed(seal, ephemeral, envelope->from == 0) ? SESSION_ANSWER : SESSION_TOO_OLD;
}

size_t session_welcome(struct session *session, struct seal *seal,
    const struct session_packet *hello, const struct envelope *stamp, const uint8_t store_id[16],
    uint8_t out[SESSION_SAID_MAX])
{
    ASSERT(session_judge(session, seal, hello) == SESSION_ANSWER);
    const uint8_t *static_key = seal_key(seal, hello->secret);
    bool ephemeral = hello->envelope.body_size >= SESSION_HELLO_SIZE;
    uint8_t body[SESSION_WELCOME_SIZE], key[SEAL_KEY_SIZE];
    struct session_packet welcome = {.envelope = *stamp, .body = body};
    welcome.envelope.flags |= ENVELOPE_SEALED;
    welcome.envelope.body_size = ephemeral ? SESSION_WELCOME_SIZE : ENVELOPE_GREETING_SIZE;
    memcpy(body, store_id, ENVELOPE_GREETING_SIZE);
    if (ephemeral) {
        draw_key(session, body + AT_POINT);
        if (!derive(
                session, static_key, hello->body + AT_POINT, hello, &welcome, key, body + AT_PROOF))
            return 0;
        /* its frames go on under that key until the welcome is there, and none may have shown it yet */
        if (came_of(&session->next, load_u64(hello->body + AT_IN_USE))) go_over(session);
    }
    settle(session, &session->next, hello, ephemeral, ephemeral ? key : static_key);
    sodium_memzero(key, sizeof key);
    return put_packet(seal, static_key, &welcome.envelope, body, out);
}

/* ---- both ---- */

static bool wipe_if_forbidden(struct session_key *key, const struct seal *seal)
{
    if (key->secret == 0) return false;
    if (seal_key(seal, key->secret) != NULL && is_allowed(seal, key->ephemeral, key->joiner))
        return false;
    wipe(key);
    return true;
}

bool session_review(struct session *session, const struct seal *seal)
{
    bool now = wipe_if_forbidden(&session->now, seal);
    bool next = wipe_if_forbidden(&session->next, seal);
    return (now || next) && session->now.secret == 0 && session->next.secret == 0;
}
