#include "cluster/op/eval_time.h"

enum { CREDIT_LIMITS = 10, REPAYMENT = 100 };

/* Asking for processor time is a system call, which most scripts are spared: so long counts as it passes. */
#define MOMENT_NS UINT64_C(250000)
/* A leader that is silent for longer may be taken for dead, whoever had the processor. */
#define SILENCE_NS UINT64_C(500000000)
/* No script begins when those of its comers, or all, have had so much of a turn. */
#define TURN_SHARE_NS UINT64_C(10000000)
#define TURN_MAX_NS UINT64_C(100000000)

/* The lowest bits of a standing; the others are of the name. */
enum standing { STANDING_NEW, STANDING_SOUND, STANDING_ENDED, STANDING_BITS };

static uint64_t limit_ns(const struct op_host *host)
{
    return (uint64_t)host->script_timeout_ms * 1000000;
}

static uint64_t *place_of(struct script_time *time, uint64_t name)
{
    return &time->standings[(name >> 32) % STANDINGS];
}

static enum standing standing_of(struct script_time *time, uint64_t name)
{
    uint64_t noted = *place_of(time, name);
    return (noted ^ name) <= STANDING_BITS ? (enum standing)(noted & STANDING_BITS) : STANDING_NEW;
}

/* Up to the limit; may be less than a trial. */
static uint64_t credit_for(
    const struct op_host *host, struct script_time *time, uint64_t name, uint64_t now_ns)
{
    static const uint8_t limits[] = {
        [STANDING_NEW] = CREDIT_LIMITS - 2, [STANDING_SOUND] = CREDIT_LIMITS, [STANDING_ENDED] = 1};
    if (time->debt_ns == 0) return limit_ns(host);
    uint64_t paid_ns = (now_ns - time->paid_ns) / REPAYMENT;
    time->debt_ns -= paid_ns < time->debt_ns ? paid_ns : time->debt_ns;
    time->paid_ns += paid_ns * REPAYMENT;
    if (time->debt_ns > CREDIT_LIMITS * limit_ns(host)) /* the limit was lowered */
        time->debt_ns = CREDIT_LIMITS * limit_ns(host);
    uint64_t most_ns = limits[standing_of(time, name)] * limit_ns(host);
    uint64_t left_ns = most_ns > time->debt_ns ? most_ns - time->debt_ns : 0;
    return left_ns < limit_ns(host) ? left_ns : limit_ns(host);
}

uint64_t stopwatch_read(struct stopwatch *stopwatch)
{
    const struct op_host *host = stopwatch->host;
    uint64_t passed_ns = op_clock_ns(host) - stopwatch->began_ns;
    if (passed_ns < MOMENT_NS || host->processor_ns == NULL) return stopwatch->spent_ns = passed_ns;
    uint64_t processor_ns = host->processor_ns();
    if (stopwatch->processor_ns == 0) stopwatch->processor_ns = processor_ns;
    uint64_t spent_ns = MOMENT_NS + processor_ns - stopwatch->processor_ns;
    uint64_t over_ns = stopwatch->allowed_ns + TRIAL_NS;
    if (passed_ns > SILENCE_NS && spent_ns > limit_ns(host) / 4 && spent_ns < over_ns)
        spent_ns = over_ns;
    return stopwatch->spent_ns = spent_ns;
}

static uint64_t on_clock(void *ctx)
{
    return stopwatch_read(ctx);
}

void stopwatch_begin(
    struct stopwatch *stopwatch, struct op_host *host, struct script_time *time, uint64_t name)
{
    uint64_t now_ns = op_clock_ns(host), credit_ns = credit_for(host, time, name, now_ns);
    *stopwatch = (struct stopwatch){.clock = {.ctx = stopwatch, .monotonic_ns = on_clock},
        .host = host,
        .name = name,
        .allowed_ns = credit_ns > TRIAL_NS ? credit_ns : TRIAL_NS,
        .is_short = credit_ns < limit_ns(host),
        .began_ns = now_ns};
}

static void follow_turn(const struct op_host *host, struct script_time *time)
{
    uint64_t turn_ns = host->turn_ns(host->ctx);
    if (time->turn_ns == turn_ns) return;
    time->turn_ns = turn_ns;
    time->turn_spent_ns = 0;
    memset(time->comer_spent_ns, 0, sizeof time->comer_spent_ns);
}

uint64_t stopwatch_end(
    struct stopwatch *stopwatch, struct script_time *time, enum stopwatch_end how)
{
    struct op_host *host = stopwatch->host;
    uint64_t name = stopwatch->name & ~(uint64_t)STANDING_BITS;
    uint64_t spent_ns = stopwatch_read(stopwatch);
    follow_turn(host, time);
    time->turn_spent_ns += spent_ns;
    time->comer_spent_ns[time->comer] += spent_ns;
    /* trials are free, or enough of them would use up what is kept for sound scripts */
    if (how == STOPWATCH_EXCEEDED && spent_ns >= TRIAL_NS && stopwatch->allowed_ns > TRIAL_NS) {
        if (time->debt_ns == 0) time->paid_ns = stopwatch->began_ns;
        time->debt_ns += spent_ns < stopwatch->allowed_ns ? spent_ns : stopwatch->allowed_ns;
        *place_of(time, name) = name | STANDING_ENDED;
    } else if (how == STOPWATCH_ENDED &&
        (time->debt_ns == 0 || standing_of(time, name) != STANDING_ENDED)) {
        *place_of(time, name) = name | STANDING_SOUND;
    }
    return spent_ns;
}

bool time_is_over(struct op_host *host, struct script_time *time, enum comer comer)
{
    follow_turn(host, time);
    time->comer = comer;
    if (time->comer_spent_ns[comer] < TURN_SHARE_NS && time->turn_spent_ns < TURN_MAX_NS)
        return false;
    host->wake(host->ctx);
    return true;
}

bool time_distrusts(struct op_host *host, struct script_time *time, uint64_t name)
{
    return time->debt_ns > 0 && standing_of(time, name) == STANDING_ENDED &&
        credit_for(host, time, name, op_clock_ns(host)) < limit_ns(host);
}
