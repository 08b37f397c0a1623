#include <criterion/criterion.h>
#include <string.h>

#include "base/prng.h"
#include "sim/serial.h"

/* The checker of strict serializability: each anomaly by hand, and random histories against a search of all orders. */

enum { X, Y, KEYS };

static struct serial *history;
static char why[200];

static void set_up(void)
{
    history = serial_new();
}

static void tear_down(void)
{
    serial_free(history);
}

TestSuite(serial, .init = set_up, .fini = tear_down);

/* READ(transaction, key, count, values...) */
#define READ(transaction, key, ...) read_list(transaction, key, (const uint32_t[]){__VA_ARGS__})

static void read_list(uint32_t transaction, uint32_t key, const uint32_t *counted)
{
    serial_saw(history, serial_read(history, transaction, key), counted + 1, counted[0]);
}

static void commit(uint32_t transaction)
{
    serial_end(history, transaction, SERIAL_COMMITTED);
}

static uint32_t append_alone(uint32_t key, enum serial_outcome outcome)
{
    uint32_t transaction = serial_begin(history), value = serial_append(history, transaction, key);
    serial_end(history, transaction, outcome);
    return value;
}

#define READ_ALONE(key, ...) read_alone(key, (const uint32_t[]){__VA_ARGS__})

static void read_alone(uint32_t key, const uint32_t *counted)
{
    uint32_t transaction = serial_begin(history);
    read_list(transaction, key, counted);
    commit(transaction);
}

static void expect(enum serial_result wanted, const char *words)
{
    why[0] = '\0';
    cr_assert_eq(serial_check(history, why, sizeof why), wanted, "%s", why);
    cr_assert_not_null(strstr(why, words), "%s", why);
}

Test(serial, an_unknown_append_may_commit_late_or_never)
{
    uint32_t late = append_alone(X, SERIAL_UNKNOWN);
    (void)append_alone(X, SERIAL_UNKNOWN);
    uint32_t known = append_alone(X, SERIAL_COMMITTED);
    READ_ALONE(X, 1, known);
    READ_ALONE(X, 2, known, late);
    expect(SERIAL_OK, "");
}

Test(serial, a_value_of_another_key_is_garbage)
{
    READ_ALONE(X, 1, append_alone(Y, SERIAL_COMMITTED));
    expect(SERIAL_GARBAGE, "never appended");
}

Test(serial, an_aborted_append_is_never_read)
{
    READ_ALONE(X, 1, append_alone(X, SERIAL_ABORTED));
    expect(SERIAL_DIRTY, "aborted");
}

Test(serial, a_duplicated_append_is_found)
{
    uint32_t value = append_alone(X, SERIAL_UNKNOWN);
    READ_ALONE(X, 2, value, value);
    expect(SERIAL_DUPLICATE, "twice");
}

Test(serial, reads_of_a_key_agree)
{
    uint32_t one = append_alone(X, SERIAL_UNKNOWN), other = append_alone(X, SERIAL_UNKNOWN);
    READ_ALONE(X, 1, one);
    READ_ALONE(X, 1, other);
    expect(SERIAL_FORKED, "prefix");
}

Test(serial, a_transaction_reads_its_own_append)
{
    uint32_t transaction = serial_begin(history);
    (void)serial_append(history, transaction, X);
    READ(transaction, X, 0);
    commit(transaction);
    expect(SERIAL_INTERNAL, "out of order");
}

Test(serial, a_lost_append_is_found)
{
    (void)append_alone(X, SERIAL_COMMITTED);
    READ_ALONE(X, 1, append_alone(X, SERIAL_COMMITTED));
    expect(SERIAL_LOST, "lost");
}

Test(serial, two_keys_have_one_order_of_writers)
{
    uint32_t one = serial_begin(history), other = serial_begin(history);
    uint32_t x_one = serial_append(history, one, X), y_one = serial_append(history, one, Y);
    uint32_t x_other = serial_append(history, other, X), y_other = serial_append(history, other, Y);
    READ_ALONE(X, 2, x_one, x_other);
    READ_ALONE(Y, 2, y_other, y_one);
    expect(SERIAL_CYCLE, "-ww->");
}

Test(serial, half_a_transaction_is_never_read)
{
    uint32_t writer = serial_begin(history), reader = serial_begin(history);
    READ(reader, X, 1, serial_append(history, writer, X));
    (void)serial_append(history, writer, Y);
    READ(reader, Y, 0);
    commit(reader);
    expect(SERIAL_CYCLE, "0 -wr->");
}

Test(serial, write_skew_is_a_cycle)
{
    uint32_t one = serial_begin(history), other = serial_begin(history);
    READ(one, X, 0);
    READ(other, Y, 0);
    (void)serial_append(history, one, Y);
    (void)serial_append(history, other, X);
    commit(one);
    commit(other);
    expect(SERIAL_CYCLE, "-rw->");
}

