/* The pace of passwords, on a clock that the test moves. */

#include "server/core/auth.h"

#include <arpa/inet.h>
#include <criterion/criterion.h>
#include <sched.h>
#include <stdlib.h>

#include "server/core/server.h"

struct login {
    struct auth_client client;
    enum auth_result result;
};

static struct server *server;
static uint64_t clock_ms, failures_before_right;

static uint64_t monotonic_ns(void *ctx)
{
    (void)ctx;
    return clock_ms * 1000000;
}

static void start(void)
{
    static char hash[128];
    server = calloc(1, sizeof *server);
    clock_ms = 1000000;
    cr_assert_eq(auth_hash("right", hash, sizeof hash), OK);
    server->config.password_hash = hash;
    server->io.clock.monotonic_ns = monotonic_ns;
    cr_assert_eq(loop_open(&(struct loop_config){0}, &server->loop), OK);
    cr_assert_eq(auth_open(server), OK);
}

static void finish(void)
{
    auth_close(server);
    loop_close(server->loop);
    free(server);
}

TestSuite(auth, .init = start, .fini = finish);

static void on_done(void *ctx, enum auth_result result)
{
    struct login *login = ctx;
    cr_assert_eq(login->result, AUTH_WAIT);
    login->result = result;
    if (result == AUTH_OK) failures_before_right = server->counters.auth_failures;
}

static enum auth_result claim(struct login *login, const char *password, enum auth_basis basis)
{
    struct auth_claim said = {bytes_of_text("someone"), bytes_of_text(password), basis};
    login->result = auth_check(server, &login->client, said, on_done, login);
    return login->result;
}

static enum auth_result log_in(struct login *login, uint32_t address, const char *password)
{
    *login = (struct login){.client.source = htonl(address)};
    return claim(login, password, AUTH_ASK_NODE);
}

static void pass_ms(uint64_t duration_ms)
{
    for (uint64_t i = 0; i < duration_ms; i++) {
        clock_ms++;
        auth_poll(server);
    }
}

/* For the worker: no time passes. */
static enum auth_result verdict(const struct login *login)
{
    while (login->result == AUTH_WAIT) {
        sched_yield();
        auth_poll(server);
    }
    return login->result;
}

static void have_it_remembered(void)
{
    struct login login;
    cr_assert_eq(log_in(&login, 99, "right"), AUTH_WAIT);
    cr_assert_eq(verdict(&login), AUTH_OK);
}

static void cancel_all(struct login *logins, size_t count)
{
    for (size_t i = 0; i < count; i++)
        auth_cancel(&logins[i].client);
}

Test(auth, the_first_right_one_gets_in_behind_guesses_of_its_address)
{
    struct login guesses[200], own;
    for (size_t i = 0; i < 200; i++)
        cr_assert_eq(log_in(&guesses[i], 1, "wrong"), AUTH_WAIT);
    cr_assert_eq(log_in(&own, 1, "right"), AUTH_WAIT);
    cr_assert_eq(verdict(&own), AUTH_OK);
    cr_assert_leq(failures_before_right, 1);
    cancel_all(guesses, 200);
}

Test(auth, the_first_right_one_goes_before_the_guesses_of_thousands_of_addresses)
{
    enum { ADDRESSES = 4096 };
    struct login *guesses = calloc(ADDRESSES, sizeof *guesses), own;
    for (uint32_t i = 0; i < ADDRESSES; i++)
        log_in(&guesses[i], i % 255 + 1, "wrong");
    auth_poll(server);
    cr_assert_eq(log_in(&own, 0, "right"), AUTH_WAIT);
    cr_assert_eq(verdict(&own), AUTH_OK);
    cr_assert_leq(failures_before_right, 1);
    cancel_all(guesses, ADDRESSES);
    free(guesses);
}

