#include <stdint.h>
#include <stdlib.h>

#include "base/check.h"
#include "cluster/net/envelope.h"
#include "cluster/net/message.h"
#include "cluster/net/secrets.h"
#include "cluster/net/session.h"
#include "cluster/net/trust.h"

/* Packets from the network between nodes: the envelope, the frames in it, the messages in those, and the rules whom to
 * believe. The first byte: bit 0 mends the sum, so that the checks behind it are reached; bit 1 sets the size. The
 * rest may hold several packets, each behind its size of two bytes, for one table. With bit 2 each is sealed, as
 * by somebody who has the secret, and goes through the handshake of a listener or a caller; bit 3 makes these strict.
 * With bit 4 the rest is a file of secrets. */

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void read_messages(struct bytes frame)
{
    struct message message;
    while (message_next(&frame, &message) == OK) {
        ASSERT(message.type != 0);
    }
}

static void read_frames(struct bytes body)
{
    struct bytes frame;
    while (envelope_next_frame(&body, &frame) == OK) {
        ASSERT(frame.size <= NET_FRAME_MAX);
        read_messages(frame);
    }
    ASSERT(body.size == 0); /* envelope_check_body() has said so */
}

static void judge(struct trust *trust, struct envelope *envelope, const uint8_t *body)
{
    struct net_peer from;
    uint32_t old_pipe;
    uint64_t now = envelope->seq % 5000;
    switch ((enum envelope_kind)envelope->kind) {
    case ENVELOPE_HELLO:
        (void)trust_hello(trust, envelope, body, now);
        return;
    case ENVELOPE_FRAMES:
        if (trust_frames(trust, envelope, 1 + envelope->count % 5, now, &from, &old_pipe) ==
            TRUST_OK) {
            ASSERT(from.node == envelope->from && from.boot == envelope->from_boot);
            ASSERT(trust_frames(trust, envelope, 1, now, &from, &old_pipe) == TRUST_DUPLICATE);
        }
        return;
    case ENVELOPE_WELCOME:
    case ENVELOPE_REFUSED_CLUSTER:
    case ENVELOPE_REFUSED_CLONE:
        (void)trust_answer(trust, envelope, envelope->from, envelope->seq);
        return;
    }
}

static void take_packet(struct trust *trust, const uint8_t *data, size_t size, uint8_t mend)
{
    uint8_t *packet =
        malloc(size == 0 ? 1 : size); /* of its exact size: a read behind the end is seen */
    if (packet == NULL) return;
    memcpy(packet, data, size);
    if (size >= ENVELOPE_SIZE) {
        if ((mend & 2) != 0) store_u32(packet + 64, (uint32_t)(size - ENVELOPE_SIZE));
        if ((mend & 1) != 0) envelope_sum(packet, size);
    }
    struct envelope envelope;
    if (envelope_decode(bytes_of(packet, size), &envelope) == OK &&
        (envelope.flags & ENVELOPE_SEALED) == 0 &&
        envelope_check_sum(bytes_of(packet, size)) == OK &&
        envelope_check_body(&envelope, bytes_of(packet + ENVELOPE_SIZE, envelope.body_size)) ==
            OK) {
        if (envelope.kind == ENVELOPE_FRAMES) {
            read_frames(bytes_of(packet + ENVELOPE_SIZE, envelope.body_size));
        }
        judge(trust, &envelope, packet + ENVELOPE_SIZE);
    }
    read_messages(bytes_of(packet, size));
    free(packet);
}

struct handshake {
    struct seal seal;
    struct session listener, caller;
};

static void shake(struct handshake *ends, const uint8_t *data, size_t size)
{
    static const uint8_t store_id[16];
    uint8_t said[SESSION_SAID_MAX];
    struct session_packet opened;
    if (size < ENVELOPE_SIZE) return;
    size_t body_size = size - ENVELOPE_SIZE, whole = seal_packet_size(&ends->seal, body_size);
    uint8_t *packet = malloc(whole);
    if (packet == NULL) return;
    memcpy(packet, data, size);
    packet[7] |= ENVELOPE_SEALED;
    store_u32(packet + 64, (uint32_t)body_size);
    if (packet[6] == ENVELOPE_WELCOME) store_u64(packet + 56, ends->caller.hello.seq);
    const struct session_key *next = &ends->listener.next;
    bool in_session = packet[6] == ENVELOPE_FRAMES && next->secret != 0;
    seal_close(
        &ends->seal, in_session ? next->key : ends->seal.secrets[size % 2].key, packet, body_size);
    bool sound = session_open(&ends->listener, &ends->seal, packet, whole, &opened) == OK;
    if (sound && opened.envelope.kind == ENVELOPE_HELLO &&
        session_judge(&ends->listener, &ends->seal, &opened) == SESSION_ANSWER) {
        struct envelope stamp = {.kind = ENVELOPE_WELCOME, .seq = opened.envelope.seq};
        (void)session_welcome(&ends->listener, &ends->seal, &opened, &stamp, store_id, said);
    } else if (sound && opened.envelope.kind == ENVELOPE_WELCOME &&
        session_welcomed(&ends->caller, &ends->seal, &opened)) {
        ASSERT(!ends->caller.now.ephemeral); /* no proof can be guessed */
    } else if (sound && opened.envelope.kind == ENVELOPE_FRAMES) {
        read_frames(bytes_of(opened.body, body_size));
    }
    ASSERT(
        !session_review(&ends->listener, &ends->seal)); /* it has taken no key that is forbidden */
    ASSERT(!session_review(&ends->caller, &ends->seal));
    free(packet);
}

static void open_handshake(struct handshake *ends, bool strict)
{
    static const uint8_t store_id[16];
    uint8_t said[SESSION_SAID_MAX];
    struct envelope stamp = {.from = 1, .to = 2};
    enum err err = seal_init(&ends->seal, bytes_of_text("one"), bytes_of_text("other"));
    ASSERT(err == OK);
    ends->seal.strict = strict;
    (void)session_greet(&ends->caller, &ends->seal, &stamp, store_id, said);
}

static void read_secrets(struct bytes file)
{
    static struct secrets first, second;
    static uint8_t text[SECRETS_TEXT_MAX];
    if (secrets_parse(file, &first) != NULL) return;
    const char *wrong = secrets_parse(bytes_of(text, secrets_format(&first, text)), &second);
    ASSERT(wrong == NULL && first.stage == second.stage);
    ASSERT(first.used.fingerprint == second.used.fingerprint);
    ASSERT(first.other.fingerprint == second.other.fingerprint);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct handshake ends = {0};
    static struct trust trust;
    struct net_identity self = {.node = 1, .incarnation = 1, .cluster_id = {'c'}};
    if (size < 1 || sodium_init() < 0 || trust_init(&trust, 7) != OK) return 0;
    trust_set_identity(&trust, &self);
    uint8_t mend = data[0];
    size_t at = 1;
    if ((mend & 16) != 0) read_secrets(bytes_of(data + 1, size - 1));
    if ((mend & 4) != 0) open_handshake(&ends, (mend & 8) != 0);
    while (size - at >= 2) {
        size_t packet_size = load_u16(data + at);
        at += 2;
        if (packet_size > size - at) packet_size = size - at;
        take_packet(&trust, data + at, packet_size, mend);
        if (ends.seal.on) shake(&ends, data + at, packet_size);
        at += packet_size;
    }
    seal_deinit(&ends.seal);
    trust_deinit(&trust);
    return 0;
}