Test(serial, a_stale_read_breaks_real_time)
{
    uint32_t value = append_alone(X, SERIAL_COMMITTED);
    (void)append_alone(Y, SERIAL_COMMITTED);
    READ_ALONE(X, 0);
    READ_ALONE(X, 1, value);
    expect(SERIAL_CYCLE, "0 -real time->");
}

/* ---- against a search of all orders ---- */

enum { TRANSACTIONS = 4, STEPS = 2, VALUES = TRANSACTIONS * STEPS };

struct lists {
    uint32_t count[KEYS], at[KEYS][VALUES];
};

struct drawn {
    uint32_t number, began, ended;
    enum serial_outcome outcome;
    uint32_t keys[STEPS], steps[STEPS];
    bool reads[STEPS];
    struct lists saw[STEPS];
};

/* Runs the transaction on the lists. False: one of its reads would have had another result. */
static bool replay(const struct drawn *one, struct lists *lists)
{
    for (int i = 0; i < STEPS; i++) {
        uint32_t key = one->keys[i], count = lists->count[key];
        if (!one->reads[i]) {
            lists->at[key][lists->count[key]++] = one->steps[i];
        } else if (one->outcome == SERIAL_COMMITTED &&
            (one->saw[i].count[key] != count ||
                memcmp(one->saw[i].at[key], lists->at[key], count * sizeof(uint32_t)) != 0)) {
            return false;
        }
    }
    return true;
}

static bool has_order(const struct drawn *all, uint32_t done, struct lists lists)
{
    uint32_t first_end = UINT32_MAX; /* among the committed transactions that are left */
    for (int i = 0; i < TRANSACTIONS; i++) {
        if ((done >> i & 1) == 0 && all[i].outcome == SERIAL_COMMITTED && all[i].ended < first_end)
            first_end = all[i].ended;
    }
    for (int i = 0; i < TRANSACTIONS && first_end != UINT32_MAX; i++) {
        struct lists next = lists;
        if ((done >> i & 1) == 0 && all[i].outcome != SERIAL_ABORTED && all[i].began < first_end &&
            replay(&all[i], &next) && has_order(all, done | 1U << i, next))
            return true;
    }
    return first_end == UINT32_MAX;
}

/* A store without isolation: steps interleave, and some reads are stale. */
static void take_step(struct prng *prng, struct drawn *one, uint32_t i, struct lists *lists)
{
    uint32_t key = one->keys[i] = (uint32_t)prng_below(prng, KEYS);
    one->reads[i] = prng_chance(prng, 1, 2);
    one->steps[i] = (one->reads[i] ? serial_read : serial_append)(history, one->number, key);
    if (one->reads[i]) {
        one->saw[i] = *lists;
        if (lists->count[key] > 0 && prng_chance(prng, 1, 8)) one->saw[i].count[key]--;
        serial_saw(history, one->steps[i], one->saw[i].at[key], one->saw[i].count[key]);
    } else if (!prng_chance(prng, 1, 10)) {
        lists->at[key][lists->count[key]++] = one->steps[i];
    }
}

Test(serial, random_histories_are_judged_as_by_a_search_of_all_orders)
{
    enum { HISTORIES = 20000 };
    uint32_t sound = 0;
    for (uint32_t seed = 0; seed < HISTORIES; seed++) {
        struct drawn all[TRANSACTIONS] = {0};
        uint32_t progress[TRANSACTIONS] = {0};
        struct lists lists = {0};
        struct prng prng;
        prng_init(&prng, seed);
        for (uint32_t now = 0; now < TRANSACTIONS * (STEPS + 2);) {
            uint64_t which = prng_below(&prng, TRANSACTIONS);
            struct drawn *one = &all[which];
            uint32_t stage = progress[which]++;
            if (stage == 0) *one = (struct drawn){.number = serial_begin(history), .began = now};
            if (stage > 0 && stage <= STEPS) take_step(&prng, one, stage - 1, &lists);
            if (stage == STEPS + 1) {
                one->ended = now;
                one->outcome = (enum serial_outcome)(
                    prng_chance(&prng, 1, 3) ? prng_below(&prng, 3) : SERIAL_COMMITTED);
                serial_end(history, one->number, one->outcome);
            }
            now += stage <= STEPS + 1;
        }
        bool accepted = serial_check(history, why, sizeof why) == SERIAL_OK;
        if (accepted != has_order(all, 0, (struct lists){0})) cr_assert_fail("seed %u", seed);
        sound += accepted;
        tear_down();
        set_up();
    }
    cr_assert(sound > HISTORIES / 10 && sound < HISTORIES - HISTORIES / 10, "%u", sound);
}
