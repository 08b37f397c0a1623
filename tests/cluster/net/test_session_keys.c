#include <criterion/criterion.h>

#include "base/prng.h"
#include "cluster/net/session.h"

/* The handshake of one connection, with the test as the wire between its ends. */

static const char old_secret[] = "the secret that was used", new_secret[] = "the secret that comes";
static const uint8_t store_id[16] = {'s'};

struct side {
    struct seal seal;
    struct session *session;
    struct envelope stamp;
};

struct packet {
    size_t size; /* 0: none */
    uint8_t at[SESSION_SAID_MAX];
};

static struct side caller, listener;

static void side_open(struct side *side, uint16_t node, const char *used, const char *other)
{
    cr_assert_geq(sodium_init(), 0);
    seal_deinit(&side->seal);
    session_free(side->session);
    cr_assert_eq(seal_init(&side->seal, bytes_of_text(used), bytes_of_text(other)), OK);
    side->session = session_new();
    side->stamp = (struct envelope){.from = node, .to = 3 - node, .from_boot = 100 + node};
}

static void setup(void)
{
    side_open(&caller, 1, old_secret, "");
    side_open(&listener, 2, old_secret, "");
}

static void teardown(void)
{
    seal_deinit(&caller.seal);
    seal_deinit(&listener.seal);
    session_free(caller.session);
    session_free(listener.session);
}

TestSuite(session_keys, .init = setup, .fini = teardown, .timeout = 600);

/* Returns how many forms the hello has. */
static size_t greet(struct packet forms[2 * SEAL_SECRETS_MAX])
{
    uint8_t said[SESSION_SAID_MAX];
    size_t size = session_greet(caller.session, &caller.seal, &caller.stamp, store_id, said);
    size_t count = 0;
    for (size_t at = 0; at < size; at += forms[count++].size) {
        cr_assert_eq(envelope_packet_size(said + at, &forms[count].size), OK);
        memcpy(forms[count].at, said + at, forms[count].size);
    }
    return count;
}

static struct packet hello(void)
{
    struct packet forms[2 * SEAL_SECRETS_MAX];
    greet(forms);
    return forms[0];
}

static struct packet answer(struct packet packet)
{
    struct packet welcome = {0};
    struct session_packet opened;
    if (session_open(listener.session, &listener.seal, packet.at, packet.size, &opened) != OK ||
        session_judge(listener.session, &listener.seal, &opened) != SESSION_ANSWER)
        return welcome;
    struct envelope stamp = listener.stamp;
    stamp.kind = ENVELOPE_WELCOME;
    stamp.seq = opened.envelope.seq;
    welcome.size =
        session_welcome(listener.session, &listener.seal, &opened, &stamp, store_id, welcome.at);
    return welcome;
}

static bool welcomed(struct packet packet)
{
    struct session_packet opened;
    return session_open(caller.session, &caller.seal, packet.at, packet.size, &opened) == OK &&
        opened.envelope.kind == ENVELOPE_WELCOME &&
        session_welcomed(caller.session, &caller.seal, &opened);
}

static struct packet sealed(
    struct side *side, const uint8_t *key, struct envelope envelope, struct bytes body)
{
    struct packet packet = {.size = seal_packet_size(&side->seal, body.size)};
    envelope.flags |= ENVELOPE_SEALED;
    envelope.body_size = (uint32_t)body.size;
    envelope_encode(&envelope, packet.at);
    memcpy(packet.at + ENVELOPE_SIZE, body.at, body.size);
    seal_close(&side->seal, key, packet.at, body.size);
    return packet;
}

static struct packet frames_under(const uint8_t *key)
{
    uint8_t body[16];
    struct envelope envelope = {.kind = ENVELOPE_FRAMES, .count = 1};
    envelope_put_frame(body, bytes_of_text("SET k v"));
    return sealed(&caller, key, envelope, bytes_of(body, sizeof body));
}

static struct packet frames(void)
{
    return frames_under(caller.session->now.key);
}

static bool arrives(struct packet packet)
{
    struct session_packet opened;
    return session_open(listener.session, &listener.seal, packet.at, packet.size, &opened) == OK &&
        memcmp(opened.body + ENVELOPE_FRAME_HEADER_SIZE, "SET k v", 7) == 0;
}

/* As a program without ephemeral keys says it. */
static struct packet older(struct side *side, enum envelope_kind kind, uint64_t nonce)
{
    struct envelope envelope = side->stamp;
    envelope.kind = (uint8_t)kind;
    envelope.seq = nonce;
    return sealed(side, side->seal.secrets[0].key, envelope, bytes_of(store_id, sizeof store_id));
}

Test(session_keys, the_secret_does_not_open_frames_and_what_would_is_wiped)
{
    cr_assert(welcomed(answer(hello())));
    struct packet recorded = frames();
    cr_assert(arrives(recorded));
    cr_assert_not(seal_fits(listener.seal.secrets[0].key, recorded.at, recorded.size));
    cr_assert_not(arrives(frames_under(caller.seal.secrets[0].key)));
    cr_assert(sodium_is_zero(caller.session->scalar, sizeof caller.session->scalar));
    cr_assert(sodium_is_zero(listener.session->scalar, sizeof listener.session->scalar));
    cr_assert(welcomed(answer(hello())));
    cr_assert(arrives(frames()));
    cr_assert_not(arrives(recorded), "the keys before are gone");
}

