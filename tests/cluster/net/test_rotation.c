#include <criterion/criterion.h>

#include "base/prng.h"
#include "cluster/net/rotation.h"

/* The file of secrets, and a cluster on its way from one secret to the next. */

TestSuite(secrets, .timeout = 600);
TestSuite(rotation, .timeout = 600);

#define FIRST "the first secret, long enough"
#define SECOND "the-second-secret-long-enough"

static struct secrets parsed, again;

static bool is(const struct secret *secret, const char *text)
{
    return bytes_equal(secret_bytes(secret), bytes_of_text(text));
}

static const char *parse(const char *text)
{
    secrets_free(secrets_new()); /* starts the library */
    return secrets_parse(bytes_of_text(text), &parsed);
}

Test(secrets, a_file_without_the_mark_is_one_secret_whatever_it_has)
{
    static uint8_t text[SECRETS_TEXT_MAX];
    cr_assert_null(parse("use " FIRST "\nnew " SECOND "\r\n\n"));
    cr_assert(parsed.stage == SECRETS_ONE && is(&parsed.used, "use " FIRST "\nnew " SECOND));
    cr_assert_not_null(parse("too short\n\n\n\n\n\n\n\n\n"));
    memset(text, 'x', sizeof text);
    cr_assert_null(secrets_parse(bytes_of(text, sizeof text), &parsed));
    cr_assert_eq(parsed.used.size, SECRET_MAX);
}

Test(secrets, two_are_read_or_refused)
{
    cr_assert_null(parse("duramen-secrets\r\n# why\r\n\r\nold  " FIRST " \r\nuse " SECOND));
    cr_assert(parsed.stage == SECRETS_OLD && is(&parsed.used, SECOND) && is(&parsed.other, FIRST));
    static const char *const wrong[] = {"duramen-secrets\n", "duramen-secrets\nnew " FIRST,
        "duramen-secrets\nuse short", "duramen-secrets\nuse" FIRST, "duramen-secrets\n" FIRST,
        "duramen-secrets\nuse " FIRST "\nuse " SECOND, "duramen-secrets\nuse " FIRST "\nnew " FIRST,
        "duramen-secrets\nuse " FIRST "\nnew " SECOND "\nold 1" SECOND,
        "duramen-secrets\nuse-hex 00112233445566778899aabbccddeeff0"};
    for (size_t i = 0; i < sizeof wrong / sizeof *wrong; i++)
        cr_assert_not_null(parse(wrong[i]), "%s", wrong[i]);
}

Test(secrets, any_bytes_come_back_from_the_file_and_from_the_wire)
{
    static uint8_t bytes[SECRET_MAX], text[SECRETS_TEXT_MAX];
    for (size_t i = 0; i < sizeof bytes; i++)
        bytes[i] = (uint8_t)(i * 7);
    const struct bytes odd[] = {bytes_of(bytes, sizeof bytes), bytes_of_text(SECOND "\n"),
        bytes_of_text("duramen-secrets\nuse " FIRST), bytes_of_text(" " FIRST)};
    cr_assert_null(parse(FIRST));
    for (size_t i = 0; i < 3 * sizeof odd / sizeof *odd; i++) {
        parsed = (struct secrets){.stage = (enum secrets_stage)(SECRETS_ONE + i % 3)};
        cr_assert(secret_set(&parsed.used, odd[i / 3]));
        if (i % 3 != 0) cr_assert(secret_set(&parsed.other, bytes_of(bytes + 1, SECRET_MAX - 1)));
        cr_assert_null(secrets_parse(bytes_of(text, secrets_format(&parsed, text)), &again));
        cr_assert(again.stage == parsed.stage &&
            again.used.fingerprint == parsed.used.fingerprint &&
            again.other.fingerprint == parsed.other.fingerprint);
    }
    struct bytes wrapped = bytes_of(text, secret_wrap(&parsed.other, &parsed.used, text));
    cr_assert_not(secret_unwrap(wrapped, &parsed.other, &again.used));
    cr_assert(secret_unwrap(wrapped, &parsed.used, &again.used));
    cr_assert_eq(again.used.fingerprint, parsed.other.fingerprint);
}

enum { MEMBERS = 3, FLYING = 8 };

static struct secrets members[MEMBERS];

static struct rotation_order plan(uint64_t wanted, bool settled)
{
    struct rotation_member said[MEMBERS];
    for (size_t i = 0; i < MEMBERS; i++) {
        said[i] = (struct rotation_member){.stage = members[i].stage,
            .used = members[i].used.fingerprint,
            .other = members[i].other.fingerprint,
            .settled = settled};
    }
    return rotation_plan(said, MEMBERS, wanted);
}

static void give(size_t member, struct rotation_order order)
{
    static struct secret fresh;
    fresh.fingerprint = order.to;
    if (order.step == ROTATION_BEGIN) order.step = ROTATION_ACCEPT;
    /* it is wrapped with the first secret */
    if (order.step == ROTATION_ACCEPT && members[member].used.fingerprint != 1) return;
    (void)rotation_follow(&members[member], &order, &fresh);
}

static void reset(void)
{
    for (size_t i = 0; i < MEMBERS; i++)
        members[i] = (struct secrets){.stage = SECRETS_ONE, .used.fingerprint = 1};
}

Test(rotation, each_step_waits_for_the_last_member, .init = reset)
{
    static const enum rotation_step steps[] = {ROTATION_ACCEPT, ROTATION_USE, ROTATION_DROP};
    cr_assert_eq(plan(1, true).step, ROTATION_DONE);
    cr_assert_eq(plan(0, true).step, ROTATION_BEGIN);
    give(0, plan(5, true));
    cr_assert_eq(plan(6, true).step, ROTATION_OTHER);
    for (size_t i = 0; i < 3; i++) {
        if (steps[i] == ROTATION_DROP) cr_assert_eq(plan(5, false).step, ROTATION_WAIT);
        for (size_t k = 0; k < MEMBERS; k++) {
            struct rotation_order order = plan(0, true);
            cr_assert(order.step == steps[i] && order.to == 5);
            give(k, order);
        }
    }
    cr_assert_eq(plan(5, true).step, ROTATION_DONE);
    members[1].used.fingerprint = 9;
    cr_assert_eq(plan(0, true).step, ROTATION_MIXED);
}

static bool accepts(const struct secrets *secrets, uint64_t fingerprint)
{
    return secrets->used.fingerprint == fingerprint || secrets->other.fingerprint == fingerprint;
}

/* Several operators begin at once, and orders are lost, repeated and late. */
Test(rotation, all_members_share_a_secret_at_any_moment_and_end_with_one)
{
    struct prng prng;
    prng_init(&prng, 65);
    for (int round = 0; round < 300; round++) {
        struct rotation_order flying[FLYING];
        reset();
        for (size_t i = 0; i < FLYING; i++)
            flying[i] = plan(2 + prng_below(&prng, 3), true);
        for (int i = 0;; i++) {
            cr_assert_lt(i, 2000, "it ends");
            give(prng_below(&prng, MEMBERS), flying[prng_below(&prng, FLYING)]);
            bool shared = false;
            for (uint64_t one = 1; one <= 4; one++) {
                shared |= accepts(&members[0], one) && accepts(&members[1], one) &&
                    accepts(&members[2], one);
            }
            struct rotation_order order = plan(0, true);
            cr_assert(shared && order.step != ROTATION_MIXED, "round %d", round);
            if (order.step == ROTATION_BEGIN) break;
            if (prng_below(&prng, 3) == 0) flying[prng_below(&prng, FLYING)] = order;
        }
        cr_assert_neq(members[0].used.fingerprint, 1);
    }
}