Test(auth, a_pool_with_blanks_around_its_password_needs_one_check)
{
    struct login pool[100], late;
    for (size_t i = 0; i < 100; i++)
        log_in(&pool[i], 1, "right\n");
    for (size_t i = 0; i < 100; i++)
        cr_assert_eq(verdict(&pool[i]), AUTH_OK);
    cr_assert_eq(log_in(&late, 1, "right"), AUTH_OK);
    cr_assert_eq(log_in(&late, 1, " right "), AUTH_OK);
    cr_assert_eq(log_in(&late, 1, "righ"), AUTH_WRONG);
}

Test(auth, ten_mistakes_are_told_at_once_and_are_forgotten)
{
    struct login login, own;
    have_it_remembered();
    for (int i = 0; i < 10; i++)
        cr_assert_eq(log_in(&login, 1, "wrong"), AUTH_WRONG);
    cr_assert_eq(log_in(&own, 2, "wrong"), AUTH_WRONG);
    cr_assert_eq(log_in(&login, 1, "wrong"), AUTH_WAIT);
    cr_assert_eq(log_in(&own, 1, "right"), AUTH_OK);
    pass_ms(90);
    cr_assert_eq(login.result, AUTH_WAIT);
    pass_ms(20);
    cr_assert_eq(login.result, AUTH_LIMITED);
    pass_ms(1000);
    cr_assert_eq(log_in(&login, 1, "wrong"), AUTH_WRONG);
}

/* It takes a verdict that does not come at once for a no. */
Test(auth, who_hangs_up_learns_no_faster)
{
    struct login login = {.client.source = 1};
    for (int i = 0; i < 20; i++) {
        claim(&login, "wrong", AUTH_DIFFERS);
        auth_cancel(&login.client);
    }
    cr_assert_eq(claim(&login, "hit", AUTH_MATCHES), AUTH_WAIT);
    pass_ms(15);
    cr_assert_eq(login.result, AUTH_WAIT);
    pass_ms(15);
    cr_assert_eq(login.result, AUTH_OK);
}

Test(auth, what_a_connection_has_proved_does_not_wait_and_nothing_else_passes)
{
    struct login own = {.client.source = htonl(1)}, guesses[30];
    have_it_remembered();
    cr_assert_eq(claim(&own, "mine", AUTH_MATCHES), AUTH_OK);
    for (size_t i = 0; i < 30; i++)
        log_in(&guesses[i], 1, "wrong");
    cr_assert_eq(claim(&own, "mine", AUTH_MATCHES), AUTH_OK);
    cr_assert_eq(claim(&own, "another's", AUTH_MATCHES), AUTH_WAIT);
    auth_cancel(&own.client);
    cr_assert_eq(own.result, AUTH_BUSY);
    cr_assert_eq(claim(&own, "mine", AUTH_DIFFERS), AUTH_WAIT); /* it has been changed */
    pass_ms(6000);
    cr_assert_eq(own.result, AUTH_LIMITED);
}

Test(auth, guessers_who_wait_for_answers_delay_nobody)
{
    enum { GUESSERS = 100, SECONDS = 30 };
    struct login guesses[GUESSERS] = {0}, own;
    have_it_remembered();
    for (int tick = 0; tick < SECONDS * 100; tick++) {
        for (size_t i = 0; i < GUESSERS; i++) {
            if (guesses[i].result != AUTH_WAIT) log_in(&guesses[i], 1, "wrong");
        }
        if (tick < 1000 || tick % 10 != 0) {
            pass_ms(10);
            continue;
        }
        log_in(&own, 1, "right");
        pass_ms(50);
        cr_assert_eq(own.result, AUTH_OK, "at tick %d", tick);
    }
    cr_assert_lt(server->counters.auth_failures, UINT64_C(50) * SECONDS);
    cancel_all(guesses, GUESSERS);
}

Test(auth, who_has_left_keeps_no_place_in_a_long_queue)
{
    struct login guesses[1000], own;
    have_it_remembered();
    for (size_t i = 0; i < 1000; i++) {
        if (i == 500) cr_assert_eq(log_in(&own, 1, "right"), AUTH_WAIT);
        log_in(&guesses[i], 1, "wrong");
        auth_hurry(server, &guesses[i].client);
    }
    pass_ms(100);
    cr_assert_eq(own.result, AUTH_OK);
    cancel_all(guesses, 1000);
}
