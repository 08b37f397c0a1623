#include "modules/lua/eval_time.h"

#include <criterion/criterion.h>

/* Who gets how much time after a script has run into a limit, by a clock that the test sets. */

#define MS UINT64_C(1000000)
#define ENDLESS UINT64_MAX

static uint64_t now_ns = 1;

static uint64_t on_clock(void *ctx)
{
    (void)ctx;
    return now_ns;
}

static const struct clock played = {.monotonic_ns = on_clock};
static struct op_host host = {.clock = &played, .turn_ns = on_clock, .script_timeout_ms = 200};
static struct script_time times;

/* A run that needs so long; returns how long it has had. */
static uint64_t run(const char *script, const char *argument, uint64_t needs_ns)
{
    struct bytes argv[] = {bytes_of_text("eval"), bytes_of_text(script), bytes_of_text(argument)};
    struct stopwatch stopwatch;
    stopwatch_begin(&stopwatch, &host, &times, (struct script_use){argv[1], 3, argv, NULL});
    bool fits = needs_ns <= stopwatch.allowed_ns;
    now_ns += fits ? needs_ns : stopwatch.allowed_ns;
    return stopwatch_end(&stopwatch, &times, fits ? STOPWATCH_ENDED : STOPWATCH_EXCEEDED);
}

Test(eval_time, however_many_were_ended_a_new_script_has_all_its_time_after_one_rest)
{
    for (char name[] = "a"; name[0] <= 'z'; name[0]++) {
        cr_assert_eq(run(name, "", ENDLESS), 200 * MS);
        cr_assert_eq(run("another endless one", "", ENDLESS), TRIAL_NS);
        cr_assert_eq(run("slow", name, 150 * MS), name[0] == 'a' ? TRIAL_NS : 150 * MS);
        now_ns += REST_NS;
        cr_assert_eq(run("slow", name, 150 * MS), 150 * MS);
    }
}

Test(eval_time, the_command_that_was_ended_is_barred_and_not_its_script)
{
    cr_assert_eq(run("clean", "all", ENDLESS), 200 * MS);
    uint64_t end_ns = now_ns + BARRED_NS;
    cr_assert_eq(run("clean", "none", 1), 1);
    cr_assert_eq(run("clean", "some", 50 * MS), TRIAL_NS);
    for (now_ns += REST_NS; now_ns < end_ns; now_ns += REST_NS) {
        cr_assert_eq(run("clean", "all", ENDLESS), TRIAL_NS);
        cr_assert_eq(run("clean", "some", 50 * MS), 50 * MS);
    }
    cr_assert_eq(run("clean", "all", ENDLESS), 200 * MS);
}

Test(eval_time, scripts_that_have_returned_cannot_be_endless_one_after_the_other)
{
    uint64_t spent_ns = 0;
    for (char name[] = "a"; name[0] <= 'z'; name[0]++)
        (void)run(name, "", 1);
    for (char name[] = "a"; name[0] <= 'z'; name[0]++)
        spent_ns += run(name, "", ENDLESS);
    cr_assert_eq(spent_ns, 3 * (200 * MS) + 23 * TRIAL_NS);
}

static unsigned questions;

/* Others have half of it. */
static uint64_t on_processor(void)
{
    questions++;
    return now_ns / 2;
}

Test(eval_time, processor_time_counts_and_is_seldom_asked_for)
{
    struct stopwatch stopwatch;
    uint64_t spent_ns = 0;
    host.processor_ns = on_processor;
    stopwatch_begin(&stopwatch, &host, &times, (struct script_use){.called = bytes_of_text("a")});
    for (uint64_t end_ns = now_ns + 100 * MS; now_ns < end_ns; now_ns += 1000) {
        cr_assert_geq(stopwatch_read(&stopwatch), spent_ns);
        spent_ns = stopwatch.spent_ns;
    }
    cr_assert(spent_ns >= 50 * MS && spent_ns < 51 * MS && questions <= 400);
}

/* Returns the wall time after which an endless script with half a CPU is aborted. */
static uint64_t run_on_busy_machine(void)
{
    struct stopwatch stopwatch;
    host.processor_ns = on_processor;
    host.script_timeout_ms = 400;
    stopwatch_begin(&stopwatch, &host, &times, (struct script_use){.called = bytes_of_text("a")});
    while (stopwatch_read(&stopwatch) <= stopwatch.allowed_ns)
        now_ns += MS;
    return now_ns - stopwatch.began_ns;
}

Test(eval_time, the_timeout_counts_only_cpu_time)
{
    cr_assert_eq(run_on_busy_machine(), 801 * MS);
}