Test(session_keys, a_recorded_connection_is_of_no_use_to_either_end)
{
    struct packet first = hello(), welcome = answer(first);
    cr_assert(welcomed(welcome));
    struct packet recorded = frames();
    cr_assert_not(welcomed(welcome));
    cr_assert_eq(answer(first).size, 0);
    setup();
    cr_assert_gt(answer(first).size, 0);
    cr_assert_not(arrives(recorded));
    cr_assert_not(welcomed(hello()), "nor its own hello");
    cr_assert_not(welcomed(welcome));
}

Test(session_keys, a_welcome_proves_that_both_have_the_same_keys)
{
    struct packet greeting = hello(), welcome = answer(greeting);
    struct session_packet opened;
    struct packet copy = welcome;
    cr_assert_eq(session_open(NULL, &caller.seal, copy.at, copy.size, &opened), OK);
    for (size_t i = 0; i < SESSION_WELCOME_SIZE; i += 7) {
        copy.at[ENVELOPE_SIZE + i] ^= 1;
        cr_assert_not(welcomed(sealed(&listener, listener.seal.secrets[0].key, opened.envelope,
            bytes_of(opened.body, SESSION_WELCOME_SIZE))));
        copy.at[ENVELOPE_SIZE + i] ^= 1;
    }
    cr_assert(welcomed(welcome));
    uint8_t zeros[SESSION_HELLO_SIZE] = {0};
    struct envelope other = {.kind = ENVELOPE_HELLO, .seq = 1};
    struct packet no_key =
        sealed(&caller, caller.seal.secrets[0].key, other, bytes_of(zeros, sizeof zeros));
    cr_assert_eq(answer(no_key).size, 0);
    cr_assert(arrives(frames()));
}

Test(session_keys, taking_the_better_hello_away_gains_nothing)
{
    struct packet forms[2 * SEAL_SECRETS_MAX];
    cr_assert_eq(greet(forms), 2);
    cr_assert_lt(forms[1].size, forms[0].size);
    cr_assert_eq(answer(forms[1]).size, 0);
    cr_assert(welcomed(answer(forms[0])));
    cr_assert(caller.session->now.ephemeral);
}

Test(session_keys, older_members_have_the_static_key_until_the_level_forbids_it)
{
    const uint8_t *static_key = caller.seal.secrets[0].key;
    hello();
    cr_assert(welcomed(older(&listener, ENVELOPE_WELCOME, caller.session->hello.seq)));
    cr_assert_arr_eq(caller.session->now.key, static_key, SEAL_KEY_SIZE);
    cr_assert_eq(answer(older(&caller, ENVELOPE_HELLO, 7)).size,
        seal_packet_size(&listener.seal, ENVELOPE_GREETING_SIZE));
    cr_assert(arrives(frames()));

    caller.seal.strict = listener.seal.strict = true;
    cr_assert(session_review(caller.session, &caller.seal));
    cr_assert(session_review(listener.session, &listener.seal));
    cr_assert_eq(answer(older(&caller, ENVELOPE_HELLO, 8)).size, 0);
    cr_assert_not(arrives(frames_under(static_key)));
    hello();
    cr_assert_not(welcomed(older(&listener, ENVELOPE_WELCOME, caller.session->hello.seq)));
    caller.stamp.from = 0;
    cr_assert_gt(
        answer(older(&caller, ENVELOPE_HELLO, 9)).size, 0, "who wants to join hears why not");
}

Test(session_keys, the_best_secret_that_both_have_is_taken_and_ends_its_sessions)
{
    struct packet forms[2 * SEAL_SECRETS_MAX];
    side_open(&caller, 1, new_secret, old_secret);
    cr_assert_eq(greet(forms), 4);
    cr_assert_eq(answer(forms[0]).size, 0);
    cr_assert(welcomed(answer(forms[1])));
    cr_assert(arrives(frames()));
    seal_set(&listener.seal, bytes_of_text(old_secret), bytes_of_text(new_secret));
    cr_assert_not(session_review(listener.session, &listener.seal));
    struct packet late = frames();
    greet(forms);
    cr_assert(welcomed(answer(forms[0])));
    cr_assert_eq(answer(forms[1]).size, 0);
    cr_assert_eq(caller.session->now.secret, caller.seal.secrets[0].fingerprint);
    seal_set(&listener.seal, bytes_of_text(new_secret), bytes_of(NULL, 0));
    cr_assert_not(session_review(listener.session, &listener.seal), "it has the next key");
    cr_assert_not(arrives(late));
    cr_assert(arrives(frames()));
    side_open(&caller, 1, old_secret, "");
    cr_assert_eq(answer(hello()).size, 0);
}

/* Hellos and welcomes are lost, repeated and late; frames keep their place behind the hello, as on a connection. */
Test(session_keys, no_frame_is_lost_while_keys_are_renewed)
{
    enum { HELD = 4 };
    struct packet welcomes[HELD] = {0};
    struct prng prng;
    unsigned renewed = 0;
    prng_init(&prng, 65);
    cr_assert(welcomed(answer(hello())));
    for (int i = 0; i < 1500; i++) {
        uint64_t what = prng_below(&prng, 10);
        struct packet *place = &welcomes[prng_below(&prng, HELD)];
        if (what == 0) {
            hello();
        } else if (what <= 2) {
            struct packet greeting = hello();
            *place = answer(greeting);
            if (what == 2) cr_assert_eq(answer(greeting).size, 0);
        } else if (what <= 8) {
            renewed += welcomed(*place);
        } else {
            cr_assert(arrives(frames()), "step %d", i);
        }
    }
    cr_assert_gt(renewed, 30);
}
